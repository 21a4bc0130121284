// Prints how many bytes of each request survive young collections. It needs --expose-gc.
const { EventEmitter } = require("node:events");
const { Limiter } = require("stint");
const { rateLimit } = require("stint/express");

const REQUESTS = 200;
const middleware = rateLimit({ limiter: new Limiter(process.argv[2]), policy: "token-bucket:1000:1/s" });

async function serve() {
  const res = Object.assign(new EventEmitter(), { setHeader() {}, getHeader() {} });
  res.req = { ip: "192.0.2.1", headers: {}, socket: new EventEmitter(), res, body: Array(10_000).fill(0.5) };
  await new Promise((resolve) => middleware(res.req, res, resolve));
}

async function measure() {
  await serve();
  globalThis.gc();
  const before = process.memoryUsage().heapUsed;
  for (let i = 0; i < REQUESTS; i++) await serve();
  globalThis.gc({ type: "minor" });
  console.log(Math.round((process.memoryUsage().heapUsed - before) / REQUESTS));
}

void measure();
