// An application of the Node package of 0.6. It must run unchanged with every later package and server.
//
// Its argument is the address of a server with the policies of runPrepaidProgram, whose clock stands at 2020-06-15 12:00 UTC.
import assert from "node:assert/strict";
import { InvalidRequest, Limiter, UnknownPolicy } from "stint";

const timeoutMs = 60_000; // for a busy machine
const limiter = new Limiter(`redis://${process.argv[2]}`, { timeoutMs });

const describeUsage = (periods) => periods.map((p) => [p.granted, p.overage, p.settled, p.kept]);

async function checkRequire() {
  await limiter.require("seats", "wallet");
  await assert.rejects(limiter.require("seats", "misspelt"), UnknownPolicy);
}

async function checkKeptGrants() {
  assert.equal(await limiter.grant("seats", "acme", 500, { id: "order-1" }), true);
  assert.equal(await limiter.grant("seats", "acme", 200, { id: "order-2", keep: true }), true);
  assert.equal(await limiter.grant("seats", "acme", 200, { id: "order-2", keep: true }), false);
  await assert.rejects(limiter.grant("seats", "acme", 500, { id: "order-1", keep: true }), InvalidRequest);
  assert.equal((await limiter.limit("seats", "acme", 1550)).remaining, 150);
  assert.deepEqual(describeUsage(await limiter.usage("seats", "acme")), [[700, 550, undefined, 150]]);
}

async function checkBillingDays() {
  await limiter.override("seats", "anniversary", "day 20");
  assert.equal((await limiter.usage("seats", "anniversary"))[0].period, "2020-05-20");
  await limiter.override("seats", "anniversary", "3000 month day 10 tz Europe/Berlin");
}

async function checkPrepaidBalance() {
  const denied = await limiter.limit("wallet", "acme");
  assert.deepEqual([denied.status, denied.retryAfterMs], [429, null]);
  assert.equal(await limiter.grant("wallet", "acme", 100, { id: "order-3", keep: true }), true);
  assert.equal((await limiter.limit("wallet", "acme", 5)).remaining, 95);

  // A metered body, as in the recipe for Next.js.
  const reservation = await limiter.open("wallet", "acme", 80);
  const response = new Response(reservation.meter(new Response("abcde").body, (bytes) => bytes.length, { base: 25 }));
  assert.equal(await response.text(), "abcde");
  assert.deepEqual(describeUsage(await limiter.usage("wallet", "acme")), [[100, 35, 30, 65]]);
}

await checkRequire();
await checkKeptGrants();
await checkBillingDays();
await checkPrepaidBalance();
await limiter.close();
