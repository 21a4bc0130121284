import type { Request, RequestHandler } from "express";
import { addFields } from "./fields.js";
import { type Exchange, type Framework, Gate, type MiddlewareOptions } from "./middleware.js";
import { ALLOW_METHODS, type Evidence } from "./outcome.js";
import type { Cures } from "./warnings.js";

export { header } from "./keys.js";
export type RateLimitOptions = MiddlewareOptions<Request>;

/** Express's additions to a request, which one of plain `http` lacks. */
interface Additions {
  app?: { settings?: Record<string, unknown> };
  route?: { methods?: Record<string, boolean> };
  next?: unknown;
}

const EXPRESS_CURES: Cures = {
  socket: 'call app.set("trust proxy", 1)',
  proxy: 'set "trust proxy" to the addresses or the number of your proxies, as in app.set("trust proxy", 1)',
  cors: "call app.use(cors()) before app.use(rateLimit(...))",
};
const SET_IP = "set req.ip before the limiter to the address that your own proxy has added to X-Forwarded-For";
const PLAIN_CURES: Cures = { socket: SET_IP, proxy: SET_IP, cors: "add the CORS headers before you call the limiter" };

const EXPRESS: Framework<Request> = {
  cures: (req) => ((req as Additions).app ? EXPRESS_CURES : PLAIN_CURES),
  trustsEveryProxy: (req) => (req as Additions).app?.settings?.["trust proxy"] === true,
  observe: observeRoutes,
};

/**
 * Returns middleware for Express 4 or 5, or for a request and response of plain `http`. The client's address is `req.ip`,
 * which follows the setting `trust proxy`, or else that of the socket.
 */
export function rateLimit(options: RateLimitOptions): RequestHandler {
  const gate = new Gate(options, EXPRESS);
  return (req, res, next) => {
    const exchange = { request: req, incoming: req, response: res, reply: undefined, ip: req.ip ?? req.socket.remoteAddress };
    gate
      .decide(exchange)
      .then((verdict) => {
        // Earlier middleware has begun a stream, or has responded after a timeout.
        if (res.headersSent) return verdict.allowed ? next() : void res.end();
        addFields(exchange, verdict);
        if (verdict.allowed) return next();
        res.statusCode = verdict.status;
        res.end(verdict.body);
      })
      // To next, a falsy value and "route" are no errors, and the request would pass.
      .catch((error: unknown) => next(typeof error === "object" && error ? error : new Error(String(error))));
  };
}

/** Several limiters share one observer of `req.route`. */
const observed = new WeakMap<Request, Evidence>();

/** A route is no proof of a handler, because `app.options("/", cors())` is one too. */
function observeRoutes({ request, response }: Exchange<Request>): Evidence {
  const known = observed.get(request);
  if (known) return known;
  const req = request as Additions;
  let { route } = req;
  // A route for all methods is entered although the CORS layer has had its turn.
  const entersAfterCors = () => Boolean(route?.methods?._all ?? route?.methods?.trace) && response.hasHeader(ALLOW_METHODS);
  let followsCors = entersAfterCors();
  Object.defineProperty(req, "route", {
    configurable: true,
    enumerable: true,
    get: () => route,
    set: (entered: Additions["route"]) => {
      route = entered;
      followsCors = entersAfterCors();
    },
  });
  const evidence: Evidence = {
    // Express removes `next` when its router is through. A 404 before that is a handler's, and so is one with another text.
    isUnrouted: (body) => route === undefined && req.app !== undefined && req.next === undefined && body.includes("Cannot OPTIONS "),
    followsCors: () => followsCors,
  };
  observed.set(request, evidence);
  return evidence;
}

// As in index.ts.
export * as default from "./express.js";
