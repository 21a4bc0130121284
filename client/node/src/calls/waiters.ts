import { clock, type Timer } from "../clock.js";
import type { Call } from "../connection/call.js";
import type { Transport } from "../connection/transport.js";
import { Denied, type StintError } from "../errors.js";
import { parseCheck, type Result } from "../result.js";
import { abortable, sleep } from "../timers.js";

/** How often the deadlines are looked at while a command is outstanding. */
export const POLL_MS = 50;

export interface Waiter {
  deadline: number;
  /** Resolves when the waiter becomes the head. A waiter that has joined an empty queue has no turn to wait for. */
  turn?: Promise<void>;
  start?: () => void;
  fail?: (error: StintError) => void;
}

/** A command of the head of a queue. */
export interface HeadCommand {
  call: Call;
  parse: (reply: unknown) => Result;
  /** Cancels any charges of a check whose request does not run. */
  cancel?: (outcome: Result | Error) => void;
}

/** The callers that wait for one limit and key. Only the first, the head, sends commands. */
export class WaitQueue {
  /** The latest denial, and the earliest time at which it can end. */
  denial?: { result: Result; until: number };

  readonly #transport: Transport;
  /** In order of arrival. */
  readonly #waiters = new Set<Waiter>();
  /** A waiter with a timeout has joined. Only such queues get a timer, so that a batch job does not start one for each key. */
  #hasDeadlines = false;
  /** The head's outstanding command, and a function that starts to enforce the deadlines. */
  #outstanding?: { call: Call; startPoll: () => void };

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  get isEmpty(): boolean {
    return this.#waiters.size === 0;
  }

  /** Adds a waiter, who must call `leave` in the end. */
  join(timeoutMs: number): Waiter {
    const waiter: Waiter = { deadline: clock.readWall() + timeoutMs };
    if (this.denial && this.denialOutlasts(waiter)) throw new Denied(this.denial.result);
    if (timeoutMs < Infinity) {
      this.#hasDeadlines = true;
      this.#outstanding?.startPoll();
    }
    if (!this.isEmpty) waiter.turn = new Promise((start, fail) => Object.assign(waiter, { start, fail }));
    this.#waiters.add(waiter);
    return waiter;
  }

  leave(waiter: Waiter): void {
    waiter.start?.(); // so that abortable removes its listener
    this.#waiters.delete(waiter);
    const [head] = this.#waiters;
    head?.start?.();
  }

  denialOutlasts({ deadline }: Waiter): boolean {
    const until = this.denial?.until ?? -Infinity;
    return deadline < until || until === Infinity;
  }

  /** Records a denial that lasts until `until`, and fails the waiters behind the head that cannot wait. */
  recordDenial(result: Result, until: number): void {
    this.denial = { result, until };
    for (const waiter of this.#waiters) if (this.denialOutlasts(waiter)) waiter.fail?.(new Denied(result));
  }

  /** Returns the error for a waiter behind the head whose deadline has passed, if the head's command is stalled or overdue. */
  makeStallError(): StintError | undefined {
    const call = this.#outstanding?.call;
    return call && this.#isHeldUp(call) ? this.#transport.makeCallError(call, true) : undefined;
  }

  /**
   * Sends the head's command. Each waiter fails at its own deadline, but only if the command is stalled or overdue: a timeout of
   * 0 must allow for a round trip, and a blocked event loop is not an outage.
   */
  async sendAsHead(head: Waiter, { call, parse, cancel }: HeadCommand, signal?: AbortSignal): Promise<Result> {
    call.hasTimeout = head.deadline < Infinity;
    const sent = this.#transport.send(call);
    let result: Result | undefined;
    let poll: Timer | undefined;
    const reply = new Promise((resolve, reject) => {
      sent.then(resolve, reject);
      const enforceDeadlines = () => {
        if (!this.#isHeldUp(call)) return;
        const now = clock.readWall();
        for (const waiter of this.#waiters) {
          if (waiter.deadline > now) continue;
          if (waiter !== head) waiter.fail?.(this.#transport.makeCallError(call, true));
          else if (call.fallback === undefined) reject(this.#transport.makeCallError(call));
          else resolve(call.fallback);
        }
      };
      const startPoll = () => (poll ??= clock.setInterval(enforceDeadlines, POLL_MS));
      this.#outstanding = { call, startPoll };
      if (this.#hasDeadlines) startPoll();
    });
    try {
      result = parse(await abortable(reply, signal));
      return result;
    } finally {
      clock.clearTimer(poll);
      this.#outstanding = undefined;
      call.expires = 0; // a waiter that has left must not be charged when the outage ends
      // An attempt in flight may still be allowed, so cancel it when its reply arrives.
      if (cancel && !result?.allowed) void sent.then(parse).then(cancel, cancel);
    }
  }

  #isHeldUp(call: Call): boolean {
    return this.#transport.isStalled(call) || this.#transport.isPastTimeout(call);
  }
}

/** The callbacks with which the head of a queue builds and cancels its checks. */
interface Checks {
  /** Makes a check, given the time that is left. */
  make(leftMs: number): Call;
  /** Cancels any charges of a check whose request does not run. */
  cancel(call: Call, outcome: Result | Error): void;
}

/** The callers of `wait`, in one FIFO queue per limit and key. */
export class Waiters {
  readonly #queues = new Map<string, WaitQueue>();
  readonly #transport: Transport;

  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /** Returns the first result that is allowed, without waiting out its delay. */
  async waitUntilAllowed(name: string, cost: number, timeoutMs: number, signal: AbortSignal | undefined, checks: Checks): Promise<Result> {
    signal?.throwIfAborted();
    const queue = this.#queues.get(name) ?? new WaitQueue(this.#transport);
    const waiter = queue.join(timeoutMs);
    const { deadline, turn } = waiter;
    this.#queues.set(name, queue);
    try {
      if (turn) await abortable(turn, signal);
      for (;;) {
        const call = checks.make(Math.max(0, deadline - clock.readWall()));
        const result = await queue.sendAsHead(waiter, { call, parse: parseCheck, cancel: (outcome) => checks.cancel(call, outcome) }, signal);
        if (result.allowed) return result;
        // A leaky bucket with remaining capacity denies only if the delay would exceed MAXWAIT. A retry would not get an earlier
        // slot.
        const tooSlow = deadline < Infinity && result.reason === "quota" && result.remaining >= cost && cost > 0;
        if (result.retryAfterMs === null || tooSlow) throw new Denied(result);
        const pause = Math.max(1, result.retryAfterMs);
        const until = clock.readWall() + pause;
        if (until > deadline) throw new Denied(result);
        queue.recordDenial(result, until);
        await sleep(pause, signal).finally(() => (queue.denial = undefined));
      }
    } finally {
      queue.leave(waiter);
      if (queue.isEmpty) this.#queues.delete(name);
    }
  }
}
