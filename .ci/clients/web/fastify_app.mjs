import { Readable } from "node:stream";
import cors from "@fastify/cors";
import Fastify from "fastify";
import { rateLimit, rateLimitHook } from "stint/fastify";
import { closeSignal, meter, options, responseTo, serve, work } from "./common.mjs";

await serve(async (spec, limiter) => {
  const oneProxy = spec.unix ? (address, hop) => hop === 0 : "127.0.0.1";
  const app = Fastify({ trustProxy: spec.proxy === "one" ? oneProxy : spec.proxy === "all" });
  const [first, ...later] = spec.layers.map((layer) => options(layer, limiter));
  if (spec.cors === "outside") await app.register(cors, { exposedHeaders: "X-Trace" });
  if (first) await app.register(rateLimit, first);
  if (spec.cors === "inside") await app.register(cors, { exposedHeaders: "X-Trace" });
  app.setErrorHandler((error, request, reply) => {
    const { status, headers, body } = responseTo(error);
    reply.code(status).headers(headers).send(body);
  });

  async function handle(request, reply) {
    const { status, body } = await work(spec);
    return reply.code(status).send(body);
  }
  const preHandler = later.map((layer) => rateLimitHook(layer));
  app.get("/", { preHandler }, handle);
  app.all("/any", { preHandler }, handle);
  app.get("/stream", { preHandler }, async (request, reply) => {
    const chunks = await meter(spec, limiter, request.query, closeSignal(reply.raw));
    if (request.query.unread === "fail") throw new Error("the handler has failed");
    return request.query.unread ? chunks.return().then(() => "") : Readable.from(chunks);
  });
  app.get("/settle", (request) => limiter.settle("tokens", "acme", request.query.id, Number(request.query.cost)));
  await app.ready();
  return app.routing;
});
