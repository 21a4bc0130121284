import { randomBytes } from "node:crypto";
import type { ConnectionOptions } from "node:tls";
import { parseEndpoints } from "./endpoint.js";
import { checkMs, checkOptions, Denied, InvalidRequest, Unavailable } from "./errors.js";
import { Log } from "./log.js";
import { checkCost, Receipts, type Reservation } from "./reservation.js";
import { byFailureMode, type Limit, parseCheck, parseThrottle, parseUsage, type Period, type Result } from "./result.js";
import { MAX_TIMER_MS, sleep } from "./timers.js";
import { Call, Transport } from "./transport.js";
import { Waiters } from "./waiters.js";

/** @internal */
export const MAX_KEY = 4096;
const MAX_LIMITS = 64;
const MAX_TIMEOUT_MS = 3_600_000;
const RESERVATION_TTL_MS = 600_000;
/** Bounds the reservations that are being cancelled in the background. */
const MAX_ABANDONED = 1024;

export interface LimiterOptions {
  /** For how long calls wait in an outage. By default 5000. */
  timeoutMs?: number;
  /** Whether checks carry an ID, with which a retry counts once. By default true. */
  requestIds?: boolean;
  /** Options for `tls.connect`, for rediss:// URLs. */
  tls?: ConnectionOptions;
}

export interface ReserveOptions {
  /** The time within which the block must end for its cost to be settled. By default 10 minutes. */
  ttlMs?: number;
  /** Ends the delay of a leaky bucket, and cancels the reservation. A block that throws after the abort pays the estimate. */
  signal?: AbortSignal;
}

export interface WaitOptions {
  /** By default 1. */
  cost?: number;
  /** The longest wait for a turn, also in an outage. By default there is no bound. */
  timeoutMs?: number;
  signal?: AbortSignal;
}

type Block<T> = (reservation: Reservation) => T | PromiseLike<T>;
type Limits = readonly Required<Limit>[];

/** A client of stint. Make one for the process and share it. It connects at the first call. */
export class Limiter {
  readonly #transport: Transport;
  readonly #requestIds: boolean;
  readonly #ttlMs: number;
  readonly #log = new Log();
  readonly #waiters: Waiters;
  readonly #background = new Set<Promise<void>>();
  /** The policies that have turned out to need an ID for their leases. */
  readonly #leasing = new Set<string>();
  readonly #idPrefix = randomBytes(12).toString("base64url");
  #ids = 0;
  #closed = false;

  /** @param urls the URL of a server, or those of a cluster's nodes as an array or with commas between them. */
  constructor(urls: string | readonly string[], options: LimiterOptions = {}) {
    checkOptions(options, ["timeoutMs", "requestIds", "tls"]);
    const { timeoutMs = 5000, requestIds = true, tls } = options;
    checkMs("timeoutMs", timeoutMs, 1, MAX_TIMEOUT_MS);
    if (typeof requestIds !== "boolean") throw new TypeError("requestIds must be true or false");
    this.#transport = new Transport(parseEndpoints(urls, tls), timeoutMs, this.#log);
    this.#waiters = new Waiters(this.#transport);
    this.#requestIds = requestIds;
    this.#ttlMs = Math.ceil(timeoutMs) + 2000;
  }

  /** Checks a request against a policy, and charges it if it is allowed. A denial is no error: test `allowed`. */
  limit(policy: string, key: string, cost?: number): Promise<Result>;
  /** Checks a request against up to 64 limits. If one denies, none is charged. */
  limit(limits: readonly Limit[]): Promise<Result>;
  async limit(policy: string | readonly Limit[], key?: string, cost?: number): Promise<Result> {
    const call = this.#check(toLimits(policy, key, cost), this.#optionalId());
    return parseCheck(await this.#transport.send(call));
  }

  /** Checks a request against a token bucket without a policy, as in `throttle("alice", 20, "100/m")`. The result has no headers. */
  async throttle(key: string, capacity: number, rate: string | number, cost = 1): Promise<Result> {
    const args = [checkName("key", key), String(capacity), checkName("rate", String(rate)), String(checkCost(cost))];
    return parseThrottle(await this.#transport.send(this.#call("throttle", args, this.#optionalId())));
  }

  /** Returns what a key has used of a calendar quota: the current period, and then those of its history. */
  async usage(policy: string, key: string): Promise<Period[]> {
    this.#checkOpen();
    return parseUsage(await this.#transport.send(new Call("usage", [checkName("policy", policy), checkName("key", key)], Infinity)));
  }

  /** Waits until a request may go, in order of arrival. Throws Denied as soon as it is clear that the timeout is too short. */
  async wait(policy: string, key: string, options: WaitOptions = {}): Promise<Result> {
    checkOptions(options, ["cost", "timeoutMs", "signal"]);
    const { cost = 1, timeoutMs = Infinity, signal } = options;
    checkMs("timeoutMs", timeoutMs, 0, Infinity);
    const limits = toLimits(policy, key, cost);
    const result = await this.#waiters.take(`${policy}:${key}`, cost, timeoutMs, signal, (leftMs) => {
      const call = this.#check(limits, this.#optionalId());
      if (leftMs < Infinity) call.args.push("MAXWAIT", `${Math.floor(Math.min(leftMs, MAX_TIMER_MS))}ms`);
      return call;
    });
    await sleep(result.delayMs, signal);
    return result;
  }

  /**
   * Charges an estimate, runs the block, and then settles the cost that the block has recorded. Without one, the
   * estimate stays if the block returns or is aborted, and is given back if it throws. In an array, a limit without a cost
   * counts the attempt even then. Throws Denied instead of running the block.
   */
  reserve<T>(policy: string, key: string, cost: number, block: Block<T>): Promise<T>;
  reserve<T>(policy: string, key: string, cost: number, options: ReserveOptions, block: Block<T>): Promise<T>;
  reserve<T>(limits: readonly Limit[], block: Block<T>): Promise<T>;
  reserve<T>(limits: readonly Limit[], options: ReserveOptions, block: Block<T>): Promise<T>;
  async reserve<T>(first: string | readonly Limit[], ...rest: unknown[]): Promise<T> {
    const block = checkBlock(rest.pop() as Block<T>);
    const limits = Array.isArray(first) ? toLimits(first) : toLimits(first, rest.shift(), rest.shift());
    const onFailure = typeof first === "string" ? [0] : first.map(({ cost }) => (cost === undefined ? 1 : 0));
    const options = (rest[0] ?? {}) as ReserveOptions;
    checkOptions(options, ["ttlMs", "signal"]);
    const { ttlMs = RESERVATION_TTL_MS, signal } = options;
    checkMs("ttlMs", ttlMs, 1, MAX_TIMER_MS);
    signal?.throwIfAborted();

    const { result, receipts } = await this.#acquire(limits, Math.ceil(ttlMs));
    if (!result.allowed) throw new Denied(result);
    const reservation: Reservation = { result, signal: receipts.signal, settle: (costs) => receipts.record(costs) };
    return this.#run(result, receipts, signal, () => block(reservation), onFailure);
  }

  /**
   * Runs the block under a lease of a concurrency policy, which is renewed meanwhile. Throws Denied if there is no place.
   * If the lease is lost, the signal is aborted, and LeaseLost is thrown when the block ends.
   */
  async lease<T>(policy: string, key: string, block: (signal: AbortSignal) => T | PromiseLike<T>): Promise<T> {
    checkBlock(block);
    const { result, receipts } = await this.#acquire(toLimits(policy, key), this.#ttlMs);
    if (result.limits[0]!.lease === undefined && !byFailureMode(result.reason)) {
      if (result.allowed) await this.#end(receipts, true);
      throw new InvalidRequest(`policy "${policy}" does not limit concurrency: use limit or reserve`);
    }
    if (!result.allowed) throw new Denied(result);
    return this.#run(result, receipts, undefined, () => block(receipts.signal));
  }

  /** Waits for the outstanding calls, and disconnects. Blocks that still run are settled when they end. */
  async close(): Promise<void> {
    this.#closed = true;
    await Promise.all(this.#background);
    await this.#transport.close();
  }

  /** @internal Is `limit` for middleware. If the request has taken leases, they are renewed until `release` is called. */
  async admit(given: readonly Limit[]): Promise<{ result: Result; release?: () => Promise<Error[]> }> {
    const limits = toLimits(given);
    const id = this.#requestIds || limits.some(({ policy }) => this.#leasing.has(policy)) ? this.#newId() : undefined;
    const call = this.#check(limits, id);
    let result: Result;
    try {
      result = parseCheck(await this.#transport.send(call));
    } catch (error) {
      const policy = id === undefined ? /^ERR policy '(.*)' limits concurrency/.exec((error as Error).message)?.[1] : undefined;
      if (policy === undefined || !limits.some((limit) => limit.policy === policy)) throw error;
      this.#leasing.add(policy);
      return this.admit(limits);
    }
    if (id === undefined || result.limits.every((row) => row.lease === undefined)) return { result };
    const receipts = new Receipts(this.#transport, id, call, limits);
    receipts.decided(result, true);
    if (!result.allowed || !result.limits.some((row) => row.lease)) {
      this.#abandon(receipts); // one shard may have granted a lease before another denied
      return { result };
    }
    const release = async () => [...(await receipts.end(true)), ...(receipts.signal.aborted ? [receipts.signal.reason as Error] : [])];
    return { result, release };
  }

  /** Sends a check with an ID. If it is not allowed, whatever it may have left is cancelled in the background. */
  async #acquire(limits: Limits, ttlMs: number): Promise<{ result: Result; receipts: Receipts }> {
    const id = this.#newId();
    const call = this.#check(limits, id, ttlMs);
    const receipts = new Receipts(this.#transport, id, call, limits);
    try {
      const result = parseCheck(await this.#transport.send(call));
      receipts.decided(result);
      if (!result.allowed) this.#abandon(receipts);
      return { result, receipts };
    } catch (error) {
      receipts.failed(error);
      this.#abandon(receipts);
      throw error;
    }
  }

  #abandon(receipts: Receipts): void {
    if (receipts.empty) return;
    if (this.#background.size >= MAX_ABANDONED) return this.#log.error("abandon", "a failed reservation may stay charged: too many are being cancelled");
    const done: Promise<void> = this.#end(receipts, true).finally(() => this.#background.delete(done));
    this.#background.add(done);
  }

  async #run<T>(result: Result, receipts: Receipts, signal: AbortSignal | undefined, block: () => T | PromiseLike<T>, onFailure?: number[]): Promise<T> {
    // A failure mode was chosen so that requests need not wait, and it allows any number of them.
    const patient = !result.limits.some((row) => byFailureMode(row.reason));
    let started = false;
    let value: T;
    try {
      await sleep(result.delayMs, signal);
      signal?.throwIfAborted();
      started = true;
      value = await block();
    } catch (error) {
      const lost = receipts.signal.reason as Error | undefined;
      const interrupted = lost !== undefined && (error === lost || (error as Error | undefined)?.cause === lost);
      // A caller who hangs up still pays.
      if (started && (interrupted || signal?.aborted || isAbort(error))) receipts.keep();
      else if (started) receipts.fallBackTo(onFailure);
      await this.#end(receipts, patient);
      if (interrupted) throw lost;
      if (receipts.signal.aborted) this.#log.error("lease", (receipts.signal.reason as Error).message);
      throw error;
    }
    receipts.keep();
    const errors = await receipts.end(patient);
    // A lease that was not released expires, and costs nothing.
    const failure = (receipts.signal.reason as Error | undefined) ?? errors.find((error) => !(receipts.onlyLeases && error instanceof Unavailable));
    this.#logUnsettled(errors.filter((error) => error !== failure));
    if (failure) throw failure;
    return value;
  }

  /** Settles where a failure cannot be thrown: in the background, or after another error. */
  async #end(receipts: Receipts, patient: boolean): Promise<void> {
    this.#logUnsettled(await receipts.end(patient));
  }

  #logUnsettled(errors: Error[]): void {
    for (const error of errors) this.#log.error(`settle ${error.name}`, error.message);
  }

  #check(limits: Limits, id: string | undefined, ttlMs?: number): Call {
    const args: string[] = [];
    for (const { policy, key, cost } of limits) args.push(policy, key, String(cost));
    return this.#call("check", args, id, ttlMs);
  }

  #call(name: string, args: string[], id: string | undefined, ttlMs = this.#ttlMs): Call {
    this.#checkOpen();
    if (id === undefined) return new Call(name, args, 0);
    const call = new Call(name, args, ttlMs);
    call.ttlAt = args.push("ID", id, "TTL", `${ttlMs}ms`) - 1;
    return call;
  }

  #checkOpen(): void {
    if (this.#closed) throw new InvalidRequest("the limiter is closed");
  }

  #newId(): string {
    return this.#idPrefix + (this.#ids++).toString(36);
  }

  #optionalId(): string | undefined {
    return this.#requestIds ? this.#newId() : undefined;
  }
}

function toLimits(policy: unknown, key?: unknown, cost?: unknown): Limits {
  if (!Array.isArray(policy)) return [{ policy: checkName("policy", policy), key: checkName("key", key), cost: checkCost(cost === undefined ? 1 : cost) }];
  if (key !== undefined || cost !== undefined) throw new InvalidRequest("with an array of limits, each has its own key and cost");
  if (policy.length < 1 || policy.length > MAX_LIMITS) throw new InvalidRequest(`want 1 to ${MAX_LIMITS} limits, got ${policy.length}`);
  return policy.map((limit: Limit) => {
    checkOptions(limit, ["policy", "key", "cost"]);
    return { policy: checkName("policy", limit.policy), key: checkName("key", limit.key), cost: checkCost(limit.cost === undefined ? 1 : limit.cost) };
  });
}

/** The server checks the exact length. A huge argument must not reach it, because it would close the shared connection. */
function checkName(what: string, name: unknown): string {
  if (typeof name !== "string") throw new InvalidRequest(`a ${what} is a string, not of type ${typeof name}`);
  if (name === "" || name.length > MAX_KEY) throw new InvalidRequest(`a ${what} has 1 to ${MAX_KEY} bytes, not ${Buffer.byteLength(name)}`);
  return name;
}

/** `pipeline` throws the second kind when the caller of a streamed response hangs up. */
function isAbort(error: unknown): boolean {
  const { name, code } = (error ?? {}) as NodeJS.ErrnoException;
  return name === "AbortError" || code === "ERR_STREAM_PREMATURE_CLOSE";
}

function checkBlock<F>(block: F): F {
  if (typeof block !== "function") throw new TypeError("the last argument must be the function to run");
  return block;
}
