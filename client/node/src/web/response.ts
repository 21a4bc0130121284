// Follows Node's response to its end. Some libraries pass stand-ins: the socket of serverless-express is no event emitter, and the
// response of socket.io's WebSocket handshake has no `destroy`.
import type { IncomingMessage, ServerResponse } from "node:http";
import { clock, type Timer } from "../clock.js";
import { intercept } from "./intercept.js";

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

/** Calls back once, when `isClosed` becomes true. Returns the function that stops listening. */
export function onClosed(incoming: IncomingMessage, response: ServerResponse, callback: () => void): () => void {
  if (isClosed(incoming, response)) {
    callback();
    return () => {};
  }
  const { socket } = incoming;
  const stopListening = () => {
    response.off("finish", close).off("close", close);
    socket.off?.("close", close);
  };
  const close = () => {
    stopListening();
    callback();
  };
  response.on("finish", close).on("close", close);
  socket.on?.("close", close); // a response that waits in an HTTP/1.1 pipeline emits nothing
  return stopListening;
}

/** See `Exchange.waitForHandler`. It throws instead of rejecting, so that the handler does not run without its lease. */
export function waitForHandler(incoming: IncomingMessage & { upgrade?: boolean }, response: ServerResponse, holdMs: number): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  let [ended, closed] = [response.writableEnded, false];
  let timer: Timer | undefined;
  const end = () => {
    ended = true;
    if (!closed) return;
    clock.clearTimer(timer);
    resolve(true);
  };
  // Wrap `end` and `destroy`, because no event reports these calls after the caller has disconnected.
  intercept(response, "end", end);
  intercept(response, "destroy", end);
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
  return promise;
}
