// What `wait` and `lease` with a timeout have in common, against scripted nodes in virtual time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { AuthError, Denied, InvalidRequest, OutOfMemory, Unavailable, UnknownPolicy } from "stint";
import { captureLog } from "./helpers.mjs";
import { assertOutcome, countCommands, DOWN, setUp, startNode, TICK_MS, watch } from "./scripted.mjs";

const SHARD_DOWN = new Error("CLUSTERDOWN no decision can be made: only some keys are affected: there is no leader");
const LOST = new Error("INDETERMINATE outcome unknown: only some keys are affected: the leader was lost");

/** Returns a node's function that replies to checks and peeks with one row. */
function replyWith(reason, allowed, waitMs = 0, code = undefined) {
  return (command) => {
    const takesLease = command[0] === "check" && command[3] !== "0" && allowed && ["ok", "local"].includes(reason);
    const row = [allowed, 2, 0, waitMs, 600_000, reason, takesLease ? command[5] : null];
    const denial = reason === "closed" ? 503 : 429;
    if (command[0] === "check") return [allowed ? 200 : denial, [], JSON.stringify({ code }), waitMs, [["p", ...row]]];
    return command[0] === "limit" ? row : 1;
  };
}
const ALLOW = replyWith("ok", 1);
const OPEN = replyWith("open", 1);

const OUTAGES = {
  "no leader": () => DOWN,
  silence: () => undefined,
  "a lost shard": () => SHARD_DOWN,
  "lost replies": () => LOST,
  "full memory": (command) => (command[0] === "check" && command[3] !== "0" ? new Error("OOM full") : ALLOW(command)),
  "the failure mode open": OPEN,
  "the failure mode open on a node of several": (command) => [DOWN.message, OPEN(command)],
  "the failure mode closed": replyWith("closed", 0, 1000),
  "the failure mode closed after lost replies": replyWith("closed", 0, 1000, "outcome_unknown"),
};

const CALLS = {
  wait: (limiter, key, timeoutMs) => limiter.wait("p", key, { timeoutMs }).then(() => "ran"),
  lease: (limiter, key, timeoutMs) => limiter.lease("p", key, { timeoutMs }, () => "ran"),
};

for (const [method, call] of Object.entries(CALLS)) {
  async function start(t, reply) {
    const node = await startNode(t, reply);
    const { limiter, pass } = setUp(t, [node]);
    return { node, limiter, pass, log: captureLog(t), join: (timeoutMs, key = "k") => watch(call(limiter, key, timeoutMs)) };
  }

  test(`${method} ends with the error that a node without a quorum has replied, if no node decides in time`, async (t) => {
    const { pass, join } = await start(t, () => [DOWN.message, new Error("ERR unknown policy 'p'")]);
    const waiter = join(1000);
    await pass(1200);
    assertOutcome(waiter, UnknownPolicy, 1000, 1100);
  });

  for (const [outage, reply] of Object.entries(OUTAGES)) {
    test(`${method} outlasts 8 s of ${outage}, and ends with Unavailable at a shorter timeout`, async (t) => {
      const { node, pass, log, join } = await start(t, reply);
      const [short, long, behind, endless] = [6000, 60_000, 7000, Infinity].map((timeoutMs) => join(timeoutMs));
      await pass(8000);
      const want = outage === "full memory" ? OutOfMemory : Unavailable;
      assertOutcome(short, want, 6000, 6100);
      assertOutcome(behind, want, 7000, 7100);
      assert.deepEqual([long, endless], [{}, {}]);
      node.reply = ALLOW;
      await pass(2500);
      assert.deepEqual([long.value, endless.value], ["ran", "ran"]);
      const cancelled = node.commands.filter((command) => command.includes("FORCE")).map((command) => command[6]);
      assert.ok(new Set(cancelled).size <= 1 && log.length <= 1, `${cancelled} ${log}`);
    });
  }

  test(`${method} outlasts a server that has stopped`, async (t) => {
    const { node, pass, join } = await start(t);
    node.stop();
    const waiter = join(60_000);
    await pass(8000);
    await startNode(t, ALLOW, node.port);
    await pass(1000);
    assert.equal(waiter.value, "ran", String(waiter.error));
  });

  test(`${method} ends with the denial if the outage is over`, async (t) => {
    const { node, pass, join } = await start(t, OPEN);
    const waiter = join(3000);
    await pass(1000);
    node.reply = replyWith("quota", 0, 1500);
    await pass(2100);
    assertOutcome(waiter, Denied, 2500, 3000);
  });

  for (const reason of ["local", "exempt", "shadow"]) {
    test(`to ${method}, ${reason} is a real turn`, async (t) => {
      const { pass, join } = await start(t, replyWith(reason, 1));
      const waiter = join(60_000);
      await pass(0);
      assert.equal(waiter.value, "ran");
    });
  }

  test(`${method} with a timeout of 0 follows the failure mode open, even behind waiters`, async (t) => {
    const { pass, join } = await start(t, OPEN);
    const [first, waiter, early] = [0, 60_000, 0].map((timeoutMs) => join(timeoutMs));
    await pass(500);
    const late = join(0);
    await pass(0);
    assert.deepEqual([first.value, early.value, late.value, waiter], ["ran", "ran", "ran", {}]);
  });

  for (const [reply, want] of [["NOPERM no", AuthError], ["ERR unknown policy 'p'", UnknownPolicy], ["ERR invalid key", InvalidRequest]]) {
    test(`${want.name} ends every ${method} of an outage at once`, async (t) => {
      const { node, pass, join } = await start(t, OPEN);
      const waiters = [join(60_000), join(Infinity)];
      await pass(500);
      node.reply = () => new Error(reply);
      await pass(TICK_MS);
      for (const waiter of waiters) assertOutcome(waiter, want, 500, 600);
    });
  }

  test(`close ends a sleeping ${method} at once`, async (t) => {
    const { limiter, pass, join } = await start(t, replyWith("quota", 0, 600_000));
    const waiters = [join(Infinity), join(Infinity)];
    await pass(0);
    watch(limiter.close());
    await pass(0);
    for (const waiter of waiters) assertOutcome(waiter, InvalidRequest, 0);
  });

  for (const [state, reply] of Object.entries({ "full keys": replyWith("quota", 0, 10), "no leader": () => DOWN, "a lost shard": () => SHARD_DOWN, "the failure mode open": OPEN })) {
    test(`${method} on 1,000 keys sends under 1,000 commands a second with ${state}`, async (t) => {
      const { node, pass, join } = await start(t, reply);
      const waiters = Array.from({ length: 1000 }, (_, i) => join(60_000, `k${i}`));
      // A caller's first check is no poll, and neither is the check at the time that its first denial names.
      const firstChecks = method === "wait" && state === "full keys" ? 2000 : 1000;
      await pass(1000);
      const perSecond = [node.commands.splice(0).length - firstChecks];
      for (let second = 1; second < 8; second++) {
        await pass(1000);
        perSecond.push(node.commands.splice(0).length);
      }
      assert.ok(Math.max(...perSecond) < 1000, String(perSecond));
      node.reply = ALLOW;
      await pass(4000);
      assert.ok(waiters.every(({ value }) => value === "ran"));
    });
  }
}

test("a check that a waiter has abandoned in an outage is cancelled", async (t) => {
  const node = await startNode(t, () => LOST);
  const { limiter, pass } = setUp(t, [node]);
  const waiter = watch(limiter.wait("p", "k"));
  await pass(6000);
  const abandoned = node.commands[0][5];
  node.commands = [];
  node.reply = (command) => (command[0] === "limit" ? new Error("ERR this ID was used for a request of another cost") : ALLOW(command));
  await pass(1500);
  assert.equal(waiter.value?.allowed, true);
  assert.equal(countCommands(node, "settle"), 1);
  assert.deepEqual(node.commands.find(([name]) => name === "settle"), ["settle", "p:k", abandoned, "0"]);
});
