import type { Context, Env, MiddlewareHandler } from "hono";
import type { StatusCode } from "hono/utils/http-status";
import "./index.js"; // first load the code that needs Node's built-in modules; see runtime.ts
import { shareWeakField } from "./weakfield.js";
import { makeLayer } from "./web/copies.js";
import { type FetchDispatch, FetchExchange, type FetchOptions, joinDispatch, splitOptions } from "./web/fetchexchange.js";

export { header, plainHeader, secretHeader } from "./web/keys.js";
export type RateLimitOptions<E extends Env = Env> = FetchOptions<Context<E>>;

/** A context lasts for one dispatch, even if middleware replaces its Request, as `bodyLimit` does. */
const dispatches = shareWeakField<object, FetchDispatch>("honoDispatches.1");

/** Returns middleware for Hono. The functions in `options` get Hono's context. */
// eslint-disable-next-line @typescript-eslint/no-explicit-any -- the default of Hono's own types, which fits any app
export function rateLimit<E extends Env = any>(options: RateLimitOptions<E>): MiddlewareHandler<E> {
  const [address, layerOptions] = splitOptions(options);
  const layer = makeLayer(layerOptions);
  return async (c, next) => {
    const dispatch = dispatches.get(c) ?? joinDispatch(c.req.raw, layer);
    dispatches.set(c, dispatch);
    const response = await new FetchExchange<Context<E>>(c, c.req.raw, dispatch).respond(layer, address(c), {
      async handle(fields) {
        // Hono puts these into the responses that it makes, which saves copying them.
        for (const [name, value] of fields) c.header(name, value);
        await next();
        return c.finalized ? c.res : undefined;
      },
      makeResponse: (body, status) => c.newResponse(body, status as StatusCode),
    });
    if (!response || (c.finalized && response === c.res)) return;
    c.res = undefined; // or Hono would copy the old response's headers over the new one's
    c.res = response;
  };
}

// Supports default imports in code that is compiled to CommonJS.
export * as default from "./hono.js";
