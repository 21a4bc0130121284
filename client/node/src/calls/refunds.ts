// Refunds use REFUND instead of SETTLE, because a receipt expires seconds after its check and a response can take longer.
import { clock } from "../clock.js";
import { Call } from "../connection/call.js";
import type { Transport } from "../connection/transport.js";
import { Log } from "../log.js";
import type { Backlog } from "./backlog.js";
import { unwatchExit, watchExit } from "./exit.js";

/** What one check has taken from one counter. */
export interface Charge {
  /** The key on the server. */
  counter: string;
  units: number;
  /** The monotonic time just before the check was submitted. */
  startedAt: number;
}

/** A REFUND. It is never resent after a lost reply, because the server would apply both attempts. */
class RefundCall extends Call {
  readonly #charge: Charge;

  constructor(charge: Charge, units: number) {
    super("refund", [charge.counter, String(units)], 0);
    this.#charge = charge;
    // Refunds overtake checks, so a flood of refunded responses slows the checks down instead of growing the queue.
    this.lane = "urgent";
    this.hasTimeout = true;
  }

  /**
   * Measures the age for each attempt, because a call can be queued for seconds. Too low an age would refund units that have
   * refilled, or that belong to the next window.
   */
  override buildArgs(): string[] {
    const ageMs = Math.floor(clock.readMonotonic() - this.#charge.startedAt) + 1;
    return [...this.args, "AGE", `${ageMs}ms`, "OF", String(this.#charge.units)];
  }
}

/** Sends a limiter's refunds, and keeps `close` and the exit of the process from dropping any in silence. */
export class Refunds {
  readonly #transport: Transport;
  readonly #backlog: Backlog;
  readonly #log = new Log();
  #pending = 0;

  constructor(transport: Transport, backlog: Backlog) {
    this.#transport = transport;
    this.#backlog = backlog;
  }

  /** Gives back some units of a charge. Rejects with a StintError, at the latest after the limiter's timeout. */
  sendRefund(charge: Charge, units: number): Promise<unknown> {
    return this.#transport.send(new RefundCall(charge, units));
  }

  /** Makes `close` wait for work that may send refunds. The work must not reject. */
  trackWork(work: Promise<void>): void {
    this.#pending++;
    watchExit(this);
    this.#backlog.delayFlushes(work);
    void work.then(() => {
      this.#pending--;
      if (this.#pending === 0) unwatchExit(this);
    });
  }

  /** Does nothing, because a refund keeps the process alive by itself. */
  flush(): void {}

  abandon(): void {
    this.#log.write(`the process has exited with pending refunds, so requests may stay charged: ${this.#pending} at most. Await limiter.close() before the exit`);
  }
}
