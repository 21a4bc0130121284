// Leases that a node's failure mode local has granted, in virtual time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { captureLog } from "./helpers.mjs";
import { countCommands, DOWN, sendRequest, setUp, startNode, TICK_MS, watch } from "./scripted.mjs";

const grantLocally = (command) => [200, [], "", 0, [["api", 1, 2, 1, 0, 30_000, "local", command[command.indexOf("ID") + 1]]]];

test("the middleware releases a local lease once, and never renews it", async (t) => {
  const sidecar = await startNode(t, (command) => (command[0] === "check" ? grantLocally(command) : DOWN));
  const { limiter, pass } = setUp(t, [sidecar]);
  const log = captureLog(t);
  const response = sendRequest({ limiter, policy: "api", fail: "closed" });
  await pass(2000);
  assert.equal(response.statusCode, 200);
  assert.equal(sidecar.commands.length, 1);
  response.end();
  await pass(0);
  const [check] = sidecar.commands;
  assert.deepEqual(sidecar.commands.slice(1), [["release", "api:192.0.2.1", check[check.indexOf("ID") + 1]]]);
  const next = watch(limiter.limit("api", "k"));
  await pass(2000);
  assert.deepEqual([next.value.reason, next.ms, sidecar.connections, sidecar.commands.length, log], ["local", 0, 1, 3, []]);
});

for (const [name, check] of Object.entries({
  "a direct call": (limiter) => watch(limiter.lease("api", "192.0.2.1", assert.fail)),
  "the middleware": (limiter) => sendRequest({ limiter, policy: "api", fail: "closed" }),
})) {
  test(`${name} releases the local lease of a request that a known block denies`, async (t) => {
    const sidecar = await startNode(t, () => [429, [], "", -1, [["api", 0, 2, 0, -1, -1, "blocked", null]]]);
    const { limiter, pass } = setUp(t, [sidecar]);
    await limiter.limit("api", "192.0.2.1");
    sidecar.reply = (command) => (command[0] === "check" ? grantLocally(command) : DOWN);
    const outcome = check(limiter);
    await pass(100);
    assert.equal(outcome.statusCode ?? outcome.error.result.status, 429);
    assert.deepEqual(sidecar.commands.slice(2), [["release", "api:192.0.2.1", sidecar.commands[1][5]]]);
  });
}

test("each node of a cluster without a quorum gets the release", async (t) => {
  const reply = (command) => (command[0] === "check" ? [DOWN.message, grantLocally(command)] : DOWN);
  const nodes = [await startNode(t, reply), await startNode(t, reply), await startNode(t, reply)];
  const { limiter, pass } = setUp(t, nodes, { timeoutMs: 1000 });
  captureLog(t);
  const job = watch(limiter.lease("api", "k", () => "done"));
  await pass(2000);
  assert.equal(job.value, "done");
  assert.ok(nodes.every((node) => countCommands(node, "check") > 0));
  for (let i = 0; i < 10; i++) {
    watch(limiter.limit("api", "other"));
    await pass(TICK_MS);
  }
  assert.deepEqual(nodes.map((node) => countCommands(node, "release")), [1, 1, 1]);
});
