// Runs under Bun, and under Node.js with its own Request and Response.
import { getRequestListener } from "@hono/node-server";
import { rateLimit } from "stint/fetch";
import { findAddress, options, responseTo, serve, streamResponse, work } from "./common.mjs";

const { Bun } = globalThis;
const REQUEST = { header: (request, name) => request.headers.get(name), path: (request) => new URL(request.url).pathname, method: (request) => request.method };

function withCors(handler) {
  return async (request, host) => {
    const isPreflight = request.method === "OPTIONS";
    const response = isPreflight ? new Response(null, { status: 204 }) : await handler(request, host);
    response.headers.set("Access-Control-Allow-Origin", "*");
    response.headers.append(isPreflight ? "Access-Control-Allow-Headers" : "Access-Control-Expose-Headers", isPreflight ? "*" : "X-Trace");
    return response;
  };
}

async function route(spec, limiter, request) {
  const { pathname, searchParams } = new URL(request.url);
  const query = Object.fromEntries(searchParams);
  if (pathname === "/stream") return streamResponse(spec, limiter, query, request.signal);
  if (pathname === "/settle") return Response.json(await limiter.settle("tokens", "acme", query.id, Number(query.cost)));
  if (pathname !== "/" && pathname !== "/any") return new Response("", { status: 404 });
  const { status, body } = await work(spec);
  return new Response(body || null, { status });
}

function respondToError(error) {
  const { status, headers, body } = responseTo(error);
  return new Response(body, { status, headers });
}

function build(spec, limiter) {
  const address = (request, host) => findAddress(spec, request, Bun ? host.requestIP(request)?.address : host.incoming.socket.remoteAddress);
  let handler = (request) => route(spec, limiter, request);
  if (spec.cors === "inside") handler = withCors(handler);
  for (const layer of spec.layers.toReversed()) handler = rateLimit({ ...options(layer, limiter, REQUEST), address }, handler);
  if (spec.cors === "outside") handler = withCors(handler);
  const fetch = (request, host) => handler(request, host).catch(respondToError);
  return Bun ? fetch : getRequestListener(fetch, { overrideGlobalObjects: false });
}

function listenWithBun({ host, port, path }, fetch) {
  Bun.serve(path ? { unix: path, fetch } : { hostname: host, port, idleTimeout: 0, fetch });
}

await serve(build, Bun && listenWithBun);
