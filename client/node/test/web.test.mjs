// What the table in client/testdata/middleware.toml cannot show: Node's own ways to build an app, and the bounds.
import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import net from "node:net";
import { text } from "node:stream/consumers";
import { after, beforeEach, test } from "node:test";
import express from "express";
import Fastify from "fastify";
import { header } from "stint";
import { rateLimit } from "stint/express";
import { rateLimit as plugin, rateLimitHook } from "stint/fastify";
import { captureLog, newLimiter, startServer, turn, until } from "./helpers.mjs";
import { decision, setUp, startNode } from "./scripted.mjs";

const { isNetwork } = await import(new URL("address.js", import.meta.resolve("stint")));
const { FailureModeCache } = await import(new URL("calls/modes.js", import.meta.resolve("stint")));

const PREFLIGHT = { origin: "https://page.example", "access-control-request-method": "GET" };

const server = await startServer();
after(() => server.stop());
beforeEach(async () => {
  await server.send("DEBUG RESET");
  await server.send("POLICY SET api 4 1/h");
  await server.send("POLICY SET jobs concurrency 1 1m TIER pro 3");
});

async function serve(t, listener) {
  const httpServer = http.createServer(listener);
  await once(httpServer.listen(0, "127.0.0.1"), "listening");
  t.after(() => httpServer.close().closeAllConnections());
  const send = async (method, path, headers) => {
    const [response] = await once(http.request({ host: "127.0.0.1", port: httpServer.address().port, method, path, headers, agent: false }).end(), "response");
    return { status: response.statusCode, headers: response.headers, body: await text(response) };
  };
  return { get: (path = "/", headers = {}) => send("GET", path, headers), preflight: (path = "/") => send("OPTIONS", path, PREFLIGHT) };
}

/** Passes a request to middleware without a connection. Resolves to the response, which is open if the request has passed. */
function call(middleware, { peer = "192.0.2.1", ...fields } = {}) {
  const socket = Object.defineProperty(new net.Socket(), "remoteAddress", { value: peer });
  const req = Object.assign(new http.IncomingMessage(socket), { method: "GET" }, fields);
  const res = new http.ServerResponse(req);
  return new Promise((resolve, reject) => {
    res.end = () => resolve(res);
    middleware(req, res, (error) => (error ? reject(error) : resolve(res)));
  });
}

/** Returns what a key has used, once the limiter has sent all that it owes. */
async function usedAtLast(limiter, key = "api:127.0.0.1") {
  await turn();
  await limiter.close();
  return server.used(key);
}

test("on plain http, the middleware denies, and counts by the socket's address or by req.ip", async (t) => {
  const log = captureLog(t);
  const limited = rateLimit({ limiter: newLimiter(t, server.url), policy: "api", cost: 4 });
  const { get } = await serve(t, (req, res) => limited(Object.assign(req, { ip: req.headers.ip }), res, (error) => res.writeHead(error ? 500 : 200).end()));
  const [first, second, other] = [await get(), await get("/", { origin: "https://page.example" }), await get("/", { ip: "192.0.2.7" })];
  assert.deepEqual([first.status, second.status, JSON.parse(second.body).status, other.status, log], [200, 429, 429, 200, []]);
  assert.match(second.headers["access-control-expose-headers"], /retry-after/);
  assert.deepEqual([await server.used("api:127.0.0.1"), await server.used("api:192.0.2.7")], [4, 4]);
  await get("/", { "x-forwarded-for": "203.0.113.7" });
  assert.match(log.join(), /looks like a proxy's.*req\.ip/);
});

test("the package and the server take the same random keys for addresses", async (t) => {
  for (const network of ["0.0.0.0/0", "::/0"]) await server.send(`OVERRIDE SET api ${network} BLOCK`);
  const limiter = newLimiter(t, server.url);
  let seed = 68;
  const pick = (...choices) => choices[(seed = (seed * 48271) % 2147483647) % choices.length];
  const keys = Array.from({ length: 600 }, () => {
    const host = pick("1.2.3.4", "1.2.3.04", "1.2.3", "::", "::1", "A:b::", "::ffff:1.2.3.4", "::ffff:102:304", "1:2:3:4:5:6:7:8", "1::2::3", "g::");
    const zoned = host + pick("", "", "", "%", "%eth0", ":80");
    return pick("", "", "", "ip=", "IP=") + pick(zoned, zoned, `[${zoned}]`, `[${zoned}`) + pick("", "", "", "/", "/8", "/032", "/33", "/96", "/129", "/8/8");
  });
  const results = await Promise.all(keys.map((key) => limiter.peek("api", key)));
  assert.ok(results.filter(({ allowed }) => !allowed).length > 50);
  keys.forEach((key, i) => {
    assert.equal(isNetwork(key), results[i].reason === "blocked", key);
    if (isNetwork(key)) assert.equal(header("k")({ headers: { k: key } }), undefined, key);
  });
});

test("the address is judged by the hops around it and by trust proxy", async (t) => {
  const log = captureLog(t);
  const forwarded = { ip: "203.0.113.7", headers: { "x-forwarded-for": "203.0.113.7" } };
  for (const [request, want] of [
    [{ ...forwarded, peer: "198.51.100.1" }, /^$/],
    [{ ...forwarded, headers: { "x-forwarded-for": "203.0.113.7, 198.51.100.1" } }, /may be chosen by the caller, if.*Ignore this if/],
    [{ ...forwarded, headers: { "x-forwarded-for": "203.0.113.7, 100.64.0.1" } }, /^$/],
    [{ peer: "203.0.113.7", headers: { "x-forwarded-for": "203.0.113.7, 198.51.100.1" } }, /^$/],
    [{ app: express().set("trust proxy", true) }, /may be chosen by the caller.*trust proxy/],
    [{ peer: "fd00::1", headers: { forwarded: 'for="[FD00:0::1]:80"' } }, /^$/],
    [{ peer: "fd00::1", headers: { forwarded: "for=203.0.113.7" } }, /looks like a proxy's/],
    [{ ip: "secret" }, /^(?!.*secret).*has no client address/],
  ]) {
    await call(rateLimit({ limiter: newLimiter(t, server.url), policy: "api", cost: 0 }), request);
    assert.match(log.splice(0).join(), want);
  }
  const key = async (req) => req.user ?? header("X-Real-Ip")(req);
  await call(rateLimit({ limiter: newLimiter(t, server.url), policy: "api", key }), { headers: { "x-real-ip": "203.0.113.9" } });
  assert.deepEqual([await server.used("api:203.0.113.9"), log], [1, []]);
});

for (const [name, hangUp] of Object.entries({
  "has closed": async (client, socket) => Promise.all([once(socket, "close"), client.destroy()]),
  "has been reset, which Node has not seen yet": (client) => void client.resetAndDestroy(),
})) {
  test(`a caller whose connection ${name} runs no handler and causes no warning`, async (t) => {
    const log = captureLog(t);
    const limiter = newLimiter(t, server.url);
    const limited = rateLimit({ limiter, policy: "api" });
    const httpServer = http.createServer();
    await once(httpServer.listen(0, "127.0.0.1"), "listening");
    t.after(() => httpServer.close());
    const client = net.connect(httpServer.address().port, "127.0.0.1");
    client.write("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    const [req, res] = await once(httpServer, "request");
    await hangUp(client, req.socket);
    const ending = await new Promise((resolve) => limited(req, Object.assign(res, { end: () => resolve("dropped") }), () => resolve("handler")));
    assert.deepEqual([ending, await usedAtLast(limiter, "api:0.0.0.0"), log], ["dropped", 0, []]);
  });
}

test("a check keeps its options when it is resent with a longer TTL", async (t) => {
  const [a, b] = [await startNode(t, (_, socket) => void socket.end()), await startNode(t, () => decision())];
  const { limiter, pass } = setUp(t, [a, b]);
  const limited = rateLimit({ limiter, policy: "api", key: () => "k", onError: assert.fail });
  await Promise.all([call(limited, { peer: "2001:DB8::7%eth0" }), pass(200)]);
  assert.deepEqual(b.commands.map((command) => command.slice(7).join(" ")), ["600000ms UNLESSBLOCKED 2001:db8::7 WITH MODES"]);
});

const hasOptions = (command) => command.includes("UNLESSBLOCKED") || command.includes("WITH");

test("a closed policy is remembered through replies that do not tell its mode, by all layers", async (t) => {
  const replies = [[...decision(), ["closed"]], [...decision(), [null]], decision()];
  const node = await startNode(t, () => replies.shift() ?? new Error("OOM full"));
  const limiter = newLimiter(t, node.url);
  captureLog(t);
  const statuses = [];
  for (const fail of [undefined, undefined, undefined, undefined, "open"]) statuses.push((await call(rateLimit({ limiter, policy: "api", fail }))).statusCode);
  assert.deepEqual(statuses, [200, 200, 200, 503, 200]);
  assert.deepEqual(node.commands.map(hasOptions), [true, true, true, true, false]);
});

test("a flood of names and inline limits neither displaces a closed policy nor keeps one from being learned", () => {
  const modes = new FailureModeCache();
  modes.learnMode("before", "closed", "ok");
  for (let i = 0; i < 21_000; i++) {
    modes.learnMode(`made-up-${i}`, "closed", "closed");
    modes.learnMode(`token-bucket:${i}:1/s`, "closed", "ok");
  }
  modes.learnMode("after", "local", "local");
  assert.deepEqual(["before", "after", "token-bucket:0:1/s", "made-up-0"].map((name) => modes.failsClosed(name)), [true, true, true, false]);
});

test("routers that share middleware charge once and take one lease, also under another tier", async (t) => {
  const limiter = newLimiter(t, server.url);
  const app = express();
  for (const policy of ["jobs", "jobs@pro", "jobs"]) app.use("/api", express.Router().use(rateLimit({ limiter, limits: [{ policy }, { policy: "api" }] })));
  const { get } = await serve(t, app.get("/api", async (_, res) => res.json(await server.used("jobs:127.0.0.1"))));
  const { status, body, headers } = await get("/api");
  assert.deepEqual([status, body, headers.ratelimit.match(/"\w+"/g).sort()], [200, "1", ['"api"', '"jobs"']]);
  await until(async () => (await server.used("jobs:127.0.0.1")) === 0);
  assert.equal(await server.used("api:127.0.0.1"), 1);
});

test("a subrequest pays for itself, and so does a layer with another limiter", async (t) => {
  const limited = rateLimit({ limiter: newLimiter(t, server.url), policy: "api" });
  const { req } = await call(limited);
  const pass = (middleware, request) => new Promise((resolve) => middleware(request, new http.ServerResponse(req), resolve));
  await pass(limited, Object.create(req));
  await pass(limited, { ...req, headers: {} });
  await pass(limited, req);
  assert.equal(await server.used("api:192.0.2.1"), 4);
  const res = await call(limited, { peer: "192.0.2.2" });
  await new Promise((resolve) => rateLimit({ limiter: newLimiter(t, server.url), policy: "api" })(res.req, res, resolve));
  assert.equal(await server.used("api:192.0.2.2"), 2);
});

for (const [name, dispatch] of [
  ["the app", (app) => app],
  ["its router", (app) => app.router],
  ["a mounted app", (_, inner) => inner],
]) {
  test(`a batch that passes its own request and response to ${name} pays for each, but once for all routers`, async (t) => {
    await server.send("POLICY SET api 9 1/h");
    const limited = rateLimit({ limiter: newLimiter(t, server.url), policy: "api" });
    const inner = express().use(limited, express.Router().use(limited), express.Router().use(limited));
    const app = express().use(limited, inner);
    app.get("/batch", async (req, res) => {
      for (let i = 0; i < 3; i++) await new Promise((done) => dispatch(app, inner).handle(Object.assign(req, { url: "/item" }), res, done));
      res.end();
    });
    const { headers } = await (await serve(t, app)).get("/batch");
    assert.equal(await server.used("api:127.0.0.1"), 4);
    assert.match(headers.ratelimit, /^"api";r=5;t=\d+$/);
  });
}

test("a later layer replaces only the RateLimit item of its own counter", async (t) => {
  const [limiter, policy] = [newLimiter(t, server.url), "token-bucket:9:1/s"];
  const app = express().use(rateLimit({ limiter, limits: [{ policy, key: () => "a" }, { policy, key: () => "b" }] }), rateLimit({ limiter, policy, key: () => "b", cost: 5 }));
  const { headers } = await (await serve(t, app.get("/", (_, res) => res.end()))).get();
  assert.equal(headers.ratelimit, '"token-bucket";r=8;t=1, "token-bucket";r=4;t=1');
  assert.equal(headers["ratelimit-policy"].split(", ").length, 2);
});

for (const order of ["before", "after"]) {
  test(`Express middleware ${order} the Fastify plugin shares its charge`, async (t) => {
    const limiter = newLimiter(t, server.url);
    const [expressCost, fastifyCost] = order === "before" ? [1, 3] : [3, 1];
    const limited = rateLimit({ limiter, policy: "api", cost: expressCost });
    const app = Fastify();
    await app.register(plugin, { limiter, policy: "api", cost: fastifyCost, hook: "preValidation" });
    app.addHook(order === "before" ? "onRequest" : "preHandler", (request, reply, done) => limited(request.raw, reply.raw, done));
    const { get } = await serve(t, (await app.get("/", () => "hello").ready()).routing);
    const [first, second] = [await get(), await get()];
    assert.deepEqual([first.status, second.status], [200, 429]);
    assert.match(first.headers.ratelimit, /^"api";r=1;t=\d+$/);
    assert.match(second.headers.ratelimit, /^"api";r=0;t=\d+$/);
  });
}

test("on plain http, a preflight is charged, and the warning says how to answer it first", async (t) => {
  const log = captureLog(t);
  const limited = rateLimit({ limiter: newLimiter(t, server.url), policy: "api", cost: 4 });
  const { preflight } = await serve(t, (req, res) => limited(req, res, () => res.writeHead(405).end()));
  assert.deepEqual([(await preflight()).status, (await preflight()).status], [405, 429]);
  assert.match(log.join("\n"), /^stint: preflights are charged.*respond to OPTIONS before you call the limiter$/);
});

for (const [name, addLimit] of Object.entries({
  "the plugin": (app, options) => app.register(plugin, options),
  "the plugin as a preHandler": (app, options) => app.register(plugin, { ...options, hook: "preHandler" }),
  "a hook": (app, options) => app.addHook("onRequest", rateLimitHook(options)),
})) {
  test(`in Fastify, ${name} charges a preflight with or without a route`, async (t) => {
    captureLog(t);
    const app = Fastify();
    addLimit(app, { limiter: newLimiter(t, server.url), policy: "api", cost: 2 });
    app.options("/any", () => "hello");
    const { preflight } = await serve(t, (await app.ready()).routing);
    assert.deepEqual([(await preflight("/any")).status, (await preflight("/missing")).status, (await preflight("/any")).status], [200, 404, 429]);
  });
}

test("a factory that is mistaken for middleware lets no request pass", async (t) => {
  const inExpress = express().set("env", "test").use(rateLimit, () => assert.fail("the handler has run"));
  assert.match((await (await serve(t, inExpress)).get()).body, /TypeError/);
  for (const preHandler of [rateLimitHook, plugin]) {
    const inFastify = Fastify().get("/", { preHandler }, () => "hello");
    assert.equal((await inFastify.inject("/")).statusCode, 500);
  }
});
