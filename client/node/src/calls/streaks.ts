const MAX_STREAK_MS = 1000;
const PAUSE_MS = 150;

/**
 * Keeps a busy process from starving the other processes that wait for a key's slots.
 *
 * A process retakes a slot that it has released sooner than another process can poll. So after a streak of keeping a key full,
 * the process pauses for longer than a poll interval. The server has no queue that could tell who else is waiting.
 */
export class Streaks {
  /** When each recent streak began by the monotonic clock, oldest first. During a pause, the time is in the future. */
  readonly #starts = new Map<string, number>();

  pausedUntil(name: string): number {
    return this.#starts.get(name) ?? -Infinity;
  }

  recordLastSlotTaken(name: string, now: number): void {
    for (const [oldest, start] of this.#starts) {
      if (start + MAX_STREAK_MS + PAUSE_MS >= now) break;
      this.#starts.delete(oldest);
    }
    if (!this.#starts.has(name)) this.#starts.set(name, now);
  }

  recordLastSlotReleased(name: string, now: number): void {
    if (now < this.pausedUntil(name) + MAX_STREAK_MS) return;
    this.#starts.delete(name);
    this.#starts.set(name, now + PAUSE_MS);
  }
}
