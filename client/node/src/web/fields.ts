// The header fields that middleware adds to a response.
import type { Result } from "../result.js";
import type { Exchange } from "./exchange.js";
import type { HeaderItem } from "./layers.js";

const EXPOSE = "access-control-expose-headers";
const LISTS = ["ratelimit", "ratelimit-policy"];

/** The header fields of a response, by their names in lower case. */
export interface Fields {
  get(name: string): unknown;
  set(name: string, value: string): unknown;
}

type FieldVerdict = Pick<Result, "allowed" | "headers"> & { outdated?: readonly HeaderItem[] };

/** Adds the headers of a verdict. RateLimit fields are lists, to which each layer adds its policies. */
export function addRateLimitHeaders(fields: Fields, exchange: Exchange, { allowed, headers, outdated }: FieldVerdict): void {
  for (const name in headers) {
    const value = headers[name]!;
    fields.set(name, LISTS.includes(name) ? mergeList(name, fields.get(name), value, outdated) : value);
  }
  if (allowed || exchange.readHeader("origin") === undefined) return;
  // Cross-origin scripts can read these headers only if Access-Control-Expose-Headers lists them.
  const own = [...Object.keys(headers), ...LISTS.filter((name) => fields.get(name))];
  const exposed = splitList(fields.get(EXPOSE));
  const known = new Set(["cache-control", "content-type", ...exposed.map((name) => name.toLowerCase())]);
  const added = [...new Set(own)].filter((name) => !known.has(name));
  if (added.length > 0) fields.set(EXPOSE, [...exposed, ...added].join(", "));
}

/** Returns the members of a header that is a list. */
function splitList(value: unknown): string[] {
  const lines = [value].flat().filter((line) => typeof line === "string");
  return lines.flatMap((line) => line.split(",")).map((member) => member.trim()).filter(Boolean);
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
