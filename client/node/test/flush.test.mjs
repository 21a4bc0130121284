// `flush`, against scripted nodes in virtual time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Unavailable } from "stint";
import { captureLog } from "./helpers.mjs";
import { countCommands, decision, setUp, setUpSlowNode, startNode, watch } from "./scripted.mjs";

const FULL = new Error("OOM full");
const SHARD_DOWN = new Error("CLUSTERDOWN only some keys are affected: shard 2 is down");

async function start(t, options) {
  const replies = { check: decision(), settle: 1 };
  const node = await startNode(t, ([name]) => replies[name]);
  const unsettled = [];
  const { limiter, pass } = setUp(t, [node], { onUnsettled: (record) => unsettled.push(record), ...options });
  captureLog(t);
  const bill = () => watch(limiter.reserve("p", "k", 500, (r) => r.settle(70)));
  return { node, replies, limiter, pass, bill, unsettled };
}

const AT_ONCE = { value: undefined, ms: 0 };

test("a flush with nothing queued returns at once, without a connection", async (t) => {
  const { node, limiter, pass } = await start(t);
  const flush = watch(limiter.flush());
  await pass(0);
  assert.deepEqual([flush, node.connections], [AT_ONCE, 0]);
});

for (const [name, reply] of [["the backlog", FULL], ["a lost shard", SHARD_DOWN]]) {
  test(`a flush skips the backoff of ${name}`, async (t) => {
    const { replies, limiter, pass, bill } = await start(t);
    replies.settle = reply;
    bill();
    await pass(4000);
    replies.settle = 1;
    const flush = watch(limiter.flush());
    await pass(0);
    t.mock.timers.tick(0);
    await pass(0);
    assert.deepEqual(flush, AT_ONCE);
  });
}

test("a flush redials a node that was down at once", async (t) => {
  const { node, limiter, pass } = await start(t);
  const opening = watch(limiter.open("p", "k", 500));
  await pass(0);
  node.stop();
  void opening.value.settle(70);
  await pass(8000);
  const restarted = await startNode(t, () => 1, node.port);
  const flush = watch(limiter.flush());
  for (let i = 0; i < 3; i++) {
    await pass(0);
    t.mock.timers.tick(0);
  }
  await pass(0);
  assert.deepEqual([flush, restarted.commands], [AT_ONCE, [["settle", "p:k", opening.value.id, "70"]]]);
});

test("a flush that times out gives nothing up", async (t) => {
  const { replies, limiter, pass, bill, unsettled, node } = await start(t, { flushTimeoutMs: 2000 });
  replies.settle = FULL;
  bill();
  await pass(100);
  const flush = watch(limiter.flush());
  await pass(3000);
  assert.ok(flush.error instanceof Unavailable);
  assert.deepEqual([flush.ms, flush.error.message], [2000, "the flush has timed out after 2000 ms, and final costs stay queued (1): OOM full"]);

  replies.settle = 1;
  node.commands.length = 0;
  await pass(2000);
  assert.deepEqual([countCommands(node, "settle"), unsettled], [1, []]);
});

test("a flush waits for a settlement in flight, but not for later ones", async (t) => {
  const { node, limiter, run } = await setUpSlowNode(t, 2);
  const bills = [];
  const bill = () => bills.push(watch(limiter.reserve("p", "k", 500, (r) => r.settle(70))));
  await run(500, bill);
  const sent = countCommands(node, "settle");
  const countApplied = () => bills.filter((each) => "value" in each).length;
  assert.ok(countApplied() < sent);
  const flush = watch(limiter.flush().then(countApplied));
  await run(2000, bill);
  assert.ok(flush.value >= sent && flush.ms <= 300, JSON.stringify(flush));
});

test("a flush leaves a stream open", async (t) => {
  const { node, limiter, pass } = await start(t);
  const opening = watch(limiter.open("p", "k", 500));
  await pass(0);
  const meter = opening.value.meter([3, 4], (cost) => cost);
  meter.next();
  await limiter.flush();
  assert.deepEqual([...meter], [4]);
  await limiter.flush();
  assert.deepEqual(node.commands.filter((command) => command[0] === "settle" && command.at(-1) !== "REPORT").map((command) => command[3]), ["7"]);
});
