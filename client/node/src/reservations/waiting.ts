import type { Backlog } from "../calls/backlog.js";
import { cancelCheck } from "../calls/cancel.js";
import { SlotQueue } from "../calls/slots.js";
import { Streaks } from "../calls/streaks.js";
import { type QueueParts, type Waiter, WaitQueues } from "../calls/waitqueue.js";
import { clock } from "../clock.js";
import type { Call } from "../connection/call.js";
import type { Transport } from "../connection/transport.js";
import { isUndecided, type Limit, parseCheck, parsePeek, type Result } from "../result.js";
import { MAX_TIMER_MS } from "../timers.js";
import { hasOtherAlgorithm, rejectPolicy, TrackedCheck } from "./reservation.js";

/** A call of `lease` with a timeout. */
export interface SlotRequest {
  limit: Required<Limit>;
  timeoutMs: number;
  signal: AbortSignal | undefined;
  /** Makes a check with a new ID. */
  makeCheck(): Call;
  makePeek(): Call;
}

interface Slot {
  result: Result;
  tracked: TrackedCheck;
}

/**
 * The callers of `lease` with a timeout, in one FIFO queue per policy, tier and key. The queues are separate from those of
 * `wait`, whose heads sleep until a lease expires, and so would miss a release.
 */
export class SlotWaiters {
  readonly #queues: WaitQueues<SlotQueue>;
  readonly #streaks = new Streaks();
  readonly #transport: Transport;
  readonly #backlog: Backlog;

  constructor(parts: QueueParts, backlog: Backlog) {
    this.#queues = new WaitQueues(() => new SlotQueue(parts));
    this.#transport = parts.transport;
    this.#backlog = backlog;
  }

  /** Waits for a slot, and then runs `hold`, which must release the slot. */
  async runWithSlot<T>(request: SlotRequest, hold: (slot: Slot) => Promise<T>): Promise<T> {
    const name = queueName(request);
    const slot = await this.#queues.runAsHead(name, request.timeoutMs, request.signal, (queue, head) => this.#waitForSlot(queue, head, request));
    try {
      return await hold(slot);
    } finally {
      if (tookLastSlot(slot.result)) this.#streaks.recordLastSlotReleased(name, clock.readMonotonic());
      this.#queues.pollNow(name);
    }
  }

  wakeAll(): void {
    this.#queues.pollAllNow();
  }

  async #waitForSlot(queue: SlotQueue, head: Waiter, request: SlotRequest): Promise<Slot> {
    const name = queueName(request);
    for (;;) {
      await queue.sleepUntilDue(head, () => this.#streaks.pausedUntil(name));
      request.signal?.throwIfAborted();
      const isWorthChecking = !queue.mustPeek || (await this.#peek(queue, head, request));
      const slot = isWorthChecking && (await this.#check(queue, head, request));
      if (!slot) continue;
      const isLast = tookLastSlot(slot.result);
      queue.recordAllowedCheck(isLast);
      if (isLast) this.#streaks.recordLastSlotTaken(name, clock.readMonotonic());
      return slot;
    }
  }

  /** Peeks, and reports whether to send a check. */
  async #peek(queue: SlotQueue, head: Waiter, request: SlotRequest): Promise<boolean> {
    const parse = (reply: unknown) => parsePeek(request.limit.policy, reply);
    const peek = await queue.sendAsHead(head, { call: request.makePeek(), limit: request.limit, parse });
    const paused = clock.readMonotonic() < this.#streaks.pausedUntil(queueName(request)); // by a release just before the peek
    if (!peek || paused || queue.confirmDenial(peek)) return false;
    if (peek.allowed) queue.recordFreeSlot();
    return true;
  }

  async #check(queue: SlotQueue, head: Waiter, request: SlotRequest): Promise<Slot | undefined> {
    const call = request.makeCheck();
    // MAXWAIT tells the server that the caller waits, so that a denial does not count towards a ban.
    const leftMs = Math.max(1, Math.floor(head.deadline - clock.readWall()));
    if (head.waits) call.args.push("MAXWAIT", `${Math.min(leftMs, MAX_TIMER_MS)}ms`);
    const tracked = new TrackedCheck(this.#transport, this.#backlog, call.id!, call, [request.limit]);
    const cancel = (outcome: Result | Error) => {
      const hasNoSlot = outcome instanceof Error || !outcome.allowed || isUndecided(outcome);
      if (hasNoSlot) return cancelCheck(this.#backlog, call, [request.limit], outcome);
      tracked.recordResult(outcome); // unlike cancelCheck, `end` also releases a lease of the failure mode `local`
      void tracked.end();
    };
    const result = await queue.sendAsHead(head, { call, limit: request.limit, parse: parseCheck, cancel });
    if (!result) return undefined;
    if (!call.ended) call.markUncertain(); // the deadline has chosen a failure mode's reply, but a retry may still get a lease
    if (result.allowed) tracked.recordResult(result);
    if (hasOtherAlgorithm(result)) return rejectPolicy(tracked, result);
    if (result.allowed) return { result, tracked };
    queue.recordDeniedCheck(result);
    return undefined;
  }
}

function queueName({ limit }: SlotRequest): string {
  return `${limit.policy}:${limit.key}`;
}

function tookLastSlot({ limits, remaining }: Result): boolean {
  return Boolean(limits[0]!.lease) && remaining <= 0;
}
