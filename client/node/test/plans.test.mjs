// Tiers, grants and overrides, where the shared cases cannot show them.
import assert from "node:assert/strict";
import { after, beforeEach, test } from "node:test";
import { InvalidRequest, Unavailable } from "stint";
import { newLimiter, startProxy, startServer, until } from "./helpers.mjs";
import { assertOutcome, decision, setUp, startNode, watch } from "./scripted.mjs";

const server = await startServer();
after(() => server.stop());
beforeEach(async () => {
  await server.send("DEBUG RESET");
  await server.send("POLICY SET quota calendar-window 1000 month TIER pro 100000");
});

/** Returns a limiter that loses the reply to its first command with the word. */
async function loseReply(t, word, options) {
  const proxy = await startProxy(t, server.port);
  proxy.loseReply(word);
  return newLimiter(t, proxy.url, options);
}

test("a grant whose reply is lost counts once", async (t) => {
  const limiter = await loseReply(t, "grant", { requestIds: false });
  assert.equal(await limiter.grant("quota", "acme", 5000, { id: "order-7" }), false);
  assert.equal((await limiter.peek("quota", "acme")).limit, 6000);
});

for (const [raise, want] of [["+500", 1500], ["x10", 10000]]) {
  test(`the raise ${raise} is not resent after a lost reply`, async (t) => {
    await server.send("POLICY SET plain calendar-window 1000 month");
    const limiter = await loseReply(t, "override");
    await assert.rejects(limiter.override("plain", "acme", raise), { name: "Unavailable", message: /may have been applied: see overrides/ });
    assert.equal((await limiter.peek("plain", "acme")).limit, want);
  });
}

test("a block whose reply is lost is resent", async (t) => {
  const limiter = await loseReply(t, "override");
  await limiter.block("quota", "acme", { note: "layers" });
  assert.deepEqual(await limiter.overrides("quota", "acme"), [{ limit: "BLOCK", endsInMs: null, note: "layers" }]);
});

test("a check under a tier is cancelled if its waiter has left", async (t) => {
  const limiter = newLimiter(t, server.url);
  await limiter.limit("quota@pro", "acme");
  const abort = new AbortController();
  const waiting = limiter.wait("quota@pro", "acme", { cost: 5000, signal: abort.signal });
  setImmediate(() => abort.abort()); // after the check is written
  await assert.rejects(waiting, { name: "AbortError" });
  await limiter.peek("quota", "acme");
  await limiter.close();
  assert.equal(await server.used("quota:acme"), 1);
});

test("a lease under a tier is renewed", async (t) => {
  await server.send("POLICY SET jobs concurrency 1 1m TIER pro 2");
  const limiter = newLimiter(t, server.url);
  await limiter.peek("jobs@pro", "acme");
  t.mock.timers.enable({ apis: ["setTimeout"] });
  await limiter.lease("jobs@pro", "acme", async (signal) => {
    t.mock.timers.tick(20_000);
    await until(async () => (await server.send("INFO commandstats")).includes("cmdstat_renew"));
    await limiter.peek("jobs@pro", "acme"); // its reply follows that of the renewal
    assert.equal(signal.aborted, false);
  });
});

test("a billing day keeps the key's usage, limit and block", async (t) => {
  const limiter = newLimiter(t, server.url);
  const readPeriod = async () => {
    const [{ endMs, used, limit }] = await limiter.usage("quota", "acme");
    return [new Date(endMs).toISOString().slice(5, 13), used, limit];
  };
  const readLimits = async () => (await limiter.overrides("quota", "acme")).map(({ limit }) => limit);
  await limiter.limit("quota", "acme", 7);
  await limiter.override("quota", "acme", "day 15");
  assert.deepEqual([await readPeriod(), await readLimits()], [["01-15T00", 7, 1000], ["DAY 15"]]);
  await limiter.override("quota", "acme", "5000 month DAY 20 tz Europe/Berlin");
  assert.deepEqual(await readPeriod(), ["01-19T23", 7, 5000]);
  await limiter.block("quota", "acme");
  await limiter.override("quota", "acme", "day 10 tz Europe/Berlin");
  assert.equal((await limiter.limit("quota", "acme")).reason, "blocked");
  await limiter.unblock("quota", "acme");
  for (const limit of ["day", "day 32", "day 5 tz", "day 5 tz Nowhere", "day 5 note x", "block day 5", "x2 day 5", "100 day 5"]) {
    await assert.rejects(limiter.override("quota", "acme", limit), InvalidRequest);
  }
  await assert.rejects(limiter.override("quota", "acme", "day 5", { durationMs: 1000 }), /not a billing day/);
  assert.deepEqual(await readPeriod(), ["01-09T23", 7, 5000]);
});

test("a raise with a day is not resent either", async (t) => {
  const limiter = await loseReply(t, "override");
  await assert.rejects(limiter.override("quota", "acme", "+5 day 15"), /may have been applied: see overrides/);
});

test("a reset forgets the usage under all tiers, and is an error for a billed quota", async (t) => {
  const limiter = newLimiter(t, server.url);
  await limiter.limit("quota", "acme", 1000);
  assert.equal(await limiter.reset("quota@pro", "acme"), undefined);
  assert.equal(await server.used("quota:acme"), 0);
  await limiter.reset("quota", "nobody");

  await server.send("POLICY SET billed calendar-window 1000 month HISTORY 12");
  await assert.rejects(limiter.reset("billed", "acme"), InvalidRequest);
  await assert.rejects(limiter.reset("qouta", "acme"), { name: "UnknownPolicy" });
  await assert.rejects(limiter.reset("quota", ""), InvalidRequest);
});

test("a reset whose reply is lost is not resent", async (t) => {
  const proxy = await startProxy(t, server.port);
  proxy.loseReply("resetlimit");
  const isUncertain = (error) => error instanceof Unavailable && /may have been applied: a retry also forgets/.test(error.message);
  await assert.rejects(newLimiter(t, proxy.url).reset("quota", "acme"), isUncertain);
  assert.equal(proxy.sent.filter((text) => text.includes("resetlimit")).length, 1);
});

test("wrong options change nothing", async (t) => {
  const limiter = newLimiter(t, server.url);
  for (const options of [{ durationMs: 0 }, { durationMs: NaN }, { durationMs: null }, { duration: 60 }, 60]) {
    await assert.rejects(limiter.block("quota", "acme", options), TypeError);
  }
  await assert.rejects(limiter.grant("quota", "acme", 5), TypeError);
  await assert.rejects(limiter.grant("quota", "acme", 5, {}), InvalidRequest);
  await assert.rejects(limiter.grant("quota", "acme", 5, { id: "a", keep: "false" }), TypeError);
  assert.deepEqual([await limiter.overrides("quota", "acme"), (await limiter.peek("quota", "acme")).limit], [[], 1000]);
});

test("without a history, settled is absent", async (t) => {
  const [period] = await newLimiter(t, server.url).usage("quota", "acme");
  assert.deepEqual([period.granted, period.overage, period.settled, period.kept], [0, 0, undefined, 0]);
});

test("a lifetime quota has no end", async (t) => {
  await server.send("POLICY SET credit calendar-window 5 lifetime");
  const limiter = newLimiter(t, server.url);
  assert.equal((await limiter.limit("credit", "acme", 5)).resetMs, Infinity);
  assert.equal((await limiter.usage("credit", "acme"))[0].endMs, Infinity);
  await assert.rejects(limiter.wait("credit", "acme"), /waiting does not help/);
});

test("a grant holds up no check, follows a failover, and its connection ends with the limiter", async (t) => {
  const syncing = await startNode(t, ([name]) => (name === "grant" ? undefined : decision()));
  const other = await startNode(t, () => 1);
  const { limiter, pass } = setUp(t, [syncing, other]);
  watch(limiter.limit("api", "acme"));
  await pass(0);
  assert.equal(syncing.connections, 1);
  const grant = watch(limiter.grant("quota", "acme", 5000, { id: "order-7" }));
  const check = watch(limiter.limit("api", "acme"));
  const closed = watch(limiter.close());
  await pass(1500);
  assertOutcome(check, "ok", 0);
  assert.deepEqual([grant.value, closed.ms, syncing.sockets.size, other.sockets.size], [true, grant.ms, 0, 0]);
});
