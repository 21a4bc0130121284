import { clock, type Timer } from "../clock.js";
import type { Call } from "../connection/call.js";
import { decodeErrorReply, makeError } from "../connection/replies.js";
import type { Transport } from "../connection/transport.js";
import { Denied, StintError, Unavailable } from "../errors.js";
import { isOutcomeUnknown, isUndecided, type Limit, type Result } from "../result.js";
import { abortable, MAX_TIMER_MS } from "../timers.js";
import type { BlockCache } from "./blocks.js";
import type { PollBudget } from "./polling.js";

/** How often a deadline is looked at while a command is outstanding. */
const DEADLINE_POLL_MS = 50;
/**
 * The time between two polls, unless the budget stretches it. The minimum keeps a queue below 20 commands a second. The maximum plus
 * the pause after a streak keeps the time to take a freed slot below 300 ms.
 */
const MIN_POLL_INTERVAL_MS = 60;
const MAX_POLL_INTERVAL_MS = 100;

/** What all queues of a limiter share. */
export interface QueueParts {
  transport: Transport;
  budget: PollBudget;
  blocks: BlockCache;
}

export interface Waiter {
  deadline: number;
  /** False for a timeout of 0. Such a caller does not wait through an outage, and so accepts the server's failure mode. */
  waits: boolean;
  signal: AbortSignal | undefined;
  /** Resolves when the waiter may send commands. A waiter that has joined an empty queue has no turn to wait for. */
  turn?: Promise<void>;
  start?: () => void;
  fail?: (error: StintError) => void;
}

/** A command of the head of a queue. */
export interface HeadCommand {
  call: Call;
  limit: Required<Limit>;
  parse: (reply: unknown) => Result;
  /** Cancels any charges of a check whose request does not run. A command that charges nothing has none. */
  cancel?: (outcome: Result | Error) => void;
}

/**
 * The callers that wait for one limit and key. Only the first, the head, sends commands. The latest outcome and the time of the next
 * poll pass from head to head, so that arrivals and timeouts cause no commands.
 */
export class WaitQueue {
  /** The latest denial, and the earliest time at which it can end. */
  denial?: { result: Result; until: number };
  /** Set while the latest outcome is an outage. */
  outage?: Unavailable;
  /**
   * An outage has left a check to cancel. The head then sends only commands that charge nothing until one is decided, so that a long
   * outage does not fill the backlog with cancellations.
   */
  mustProbe = false;

  readonly #transport: Transport;
  readonly #budget: PollBudget;
  readonly #blocks: BlockCache;
  /** In order of arrival. */
  readonly #waiters = new Set<Waiter>();
  /** The head's outstanding command. */
  #outstanding?: Call;
  /** When the interval until the next poll began, by the monotonic clock, and its jitter. */
  #lastPoll = { at: -Infinity, jitter: 0 };
  /** Ends the head's sleep. */
  #wake?: () => void;

  constructor({ transport, budget, blocks }: QueueParts) {
    this.#transport = transport;
    this.#budget = budget;
    this.#blocks = blocks;
  }

  get head(): Waiter | undefined {
    return this.#waiters.values().next().value;
  }

  /** Adds a waiter, who must call `leave` in the end. */
  join(timeoutMs: number, signal: AbortSignal | undefined): Waiter {
    const waiter: Waiter = { deadline: clock.readWall() + timeoutMs, waits: timeoutMs > 0, signal };
    if (this.denial && this.#denialOutlasts(waiter)) throw new Denied(this.denial.result);
    if (this.#waiters.size > 0) waiter.turn = new Promise((start, fail) => Object.assign(waiter, { start, fail }));
    this.#waiters.add(waiter);
    return waiter;
  }

  leave(waiter: Waiter): void {
    waiter.start?.(); // so that abortable removes its listener
    this.#waiters.delete(waiter);
    const { head } = this;
    if (head) head.start?.();
    else this.#budget.release(this);
  }

  /**
   * Waits behind the head. At the waiter's deadline, throws the queue's latest outcome as soon as there is one. In an outage, a caller
   * who does not wait returns without being the head.
   */
  async awaitTurn({ turn, deadline, waits, signal, start, fail }: Waiter): Promise<void> {
    if (!turn) return;
    let timer: Timer | undefined;
    const enforceDeadline = () => {
      if (!waits && this.outage) return start?.();
      const leftMs = deadline - clock.readWall();
      const error = leftMs > 0 ? undefined : (this.#makeStallError() ?? this.#makeTimeoutError());
      if (error) fail?.(error);
      else timer = clock.setTimeout(enforceDeadline, leftMs > 0 ? Math.min(leftMs, MAX_TIMER_MS) : DEADLINE_POLL_MS);
    };
    if (deadline < Infinity) enforceDeadline();
    await abortable(turn, signal).finally(() => clock.clearTimer(timer));
  }

  /** Records a denial that lasts until `until`, and fails the waiters behind the head that cannot wait. */
  recordDenial(result: Result, until: number): void {
    this.denial = { result, until };
    for (const waiter of this.#waiters) if (this.#denialOutlasts(waiter)) waiter.fail?.(new Denied(result));
  }

  /** Returns when the head's next command is due. Throws the queue's latest outcome if the deadline comes first. */
  async sleepUntilDue(head: Waiter, pausedUntil = () => -Infinity): Promise<void> {
    for (;;) {
      if (this.denial && this.#denialOutlasts(head)) throw new Denied(this.denial.result);
      const leftMs = head.deadline - clock.readWall();
      const error = leftMs > 0 ? undefined : this.#makeTimeoutError();
      if (error) throw error;
      const now = clock.readMonotonic();
      const due = Math.max(pausedUntil(), this.denial || this.outage ? this.#nextPollAt() : -Infinity);
      const sleepMs = Math.min(due - now, leftMs);
      if (sleepMs <= 0) {
        // Note the poll before the command is sent, so that no `pollNow` meanwhile is missed.
        this.#lastPoll = { at: now, jitter: Math.random() };
        return;
      }
      await this.sleep(Math.ceil(sleepMs), head);
    }
  }

  /** Sleeps until `pollNow` at the latest. */
  async sleep(ms: number, { signal }: Waiter): Promise<void> {
    const woken = new Promise<void>((resolve) => (this.#wake = resolve));
    const timer = clock.setTimeout(() => this.#wake?.(), Math.min(ms, MAX_TIMER_MS));
    try {
      await abortable(woken, signal);
    } finally {
      clock.clearTimer(timer);
      this.#wake?.(); // so that abortable removes its listener
    }
  }

  /** After an error that no waiting cures, lets the next waiter meet that error at once, instead of at its next poll. */
  recordFailure(error: unknown): void {
    const isPermanent = error instanceof StintError && !(error instanceof Denied || error instanceof Unavailable);
    if (!isPermanent) return;
    this.denial = undefined;
    this.outage = undefined;
  }

  pollNow(): void {
    this.#lastPoll.at = -Infinity;
    this.#wake?.();
  }

  /** Returns the min time between two commands that keeps the limiter within its budget. */
  claimIntervalMs(jitter = Math.random()): number {
    return this.#budget.claimIntervalMs(this, jitter);
  }

  /** Sends the head's command. Returns undefined after an outage that the head waits through. */
  async sendAsHead(head: Waiter, command: HeadCommand): Promise<Result | undefined> {
    const { call, parse, cancel } = command;
    call.hasTimeout = head.deadline < Infinity;
    if (head.waits) call.minRetryDelayMs = () => this.claimIntervalMs();
    const sent = this.#transport.send(call);
    let runs = false;
    try {
      const outcome = await this.#awaitReply(head, call, sent).then(parse, (error: unknown) => {
        if (error instanceof Unavailable && !head.signal?.aborted) return error;
        throw error;
      });
      const result = this.#applyOutcome(head, command, outcome);
      runs = result?.allowed ?? false;
      if (runs && cancel) this.#budget.release(this);
      return result;
    } finally {
      call.expires = 0; // a waiter that has left must not be charged when the outage ends
      // An attempt in flight may still be allowed, so cancel it when its reply arrives.
      if (cancel && !runs) void sent.then(parse).then(cancel, cancel);
    }
  }

  /**
   * Enforces the head's deadline, but only if the command is stalled or overdue: a timeout of 0 must allow for a round trip, and a
   * blocked event loop is not an outage.
   */
  async #awaitReply(head: Waiter, call: Call, sent: Promise<unknown>): Promise<unknown> {
    let poll: Timer | undefined;
    const reply = new Promise((resolve, reject) => {
      sent.then(resolve, reject);
      const enforceDeadline = () => {
        if (head.deadline > clock.readWall() || !this.#isHeldUp(call)) return;
        if (call.fallback === undefined) reject(this.#transport.makeCallError(call));
        else if (call.fallback instanceof Error) reject(makeError(decodeErrorReply(call.fallback.message)));
        else resolve(call.fallback);
      };
      if (head.deadline < Infinity) poll = clock.setInterval(enforceDeadline, DEADLINE_POLL_MS);
    });
    this.#outstanding = call;
    try {
      return await abortable(reply, head.signal);
    } finally {
      clock.clearTimer(poll);
      this.#outstanding = undefined;
    }
  }

  #applyOutcome(head: Waiter, { call, limit, cancel }: HeadCommand, outcome: Result | Unavailable): Result | undefined {
    const failed = outcome instanceof Error;
    const isOutage = failed || isUndecided(outcome);
    const leavesCancellation = cancel !== undefined && (call.uncertain || (!failed && isOutcomeUnknown(outcome)));
    this.mustProbe = isOutage && (this.mustProbe || leavesCancellation);
    const knownDenial = this.#blocks.review([limit], outcome);
    if (isOutage && head.waits && !knownDenial) {
      this.outage = failed ? outcome : new Unavailable(`stint is unavailable: the server could not decide, and replied with the failure mode ${outcome.reason}`);
      // Count the interval from now, because the commands of all queues can time out together.
      this.#lastPoll = { at: clock.readMonotonic(), jitter: Math.random() };
      return undefined;
    }
    this.outage = undefined;
    if (knownDenial) return knownDenial;
    if (failed) throw outcome;
    return outcome;
  }

  #nextPollAt(): number {
    const { at, jitter } = this.#lastPoll;
    const intervalMs = MIN_POLL_INTERVAL_MS + jitter * (MAX_POLL_INTERVAL_MS - MIN_POLL_INTERVAL_MS);
    return at + Math.max(intervalMs, this.claimIntervalMs(jitter));
  }

  #denialOutlasts({ deadline }: Waiter): boolean {
    const until = this.denial?.until ?? -Infinity;
    return deadline < until || until === Infinity;
  }

  #makeTimeoutError(): StintError | undefined {
    return this.outage ?? (this.denial && new Denied(this.denial.result));
  }

  /** Returns the error for a waiter behind the head whose deadline has passed, if the head's command is stalled or overdue. */
  #makeStallError(): StintError | undefined {
    const call = this.#outstanding;
    return call && this.#isHeldUp(call) ? this.#transport.makeCallError(call, true) : undefined;
  }

  #isHeldUp(call: Call): boolean {
    return this.#transport.isStalled(call) || this.#transport.isPastTimeout(call);
  }
}

/** One FIFO queue for each name that has waiters. */
export class WaitQueues<Queue extends WaitQueue> {
  readonly #queues = new Map<string, Queue>();
  readonly #makeQueue: () => Queue;

  constructor(makeQueue: () => Queue) {
    this.#makeQueue = makeQueue;
  }

  /** Joins a queue, and runs `lead` as its head. */
  async runAsHead<T>(name: string, timeoutMs: number, signal: AbortSignal | undefined, lead: (queue: Queue, head: Waiter) => Promise<T>): Promise<T> {
    const queue = this.#queues.get(name) ?? this.#makeQueue();
    const waiter = queue.join(timeoutMs, signal);
    this.#queues.set(name, queue);
    try {
      if (waiter.turn) await queue.awaitTurn(waiter);
      // In an outage, a caller who does not wait asks the server by itself, because the failure mode may let it run.
      const isAlone = !waiter.waits && (queue.head !== waiter || queue.outage !== undefined);
      return await (isAlone ? this.#runAlone(signal, lead) : lead(queue, waiter));
    } catch (error) {
      queue.recordFailure(error);
      throw error;
    } finally {
      queue.leave(waiter);
      if (!queue.head) this.#queues.delete(name);
    }
  }

  pollNow(name: string): void {
    this.#queues.get(name)?.pollNow();
  }

  pollAllNow(): void {
    for (const queue of this.#queues.values()) queue.pollNow();
  }

  async #runAlone<T>(signal: AbortSignal | undefined, lead: (queue: Queue, head: Waiter) => Promise<T>): Promise<T> {
    const queue = this.#makeQueue();
    const head = queue.join(0, signal);
    return lead(queue, head).finally(() => queue.leave(head));
  }
}
