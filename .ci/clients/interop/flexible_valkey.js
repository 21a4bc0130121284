// Tests RateLimiterValkey, whose script calls server.call. The package of rate-limiter-flexible has no tests,
// so .ci/interop copies this file into it.

const assert = require("node:assert/strict");
const { randomUUID } = require("node:crypto");
const { after, test } = require("node:test");
const Valkey = require("iovalkey");
const { RateLimiterRes, RateLimiterValkey } = require("./index.js");

const storeClient = new Valkey(Number(process.env.REDIS_PORT), process.env.REDIS_HOST);
const limiter = new RateLimiterValkey({ storeClient, points: 5, duration: 3600, keyPrefix: randomUUID() });
after(() => storeClient.disconnect());

// The library rejects the promise both for a denial and for an error.
async function isAllowed(key) {
  try {
    await limiter.consume(key);
    return true;
  } catch (reason) {
    if (reason instanceof RateLimiterRes) return false;
    throw reason;
  }
}

test("5 of 20 concurrent requests pass", async () => {
  const allowed = await Promise.all(Array.from({ length: 20 }, () => isAllowed("burst")));
  assert.equal(allowed.filter(Boolean).length, 5);
});

test("penalties and rewards count", async () => {
  await limiter.penalty("points", 4);
  await limiter.reward("points", 1);
  const state = await limiter.get("points");
  assert.equal(state.remainingPoints, 2);
  assert.ok(state.msBeforeNext > 0 && state.msBeforeNext <= 3_600_000);
});

test("a block denies until the key is deleted", async () => {
  await limiter.block("blocked", 3600);
  assert.equal(await isAllowed("blocked"), false);
  await limiter.delete("blocked");
  assert.equal(await isAllowed("blocked"), true);
});
