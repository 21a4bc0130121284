// An application of the Node package of 0.5. It must run unchanged with every later package and server.
//
// Its argument is the address of a server with the policies of runPlansProgram, whose clock stands at 2020-06-15 12:00 UTC.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { header, Limiter } from "stint";
import { rateLimit } from "stint/express";

const timeoutMs = 60_000; // for a busy machine
const unsettled = [];
const onUnsettled = (record) => unsettled.push(record);
const limiter = new Limiter(`redis://${process.argv[2]}`, { timeoutMs, onUnsettled, maxUnsettled: 10, flushTimeoutMs: timeoutMs });

const describe = (result) => [result.reason, result.limit, result.remaining];

async function checkTiersAndGrants() {
  assert.deepEqual(describe(await limiter.limit("quota@pro", "acme", 3000)), ["ok", 5000, 2000]);
  assert.deepEqual(describe(await limiter.limit("quota", "acme")), ["quota", 1000, -2000]);
  assert.equal(await limiter.grant("quota@pro", "acme", 500, { id: "order-7" }), true);
  assert.equal(await limiter.grant("quota", "acme", 500, { id: "order-7" }), false);
  assert.deepEqual(describe(await limiter.peek("quota@pro", "acme", { cost: 5 })), ["ok", 5500, 2500]);
}

async function checkLifetimeQuota() {
  assert.equal(await limiter.grant("credits", "acme", 50, { id: "order-8" }), true);
  assert.equal((await limiter.limit("credits", "acme", 20)).resetMs, Infinity);
  const denied = await limiter.limit("credits", "acme", 31);
  assert.deepEqual([denied.status, denied.retryAfterMs], [429, null]);
  const [usage] = await limiter.usage("credits", "acme");
  assert.deepEqual([usage.period, usage.endMs, usage.used], ["lifetime", Infinity, 20]);
}

async function checkLayers() {
  await limiter.override("quota", "layered", "3000 month", { note: "contract" });
  await limiter.block("quota", "layered", { note: "fraud" });
  await limiter.override("quota", "layered", "x2", { durationMs: 3_600_000 });
  const layers = (await limiter.overrides("quota", "layered")).map((layer) => [layer.limit, layer.endsInMs, layer.note]);
  assert.deepEqual(layers, [["BLOCK", null, "fraud"], ["x2", 3_600_000, ""], ["3000 month", null, "contract"]]);
  assert.equal((await limiter.limit("quota@pro", "layered")).reason, "blocked");
  await limiter.unblock("quota", "layered");
  assert.deepEqual(describe(await limiter.limit("quota@pro", "layered")), ["ok", 6000, 5999]);
  await limiter.endOverride("quota", "layered");
  assert.deepEqual(describe(await limiter.limit("quota@pro", "layered")), ["ok", 5000, 4998]);
}

async function checkReservations() {
  async function* produce() {
    yield* ["abc", "de"];
  }
  const streamed = await limiter.open("quota@pro", "reserved", 1100);
  const chunks = [];
  for await (const chunk of streamed.meter(produce(), (text) => text.length, { base: 105 })) chunks.push(chunk);
  assert.deepEqual(chunks, ["abc", "de"]);

  const cancelled = await limiter.open("quota@pro", "reserved", 1100);
  await cancelled.cancel();
  await limiter.reserve("quota@pro", "reserved", 1100, { id: "attempt-1" }, async (named) => {
    assert.equal(await limiter.settle("quota@pro", "reserved", "attempt-1", 40), true);
    named.settle({ quota: 40 });
  });
}

async function checkMiddleware() {
  const limit = rateLimit({ limiter, policy: () => "web@pro", key: header("X-User") });
  const server = createServer((req, res) => limit(req, res, () => res.end())).listen(0, "127.0.0.1");
  await once(server, "listening");
  async function get(key) {
    const response = await fetch(`http://127.0.0.1:${server.address().port}/`, { headers: { "X-User": key } });
    await response.text();
    return response.status;
  }
  assert.deepEqual([await get("a"), await get("a"), await get("a"), await get("b")], [200, 200, 429, 200]);
  await limiter.block("web", "127.0.0.0/24");
  assert.equal(await get("c"), 429); // the block of an address covers any key
  server.close();
}

await checkTiersAndGrants();
await checkLifetimeQuota();
await checkLayers();
await checkReservations();
await checkMiddleware();
await limiter.close();
assert.deepEqual(unsettled, []);
