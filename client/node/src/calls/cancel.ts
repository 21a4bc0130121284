import type { Call } from "../connection/call.js";
import { OutOfMemory } from "../errors.js";
import { isFailureModeReason, type Limit, type LimitResult, type Result } from "../result.js";
import { onAbort } from "../timers.js";
import type { Backlog } from "./backlog.js";
import { receiptLifetime, Settlement, type State } from "./settlement.js";

/** Reports whether a check may have charged a limit in spite of its error. With full memory, it charges those that it can. */
export function mayBeCharged(call: Call, limits: readonly Limit[], error: unknown): boolean {
  return call.uncertain || (error instanceof OutOfMemory && limits.length > 1);
}

/**
 * Cancels a request that does not run, after its error or its result. It sends nothing unless that may have charged
 * something. Each key has its own commands, so a lost shard stops no other.
 */
export function cancelCheck(backlog: Backlog, call: Call, limits: readonly Required<Limit>[], outcome: Result | Error): void {
  const { id } = call;
  if (id === undefined) return;
  const failed = outcome instanceof Error;
  const uncertain = call.uncertain || (!failed && isOutcomeUnknown(outcome));
  if (failed && !mayBeCharged(call, limits, outcome)) return;
  const states = limits.map(({ policy }, i) => {
    if (uncertain && policy !== "") return "uncertain"; // a claim needs a policy
    return uncertain || failed ? "maybe_charged" : chooseState(outcome, outcome.limits[i]!);
  });
  if (!states.some(Boolean)) return;
  const lifetime = receiptLifetime(call, uncertain);
  const byCounter = new Map<string, Settlement>();
  limits.forEach(({ policy, key, cost }, i) => {
    const state = states[i];
    if (!state) return;
    const first = new Settlement(state, policy, key, id, lifetime);
    const settlement = byCounter.get(first.name) ?? first;
    settlement.lease = !failed && !uncertain && outcome.limits[i]!.lease !== undefined;
    settlement.estimate += cost;
    if (!settlement.lease) settlement.lane = "cancellation";
    if (state === "charged") settlement.charged = settlement.estimate;
    byCounter.set(first.name, settlement);
  });
  for (const settlement of byCounter.values()) backlog.add(settlement);
}

/** Settles as the decision does, unless the signal is aborted before a check without a timeout is sent. That check is then dropped. */
export function withdrawOnAbort(decision: Promise<Result>, call: Call, signal: AbortSignal | undefined): Promise<Result> {
  if (!signal) return decision;
  return new Promise((resolve, reject) => {
    const withdraw = () => {
      if (call.hasTimeout || call.sentAt > 0) return;
      call.expires = 0;
      reject(signal.reason as Error);
    };
    decision.finally(onAbort(signal, withdraw)).then(resolve, reject);
  });
}

function chooseState(result: Result, row: LimitResult): State | undefined {
  if (!row.allowed || isFailureModeReason(row.reason)) return undefined;
  // One shard may have charged its limit before another denied. Nearly always it has granted no lease, which SETTLE would
  // count as a lost receipt.
  if (result.allowed || row.reason === "repeat") return "charged";
  return row.lease === undefined ? undefined : "maybe_leased";
}

/** Reports whether a failure mode has denied the request because the node lost its leader's reply. */
function isOutcomeUnknown({ status, body }: Result): boolean {
  return status === 503 && (JSON.parse(body || "{}") as { code?: string }).code === "outcome_unknown";
}
