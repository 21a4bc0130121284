// An application of the Node package of 0.7. It must run unchanged with every later package and server.
//
// Its argument is the address of a server with the policies of runRatesProgram, whose clock stands still.
import assert from "node:assert/strict";
import { Limiter } from "stint";

const timeoutMs = 60_000; // for a busy machine
const limiter = new Limiter(`redis://${process.argv[2]}`, { timeoutMs });

const expect = (result, ...want) => assert.deepEqual([result.reason, result.remaining, result.retryAfterMs], want);

expect(await limiter.throttle("fast", 2, 100 / 60), "ok", 1, 0);
expect(await limiter.throttle("fast", 2, "100/m"), "ok", 0, 0);
expect(await limiter.throttle("fast", 2, 100 / 60), "quota", 0, 600);
expect(await limiter.throttle("slow", 5, 1 / 40_000, 3), "ok", 2, 0);

await limiter.override("partners", "acme", `2 ${100 / 60}`);
expect(await limiter.limit("partners", "acme", 2), "ok", 0, 0);
await limiter.close();
