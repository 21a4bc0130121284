// The Node.js program of bench/clients.
import { createInterface } from "node:readline";
import { Redis } from "ioredis";
import { RateLimiterRedis } from "rate-limiter-flexible";
import { Limiter } from "stint";

const IN_FLIGHT = 100;
const keys = Array.from({ length: 10_000 }, (_, i) => `user-${i}`);
const [variant, port] = process.argv.slice(2);
const url = `redis://127.0.0.1:${port}`;

let decide; // a denial by rate-limiter-flexible is a rejection
if (variant === "ids" || variant === "no-ids") {
  const limiter = new Limiter(url, { requestIds: variant === "ids" });
  decide = (key) => limiter.limit("api", key);
} else {
  const storeClient = new Redis(url, { enableAutoPipelining: variant === "pipelined" });
  const limiter = new RateLimiterRedis({ storeClient, points: 1_000_000, duration: 3600 });
  decide = (key) => limiter.consume(key);
}

for await (const seconds of createInterface({ input: process.stdin })) {
  const start = performance.now();
  const end = start + 1000 * Number(seconds);
  let decisions = 0;
  async function work() {
    while (performance.now() < end) {
      const result = await decide(keys[decisions++ % keys.length]);
      if (result.allowed === false) throw new Error("a request was denied");
    }
  }
  await Promise.all(Array.from({ length: IN_FLIGHT }, work));
  console.log(String((1000 * decisions) / (performance.now() - start)));
}
process.exit();
