/**
 * What each polling queue adds to the interval of all, at least and at most. The mean of 2 ms gives 500 polls a second, which leaves
 * headroom below 1,000 for queues that start together.
 */
const MIN_MS_PER_QUEUE = 1;
const MAX_MS_PER_QUEUE = 3;

/** Keeps all polling of a limiter below 1,000 commands a second, by stretching the interval as more queues poll. */
export class PollBudget {
  readonly #queues = new Set<object>();

  /**
   * Returns the min time between two commands of a queue, which counts as polling until `release`.
   * @param jitter from 0 to 1.
   */
  claimIntervalMs(queue: object, jitter: number): number {
    this.#queues.add(queue);
    return this.#queues.size * (MIN_MS_PER_QUEUE + jitter * (MAX_MS_PER_QUEUE - MIN_MS_PER_QUEUE));
  }

  release(queue: object): void {
    this.#queues.delete(queue);
  }
}
