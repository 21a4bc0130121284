import type { IncomingMessage, ServerResponse } from "node:http";
import type { Request, RequestHandler } from "express";
import "./index.js"; // first load the code that needs Node's built-in modules; see runtime.ts
import { makeLayer } from "./web/copies.js";
import { makeExpressExchange } from "./web/expressexchange.js";
import { addRateLimitHeaders } from "./web/fields.js";
import type { MiddlewareOptions } from "./web/options.js";

export { header, plainHeader, secretHeader } from "./web/keys.js";
export type RateLimitOptions = MiddlewareOptions<Request>;

type PlainHandler = (req: IncomingMessage, res: ServerResponse, next: (error?: unknown) => void) => Promise<void>;

/**
 * Returns middleware for Express 4 or 5, or for a request and response of plain `http`. The client's address is `req.ip`,
 * which follows the setting `trust proxy`, or else that of the socket. The middleware's promise resolves once it has called `next`
 * or has responded.
 */
export function rateLimit(options: RateLimitOptions): PlainHandler & RequestHandler {
  const layer = makeLayer(options);
  return (req: IncomingMessage, res: ServerResponse, next: (error?: unknown) => void) => {
    const exchange = makeExpressExchange(req as Request, res);
    return layer
      .decide(exchange)
      .then((verdict) => {
        // Earlier middleware has begun a stream, or has responded after a timeout.
        if (res.headersSent) return verdict.allowed ? next() : void res.end();
        addRateLimitHeaders(exchange, exchange, verdict);
        if (verdict.allowed) return next();
        res.statusCode = verdict.status;
        res.end(verdict.body);
      })
      // Wrap non-objects, because `next` does not treat a falsy value or "route" as an error, and would let the request pass.
      .catch((error: unknown) => next(typeof error === "object" && error ? error : new Error(String(error))));
  };
}

// Supports default imports in code that is compiled to CommonJS.
export * as default from "./express.js";
