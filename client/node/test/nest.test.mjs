// What stint/nest does beyond client/testdata/middleware.toml.
import "reflect-metadata";
import assert from "node:assert/strict";
import { after, beforeEach, test } from "node:test";
import { Controller, Get, Header, Module, Sse, UseGuards } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { ExpressAdapter } from "@nestjs/platform-express";
import { FastifyAdapter } from "@nestjs/platform-fastify";
import { NEVER, of } from "rxjs";
import { rateLimit } from "stint/nest";
import { captureLog, newLimiter, startServer, until } from "./helpers.mjs";

const server = await startServer();
after(() => server.stop());
beforeEach(async () => {
  await server.send("DEBUG RESET");
  await server.send("POLICY SET api 1 60/m TIER pro 2 60/m");
  await server.send("POLICY SET jobs concurrency 1 1m");
});

for (const Adapter of [ExpressAdapter, FastifyAdapter]) {
  /** Serves one route. JavaScript has no decorator syntax, so Reflect.decorate applies them as TypeScript's output does. */
  async function start(t, options, { decorators = [Get()], handler = () => "hello", filters = [] } = {}) {
    class Routes {}
    Object.defineProperty(Routes.prototype, "handle", Reflect.decorate(decorators, Routes.prototype, "handle", { value: handler }));
    const module = Reflect.decorate([Module({ controllers: [Reflect.decorate([Controller()], Routes)] })], class App {});
    const app = await NestFactory.create(module, new Adapter(), { logger: false, forceCloseConnections: true });
    t.after(() => (app.getHttpServer().closeAllConnections(), app.close()));
    app.useGlobalInterceptors(rateLimit({ limiter: newLimiter(t, server.url), policy: "api", ...options })).useGlobalFilters(...filters);
    await app.listen(0, "127.0.0.1");
    return app.getUrl();
  }

  test(`${Adapter.name}: the functions see the user of a route's guard`, async (t) => {
    const canActivate = (context) => {
      const request = context.switchToHttp().getRequest();
      request.user = { id: request.headers.user, plan: "pro" };
      return true;
    };
    const url = await start(t, { policy: (req) => `api@${req.user.plan}`, key: (req) => req.user.id }, { decorators: [Get(), UseGuards({ canActivate })] });
    for (const user of ["alice", "bob"]) {
      for (const status of [200, 200, 429]) assert.equal((await fetch(url, { headers: { user } })).status, status);
    }
  });

  test(`${Adapter.name}: an exception filter gets the denial, and the headers stay`, async (t) => {
    const write = (error, host) => host.switchToHttp().getResponse().status(error.getStatus()).send({ message: error.message, problem: error.getResponse() });
    const url = await start(t, {}, { filters: [{ catch: write }] });
    await fetch(url);
    const response = await fetch(url);
    const { message, problem } = await response.json();
    assert.deepEqual([response.status, response.headers.get("retry-after"), message, problem["violated-policies"]], [429, "1", "Too Many Requests", ["api"]]);
  });

  test(`${Adapter.name}: an exception filter can embed the application's denial in JSON`, async (t) => {
    const write = (error, host) => host.switchToHttp().getResponse().status(error.getStatus()).send({ error: error.getResponse() });
    const url = await start(t, { denialBody: () => ({ body: "wait", contentType: "text/plain" }) }, { filters: [{ catch: write }] });
    await fetch(url);
    const response = await fetch(url);
    assert.deepEqual([response.status, response.headers.get("content-type"), await response.json()], [429, "application/json; charset=utf-8", { error: "wait" }]);
  });

  test(`${Adapter.name}: the application's denial keeps its type on a route with another`, async (t) => {
    const denialBody = () => ({ body: "<p>wait", contentType: "text/html; charset=utf-8" });
    const url = await start(t, { denialBody }, { decorators: [Get(), Header("Content-Type", "text/csv")] });
    await fetch(url);
    const response = await fetch(url);
    assert.deepEqual([response.status, response.headers.get("content-type"), await response.text()], [429, "text/html; charset=utf-8", "<p>wait"]);
  });

  test(`${Adapter.name}: server-sent events hold a lease, and a denial that comes after their headers ends them`, async (t) => {
    const handler = t.mock.fn(() => NEVER);
    let gate;
    const url = await start(t, { policy: "jobs", key: () => gate.promise }, { decorators: [Sse()], handler });
    async function open(signal) {
      gate = Promise.withResolvers();
      const response = await fetch(url, { signal });
      gate.resolve("alice");
      return response;
    }
    const caller = new AbortController();
    const first = await open(caller.signal);
    await until(() => handler.mock.callCount() === 1);
    assert.match(await (await open()).text(), /event: error\n.*data: Too Many Requests/s);
    assert.deepEqual([first.status, handler.mock.callCount()], [200, 1]);
    caller.abort();
    await until(async () => (await server.used("jobs:alice")) === 0);
  });
}

test("other handlers than HTTP routes pass, with one warning", async (t) => {
  const log = captureLog(t);
  const interceptor = rateLimit({ limiter: newLimiter(t, server.url), policy: "api" });
  const result = of("hello");
  for (const type of ["graphql", "rpc"]) assert.equal(await interceptor.intercept({ getType: () => type }, { handle: () => result }), result);
  assert.equal(log.length, 1);
  assert.match(log[0], /type graphql are not limited/);
});
