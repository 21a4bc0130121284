import { getRequestListener } from "@hono/node-server";
import { getConnInfo } from "@hono/node-server/conninfo";
import { Hono } from "hono";
import { cors } from "hono/cors";
import { HTTPException } from "hono/http-exception";
import { rateLimit } from "stint/hono";
import { findAddress, options, responseTo, serve, streamResponse, work } from "./common.mjs";

const CONTEXT = { header: (c, name) => c.req.header(name), path: (c) => c.req.path, method: (c) => c.req.method };

await serve((spec, limiter) => {
  const app = new Hono();
  const routes = new Hono();
  const address = (c) => findAddress(spec, c.req.raw, getConnInfo(c).remote.address);
  if (spec.cors === "outside") app.use(cors({ exposeHeaders: ["X-Trace"] }));
  spec.layers.forEach((layer, i) => (i ? routes : app).use(rateLimit({ ...options(layer, limiter, CONTEXT), address })));
  if (spec.cors === "inside") app.use(cors({ exposeHeaders: ["X-Trace"] }));

  async function handle(c) {
    const { status, body } = await work(spec);
    if (status >= 400) throw new HTTPException(status, { message: body });
    return c.text(body || null, status);
  }
  routes.get("/", handle);
  routes.all("/any", handle);
  routes.get("/stream", (c) => streamResponse(spec, limiter, c.req.query(), c.req.raw.signal));
  routes.get("/settle", async (c) => c.json(await limiter.settle("tokens", "acme", c.req.query("id"), Number(c.req.query("cost")))));
  app.route("/", routes);
  app.onError((error, c) => {
    if (error instanceof HTTPException) return error.getResponse();
    const { status, headers, body } = responseTo(error);
    return c.body(body, status, headers);
  });
  return getRequestListener(app.fetch);
});
