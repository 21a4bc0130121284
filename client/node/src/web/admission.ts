import type { Backlog } from "../calls/backlog.js";
import { cancelCheck, mayBeCharged } from "../calls/cancel.js";
import type { MakeCheck, PolicyCache } from "../calls/policies.js";
import { Refunds } from "../calls/refunds.js";
import { receiptLifetime, Settlement } from "../calls/settlement.js";
import type { Call } from "../connection/call.js";
import { findReply } from "../connection/replies.js";
import type { Transport } from "../connection/transport.js";
import { Overloaded, StintError, Unavailable, UnknownPolicy } from "../errors.js";
import type { Limiter } from "../limiter.js";
import { stripTier } from "../names.js";
import { isLocalLease, TrackedCheck } from "../reservations/reservation.js";
import { type Limits, parseCheck, type Result } from "../result.js";
import { Warnings } from "./warnings.js";

export interface AdmitOptions {
  /** The client's full address. A block of this address denies the request whatever its keys are. */
  address?: string;
  /** By default, the policies' failure modes decide. */
  fail?: "open" | "closed";
}

export interface Admission {
  outcome: Result | StintError;
  /** The request fails open: it runs despite the error in `outcome`. */
  passes?: boolean;
  /** Releases any leases that the request holds, and returns the errors. */
  release?: () => Promise<Error[]>;
}

const admitters = new WeakMap<Limiter, Admitter>();

/** Returns the limiter's Admitter, creating it on first use. */
export function admitterFor(limiter: Limiter): Admitter {
  const admitter = admitters.get(limiter) ?? new Admitter(limiter);
  admitters.set(limiter, admitter);
  return admitter;
}

/** Sends the checks of a limiter's middleware, and holds the state that all middleware layers share. */
export class Admitter {
  readonly warnings = new Warnings();
  readonly refunds: Refunds;
  readonly #policies: PolicyCache;
  readonly #transport: Transport;
  readonly #backlog: Backlog;
  readonly #makeCheck: MakeCheck;

  constructor(limiter: Limiter) {
    const { policies, transport, backlog, makeCheck } = limiter.parts;
    this.refunds = new Refunds(backlog);
    this.#policies = policies;
    this.#transport = transport;
    this.#backlog = backlog;
    this.#makeCheck = makeCheck;
  }

  /**
   * The middleware's version of `Limiter.limit`. Any leases are renewed until `release` is called. A request that fails open
   * after an error is not refunded. Otherwise the limits that can still be decided would stop counting.
   */
  async admit(limits: Limits, options: AdmitOptions): Promise<Admission> {
    let call: Call;
    try {
      call = this.#makeCheck(limits, this.#policies.needsId(limits));
    } catch (error) {
      if (error instanceof StintError) return { outcome: error };
      throw error;
    }
    call.hasTimeout = true;
    const { address, fail } = options;
    if (address !== undefined && limits.some(({ key }) => key !== address)) call.args.push("UNLESSBLOCKED", address);
    if (fail === undefined) call.args.push("WITH", "MODES");
    let reply: unknown;
    try {
      reply = await this.#transport.send(call);
    } catch (error) {
      if (error instanceof StintError) return this.#admitAfterError(call, limits, error, options);
      throw error;
    }
    const result = parseCheck(reply);
    this.#policies.learnFromReply(limits, result, reply);
    if (!result.allowed) {
      cancelCheck(this.#backlog, call, limits, result);
      return { outcome: result };
    }
    const mayHoldLease = result.limits.some((row) => row.lease || isLocalLease(row) || (row.lease === null && call.uncertain));
    if (call.id === undefined || !mayHoldLease) return { outcome: result };
    const tracked = new TrackedCheck(this.#transport, this.#backlog, call.id, call, limits);
    tracked.recordResult(result, true);
    const release = async () => [...(await tracked.end()), ...(tracked.signal.aborted ? [tracked.signal.reason as Error] : [])];
    return { outcome: result, release };
  }

  /** Reports whether a request is allowed despite `error`. Bad input or a wrong password must never disable the limit. */
  #failsOpen(error: StintError, limits: Limits, { fail }: AdmitOptions): boolean {
    if (!(error instanceof Unavailable || error instanceof UnknownPolicy)) return false;
    if (fail !== undefined || error instanceof Overloaded) return fail === "open";
    return !limits.some(({ policy }) => this.#policies.failsClosed(policy));
  }

  async #admitAfterError(call: Call, limits: Limits, error: StintError, options: AdmitOptions): Promise<Admission> {
    const { id } = call;
    const passes = this.#failsOpen(error, limits, options);
    if (id === undefined) {
      const policy = stripTier(findReply(error)?.policy ?? "");
      if (!limits.some((limit) => stripTier(limit.policy) === policy)) return { outcome: error, passes };
      this.#policies.markLeasePolicy(policy);
      return this.admit(limits, options);
    }
    if (!passes) {
      cancelCheck(this.#backlog, call, limits, error);
      return { outcome: error };
    }
    const leases = limits.filter(({ policy }) => this.#policies.mayBeLeasePolicy(policy));
    if (leases.length === 0 || !mayBeCharged(call, limits, error)) return { outcome: error, passes };
    const release = () => {
      const lifetime = receiptLifetime(call, true);
      for (const { policy, key } of leases) {
        const state = this.#policies.isLeasePolicy(policy) ? "maybe_leased" : "unknown_algorithm";
        this.#backlog.add(new Settlement(state, policy, key, id, lifetime));
      }
      return Promise.resolve([]);
    };
    return { outcome: error, passes, release };
  }
}
