// Batch jobs, in virtual time: direct calls without a timeout wait for as long as the server is deciding.
import assert from "node:assert/strict";
import { test } from "node:test";
import { countCommands, decision, DOWN, isOutage, isOverloaded, sendRequest, setUpSlowNode, watch } from "./scripted.mjs";

/** A node needs 7.5 s for the job. */
const JOB = 1500;
const PER_TICK = 20;

const startJob = (call, length = JOB) => Array.from({ length }, (_, i) => watch(call(`k${i}`)));
const hasSucceeded = (call) => "value" in call;

for (const [method, ...more] of [["limit"], ["settle", "id", 1]]) {
  test(`a job of ${method} is decided in full and in order, and the middleware passes it`, async (t) => {
    const { node, limiter, run } = await setUpSlowNode(t, PER_TICK);
    const job = startJob((key) => limiter[method]("api", key, ...more));
    await run(1000);
    const response = sendRequest({ limiter, policy: "api", fail: "closed" });
    await run(1500);
    assert.equal(response.statusCode, 200);
    await run(5500);
    assert.ok(job.every(hasSucceeded));
    assert.deepEqual(node.commands.join().match(/(?<=api.k)\d+/g).map(Number), [...job.keys()]);
  });
}

test("reservations that end together are all settled", async (t) => {
  const { node, limiter, run } = await setUpSlowNode(t, PER_TICK, { maxUnsettled: 1 });
  const work = new Promise((resolve) => setTimeout(resolve, 8000));
  const job = startJob((key) => limiter.reserve("api", key, 2, (reservation) => work.then(() => reservation.settle(1))));
  await run(16_000);
  assert.ok(job.every(hasSucceeded));
  assert.equal(countCommands(node, "settle"), JOB);
});

for (const [fault, begin] of Object.entries({
  "a frozen node": (node) => (node.perTick = 0),
  "a node that has stopped": (node) => node.stop(),
  "a node without a quorum that denies blocked keys": (node) => (node.decide = ([, , key]) => (key.endsWith("0") ? decision("blocked", 0) : DOWN)),
  "a failure mode": (node) => (node.decide = () => decision("open")),
})) {
  test(`${fault} keeps no job waiting`, async (t) => {
    const { node, limiter, run } = await setUpSlowNode(t, 5, { requestIds: false });
    const job = startJob((key) => limiter.limit("api", key));
    await run(6000);
    assert.ok(job.every(({ error }) => !error));
    begin(node);
    await run(5400);
    assert.ok(job.every((call) => hasSucceeded(call) || isOutage(call)));
    assert.ok(isOutage(job.at(-1)));
  });
}

test("a job outlasts a late failover", async (t) => {
  const { node, run, burst } = await setUpSlowNode(t, 10);
  const { decide } = node;
  const job = burst(JOB);
  await run(8000);
  Object.assign(node, { decide: () => DOWN, perTick: Infinity });
  await run(2500);
  Object.assign(node, { decide, perTick: 10 });
  await run(8000);
  assert.ok(job.every(hasSucceeded));
});

test("a lost shard fails only its part of a job", async (t) => {
  const { node, run, burst } = await setUpSlowNode(t, PER_TICK);
  node.decide = ([, , key]) => (key === "lost" ? new Error("CLUSTERDOWN only some keys are affected") : decision());
  const lost = burst(500, "lost");
  const live = burst(100);
  await run(9000);
  assert.deepEqual([lost.every(isOutage), live.every(hasSucceeded)], [true, true]);
});

test("a flood of the middleware is shed, and does not starve a job", async (t) => {
  const { limiter, run, burst } = await setUpSlowNode(t, PER_TICK);
  const responses = Array.from({ length: 1000 }, () => sendRequest({ limiter, policy: "api" }));
  await run(100);
  const job = burst(20);
  await run(2200);
  assert.ok(job.every(hasSucceeded));
  await run(600);
  assert.equal(responses.at(-1).statusCode, 503);
});

test("a caller's own timeout or signal ends its wait behind a job, and close waits for the job", async (t) => {
  const { node, limiter, run, burst } = await setUpSlowNode(t, PER_TICK);
  const controller = new AbortController();
  const { signal } = controller;
  const job = [...burst(JOB), watch(limiter.wait("api", "line"))];
  const behind = watch(limiter.wait("api", "line", { timeoutMs: 1000 }));
  const alone = watch(limiter.wait("api", "other", { timeoutMs: 1000 }));
  const aborted = [limiter.wait("api", "gone", { signal }), limiter.open("api", "gone", 1, { signal }), limiter.reserve("api", "gone", 1, { signal }, assert.fail)].map(watch);
  await run(1000);
  controller.abort();
  const closed = watch(limiter.close());
  await run(7000);
  assert.ok(aborted.every(({ error, ms }) => error === signal.reason && ms <= 1100));
  assert.ok(!node.commands.flat().includes("gone"));
  assert.ok(isOverloaded(behind) && behind.ms <= 5100);
  assert.ok(hasSucceeded(alone) && alone.ms <= 1300); // one pipeline
  assert.ok([...job, closed].every(hasSucceeded));
});
