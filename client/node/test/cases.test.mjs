// Runs the table of cases that the Python package runs too.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";
import * as stint from "stint";
import { captureLog, fields, FROZEN, newLimiter, startServer } from "./helpers.mjs";

const table = JSON.parse(readFileSync(new URL("../../testdata/cases.json", import.meta.url)));
const server = await startServer();
after(() => server.stop());

class Thrown extends Error {}

function call(limiter, step) {
  const limits = step.limits?.length === 1 ? step.limits[0] : [step.limits?.map(([policy, key, cost]) => ({ policy, key, cost }))];
  const block = async (reservation) => {
    await run(limiter, step.inside ?? []);
    if (step.settle) reservation.settle(step.settle.length === 1 ? step.settle[0] : step.settle);
    if (step.throw) throw new Thrown();
  };
  return {
    limit: () => limiter.limit(...limits),
    peek: () => limiter.peek(limits[0], limits[1], { cost: limits[2] }),
    grant: async () => ({ granted: await limiter.grant(...limits, { id: step.id, ...step.options }) }),
    override: () => limiter.override(...limits, { durationMs: step.duration_ms, note: step.note }),
    block: () => limiter.block(...limits, { durationMs: step.duration_ms, note: step.note }),
    end_override: () => limiter.endOverride(...limits),
    unblock: () => limiter.unblock(...limits),
    overrides: async () => ({ layers: (await limiter.overrides(...limits)).map(({ limit, endsInMs, note }) => [limit, endsInMs, note]) }),
    throttle: () => limiter.throttle(step.key, step.capacity, step.rate),
    usage: async () => (await limiter.usage(step.policy, step.key))[step.ago ?? 0],
    wait: () => limiter.wait(limits[0], limits[1], { cost: limits[2], timeoutMs: step.timeout_ms }),
    reserve: () => limiter.reserve(...limits, block),
    lease: () => limiter.lease(limits[0], limits[1], block),
  }[step.call]();
}

function compare(got, want = {}) {
  for (const [name, value] of Object.entries(want)) {
    if (name === "problem") compare(JSON.parse(got.body), value);
    else if (name === "policies") assert.deepEqual(got.limits.map(({ policy }) => policy), value);
    else if (name === "headers") for (const [header, text] of Object.entries(value)) assert.equal(got.headers[header], text ?? undefined, header);
    else assert.deepEqual(got[name.replace(/_(.)/g, (_, letter) => letter.toUpperCase())], value, name);
  }
}

async function run(limiter, steps) {
  for (const step of steps) {
    if (step.send) {
      const reply = await server.send(...step.send);
      if (step.want) compare(fields(reply), step.want);
    } else if (step.error) await assert.rejects(call(limiter, step), { ...stint, Thrown }[step.error]);
    else compare(await call(limiter, step), step.want);
  }
}

for (const { name, steps } of table.cases) {
  test(name, async (t) => {
    const log = captureLog(t);
    await server.send("DEBUG", "CLOCK", FROZEN.at(-1));
    await server.send("DEBUG RESET");
    await run(newLimiter(t, server.url), steps);
    assert.deepEqual(log, []);
  });
}

test("counters are named as the server names them", async () => {
  const { counterName } = await import(new URL("names.js", import.meta.resolve("stint")));
  for (const [policy, counter] of table.counters) assert.equal(counterName(policy, "k@x"), counter);
});

test("addresses are spelled as the server spells them", () => {
  const more = [
    ["203.0.113.9:4711", "203.0.113.9"],
    ["[2001:db8::1]:4711", "2001:db8::/64"],
    ["::ffff:cb00:7109", "203.0.113.9"],
    ["2002:a00:1::1", "2002:a00:1::/64"],
    ["64:ff9b::10.0.0.1", "64:ff9b::a00:1"],
    ["unknown", "0.0.0.0"],
    [undefined, "0.0.0.0"],
  ];
  for (const [address, key] of [...table.addresses, ...more]) assert.equal(stint.addressKey(address), key);
});
