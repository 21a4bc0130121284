// An application of the Node package of 0.8. It must run unchanged with every later package and server.
//
// Its argument is the address of a server with the policies of runRefundsProgram, whose clock stands still.
import assert from "node:assert/strict";
import { once } from "node:events";
import express from "express";
import { Limiter } from "stint";
import { rateLimit } from "stint/express";

const timeoutMs = 60_000; // for a busy machine
const limiter = new Limiter(`redis://${process.argv[2]}`, { timeoutMs, flushTimeoutMs: timeoutMs });

const app = express();
app.use(rateLimit({ limiter, policy: "searches", key: () => "acme", cost: 2, refund: (status) => status >= 500 }));
app.get("/:status", (req, res) => res.status(Number(req.params.status)).send("hello"));
const server = app.listen(0, "127.0.0.1");
await once(server, "listening");

for (const status of [200, 401, 500]) {
  const response = await fetch(`http://127.0.0.1:${server.address().port}/${status}`);
  assert.deepEqual([response.status, await response.text()], [status, "hello"]);
}
await once(server.close(), "close");
await limiter.close(); // waits for the refund
