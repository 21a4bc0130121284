// An application of the Node package of 0.4. It must run unchanged with every later package and server.
//
// Its argument is the address of a server with the policies of programPolicies, whose clock stands at 2020-06-15 12:00 UTC.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createRequire } from "node:module";
import express from "express";
import Fastify from "fastify";
import { addressKey, Denied, InvalidRequest, Limiter, StintError, UnknownPolicy } from "stint";
import { rateLimit } from "stint/express";
import { rateLimit as rateLimitPlugin, rateLimitHook } from "stint/fastify";

const address = process.argv[2];
const timeoutMs = 60_000; // for a busy machine
const limiter = new Limiter(`redis://${address}`, { timeoutMs });

async function checkLimits() {
  let r = await limiter.limit("api", "alice", 2);
  assert.deepEqual([r.allowed, r.status, r.body, r.reason], [true, 200, "", "ok"]);
  assert.deepEqual([r.limit, r.remaining, r.retryAfterMs, r.delayMs, r.resetMs], [3, 1, 0, 0, 7_200_000]);
  assert.match(r.headers.ratelimit, /^"api";r=1;/);

  r = await limiter.limit([{ policy: "tokens", key: "alice", cost: 500 }, { policy: "api", key: "alice", cost: 2 }]);
  assert.deepEqual([r.allowed, r.status, r.reason, r.retryAfterMs, r.headers["retry-after"]], [false, 429, "quota", 3_600_000, "3600"]);
  assert.deepEqual(r.limits.map((row) => [row.policy, row.allowed]), [["tokens", true], ["api", false]]);
  assert.deepEqual(JSON.parse(r.body)["violated-policies"], ["api"]);
  assert.equal((await limiter.usage("tokens", "alice"))[0].used, 0);

  assert.equal((await limiter.limit("api", "bob", 4)).retryAfterMs, null);
  assert.equal((await limiter.limit("api", "scraper")).reason, "blocked");
  for (const allowed of [true, false]) assert.equal((await limiter.throttle("login:alice", 1, "1/m")).allowed, allowed);
  for (const remaining of [4, 3]) assert.equal((await limiter.wait("paced", "partner", { timeoutMs })).remaining, remaining);
  await assert.rejects(limiter.wait("api", "alice", { cost: 3, timeoutMs }), (error) => error instanceof Denied && error.result.status === 429);
  await assert.rejects(limiter.limit("none", "alice"), (error) => error instanceof UnknownPolicy && error instanceof StintError);
  await assert.rejects(limiter.throttle("k", 1, "often"), InvalidRequest);

  const burst = await Promise.all(Array.from({ length: 20 }, () => limiter.limit("api", "burst")));
  assert.equal(burst.filter((result) => result.allowed).length, 3);
}

async function checkReservations() {
  const remaining = await limiter.reserve("tokens", "acme", 500, { ttlMs: 600_000 }, async (r) => {
    r.settle(120);
    return r.result.remaining;
  });
  assert.equal(remaining, 500);
  const both = [{ policy: "api", key: "acme" }, { policy: "tokens", key: "acme", cost: 500 }];
  await limiter.reserve(both, async (r) => r.settle({ tokens: 30 }));
  await assert.rejects(limiter.reserve(both, () => Promise.reject(new RangeError())), RangeError);
  await assert.rejects(limiter.reserve("tokens", "acme", 900, async () => {}), Denied);
  const [p] = await limiter.usage("tokens", "acme");
  assert.deepEqual([p.period, p.startMs, p.endMs], ["2020-06-01", Date.UTC(2020, 5), Date.UTC(2020, 6)]);
  assert.deepEqual([p.used, p.limit, p.remaining, p.exempt], [150, 1000, 850, 0]);
  assert.equal((await limiter.limit("api", "acme")).remaining, 0);

  for (let i = 0; i < 2; i++) { // the first lease has been released
    await limiter.lease("jobs", "acme", async (signal) => {
      assert.equal(signal.aborted, false);
      await assert.rejects(limiter.lease("jobs", "acme", async () => {}), Denied);
    });
  }
}

/** Sends a request for each path in turn. It returns the statuses, with a + for those that have the RateLimit header. */
async function getAll(server, paths) {
  const statuses = [];
  for (const path of paths) {
    const response = await fetch(`http://127.0.0.1:${server.address().port}${path}`);
    assert.equal((await response.text()) === "hello", response.ok);
    statuses.push(`${response.status}${response.headers.has("ratelimit") ? "+" : ""}`);
  }
  return statuses;
}

async function checkExpress() {
  const errors = [];
  const hello = (req, res) => res.send("hello");
  const app = express();
  for (const fail of ["open", "closed"]) {
    app.get(`/${fail}`, rateLimit({ limiter, policy: "none", fail, onError: (error) => errors.push(error.name) }), hello);
  }
  app.use(rateLimit({ limiter, policy: "api", cost: 2, skip: (req) => req.url === "/healthz", holdMs: 1000 }), hello);
  const server = app.listen(0, "127.0.0.1");
  await once(server, "listening");
  assert.deepEqual(await getAll(server, ["/", "/", "/healthz", "/open", "/closed"]), ["200+", "429+", "200", "200", "503"]);
  assert.deepEqual(errors, ["UnknownPolicy", "UnknownPolicy"]);
  assert.equal((await limiter.limit("api", addressKey("127.0.0.1"))).remaining, 0);
  server.close();
}

async function checkFastify() {
  const app = Fastify();
  const limits = [{ policy: "api", key: () => "fastify" }, { policy: "tokens", key: async () => "fastify", cost: () => 10 }];
  await app.register(rateLimitPlugin, { limiter, limits, hook: "preHandler" });
  app.get("/", async () => "hello");
  app.get("/own", { onRequest: rateLimitHook({ limiter, policy: "fixed-window:1:1h" }) }, async () => "hello");
  await app.listen({ port: 0, host: "127.0.0.1" });
  assert.deepEqual(await getAll(app.server, ["/own", "/own", "/", "/", "/"]), ["200+", "429+", "200+", "200+", "429+"]);
  assert.equal((await limiter.usage("tokens", "fastify"))[0].used, 30);
  await app.close();
}

await checkLimits();
await checkReservations();
await checkExpress();
await checkFastify();
await limiter.close();

const withoutIds = new (createRequire(import.meta.url)("stint").Limiter)([address], { timeoutMs, requestIds: false });
assert.equal((await withoutIds.limit("api", "alice")).remaining, 0);
await withoutIds.close();
