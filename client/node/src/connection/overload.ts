import type { Call } from "./call.js";

/**
 * The max calls in flight, which bounds resends after a failover and cancellations under overload. A round trip of 80 ms still
 * allows 3,200 calls a second.
 */
const MAX_WINDOW = 256;
const MIN_WINDOW = 32;
/** A round trip within this factor of the minimum is attributed to network latency, not load. */
const NEAR_MIN_FACTOR = 1.25;
/**
 * The window's growth per reply from a high-latency node, which is too close to timing out for the window to double every round
 * trip.
 */
const DISTANT_GROWTH = 0.25;
/**
 * After a quorum loss, the server counts as making progress again once it decides a retry, or this many calls in a row. One
 * decision is not enough: a node without a quorum still denies blocked keys and rejects bad arguments, and such replies must not
 * keep queued calls from timing out.
 */
const RECOVERY_DECISIONS = 32;

/** Distinguishes overload from an outage, sizes the in-flight window and sheds load. `now` is on the watchdog's clock. */
export class LoadControl {
  readonly #timeoutMs: number;
  readonly #maxSilenceMs: number;

  #window = MAX_WINDOW;
  /** The latest and the shortest round trip measured on this connection. */
  #roundTripMs = 0;
  #minRoundTripMs = Infinity;
  /** When the last decision arrived, excluding failure modes' replies. A node that merely stops replying does not reset it. */
  #decidedAt = -Infinity;
  /** The sum of the times between decisions, without outages and failovers. */
  #decidingMs = 0;
  /** When a decision last proved that the server works. */
  #progressAt = -Infinity;
  #decisionsToRecover = 0;

  constructor(timeoutMs: number, maxSilenceMs: number) {
    this.#timeoutMs = timeoutMs;
    this.#maxSilenceMs = maxSilenceMs;
  }

  /** How many calls may be in flight. */
  get window(): number {
    return Math.floor(this.#window);
  }

  get isThrottled(): boolean {
    return this.#window < MAX_WINDOW;
  }

  get decidingMs(): number {
    return this.#decidingMs;
  }

  /**
   * Adjusts the window to a measured round trip, so that a call that was queued for half of its timeout still gets its reply in
   * time.
   */
  adjustWindow(roundTripMs: number): void {
    this.#roundTripMs = roundTripMs;
    this.#minRoundTripMs = Math.min(this.#minRoundTripMs, roundTripMs);
    if (roundTripMs < this.#maxSilenceMs / 2) this.#resizeWindow(1);
    else if (roundTripMs > this.#maxSilenceMs) this.#resizeWindow(-1);
    else if (roundTripMs <= this.#minRoundTripMs * NEAR_MIN_FACTOR) this.#resizeWindow(DISTANT_GROWTH);
  }

  /** Returns whether `decidingMs` has grown, so that more calls may be due for shedding. */
  noteDecision(now: number, endsOutage: boolean): boolean {
    const uninterrupted = !endsOutage && now - this.#decidedAt <= this.#maxSilenceMs;
    const gapMs = uninterrupted ? now - this.#decidedAt : 0;
    this.#decidedAt = now;
    this.#decidingMs += gapMs;
    return gapMs > 0;
  }

  /** Records progress: a decision, or a reply that only the call's own shard is down. */
  noteProgress(now: number, call: Call): void {
    this.#decisionsToRecover = call.error ? 0 : Math.max(this.#decisionsToRecover - 1, 0);
    if (this.#decisionsToRecover === 0) this.#progressAt = now;
  }

  noteNoQuorum(): void {
    this.#decisionsToRecover = RECOVERY_DECISIONS;
  }

  isProgressing(now: number): boolean {
    return now - this.#progressAt < this.#maxSilenceMs;
  }

  /** Returns the time from which a call's timeout is measured. */
  timeoutStart(call: Call): number {
    return call.hasTimeout ? call.startedAt : Math.max(call.startedAt, this.#progressAt);
  }

  noteNewConnection(): void {
    this.#roundTripMs = 0;
    this.#minRoundTripMs = Infinity;
  }

  /** Shrinks the window to its minimum, because an unresponsive node may only be overloaded. */
  noteSilence(): void {
    this.#window = MIN_WINDOW;
  }

  noteOutage(): void {
    this.#decidedAt = -Infinity;
  }

  /**
   * Reports whether to drop a queued call because the server is overloaded. Without load shedding, a long queue would send each
   * call just before its timeout, only to have it charged and then cancelled.
   */
  shouldShed(call: Call, now: number): boolean {
    if (call.lane !== "request" || call.sentAt !== 0) return false;
    const ageMs = now - call.startedAt;
    if (ageMs < this.#timeoutMs / 2) return false;
    // Also shed a call with too little of its timeout left for a reply, as after a failover. The factor of 4 allows for round
    // trips that are still growing.
    const tooLate = this.#timeoutMs - ageMs < 4 * this.#roundTripMs;
    return tooLate || this.#decidingMs - call.decidingMsAtStart >= this.#timeoutMs / 2;
  }

  /** Reports whether a timeout now is due to overload: another call was decided within the last half of the timeout. */
  isOverloaded(now: number): boolean {
    return now - this.#decidedAt <= this.#timeoutMs / 2;
  }

  #resizeWindow(change: number): void {
    this.#window = Math.max(MIN_WINDOW, Math.min(this.#window + change, MAX_WINDOW));
  }
}
