import { createHash } from "node:crypto";
import type { IncomingMessage, ServerResponse } from "node:http";
import { addressKey } from "./address.js";
import type { Admission } from "./admission.js";
import { checkMs, checkOptions, LeaseLost, MAX_KEY, StintError, Unavailable, UnknownPolicy } from "./errors.js";
import { Limiter, toLimits } from "./limiter.js";
import { Log } from "./log.js";
import { counterName, stripTier } from "./names.js";
import { handled, onClosed } from "./response.js";
import type { Limit, Result } from "./result.js";
import { MAX_TIMER_MS, sleep } from "./timers.js";

type Of<Request, T> = (request: Request) => T | PromiseLike<T>;

/** One limit of a request. */
export interface LimitOptions<Request> {
  /** The name of a policy, or a function that returns one, such as `api@pro` for the tier of the caller's plan. */
  policy: string | Of<Request, string>;
  /** Whose request it is. By default, and if the function returns nothing, the client's address. */
  key?: Of<Request, string | number | bigint | readonly string[] | null | undefined>;
  /** By default 1. */
  cost?: number | Of<Request, number>;
}

export type MiddlewareOptions<Request> = {
  limiter: Limiter;
  /** Lets a request pass without a check. */
  skip?: Of<Request, boolean>;
  /** Whether requests pass (the default) or get 503 while stint is unavailable or does not know the policy. */
  fail?: "open" | "closed";
  /** Gets every error of stint, in addition to the log. */
  onError?: (error: StintError, request: Request) => unknown;
  /** For how long a handler keeps its lease after the caller has hung up, unless it ends the response. By default a minute. */
  holdMs?: number;
} & (
  | (LimitOptions<Request> & { limits?: never })
  | {
      /** Several limits, in place of `policy`, `key` and `cost`. If one denies, none is charged. */
      limits: readonly LimitOptions<Request>[];
      policy?: never;
      key?: never;
      cost?: never;
    }
);

/** The headers to add, and unless the request is allowed, the response to send. */
export type Verdict = Pick<Result, "allowed" | "status" | "headers" | "body">;

const HOLD_MS = 60_000;
const PASS: Verdict = { allowed: true, status: 200, headers: {}, body: "" };
const UNAVAILABLE: Verdict = {
  allowed: false,
  status: 503,
  headers: { "cache-control": "no-store", "content-type": "application/problem+json", "retry-after": "1" },
  body: `${JSON.stringify({
    type: "https://iana.org/assignments/http-problem-types#temporary-reduced-capacity",
    title: "Service unavailable",
    status: 503,
    detail: "The service cannot check your limit at the moment. Try again in 1 second.",
  })}\n`,
};

/** The part of middleware that is the same in every framework. */
export class Gate<Request extends { ip?: string }> {
  readonly #options: MiddlewareOptions<Request>;
  readonly #limits: readonly LimitOptions<Request>[];
  readonly #holdMs: number;
  readonly #log = new Log();

  constructor(options: MiddlewareOptions<Request>) {
    checkOptions(options, ["limiter", "skip", "fail", "onError", "holdMs", ...(options?.limits ? ["limits"] : ["policy", "key", "cost"])]);
    if (!(options.limiter instanceof Limiter)) throw new TypeError("the option limiter must be a Limiter");
    if (![undefined, "open", "closed"].includes(options.fail)) throw new TypeError('the option fail must be "open" or "closed"');
    checkType("skip", options.skip, "function", "undefined");
    checkType("onError", options.onError, "function", "undefined");
    this.#holdMs = options.holdMs ?? HOLD_MS;
    checkMs("holdMs", this.#holdMs, 0, MAX_TIMER_MS);
    this.#options = options;
    this.#limits = options.limits ?? [{ policy: options.policy, key: options.key, cost: options.cost }];
    if (!(this.#limits.length > 0)) throw new TypeError("the option limits must be an array of one limit or more");
    for (const limit of this.#limits) {
      checkOptions(limit, ["policy", "key", "cost"]);
      checkType("policy", limit.policy, "string", "function");
      checkType("key", limit.key, "function", "undefined");
      checkType("cost", limit.cost, "number", "function", "undefined");
    }
  }

  /** Decides a request and waits out its delay. It rejects only with an exception of the application's functions. */
  async decide(request: Request, incoming: IncomingMessage, response: ServerResponse): Promise<Verdict> {
    const { skip } = this.#options;
    const address = request.ip; // it is gone once the caller has hung up
    if (skip && (await skip(request))) return PASS;
    const limits: Limit[] = [];
    for (const limit of this.#limits) {
      const policy = typeof limit.policy === "function" ? await limit.policy(request) : limit.policy;
      const name = stripTier(String(policy)); // the limiter rejects what is no string
      const key = validKey(name, limit.key && (await limit.key(request))) || addressKey(address);
      // A function that returns nothing has a bug, and must not get the default.
      const cost = typeof limit.cost === "function" ? ((await limit.cost(request)) ?? NaN) : limit.cost;
      // Two keys can be equal, as when both fall back to the address. Their counter is charged once, the higher cost.
      // As on the server, it is checked under the tier of the first.
      const same = limits.find((other) => other.key === key && stripTier(String(other.policy)) === name);
      if (same) same.cost = Math.max(same.cost ?? 1, cost ?? 1);
      else limits.push({ policy, key, cost });
    }

    const { outcome, release } = await this.#admit(limits);
    if (outcome instanceof StintError) {
      const passes = this.#passes(outcome);
      this.#report(outcome, request, passes ? "requests pass unlimited" : "requests get 503");
      if (release) void this.#hold(request, handled(incoming, response, this.#holdMs), release);
      return passes ? PASS : UNAVAILABLE;
    }
    const result = outcome;
    if (!release && result.delayMs === 0) return result;

    const closed = new AbortController();
    onClosed(incoming, response, () => closed.abort());
    await sleep(result.delayMs, closed.signal).catch(() => {});
    // If the handler ran now, callers could skip the queue by hanging up.
    const runs = !closed.signal.aborted;
    if (release) void this.#hold(request, !runs || handled(incoming, response, this.#holdMs), release);
    return runs ? result : UNAVAILABLE;
  }

  #admit(limits: readonly Limit[]): Admission | Promise<Admission> {
    try {
      return this.#options.limiter.admitter.admit(toLimits(limits), (error) => this.#passes(error));
    } catch (error) {
      if (error instanceof StintError) return { outcome: error };
      throw error;
    }
  }

  /** Other errors never pass, or a caller or a wrong password could turn the limit off. */
  #passes(error: StintError): boolean {
    return this.#options.fail !== "closed" && (error instanceof Unavailable || error instanceof UnknownPolicy);
  }

  async #hold(request: Request, done: boolean | Promise<boolean>, release: () => Promise<Error[]>): Promise<void> {
    const errors: Error[] = [];
    if (!(await done)) {
      errors.push(new LeaseLost(`a handler has not ended its response ${this.#holdMs} ms after the caller hung up: end it, or raise holdMs`));
    }
    for (const error of [...errors, ...(await release())]) this.#report(error, request, "a concurrency limit may be inexact");
  }

  #report(error: StintError, request: Request, consequence: string): void {
    this.#log.error(`${error.name} ${consequence}`, `${consequence}: ${String(error)}`);
    new Promise((resolve) => resolve(this.#options.onError?.(error, request))).catch((thrown: unknown) => {
      this.#log.error("onError", `onError has failed: ${thrown instanceof Error ? thrown.stack : typeof thrown}`);
    });
  }
}

/** Returns the value of a header to send. RateLimit fields are lists, to which each middleware adds its policies. */
export function mergeHeader(name: string, earlier: unknown, value: string): string {
  return typeof earlier === "string" && (name === "ratelimit" || name === "ratelimit-policy") ? `${earlier}, ${value}` : value;
}

/** Returns a key that the server accepts, or "" for none. */
function validKey(policy: string, value: unknown): string {
  if (value === undefined || value === null) return "";
  const parts: unknown[] = Array.isArray(value) ? value : [value];
  for (const part of parts) checkType("key's result", part, "string", "number", "bigint");
  const key = parts.join(", ");
  return Buffer.byteLength(counterName(policy, key)) > MAX_KEY ? `sha256:${createHash("sha256").update(key).digest("hex")}` : key;
}

function checkType(name: string, value: unknown, ...types: string[]): void {
  if (!types.includes(typeof value)) throw new TypeError(`${name} must be of type ${types.join(" or ")}, not ${typeof value}`);
}
