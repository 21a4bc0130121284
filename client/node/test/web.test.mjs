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
import { header as expressHeader, rateLimit } from "stint/express";
import { header as fastifyHeader, rateLimit as plugin, rateLimitHook } from "stint/fastify";
import { captureLog, newLimiter, startServer, turn, until } from "./helpers.mjs";
import { decision, setUp, startNode } from "./scripted.mjs";

const { isNetwork } = await import(new URL("web/address.js", import.meta.resolve("stint")));
const { FailureModeCache } = await import(new URL("calls/modes.js", import.meta.resolve("stint")));

const PREFLIGHT = { origin: "https://page.example", "access-control-request-method": "GET" };
const METHODS = "access-control-allow-methods";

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

const callPreflight = (middleware, peer) => call(middleware, { method: "OPTIONS", headers: PREFLIGHT, peer });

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

test("header gives the keys of the Go middleware", () => {
  const utf8 = (value) => Buffer.from(value).toString("latin1");
  for (const [name, value, want] of [
    ["X-Api-Key", "ip=203.0.113.7", undefined],
    ["X-Api-Key", "[2001:db8::1]", undefined],
    ["X-Api-Key", "203.0.113.7/anything", undefined],
    ["X-Api-Key", utf8("\u00a0203.0.113.7\u0085"), undefined],
    ["X-Api-Key", "203.0.113.7:80", "203.0.113.7:80"],
    ["X-Api-Key", utf8("clé à"), "clé à"],
    ["X-Api-Key", "bEARER \t t", "Bearer t"],
    ["X-Api-Key", "token  t", "token  t"],
    ["Proxy-Authorization", "dpop  t u", "DPoP t u"],
    ["CF-Connecting-IP", "[2001:db8::7]:443", "2001:db8::/64"],
    ["X-Real-Ip", "10.0.0.0/8", undefined],
    ["X-Dest-Ip", "203.0.113.7", undefined],
    ["X-Zip", "203.0.113.7", undefined],
  ]) {
    assert.equal(header(name)({ headers: { [name.toLowerCase()]: value } }), want, `${name}: ${value}`);
  }
  const rawHeaders = ["X-Api-Key", "a", "x-api-key", "b"];
  assert.equal(header("X-Api-Key")({ headers: { "x-api-key": "a, b" }, rawHeaders }), "a");
  assert.equal(header("X-Api-Key")({ headers: { "x-api-key": "set, later" }, raw: { rawHeaders } }), "set, later");
  assert.deepEqual([expressHeader, fastifyHeader], [header, header]);
  for (const name of [undefined, "", "X-Api-Key:"]) assert.throws(() => header(name), TypeError);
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
    const { get, preflight } = await serve(t, (await app.get("/", () => "hello").ready()).routing);
    assert.equal((await preflight()).status, 404); // and free, as Fastify shows
    const [first, second] = [await get(), await get()];
    assert.deepEqual([first.status, second.status], [200, 429]);
    assert.match(first.headers.ratelimit, /^"api";r=1;t=\d+$/);
    assert.match(second.headers.ratelimit, /^"api";r=0;t=\d+$/);
  });
}

const answerCors = (_, res) => res.set(METHODS, "GET").sendStatus(204);
const addCors = (_, res, next) => next(void res.set(METHODS, "GET"));
const beSilent = (_, res) => res.sendStatus(204);
const override = (req, _, next) => next(void (req.method = "DELETE"));
const [LATE, CHARGED] = [/^stint: a CORS layer runs after.*same route[^\n]*$/, /^stint: preflights are charged[^\n]*$/];
for (const [name, addRoutes, charged, warning = /^$/] of [
  ["a route that is a CORS layer", (app, limited) => app.use(limited).options("/", answerCors), 0, LATE],
  ["such a route after earlier CORS fields", (app, limited) => app.use(addCors, limited).options("/", answerCors), 0],
  ["a CORS layer for all methods that sends OK", (app, limited) => app.use(limited).all("/", (_, res) => res.set(METHODS, "GET").sendStatus(200)), 0, LATE],
  ["a CORS layer that leaves the response to Express", (app, limited) => app.use(limited, addCors).get("/", assert.fail), 0, LATE],
  ["an earlier one that does", (app, limited) => app.use(addCors, limited).get("/", assert.fail), 0],
  ["a CORS layer that calls writeHead", (app, limited) => app.use(limited, (_, res) => res.writeHead(204, ["Vary", "Origin, Access-Control-Request-Method"]).end()), 0, LATE],
  ["the automatic response of a router", (app, limited) => app.use(limited, express.Router().get("/", assert.fail).post("/", assert.fail)), 0],
  ["a route that rejects the method", (app, limited) => app.use(limited).all("/", (_, res) => res.sendStatus(405)), 1],
  ["a silent route after a CORS layer", (app, limited) => app.use(limited, addCors).all("/", beSilent), 1, CHARGED],
  ["a silent handler of app.use after a CORS layer", (app, limited) => app.use(limited, addCors, beSilent), 1, CHARGED],
  ["a handler of app.use that sends OK after earlier CORS fields", (app, limited) => app.use(addCors, limited, (_, res) => res.sendStatus(200)), 1, CHARGED],
  ["a silent handler in the limiter's route", (app, limited) => app.all("/", addCors, limited, beSilent), 1, CHARGED],
  ["an override of its method", (app, limited) => app.use(limited, override).delete("/", answerCors), 1, CHARGED],
  ["a handler with CORS headers and a body", (app, limited) => app.use(limited, addCors, (_, res) => res.send("data")), 1],
  ["a handler with Allow and a body", (app, limited) => app.use(limited, (_, res) => res.set("Allow", "GET").send("GET it")), 1],
  ["a silent handler with Allow", (app, limited) => app.use(limited, (_, res) => res.set("Allow", "GET").end()), 1],
  ["a handler of app.use with 404", (app, limited) => app.use(limited, (_, res) => res.status(404).send("Cannot OPTIONS /")), 1],
  ["a handler of app.use that fails with 404", (app, limited) => app.use(limited, (_, __, next) => next({ status: 404 })), 1],
  ["a route that passes it on to Express's 404", (app, limited) => app.use(limited).all("/", (_, __, next) => next()), 1],
]) {
  test(`in Express, a preflight that meets ${name} costs ${charged}`, async (t) => {
    const log = captureLog(t);
    const limiter = newLimiter(t, server.url);
    const app = express().set("env", "test");
    addRoutes(app, rateLimit({ limiter, policy: "api" }));
    await (await serve(t, app)).preflight();
    assert.equal(await usedAtLast(limiter), charged);
    assert.match(log.join("\n"), warning);
  });
}

test("a preflight is charged while its handler still streams, and a key function that throws is only logged", async (t) => {
  const log = captureLog(t);
  const limiter = newLimiter(t, server.url);
  const res = await callPreflight(rateLimit({ limiter, limits: [{ policy: "api" }, { policy: "jobs" }] }));
  res.write("data");
  await until(async () => (await server.used("jobs:192.0.2.1")) === 1);
  res.destroy().emit("close");
  await until(async () => (await server.used("jobs:192.0.2.1")) === 0);
  assert.equal(await server.used("api:192.0.2.1"), 1);
  (await callPreflight(rateLimit({ limiter, policy: "api", key: () => assert.fail("oops") }), "192.0.2.2")).end("data");
  await until(() => log.length > 0);
  assert.match(log[0], /cannot charge a preflight.*oops/);
});

test("a key that browsers send leaves preflights free", async (t) => {
  const limited = rateLimit({ limiter: newLimiter(t, server.url), policy: "api", key: header("Origin") });
  const { get, preflight } = await serve(t, express().use(limited).get("/", (_, res) => res.end()));
  assert.equal((await preflight()).status, 200);
  assert.match((await get("/", { origin: PREFLIGHT.origin })).headers.ratelimit, /r=3/);
});

test("a marked address gets a free preflight back, also without request IDs and with a lease", async (t) => {
  const log = captureLog(t);
  const limiter = newLimiter(t, server.url, { requestIds: false });
  const app = express().use(rateLimit({ limiter, limits: [{ policy: "api" }, { policy: "jobs@pro" }] }));
  const { preflight } = await serve(t, app.get("/", assert.fail).all("/any", (_, res) => res.end()));
  await preflight("/any");
  assert.match((await preflight("/")).headers["ratelimit-policy"], /"api"/);
  await until(async () => (await server.used("jobs:127.0.0.1")) === 0);
  assert.deepEqual([await usedAtLast(limiter), log], [1, []]);
});

test("preflights wait in turn for the unchecked one, and are checked first after a second", async (t) => {
  const node = await startNode(t);
  const { limiter, pass } = setUp(t, [node]);
  const limited = rateLimit({ limiter, policy: "api" });
  const passed = [];
  for (let i = 0; i < 3; i++) void callPreflight(limited).then((res) => passed.push(res));
  await pass(500);
  assert.equal(passed.length, 1);
  passed[0].writeHead(405);
  await pass(400);
  assert.deepEqual([passed.length, node.commands.length], [2, 0]);
  await pass(200);
  assert.deepEqual([passed.length, node.commands.length], [3, 1]);
});

test("marks and unchecked preflights are 16 at most, and the 16th mark stands for every address for an hour", async (t) => {
  const log = captureLog(t);
  const node = await startNode(t);
  const { limiter, pass } = setUp(t, [node]);
  const limited = rateLimit({ limiter, policy: "api" });
  const passed = [];
  const send = (n) => void callPreflight(limited, `192.0.2.${n}`).then((res) => passed.push(res));
  const count = async () => (await pass(100), [passed.length, node.commands.length]);
  for (let n = 0; n < 19; n++) send(n);
  assert.deepEqual(await count(), [16, 0]);
  passed[0].writeHead(405);
  assert.deepEqual(await count(), [17, 0]);
  for (const res of passed.slice(1, 16)) res.writeHead(200);
  assert.deepEqual([await count(), log], [[17, 15], []]);
  passed[16].writeHead(200);
  assert.deepEqual(await count(), [19, 18]);
  assert.match(log.join(), /preflights are checked first/);
  t.mock.timers.setTime(Date.now() + 3_599_000);
  send(99);
  assert.deepEqual(await count(), [20, 19]);
  t.mock.timers.setTime(Date.now() + 1000);
  send(1);
  assert.deepEqual(await count(), [21, 19]);
});

for (const [name, addLimit] of Object.entries({
  "the plugin": (app, options) => app.register(plugin, options),
  "the plugin as a preHandler": (app, options) => app.register(plugin, { ...options, hook: "preHandler" }),
  "a hook": (app, options) => app.addHook("onRequest", rateLimitHook(options)),
})) {
  test(`in Fastify, ${name} checks a preflight before its handler, and leaves the others free`, async (t) => {
    const app = Fastify();
    addLimit(app, { limiter: newLimiter(t, server.url), policy: "api", cost: 4 });
    app.options("/any", () => "hello");
    const preflight = (url) => app.inject({ method: "OPTIONS", url, headers: PREFLIGHT });
    assert.match((await preflight("/any")).headers.ratelimit, /r=0/);
    assert.deepEqual([(await preflight("/any")).statusCode, (await preflight("/missing")).statusCode], [429, 404]);
  });
}

test("in Fastify, a preflight that a hook or a handler for unknown routes serves is charged", async (t) => {
  const app = Fastify().setNotFoundHandler(() => "the single page");
  await app.register(plugin, { limiter: newLimiter(t, server.url), policy: "api", cost: 2 });
  app.options("/login", { preValidation: (_, reply) => void reply.code(401).send("wrong key") }, assert.fail);
  const { preflight } = await serve(t, (await app.ready()).routing);
  assert.deepEqual([(await preflight("/login")).status, (await preflight("/")).status, (await preflight("/")).status], [401, 200, 429]);
});

/** What @fastify/cors does to an app before its hook runs. */
function addCorsRoute(app) {
  return app.decorateRequest("corsPreflightEnabled", false).options("*", (request, reply) => (request.corsPreflightEnabled ? reply.send() : reply.callNotFound()));
}
const passOn = (request, reply, done) => {
  request.corsPreflightEnabled = true;
  reply.header(METHODS, "GET");
  done();
};
const sendNothing = (_, reply) => void reply.code(204).send();
for (const [name, addRoutes, charged, warning = /^$/] of [
  ["the 404 for a refused origin", (app) => addCorsRoute(app), 0],
  ["the route of a CORS layer that passes it on", (app) => addCorsRoute(app).addHook("onRequest", passOn), 0, /CORS layer runs after/],
  ["a handler with 405 for a refused origin", (app) => addCorsRoute(app).all("/", (_, reply) => void reply.code(405).send()), 1],
  ["a handler with CORS fields for a refused origin", (app) => addCorsRoute(app).all("/", (_, reply) => void reply.header(METHODS, "GET").send()), 1, CHARGED],
  ["a silent handler after a CORS layer", (app) => addCorsRoute(app).addHook("onRequest", passOn).all("/", sendNothing), 1, CHARGED],
  ["a hook with 404", (app) => app.addHook("onRequest", (_, reply) => void reply.code(404).send("no such key")), 1],
  ["a silent hook whose fields come from onSend", (app) => app.addHook("onRequest", sendNothing).addHook("onSend", async (_, reply) => void reply.header(METHODS, "GET")), 1, CHARGED],
]) {
  test(`in Fastify, a preflight that meets ${name} costs ${charged}`, async (t) => {
    const log = captureLog(t);
    const limiter = newLimiter(t, server.url);
    const app = Fastify();
    await app.register(plugin, { limiter, policy: "api" });
    await (await serve(t, (await addRoutes(app).ready()).routing)).preflight();
    assert.equal(await usedAtLast(limiter), charged);
    assert.match(log.join("\n"), warning);
  });
}
