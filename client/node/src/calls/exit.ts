interface Queue {
  flush(): Promise<void> | void;
  /** Synchronously reports the remaining entries as unsettled. */
  abandon(): void;
}

/** The non-empty queues. They share one listener per process event, because Node warns of a leak above ten listeners. */
const queues = new Set<Queue>();
let listening = false;

/** Registers a queue to be flushed on `beforeExit`, or abandoned if the process exits without that event. */
export function watchExit(queue: Queue): void {
  queues.add(queue);
  if (listening) return;
  listening = true;
  process.on("beforeExit", () => queues.forEach((each) => void each.flush()));
  process.on("exit", () => [...queues].forEach((each) => each.abandon()));
}

export function unwatchExit(queue: Queue): void {
  queues.delete(queue);
}
