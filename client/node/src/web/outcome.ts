// Infers from the response to a CORS preflight whether a handler has run.
import type { ServerResponse } from "node:http";
import { splitList } from "./fields.js";
import { onClosed, type Target } from "./response.js";

export const ALLOW_METHODS = "access-control-allow-methods";
/** How much of the body is inspected. It is enough to recognize any response that makes a preflight free. */
const MAX_BODY = 1024;

export type Outcome = "free" | "handler";
/**
 * Misconfigurations: the CORS layer runs after the limiter and would miss denials, or an apparent CORS response is being charged.
 */
export type CorsFault = "late CORS" | "charged CORS";

/** A response, as far as it has been written. */
export interface WrittenResponse {
  status: number;
  body: string;
  ended: boolean;
  /** The status is 2xx, and the header Allow is there. */
  hasAllow: boolean;
  /** `hasAllow` is true, and the body lists the same methods as the Allow header. */
  repeatsAllow: boolean;
}

/** Framework-specific evidence of whether a preflight has reached a handler. */
export interface HandlerEvidence {
  /** Reports whether a handler is known to have run, regardless of what the response looks like. */
  ranHandler(): boolean;
  /** Reports whether the framework itself responds. */
  isFrameworkResponse(written: WrittenResponse): boolean;
  /** Reports whether the responding layer may have set the CORS headers itself. Headers set by another layer prove nothing. */
  mayBeCorsLayer(): boolean;
}

interface Fields {
  getHeader(name: string): unknown;
}

/** Reports whether a response has the fields with which a CORS layer answers a preflight. */
export function hasPreflightFields(fields: Fields): boolean {
  const varies = splitList(fields.getHeader("vary")).some((name) => name.toLowerCase() === "access-control-request-method");
  return varies || fields.getHeader(ALLOW_METHODS) !== undefined;
}

function hasCorsFields(fields: Fields): boolean {
  return fields.getHeader("access-control-allow-origin") !== undefined || fields.getHeader(ALLOW_METHODS) !== undefined;
}

/** Calls `onOutcome` once, as soon as the outcome is clear, and before the caller gets that part of the response. */
export function watchPreflightOutcome(target: Target, evidence: readonly HandlerEvidence[], onFault: (fault: CorsFault) => void, onOutcome?: (outcome: Outcome) => void): void {
  const { incoming, response, reply } = target;
  const hadCors = hasCorsFields(reply ?? response);
  let head: Map<string, unknown> | undefined;
  // `getHeader` does not know the headers that are passed to `writeHead`.
  const fields: Fields = { getHeader: (name) => head?.get(name) ?? response.getHeader(name) };
  let body = "";
  let outcome: Outcome | undefined;
  const report = (found: Outcome | undefined) => {
    if (outcome || !found) return;
    outcome = found;
    if (outcome === "free" && !hadCors && hasPreflightFields(fields)) onFault("late CORS");
    onOutcome?.(outcome);
  };
  const inspectResponse = (ended: boolean) => {
    const status = response.statusCode;
    const succeeds = status >= 200 && status < 300;
    const allow = succeeds ? splitList(fields.getHeader("allow")).join() : "";
    const written = { status, body, ended, hasAllow: allow !== "", repeatsAllow: allow !== "" && allow === splitList(body).join() };
    const isOverridden = incoming.method !== "OPTIONS";
    report(isOverridden ? "handler" : classifyResponse(written, hasPreflightFields(fields), evidence));
    if (outcome === "handler" && ended && succeeds && isEmpty(body) && hasCorsFields(fields)) onFault("charged CORS");
  };

  // Wrap `writeHead`, `write` and `end`, because no event reports these calls. `writeHead` sends nothing yet, so it can run
  // first.
  const writeHead = response.writeHead.bind(response) as (...args: unknown[]) => ServerResponse;
  response.writeHead = (...args: unknown[]) => {
    const result = writeHead(...args);
    head = readHeaders(args.findLast((argument) => typeof argument === "object"));
    if (!outcome) inspectResponse(false);
    return result;
  };
  for (const method of ["write", "end"] as const) {
    intercept(response, method, (chunk) => {
      if (body.length >= MAX_BODY) return;
      if (typeof chunk === "string") body += chunk.slice(0, MAX_BODY);
      else if (chunk instanceof Uint8Array) body += Buffer.from(chunk.subarray(0, MAX_BODY)).toString("latin1");
      inspectResponse(method === "end");
    });
  }
  onClosed(incoming, response, () => report("handler"));
}

/**
 * Decides whether a handler wrote the response. Returns undefined while the rest of the response could still make the preflight
 * free.
 */
function classifyResponse(written: WrittenResponse, isCors: boolean, evidence: readonly HandlerEvidence[]): Outcome | undefined {
  const { status, body, ended, hasAllow } = written;
  if (evidence.some((layer) => layer.ranHandler())) return "handler";
  if (evidence.some((layer) => layer.isFrameworkResponse(written))) return "free";
  if (ended) return isCors && isEmpty(body) && evidence.every((layer) => layer.mayBeCorsLayer()) ? "free" : "handler";
  const mayBeFree = isCors || hasAllow || status === 404;
  return mayBeFree && isEmpty(body) ? undefined : "handler";
}

/** Treats "OK" as empty too, because Express's `sendStatus(200)` writes that body. */
function isEmpty(body: string): boolean {
  return body === "" || body === "OK";
}

/** Calls `before` with the arguments of each call of a method. */
export function intercept<Method extends string>(object: Record<Method, (...args: never[]) => unknown>, method: Method, before: (...args: unknown[]) => void): void {
  const original = object[method];
  object[method] = function (this: unknown, ...args) {
    before(...args);
    return original.apply(this, args);
  };
}

/** Reads the headers of `writeHead`: an object, pairs, or alternating names and values. */
function readHeaders(given: unknown): Map<string, unknown> {
  let pairs = Object.entries(given ?? {}) as unknown[][];
  if (Array.isArray(given)) pairs = Array.isArray(given[0]) ? (given as unknown[][]) : given.flatMap((name: unknown, i) => (i % 2 === 0 ? [[name, given[i + 1]]] : []));
  return new Map(pairs.map(([name, value]) => [String(name).toLowerCase(), value]));
}
