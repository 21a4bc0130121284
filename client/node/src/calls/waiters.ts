import { clock, type Timer } from "../clock.js";
import type { Call } from "../connection/call.js";
import type { Transport } from "../connection/transport.js";
import { Denied, type StintError } from "../errors.js";
import { parseCheck, type Result } from "../result.js";
import { abortable, sleep } from "../timers.js";

/** How often the deadlines are looked at while a check is outstanding. */
const POLL_MS = 50;

interface Waiter {
  deadline: number;
  start: () => void;
  fail: (error: StintError) => void;
}

/** The callbacks with which the head of a queue builds and cancels its checks. */
interface Checks {
  /** Makes a check, given the time that is left. */
  make(leftMs: number): Call;
  /** Cancels any charges of a check whose request does not run. */
  cancel(call: Call, outcome: Result | Error): void;
}

interface WaitQueue {
  /** In order of arrival. */
  waiters: Set<Waiter>;
  /** The denial that the head is waiting out, and when it checks again. */
  denial?: { result: Result; until: number };
  /** A waiter with a timeout has joined. Only such queues get a timer, so that a batch job does not start one for each key. */
  hasDeadlines?: boolean;
  /** Starts to enforce the deadlines. It is set while the head's check is outstanding. */
  startPoll?: () => void;
}

/** The callers of `wait`, in one FIFO queue per limit and key. Only the head of a queue sends checks. */
export class Waiters {
  readonly #queues = new Map<string, WaitQueue>();
  readonly #transport: Transport;

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /** Returns the first result that is allowed, without waiting out its delay. */
  async waitUntilAllowed(name: string, cost: number, timeoutMs: number, signal: AbortSignal | undefined, checks: Checks): Promise<Result> {
    signal?.throwIfAborted();
    const deadline = clock.readWall() + timeoutMs;
    const queue = this.#queues.get(name) ?? { waiters: new Set() };
    if (queue.denial && queue.denial.until > deadline) throw new Denied(queue.denial.result);
    this.#queues.set(name, queue);
    if (deadline < Infinity) {
      queue.hasDeadlines = true;
      queue.startPoll?.();
    }

    let waiter!: Waiter;
    const turn = new Promise<void>((start, fail) => queue.waiters.add((waiter = { deadline, start, fail })));
    try {
      if (queue.waiters.size > 1) await abortable(turn, signal);
      for (;;) {
        const result = await this.#sendHeadCheck(checks, waiter, queue, signal);
        if (result.allowed) return result;
        // A leaky bucket with remaining capacity denies only if the delay would exceed MAXWAIT. A retry would not get an earlier
        // slot.
        const tooSlow = deadline < Infinity && result.reason === "quota" && result.remaining >= cost && cost > 0;
        if (result.retryAfterMs === null || tooSlow) throw new Denied(result);
        const pause = Math.max(1, result.retryAfterMs);
        const until = clock.readWall() + pause;
        if (until > deadline) throw new Denied(result);
        queue.denial = { result, until };
        for (const other of queue.waiters) if (other.deadline < until) other.fail(new Denied(result));
        await sleep(pause, signal).finally(() => (queue.denial = undefined));
      }
    } finally {
      waiter.start(); // so that abortable removes its listener
      queue.waiters.delete(waiter);
      const [head] = queue.waiters;
      if (head) head.start();
      else this.#queues.delete(name);
    }
  }

  /**
   * Sends the check of the first waiter. Each waiter fails at its own deadline, but only if the check is stalled or overdue: a
   * timeout of 0 must allow for a round trip, and a blocked event loop is not an outage.
   */
  async #sendHeadCheck(checks: Checks, head: Waiter, queue: WaitQueue, signal?: AbortSignal): Promise<Result> {
    const call = checks.make(Math.max(0, head.deadline - clock.readWall()));
    call.hasTimeout = head.deadline < Infinity;
    const sent = this.#transport.send(call);
    let result: Result | undefined;
    let poll: Timer | undefined;
    const reply = new Promise((resolve, reject) => {
      sent.then(resolve, reject);
      const enforceDeadlines = () => {
        if (!this.#transport.isStalled(call) && !this.#transport.isPastTimeout(call)) return;
        const now = clock.readWall();
        for (const waiter of queue.waiters) {
          if (waiter.deadline > now) continue;
          if (waiter !== head) waiter.fail(this.#transport.makeCallError(call, true));
          else if (call.fallback === undefined) reject(this.#transport.makeCallError(call));
          else resolve(call.fallback);
        }
      };
      queue.startPoll = () => (poll ??= clock.setInterval(enforceDeadlines, POLL_MS));
      if (queue.hasDeadlines) queue.startPoll();
    });
    try {
      result = parseCheck(await abortable(reply, signal));
      return result;
    } finally {
      clock.clearTimer(poll);
      queue.startPoll = undefined;
      call.expires = 0; // a waiter that has left must not be charged when the outage ends
      // An attempt in flight may still be allowed, so cancel it when its reply arrives.
      const cancel = (outcome: Result | Error) => checks.cancel(call, outcome);
      if (!result?.allowed) void sent.then(parseCheck).then(cancel, cancel);
    }
  }
}
