import { clock, type Timer } from "../clock.js";
import type { Call } from "../connection/call.js";
import type { Endpoint } from "../connection/endpoint.js";
import { Transport } from "../connection/transport.js";
import { InvalidRequest, isTransient, UnknownPolicy } from "../errors.js";
import { isFailureModeReason } from "../result.js";
import { IS_WORKERD } from "../runtime.js";
import { type MakeCheck, makeProbe, type PolicyCache } from "./policies.js";

/** How often probes that are due are sent. */
const TICK_MS = 1000;
const REFRESH_MS = 10_000;
/** Short, so that a node that does not reply delays the next round only briefly. */
const PROBE_TIMEOUT_MS = 2000;

/**
 * Keeps the failure modes of the middleware's policies up to date, also while there are no requests. It has a connection of its own, so
 * that a failed probe starts no outage for real calls. Neither its timers nor its connection keep the process alive.
 */
export class ModeLearner {
  readonly #transport: Transport;
  readonly #policies: PolicyCache;
  readonly #makeCheck: MakeCheck;

  /** The policies that are new, or whose last probe met an outage. */
  readonly #due = new Set<string>();
  /** When all policies are due, by the monotonic clock. */
  #refreshAt = -Infinity;
  readonly #outstanding = new Set<Call>();
  /** The next round of probes. It is unset before `start`, and during a round. */
  #timer?: Timer;
  #isProbing = false;
  #isStopped = false;

  constructor(endpoints: Endpoint[], policies: PolicyCache, makeCheck: MakeCheck) {
    this.#transport = new Transport(endpoints, PROBE_TIMEOUT_MS);
    this.#policies = policies;
    this.#makeCheck = makeCheck;
  }

  /** Begins to learn for a new middleware, which names these policies as text. */
  start(policies: readonly string[]): void {
    // In workerd, no timer or socket can outlive the request that made it.
    if (IS_WORKERD || this.#isStopped) return;
    const added = policies.flatMap((policy) => this.#policies.watched.pin(policy) ?? []);
    for (const policy of added) this.#due.add(policy);
    if (!this.#isProbing && (added.length > 0 || !this.#timer)) this.#scheduleRound(0);
  }

  /** Probes all policies in the next round. */
  refreshSoon(): void {
    this.#refreshAt = -Infinity;
  }

  stop(): void {
    this.#isStopped = true;
    clock.clearTimer(this.#timer);
    for (const call of this.#outstanding) call.expires = 0; // prevents a resend
    this.#transport.disconnect();
  }

  #scheduleRound(delayMs: number): void {
    clock.clearTimer(this.#timer);
    this.#timer = clock.setTimeout(() => void this.#runRound(), delayMs).unref();
  }

  async #runRound(): Promise<void> {
    this.#timer = undefined;
    this.#isProbing = true;
    const now = clock.readMonotonic();
    const isRefresh = now >= this.#refreshAt;
    if (isRefresh) this.#refreshAt = now + REFRESH_MS;
    const policies = isRefresh ? this.#policies.watched.list() : [...this.#due];
    this.#due.clear();
    const reached = await Promise.all(policies.map((policy) => this.#probe(policy)));
    this.#isProbing = false;
    if (reached.includes(false)) this.#transport.disconnect(); // or it would redial until the next probe
    if (!this.#isStopped) this.#scheduleRound(Math.max(0, Math.min(TICK_MS, this.#refreshAt - clock.readMonotonic())));
  }

  /** Reports whether the connection works. Any error keeps what is known. */
  async #probe(policy: string): Promise<boolean> {
    const call = makeProbe(this.#makeCheck, policy);
    call.background = true;
    this.#outstanding.add(call);
    try {
      const wasClosed = this.#policies.failsClosed(policy);
      const reply = await this.#transport.send(call);
      if (this.#policies.failsClosed(policy) !== wasClosed) return true; // a request's reply has shown an edit, which this one may precede
      const { reason } = this.#policies.learnFromProbe(policy, reply);
      if (isFailureModeReason(reason)) this.#due.add(policy);
      return true;
    } catch (error) {
      if (isTransient(error)) this.#due.add(policy);
      if (error instanceof UnknownPolicy || error instanceof InvalidRequest) this.#policies.watched.forget(policy);
      return error instanceof UnknownPolicy;
    } finally {
      this.#outstanding.delete(call);
    }
  }
}
