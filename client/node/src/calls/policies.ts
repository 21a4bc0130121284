import type { Call } from "../connection/call.js";
import type { Transport } from "../connection/transport.js";
import { AuthError, type StintError, Unavailable } from "../errors.js";
import { stripTier } from "../names.js";
import { isFailureModeReason, type Limits, parseCheck, type Result } from "../result.js";
import { FailureModeCache, WatchedPolicies } from "./modes.js";

/** Bounds `#seenPolicies` and `#required`, because an application can use any number of distinct names. */
const MAX_SEEN = 4096;
const REQUIRE_KEY = "stint-require";

/** Builds a CHECK, with a request ID if `needsId` or the limiter's option `requestIds` is set. */
export type MakeCheck = (limits: Limits, needsId: boolean) => Call;

/** Builds a check of cost 0 that verifies a policy and returns its failure mode. It never needs cancelling. */
export function makeProbe(makeCheck: MakeCheck, policy: string): Call {
  const call = makeCheck(listProbeLimits(policy), true);
  call.args.push("WITH", "MODES");
  return call;
}

function listProbeLimits(policy: string): Limits {
  return [{ policy, key: REQUIRE_KEY, cost: 0 }];
}

/** What `require`, the probes and the middleware of a limiter have learned about policies. */
export class PolicyCache {
  readonly watched = new WatchedPolicies();

  #modes = new FailureModeCache();
  /** The names, without tiers, of the known concurrency policies, whose checks need a request ID. */
  readonly #leasePolicies = new Set<string>();
  /** All policies for which the middleware has seen a result, and so knows whether they take leases. */
  readonly #seenPolicies = new Set<string>();
  readonly #required = new Set<string>();

  async requirePolicy(transport: Transport, makeCheck: MakeCheck, policy: string): Promise<void> {
    const call = makeProbe(makeCheck, policy);
    this.watched.add(policy);
    if (this.#required.size < MAX_SEEN) this.#required.add(policy);
    const reply = await transport.send(call).catch((error: StintError) => {
      throw error instanceof AuthError ? new AuthError(`policy "${policy}" cannot be checked: ${error.message}`, { cause: error }) : error;
    });
    const result = this.learnFromProbe(policy, reply);
    if (isFailureModeReason(result.reason)) throw new Unavailable(`stint is unavailable: the server could not check policy "${policy}" and applied its failure mode`);
  }

  /** Learns the failure modes of the watched policies now. An error keeps what is known. */
  async probeWatched(transport: Transport, makeCheck: MakeCheck): Promise<void> {
    const probe = async (policy: string) => this.learnFromProbe(policy, await transport.send(makeProbe(makeCheck, policy)));
    await Promise.allSettled(this.watched.list().map(probe));
  }

  /** Forgets all replies, and watches only the policies that a process knows before its first request. */
  forgetRequests(): void {
    this.#modes = new FailureModeCache();
    this.#leasePolicies.clear();
    this.#seenPolicies.clear();
    this.watched.forgetUnpinned();
    for (const policy of this.#required) this.watched.add(policy);
  }

  learnFromProbe(policy: string, reply: unknown): Result {
    const result = parseCheck(reply);
    this.learnFromReply(listProbeLimits(policy), result, reply);
    return result;
  }

  learnFromReply(limits: Limits, result: Result, reply: unknown): void {
    const modes = (reply as unknown[])[5] as (string | null)[] | undefined;
    limits.forEach(({ policy }, i) => {
      const name = stripTier(policy);
      const row = result.limits[i];
      if (row?.lease !== undefined) this.#leasePolicies.add(name);
      if (this.#seenPolicies.size < MAX_SEEN) this.#seenPolicies.add(name);
      if (row && modes?.[i]) this.#modes.learnMode(name, modes[i], row.reason);
    });
  }

  markLeasePolicy(policy: string): void {
    this.#leasePolicies.add(stripTier(policy));
  }

  needsId(limits: Limits): boolean {
    return this.#leasePolicies.size > 0 && limits.some(({ policy }) => this.#leasePolicies.has(stripTier(policy)));
  }

  isLeasePolicy(policy: string): boolean {
    return this.#leasePolicies.has(stripTier(policy));
  }

  mayBeLeasePolicy(policy: string): boolean {
    const name = stripTier(policy);
    return this.#leasePolicies.has(name) || !this.#seenPolicies.has(name);
  }

  failsClosed(policy: string): boolean {
    return this.#modes.failsClosed(stripTier(policy));
  }
}
