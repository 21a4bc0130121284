import type { Backlog } from "./backlog.js";
import { cancelCheck, mayBeCharged } from "./cancel.js";
import { StintError } from "./errors.js";
import { stripTier } from "./names.js";
import { Receipts } from "./reservation.js";
import { type Limit, parseCheck, type Result } from "./result.js";
import { measureLife, Settlement } from "./settlement.js";
import type { Call, Transport } from "./transport.js";

/** Bounds the policies that the middleware remembers, because a function of the request can write out any number. */
const MAX_SEEN = 4096;

type Limits = readonly Required<Limit>[];
/** Returns a CHECK. It has an ID if it needs one, or if the limiter gives one to every check. */
type MakeCheck = (limits: Limits, needsId: boolean) => Call;

export interface Admission {
  outcome: Result | StintError;
  /** Ends the leases that the request may hold, and returns what has failed. */
  release?: () => Promise<Error[]>;
}

/** Sends the checks of a limiter's middleware. */
export class Admitter {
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
   * `passes` after an error keeps its charges, or the limits that can be decided would stop counting.
   */
  async admit(limits: Limits, passes: (error: StintError) => boolean): Promise<Admission> {
    let call: Call;
    try {
      const needsId = limits.some(({ policy }) => this.#leasing.has(stripTier(policy)));
      call = this.#makeCheck(limits, needsId);
    } catch (error) {
      if (error instanceof StintError) return { outcome: error };
      throw error;
    }
    let result: Result;
    try {
      result = parseCheck(await this.#transport.send(call));
    } catch (error) {
      if (error instanceof StintError) return this.#admitAfterError(call, limits, error, passes);
      throw error;
    }
    limits.forEach(({ policy }, i) => {
      const name = stripTier(policy);
      if (result.limits[i]?.lease !== undefined) this.#leasing.add(name);
      if (this.#seen.size < MAX_SEEN) this.#seen.add(name);
    });
    if (!result.allowed) cancelCheck(this.#backlog, call, limits, result);
    const mayHoldLease = result.limits.some((row) => row.lease || (row.lease === null && call.uncertain));
    if (!result.allowed || call.id === undefined || !mayHoldLease) return { outcome: result };
    const receipts = new Receipts(this.#transport, this.#backlog, call.id, call, limits);
    receipts.decided(result, true);
    const release = async () => [...(await receipts.end()), ...(receipts.signal.aborted ? [receipts.signal.reason as Error] : [])];
    return { outcome: result, release };
  }

  async #admitAfterError(call: Call, limits: Limits, error: StintError, passes: (error: StintError) => boolean): Promise<Admission> {
    const { id } = call;
    if (id === undefined) {
      const policy = stripTier(/^ERR policy '(.*)' limits concurrency/.exec(error.message)?.[1] ?? "");
      if (!limits.some((limit) => stripTier(limit.policy) === policy)) return { outcome: error };
      this.#leasing.add(policy);
      return this.admit(limits, passes);
    }
    if (!passes(error)) {
      cancelCheck(this.#backlog, call, limits, error);
      return { outcome: error };
    }
    const leases = limits.filter(({ policy }) => this.#leasing.has(stripTier(policy)) || !this.#seen.has(stripTier(policy)));
    if (leases.length === 0 || !mayBeCharged(call, limits, error)) return { outcome: error };
    const release = () => {
      const life = measureLife(call, true);
      for (const { policy, key } of leases) this.#backlog.add(new Settlement("release", policy, key, id, life));
      return Promise.resolve([]);
    };
    return { outcome: error, release };
  }
}
