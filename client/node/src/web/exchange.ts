// What the middleware needs from a framework. nodeexchange.ts provides it for Node's objects, and fetchexchange.ts for the Fetch API's.
import type { Dispatch } from "./layers.js";

/** Framework-specific advice for the setup warnings. The texts have no final period. */
export interface SetupHints {
  /** How to give a request without a client address one, as a sentence. */
  noAddress: string;
  /** How to trust a proxy that has an IP address. */
  proxy: string;
  /** How to put a CORS layer before the limiter. */
  cors: string;
}

export interface StatusSource {
  /** Calls back once, as soon as the response's status is known. A request without a status never calls back. */
  onStatus(listener: (status: number) => void): void;
}

/** One request as one layer of middleware sees it. */
export interface Exchange<Request = unknown> {
  /** What the application's functions get. */
  readonly request: Request;
  /** The client's address according to the framework. It is read up front, because it is lost when the caller disconnects. */
  readonly ip: string | undefined;
  /** The address of the connection's other end, if the framework tells it. */
  readonly peer: string | undefined;
  readonly method: string | undefined;
  readonly dispatch: Dispatch;
  readonly hints: SetupHints;
  /** The framework is set to trust every X-Forwarded-For. */
  readonly trustsEveryProxy: boolean;

  /** Returns a header of the request, by its name in lower case. */
  readHeader(name: string): string | undefined;
  /** Reports whether a disconnect may be why the request has no address. */
  hasLostPeer(): boolean;
  /** Calls back once, when the caller has gone or has got a response. Returns the function that stops listening. */
  onClosed(callback: () => void): () => void;
  /**
   * Resolves to true once the handler, which is about to run, has finished with the response. A handler keeps running after its
   * caller disconnects. Resolves to false if the handler has not finished `holdMs` after the disconnect.
   */
  waitForHandler(holdMs: number): Promise<boolean>;
  /** Starts to watch for the response's status, unless that has been done. */
  watchStatus(): StatusSource;
}
