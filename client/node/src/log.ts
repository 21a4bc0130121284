import { clock } from "./clock.js";

export const LOG_INTERVAL_MS = 10_000;

export class Log {
  readonly #kinds = new Map<string, { at: number; omitted: number }>();

  write(message: string): void {
    console.error(`stint: ${message}`);
  }

  /** Writes at most one line per kind every 10 s, so that an outage, which fails every request, does not flood the log. */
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
