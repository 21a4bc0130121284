// Tests an application under Bun's test runner, with stint/testing and stint/fetch.
import { expect, test } from "bun:test";
import { Limiter } from "stint";
import { rateLimit } from "stint/fetch";
import { Server } from "stint/testing";

async function serve(stack, policy, handler, more) {
  const stint = stack.use(await Server.start());
  const limiter = new Limiter(stint.url);
  stack.defer(() => limiter.close());
  const address = (request, server) => server.requestIP(request)?.address;
  const { url } = stack.use(Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: rateLimit({ limiter, policy, address }, handler), ...more }));
  return { stint, url };
}

test("a limit refills as the test server's clock advances", async () => {
  await using stack = new AsyncDisposableStack();
  const { stint, url } = await serve(stack, "sliding-log:1:1m", () => new Response("hello"));
  expect([(await fetch(url)).status, (await fetch(url)).status]).toEqual([200, 429]);
  await stint.advance(61_000);
  expect((await fetch(url)).status).toBe(200);
});

// Bun may add a content type only when it sends a response.
for (const [type, respond] of [
  ["text/plain", () => new Response("hello")],
  ["application/json", () => Response.json("hello")],
  ["text/html", () => new Response(new Blob(["hello"], { type: "text/html" }))],
  ["text/javascript", () => new Response(Bun.file(import.meta.path))],
]) {
  test(`a response under a lease keeps the type ${type}`, async () => {
    await using stack = new AsyncDisposableStack();
    const { url } = await serve(stack, "concurrency:1:1m", respond);
    const response = await fetch(url);
    expect(response.headers.get("content-type")).toStartWith(type);
    expect(await response.text()).toBe(await respond().text());
  });
}

test("a WebSocket's handshake is limited", async () => {
  await using stack = new AsyncDisposableStack();
  const websocket = { open: (socket) => socket.close(1000), message() {} };
  const { url } = await serve(stack, "sliding-log:1:1m", (request, server) => void server.upgrade(request), { websocket });
  const connect = () => new Promise((resolve) => new WebSocket(url).addEventListener("close", ({ code }) => resolve(code === 1000)));
  expect([await connect(), await connect()]).toEqual([true, false]);
});
