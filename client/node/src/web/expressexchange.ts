// Reads a request of Express or of plain `http`, also for NestJS.
import type { IncomingMessage, ServerResponse } from "node:http";
import { makeWeakField } from "../weakfield.js";
import type { SetupHints } from "./exchange.js";
import { intercept } from "./intercept.js";
import { beginSubrequest, NodeExchange } from "./nodeexchange.js";

interface Router {
  handle: (req: IncomingMessage, res: ServerResponse) => void;
}

/** The fields that Express adds to a request. A plain `http` request lacks them. */
interface ExpressFields {
  ip?: string;
  /** Express 4 has `_router`, and throws if `router` is read. */
  app?: { settings?: Record<string, unknown>; _router?: unknown; router?: unknown };
}

const EXPRESS_HINTS: SetupHints = {
  noAddress: 'For a proxy at a Unix socket, call app.set("trust proxy", 1)',
  proxy: 'set "trust proxy" to the addresses or the number of your proxies, as in app.set("trust proxy", 1)',
  cors: "call app.use(cors()) before app.use(rateLimit(...))",
};
const SET_IP = "set req.ip before the limiter to the address that your own proxy has added to X-Forwarded-For";
const PLAIN_HINTS: SetupHints = {
  noAddress: `For a proxy at a Unix socket, ${SET_IP}`,
  proxy: SET_IP,
  cors: "add the CORS headers and respond to OPTIONS before you call the limiter",
};

export function makeExpressExchange<Request extends IncomingMessage>(req: Request, res: ServerResponse): NodeExchange<Request> {
  const { app, ip } = req as ExpressFields;
  watchSubrequests(req, app);
  return new NodeExchange({
    request: req,
    ip: ip ?? req.socket.remoteAddress,
    hints: app ? EXPRESS_HINTS : PLAIN_HINTS,
    trustsEveryProxy: app?.settings?.["trust proxy"] === true,
    incoming: req,
    response: res,
    reply: undefined,
  });
}

const watched = new WeakSet<Router>();
/** For each request, the main routers of the apps in which it has passed through a limiter, outermost first. */
const visited = makeWeakField<IncomingMessage, Router[]>();

/**
 * Detects subrequests by watching for the request to re-enter the app's main router. The request itself shows no sign: a
 * subrequest for the same URL looks like a request that passes through several routers.
 */
function watchSubrequests(req: IncomingMessage, app: ExpressFields["app"]): void {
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
    beginSubrequest(res as ServerResponse);
  });
}
