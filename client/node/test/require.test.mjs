import assert from "node:assert/strict";
import { after, test } from "node:test";
import { AuthError, InvalidRequest } from "stint";
import { rateLimit } from "stint/express";
import { captureLog, newLimiter, startServer } from "./helpers.mjs";
import { assertOutcome, decision, DOWN, sendRequest, setUp, startNode, watch } from "./scripted.mjs";

const WARNING = "stint: starting without stint, so these policies are not verified";

const server = await startServer();
after(() => server.stop());
await server.send("POLICY SET api calendar-window 20 day");
await server.send("POLICY SET jobs concurrency 1 1m");

for (const requestIds of [true, false]) {
  test(`require charges nothing and takes no lease, with requestIds: ${requestIds}`, async (t) => {
    const limiter = newLimiter(t, server.url, { requestIds });
    await limiter.require("api", "jobs", "token-bucket:5:5/s");
    assert.equal(await server.used("api:stint-require"), 0);
    await limiter.lease("jobs", "stint-require", () => {});
  });
}

test("require names an unknown policy, and wants names", async (t) => {
  const limiter = newLimiter(t, server.url);
  await assert.rejects(limiter.require("api", "lgoin"), { name: "UnknownPolicy", message: /lgoin/ });
  await assert.rejects(limiter.require(), InvalidRequest);
  await assert.rejects(limiter.require(["api"]), InvalidRequest);
});

test("require learns every mode that it can, and a missing right outranks an outage", async (t) => {
  const replies = {
    lost: new Error("INDETERMINATE only some keys are affected"),
    secret: new Error("NOPERM no"),
    "login@pro": [429, [], "", -1, [["login", 0, 0, 0, -1, 0, "quota"]], ["closed"]],
    api: [...decision(), ["open"]],
  };
  const node = await startNode(t);
  node.probe = ([, policy]) => replies[policy];
  const { limiter, pass } = setUp(t, [node], { timeoutMs: 1000 });
  const log = captureLog(t);
  const call = watch(limiter.require(...Object.keys(replies)));
  await pass(1500);
  assertOutcome(call, AuthError, 1000, 1500);
  assert.match(call.error.message, /"secret".*NOPERM/);
  assert.deepEqual(node.commands, []);
  assert.deepEqual(log, []);

  node.reply = node.probe = () => DOWN;
  const responses = ["login", "api"].map((policy) => sendRequest({ limiter, policy }));
  await pass(1100);
  assert.deepEqual(responses.map(({ statusCode }) => statusCode), [503, 200]);
});

test("to require, a failure mode's answer is an outage that still shows the mode", async (t) => {
  const node = await startNode(t);
  node.probe = () => [...decision("local"), ["local"]];
  const { limiter, pass } = setUp(t, [node], { timeoutMs: 1000 });
  const log = captureLog(t);
  await limiter.require("api");
  assert.equal(log.length, 1);
  node.reply = node.probe = () => DOWN;
  const response = sendRequest({ limiter, policy: "api" });
  await pass(1100);
  assert.equal(response.statusCode, 503);
});

for (const [fault, reply] of [["no leader", DOWN], ["full memory", new Error("OOM no room")], ["silence", undefined]]) {
  test(`with ${fault}, require warns once and returns, and the modes are learned afterwards`, async (t) => {
    const node = await startNode(t);
    node.probe = () => reply;
    const { limiter, pass } = setUp(t, [node], { timeoutMs: 1000 });
    const log = captureLog(t);
    const required = limiter.require("api", "login");
    await pass(1500);
    await required;
    assert.equal(log.length, 1);
    assert.ok(log[0].startsWith(`${WARNING} (api, login): `), log[0]);

    const options = { limiter, policy: () => "login" }; // only require has named the policy
    rateLimit(options);
    await pass(3000);
    node.probe = () => [...decision(), ["closed"]];
    await pass(5000);
    node.reply = node.probe = () => DOWN;
    const response = sendRequest(options);
    await pass(1500);
    assert.equal(response.statusCode, 503);
  });
}

test("a closed limiter is no outage to require", async (t) => {
  const node = await startNode(t);
  node.probe = () => DOWN;
  const { limiter, pass } = setUp(t, [node], { timeoutMs: 1000 });
  const log = captureLog(t);
  const interrupted = assert.rejects(limiter.require("api"), InvalidRequest);
  const closed = limiter.close();
  await pass(1500);
  await Promise.all([interrupted, closed]);
  await assert.rejects(limiter.require("api"), InvalidRequest);
  assert.deepEqual(log, []);
});
