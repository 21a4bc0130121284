// The middleware of Express and Fastify where something other than a router calls it.
import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import { after, beforeEach, test } from "node:test";
import serverlessExpress from "@codegenie/serverless-express";
import express from "express";
import Fastify from "fastify";
import { Server as SocketServer } from "socket.io";
import { rateLimit } from "stint/express";
import { rateLimitHook } from "stint/fastify";
import { newLimiter, serveHttp, startServer, until } from "./helpers.mjs";

const server = await startServer();
after(() => server.stop());
beforeEach(async () => {
  await server.send("DEBUG RESET");
  await server.send("POLICY SET api 2 60/m");
  await server.send("POLICY SET jobs concurrency 1 1m");
});
const isFree = async () => (await server.used("jobs:127.0.0.1")) === 0;

test("awaiting Express's middleware waits for the decision", async (t) => {
  const limit = rateLimit({ limiter: newLimiter(t, server.url), policy: "api" });
  const url = await serveHttp(t, http.createServer(async (req, res) => {
    await limit(req, res, () => {});
    if (!res.writableEnded) res.end("hello");
  }));
  for (const status of [200, 200, 429]) assert.equal((await fetch(url)).status, status);
});

test("awaiting rateLimitHook is an error", async (t) => {
  const limit = rateLimitHook({ limiter: newLimiter(t, server.url), policy: "api" });
  const app = Fastify().get("/", { preHandler: async (request, reply) => await limit(request, reply) }, () => assert.fail("the handler has run"));
  const response = await app.inject("/");
  assert.equal(response.statusCode, 500);
  assert.match(response.body, /rateLimitHook cannot be awaited/);
});

test("a WebSocket of socket.io holds a lease until it closes", async (t) => {
  const httpServer = http.createServer();
  const io = new SocketServer(httpServer);
  t.after(() => io.close());
  io.engine.use(rateLimit({ limiter: newLimiter(t, server.url), policy: "jobs", refund: () => true }));
  const url = `${await serveHttp(t, httpServer)}/socket.io/?EIO=4&transport=websocket`;
  const first = new WebSocket(url);
  await once(first, "message");
  await once(new WebSocket(url), "error");
  assert.equal(await isFree(), false);
  first.close();
  await until(isFree);
});

test("serverless-express holds a lease until it has the response", async (t) => {
  const app = express().use(rateLimit({ limiter: newLimiter(t, server.url), policy: "jobs" }));
  app.get("/", async (_, res) => res.json(await isFree()));
  const event = { version: "2.0", rawPath: "/", rawQueryString: "", headers: {}, requestContext: { http: { method: "GET", path: "/", sourceIp: "127.0.0.1" } } };
  const { statusCode, body } = await serverlessExpress({ app })(event, {});
  assert.deepEqual([statusCode, body], [200, "false"]);
  await until(isFree);
});

for (const event of ["finish", "pipe"]) {
  test(`an exception after admission releases the lease, and the handler does not run (listening for ${event})`, async (t) => {
    const limit = rateLimit({ limiter: newLimiter(t, server.url), policy: "jobs" });
    const url = await serveHttp(t, http.createServer((req, res) => {
      res.on("newListener", (name) => assert.notEqual(name, event));
      limit(req, res, (error) => res.removeAllListeners("newListener").writeHead(error ? 500 : 200).end());
    }));
    assert.equal((await fetch(url)).status, 500);
    await until(isFree);
  });
}
