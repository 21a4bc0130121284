// Finds the status by which the option `refund` judges a response.
import type { IncomingMessage, ServerResponse } from "node:http";
import { makeWeakField } from "../weakfield.js";
import type { StatusSource } from "./exchange.js";
import { intercept } from "./intercept.js";

/** Only a request of HTTP/2 has a stream. */
type Incoming = IncomingMessage & { upgrade?: boolean; stream?: { closed?: boolean } };

const watchers = makeWeakField<ServerResponse, StatusWatcher>();

/** Starts to watch a response, unless another layer already does. */
export function watchStatus(incoming: IncomingMessage, response: ServerResponse): StatusSource {
  const watcher = watchers.get(response) ?? new StatusWatcher(incoming, response);
  watchers.set(response, watcher);
  return watcher;
}

/** Reports the status that the application sends, even to a caller who has hung up. A WebSocket handshake has none. */
class StatusWatcher implements StatusSource {
  #status?: number;
  readonly #listeners: ((status: number) => void)[] = [];

  constructor(incoming: Incoming, response: ServerResponse) {
    if (incoming.upgrade) return;
    const { socket, stream } = incoming; // read now, because a failed `pipeline` clears the request's socket
    const isConnected = () => !socket.destroyed && !socket.writableEnded && !stream?.closed;
    if (response.headersSent) {
      this.#status = response.statusCode;
      return;
    }
    // Wrap `writeHead`, which `write` and `end` call too. The event "close" would be too late for a stream.
    const writeHead = response.writeHead.bind(response) as (...args: unknown[]) => ServerResponse;
    response.writeHead = (...args: unknown[]) => {
      const result = writeHead(...args);
      this.#reportStatus(response.headersSent ? response.statusCode : Number(args[0])); // a closed HTTP/2 stream ignores the call
      return result;
    };
    // After a hang-up, `end` may skip `writeHead`.
    intercept(response, "end", () => {
      if (!isConnected()) this.#reportStatus(response.statusCode);
    });
    // If its source throws, `pipeline` destroys the response, and the framework's error handler cannot send a status.
    // A hang-up destroys the response too, but is no failure of the application.
    intercept(response, "destroy", (error) => {
      if (error && isConnected()) this.#reportStatus(500);
    });
  }

  onStatus(listener: (status: number) => void): void {
    if (this.#status === undefined) this.#listeners.push(listener);
    else listener(this.#status);
  }

  #reportStatus(status: number): void {
    if (this.#status !== undefined) return;
    this.#status = status;
    for (const listener of this.#listeners.splice(0)) listener(status);
  }
}
