// JavaScript has no decorator syntax, so Reflect.decorate applies them as TypeScript's output does.
import "reflect-metadata";
import { All, Controller, Get, HttpCode, HttpException, Module, Query, Res, UseInterceptors } from "@nestjs/common";
import { BaseExceptionFilter, NestFactory } from "@nestjs/core";
import { ExpressAdapter } from "@nestjs/platform-express";
import { FastifyAdapter } from "@nestjs/platform-fastify";
import { rateLimit } from "stint/nest";
import { closeSignal, meter, options, responseTo, serve, work } from "./common.mjs";

class ErrorFilter extends BaseExceptionFilter {
  catch(error, host) {
    if (error instanceof HttpException) return super.catch(error, host);
    const { status, headers, body } = responseTo(error);
    host.switchToHttp().getResponse().status(status).header("Retry-After", headers["retry-after"] ?? "").send(body);
  }
}

function makeModule(spec, limiter, interceptors) {
  class Routes {}
  function addRoute(name, decorator, method) {
    const descriptor = Reflect.decorate([decorator, HttpCode(200)], Routes.prototype, name, { value: method });
    Object.defineProperty(Routes.prototype, name, descriptor);
    Query()(Routes.prototype, name, 0);
    Res({ passthrough: true })(Routes.prototype, name, 1);
  }
  async function handle() {
    const { status, body } = await work(spec);
    if (status !== 200) throw new HttpException(body, status);
    return body;
  }
  addRoute("root", Get("/"), () => handle());
  addRoute("any", All("/any"), () => handle());
  addRoute("settle", Get("/settle"), (query) => limiter.settle("tokens", "acme", query.id, Number(query.cost)));
  addRoute("stream", Get("/stream"), async (query, res) => {
    const chunks = await meter(spec, limiter, query, closeSignal(res.raw ?? res));
    if (query.unread === "fail") throw new Error("the handler has failed");
    return query.unread ? chunks.return().then(() => "") : chunks;
  });
  Reflect.decorate([Controller(), UseInterceptors(...interceptors)], Routes);
  return Reflect.decorate([Module({ controllers: [Routes] })], class App {});
}

function makeAdapter(spec) {
  if (spec.target === "NestJS-Fastify") {
    const oneProxy = spec.unix ? (address, hop) => hop === 0 : "127.0.0.1";
    return new FastifyAdapter({ trustProxy: spec.proxy === "one" ? oneProxy : spec.proxy === "all" });
  }
  const adapter = new ExpressAdapter();
  if (spec.proxy) adapter.set("trust proxy", spec.proxy === "one" ? 1 : true);
  return adapter;
}

await serve(async (spec, limiter) => {
  const [first, ...later] = spec.layers.map((layer) => rateLimit(options(layer, limiter)));
  const adapter = makeAdapter(spec);
  const app = await NestFactory.create(makeModule(spec, limiter, later), adapter, { logger: ["error", "warn"] });
  if (spec.cors) app.enableCors({ exposedHeaders: "X-Trace" });
  if (first) app.useGlobalInterceptors(first);
  await app.useGlobalFilters(new ErrorFilter(adapter)).init();
  const instance = adapter.getInstance();
  await instance.ready?.();
  return instance.routing ?? instance;
});
