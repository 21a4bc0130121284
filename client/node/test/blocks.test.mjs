// Blocks and bans that hold while no node decides, as far as the table in client/testdata/middleware.toml cannot show it.
import assert from "node:assert/strict";
import { after, beforeEach, test } from "node:test";
import { Denied, Unavailable } from "stint";
import { captureLog, newLimiter, startProxy, startServer, until } from "./helpers.mjs";
import { assertOutcome, decision, DOWN, sendRequest, setUp, startNode, watch } from "./scripted.mjs";

const server = await startServer();
after(() => server.stop());
beforeEach(async () => {
  await server.send("DEBUG RESET");
  await server.send("POLICY SET api 20 100/m TIER pro 40 100/m");
  await server.send("POLICY SET strict 1 1/s BAN 1 1m 10m");
  await server.send("POLICY SET jobs concurrency 1 1m");
});

/** Returns a limiter of the real server. After `beginOutage`, its calls fail at once. */
async function start(t) {
  captureLog(t);
  const proxy = await startProxy(t, server.port);
  const limiter = newLimiter(t, proxy.url, { timeoutMs: 2000, flushTimeoutMs: 1 });
  async function beginOutage() {
    proxy.stop();
    await assert.rejects(limiter.limit("api", "anybody"), Unavailable);
  }
  async function request(key, ip) {
    const response = sendRequest({ limiter, policy: "api", key: () => key, fail: "open" }, ip);
    await until(() => response.statusCode);
    return response.statusCode;
  }
  return { limiter, beginOutage, request };
}

const blocked = (waitMs) => [429, [], "", waitMs, [["api", 0, 20, 0, waitMs, waitMs, "blocked"]]];

test("a reset forgets a known ban, but not a known block", async (t) => {
  const { limiter, beginOutage } = await start(t);
  await limiter.block("api", "k");
  await limiter.limit("strict", "k");
  assert.deepEqual([(await limiter.limit("strict", "k")).reason, (await limiter.limit("api", "k")).reason], ["banned", "blocked"]);
  await limiter.reset("strict", "k");
  await limiter.reset("api", "k");
  await beginOutage();
  await assert.rejects(limiter.limit("strict", "k"), Unavailable);
  assert.equal((await limiter.limit("api", "k")).reason, "blocked");
  await assert.rejects(limiter.reset("api", "k"), Unavailable);
});

test("every direct call returns a known denial in an outage, worded as the server words it", async (t) => {
  const { limiter, beginOutage } = await start(t);
  for (const command of ["api k BLOCK", "api timed BLOCK FOR 1h", "jobs k BLOCK", "api lifted BLOCK"]) await server.send(`OVERRIDE SET ${command}`);
  await limiter.limit("strict", "k");
  const subjects = [["api", "k"], ["api", "timed"], ["strict", "k"], ["jobs", "k"]];
  const checkAll = async () => {
    const results = await Promise.all(subjects.map((subject) => limiter.limit(...subject)));
    return results.map(({ status, reason, limit, headers, body }) => {
      const { type, title, detail, "violated-policies": violated } = JSON.parse(body);
      return [status, reason, limit, Math.ceil(headers["retry-after"] / 60), headers["content-type"], type, title, detail, violated];
    });
  };
  const before = await checkAll();
  await limiter.limit("api", "lifted");
  await limiter.unblock("api", "lifted");
  await beginOutage();

  assert.deepEqual(await checkAll(), before);
  assert.equal((await limiter.peek("api@pro", "k")).reason, "blocked");
  const both = await limiter.limit([{ policy: "api", key: "other" }, { policy: "api", key: "k" }]);
  assert.deepEqual([both.retryAfterMs, both.limits.map(({ allowed }) => allowed)], [null, [true, false]]);
  await assert.rejects(limiter.reserve("api", "k", 1, assert.fail), Denied);
  await assert.rejects(limiter.open("api", "k", 1, { id: "attempt" }), Denied);
  await assert.rejects(limiter.wait("api", "k"), Denied);
  await assert.rejects(limiter.lease("jobs", "k", assert.fail), Denied);
  await assert.rejects(limiter.lease("jobs", "k", { timeoutMs: Infinity }, assert.fail), Denied);
  await assert.rejects(limiter.limit("api", "lifted"), Unavailable);
});

test("a blocked /64 holds for its other addresses and keys, but a ban of an address only for that key", async (t) => {
  const { beginOutage, request } = await start(t);
  await server.send("POLICY SET api 1 1/h BAN 1 1m 10m");
  await server.send("OVERRIDE SET api 2001:db8::/64 BLOCK");
  assert.deepEqual([await request(undefined, "2001:db8::1"), await request(undefined, "192.0.2.7"), await request(undefined, "192.0.2.7")], [429, 200, 429]);
  await beginOutage();
  const callers = [[undefined, "2001:db8::2"], ["k", "2001:db8::3"], ["k", "2001:db8:1::1"], [undefined, "192.0.2.7"], ["k", "192.0.2.7"]];
  assert.deepEqual(await Promise.all(callers.map((caller) => request(...caller))), [429, 429, 200, 429, 200]);
});

test("a known block costs one probe, and holds for the same key and address if that probe fails", async (t) => {
  const node = await startNode(t, ([, , key, cost]) => (key === "unlucky" && cost === "0" ? new Error("OOM full") : blocked(-1)));
  const { limiter, pass } = setUp(t, [node], { timeoutMs: 500 });
  captureLog(t);
  const request = async (key, ip) => {
    const response = sendRequest({ limiter, policy: "api", key: () => key, fail: "open" }, ip);
    await pass(600);
    return response.statusCode;
  };
  for (const ip of ["192.0.2.1", "192.0.2.1", "192.0.2.2"]) await request("k", ip);
  assert.deepEqual(node.commands.map((command) => command[3]), ["1", "0", "1", "1"]);
  await request("unlucky", "192.0.2.3");
  node.reply = () => DOWN;
  assert.deepEqual([await request("unlucky", "192.0.2.3"), await request("other", "192.0.2.3")], [429, 200]);
});

for (const [name, reply, afterExpiry] of [["no leader", DOWN, Unavailable], ["full memory", new Error("OOM full")], ["the failure mode open", decision("open"), "open"]]) {
  test(`a block holds through ${name} until it expires`, async (t) => {
    const node = await startNode(t, () => blocked(5000));
    const { limiter, pass } = setUp(t, [node], { timeoutMs: 500 });
    await limiter.limit("api", "k");
    node.reply = () => reply;
    await pass(1000);
    const during = watch(limiter.limit("api", "k"));
    await pass(4000);
    assertOutcome(during, "blocked", 0, 500);
    assert.equal(during.value.retryAfterMs, 4000 - during.ms);
    const later = watch(limiter.limit("api", "k"));
    await pass(600);
    if (afterExpiry) assertOutcome(later, afterExpiry, 0, 500);
    else assert.ok(later.error instanceof Unavailable);
  });
}

test("the middleware cancels a blocked caller's lost check, because the block may have been lifted", async (t) => {
  const node = await startNode(t, () => blocked(-1));
  const { limiter, pass } = setUp(t, [node], { timeoutMs: 500 });
  sendRequest({ limiter, policy: "api", fail: "open" });
  await pass(100);
  node.reply = () => undefined;
  const response = sendRequest({ limiter, policy: "api", fail: "open" });
  await pass(3000);
  assert.equal(response.statusCode, 429);
  assert.ok(node.commands.some((command) => command.includes("FORCE")), JSON.stringify(node.commands));
});

test("a block outranks another limit's failure mode closed", async (t) => {
  const node = await startNode(t, () => blocked(500));
  const { limiter } = setUp(t, [node]);
  await limiter.limit("api", "k");
  node.reply = () => [503, [], "{}", 1000, [["api", 1, 20, 0, 0, 0, "open"], ["login", 0, 5, 0, 1000, 1000, "closed"]]];
  const { status, reason, retryAfterMs } = await limiter.limit([{ policy: "api", key: "k" }, { policy: "login", key: "k" }]);
  assert.deepEqual([status, reason, retryAfterMs], [429, "blocked", 500]);
});

test("the cache is bounded, and a blocked network evicts no key", async () => {
  const { BlockCache } = await import(new URL("calls/blocks.js", import.meta.resolve("stint")));
  const { parseCheck } = await import(new URL("result.js", import.meta.resolve("stint")));
  const cache = new BlockCache();
  const review = (key, outcome) => cache.review([{ policy: "api", key, cost: 1 }], outcome);
  const keys = ["k".repeat(4000), ...Array.from({ length: 16_385 }, (_, i) => `10.0.${i >> 8}.${i & 255}`)];
  for (const key of keys) review(key, parseCheck(blocked(-1)));
  assert.deepEqual(keys.slice(0, 3).map((key) => review(key, new Unavailable())?.reason), ["blocked", undefined, "blocked"]);
});
