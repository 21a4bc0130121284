// The option `refund`, as far as the table in client/testdata/middleware.toml cannot show it.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import http from "node:http";
import http2 from "node:http2";
import net from "node:net";
import { Readable, Writable } from "node:stream";
import { text } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";
import { after, beforeEach, test } from "node:test";
import { promisify } from "node:util";
import express from "express";
import Fastify from "fastify";
import { rateLimit } from "stint/express";
import { rateLimit as plugin, rateLimitHook } from "stint/fastify";
import { captureLog, newLimiter, startProxy, startServer, until } from "./helpers.mjs";
import { countCommands, decision, DOWN, setUp, setUpSlowNode, startNode, watch } from "./scripted.mjs";

const KEY = "api:127.0.0.1";
const REFUNDED = [1, 20, 20, 0, 0];
const always = () => true;
const isServerError = (status) => status >= 500;

const server = await startServer();
after(() => server.stop());
beforeEach(async () => {
  await server.send("DEBUG RESET");
  await server.send("POLICY SET api calendar-window 100 month");
  await server.send("POLICY SET jobs concurrency 1 1m");
});

async function serve(t, httpServer) {
  await once(httpServer.listen(0, "127.0.0.1"), "listening");
  t.after(() => httpServer.close().closeAllConnections());
  const open = (options) => http.request({ host: "127.0.0.1", port: httpServer.address().port, agent: false, ...options }).on("error", () => {});
  const send = async (options) => {
    const [response] = await once(open(options).end(), "response");
    await text(response);
    return response.statusCode;
  };
  return { open, send };
}

/** Returns a request and its response, without a connection. */
function makeExchange() {
  const socket = Object.defineProperty(new net.Socket(), "remoteAddress", { value: "127.0.0.1" });
  const req = Object.assign(new http.IncomingMessage(socket), { method: "GET" });
  return { req, res: new http.ServerResponse(req) };
}

/** Resolves to the response once the middleware has let the request pass. */
function admit(middleware, { req, res } = makeExchange()) {
  return new Promise((resolve, reject) => middleware(req, res, (error) => (error ? reject(error) : resolve(res))));
}

/** Returns what a key has used, once the limiter has sent its refunds. */
async function usedAtLast(limiter, key = KEY) {
  await limiter.close();
  return server.used(key);
}

// Each form makes a server for a handler that gets Node's response, and that returns a status or throws.
const forms = {
  Express(options, handle) {
    const app = express().set("env", "test");
    app.use(rateLimit(options), (req, res, next) => void handle(res).then((status) => res.sendStatus(status), next));
    return http.createServer(app);
  },
  "plain http"(options, handle) {
    const limited = rateLimit(options);
    const respond = async (res) => res.writeHead(await handle(res).catch((error) => error.status ?? 500)).end();
    return http.createServer((req, res) => limited(req, res, () => respond(res)));
  },
  "Fastify's plugin": (options, handle) => buildFastify(options, {}, handle),
  "Fastify's plugin in preValidation": (options, handle) => buildFastify({ ...options, hook: "preValidation" }, {}, handle),
  "Fastify's plugin in preHandler": (options, handle) => buildFastify({ ...options, hook: "preHandler" }, {}, handle),
  "Fastify's hook": (options, handle) => buildFastify(undefined, { onRequest: rateLimitHook(options) }, handle),
};

async function buildFastify(options, hooks, handle, settings) {
  const app = Fastify(settings);
  if (options) await app.register(plugin, options);
  app.all("/", hooks, async (request, reply) => reply.code(await handle(reply.raw)).send());
  await app.ready();
  return app.server;
}

for (const [name, build] of Object.entries(forms)) {
  const start = async (t, options, handle) => {
    const limiter = newLimiter(t, server.url);
    return { limiter, ...(await serve(t, await build({ limiter, policy: "api", ...options }, handle))) };
  };

  test(`${name} refunds by the status that is sent, also after an exception`, async (t) => {
    const outcomes = [200, 503, new Error("oops"), Object.assign(new Error("who"), { status: 401 })];
    const seen = [];
    const refund = (...args) => {
      seen.push(args);
      return isServerError(args[0]);
    };
    const { limiter, send } = await start(t, { refund, cost: 3 }, async () => {
      const outcome = outcomes.shift();
      if (outcome instanceof Error) throw outcome;
      return outcome;
    });
    for (const status of [200, 503, 500, 401]) assert.equal(await send(), status);
    assert.equal(await usedAtLast(limiter), 6);
    assert.deepEqual(seen, [[200], [503], [500], [401]]);
  });

  test(`${name} goes by the handler's status after a hang-up`, async (t) => {
    const seen = [];
    const refund = (status) => seen.push(status) && isServerError(status);
    const { limiter, open } = await start(t, { refund }, async (res) => {
      request.destroy();
      await once(res, "close");
      if (seen.length === 0) return 499;
      throw new Error("oops");
    });
    let request = open().end();
    await until(() => seen.length === 1);
    request = open().end();
    await until(() => seen.length === 2);
    assert.deepEqual(seen, [499, 500]);
    assert.equal(await usedAtLast(limiter), 1);
  });

  test(`${name} rejects a refund that is not a function`, async (t) => {
    await assert.rejects(start(t, { refund: [500] }), /refund must be of type function/);
  });
}

test("a hang-up without a status is not refunded", async (t) => {
  const limiter = newLimiter(t, server.url);
  let response;
  const app = express().use(rateLimit({ limiter, policy: "api", refund: always }));
  app.use((req, res) => {
    pipeline(new Readable({ read() {} }), res).catch(() => (response = res));
    request.destroy();
  });
  const request = (await serve(t, http.createServer(app))).open({ method: "POST" });
  request.write("part");
  await until(() => response);
  assert.equal(await usedAtLast(limiter), 1);
});

test("in HTTP/2, a status counts even if the caller has reset the stream", async (t) => {
  const limiter = newLimiter(t, server.url);
  let reset;
  const handle = async (res) => {
    if (!reset) return 500;
    reset();
    await once(res, "close");
    reset = undefined;
    return 500;
  };
  const httpServer = await buildFastify({ limiter, policy: "api", refund: always }, {}, handle, { http2: true });
  await once(httpServer.listen(0, "127.0.0.1"), "listening");
  const session = http2.connect(`http://127.0.0.1:${httpServer.address().port}`);
  t.after(() => httpServer.close());
  t.after(() => session.destroy());
  for (const method of ["GET", "HEAD"]) await once(session.request({ ":method": method }).resume(), "close");
  const stream = session.request();
  reset = () => stream.close(http2.constants.NGHTTP2_CANCEL);
  await until(async () => !reset && (await server.used(KEY)) === 0);
});

test("a pipeline that fails before the response counts as 500", async (t) => {
  const limiter = newLimiter(t, server.url);
  const fail = (chunk, encoding, done) => done(new Error("oops"));
  const app = express().use(rateLimit({ limiter, policy: "api", refund: isServerError }));
  app.get("/", (req, res) => pipeline(new Readable().destroy(new Error("oops")), res).catch(() => {}));
  app.post("/", (req, res) => pipeline(req, new Writable({ write: fail })).catch(() => res.sendStatus(500)));
  const { open, send } = await serve(t, http.createServer(app));
  await assert.rejects(send(), { code: "ECONNRESET" });
  const upload = open({ method: "POST" });
  upload.write("part");
  await once(upload, "response");
  assert.equal(await usedAtLast(limiter), 0);
});

for (const status of [101, 401]) {
  test(`a WebSocket handshake that gets ${status} is not refunded`, async (t) => {
    const limiter = newLimiter(t, server.url);
    const headers = { connection: "Upgrade", upgrade: "websocket" };
    const app = express().use(rateLimit({ limiter, policy: "api", refund: always }), (req, res) => res.writeHead(status, headers).end());
    const httpServer = http.createServer(app).on("upgrade", (req, socket) => {
      const res = new http.ServerResponse(req);
      res.assignSocket(socket.on("error", () => {}));
      app(req, res.on("finish", () => socket.destroySoon()));
    });
    await once((await serve(t, httpServer)).open({ headers }).end(), "close");
    assert.equal(await usedAtLast(limiter), 1);
  });
}

test("an async function is awaited, by close but not by the response", async (t) => {
  const limiter = newLimiter(t, server.url);
  const choices = [];
  const app = express().use(rateLimit({ limiter, policy: "api", refund: () => new Promise((resolve) => choices.push(resolve)) }));
  const { send } = await serve(t, http.createServer(app));
  for (let i = 0; i < 3; i++) await send();
  const used = usedAtLast(limiter);
  assert.equal(await server.used(KEY), 3);
  for (const choice of [false, true, false]) choices.shift()(choice);
  assert.equal(await used, 2);
});

test("a function that throws or rejects is logged, and its layer's cost stays charged", async (t) => {
  const log = captureLog(t);
  const limiter = newLimiter(t, server.url);
  const outer = rateLimit({ limiter, policy: "api", cost: 5, refund: always });
  for (const refund of [() => assert.fail("oops"), async () => assert.fail("oops")]) {
    const app = express().use(outer, rateLimit({ limiter, policy: "api", cost: 2, refund }));
    assert.equal(await (await serve(t, http.createServer(app))).send(), 404);
  }
  assert.equal(await usedAtLast(limiter), 4);
  assert.equal(log.length, 2);
  for (const line of log) assert.match(line, /the function refund has failed.*oops/);
});

test("a tier, an inline limit and a check without an ID are refunded, and a lease is not", async (t) => {
  const log = captureLog(t);
  await server.send("POLICY SET api calendar-window 100 month TIER pro 200 month");
  const limiter = newLimiter(t, server.url, { requestIds: false });
  const inline = "calendar-window:1:month";
  const res = await admit(rateLimit({ limiter, limits: [{ policy: "api@pro" }, { policy: inline }, { policy: "jobs" }], refund: always }));
  assert.equal((await limiter.peek(inline, "127.0.0.1")).allowed, false);
  res.writeHead(500);
  await until(async () => (await limiter.peek(inline, "127.0.0.1")).allowed);
  assert.deepEqual([await server.used(KEY), await server.used("jobs:127.0.0.1"), log], [0, 1, []]);
  res.end().emit("finish");
  await until(async () => (await server.used("jobs:127.0.0.1")) === 0);
});

for (const [when, respondsEarly] of [["after the refund", true], ["while the response begins", false]]) {
  test(`a layer without the option that checks ${when} keeps its cost`, async (t) => {
    const limiter = newLimiter(t, server.url);
    const exchange = makeExchange();
    const res = await admit(rateLimit({ limiter, policy: "api", cost: 2, refund: always }), exchange);
    if (respondsEarly) {
      res.writeHead(503);
      await until(async () => (await server.used(KEY)) === 0);
    }
    const admitted = admit(rateLimit({ limiter, policy: "api", cost: 3 }), exchange);
    if (!respondsEarly) res.writeHead(503);
    await admitted;
    assert.equal(await usedAtLast(limiter), 3);
  });
}

test("the function gets the status that an outer layer has put in place of the handler's", async (t) => {
  const limiter = newLimiter(t, server.url);
  const seen = [];
  const options = { limiter, policy: "api", refund: (status) => seen.push(status) && isServerError(status) };
  const rejectPassword = () => Promise.reject(new Error("wrong password"));
  const withHandler = express().use(express().use(rateLimit(options), rejectPassword), (error, req, res, next) => (res.headersSent ? next(error) : res.sendStatus(401)));
  const replaceStatus = (req, res, next) => {
    res.writeHead = res.writeHead.bind(res, 401, "Unauthorized");
    next();
  };
  const withWrapper = express().set("env", "test").use(replaceStatus, rateLimit(options), rejectPassword);
  const withHook = await buildFastify(options, { onSend: async (_, reply) => void reply.code(401) }, rejectPassword);
  for (const httpServer of [http.createServer(withHandler), http.createServer(withWrapper), withHook]) {
    assert.equal(await (await serve(t, httpServer)).send(), 401);
  }
  assert.equal(await usedAtLast(limiter), 3);
  assert.deepEqual(seen, [401, 401, 401]);
});

test("a layer of another limiter keeps only its own charge", async (t) => {
  const limiter = newLimiter(t, server.url);
  const exchange = makeExchange();
  await admit(rateLimit({ limiter, policy: "api", cost: 5, refund: always }), exchange);
  await admit(rateLimit({ limiter: newLimiter(t, server.url), policy: "api", cost: 4 }), exchange);
  await admit(rateLimit({ limiter, policy: "api", cost: 2 }), exchange);
  exchange.res.writeHead(500);
  assert.equal(await usedAtLast(limiter), 6);
});

test("a check whose reply was lost is refunded once", async (t) => {
  const proxy = await startProxy(t, server.port);
  const limiter = newLimiter(t, proxy.url);
  await limiter.limit("api", "127.0.0.1", 5);
  proxy.loseReply("check");
  (await admit(rateLimit({ limiter, policy: "api", refund: always }))).writeHead(500);
  assert.equal(await usedAtLast(limiter), 5);
});

test("a refund whose reply was lost counts once", async (t) => {
  const log = captureLog(t);
  const proxy = await startProxy(t, server.port);
  const limiter = newLimiter(t, proxy.url);
  await limiter.limit("api", "127.0.0.1", 5);
  const res = await admit(rateLimit({ limiter, policy: "api", refund: always }));
  proxy.loseReply("refund");
  res.writeHead(500);
  assert.deepEqual([await usedAtLast(limiter), log], [5, []]);
});

/** Returns a node that replies to each REFUND with `node.refund`, and a function that has a request of cost 3 refunded. */
async function setUpRefunds(t, refund, options) {
  const node = await startNode(t, (command, socket) => (command[0] === "refund" ? node.refund(command, socket) : decision()));
  node.refund = refund;
  const unsettled = [];
  const { limiter, pass } = setUp(t, [node], { onUnsettled: (record) => unsettled.push(record), ...options });
  t.after(() => assert.deepEqual(unsettled, []));
  const errors = [];
  const limited = rateLimit({ limiter, policy: "api", cost: 3, fail: "open", refund: always, onError: (error, req) => errors.push(`${error.name} ${req.method}`) });
  const fail = async () => (await admit(limited)).writeHead(500);
  return { node, limiter, pass, fail, errors, log: captureLog(t), sent: () => node.commands.filter(([name]) => name === "refund") };
}

for (const [outage, reply] of [["no leader", () => DOWN], ["silence", () => undefined], ["lost replies", (_, socket) => void socket.end()]]) {
  for (const outageMs of [8000, 590_000]) {
    test(`a refund outlasts ${outageMs} ms of ${outage}, with one ID and a growing age`, async (t) => {
      const { node, pass, fail, log, sent } = await setUpRefunds(t, reply);
      await fail();
      await pass(6000);
      t.mock.timers.tick(outageMs - 8000);
      await pass(2000);
      const applied = [];
      node.refund = (command) => (applied.push([command, performance.now()]), REFUNDED);
      await pass(4000);
      const [[command, at]] = applied;
      assert.deepEqual(command, ["refund", KEY, "3", "AGE", `${at + 1}ms`, "OF", "3", "ID", sent()[0][8], "TTL", `${630_000 - at}ms`]);
      assert.deepEqual([applied.length, log], [1, []]);
      await fail();
      await pass(0);
      assert.equal(new Set([...sent().map((each) => each[8]), node.commands[0][5]]).size, 3);
    });
  }
}

test("a refund is given up after 10 minutes, and logged without its key", async (t) => {
  const { node, pass, fail, log, sent } = await setUpRefunds(t, () => DOWN);
  await fail();
  await pass(8000);
  t.mock.timers.tick(592_000);
  await pass(0);
  node.commands = [];
  node.refund = () => REFUNDED;
  await pass(3000);
  assert.deepEqual([sent(), log.length], [[], 1]);
  assert.match(log[0], /^stint: a refund has failed \(expired\), so the request may stay charged: policy "api", cost 3/);
});

test("refunds share the bound of the queue, and close flushes them within its timeout", async (t) => {
  const { node, limiter, pass, fail, log } = await setUpRefunds(t, () => DOWN, { maxUnsettled: 2 });
  await Promise.all([fail(), fail(), fail()]);
  await pass(8000);
  assert.match(log.join(), /a refund has failed \(queue_full\)/);
  const closed = watch(limiter.close());
  await pass(3000);
  let applied = 0;
  node.refund = () => (applied++, REFUNDED);
  await pass(1000);
  assert.deepEqual([applied, closed.ms >= 3000], [2, true]);
});

test("close gives up a refund at the flush timeout", async (t) => {
  const { limiter, pass, fail, log } = await setUpRefunds(t, () => DOWN, { flushTimeoutMs: 2000 });
  await fail();
  const closed = watch(limiter.close());
  await pass(2000);
  assert.ok(closed.ms <= 2000);
  assert.match(log.join(), /a refund has failed \(closed\)/);
});

for (const [name, reply, want] of [
  ["is not permitted", new Error("NOPERM no"), ["AuthError GET"]],
  ["is given up in an outage", DOWN, ["Unavailable GET"]],
  ["is given up before any reply", undefined, ["Unavailable GET"]],
  ["is applied", REFUNDED, []],
]) {
  test(`onError gets ${want.length} errors for a refund that ${name}`, async (t) => {
    const { limiter, pass, fail, errors, log } = await setUpRefunds(t, () => reply, { flushTimeoutMs: 500 });
    await fail();
    await pass(0);
    watch(limiter.close());
    await pass(1000);
    assert.deepEqual([errors, log.length], [want, want.length]);
  });
}

const NO_MEMORY = new Error("OOM full");
const INVALID = new Error("WRONGTYPE no");
const LOST = new Error("INDETERMINATE leader lost");

for (const [name, replies, wantIds, logged] of [
  ["that is invalid is sent once", [INVALID], [true], 1],
  ["is sent without its ID to a server that has no memory for it", [NO_MEMORY, REFUNDED], [true, false], 0],
  ["without an ID is retried if it was not applied", [NO_MEMORY, DOWN, REFUNDED], [true, false, false], 0],
  ["without an ID is not retried after a lost reply", [NO_MEMORY, LOST], [true, false], 1],
  ["that may have been applied keeps its ID", [LOST, NO_MEMORY, REFUNDED], [true, true, true], 0],
  ["that is not permitted is sent once", [new Error("NOPERM no")], [true], 1],
]) {
  test(`a refund ${name}`, async (t) => {
    const { pass, fail, log, sent } = await setUpRefunds(t, () => replies.shift());
    await fail();
    await pass(3000);
    assert.deepEqual([sent().map((command) => command.includes("ID")), log.length], [wantIds, logged]);
  });
}

test("a response that begins after close is still refunded", async (t) => {
  const limiter = newLimiter(t, server.url);
  const res = await admit(rateLimit({ limiter, policy: "api", refund: always }));
  assert.equal(await usedAtLast(limiter), 1);
  res.writeHead(500);
  await until(async () => (await server.used(KEY)) === 0);
});

test("a slow response gets one REFUND for all layers, whose age includes its wait for a leader", async (t) => {
  const node = await startNode(t);
  const { limiter, pass } = setUp(t, [node]);
  const exchange = makeExchange();
  for (const [cost, refund] of [[5, always], [3, always], [1, undefined]]) await admit(rateLimit({ limiter, policy: "api", cost, refund }), exchange);
  await pass(0);
  t.mock.timers.tick(3_600_000);
  const electedAt = performance.now() + 2000;
  let applied;
  node.reply = (command) => {
    if (performance.now() < electedAt) return DOWN;
    assert.equal(applied, undefined);
    applied = { command, at: performance.now() };
    return REFUNDED;
  };
  exchange.res.writeHead(500);
  await pass(4000);
  assert.deepEqual(applied.command.slice(0, 7), ["refund", KEY, "4", "AGE", `${applied.at + 1}ms`, "OF", "5"]);
});

test("nothing is sent for a request that was not charged", async (t) => {
  captureLog(t);
  const node = await startNode(t);
  const limiter = newLimiter(t, node.url);
  const limited = rateLimit({ limiter, policy: "api", refund: always });
  for (const reply of [...["exempt", "shadow", "open", "local"].map((reason) => decision(reason)), new Error("ERR unknown policy 'api'")]) {
    node.reply = () => reply;
    (await admit(limited)).writeHead(500);
  }
  node.reply = () => decision();
  (await admit(rateLimit({ limiter, policy: "api", cost: 0, refund: always }))).writeHead(500);
  await limiter.close();
  assert.deepEqual(node.commands.map(([name]) => name), Array(6).fill("check"));
});

test("refunds do not pile up in a flood that overloads the server", async (t) => {
  const { node, limiter, run } = await setUpSlowNode(t, 100, { timeoutMs: 2000 });
  node.decide = ([name]) => (name === "check" ? decision() : REFUNDED);
  const failures = [];
  const limited = rateLimit({ limiter, policy: "api", refund: always, onError: (error) => failures.push(error) });
  let responses = 0;
  let maxPending = 0;
  const respond = (res) => {
    responses++;
    res.writeHead(500);
  };
  await run(3000, () => {
    for (let i = 0; i < 100; i++) void admit(limited).then(respond);
    maxPending = Math.max(maxPending, responses - countCommands(node, "refund"));
  });
  await run(2500);
  assert.ok(responses > 1000 && failures.length > 0, `${responses} responses and ${failures.length} errors`);
  assert.ok(maxPending <= 256, `${maxPending} refunds were pending`);
  assert.equal(countCommands(node, "refund"), responses);
});

for (const [name, ending, used, logged] of [
  ["whose event loop runs dry sends its refund", "", 0, /^$/],
  ["that exits after close sends its refund", "limiter.close().then(() => process.exit());", 0, /^$/],
  ["that exits without close logs its refund", "process.exit();", 1, /^stint: the process has exited with pending refunds.*\n$/],
]) {
  test(`a process ${name}`, async () => {
    const program = `const limiter = new (require("stint").Limiter)(${JSON.stringify(server.url)});
      const req = Object.assign(new http.IncomingMessage(new net.Socket()), { ip: "127.0.0.1" });
      const res = new http.ServerResponse(req);
      require("stint/express").rateLimit({ limiter, policy: "api", refund: () => true })(req, res, () => {
        res.writeHead(500);
        ${ending}
      });`;
    const { stderr } = await promisify(execFile)(process.execPath, ["--eval", program], { cwd: new URL(".", import.meta.url), timeout: 30_000 });
    assert.match(stderr, logged);
    assert.equal(await server.used(KEY), used);
  });
}
