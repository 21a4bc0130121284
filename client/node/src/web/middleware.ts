import { LeaseLost, StintError } from "../errors.js";
import { validateLimits } from "../limiter.js";
import { Log } from "../log.js";
import { stripTier } from "../names.js";
import type { Limit, Limits, Result } from "../result.js";
import { sleep } from "../timers.js";
import { keyForParsedAddress, isNetwork, parseAddress } from "../address.js";
import { type Admission, type Admitter, admitterFor } from "./admission.js";
import type { Exchange } from "./exchange.js";
import { isHeaderAddress, toValidKey } from "./keys.js";
import { type HeaderItem, recordLayer, subtractCharges } from "./layers.js";
import { checkType, type LimitOptions, type MiddlewareOptions, parseOptions } from "./options.js";
import { type EndCheck, findRefundPlan, RefundPlan } from "./refundplan.js";
import { isPreflight } from "./warnings.js";

/** The headers to add, and unless the request is allowed, the response to send. */
export type Verdict = Pick<Result, "allowed" | "status" | "headers" | "body"> & {
  /** The earlier checks whose RateLimit items these headers replace. */
  outdated?: readonly HeaderItem[];
  /** The body is from the option `denialBody`, and not the problem details. */
  hasOwnBody?: boolean;
};

/** The result of a layer's check. `outcome` is absent if earlier layers have already charged all limits. */
type Checked = Partial<Admission> & Pick<Verdict, "outdated">;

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
export class MiddlewareLayer<Request extends object> {
  readonly #options: MiddlewareOptions<Request>;
  readonly #admitter: Admitter;
  readonly #limits: readonly LimitOptions<Request>[];
  readonly #holdMs: number;
  readonly #log = new Log();

  constructor(options: MiddlewareOptions<Request>) {
    const { limits, holdMs } = parseOptions(options);
    this.#options = options;
    this.#limits = limits;
    this.#holdMs = holdMs;
    this.#admitter = admitterFor(options.limiter);
    if (options.fail === undefined) this.#admitter.learner.start(this.#limits.flatMap(({ policy }) => (typeof policy === "string" ? policy : [])));
  }

  /** Decides a request and waits out its delay. It rejects only with an exception of the application's functions. */
  async decide(exchange: Exchange<Request>): Promise<Verdict> {
    const { skip, refund } = this.#options;
    if (refund) exchange.watchStatus(); // the response can begin before the check ends
    if (skip && (await skip(exchange.request))) return PASS;
    // A caller who disconnects immediately has no address. Deny the request, or it would evade the address's limits and blocks.
    if (exchange.ip === undefined && exchange.hasLostPeer()) return UNAVAILABLE;
    return this.#applyAdmission(exchange, await this.#checkLimits(exchange));
  }

  #applyAdmission(exchange: Exchange<Request>, { outcome, passes, release, unknown, outdated }: Checked): Verdict | Promise<Verdict> {
    const { request } = exchange;
    if (unknown) this.#reportError(unknown.error, request, "requests are checked only against their other limits");
    if (!outcome) return PASS;
    if (outcome instanceof StintError) {
      this.#reportError(outcome, request, passes ? "requests pass unlimited" : "requests get 503");
      if (!passes) return UNAVAILABLE;
      return release ? this.#delayAndHoldLeases(exchange, PASS, 0, release) : PASS;
    }
    const verdict = outdated ? { ...outcome, outdated } : outcome;
    if (outcome.status === 429 && this.#options.denialBody) return this.#writeOwnDenial(verdict, outcome, request);
    if (!verdict.allowed) return verdict;
    return !release && outcome.delayMs === 0 ? verdict : this.#delayAndHoldLeases(exchange, verdict, outcome.delayMs, release);
  }

  /** An exception is only logged, because an outer layer may refund a 500. */
  async #writeOwnDenial(verdict: Verdict, result: Result, request: Request): Promise<Verdict> {
    try {
      const { body, contentType } = await this.#options.denialBody!(result, request);
      checkType("body", body, "string");
      checkType("contentType", contentType, "string");
      if (!/^[ -~]+$/.test(contentType)) throw new TypeError("contentType must be printable ASCII");
      return { ...verdict, body, hasOwnBody: true, headers: { ...verdict.headers, "content-type": contentType } };
    } catch (thrown) {
      this.#log.error("denialBody", `the function denialBody has failed, so the default body is sent: ${describeThrown(thrown)}`);
      return verdict;
    }
  }

  async #delayAndHoldLeases(exchange: Exchange<Request>, verdict: Verdict, delayMs: number, release: Admission["release"]): Promise<Verdict> {
    // Unless the handler is to run, the leases are released at once, also after an exception.
    let done: boolean | Promise<boolean> = true;
    try {
      const closed = new AbortController();
      const stopListening = exchange.onClosed(() => closed.abort());
      await sleep(delayMs, closed.signal).catch(() => {});
      stopListening();
      // Skip the handler after a disconnect, or callers could bypass a leaky bucket's delay by disconnecting.
      if (closed.signal.aborted) return UNAVAILABLE;
      if (release) done = exchange.waitForHandler(this.#holdMs);
      return verdict;
    } finally {
      if (release) void this.#releaseWhenDone(exchange.request, done, release);
    }
  }

  /** Resolves the request's limits, and checks those that earlier layers have not fully charged. */
  async #checkLimits(exchange: Exchange<Request>): Promise<Checked> {
    const { request, dispatch } = exchange;
    const { warnings } = this.#admitter;
    const address = parseAddress(exchange.ip);
    const fault = warnings.findAddressFault(exchange, address);
    if (fault) warnings.warnOfAddress(fault, address, exchange.hints);
    if (isPreflight(exchange)) warnings.warnOfPreflight(exchange.hints);

    const given: Limit[] = [];
    for (const limit of this.#limits) {
      const policy = typeof limit.policy === "function" ? await limit.policy(request) : limit.policy;
      const name = stripTier(String(policy)); // a policy that is not a string is rejected later
      const found = limit.key?.(request);
      // Avoid the cost of an await if the key is already there.
      const own = toValidKey(name, typeof found === "string" || found === undefined ? found : await found);
      const key = own || keyForParsedAddress(address);
      if (own && !warnings.hasLogged("address key") && isOthersAddress(own, request, address)) warnings.warnOfAddressKey();
      // A cost function that returns nothing has a bug, so NaN makes the check fail instead of using the default.
      const cost = typeof limit.cost === "function" ? ((await limit.cost(request)) ?? NaN) : limit.cost;
      // Merge limits that share a counter, as when two keys both fall back to the address. The counter is charged once, at the
      // highest cost. As on the server, the first limit's tier applies.
      const same = given.find((other) => other.key === key && stripTier(String(other.policy)) === name);
      if (same) same.cost = Math.max(same.cost ?? 1, cost ?? 1);
      else given.push({ policy, key, cost });
    }
    let limits: Limits;
    try {
      limits = validateLimits(given);
    } catch (error) {
      if (error instanceof StintError) return { outcome: error };
      throw error;
    }

    const earlier = dispatch.latest;
    const rest = earlier && subtractCharges(earlier, this.#admitter, limits);
    const endCheck = earlier || this.#options.refund ? this.#joinRefundPlan(exchange, limits) : undefined;
    if (rest?.due.length === 0) {
      endCheck?.({ due: [], rows: [] });
      return {};
    }
    const due = rest?.due ?? limits;
    const admission = await this.#admitter.admit(due, { address, fail: this.#options.fail });
    const { outcome } = admission;
    const isAllowed = !(outcome instanceof StintError) && outcome.allowed;
    if (isAllowed) recordLayer(dispatch, this.#admitter, dropUnknown(rest?.totals ?? limits, admission), outcome.headers);
    endCheck?.(isAllowed ? { due: dropUnknown(due, admission), rows: outcome.limits } : undefined);
    return rest ? { ...admission, outdated: rest.outdated } : admission;
  }

  /** Returns undefined if neither this layer nor an earlier one has the option `refund`. */
  #joinRefundPlan(exchange: Exchange<Request>, limits: Limits): EndCheck | undefined {
    const { refund, onError } = this.#options;
    const plan = findRefundPlan(exchange.dispatch, this.#admitter) ?? (refund && new RefundPlan(exchange.dispatch, this.#admitter));
    if (!plan) return undefined;
    const rule = refund && { source: exchange.watchStatus(), refunds: (status: number) => this.#callRefund(refund, status) };
    // A queued refund keeps its request in memory only if onError needs the request.
    const onGiveUp = onError && this.#callOnError.bind(this, exchange.request);
    return plan.beginCheck({ limits, rule, onGiveUp });
  }

  /** Calls the application's function. The response is under way, so an exception can only be logged. */
  async #callRefund(refund: (status: number) => boolean | PromiseLike<boolean>, status: number): Promise<boolean> {
    try {
      return await Promise.resolve(status).then(refund); // in a microtask, so that the response is written first
    } catch (thrown) {
      this.#log.error("refund", `the function refund has failed, so the request stays charged: ${describeThrown(thrown)}`);
      return false;
    }
  }

  async #releaseWhenDone(request: Request, done: boolean | Promise<boolean>, release: () => Promise<Error[]>): Promise<void> {
    const errors: Error[] = [];
    if (!(await done)) {
      errors.push(new LeaseLost(`a handler has not ended its response ${this.#holdMs} ms after the caller hung up: end it, or raise holdMs`));
    }
    for (const error of [...errors, ...(await release())]) this.#reportError(error, request, "a concurrency limit may be inexact");
  }

  #reportError(error: StintError, request: Request, consequence: string): void {
    this.#log.error(`${error.name} ${consequence}`, `${consequence}: ${String(error)}`);
    this.#callOnError(request, error);
  }

  #callOnError(request: Request, error: StintError): void {
    Promise.try(() => this.#options.onError?.(error, request)).catch((thrown: unknown) => {
      this.#log.error("onError", `onError has failed: ${describeThrown(thrown)}`);
    });
  }
}

function dropUnknown(limits: Limits, { unknown }: Admission): Limits {
  return unknown ? limits.filter(({ policy }) => !unknown.policies.has(policy)) : limits;
}

/** Reports whether the application's key is an address or a network that the caller may have chosen. */
function isOthersAddress(key: string, request: object, address: string | undefined): boolean {
  return isNetwork(key) && key !== keyForParsedAddress(address) && !isHeaderAddress(request, key);
}

function describeThrown(thrown: unknown): string | undefined {
  return thrown instanceof Error ? thrown.stack : typeof thrown;
}
