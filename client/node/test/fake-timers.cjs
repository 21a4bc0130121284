// The application of fake-timers.test.mjs. It makes every kind of call under a test runner's fake timers.
const assert = require("node:assert/strict");
const http = require("node:http");
const { Readable } = require("node:stream");
const { mock } = require("node:test");

const [runner, when, url] = process.argv.slice(2);
const key = `${runner}-${when}`;
const real = { setImmediate };
const HOUR = 3_600_000;

/** Installs fake timers, and returns the function that advances them. */
function install() {
  if (runner === "node") {
    mock.timers.enable();
    return (ms) => mock.timers.tick(ms);
  }
  const sinon = require("@sinonjs/fake-timers");
  // Vitest's default.
  const clock = sinon.install({ toNotFake: ["nextTick", "queueMicrotask"] });
  if (runner === "jest") {
    // Jest gives modules a process object of their own, so its fake nextTick reaches them but not Node's internals.
    globalThis.process = Object.create(process, { nextTick: { value: () => {} } });
    globalThis.queueMicrotask = () => {};
  }
  return (ms) => clock.tick(ms);
}

const express = require("express");
let jump = when === "before" ? install() : undefined;
const { Limiter } = require("stint");
const { rateLimit } = require("stint/express");
jump ??= install();

/** Jumps in each turn of the event loop until the call has ended. */
async function jumpDuring(call) {
  let ended = false;
  const again = () => ended || (jump(HOUR), real.setImmediate(again));
  again();
  return call.finally(() => (ended = true));
}

async function callAll(limiter, run) {
  assert.equal((await run(limiter.limit("api", key))).allowed, true);
  jump(HOUR);
  await run(Promise.all([1, 2].map(() => limiter.wait("mail", key, { timeoutMs: 5000 })))); // the second has a delay
  await run(limiter.reserve("tokens", key, 500, (r) => r.settle(7)));
  const meter = (await run(limiter.open("tokens", key, 500))).meter(Readable.from([1, 2]), (cost) => cost);
  while (!(await run(meter.next())).done) jump(HOUR);
  await run(limiter.lease("jobs", key, () => limiter.peek("jobs", key)));

  const server = express().use(rateLimit({ limiter, policy: "jobs", key: () => key, onError: console.error })).use((_, res) => res.end()).listen(0, "127.0.0.1");
  await new Promise((resolve) => server.on("listening", resolve));
  const response = await run(new Promise((resolve) => http.get({ host: "127.0.0.1", port: server.address().port, agent: false }, resolve)));
  assert.equal(response.resume().statusCode, 200);
  await new Promise((resolve) => server.close(resolve));
  await run(limiter.close());
}

callAll(new Limiter(url), (call) => call)
  .then(() => callAll(new Limiter(url, { requestIds: false }), jumpDuring))
  .then(() => console.log("done"));
