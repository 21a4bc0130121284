// Reads and closes what `meter` is given.
import type { Readable } from "node:stream";
import { finished } from "node:stream/promises";
import type { ReadableStream } from "node:stream/web";
import { clock } from "./clock.js";

/** For how long the settlement waits for a source's cleanup, which may still give the provider's figure. */
const CLOSE_MS = 1000;
/** The same while the source is being read. A generator then cleans up only after its next chunk, unless it is aborted too. */
const CLOSE_BUSY_MS = 100;

/** Gets the errors that come after the end of a stream, when no reader is left to throw them to. */
type OnError = (error: unknown) => void;

export interface Source {
  /** Never throws or rejects. It returns a promise if the cleanup takes time. */
  close(): Promise<void> | void;
}

export class SyncSource<T> implements Source {
  readonly #iterator: Iterator<T>;
  readonly #onError: OnError;
  #busy = false;
  #closed = false;

  constructor(iterable: Iterable<T>, onError: OnError) {
    this.#iterator = iterable[Symbol.iterator]();
    this.#onError = onError;
  }

  read(): IteratorResult<T> {
    this.#busy = true;
    try {
      return this.#iterator.next();
    } finally {
      this.#busy = false;
      if (this.#closed) this.close();
    }
  }

  close(): void {
    this.#closed = true;
    if (this.#busy) return; // a generator that has ended its own stream cannot be closed while it runs
    try {
      this.#iterator.return?.();
    } catch (error) {
      this.#onError(error);
    }
  }
}

export class AsyncSource<T> implements Source {
  readonly #iterator: AsyncIterator<T>;
  readonly #onError: OnError;
  #reads = 0;
  #closing?: Promise<void>;

  constructor(iterable: AsyncIterable<T>, onError: OnError) {
    this.#iterator = openIterator(iterable);
    this.#onError = onError;
  }

  async read(): Promise<IteratorResult<T>> {
    this.#reads++;
    try {
      return await this.#iterator.next();
    } finally {
      this.#reads--;
    }
  }

  close(): Promise<void> {
    this.#closing ??= new Promise((resolve) => {
      const timer = clock.setTimeout(resolve, this.#reads > 0 ? CLOSE_BUSY_MS : CLOSE_MS);
      void new Promise((closed) => closed(this.#iterator.return?.())).catch(this.#onError).then(() => {
        clock.clearTimer(timer);
        resolve();
      });
    });
    return this.#closing;
  }
}

/** A stream's own iterator would not close it before the first read, nor during one. */
function openIterator<T>(iterable: AsyncIterable<T>): AsyncIterator<T> {
  const { getReader, pipe, destroy } = iterable as Partial<Record<"getReader" | "pipe" | "destroy", unknown>>;
  if (typeof getReader === "function") return openWebStream(iterable as ReadableStream<T>);
  if (typeof pipe === "function" && typeof destroy === "function") return openNodeStream(iterable as Readable);
  return iterable[Symbol.asyncIterator]();
}

function openWebStream<T>(stream: ReadableStream<T>): AsyncIterator<T> {
  const reader = stream.getReader();
  return {
    next: () => reader.read() as Promise<IteratorResult<T>>,
    async return() {
      await reader.cancel().catch(() => {}); // it repeats the error of a stream that has failed
      return { done: true, value: undefined };
    },
  };
}

function openNodeStream<T>(stream: Readable): AsyncIterator<T> {
  const iterator = stream[Symbol.asyncIterator]() as AsyncIterator<T>;
  stream.on("error", () => {}); // an error before the first read would end the process; that read throws it
  return {
    next: () => iterator.next(),
    async return() {
      stream.destroy();
      await finished(stream).catch(() => {});
      return { done: true, value: undefined };
    },
  };
}
