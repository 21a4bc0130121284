// What the Node.js apps of client/testdata/middleware.toml share. .ci/lib/packages/web_app.py describes an app.

import http from "node:http";
import net from "node:net";
import { createInterface } from "node:readline";
import { finished } from "node:stream";
import * as stint from "stint";

/** Reads a request of Express, Fastify or NestJS. */
const NODE_REQUEST = { header: (req, name) => req.headers[name.toLowerCase()], path: (req) => req.url, method: (req) => req.method };

/** The middleware's options for a layer of the table. */
export function options(layer, limiter, read = NODE_REQUEST) {
  const limit = { policy: layer.policy_from ? (req) => read.header(req, layer.policy_from) : layer.policy, cost: layer.cost };
  const helper = layer.secret ? stint.secretHeader(layer.secret) : layer.header && stint.plainHeader(layer.header);
  limit.key = layer.wrapped ? (req) => helper(req) : helper;
  if (layer.own_key) limit.key = (req) => read.header(req, layer.own_key).trim();
  const skip = (layer.skip ?? layer.skip_method) && ((req) => read.path(req) === layer.skip || read.method(req) === layer.skip_method);
  const refund = layer.refund && ((status) => layer.refund.includes(status));
  const denialBody = layer.denial_type && ((result, req) => ({ body: `slöw down: ${result.reason} ${read.header(req, "X-Api-Key")}`, contentType: layer.denial_type }));
  return { limiter, skip, refund, denialBody, fail: layer.fail, ...(layer.also ? { limits: [limit, { policy: layer.also }] } : limit) };
}

/** The client's address for a Request, from the peer's address and the proxies that the app trusts. */
export function findAddress(spec, request, peer) {
  const hops = request.headers.get("X-Forwarded-For")?.split(",") ?? [];
  return (spec.proxy && hops.at(spec.proxy === "one" ? -1 : 0)) || peer;
}

/** Returns a signal that is aborted when Node's response has ended, or its caller has hung up. */
export function closeSignal(res) {
  const closed = new AbortController();
  finished(res, () => closed.abort());
  return closed.signal;
}

async function* model(spec, reservation) {
  const connection = net.connect(spec.backend, spec.backend_host);
  try {
    for await (const line of createInterface({ input: connection })) {
      if (line === "die") throw new Error("the backend has died");
      if (line.startsWith("usage ")) reservation.settle({ tokens: Number(line.slice(6)) });
      else yield `${line}\n`;
    }
  } finally {
    connection.destroy();
  }
}

/** Like an SDK's call, it returns the stream when the backend has begun to respond. */
async function callModel(spec, reservation) {
  const chunks = model(spec, reservation);
  await chunks.next();
  return chunks;
}

/** Returns a handler's status and body. */
export async function work(spec) {
  for await (const line of model(spec)) return { status: parseInt(line), body: line.slice(4, -1) };
}

/** Reserves, and returns the model's chunks. */
export async function meter(spec, limiter, query, signal) {
  const settings = { id: query.id, signal: query.plain ? undefined : signal };
  const limits = spec.reserve.map(([policy, key, cost]) => ({ policy, key, cost }));
  const r = await (limits.length === 1 ? limiter.open(...spec.reserve[0], settings) : limiter.open(limits, settings));
  return r.meter((query.awaited ? callModel : model)(spec, r), (chunk) => chunk.split("#").length - 1, { base: spec.base });
}

/** Responds to /stream with a Response. */
export async function streamResponse(spec, limiter, query, signal) {
  const chunks = await meter(spec, limiter, query, signal);
  if (query.unread === "fail") throw new Error("the handler has failed");
  if (query.unread) return chunks.return().then(() => new Response(""));
  return new Response(chunks);
}

/** The response to an error of a handler. */
export function responseTo(error) {
  if (error instanceof stint.Denied) return error.result;
  return { status: error instanceof stint.InvalidRequest ? 409 : 500, headers: {}, body: error.message };
}

function listenWithNode(address, handle) {
  return new Promise((listening) => http.createServer(handle).listen(address, listening));
}

/** Serves what build returns for each case's settings. */
export async function serve(build, listen = listenWithNode) {
  let app, limiter;
  for (const address of [{ host: "127.0.0.1", port: Number(process.argv[2]) }, { path: "app.sock" }]) {
    await listen(address, (...args) => app(...args));
  }
  for await (const line of createInterface({ input: process.stdin })) {
    try {
      if (line) {
        const spec = JSON.parse(line);
        limiter = new stint.Limiter(spec.stint, { timeoutMs: spec.timeout * 1000, flushTimeoutMs: spec.timeout * 100, requestIds: spec.request_ids });
        app = await build(spec, limiter);
      } else {
        await limiter.close();
      }
      console.log("done");
    } catch (error) {
      console.error(error);
      console.log("failed");
    }
  }
}
