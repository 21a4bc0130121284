// The header fields that middleware adds to a response.
import type { Result } from "../result.js";
import { findLatestLayer, type HeaderItem } from "./layers.js";
import type { Reply, Target } from "./response.js";

const EXPOSE = "access-control-expose-headers";
const LISTS = ["ratelimit", "ratelimit-policy"];

/** Adds the headers of a verdict. RateLimit fields are lists, to which each layer adds its policies. */
export function addRateLimitHeaders(target: Target, { allowed, headers, outdated }: Pick<Result, "allowed" | "headers"> & { outdated?: readonly HeaderItem[] }): void {
  const { incoming, response } = target;
  const reply = target.reply ?? findLatestLayer(target)?.reply;
  const source = reply ?? response;
  for (const name in headers) {
    const value = headers[name]!;
    setField(target, reply, name, LISTS.includes(name) ? mergeList(name, source.getHeader(name), value, outdated) : value);
  }
  if (allowed || incoming.headers.origin === undefined) return;
  // Cross-origin scripts can read these headers only if Access-Control-Expose-Headers lists them.
  const own = [...Object.keys(headers), ...LISTS.filter((name) => source.getHeader(name) !== undefined)];
  const exposed = splitList(source.getHeader(EXPOSE));
  const known = new Set(["cache-control", "content-type", ...exposed.map((name) => name.toLowerCase())]);
  const added = [...new Set(own)].filter((name) => !known.has(name));
  if (added.length > 0) setField(target, reply, EXPOSE, [...exposed, ...added].join(", "));
}

/** Returns the members of a header that is a list. */
function splitList(value: unknown): string[] {
  const lines = [value].flat().filter((line) => typeof line === "string");
  return lines.flatMap((line) => line.split(",")).map((member) => member.trim()).filter(Boolean);
}

function setField(target: Target, reply: Reply | undefined, name: string, value: string): void {
  reply?.header(name, value);
  if (!target.reply) target.response.setHeader(name, value);
}

function mergeList(field: string, earlier: unknown, value: string, outdated: readonly HeaderItem[] = []): string {
  if (typeof earlier !== "string") return value;
  const items = earlier.split(", ");
  for (const { name, headers } of outdated) {
    const old = headers[field]?.split(", ").find((item) => item.startsWith(`"${name}";`));
    const at = old === undefined ? -1 : items.indexOf(old);
    if (at >= 0) items.splice(at, 1);
  }
  return [...items, value].join(", ");
}
