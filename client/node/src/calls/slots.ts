import { clock, type Timer } from "../clock.js";
import { Denied } from "../errors.js";
import type { Result } from "../result.js";
import { abortable, MAX_TIMER_MS } from "../timers.js";
import { POLL_MS, type Waiter, WaitQueue } from "./waiters.js";

/**
 * The time between two polls. The minimum keeps a queue below 20 commands a second. The maximum plus the pause after a streak
 * keeps the time to take a freed slot below 300 ms.
 */
const MIN_POLL_INTERVAL_MS = 60;
const MAX_POLL_INTERVAL_MS = 100;

/** The reasons of a denial that any release can end. Its retryAfterMs is only the time until a lease expires. */
const NO_SLOT_REASONS = ["quota", "reduced", "local"];

/**
 * The queue for callers of `lease` with a timeout. While the queue has a denial, the head polls for a free slot. Otherwise the
 * head sends a check.
 *
 * The denial and the time of the next poll pass from head to head, so that arrivals and timeouts cause no commands.
 */
export class SlotQueue extends WaitQueue {
  /** By the monotonic clock. */
  #pollAt = -Infinity;
  /** Ends the head's sleep. */
  #wake?: () => void;

  /** Waits behind the head. At the waiter's deadline, throws the queue's denial as soon as there is one. */
  async awaitTurn({ turn, deadline, fail }: Waiter, signal: AbortSignal | undefined): Promise<void> {
    if (!turn) return;
    let timer: Timer | undefined;
    const enforceDeadline = () => {
      const leftMs = deadline - clock.readWall();
      const error = leftMs > 0 ? undefined : (this.makeStallError() ?? (this.denial && new Denied(this.denial.result)));
      if (error) fail?.(error);
      else timer = clock.setTimeout(enforceDeadline, leftMs > 0 ? Math.min(leftMs, MAX_TIMER_MS) : POLL_MS);
    };
    if (deadline < Infinity) enforceDeadline();
    await abortable(turn, signal).finally(() => clock.clearTimer(timer));
  }

  /** Returns when the head's next command is due. Throws the queue's denial if the deadline comes first. */
  async sleepUntilDue(head: Waiter, pausedUntil: () => number, signal: AbortSignal | undefined): Promise<void> {
    for (;;) {
      const now = clock.readMonotonic();
      const leftMs = head.deadline - clock.readWall();
      if (this.denial && (leftMs <= 0 || this.denialOutlasts(head))) throw new Denied(this.denial.result);
      const due = this.denial ? Math.max(pausedUntil(), this.#pollAt) : pausedUntil();
      const sleepMs = Math.min(due - now, leftMs);
      if (sleepMs <= 0) {
        // Schedule the next poll before the command is sent, so that no release meanwhile is missed.
        this.#pollAt = now + MIN_POLL_INTERVAL_MS + Math.random() * (MAX_POLL_INTERVAL_MS - MIN_POLL_INTERVAL_MS);
        return;
      }
      await this.#sleep(Math.ceil(sleepMs), signal);
    }
  }

  pollNow(): void {
    this.#pollAt = -Infinity;
    this.#wake?.();
  }

  recordDeniedCheck(denial: Result): void {
    const now = clock.readWall();
    if (denial.retryAfterMs === null) this.recordDenial(denial, Infinity);
    else if (NO_SLOT_REASONS.includes(denial.reason)) this.recordDenial(denial, now);
    else this.recordDenial(denial, now + denial.retryAfterMs);
  }

  recordAllowedCheck(tookLastSlot: boolean): void {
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

  async #sleep(ms: number, signal: AbortSignal | undefined): Promise<void> {
    const woken = new Promise<void>((resolve) => (this.#wake = resolve));
    const timer = clock.setTimeout(() => this.#wake?.(), ms);
    try {
      await abortable(woken, signal);
    } finally {
      clock.clearTimer(timer);
      this.#wake?.(); // so that abortable removes its listener
    }
  }
}
