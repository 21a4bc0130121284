import type { Backlog } from "./backlog.js";
import type { Call } from "./call.js";
import { cancelCheck, mayBeCharged } from "./cancel.js";
import { AuthError, InvalidRequest, Overloaded, StintError, TOO_OLD, Unavailable, UnknownPolicy } from "./errors.js";
import { Modes } from "./modes.js";
import { stripTier } from "./names.js";
import { Preflights } from "./preflight.js";
import { Receipts } from "./reservation.js";
import { byFailureMode, type Limit, parseCheck, type Result } from "./result.js";
import { measureLife, Settlement } from "./settlement.js";
import type { Transport } from "./transport.js";
import { Warnings } from "./warnings.js";

/** Bounds the policies that the middleware remembers, because a function of the request can write out any number. */
const MAX_SEEN = 4096;
const REQUIRE_KEY = "stint-require";

export type Limits = readonly Required<Limit>[];
/** Returns a CHECK. It has an ID if it needs one, or if the limiter gives one to every check. */
type MakeCheck = (limits: Limits, needsId: boolean) => Call;

export interface Terms {
  /** The client's full address, whose blocks apply to every key. */
  address?: string;
  /** By default as the policies' failure modes say. */
  fail?: "open" | "closed";
  refundable: boolean;
}

export interface Admission {
  outcome: Result | StintError;
  /** The request runs in spite of its error. */
  passes?: boolean;
  /** Gives the charges of a refundable request back. */
  refund?: () => void;
  /** Ends the leases that the request may hold, and returns what has failed. */
  release?: () => Promise<Error[]>;
}

/** Sends the checks of a limiter's middleware, and holds what all its layers share. */
export class Admitter {
  readonly warnings = new Warnings();
  readonly preflights = new Preflights();
  readonly #modes = new Modes();
  readonly #transport: Transport;
  readonly #backlog: Backlog;
  readonly #makeCheck: MakeCheck;
  /** The policies, without tiers, that have turned out to need an ID for their leases. */
  readonly #leasing = new Set<string>();
  /** The policies of which the middleware has seen a row, and so knows whether they are among those. */
  readonly #seen = new Set<string>();

  constructor(transport: Transport, backlog: Backlog, makeCheck: MakeCheck) {
    this.#transport = transport;
    this.#backlog = backlog;
    this.#makeCheck = makeCheck;
  }

  /**
   * Is `limit` for middleware. If the request has taken leases, they are renewed until `release` is called. One that
   * passes after an error keeps its charges, or the limits that can be decided would stop counting.
   */
  async admit(limits: Limits, terms: Terms): Promise<Admission> {
    let call: Call;
    try {
      call = this.#makeCheck(limits, terms.refundable || (this.#leasing.size > 0 && limits.some(({ policy }) => this.#leasing.has(stripTier(policy)))));
    } catch (error) {
      if (error instanceof StintError) return { outcome: error };
      throw error;
    }
    const { address, fail } = terms;
    const checksBlocks = address !== undefined && limits.some(({ key }) => key !== address);
    if (checksBlocks) call.options = ["UNLESSBLOCKED", address];
    if (fail === undefined) (call.options ??= []).push("WITH", "MODES");
    let reply: unknown;
    try {
      reply = await this.#transport.send(call);
    } catch (error) {
      if (error instanceof StintError) return this.#admitAfterError(call, limits, error, terms);
      throw error;
    }
    if (checksBlocks && call.optionsLeftOut) this.warnings.warnOfOldServer();
    const result = parseCheck(reply);
    this.#learnPolicies(limits, result, reply);
    if (!result.allowed) {
      cancelCheck(this.#backlog, call, limits, result);
      return { outcome: result };
    }
    const refund = terms.refundable ? () => this.#refund(call, limits, result) : undefined;
    const mayHoldLease = result.limits.some((row) => row.lease || (row.lease === null && call.uncertain));
    if (call.id === undefined || !mayHoldLease) return { outcome: result, refund };
    const receipts = new Receipts(this.#transport, this.#backlog, call.id, call, limits);
    receipts.decided(result, true);
    const release = async () => [...(await receipts.end()), ...(receipts.signal.aborted ? [receipts.signal.reason as Error] : [])];
    return { outcome: result, release, refund };
  }

  /** Learns a policy from a check of cost 0, which leaves nothing to cancel. */
  async requirePolicy(policy: string): Promise<void> {
    const limits = [{ policy, key: REQUIRE_KEY, cost: 0 }];
    const call = this.#makeCheck(limits, true);
    call.options = ["WITH", "MODES"];
    const reply = await this.#transport.send(call).catch((error: StintError) => {
      throw error instanceof AuthError ? new AuthError(`policy "${policy}" cannot be checked: ${error.message}`, { cause: error }) : error;
    });
    if (call.optionsLeftOut) throw new InvalidRequest(`require cannot learn failure modes, because ${TOO_OLD}`);
    const result = parseCheck(reply);
    this.#learnPolicies(limits, result, reply);
    if (byFailureMode(result.reason)) throw new Unavailable(`stint is unavailable: a failure mode has answered for policy "${policy}"`);
  }

  #learnPolicies(limits: Limits, result: Result, reply: unknown): void {
    const modes = (reply as unknown[])[5] as (string | null)[] | undefined;
    limits.forEach(({ policy }, i) => {
      const name = stripTier(policy);
      const row = result.limits[i];
      if (row?.lease !== undefined) this.#leasing.add(name);
      if (this.#seen.size < MAX_SEEN) this.#seen.add(name);
      if (row && modes?.[i]) this.#modes.learn(name, modes[i], row.reason);
    });
  }

  /** Leases are left to `release`. */
  #refund(call: Call, limits: Limits, result: Result): void {
    const isCharge = (_: unknown, i: number) => result.limits[i]!.lease === undefined;
    cancelCheck(this.#backlog, call, limits.filter(isCharge), { ...result, limits: result.limits.filter(isCharge) });
  }

  /** Other errors never pass, or a caller or a wrong password could turn the limit off. */
  #passes(error: StintError, limits: Limits, { fail }: Terms): boolean {
    if (!(error instanceof Unavailable || error instanceof UnknownPolicy)) return false;
    if (fail !== undefined || error instanceof Overloaded) return fail === "open";
    return !limits.some(({ policy }) => this.#modes.isClosed(stripTier(policy)));
  }

  async #admitAfterError(call: Call, limits: Limits, error: StintError, terms: Terms): Promise<Admission> {
    const { id } = call;
    const passes = this.#passes(error, limits, terms);
    if (id === undefined) {
      const policy = stripTier(/^ERR policy '(.*)' limits concurrency/.exec(error.message)?.[1] ?? "");
      if (!limits.some((limit) => stripTier(limit.policy) === policy)) return { outcome: error, passes };
      this.#leasing.add(policy);
      return this.admit(limits, terms);
    }
    const cancel = () => cancelCheck(this.#backlog, call, limits, error);
    if (!passes) {
      cancel();
      return { outcome: error };
    }
    const refund = terms.refundable ? cancel : undefined;
    const leases = limits.filter(({ policy }) => this.#leasing.has(stripTier(policy)) || !this.#seen.has(stripTier(policy)));
    if (leases.length === 0 || !mayBeCharged(call, limits, error)) return { outcome: error, passes, refund };
    const release = () => {
      const life = measureLife(call, true);
      for (const { policy, key } of leases) this.#backlog.add(new Settlement("release", policy, key, id, life));
      return Promise.resolve([]);
    };
    return { outcome: error, passes, release, refund };
  }
}
