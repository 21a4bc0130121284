import type { StintError } from "../errors.js";

/** The least TTL of an ID that is sent again. A frozen node applies the abandoned attempt whenever it wakes. */
export const RESENT_TTL_MS = 600_000;

/** Decides who gets a place in flight when those are scarce. Upkeep settles, renews or releases what was allowed earlier, or changes a key's limit. */
export type Lane = "urgent" | "cancellation" | "request";

/** A command, and what has become of its attempts. */
export class Call {
  /** An attempt got no decision, but may have been applied. */
  uncertain = false;
  /** When the last attempt was sent, by the wall clock and by the monotonic clock. */
  sentAt = 0;
  sentMonotonic = 0;
  /** The same of the first attempt that was uncertain. */
  firstUncertain?: { sentAt: number; sentMonotonic: number };
  /** It keeps neither the process alive nor the limiter from closing. */
  background = false;
  lane: Lane = "request";
  /** Its time counts from its start. Otherwise it waits for as long as the server is deciding. */
  hasTimeout = false;
  /** The ID of a check that has one. */
  id?: string;
  /** The position of the ID's TTL in the arguments, if there is one. */
  ttlIndex = 0;
  /** After this time on the wall clock it is not sent again, as when a receipt may expire before the attempt arrives. */
  expires = Infinity;
  /** The first answer of a server's failure mode. */
  fallback?: unknown;
  /** Options of 0.5 that follow the arguments, unless the node is too old for them. */
  options?: string[];
  /** The last attempt went without them. */
  optionsLeftOut = false;

  // The rest belongs to Transport.
  order = 0;
  /** When it began, on the watchdog's clock, and for how long the server had been deciding by then. */
  startedAt = 0;
  decidingMsAtStart = 0;
  /** It has its outcome, although an attempt may still be in flight. */
  ended = false;
  /** Since when it has waited for a retry, and when the next one is due, on the watchdog's clock. */
  failedAt = Infinity;
  retryAt = 0;
  missedShard = false;
  error?: StintError;
  resolve!: (reply: unknown) => void;
  reject!: (error: StintError) => void;

  /** @param repeatMs for how long the server recognizes a repeat: the TTL of the ID, 0 without one, or Infinity if a repeat does no harm. */
  constructor(readonly name: string, readonly args: string[], readonly repeatMs: number) {}

  /** Notes that the last attempt may have been applied. */
  markUncertain(): void {
    if (this.uncertain) return;
    this.uncertain = true;
    this.firstUncertain = { sentAt: this.sentAt, sentMonotonic: this.sentMonotonic };
    this.expires = Math.min(this.expires, this.sentAt + this.repeatMs - Math.min(1000, this.repeatMs / 2));
    if (this.ttlIndex > 0) this.args[this.ttlIndex] = `${Math.max(this.repeatMs, RESENT_TTL_MS)}ms`;
  }
}
