import type { Call } from "./call.js";

/** Bounds what a failover resends and an overload cancels. A server 80 ms away still gets 3,200 calls a second. */
const MAX_WINDOW = 256;
const MIN_WINDOW = 32;
/** A round trip within this factor of the least is due to distance, not load. */
const NEAR_MIN_FACTOR = 1.25;
/** Per reply. A distant node has too little time to spare for a window that doubles in each round trip. */
const DISTANT_GROWTH = 0.25;
/**
 * A node without a quorum still denies blocked keys and rejects bad arguments, which must not keep a queue waiting. So
 * progress resumes only when a retry is decided, or this many calls in a row.
 */
const RECOVERY_DECISIONS = 32;

/** Tells an overload from an outage, and decides how much is sent in one. `now` is on the watchdog's clock. */
export class LoadControl {
  readonly #timeoutMs: number;
  readonly #maxSilenceMs: number;

  #window = MAX_WINDOW;
  /** The last and the least that were measured on this connection. */
  #roundTripMs = 0;
  #minRoundTripMs = Infinity;
  /** When the last decision came that was no failure mode's. Silence alone does not erase it. */
  #decidedAt = -Infinity;
  /** The sum of the times between decisions, without outages and failovers. */
  #decidingMs = 0;
  /** When the last decision came that shows a working server. */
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

  /** A call that has waited for half of its timeout must get its reply in the other half. */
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

  /** Takes a decision, or the reply that only the call's own shard is down. */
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

  /** Returns from when a call's time counts. */
  timeoutStart(call: Call): number {
    return call.hasTimeout ? call.startedAt : Math.max(call.startedAt, this.#progressAt);
  }

  noteNewConnection(): void {
    this.#roundTripMs = 0;
    this.#minRoundTripMs = Infinity;
  }

  /** A silent node may only be busy. */
  noteSilence(): void {
    this.#window = MIN_WINDOW;
  }

  noteOutage(): void {
    this.#decidedAt = -Infinity;
  }

  /** Without shedding, a lasting overload would send each request just before its deadline, to be charged and cancelled. */
  shouldShed(call: Call, now: number): boolean {
    if (call.lane !== "request" || call.sentAt !== 0) return false;
    const ageMs = now - call.startedAt;
    if (ageMs < this.#timeoutMs / 2) return false;
    // A failover may have used up the call's time. The margin allows for round trips that still grow.
    const tooLate = this.#timeoutMs - ageMs < 4 * this.#roundTripMs;
    return tooLate || this.#decidingMs - call.decidingMsAtStart >= this.#timeoutMs / 2;
  }

  /** Reports whether others were decided in the second half of the wait of a call that times out now. */
  isOverloaded(now: number): boolean {
    return now - this.#decidedAt <= this.#timeoutMs / 2;
  }

  #resizeWindow(change: number): void {
    this.#window = Math.max(MIN_WINDOW, Math.min(this.#window + change, MAX_WINDOW));
  }
}
