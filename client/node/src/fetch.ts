import "./index.js"; // first load the code that needs Node's built-in modules; see runtime.ts
import { makeLayer } from "./web/copies.js";
import { FetchExchange, type FetchOptions, joinDispatch, splitOptions } from "./web/fetchexchange.js";
import { checkType } from "./web/options.js";

export { header, plainHeader, secretHeader } from "./web/keys.js";
export type RateLimitOptions<Req extends Request = Request> = FetchOptions<Req>;

/**
 * Wraps a handler from Request to Response, such as a route of Next.js or the `fetch` of Bun. The function `address` gets all of the
 * handler's arguments, and the other functions get the request.
 */
export function rateLimit<Req extends Request = Request, Args extends unknown[] = [], Result extends Response | void = Response>(
  options: RateLimitOptions<Req>,
  handler: (request: Req, ...args: Args) => Result | PromiseLike<Result>,
): (request: Req, ...args: Args) => Promise<Result | Response> {
  const [address, layerOptions] = splitOptions(options);
  checkType("handler", handler, "function");
  const layer = makeLayer(layerOptions);
  return async (request, ...args) => {
    const exchange = new FetchExchange(request, request, joinDispatch(request, layer));
    return exchange.respond(layer, address(request, ...args), { handle: () => handler(request, ...args), makeResponse });
  };
}

function makeResponse(body: string, status: number): Response {
  return new Response(body, { status });
}

// Supports default imports in code that is compiled to CommonJS.
export * as default from "./fetch.js";
