import { randomUUID } from "node:crypto";
import { Settlement, type UnsettledReason } from "./settlement.js";

const NEVER_EXPIRES = { earliestEnd: Infinity, latestEnd: Infinity, resendUntil: Infinity, reservedAt: 0, reservedMonotonic: Infinity };

/**
 * Tells the server that costs under a policy were given up. It is a SETTLE with a new ID, so it charges nothing. The server counts
 * it as unrecorded usage, which opens a gap and fails the export of a wrong bill.
 */
export class LossNotice extends Settlement {
  constructor({ policy, key }: Settlement) {
    super("charged", policy, key, randomUUID(), NEVER_EXPIRES);
  }

  override get stake(): number {
    return 0;
  }

  override get changesBill(): boolean {
    return false;
  }

  /** The server ignores a cost of 0, and rejects one above its maximum. */
  addLoss({ stake }: Settlement): void {
    this.cost = Math.min(this.cost + Math.max(1, stake), Number.MAX_SAFE_INTEGER);
  }
}

/** Reports whether giving up a settlement that changes the bill would leave the server unaware of the loss. */
export function needsLossNotice({ policy, cost, charged, idUnknown }: Settlement, reason: UnsettledReason): boolean {
  if (policy === "" || reason === "closed" || reason === "rejected") return false;
  // The server itself counts a cost above 0 whose ID it does not know. A cancelled request may never have been charged.
  return cost > 0 ? !idUnknown : charged !== undefined;
}
