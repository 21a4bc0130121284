import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import cors from "cors";
import express from "express";
import { rateLimit } from "stint/express";
import { closeSignal, meter, options, responseTo, serve, work } from "./common.mjs";

await serve((spec, limiter) => {
  const app = express();
  const routes = express.Router();
  if (spec.proxy) app.set("trust proxy", spec.proxy === "one" ? 1 : true);
  if (spec.cors === "outside") app.use(cors({ exposedHeaders: "X-Trace" }));
  spec.layers.forEach((layer, i) => (i ? routes : app).use(rateLimit(options(layer, limiter))));
  if (spec.cors === "inside") app.use(cors({ exposedHeaders: "X-Trace" }));

  async function handle(req, res) {
    const { status, body } = await work(spec);
    res.status(status).send(body);
  }
  routes.get("/", handle);
  routes.all("/any", handle);
  routes.get("/stream", async (req, res) => {
    const chunks = await meter(spec, limiter, req.query, closeSignal(res));
    if (req.query.unread === "fail") throw new Error("the handler has failed");
    if (req.query.unread) return chunks.return().then(() => res.end());
    await pipeline(req.query.plain ? Readable.from(chunks) : chunks, res);
  });
  routes.get("/settle", async (req, res) => res.json(await limiter.settle("tokens", "acme", req.query.id, Number(req.query.cost))));
  app.use(routes);
  // eslint-disable-next-line @typescript-eslint/no-unused-vars -- Express knows an error handler by its four parameters
  app.use((error, req, res, next) => {
    if (res.headersSent || res.destroyed) return res.destroy();
    const { status, headers, body } = responseTo(error);
    res.status(status).set(headers).end(body);
  });
  return app;
});
