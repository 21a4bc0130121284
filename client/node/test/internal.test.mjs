// An unexpected exception in the client must not pass for an outage, in which middleware fails open.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { after, test } from "node:test";
import { StintError, Unavailable } from "stint";
import { FROZEN, newLimiter, startServer } from "./helpers.mjs";

// The package's own copy, which need not be that of the tests.
const { Redis } = createRequire(import.meta.resolve("stint"))("ioredis");

const server = await startServer(FROZEN);
after(() => server.stop());

test("a call rejects with what has happened", async (t) => {
  const limiter = newLimiter(t, server.url);
  const { sendCommand } = Redis.prototype;
  t.mock.method(Redis.prototype, "sendCommand", function (command, stream) {
    if (command.name === "hello") throw new TypeError("stream.write is not a function");
    return sendCommand.call(this, command, stream);
  });
  await assert.rejects(limiter.limit("api", "a"), (error) => {
    assert.match(error.message, /internal error in the client library: TypeError: stream.write is not a function/);
    return error instanceof StintError && !(error instanceof Unavailable);
  });
});
