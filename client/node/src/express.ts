import type { Request, RequestHandler } from "express";
import { Gate, mergeHeader, type MiddlewareOptions } from "./middleware.js";

export type RateLimitOptions = MiddlewareOptions<Request>;

/** Returns middleware for Express 4 or 5. The client's address is `req.ip`, which follows the setting `trust proxy`. */
export function rateLimit(options: RateLimitOptions): RequestHandler {
  const gate = new Gate(options);
  return (req, res, next) => {
    gate
      .decide(req, req, res)
      .then(({ allowed, status, headers, body }) => {
        // Earlier middleware has begun a stream, or has responded after a timeout.
        if (res.headersSent) return allowed ? next() : void res.end();
        for (const [name, value] of Object.entries(headers)) res.setHeader(name, mergeHeader(name, res.getHeader(name), value));
        if (allowed) next();
        else res.status(status).end(body);
      })
      // To next, a falsy value and "route" are no errors, and the request would pass.
      .catch((error: unknown) => next(typeof error === "object" && error ? error : new Error(String(error))));
  };
}

// As in index.ts.
export * as default from "./express.js";
