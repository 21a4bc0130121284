import { type IncomingMessage, type ServerResponse, STATUS_CODES } from "node:http";
import { type ExecutionContext, HttpException, type NestInterceptor, StreamableFile } from "@nestjs/common";
import type { FastifyReply, FastifyRequest } from "fastify";
import "./index.js"; // first load the code that needs Node's built-in modules; see runtime.ts
import { Log } from "./log.js";
import { makeLayer } from "./web/copies.js";
import { makeExpressExchange } from "./web/expressexchange.js";
import { makeFastifyExchange } from "./web/fastifyexchange.js";
import { addRateLimitHeaders } from "./web/fields.js";
import type { Verdict } from "./web/middleware.js";
import type { NodeExchange } from "./web/nodeexchange.js";
import type { MiddlewareOptions } from "./web/options.js";

export { header, plainHeader, secretHeader } from "./web/keys.js";
// eslint-disable-next-line @typescript-eslint/no-explicit-any -- as in Nest's getRequest, because guards add their own fields
type AnyRequest = any;
export type RateLimitOptions<Request extends object = AnyRequest> = MiddlewareOptions<Request>;

/**
 * Returns an interceptor for NestJS's HTTP routes, on Express or Fastify. It runs after all guards, so its functions see the user
 * in the request. A denial is thrown as an HttpException.
 */
export function rateLimit<Request extends object = AnyRequest>(options: RateLimitOptions<NoInfer<Request>>): NestInterceptor {
  const layer = makeLayer(options as MiddlewareOptions<object>);
  let hasWarned = false;
  return {
    async intercept(context, next) {
      const kind = context.getType();
      if (kind !== "http") {
        if (!hasWarned) new Log().write(`handlers of the type ${kind} are not limited, because the interceptor is for HTTP routes: call limiter.limit in them`);
        hasWarned = true;
        return next.handle();
      }
      const exchange = makeExchange(context);
      const verdict = await layer.decide(exchange);
      // The content type is left to whoever writes the body, which may be the application's exception filter.
      const { "content-type": type, ...headers } = verdict.headers;
      // Nest begins a stream of server-sent events without waiting for interceptors.
      if (!exchange.response.headersSent) addRateLimitHeaders(exchange, exchange, { ...verdict, headers });
      if (!verdict.allowed) throw makeException(verdict, type);
      return next.handle();
    },
  };
}

function makeExchange(context: ExecutionContext): NodeExchange<object> {
  const http = context.switchToHttp();
  const response = http.getResponse<FastifyReply | ServerResponse>();
  if ("raw" in response) return makeFastifyExchange(http.getRequest<FastifyRequest>(), response);
  return makeExpressExchange(http.getRequest<IncomingMessage>(), response);
}

/** Exception filters expect an object, which Nest sends as JSON. Only a StreamableFile is sent as it is. */
function makeException({ status, body, hasOwnBody }: Verdict, type: string | undefined): HttpException {
  // toJSON keeps a filter that embeds the file in its own JSON from showing the stream's internals.
  const content = hasOwnBody ? Object.assign(new StreamableFile(Buffer.from(body), { type }), { toJSON: () => body }) : (JSON.parse(body) as object);
  const exception = new HttpException(content, status);
  exception.message = STATUS_CODES[status]!;
  return exception;
}

// Supports default imports in code that is compiled to CommonJS.
export * as default from "./nest.js";
