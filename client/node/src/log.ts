import { clock } from "./clock.js";

export const LOG_INTERVAL_MS = 10_000;

export class Log {
  readonly #kinds = new Map<string, { at: number; omitted: number }>();

  write(message: string): void {
    console.error(`stint: ${message}`);
  }

  /** Writes one line per kind in 10 s at most, because an outage fails every request and would bury its own cause. */
  error(kind: string, message: string): void {
    const last = this.#kinds.get(kind);
    const now = clock.readWall();
    if (last && Math.abs(now - last.at) < LOG_INTERVAL_MS) {
      last.omitted++;
      return;
    }
    this.#kinds.set(kind, { at: now, omitted: 0 });
    this.write(`${message}${last?.omitted ? ` (${last.omitted} more since the last such line)` : ""}`);
  }
}
