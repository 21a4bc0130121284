// An application under pressure. See App in .ci/lib/packages/pressure_app.py.
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import Fastify from "fastify";
import { Limiter, Unavailable } from "stint";
import { rateLimit } from "stint/fastify";

const [, port, ...addresses] = process.argv.slice(2);
const timeoutMs = process.env.LIMITER_TIMEOUT && 1000 * process.env.LIMITER_TIMEOUT;
const limiter = new Limiter(addresses.map((address) => `redis://:${process.env.PASSWORD}@${address}`), { timeoutMs });
const app = Fastify();
await app.register(rateLimit, { limiter, policy: "api", key: (request) => request.params.key });
app.get("/:key", async () => "");
await app.listen({ port: Number(port), host: "127.0.0.1" });

async function chargeKey(method, key) {
  try {
    if (method === "limit") return (await limiter.limit("api", key)).allowed;
    if (method === "grant") await limiter.grant("quota", key, 1, { id: String(performance.now()) });
    else await limiter.reserve("api", key, 2, (reservation) => reservation.settle(1));
    return true;
  } catch (error) {
    if (error instanceof Unavailable) return false;
    throw error;
  }
}

async function offerCalls(method, key, calls, rate) {
  let allowed = 0;
  let longestMs = 0;
  async function timeCall() {
    const started = performance.now();
    if (await chargeKey(method, key)) allowed++;
    longestMs = Math.max(longestMs, performance.now() - started);
  }

  const running = [];
  const begun = performance.now();
  for (let i = 0; i < calls; i++) {
    const earlyMs = begun + (1000 * i) / rate - performance.now();
    if (earlyMs > 0) await setTimeout(earlyMs);
    running.push(timeCall());
  }
  console.log("offered");
  await Promise.all(running);
  console.log(`${calls} ${allowed} ${longestMs / 1000}`);
}

for await (const line of createInterface({ input: process.stdin })) {
  const [method, key, calls, rate] = line.split(" ");
  await offerCalls(method, key, Number(calls), Number(rate));
}
await app.close();
