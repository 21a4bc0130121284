// stint/testing, and the limiters that use its server.
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, beforeEach, test } from "node:test";
import express from "express";
import Fastify from "fastify";
import { Limiter, Unavailable } from "stint";
import { rateLimit } from "stint/express";
import { rateLimit as plugin } from "stint/fastify";
import { Server } from "stint/testing";
import { captureLog, newLimiter, putServerOnPath, turn } from "./helpers.mjs";

putServerOnPath();
const server = await Server.start({ policies: new URL("policies.yaml", import.meta.url) });
// As in an application, all tests share the limiter.
const unsettled = [];
const limiter = new Limiter(server.url, { timeoutMs: 5000, onUnsettled: (record) => unsettled.push(record) });
after(() => server.close());
beforeEach(() => server.reset());

const refund = (status) => status >= 500;
const key = () => "k";
const remaining = async (policy) => (await limiter.peek(policy, "k", { cost: 0 })).remaining;

/** Each returns a function that sends a request, and returns its status. The handler returns the status of its response. */
const FRAMEWORKS = {
  async fetch(t, options, handler = () => 200) {
    const app = express().use(rateLimit({ limiter, key, ...options }), async (_, res) => res.sendStatus(await handler()));
    const listener = app.listen(0, "127.0.0.1");
    await once(listener, "listening");
    t.after(() => listener.close().closeAllConnections());
    return async () => (await fetch(`http://127.0.0.1:${listener.address().port}`)).status;
  },
  async inject(t, options, handler = () => 200) {
    const app = Fastify();
    await app.register(plugin, { limiter, key, ...options });
    app.get("/", async (_, reply) => reply.code(await handler()).send());
    return async () => (await app.inject("/")).statusCode;
  },
};

/** Starts a request that fails when `fail` is called. */
async function startSlowRequest(t, policy) {
  const [started, status] = [Promise.withResolvers(), Promise.withResolvers()];
  const get = await FRAMEWORKS.inject(t, { policy, refund }, () => (started.resolve(), status.promise));
  const response = get();
  await started.promise;
  return { fail: () => (status.resolve(500), response) };
}

for (const [name, serve] of Object.entries(FRAMEWORKS)) {
  test(`${name}: a rate recovers only when the clock advances`, async (t) => {
    const get = await serve(t, { policy: "bucket" });
    assert.deepEqual([await get(), await get(), await get()], [200, 200, 429]);
    await server.advance(9);
    assert.equal(await get(), 429);
    await server.advance(1);
    assert.deepEqual([await get(), await get()], [200, 429]);
  });

  for (const policy of ["log", "bucket", "fixed", "sliding", "quota", "jobs"]) {
    test(`${name}: after a flush, a failed request has cost nothing under ${policy}`, async (t) => {
      const full = await remaining(policy);
      const slowRefund = async (status) => (await turn(), await turn(), refund(status));
      const get = await serve(t, { policy, refund: slowRefund }, () => 500);
      for (let i = 0; i < 20; i++) {
        assert.equal(await get(), 500);
        await limiter.flush();
        assert.equal(await remaining(policy), full);
      }
    });
  }

  test(`${name}: an outage begins and ends between two requests, and keeps the counts`, async (t) => {
    captureLog(t);
    const get = await serve(t, { policy: "closed" });
    assert.equal(await server.outage(get), 503); // before any request has shown the failure mode
    assert.equal(await get(), 200);
    assert.equal(await server.outage(get), 503);
    assert.deepEqual([await get(), await get()], [200, 429]);
  });

  test(`${name}: a month's end does not overtake a refund`, async (t) => {
    const statuses = [200, 500];
    const get = await serve(t, { policy: "quota", refund }, () => statuses.shift());
    await get();
    await get();
    await server.advance("2030-02-01");
    assert.deepEqual((await limiter.usage("quota", "k")).map(({ used }) => used), [0, 1]);
  });
}

test("a refund's age is the time that the clock has advanced", async (t) => {
  const request = await startSlowRequest(t, "fixed");
  await server.advance(60_000);
  await limiter.limit("fixed", "k");
  await request.fail();
  await limiter.flush();
  assert.equal(await remaining("fixed"), 1);
});

test("a refund is whole although its request takes longer than the clock's last step", async (t) => {
  await server.advance(1);
  const request = await startSlowRequest(t, "bucket");
  await server.outage(() => {});
  await request.fail();
  await limiter.flush();
  assert.equal(await remaining("bucket"), 2);
});

test("a refund that an outage has queued is applied when the outage ends", async (t) => {
  captureLog(t);
  const request = await startSlowRequest(t, "log");
  await server.outage(async () => {
    await request.fail();
    await assert.rejects(limiter.limit("log", "other"), Unavailable);
    await server.advance(1000);
  });
  assert.equal(await remaining("log"), 2);
});

test("nothing from before a reset lands after it", async (t) => {
  const log = captureLog(t);
  const request = await startSlowRequest(t, "log");
  const reservation = await limiter.open("quota", "k", 500);
  const checks = Promise.all(Array.from({ length: 600 }, () => limiter.limit("quota", "other")));
  await server.reset();
  await limiter.limit("log", "k");
  await Promise.all([request.fail(), reservation.settle(70), checks]);
  await limiter.flush();
  assert.deepEqual([await remaining("log"), await remaining("quota"), (await limiter.usage("quota", "other"))[0].used], [1, 1000, 0]);
  assert.deepEqual([log, unsettled], [[], []]);
});

test("a reset restores the clock, and forgets overrides, blocks and what requests have taught a limiter", async (t) => {
  captureLog(t);
  const own = newLimiter(t, server.url.replace("127.0.0.1", "localhost"));
  const get = await FRAMEWORKS.inject(t, { limiter: own, policy: () => "closed" });
  await get();
  await own.override("quota", "k", "x2");
  await own.block("log", "k");
  await own.limit("log", "k");
  await server.advance("2031-05-05");
  await server.reset();
  assert.deepEqual([await own.overrides("log", "k"), await remaining("quota")], [[], 1000]);
  assert.equal((await own.usage("quota", "k"))[0].startMs, Date.UTC(2030, 0));
  await server.outage(async () => {
    assert.equal(await get(), 200);
    await assert.rejects(own.limit("log", "k"), Unavailable);
  });
});

test("a reset keeps what require has taught a limiter", async (t) => {
  captureLog(t);
  const own = newLimiter(t, server.url);
  await own.require("closed");
  await server.reset();
  assert.equal(await server.outage(await FRAMEWORKS.inject(t, { limiter: own, policy: () => "closed" })), 503);
});

test("a known ban ends by the server's clock", async () => {
  await limiter.limit("strict", "k");
  await limiter.limit("strict", "k");
  await server.outage(async () => {
    await server.advance(3_599_000);
    assert.equal((await limiter.limit("strict", "k")).retryAfterMs, 1000);
    await server.advance(1000);
    await assert.rejects(limiter.limit("strict", "k"), Unavailable);
  });
});

test("advance wakes a waiter", { timeout: 30_000 }, async () => {
  await limiter.limit("log", "k", 2);
  const waiting = limiter.wait("log", "k");
  await server.advance(60_000);
  assert.equal((await waiting).remaining, 1);
});

test("a stream that expires is billed for its chunks so far", async () => {
  const meter = (await limiter.open("quota", "k", 500, { ttlMs: 60_000 })).meter([3, 4, 5], (cost) => cost);
  meter.next();
  meter.next();
  await server.advance(61_000);
  assert.equal(await remaining("quota"), 993);
  await server.reset();
  meter.return();
});

test("an outage ends if its block throws, and only with the outermost block", async () => {
  await assert.rejects(server.outage(() => assert.fail("thrown")), /thrown/);
  assert.equal(await remaining("log"), 2);
  await server.outage(async () => {
    await server.outage(() => {});
    await assert.rejects(remaining("log"), Unavailable);
  });
  await assert.rejects(server.outage(), TypeError);
});

test("a reset ends an outage, whose block cannot end a later one", async () => {
  const { promise, resolve } = Promise.withResolvers();
  const abandoned = server.outage(() => promise);
  await server.reset();
  assert.equal(await remaining("log"), 2);
  await server.outage(async () => {
    resolve();
    await abandoned;
    await assert.rejects(remaining("log"), Unavailable);
  });
});

test("advance takes dates in UTC unless they have a zone, and bad input changes nothing", async () => {
  const readClock = async () => {
    const { resetMs } = await limiter.limit("quota", "k");
    return new Date((await limiter.usage("quota", "k"))[0].endMs - resetMs).toISOString();
  };
  process.env.TZ = "Asia/Tokyo";
  for (const [target, want] of [
    [0, "2030-01-01T00:00:00.000Z"],
    [1499.5, "2030-01-01T00:00:01.500Z"],
    ["2030-02-01", "2030-02-01T00:00:00.000Z"],
    ["2030-02-01", "2030-02-01T00:00:00.000Z"],
    ["2030-02-01T09:00:00+01:00", "2030-02-01T08:00:00.000Z"],
    ["2030-02-01T09:00", "2030-02-01T09:00:00.000Z"],
    [new Date("2030-03-01T00:00:00.250Z"), "2030-03-01T00:00:00.250Z"],
  ]) {
    await server.advance(target);
    assert.equal(await readClock(), want);
  }
  for (const target of [-1, NaN, Infinity, "2030-03-01", new Date(0)]) await assert.rejects(server.advance(target), RangeError);
  for (const target of ["2030-04-31", "2030-04-01T25:00", "April 1, 2030", "60", new Date(NaN), undefined]) await assert.rejects(server.advance(target), TypeError);
  await assert.rejects(server.advance("9999-01-01"), /invalid time/);
  assert.equal(await readClock(), "2030-03-01T00:00:00.250Z");
});
