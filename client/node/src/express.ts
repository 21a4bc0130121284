import type { IncomingMessage, ServerResponse } from "node:http";
import type { Request, RequestHandler } from "express";
import "./index.js"; // first load the code that needs Node's built-in modules; see runtime.ts
import { makeWeakField } from "./weakfield.js";
import { addRateLimitHeaders } from "./web/fields.js";
import { intercept } from "./web/intercept.js";
import { forgetCharges } from "./web/layers.js";
import { type Framework, MiddlewareLayer, type MiddlewareOptions } from "./web/middleware.js";
import type { SetupHints } from "./web/warnings.js";

export { header, plainHeader, secretHeader } from "./web/keys.js";
export type RateLimitOptions = MiddlewareOptions<Request>;

type PlainHandler = (req: IncomingMessage, res: ServerResponse, next: (error?: unknown) => void) => void;

interface Router {
  handle: (req: IncomingMessage, res: ServerResponse) => void;
}

/** The fields that Express adds to a request. A plain `http` request lacks them. */
interface ExpressFields {
  /** Express 4 has `_router`, and throws if `router` is read. */
  app?: { settings?: Record<string, unknown>; _router?: unknown; router?: unknown };
}

const EXPRESS_HINTS: SetupHints = {
  socket: 'call app.set("trust proxy", 1)',
  proxy: 'set "trust proxy" to the addresses or the number of your proxies, as in app.set("trust proxy", 1)',
  cors: "call app.use(cors()) before app.use(rateLimit(...))",
};
const SET_IP = "set req.ip before the limiter to the address that your own proxy has added to X-Forwarded-For";
const PLAIN_HINTS: SetupHints = { socket: SET_IP, proxy: SET_IP, cors: "add the CORS headers and respond to OPTIONS before you call the limiter" };

const EXPRESS: Framework<Request> = {
  hints: (req) => ((req as ExpressFields).app ? EXPRESS_HINTS : PLAIN_HINTS),
  trustsEveryProxy: (req) => (req as ExpressFields).app?.settings?.["trust proxy"] === true,
};

/**
 * Returns middleware for Express 4 or 5, or for a request and response of plain `http`. The client's address is `req.ip`,
 * which follows the setting `trust proxy`, or else that of the socket.
 */
export function rateLimit(options: RateLimitOptions): PlainHandler & RequestHandler {
  const layer = new MiddlewareLayer(options, EXPRESS);
  return (incoming: IncomingMessage, res: ServerResponse, next: (error?: unknown) => void) => {
    const req = incoming as Request;
    watchSubrequests(req);
    const exchange = { request: req, incoming: req, response: res, reply: undefined, ip: req.ip ?? req.socket.remoteAddress };
    layer
      .decide(exchange)
      .then((verdict) => {
        // Earlier middleware has begun a stream, or has responded after a timeout.
        if (res.headersSent) return verdict.allowed ? next() : void res.end();
        addRateLimitHeaders(exchange, verdict);
        if (verdict.allowed) return next();
        res.statusCode = verdict.status;
        res.end(verdict.body);
      })
      // Wrap non-objects, because `next` does not treat a falsy value or "route" as an error, and would let the request pass.
      .catch((error: unknown) => next(typeof error === "object" && error ? error : new Error(String(error))));
  };
}

const watched = new WeakSet<Router>();
/** For each request, the main routers of the apps in which it has passed through a limiter, outermost first. */
const visited = makeWeakField<IncomingMessage, Router[]>();

/**
 * Detects subrequests by watching for the request to re-enter the app's main router. The request itself shows no sign: a
 * subrequest for the same URL looks like a request that passes through several routers.
 */
function watchSubrequests(req: Request): void {
  const { app } = req as ExpressFields;
  const router = (app?._router ?? app?.router) as Router | undefined;
  if (typeof router?.handle !== "function") return;
  const routers = visited.get(req);
  if (!routers) visited.set(req, [router]);
  else if (!routers.includes(router)) routers.push(router);
  if (watched.has(router)) return;
  watched.add(router);
  forgetChargesOnReentry(router);
}

function forgetChargesOnReentry(router: Router): void {
  intercept(router, "handle", (req, res) => {
    const routers = visited.get(req as IncomingMessage);
    if (!routers?.includes(router)) return;
    routers.length = routers.indexOf(router) + 1; // forget the inner apps, or re-entering them would count as another subrequest
    forgetCharges(res as ServerResponse);
  });
}

// Supports default imports in code that is compiled to CommonJS.
export * as default from "./express.js";
