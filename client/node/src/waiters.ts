import { Denied } from "./errors.js";
import type { Result } from "./result.js";
import { abortable, sleep } from "./timers.js";

interface Waiter {
  deadline: number;
  start: () => void;
  deny: (error: Denied) => void;
}

interface Queue {
  /** In order of arrival. */
  waiters: Set<Waiter>;
  /** The denial that the head is waiting out, and when it checks again. */
  denial?: { result: Result; until: number };
}

/** The callers of `wait`, in one FIFO queue per limit and key. Only the head of a queue sends checks. */
export class Waiters {
  readonly #queues = new Map<string, Queue>();

  /** Returns the first result that is allowed, without waiting out its delay. `check` gets the time that is left. */
  async take(name: string, cost: number, timeoutMs: number, signal: AbortSignal | undefined, check: (leftMs: number) => Promise<Result>): Promise<Result> {
    signal?.throwIfAborted();
    const deadline = Date.now() + timeoutMs;
    const queue = this.#queues.get(name) ?? { waiters: new Set() };
    if (queue.denial && queue.denial.until > deadline) throw new Denied(queue.denial.result);
    this.#queues.set(name, queue);

    let waiter!: Waiter;
    const turn = new Promise<void>((start, deny) => queue.waiters.add((waiter = { deadline, start, deny })));
    try {
      if (queue.waiters.size > 1) await abortable(turn, signal);
      for (;;) {
        const result = await abortable(check(Math.max(0, deadline - Date.now())), signal);
        if (result.allowed) return result;
        // A leaky bucket with room denies only because the delay would be too long, and it would end no sooner later on.
        const tooSlow = deadline < Infinity && result.reason === "quota" && result.remaining >= cost && cost > 0;
        if (result.retryAfterMs === null || tooSlow) throw new Denied(result);
        const pause = Math.max(1, result.retryAfterMs);
        const until = Date.now() + pause;
        if (until > deadline) throw new Denied(result);
        queue.denial = { result, until };
        for (const other of queue.waiters) if (other.deadline < until) other.deny(new Denied(result));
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
}
