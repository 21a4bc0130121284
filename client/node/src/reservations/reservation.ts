import type { Backlog } from "../calls/backlog.js";
import { type ReceiptLifetime, receiptLifetime, Settlement, type State } from "../calls/settlement.js";
import { clock, type Timer } from "../clock.js";
import { Call } from "../connection/call.js";
import type { Transport } from "../connection/transport.js";
import { InvalidRequest, isTransient, LeaseLost, StintError } from "../errors.js";
import { counterName, stripTier } from "../names.js";
import { isFailureModeReason, type Limit, type LimitResult, type Result } from "../result.js";
import { MAX_TIMER_MS } from "../timers.js";

/** Final costs: that of the only limit, one for each limit in order, or some by the name of their policy, which needs no tier. */
export type Costs = number | readonly number[] | Readonly<Record<string, number>>;

/** What the block of `reserve` gets. */
export interface Reservation {
  /** The request ID. Store it with the job, and `limiter.settle` can set the cost after this process was killed. */
  readonly id: string;
  readonly result: Result;
  /** Aborted with LeaseLost if a lease among the limits is lost. */
  readonly signal: AbortSignal;
  /** Records the final costs, which are sent when the block ends. A later call replaces them. */
  settle(costs: Costs): void;
}

/** What the server has of one stored key. */
interface CounterState {
  /** With the tier of the first limit that has this key, which is the one that the server uses. */
  policy: string;
  key: string;
  /** The positions of the limits with this key, whose costs the server sums. */
  positions: number[];
  state: State;
  concurrency: boolean;
  /** When a lease ends at the earliest, by the monotonic clock. */
  endsAt?: number;
  /** A lease's next renewal, and its expiry. */
  renewal?: Timer;
  expiry?: Timer;
  ended?: boolean;
}

/** The receipts and leases that an allowed CHECK with an ID has left on the server. */
export class TrackedCheck {
  /** Whether a lease keeps the process alive. */
  keepsAlive = true;

  readonly #transport: Transport;
  readonly #backlog: Backlog;
  readonly #id: string;
  readonly #call: Call;
  readonly #limits: readonly Required<Limit>[];
  readonly #entries = new Map<string, CounterState>();
  readonly #lost = new AbortController();
  #final?: number[];
  #ended = false;

  constructor(transport: Transport, backlog: Backlog, id: string, call: Call, limits: readonly Required<Limit>[]) {
    this.#transport = transport;
    this.#backlog = backlog;
    this.#id = id;
    this.#call = call;
    this.#limits = limits;
  }

  get id(): string {
    return this.#id;
  }

  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  get policies(): string[] {
    return this.#limits.map(({ policy }) => policy);
  }

  get estimates(): number[] {
    return this.#limits.map(({ cost }) => cost);
  }

  /** When the receipts expire at the earliest, by the monotonic clock. */
  get earliestEnd(): number {
    return this.#lifetime.earliestEnd;
  }

  get #lifetime(): ReceiptLifetime {
    return receiptLifetime(this.#call, this.#call.uncertain);
  }

  /** Takes note of what a decision has left, and starts to renew its leases. */
  recordResult(result: Result, leasesOnly = false): void {
    if (leasesOnly) this.keepsAlive = false; // a request's lease can outlast the HTTP server, and must not delay the exit
    result.limits.forEach((row, i) => {
      const state = this.#stateFromRow(row);
      const concurrency = row.lease !== undefined;
      if (state === "absent" || (leasesOnly && !concurrency)) return;
      const entry = this.#addEntry(i, state, concurrency);
      if (holdsLease(entry)) this.#scheduleRenewal(entry, row.resetMs, this.#call.sentAt);
    });
  }

  /** Records final costs. */
  recordCosts(costs: Costs): void {
    if (this.#ended) throw new InvalidRequest("the block of the reservation has ended: settle before it returns, or use open for a stream");
    this.defaultToEstimates(); // the work is done, so the error for an invalid cost must not cancel the reservation
    this.#final = this.parseCosts(costs).map((cost, i) => cost ?? this.#final![i]!);
  }

  /** Returns the cost of each limit, or undefined for one whose policy is not named. */
  parseCosts(costs: Costs): (number | undefined)[] {
    if (typeof costs !== "object" || costs === null || Array.isArray(costs)) {
      const all: unknown[] = Array.isArray(costs) ? [...(costs as unknown[])] : [costs];
      if (all.length !== this.#limits.length) throw new InvalidRequest(`want a cost for each of ${this.#limits.length} limits, got ${all.length}`);
      return all.map(checkCost);
    }
    const named = new Map<string, unknown>(Object.entries(costs));
    const unknown = [...named.keys()].find((name) => !this.#limits.some(({ policy }) => policy === name || stripTier(policy) === name));
    if (unknown !== undefined) throw new InvalidRequest(`the reservation has no policy "${unknown}"`);
    return this.#limits.map(({ policy }) => {
      const name = named.has(policy) ? policy : stripTier(policy);
      return named.has(name) ? checkCost(named.get(name)) : undefined;
    });
  }

  /** Makes the estimates final, unless other costs are recorded. */
  defaultToEstimates(): void {
    this.#final ??= this.estimates;
  }

  /** Makes these costs final, unless others are recorded. */
  defaultToCosts(costs: number[] | undefined): void {
    this.#final ??= costs;
  }

  /**
   * Settles at the recorded costs, or else cancels, and releases the leases. What an outage holds up is left to the backlog.
   * Returns the errors that no retry cures; the backlog has reported those that leave a bill wrong. Each key gets its own
   * SETTLE, because an error reply would not say which of several were settled.
   */
  end(): Promise<StintError[]> {
    this.#ended = true;
    return this.#endEntries(() => true);
  }

  /** Releases the leases, and leaves the costs open. */
  async endLeases(): Promise<void> {
    await this.#endEntries(({ concurrency }) => concurrency);
  }

  /** Releases the leases, and leaves the receipts open at their estimates. What a failure mode has allowed is billed now. */
  async leaveReceiptsOpen(): Promise<void> {
    this.defaultToEstimates();
    await this.#endEntries(({ state, concurrency }) => concurrency || state === "uncertain");
  }

  /** Tells the work that its leases have been ended. */
  markLeasesLost(reason: string): void {
    for (const entry of this.#entries.values()) if (holdsLease(entry)) this.#markLeaseLost(entry, reason);
  }

  /** Reports by how much the final costs differ from those that were settled. */
  reportLateCosts(costs: readonly number[], settled: readonly number[]): void {
    for (const entry of this.#entries.values()) {
      if (entry.concurrency) continue;
      const rest = new Settlement("final", entry.policy, entry.key, this.#id, this.#lifetime);
      this.#backlog.reportExpired(Object.assign(rest, { cost: sumCosts(entry, costs), charged: sumCosts(entry, settled) }));
    }
  }

  async #endEntries(includes: (entry: CounterState) => boolean): Promise<StintError[]> {
    const lifetime = this.#lifetime;
    const entries = [...this.#entries.values()].filter((entry) => !entry.ended && includes(entry));
    const errors = await Promise.all(entries.map((entry) => this.#settle(entry, lifetime)));
    return errors.filter((error) => error !== undefined);
  }

  #stateFromRow(row: LimitResult): State {
    // The server may have lost an attempt of its own. Without one of ours, there is no lease to end.
    if (isFailureModeReason(row.reason) && row.lease === undefined) return "uncertain";
    if (isFailureModeReason(row.reason)) return this.#call.uncertain ? "maybe_charged" : "absent";
    return row.lease === null ? "absent" : "charged"; // without a lease it is exempt, in shadow, or of cost 0
  }

  #addEntry(position: number, state: State, concurrency: boolean): CounterState {
    const { policy, key } = this.#limits[position]!;
    const entry = this.#entries.get(counterName(policy, key)) ?? { policy, key, positions: [], state, concurrency };
    entry.positions.push(position);
    this.#entries.set(counterName(policy, key), entry);
    return entry;
  }

  /** Renews a lease at a third of its TTL, which began at `since` or later. */
  #scheduleRenewal(entry: CounterState, ttlMs: number, since: number): void {
    const timerMs = Math.min(ttlMs, MAX_TIMER_MS);
    const renew = async () => {
      const call = new Call("renew", [counterName(entry.policy, entry.key), this.#id, `${ttlMs}ms`], Infinity);
      call.lane = "urgent";
      call.hasTimeout = true;
      const reply = await this.#transport.send(call).catch((error: StintError) => error);
      if (entry.ended || this.signal.aborted) return;
      if (Number(reply) === 1) this.#scheduleRenewal(entry, ttlMs, call.sentAt);
      else if (isTransient(reply)) entry.renewal = this.#startTimer(timerMs / 10, () => void renew());
      else this.#markLeaseLost(entry, reply instanceof Error ? reply.message : "the server no longer has it");
    };
    stopTimers(entry);
    const age = Math.max(0, clock.readWall() - since);
    entry.endsAt = clock.readMonotonic() + ttlMs - age;
    entry.renewal = this.#startTimer(timerMs / 3 - age, () => void renew());
    entry.expiry = this.#startTimer(timerMs - age, () => this.#markLeaseLost(entry, "it was not renewed in time"));
  }

  #startTimer(ms: number, callback: () => void): Timer {
    const timer = clock.setTimeout(callback, Math.max(1, ms));
    return this.keepsAlive ? timer : timer.unref();
  }

  #markLeaseLost(entry: CounterState, reason: string): void {
    stopTimers(entry);
    this.#lost.abort(new LeaseLost(`the lease of policy "${entry.policy}" is lost: ${reason}`));
  }

  async #settle(entry: CounterState, lifetime: ReceiptLifetime): Promise<StintError | undefined> {
    entry.ended = true;
    stopTimers(entry);
    const settlement = this.#makeSettlement(entry, lifetime);
    await this.#backlog.settle(settlement);
    const { outcome, error, idUnknown } = settlement;
    const failure = `the request under policy "${entry.policy}" is not settled`;
    if (outcome === "rejected" && error) return new (error.constructor as typeof StintError)(`${failure}: ${error.message}`);
    if (idUnknown && settlement.changesBill) {
      if (outcome === "expired") return new StintError(`${failure}: its receipt has expired, so the estimate stays charged: raise ttlMs`);
      if (outcome === "unknown") return new StintError(`${failure}: its receipt was evicted or lost, so the estimate stays charged: check the server's memory`);
    }
    if (idUnknown && holdsLease(entry)) this.#markLeaseLost(entry, "it was over before its block ended");
    return undefined;
  }

  #makeSettlement(entry: CounterState, lifetime: ReceiptLifetime): Settlement {
    const { policy, key, state, concurrency, endsAt } = entry;
    const settlement = new Settlement(state, policy, key, this.#id, { ...lifetime, latestEnd: endsAt ?? lifetime.latestEnd });
    settlement.lease = concurrency;
    settlement.hasTimeout = this.#call.hasTimeout;
    settlement.estimate = sumCosts(entry, this.estimates);
    // A lease is settled at the cost that it was taken with, in case its policy has got another algorithm.
    if (concurrency) settlement.cost = settlement.estimate;
    else if (this.#final) settlement.cost = sumCosts(entry, this.#final);
    if (state === "charged") settlement.charged = settlement.estimate;
    else if (!this.#call.uncertain) settlement.charged = 0;
    return settlement;
  }
}

function holdsLease({ state, concurrency }: CounterState): boolean {
  return concurrency && state === "charged";
}

/** Returns the cost of a stored key, given that of each limit. */
function sumCosts({ positions }: CounterState, costs: readonly number[]): number {
  return positions.reduce((sum, i) => sum + costs[i]!, 0);
}

function stopTimers(entry: CounterState): void {
  clock.clearTimer(entry.renewal);
  clock.clearTimer(entry.expiry);
}

export function checkCost(cost: unknown): number {
  if (!Number.isSafeInteger(cost) || (cost as number) < 0) {
    throw new InvalidRequest(`a cost is an integer from 0 to 2^53 - 1, not ${typeof cost === "number" ? cost : `of type ${typeof cost}`}`);
  }
  return cost as number;
}
