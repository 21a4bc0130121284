/**
 * Tracks the outage of each shard by itself, so that a shard that is lost for good does not end the retries during another shard's
 * failover. A client cannot tell which shard has a key, so a call's first reply says which outage it has met.
 */
export class ShardOutages {
  readonly #memoryMs: number;
  /** When calls first found a shard down (`since`, watchdog's clock), and most recently (`seenAt`, wall clock). */
  readonly #outages = new Map<string, { since: number; seenAt: number }>();

  /** @param memoryMs an outage counts as over if no call has met it for this long. */
  constructor(memoryMs: number) {
    this.#memoryMs = memoryMs;
  }

  /** Returns when the shard's outage began, on the watchdog's clock. */
  recordFailure(shard: string, now: number, wallNow: number): number {
    for (const [other, { seenAt }] of this.#outages) if (wallNow - seenAt >= this.#memoryMs) this.#outages.delete(other);
    const since = this.#outages.get(shard)?.since ?? now;
    this.#outages.set(shard, { since, seenAt: wallNow });
    return since;
  }

  recordDecision(shard: string): void {
    this.#outages.delete(shard);
  }
}
