import { InvalidRequest, OutOfMemory, type StintError } from "./errors.js";
import type { Log } from "./log.js";
import { counterName } from "./names.js";
import { SETTLED_MS } from "./reservation.js";
import { byFailureMode, type Limit, type Result } from "./result.js";
import { Call, type Transport } from "./transport.js";

/**
 * The most cancellations that wait for the end of an outage. Further ones are retried only as checks are, so that those
 * for a lost shard do not crowd out those that can succeed.
 */
const MAX_PATIENT = 1024;
const MAX_PENDING = 4096;

type Command = [name: string, ...args: string[]];

/** Reports whether a check may have charged a limit in spite of its error. With full memory, it charges those that it can. */
export function mayBeCharged(call: Call, limits: readonly Limit[], error: unknown): boolean {
  return call.uncertain || (error instanceof OutOfMemory && limits.length > 1);
}

/**
 * Cancels, by its ID, what a request that does not run may have been charged. Commands are sent at once, because a receipt
 * may have only seconds left. Each key has its own, so a lost shard stops no other.
 */
export class Canceller {
  readonly #transport: Transport;
  readonly #log: Log;
  readonly #pending = new Set<Promise<unknown>>();

  constructor(transport: Transport, log: Log) {
    this.#transport = transport;
    this.#log = log;
  }

  /** Cancels a CHECK after its error or its result. It sends nothing unless that may have charged something. */
  cancel(call: Call, limits: readonly Limit[], outcome: Result | Error): void {
    const { id } = call;
    if (id === undefined) return;
    const uncertain = call.uncertain || (!(outcome instanceof Error) && isOutcomeUnknown(outcome));
    const commands: Command[] = [];
    limits.forEach(({ policy, key }, i) => {
      const settle: Command = ["settle", counterName(policy, key), id, "0"];
      if (uncertain) {
        // A request of cost 0 leaves a receipt, with which an attempt that arrives late conflicts.
        commands.push(["limit", policy, key, "0", "FORCE", "ID", id], settle);
      } else if (outcome instanceof Error) {
        if (mayBeCharged(call, limits, outcome)) commands.push(settle);
      } else {
        const row = outcome.limits[i]!;
        if (!row.allowed || byFailureMode(row.reason)) return;
        // One shard may have charged its limit before another denied. Nearly always it has granted no lease, which SETTLE
        // would count as a lost receipt.
        if (outcome.allowed || row.reason === "repeat") commands.push(settle);
        else if (row.lease !== undefined) commands.push(["release", counterName(policy, key), id]);
      }
    });
    this.send(commands);
  }

  send(commands: readonly Command[]): void {
    if (commands.length === 0) return;
    if (this.#pending.size >= MAX_PENDING) return this.#report("too many requests are being cancelled");
    const patient = this.#pending.size < MAX_PATIENT;
    const replies = commands.map(([name, ...args]) =>
      this.#transport.send(Object.assign(new Call(name, args, SETTLED_MS), { patient })).catch((error: StintError) => {
        // InvalidRequest is a conflict with the receipt, or a key of another algorithm. After LIMIT, its SETTLE tells.
        if (!(error instanceof InvalidRequest) && name !== "limit") this.#report(error.message);
      }),
    );
    const done: Promise<unknown> = Promise.all(replies).finally(() => this.#pending.delete(done));
    this.#pending.add(done);
  }

  /** Waits for the cancellations that are under way. */
  async drain(): Promise<void> {
    await Promise.all(this.#pending);
  }

  #report(why: string): void {
    this.#log.error("cancel", `a request may stay charged, or keep a lease: ${why}`);
  }
}

/** Reports whether a failure mode has denied the request because the node lost its leader's reply. */
function isOutcomeUnknown({ status, body }: Result): boolean {
  return status === 503 && (JSON.parse(body || "{}") as { code?: string }).code === "outcome_unknown";
}
