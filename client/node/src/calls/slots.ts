import { clock } from "../clock.js";
import type { Result } from "../result.js";
import { WaitQueue } from "./waitqueue.js";

/** The reasons of a denial that any release can end. Its retryAfterMs is only the time until a lease expires. */
const NO_SLOT_REASONS = ["quota", "reduced", "local"];

/**
 * The queue for callers of `lease` with a timeout. While the queue has a denial, the head polls for a free slot. Otherwise the
 * head sends a check.
 */
export class SlotQueue extends WaitQueue {
  /**
   * A peek has shown a free slot, and no check has been allowed since. The head then polls with the check itself, because a distant
   * process would lose every slot in the round trip between its peek and its check.
   */
  #pollsWithCheck = false;

  get mustPeek(): boolean {
    return this.mustProbe || (this.denial !== undefined && !this.#pollsWithCheck);
  }

  recordFreeSlot(): void {
    this.#pollsWithCheck = true;
  }

  recordDeniedCheck(denial: Result): void {
    const now = clock.readWall();
    if (denial.retryAfterMs === null) this.recordDenial(denial, Infinity);
    else if (NO_SLOT_REASONS.includes(denial.reason)) this.recordDenial(denial, now);
    else this.recordDenial(denial, now + denial.retryAfterMs);
  }

  recordAllowedCheck(tookLastSlot: boolean): void {
    this.#pollsWithCheck = false;
    const stillDenied = tookLastSlot && this.denial && NO_SLOT_REASONS.includes(this.denial.result.reason);
    if (!stillDenied) this.denial = undefined;
  }

  /** Reports whether a check would only repeat the queue's denial, and follows an edit of a block's length. */
  confirmDenial(peek: Result): boolean {
    const denial = this.denial?.result;
    if (peek.allowed || peek.retryAfterMs === null || peek.reason !== denial?.reason) return false;
    if (peek.reason === "blocked") this.recordDenial(denial, clock.readWall() + peek.retryAfterMs);
    return true;
  }
}
