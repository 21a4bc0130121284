// What stint/fetch and stint/hono do beyond client/testdata/middleware.toml.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { after, beforeEach, test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { createAdaptorServer } from "@hono/node-server";
import { RESPONSE_ALREADY_SENT } from "@hono/node-server/utils/response";
import { Hono } from "hono";
import { bodyLimit } from "hono/body-limit";
import { compress } from "hono/compress";
import { secretKey } from "stint";
import { header, rateLimit, secretHeader } from "stint/fetch";
import { rateLimit as honoLimit } from "stint/hono";
import { captureLog, newLimiter, serveHttp, startServer, turn, until } from "./helpers.mjs";

const server = await startServer();
after(() => server.stop());
beforeEach(async () => {
  await server.send("DEBUG RESET");
  await server.send("POLICY SET api 3 60/m");
  await server.send("POLICY SET jobs concurrency 1 1m");
});

setFlagsFromString("--expose-gc");
const collectGarbage = runInNewContext("gc");

const ADDRESS = "203.0.113.7";
const isFree = async () => (await server.used(`jobs:${ADDRESS}`)) === 0;
const makeRequest = (init) => new Request("http://localhost/", init);
const withDefaults = (t, options) => ({ limiter: newLimiter(t, server.url), policy: "api", address: () => ADDRESS, ...options });
const hello = () => new Response("hello");

// Each returns a function from Request to Response.
const adapters = {
  fetch: (options, handler) => rateLimit(options, handler),
  Hono: (options, handler) => new Hono().use(honoLimit(options)).all("/", (c) => handler(c.req.raw)).fetch,
};

for (const [name, build] of Object.entries(adapters)) {
  const start = (t, options, handler = hello) => build(withDefaults(t, options), handler);

  test(`${name} requires the function address, which must return a string or nothing`, async (t) => {
    assert.throws(() => start(t, { address: undefined }), /the option address must be a function/);
    const log = captureLog(t);
    assert.equal((await start(t, { address: async () => null })(makeRequest())).status, 200);
    assert.equal(await server.used("api:0.0.0.0"), 1);
    assert.match(log[0], /no client address.*the function address/);
    assert.equal(await start(t, { address: () => ({ address: ADDRESS }) })(makeRequest()).then(({ status }) => status, () => 500), 500);
  });

  test(`${name} denies a caller who has lost its address by hanging up`, async (t) => {
    const handle = start(t, { address: () => undefined }, () => assert.fail("the handler has run"));
    assert.equal((await handle(makeRequest({ signal: AbortSignal.abort() }))).status, 503);
  });

  test(`${name} gives the header helpers' usual keys`, async (t) => {
    const limits = [header("X-User"), secretHeader("X-Api-Key")].map((key) => ({ policy: "api", key }));
    const handle = build({ limiter: newLimiter(t, server.url), address: () => ADDRESS, limits }, hello);
    await handle(makeRequest({ headers: { "X-User": Buffer.from("Zoë").toString("latin1"), "X-Api-Key": "sk_1" } }));
    assert.deepEqual([await server.used("api:Zoë"), await server.used(`api:${secretKey("X-Api-Key", "sk_1")}`)], [1, 1]);
  });

  test(`${name} charges each use of one Request`, async (t) => {
    const [handle, request] = [start(t), makeRequest()];
    await handle(request);
    await Promise.all([handle(request), handle(request)]);
    assert.equal((await handle(request)).status, 429);
  });

  test(`${name} adds its headers to a response that is immutable or shared, and keeps the others`, async (t) => {
    const shared = Response.redirect("http://localhost/next", 303);
    const handle = start(t, {}, () => shared);
    for (const remaining of [2, 1]) {
      const { status, headers } = await handle(makeRequest());
      assert.deepEqual([status, headers.get("location"), headers.get("ratelimit")], [303, "http://localhost/next", `"api";r=${remaining};t=1`]);
    }
    const cookies = [["set-cookie", "a=1"], ["set-cookie", "b=2"]];
    assert.deepEqual((await start(t, {}, () => new Response("", { headers: cookies }))(makeRequest())).headers.getSetCookie(), ["a=1", "b=2"]);
  });

  for (const [ending, end] of Object.entries({
    "its body ends": ({ source, reader }) => (source.close(), reader.read()),
    "its body fails": ({ source, reader }) => (source.error(new Error("oops")), assert.rejects(reader.read(), /oops/)),
    "its body is cancelled": ({ reader, cancelled }) => reader.cancel("why").then(() => assert.deepEqual(cancelled, ["why"])),
    "its caller hangs up": ({ caller }) => caller.abort(),
  })) {
    test(`${name} holds the lease of a stream beyond holdMs, until ${ending}`, async (t) => {
      let source;
      const [caller, cancelled] = [new AbortController(), []];
      const body = new ReadableStream({ start: (controller) => (source = controller), cancel: (reason) => void cancelled.push(reason) });
      const handle = start(t, { policy: "jobs", holdMs: 5000 }, () => new Response(body));
      t.mock.timers.enable({ apis: ["setTimeout"] });
      const request = makeRequest({ signal: caller.signal });
      const reader = (await handle(request)).body.getReader();
      source.enqueue(Buffer.from("part"));
      assert.equal(String((await reader.read()).value), "part");
      t.mock.timers.tick(5000);
      assert.equal((await handle(makeRequest())).status, 429);
      await end({ source, reader, caller, cancelled, request });
      await until(isFree);
    });
  }

  test(`${name} releases the lease of a body that nobody begins to read within holdMs`, async (t) => {
    const handle = start(t, { policy: "jobs", holdMs: 5000 });
    t.mock.timers.enable({ apis: ["setTimeout"] });
    const response = await handle(makeRequest());
    t.mock.timers.tick(4999);
    assert.equal((await handle(makeRequest())).status, 429);
    t.mock.timers.tick(1);
    await until(isFree);
    assert.equal(await response.text(), "hello");
  });

  test(`${name} releases at once the lease of a response without a body, and of a handler that fails`, async (t) => {
    captureLog(t);
    for (const handler of [() => new Response(null, { status: 204 }), () => assert.fail("oops"), () => undefined]) {
      await start(t, { policy: "jobs" }, handler)(makeRequest()).then((response) => response?.text(), () => {});
      await until(isFree);
    }
  });

  for (const returns of [true, false]) {
    test(`${name} keeps a lease after a hang-up until ${returns ? "the handler returns" : "holdMs has passed, and says so"}`, async (t) => {
      const log = captureLog(t);
      const [caller, running, work] = [new AbortController(), Promise.withResolvers(), Promise.withResolvers()];
      const handle = start(t, { policy: "jobs", holdMs: 5000 }, () => (running.resolve(), work.promise));
      handle(makeRequest({ signal: caller.signal }));
      await running.promise;
      t.mock.timers.enable({ apis: ["setTimeout"] });
      caller.abort();
      t.mock.timers.tick(4999);
      assert.equal((await handle(makeRequest())).status, 429);
      if (returns) work.resolve(hello());
      else t.mock.timers.tick(1);
      await until(isFree);
      await until(() => log.filter((line) => line.includes("raise holdMs")).length === (returns ? 0 : 1));
    });
  }

  test(`${name} drops a delayed request whose caller hangs up`, async (t) => {
    await server.send("POLICY SET mail leaky-bucket 5 1/h");
    const [caller, handler] = [new AbortController(), t.mock.fn(hello)];
    const handle = start(t, { policy: "mail" }, handler);
    await handle(makeRequest());
    const leaving = handle(makeRequest({ signal: caller.signal }));
    await until(async () => (await server.used(`mail:${ADDRESS}`)) === 2);
    caller.abort();
    assert.deepEqual([(await leaving).status, handler.mock.callCount()], [503, 1]);
  });

  test(`${name} does not refund an exception after a hang-up`, async (t) => {
    captureLog(t);
    const [caller, options] = [new AbortController(), withDefaults(t, { refund: (status) => status === 500 })];
    const handle = build(options, ({ signal }) => (caller.abort(new Error("gone")), signal.throwIfAborted()));
    await handle(makeRequest({ signal: caller.signal })).catch(() => {});
    await options.limiter.close();
    assert.equal(await server.used(`api:${ADDRESS}`), 1);
  });

  test(`${name} counts a key that is an address with spaces around it as that address`, async (t) => {
    captureLog(t);
    await start(t, { key: () => " 2001:db8::1 " })(makeRequest());
    assert.equal(await server.used("api:2001:db8::/64"), 1);
  });

  test(`${name} refunds neither a WebSocket nor a handler without a response`, async (t) => {
    captureLog(t);
    const options = withDefaults(t, { refund: () => true });
    await build(options, hello)(makeRequest({ headers: { upgrade: "WebSocket" } }));
    await build(options, () => undefined)(makeRequest());
    await build(options, hello)(makeRequest());
    await options.limiter.close();
    assert.equal(await server.used(`api:${ADDRESS}`), 2);
  });
}

test("fetch passes the handler's further arguments on, also to address", async (t) => {
  const handle = rateLimit(withDefaults(t, { address: (_, host) => host.address }), (_, host) => new Response(host.name));
  assert.equal(await (await handle(makeRequest(), { address: "2001:db8::1", name: "edge" })).text(), "edge");
  assert.equal(await server.used("api:2001:db8::/64"), 1);
});

test("fetch refunds a failure, but no response that is thrown", async (t) => {
  const options = withDefaults(t, { refund: (status) => status === 500 });
  const redirect = Object.assign(new Error("NEXT_REDIRECT"), { digest: "NEXT_REDIRECT;replace;/login;307;" });
  for (const thrown of [redirect, new Response(null, { status: 401 }), new Error("oops")]) {
    await assert.rejects(rateLimit(options, () => Promise.reject(thrown))(makeRequest()), (error) => error === thrown);
  }
  await options.limiter.close();
  assert.equal(await server.used(`api:${ADDRESS}`), 2);
});

test("each subrequest of a batch is charged, also with the batch's own Request", async (t) => {
  const options = withDefaults(t);
  const part = rateLimit(options, hello);
  const batch = rateLimit(options, async (request) => {
    const statuses = [];
    for (let i = 0; i < 4; i++) statuses.push((await part(request)).status);
    return Response.json(statuses);
  });
  assert.deepEqual(await (await batch(makeRequest())).json(), [200, 200, 200, 429]);
});

test("Hono takes one lease for a wrapper and for one middleware that is used twice, around a replaced Request", async (t) => {
  const options = withDefaults(t, { policy: "jobs" });
  const limit = honoLimit(options);
  const app = new Hono().use(limit, bodyLimit({ maxSize: 100 })).post("/", limit, async (c) => c.text(await c.req.text()));
  const response = await rateLimit(options, app.fetch)(makeRequest({ method: "POST", body: "hello" }));
  assert.deepEqual([response.status, await response.text()], [200, "hello"]);
  await until(isFree);
});

test("Hono's denial has the headers of earlier middleware, and its functions see their variables", async (t) => {
  const app = new Hono().use((c, next) => (c.set("user", "alice"), c.header("X-Request-Id", "7"), next()));
  app.use(honoLimit(withDefaults(t, { key: (c) => c.get("user"), cost: 3 }))).get("/", (c) => c.text("hello"));
  await app.request("/");
  const { status, headers } = await app.request("/");
  assert.deepEqual([status, headers.get("x-request-id"), await server.used("api:alice")], [429, "7", 3]);
});

test("Hono releases the lease of a HEAD request, and still reports a handler without a response", async (t) => {
  captureLog(t);
  const app = new Hono().use(honoLimit(withDefaults(t, { policy: "jobs" }))).get("/", (c) => c.text("hello")).get("/nothing", () => {});
  assert.equal((await app.request("/", { method: "HEAD" })).status, 200);
  await until(isFree);
  assert.equal((await app.request("/nothing")).status, 500);
});

test("a WebSocket under a concurrency policy causes one warning", async (t) => {
  const log = captureLog(t);
  const handle = rateLimit(withDefaults(t, { policy: "jobs" }), () => undefined);
  for (let i = 0; i < 2; i++) {
    await handle(makeRequest({ headers: { upgrade: "websocket" } }));
    await until(isFree);
  }
  assert.deepEqual(log.map((line) => line.includes("ends with its handshake")), [true]);
});

test("Hono releases the lease of a body that is dropped behind a compressor", async (t) => {
  const endless = () => new ReadableStream({ pull: (controller) => controller.enqueue(randomBytes(65_536)) });
  const replace = (c, next) => next().then(turn).then(() => void (c.res = c.text("replaced")));
  const app = new Hono().use(replace, compress(), honoLimit(withDefaults(t, { policy: "jobs" })));
  const response = await app.get("/", (c) => c.text(endless())).request("/", { headers: { "accept-encoding": "gzip" } });
  assert.equal(await response.text(), "replaced");
  await until(() => (collectGarbage(), isFree()));
});

for (const [how, respond] of Object.entries({ throws: () => Promise.reject(new Error("late")), responds: (c) => c.text("late", 504) })) {
  test(`Hono releases a lease when the handler returns, after an outer timeout that ${how}`, async (t) => {
    const [running, work] = [Promise.withResolvers(), Promise.withResolvers()];
    const onError = t.mock.fn((_, c) => c.text("late", 504));
    let inner;
    const app = new Hono().onError(onError).use((c, next) => ((inner = next()), running.promise.then(() => respond(c))));
    app.use(honoLimit(withDefaults(t, { policy: "jobs" }))).get("/", () => (running.resolve(), work.promise));
    const response = await app.request("/");
    if (how === "responds") await response.text(); // Node's server sends a text without reading its body
    assert.deepEqual([response.status, await isFree()], [504, false]);
    work.resolve(hello());
    await inner;
    await until(isFree);
    assert.equal(onError.mock.callCount(), how === "throws" ? 1 : 0);
  });
}

// This test comes last, because the server replaces the global Request and Response.
test("a handler of Hono can write to Node's response", async (t) => {
  const errors = t.mock.method(console, "error");
  const app = new Hono().use(honoLimit(withDefaults(t))).get("/", (c) => (c.env.outgoing.end("hello"), RESPONSE_ALREADY_SENT));
  const response = await fetch(await serveHttp(t, createAdaptorServer(app)));
  assert.deepEqual([await response.text(), errors.mock.callCount()], ["hello", 0]);
});
