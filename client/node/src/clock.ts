// The only source of time. Test runners replace timers and clocks, before or after this package is loaded, but the server's time
// goes on. A fake timer would hang a call, and a jump of a fake clock would be mistaken for an outage or a lost lease.
import { Socket } from "node:net";
import timers from "node:timers";
import { runInNewContext } from "node:vm";
import { MessageChannel, type MessagePort } from "node:worker_threads";
import { IS_WORKERD } from "./runtime.js";

/** A timer, which keeps the process alive until `unref` is called. */
export interface Timer {
  ref(): this;
  unref(): this;
}

interface Timers {
  setTimeout(callback: () => void, ms: number): Timer;
  setInterval(callback: () => void, ms: number): Timer;
  /** Calls back in a later turn of the event loop. */
  setImmediate(callback: () => void): void;
  clearTimer(timer: Timer | undefined): void;
}

interface Clock extends Timers {
  /** Returns milliseconds since the epoch. This clock also runs while the machine is suspended. */
  readWall(): number;
  /** In milliseconds. */
  readMonotonic(): number;
}

/** A timer built on the idle timeout of an unconnected socket, which no test runner replaces. */
class SocketTimer implements Timer {
  readonly #socket = new Socket();
  /** Keeps the process alive, which a socket's timeout does not. */
  readonly #port: MessagePort = new MessageChannel().port1;

  constructor(callback: () => void, ms: number, repeats: boolean) {
    const start = () => this.#socket.setTimeout(Math.max(1, ms));
    this.#socket.on("timeout", () => {
      if (repeats) start();
      else this.clear();
      callback();
    });
    start();
    this.ref();
  }

  ref(): this {
    this.#port.ref();
    return this;
  }

  unref(): this {
    this.#port.unref();
    return this;
  }

  clear(): void {
    this.#socket.setTimeout(0);
    this.#port.close();
  }
}

/** Returns Node's timers as they are now, or substitutes if they have been replaced already. */
function captureTimers(): Timers {
  const { setTimeout, setInterval, setImmediate, clearTimeout } = timers;
  // Detect fake timers: node:test's have different function names, and @sinonjs/fake-timers adds a `clock` property.
  const native = Object.entries({ setTimeout, setInterval, setImmediate, clearTimeout }).every(([name, f]) => f.name === name && !("clock" in f));
  if (native || IS_WORKERD) return { setTimeout, setInterval, setImmediate, clearTimer: (timer) => clearTimeout(timer as NodeJS.Timeout | undefined) };
  return {
    setTimeout: (callback, ms) => new SocketTimer(callback, ms, false),
    setInterval: (callback, ms) => new SocketTimer(callback, ms, true),
    setImmediate: (callback) => void new SocketTimer(callback, 1, false),
    clearTimer: (timer) => (timer as SocketTimer | undefined)?.clear(),
  };
}

function captureClocks(): Omit<Clock, keyof Timers> {
  // eslint-disable-next-line no-restricted-globals, no-restricted-properties -- workerd has no contexts, and its uptime is always 0
  if (IS_WORKERD) return { readWall: Date.now, readMonotonic: performance.now.bind(performance) };
  return {
    readWall: runInNewContext("Date.now") as () => number, // a new context has its own Date, which is not faked
    readMonotonic: () => process.uptime() * 1000,
  };
}

/** The package's timers and clocks. The package's own tests replace the members to run in virtual time. */
export const clock: Clock = { ...captureTimers(), ...captureClocks() };
