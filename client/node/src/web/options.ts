// The options that the middleware of every framework has.
import { checkMs, checkOptions, type StintError } from "../errors.js";
import type { Limiter } from "../limiter.js";
import type { Result } from "../result.js";
import { MAX_TIMER_MS } from "../timers.js";
import { checkPolicyText } from "./policytext.js";

type FromRequest<Request, T> = (request: Request) => T | PromiseLike<T>;

/** One limit of a request. */
export interface LimitOptions<Request> {
  /**
   * The name of a policy, an inline limit such as `sliding-log:3:1m`, or a function that returns either. A name may have a tier,
   * such as `api@pro` for the caller's plan.
   */
  policy: string | FromRequest<Request, string>;
  /**
   * Returns the key that identifies the caller. By default, or if the function returns nothing, the key is the client's address.
   * A key that is an address is counted as addresses are. An array is an error: the type allows one only because the types of
   * headers and parameters do.
   */
  key?: FromRequest<Request, string | number | bigint | readonly string[] | null | undefined>;
  /** By default 1. */
  cost?: number | FromRequest<Request, number>;
}

export interface DenialBody {
  body: string;
  contentType: string;
}

export type MiddlewareOptions<Request> = {
  limiter: Limiter;
  /** Lets a request pass without a check. */
  skip?: FromRequest<Request, boolean>;
  /**
   * Whether requests pass or get 503 while stint is unavailable or does not know the policy. By default they get 503 if
   * one of their policies was last seen with the failure mode `closed` or `local`, or if stint is overloaded. Either way, known
   * blocks and bans hold, and an unknown policy does not lift the request's other limits.
   */
  fail?: "open" | "closed";
  /**
   * Gives a request's units back if the function returns true for the response's status. If layers share a counter, the highest
   * cost among the layers that do not refund stays charged. A WebSocket is never refunded. A refund is retried through an outage
   * for 10 minutes. If it is given up, it is logged, and `onError` gets its last error.
   */
  refund?: (status: number) => boolean | PromiseLike<boolean>;
  /** Returns the body of a 429, in place of the problem details. If the function fails, its error is logged, and the default is sent. */
  denialBody?: (result: Result, request: Request) => DenialBody | PromiseLike<DenialBody>;
  /** Gets every error of stint, in addition to the log. */
  onError?: (error: StintError, request: Request) => unknown;
  /**
   * For how long a handler keeps its lease after the caller has hung up, unless it ends the response. It is also the time within
   * which somebody must begin to read the body of a Response. By default a minute.
   */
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

const HOLD_MS = 60_000;
const FUNCTIONS = ["skip", "refund", "denialBody", "onError"] as const;

/** Throws for invalid options. Returns those that have a default or two forms. */
export function parseOptions<Request>(options: MiddlewareOptions<Request>): { limits: readonly LimitOptions<Request>[]; holdMs: number } {
  checkOptions(options, ["limiter", "fail", "holdMs", ...FUNCTIONS, ...(options?.limits ? ["limits"] : ["policy", "key", "cost"])]);
  if (![undefined, "open", "closed"].includes(options.fail)) throw new TypeError('the option fail must be "open" or "closed"');
  for (const name of FUNCTIONS) checkType(name, options[name], "function", "undefined");
  const holdMs = options.holdMs ?? HOLD_MS;
  checkMs("holdMs", holdMs, 0, MAX_TIMER_MS);
  const limits = options.limits ?? [{ policy: options.policy, key: options.key, cost: options.cost }];
  const limitCount = Array.isArray(options.limits ?? []) ? limits.length : 0; // a function has a length too
  if (limitCount === 0) throw new TypeError("the option limits must be an array of one limit or more");
  for (const limit of limits) {
    checkOptions(limit, ["policy", "key", "cost"]);
    checkType("policy", limit.policy, "string", "function");
    if (typeof limit.policy === "string") checkPolicyText(limit.policy);
    checkType("key", limit.key, "function", "undefined");
    checkType("cost", limit.cost, "number", "function", "undefined");
  }
  return { limits, holdMs };
}

export function checkType(name: string, value: unknown, ...types: string[]): void {
  if (!types.includes(typeof value)) throw new TypeError(`${name} must be of type ${types.join(" or ")}, not ${typeof value}`);
}
