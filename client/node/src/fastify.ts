import type { FastifyInstance, FastifyReply, FastifyRequest, HookHandlerDoneFunction, RouteHandlerMethod } from "fastify";
import "./index.js"; // first load the code that needs Node's built-in modules; see runtime.ts
import { makeWeakField } from "./weakfield.js";
import { addRateLimitHeaders } from "./web/fields.js";
import { type Exchange, type Framework, MiddlewareLayer, type MiddlewareOptions, type Verdict } from "./web/middleware.js";
import { type HandlerEvidence, hasPreflightFields, intercept } from "./web/outcome.js";
import type { SetupHints } from "./web/warnings.js";

export { header } from "./web/keys.js";

const HOOKS = ["onRequest", "preValidation", "preHandler"] as const;

export type RateLimitOptions = MiddlewareOptions<FastifyRequest> & {
  /**
   * When to check. By default `onRequest`, before the body is read. Choose a later hook if another hook sets the key.
   */
  hook?: (typeof HOOKS)[number];
};

type Hook = (request: FastifyRequest, reply: FastifyReply, done: HookHandlerDoneFunction) => void;

const HINTS: SetupHints = {
  socket: "create the server with trustProxy: (address, hop) => hop === 0",
  proxy: 'set trustProxy to the addresses of your proxies, as in Fastify({ trustProxy: "10.0.0.0/8" })',
  cors: "register @fastify/cors before the limiter",
  hiddenHandler: "a later hook",
};

const FASTIFY: Framework<FastifyRequest> = {
  hints: () => HINTS,
  trustsEveryProxy: () => false, // Fastify does not expose its trustProxy option
  observePreflight: observeFastifyPreflight,
};

/** The OPTIONS requests that have reached their route's handler. */
const handled = makeWeakField<FastifyRequest, true>();

/** Returns a hook for single routes. The client's address is `request.ip`, which follows the option `trustProxy`. */
export function rateLimitHook(options: MiddlewareOptions<FastifyRequest>): Hook {
  const layer = new MiddlewareLayer(options, FASTIFY);
  return makeHook((exchange) => layer.decide(exchange, reachesHandler(exchange.request)));
}

/** A plugin that limits all routes of the context in which it is registered. */
export function rateLimit(app: FastifyInstance, { hook = "onRequest", ...options }: RateLimitOptions): Promise<void> {
  return new Promise((resolve) => {
    if (!HOOKS.includes(hook)) throw new TypeError(`the option hook must be one of ${HOOKS.join(", ")}`);
    const layer = new MiddlewareLayer(options, FASTIFY);
    const isLast = hook === "preHandler";
    // The cast is safe, because all three hooks have the same signature.
    app.addHook(hook as "onRequest", makeHook((exchange) => layer.decide(exchange, isLast && reachesHandler(exchange.request))));
    if (!isLast) {
      // A later hook may answer a preflight, which is therefore checked only when its handler is next.
      const check = makeHook((exchange) => layer.decideBeforeHandler(exchange));
      app.addHook("preHandler", (request, reply, done) => (reachesHandler(request) ? check(request, reply, done) : done()));
    }
    app.addHook("onRoute", (route) => void (route.handler = watchHandler(route.handler)));
    resolve();
  });
}

/** Builds a callback-style hook, so that the handler cannot run after a denial, however long the onSend hooks take. */
function makeHook(decide: (exchange: Exchange<FastifyRequest>) => Promise<Verdict>): Hook {
  return (request, reply, done) => {
    const exchange = { request, incoming: request.raw, response: reply.raw, reply, ip: request.ip };
    decide(exchange)
      .then((verdict) => {
        if (reply.sent) return;
        addRateLimitHeaders(exchange, verdict);
        if (verdict.allowed) done();
        else reply.code(verdict.status).send(Buffer.from(verdict.body)); // for a string, Fastify would add a charset
      })
      .catch((error: unknown) => done(error instanceof Error ? error : new Error(String(error))));
  };
}

/** Reports whether an OPTIONS request matches an application route, and @fastify/cors will not respond first. */
function reachesHandler(request: FastifyRequest & { corsPreflightEnabled?: boolean }): boolean {
  if (request.method !== "OPTIONS" || request.is404 || isCorsRoute(request)) return false;
  const corsIsOff = (request.routeOptions.config as { cors?: unknown }).cors === false;
  return request.corsPreflightEnabled !== false || corsIsOff;
}

function observeFastifyPreflight(exchange: Exchange<FastifyRequest & { corsPreflightEnabled?: boolean }>): HandlerEvidence {
  const { request } = exchange;
  const reply = exchange.reply as FastifyReply;
  const hasCorsRoute = isCorsRoute(request);
  const isUnrouted = request.is404 || hasCorsRoute;
  const inheritsCors = hasPreflightFields(reply);
  // Read the headers at `send`, because those that an onSend hook adds later are on every response and prove nothing.
  let sendsCors: boolean | undefined;
  intercept(reply, "send", () => (sendsCors ??= hasPreflightFields(reply)));
  return {
    ranHandler: () => handled.get(request) === true && !hasCorsRoute,
    isFrameworkResponse: ({ status, body, ended }) => {
      if (status === 404) return isUnrouted && body.startsWith('{"message":"Route OPTIONS:');
      // With preflightContinue, the route of @fastify/cors responds.
      return hasCorsRoute && request.corsPreflightEnabled === true && status === 200 && ended && body === "";
    },
    mayBeCorsLayer: () => !inheritsCors && sendsCors !== false,
  };
}

/** @fastify/cors adds a route `*`, so that its hook sees every preflight. */
function isCorsRoute(request: FastifyRequest): boolean {
  const { method, url } = request.routeOptions;
  const { prefix } = request.server;
  return "corsPreflightEnabled" in request && method === "OPTIONS" && (url === `${prefix}*` || url === `${prefix}/*`);
}

function watchHandler(handler: RouteHandlerMethod): RouteHandlerMethod {
  return function (request, reply) {
    if (request.method === "OPTIONS") handled.set(request, true);
    const result: unknown = handler.call(this, request, reply);
    // If an async handler returns nothing after the caller has disconnected, Fastify leaves the response open. Destroy the
    // response to release its lease.
    if (result instanceof Promise) {
      const close = (value: unknown) => value === undefined && (request.raw.aborted || request.socket.destroyed) && reply.raw.destroy();
      result.then(close, () => {}); // Fastify handles the error
    }
    return result;
  };
}

// Without this, the hook would apply only to routes that the plugin itself adds.
Object.assign(rateLimit, { [Symbol.for("skip-override")]: true, [Symbol.for("fastify.display-name")]: "stint" });

// Supports default imports in code that is compiled to CommonJS.
export * as default from "./fastify.js";
