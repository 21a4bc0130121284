import type { Call, Lane } from "./call.js";

/**
 * While calls with and without a timeout are both queued, this many checks with a timeout are sent for each call without one, so
 * that neither kind starves.
 */
const TIMED_WEIGHT = 3;

type Matcher = (call: Call) => boolean;

/** A queue of two stacks, because `shift` and `splice` copy a long array. */
class Fifo {
  #oldestLast: Call[] = [];
  #newestLast: Call[] = [];

  get length(): number {
    return this.#oldestLast.length + this.#newestLast.length;
  }

  addCall(call: Call): void {
    this.#newestLast.push(call);
  }

  takeNext(): Call | undefined {
    if (this.#oldestLast.length === 0 && this.#newestLast.length > 0) {
      const empty = this.#oldestLast;
      this.#oldestLast = this.#newestLast.reverse();
      this.#newestLast = empty;
    }
    return this.#oldestLast.pop();
  }

  takeMatching(matches: Matcher): Call[] {
    return removeMatching(this.#oldestLast, matches).reverse().concat(removeMatching(this.#newestLast, matches));
  }
}

/**
 * The calls that wait to be sent, oldest first within each lane. Calls without a timeout have separate queues for their first
 * attempt, so that a batch job does not delay the middleware.
 */
export class CallQueue {
  /** Calls with a timeout, and all retries, which must arrive before their receipts expire. */
  readonly #timed: Record<Lane, Call[]> = { urgent: [], cancellation: [], request: [] };
  readonly #untimedUrgent = new Fifo();
  readonly #untimed = new Fifo();
  /** Checks with a timeout taken since the last call without a timeout. */
  #overtakes = 0;
  /** Retries have been appended, so the lanes need sorting by age. */
  #unsorted = false;
  #length = 0;

  get length(): number {
    return this.#length;
  }

  addCall(call: Call): void {
    this.#length++;
    if (call.hasTimeout || call.sentAt > 0) this.#timed[call.lane].push(call);
    else if (call.lane === "urgent") this.#untimedUrgent.addCall(call);
    else this.#untimed.addCall(call);
    if (call.sentAt > 0) this.#unsorted = true;
  }

  /**
   * Takes up to `max` calls, urgent calls first. Urgent calls cannot starve requests, because limit changes are rare and all
   * other urgent calls result from requests that were sent.
   */
  takeNext(max: number, maxCancellations: number): Call[] {
    if (this.#unsorted) Object.values(this.#timed).forEach(sortByAge);
    this.#unsorted = false;
    const { urgent, cancellation, request } = this.#timed;
    const inOneLane = request.length === this.#length || this.#untimed.length === this.#length;
    const calls = urgent.length > 0 ? urgent.splice(0, max) : [];
    if (cancellation.length > 0) calls.push(...cancellation.splice(0, Math.min(maxCancellations, max - calls.length)));
    this.#fillBatch(calls, max);
    this.#length -= calls.length;
    return inOneLane ? calls : sortByAge(calls);
  }

  #fillBatch(calls: Call[], max: number): void {
    const { request } = this.#timed;
    let taken = 0;
    while (calls.length < max) {
      const timed = request[taken];
      const yields = !timed || (timed.sentAt === 0 && this.#overtakes >= TIMED_WEIGHT);
      const untimed = yields ? (this.#untimedUrgent.takeNext() ?? this.#untimed.takeNext()) : undefined;
      const call = untimed ?? timed;
      if (!call) break;
      calls.push(call);
      this.#overtakes = yields ? 0 : this.#overtakes + 1;
      if (!untimed) taken++;
    }
    if (taken > 0) request.splice(0, taken);
  }

  /** Like `takeMatching`, but skips the unsent calls without a timeout, whose number is unbounded. */
  takeMatchingTimed(matches: Matcher): Call[] {
    const taken = Object.values(this.#timed).flatMap((lane) => removeMatching(lane, matches));
    this.#length -= taken.length;
    return taken;
  }

  takeMatching(matches: Matcher): Call[] {
    const untimed = this.#untimedUrgent.takeMatching(matches).concat(this.#untimed.takeMatching(matches));
    this.#length -= untimed.length;
    return this.takeMatchingTimed(matches).concat(untimed);
  }
}

function removeMatching(calls: Call[], matches: Matcher): Call[] {
  const removed: Call[] = [];
  let kept = 0;
  for (const call of calls) {
    if (matches(call)) removed.push(call);
    else calls[kept++] = call;
  }
  calls.length = kept;
  return removed;
}

function sortByAge(calls: Call[]): Call[] {
  return calls.sort((a, b) => a.order - b.order);
}
