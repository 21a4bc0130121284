import type { FastifyInstance, FastifyReply, FastifyRequest, HookHandlerDoneFunction, RouteHandlerMethod } from "fastify";
import { Gate, mergeHeader, type MiddlewareOptions } from "./middleware.js";

const HOOKS = ["onRequest", "preValidation", "preHandler"] as const;

export type RateLimitOptions = MiddlewareOptions<FastifyRequest> & {
  /** When to check. By default `onRequest`, before the body is read. Choose a later hook if the key comes from one. */
  hook?: (typeof HOOKS)[number];
};

/** Returns a hook for single routes. The client's address is `request.ip`, which follows the option `trustProxy`. */
export function rateLimitHook(options: MiddlewareOptions<FastifyRequest>): (request: FastifyRequest, reply: FastifyReply, done: HookHandlerDoneFunction) => void {
  const gate = new Gate(options);
  // With a callback, the handler cannot run after a denial, however long the onSend hooks take.
  return (request, reply, done) => {
    gate
      .decide(request, request.raw, reply.raw)
      .then(({ allowed, status, headers, body }) => {
        if (reply.sent) return;
        for (const [name, value] of Object.entries(headers)) reply.header(name, mergeHeader(name, reply.getHeader(name), value));
        if (allowed) done();
        else reply.code(status).send(Buffer.from(body)); // to a string, Fastify would add a charset
      })
      .catch((error: unknown) => done(error instanceof Error ? error : new Error(String(error))));
  };
}

/** A plugin that limits all routes of the context in which it is registered. */
export function rateLimit(app: FastifyInstance, { hook = "onRequest", ...options }: RateLimitOptions): Promise<void> {
  return new Promise((resolve) => {
    if (!HOOKS.includes(hook)) throw new TypeError(`the option hook must be one of ${HOOKS.join(", ")}`);
    app.addHook(hook as "onRequest", rateLimitHook(options)); // all three take the same function
    app.addHook("onRoute", (route) => void (route.handler = closing(route.handler)));
    resolve();
  });
}

/** Fastify leaves the response open if an async handler returns nothing to a caller who has gone, and so its lease would stay. */
function closing(handler: RouteHandlerMethod): RouteHandlerMethod {
  return function (request, reply) {
    const result: unknown = handler.call(this, request, reply);
    if (result instanceof Promise) {
      const close = (value: unknown) => value === undefined && (request.raw.aborted || request.socket.destroyed) && reply.raw.destroy();
      result.then(close, () => {}); // Fastify handles the error
    }
    return result;
  };
}

// Without this, the hook would apply only to routes that the plugin itself adds.
Object.assign(rateLimit, { [Symbol.for("skip-override")]: true, [Symbol.for("fastify.display-name")]: "stint" });

// As in index.ts.
export * as default from "./fastify.js";
