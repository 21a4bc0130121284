// Reads a request of Fastify, also for NestJS.
import type { FastifyReply, FastifyRequest } from "fastify";
import type { SetupHints } from "./exchange.js";
import { NodeExchange } from "./nodeexchange.js";

const HINTS: SetupHints = {
  noAddress: "For a proxy at a Unix socket, create the server with trustProxy: (address, hop) => hop === 0",
  proxy: 'set trustProxy to the addresses of your proxies, as in Fastify({ trustProxy: "10.0.0.0/8" })',
  cors: "register @fastify/cors before the limiter",
};

export function makeFastifyExchange(request: FastifyRequest, reply: FastifyReply): NodeExchange<FastifyRequest> {
  return new NodeExchange({
    request,
    ip: request.ip,
    hints: HINTS,
    trustsEveryProxy: false, // Fastify does not expose its trustProxy option
    incoming: request.raw,
    response: reply.raw,
    reply,
  });
}
