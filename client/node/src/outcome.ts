// Tells from the response to a preflight whether a handler has run.
import type { ServerResponse } from "node:http";
import { splitList, type Target } from "./fields.js";
import { onClosed } from "./response.js";

export const ALLOW_METHODS = "access-control-allow-methods";
/** More of a body than any free response needs to be recognized. */
const MAX_BODY = 1024;

/** `late CORS` is free too, but the layer that has answered would not see a denial. */
export type Outcome = "free" | "late CORS" | "handler";

/** What a framework shows about a preflight. */
export interface Evidence {
  /** Reports whether a 404, whose body begins so, is there because no route has matched. */
  isUnrouted(body: string): boolean;
  /** Reports whether a handler has run after the CORS layer, which has only added its headers. */
  followsCors(): boolean;
}

/** Calls back once, as soon as the outcome is clear, and before the caller gets that part of the response. */
export function watchOutcome({ incoming, response, reply }: Target, evidence: readonly Evidence[], callback: (outcome: Outcome) => void): void {
  const hadCors = [ALLOW_METHODS, "access-control-allow-origin"].some((name) => (reply ?? response).getHeader(name) !== undefined);
  let head: { status: number; headers: Map<string, unknown> } | undefined;
  let body = "";
  let known = false;
  const report = (outcome: Outcome) => {
    if (known) return;
    known = true;
    callback(outcome);
  };
  const judge = (ended: boolean) => {
    const status = head?.status ?? response.statusCode;
    const read = (name: string) => splitList(head?.headers.get(name) ?? response.getHeader(name));
    const hasCors = read(ALLOW_METHODS).length > 0 || read("vary").some((name) => name.toLowerCase() === "access-control-request-method");
    const free = hasCors && !hadCors ? "late CORS" : "free";
    if (status === 405 || (status === 404 && evidence.some((layer) => layer.isUnrouted(body)))) return report(free);
    // The bodies that a free response may have, apart from none. `sendStatus(200)` writes the first.
    const bodies = hasCors && !evidence.some((layer) => layer.followsCors()) ? ["OK"] : [];
    if (status >= 200 && status < 300 && read("allow").length > 0) bodies.push(read("allow").join(","));
    const text = body.replaceAll(", ", ",");
    if (ended) report(bodies.some((allowed) => text === "" || text === allowed) ? free : "handler");
    else if (!bodies.some((allowed) => allowed.startsWith(text))) report("handler");
  };

  intercept(response, "writeHead", (status, ...rest) => {
    head = { status: Number(status), headers: readHeaders(rest.findLast((argument) => typeof argument === "object")) };
    if (!known) judge(false);
  });
  for (const method of ["write", "end"] as const) {
    intercept(response, method, (chunk) => {
      if (known) return;
      if (typeof chunk === "string") body += chunk.slice(0, MAX_BODY);
      else if (chunk instanceof Uint8Array) body += Buffer.from(chunk.subarray(0, MAX_BODY)).toString("latin1");
      judge(method === "end");
    });
  }
  onClosed(incoming, response, () => report("handler"));
}

/** No event tells of these calls, and `getHeader` does not know the headers that are passed to `writeHead`. */
function intercept(response: ServerResponse, method: "writeHead" | "write" | "end", before: (...args: unknown[]) => void): void {
  const original = response[method].bind(response) as (...args: unknown[]) => never;
  response[method] = (...args: unknown[]) => {
    before(...args);
    return original(...args);
  };
}

/** Reads the headers of `writeHead`: an object, pairs, or names and values in turn. */
function readHeaders(given: unknown): Map<string, unknown> {
  let pairs = Object.entries(given ?? {}) as unknown[][];
  if (Array.isArray(given)) pairs = Array.isArray(given[0]) ? (given as unknown[][]) : given.flatMap((name: unknown, i) => (i % 2 === 0 ? [[name, given[i + 1]]] : []));
  return new Map(pairs.map(([name, value]) => [String(name).toLowerCase(), value]));
}
