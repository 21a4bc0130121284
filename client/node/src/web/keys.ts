// Derives keys from headers in the same way as the Go middleware, so that services in both languages share a caller's counter.
import { isUtf8 } from "node:buffer";
import { createHash } from "node:crypto";
import type { IncomingHttpHeaders } from "node:http";
import { MAX_KEY } from "../errors.js";
import { counterName } from "../names.js";
import { makeWeakField } from "../weakfield.js";
import { addressKey, isNetwork, parseAddress } from "./address.js";

/** A request of Node, Express or Fastify. */
export interface HasHeaders {
  headers: IncomingHttpHeaders;
  rawHeaders?: string[];
  raw?: { rawHeaders?: string[] };
}

const NAMES_ADDRESS = /^ip$|([-_]ip|clientip|-ipv6|remote[-_]addr(ess)?|client-addr(ess)?|forwarded[-_]for|external-address)$/;
const NAMES_DESTINATION = /(^|[-_.])(destination|dest|dst|target|server|upstream|backend|local)($|[-_.])/;
/** Headers that a browser adds automatically, even to a preflight. */
const IN_PREFLIGHTS = /^(host|origin|referer|user-agent|accept(-.*)?|sec-.*)$/;
/** The spellings are part of stored keys, so the list must not change. */
const SCHEMES = new Map(["Bearer", "ApiKey", "Api-Key", "AWS4-HMAC-SHA256", "DPoP", "JWT", "NTLM", "OAuth"].map((scheme) => [scheme.toLowerCase(), scheme]));

/** The max UTF-8 bytes per UTF-16 code unit. */
const MAX_BYTES_PER_CHAR = 3;

const records = {
  /** The address keys that `header` produced for a request. They are intended, and so cause no warning. */
  headerAddresses: makeWeakField<object, string[]>(),
  /** Maps each key function from `header` to its header name, unless a real preflight also has that header. */
  keyHeaders: new WeakMap<object, string>(),
};
// A key function and the middleware may come from different copies of the package, so all copies share the first copy's records.
const RECORDS = Symbol.for("stint.keys");
if (!(RECORDS in globalThis)) Reflect.defineProperty(globalThis, RECORDS, { value: records });
const { headerAddresses, keyHeaders } = (Reflect.get(globalThis, RECORDS) ?? records) as typeof records;

/**
 * Returns a key function that takes the value of a header, such as X-Api-Key. A request is keyed by the client's address if the
 * header is missing. The same applies if the value is an address, so that callers cannot use up each other's limits. In a header
 * with a name like X-Real-Ip or CF-Connecting-IP, which your proxy must set, an address is used as the key.
 *
 * A caller who makes up a new value for each request is never denied. So check the value first, or limit addresses too.
 *
 * Do not pass X-Forwarded-For: a caller can prepend to that list, and each spelling of the list would get a new counter. Omit the
 * key instead, so that the middleware counts by the client's address.
 */
export function header(name: string): (request: HasHeaders) => string | undefined {
  if (typeof name !== "string" || !/^[\w!#$%&'*+.^`|~-]+$/.test(name)) throw new TypeError(`want the name of a header, such as "X-Api-Key", not "${String(name)}"`);
  const lower = name.toLowerCase();
  const namesAddress = NAMES_ADDRESS.test(lower) && !NAMES_DESTINATION.test(lower);
  const hasCredentials = lower.endsWith("authorization");
  const readKey = (request: HasHeaders) => {
    const value = decodeValue(readFirstHeader(request, lower));
    if (namesAddress && parseAddress(value) !== undefined) {
      const key = addressKey(value);
      headerAddresses.set(request, [...(headerAddresses.get(request) ?? []), key]);
      return key;
    }
    const slash = value.indexOf("/");
    if (value === "" || isNetwork(slash < 0 ? value : value.slice(0, slash))) return undefined;
    return canonicalizeScheme(value, hasCredentials);
  };
  if (!namesAddress && !IN_PREFLIGHTS.test(lower)) keyHeaders.set(readKey, lower);
  return readKey;
}

/** Reports whether `key` was created by `header`, and the request has the header that it reads. */
export function hasKeyHeader({ headers }: HasHeaders, key: object | undefined): boolean {
  const name = key && keyHeaders.get(key);
  return name !== undefined && headers[name] !== undefined;
}

export function isHeaderAddress(request: object, key: string): boolean {
  return headerAddresses.get(request)?.includes(key) ?? false;
}

/** Hashes a key that is too long for the server. */
export function shortenKey(policy: string, key: string): string {
  if ((policy.length + key.length) * MAX_BYTES_PER_CHAR < MAX_KEY) return key;
  return Buffer.byteLength(counterName(policy, key)) > MAX_KEY ? `sha256:${createHash("sha256").update(key).digest("hex")}` : key;
}

/**
 * Returns the first value of a header. Node joins repeated headers, which would let a caller get many keys for one credential.
 */
function readFirstHeader(request: HasHeaders, name: string): string {
  const value = request.headers[name];
  if (typeof value !== "string") return String((Array.isArray(value) ? value[0] : value) ?? "");
  if (!value.includes(", ")) return value;
  const raw = request.raw?.rawHeaders ?? request.rawHeaders ?? [];
  const lines = raw.filter((_, i) => i % 2 === 1 && raw[i - 1]!.toLowerCase() === name);
  return lines.join(", ") === value ? lines[0]! : value; // keep a value that other middleware has set
}

/** Trims a header value and decodes it as UTF-8 if it is valid. Node reads headers as Latin-1, but keys are sent as UTF-8. */
function decodeValue(value: string): string {
  if (!/[\x80-\xff]/.test(value)) return value.trim();
  const bytes = Buffer.from(value, "latin1");
  const isEncoded = isUtf8(bytes) && bytes.toString("latin1") === value;
  return isEncoded ? bytes.toString().replace(/^\p{White_Space}+|(?<!\p{White_Space})\p{White_Space}+$/gu, "") : value;
}

/**
 * Normalizes the authentication scheme, which is case-insensitive and may be followed by any number of spaces (RFC 9110, section
 * 11).
 */
function canonicalizeScheme(value: string, hasCredentials: boolean): string {
  const space = value.search(/[ \t]/);
  if (space < 0) return value;
  const scheme = value.slice(0, space).replace(/[A-Z]+/g, (letters) => letters.toLowerCase());
  if (!hasCredentials && scheme !== "bearer") return value;
  const usual = SCHEMES.get(scheme) ?? scheme.replace(/^[a-z]/, (letter) => letter.toUpperCase());
  return `${usual} ${value.slice(space).replace(/^[ \t]+/, "")}`;
}
