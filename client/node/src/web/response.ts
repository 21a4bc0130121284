import type { IncomingMessage, ServerResponse } from "node:http";
import { clock, type Timer } from "../clock.js";

/** Fastify keeps headers in its reply, and they override those of Node's response. */
export interface Reply {
  getHeader(name: string): unknown;
  header(name: string, value: string): unknown;
}

export interface Target {
  incoming: IncomingMessage;
  response: ServerResponse;
  reply?: Reply;
}

/** Reports whether the response has been sent or its caller has gone. */
function isClosed({ socket }: IncomingMessage, response: ServerResponse): boolean {
  return response.writableEnded || response.destroyed || socket.destroyed;
}

/**
 * Reports whether a disconnect has cleared the socket's remote address. A Unix socket has no remote address either, but unlike a
 * reset TCP socket, it also has no local address.
 */
export function hasLostPeer({ socket }: IncomingMessage): boolean {
  return socket.remoteAddress === undefined && (socket.destroyed || socket.localAddress !== undefined);
}

/** Calls back once, when `isClosed` becomes true. */
export function onClosed(incoming: IncomingMessage, response: ServerResponse, callback: () => void): void {
  if (isClosed(incoming, response)) return callback();
  const { socket } = incoming;
  const close = () => {
    response.off("finish", close).off("close", close);
    socket.off("close", close);
    callback();
  };
  response.on("finish", close).on("close", close);
  socket.on("close", close); // a response that waits in an HTTP/1.1 pipeline emits nothing
}

/**
 * Resolves to true once the response has closed and the handler, which is about to run, has finished with it. A handler keeps
 * running after its caller disconnects. Resolves to false if the handler has not finished `holdMs` after the disconnect.
 */
export function waitForHandler(incoming: IncomingMessage & { upgrade?: boolean }, response: ServerResponse, holdMs: number): Promise<boolean> {
  return new Promise((resolve) => {
    let [ended, closed] = [response.writableEnded, false];
    let timer: Timer | undefined;
    const end = () => {
      ended = true;
      if (!closed) return;
      clock.clearTimer(timer);
      resolve(true);
    };
    // Wrap `end` and `destroy`, because no event reports these calls after the caller has disconnected.
    for (const method of ["end", "destroy"] as const) {
      const original = response[method].bind(response) as (...args: unknown[]) => ServerResponse;
      response[method] = (...args: unknown[]) => (end(), original(...args));
    }
    // A stream that is piped to a closed response stalls and never calls `end`.
    let pipes = 0;
    response.on("pipe", () => (closed ? end() : pipes++)).on("unpipe", () => (closed ? end() : pipes--));
    // `pipeline` with a generator or a web stream does not call `end` either. It only removes its "drain" listener.
    response.on("removeListener", (event) => closed && event === "drain" && end());

    const { socket, upgrade } = incoming;
    const written = upgrade ? socket.bytesWritten : 0;
    onClosed(incoming, response, () => {
      closed = true;
      // A WebSocket takes over the socket, and leaves the response unused.
      const upgraded = upgrade && !response.headersSent && socket.bytesWritten > written;
      if (ended || pipes > 0 || upgraded) end();
      else timer = clock.setTimeout(() => resolve(false), holdMs).unref();
    });
  });
}
