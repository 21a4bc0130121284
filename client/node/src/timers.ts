import { clock } from "./clock.js";
import { makeWeakField } from "./weakfield.js";

/** The max delay of setTimeout, which treats a longer delay as 1 ms. */
export const MAX_TIMER_MS = 2 ** 31 - 1;

// Each signal gets one real listener, because thousands of waiters may share a signal, and Node warns of a leak above ten
// listeners.
const listeners = makeWeakField<AbortSignal, Set<() => void>>();

function listenersOf(signal: AbortSignal): Set<() => void> {
  const known = listeners.get(signal);
  if (known) return known;
  const all = new Set<() => void>();
  listeners.set(signal, all);
  signal.addEventListener("abort", () => all.forEach((listener) => listener()), { once: true });
  return all;
}

/**
 * Reports whether an error is an abort. `pipeline` throws ERR_STREAM_PREMATURE_CLOSE when the caller of a streamed response
 * disconnects, and ERR_STREAM_UNABLE_TO_PIPE if the caller had disconnected before.
 */
export function isAbort(error: unknown): boolean {
  const { name, code } = (error ?? {}) as NodeJS.ErrnoException;
  return name === "AbortError" || code === "ERR_STREAM_PREMATURE_CLOSE" || code === "ERR_STREAM_UNABLE_TO_PIPE";
}

/** Calls back when a signal is aborted from now on. Returns the function that stops listening. */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  const all = listenersOf(signal).add(listener);
  return () => all.delete(listener);
}

/** Returns the promise's outcome, or rejects with the signal's reason if the signal is aborted first. */
export function abortable<T>(promise: Promise<T>, signal?: AbortSignal): Promise<T> {
  if (!signal) return promise;
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal.reason as Error);
    promise.finally(onAbort(signal, abort)).then(resolve, reject);
    if (signal.aborted) abort();
  });
}

/** Resolves in a later turn of the event loop, and so after all microtasks. */
export function nextTurn(): Promise<void> {
  return new Promise((resolve) => clock.setImmediate(resolve));
}

export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  for (; ms > 0; ms -= MAX_TIMER_MS) {
    const { promise: woken, resolve: wake } = Promise.withResolvers<void>();
    const timer = clock.setTimeout(wake, Math.min(ms, MAX_TIMER_MS));
    try {
      await abortable(woken, signal);
    } finally {
      clock.clearTimer(timer);
      wake(); // so that abortable removes its listener
    }
  }
}
