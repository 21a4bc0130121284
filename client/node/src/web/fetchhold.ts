import { clock, type Timer } from "../clock.js";
import { Registry } from "../runtime.js";
import { onAbort } from "../timers.js";

const droppedBodies = Registry && new Registry<ResponseHold>((hold) => hold.end());

/**
 * Finds the end of a handler's work, which is when its response's body ends, fails or is cancelled. Two kinds of body may never be
 * cancelled: one whose caller has hung up, which counts as cancelled, and one that outer middleware has dropped. So somebody must
 * begin to read a body within `holdMs`. If it is dropped after that, as behind a compressor, only the garbage collector can tell.
 */
export class ResponseHold {
  readonly #outcome = Promise.withResolvers<boolean>();
  readonly #hangUp: AbortSignal;
  readonly #holdMs: number;
  readonly #stopListening: () => void;
  #hasResponse = false;
  #timer?: Timer;

  constructor(hangUp: AbortSignal, holdMs: number) {
    this.#hangUp = hangUp;
    this.#holdMs = holdMs;
    this.#stopListening = onAbort(hangUp, () => {
      if (this.#hasResponse) this.end();
      else this.#timer = clock.setTimeout(() => this.#outcome.resolve(false), holdMs).unref();
    });
  }

  /** Resolves to false if the handler has not returned `holdMs` after a hang-up. */
  get ended(): Promise<boolean> {
    return this.#outcome.promise;
  }

  end(): void {
    this.#stopListening();
    droppedBodies?.unregister(this);
    clock.clearTimer(this.#timer);
    this.#outcome.resolve(true);
  }

  /** Returns the body to send in place of the handler's. */
  watchBody(body: ReadableStream<Uint8Array> | null): ReadableStream<Uint8Array> | null {
    if (!body || this.#hangUp.aborted) {
      this.end();
      return body;
    }
    const reader = body.getReader();
    const end = () => this.end();
    reader.closed.then(end, end);
    this.#hasResponse = true;
    this.#timer = clock.setTimeout(end, this.#holdMs).unref();
    const pull = async (controller: ReadableStreamDefaultController<Uint8Array>) => {
      clock.clearTimer(this.#timer);
      const chunk = await reader.read();
      if (chunk.done) controller.close();
      else controller.enqueue(chunk.value);
    };
    // Without a queue, the first pull shows that somebody reads.
    const watched = new ReadableStream({ pull, cancel: (reason) => reader.cancel(reason) }, { highWaterMark: 0 });
    droppedBodies?.register(watched, this, this);
    return watched;
  }
}
