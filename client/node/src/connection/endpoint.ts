import { readFileSync } from "node:fs";
import { isIP } from "node:net";
import type { ConnectionOptions } from "node:tls";

const DEFAULT_PORT = 6390;
const TLS_FILES = new Map<string, "ca" | "cert" | "key">([["ssl_ca_certs", "ca"], ["ssl_certfile", "cert"], ["ssl_keyfile", "key"]]);

/** How to reach one node. */
export interface Endpoint {
  /** The address, for messages. It has no credentials. */
  name: string;
  socket: { host: string; port: number; tls?: ConnectionOptions } | { path: string };
  /** The arguments of AUTH, or none. */
  auth: string[];
  db: string;
}

/** Parses URLs. Errors never quote a URL, because any part of a malformed URL may be the password. */
export function parseEndpoints(urls: string | readonly string[], tls?: ConnectionOptions): Endpoint[] {
  const list: unknown = typeof urls === "string" ? splitList(urls) : urls;
  if (!Array.isArray(list) || list.length === 0 || !list.every((url) => typeof url === "string")) {
    throw new TypeError("want a URL such as redis://localhost:6390, or a list of them");
  }
  const endpoints = list.map((url, i) => {
    try {
      return parseEndpoint(url.trim(), tls);
    } catch (error) {
      throw new TypeError(`URL ${i + 1} is invalid: ${(error as Error).message}`);
    }
  });
  // Reject mismatched databases and missing credentials or TLS now, because they would only show after a failover. Another
  // database would give every caller a fresh quota.
  if (new Set(endpoints.map(({ db }) => Number(db))).size > 1) throw new TypeError("the URLs name different databases: use the same database in all of them");
  if (list.some((url) => !/[/@]/.test(url)) && list.some((url) => url.includes("@") || (!tls && url.includes("rediss:")))) {
    throw new TypeError("a bare host does not inherit another URL's password or TLS: give each node a whole URL");
  }
  return endpoints;
}

/** Splits at commas, except for those in a password. */
function splitList(text: string): string[] {
  const urls: string[] = [];
  for (const part of text.split(/,(?=\s*[a-z+]+:\/\/)/i)) {
    const hosts = part.lastIndexOf("@") + 1;
    const [first = "", ...rest] = part.slice(hosts).split(",");
    urls.push(part.slice(0, hosts) + first, ...rest);
  }
  return urls.filter((url) => url.trim() !== "");
}

function parseEndpoint(text: string, tls?: ConnectionOptions): Endpoint {
  // The URL class accepts credentials only before a host, so a Unix socket gets a placeholder host.
  const unix = /^(?:unix:(?:\/\/([^/]*@)?)?)?(\/.*)$/.exec(text);
  const full = unix ? `unix://${unix[1] ?? ""}socket${unix[2]}` : text.includes("://") ? text : `${tls ? "rediss" : "redis"}://${text}`;
  if (!URL.canParse(full)) throw new Error("want redis://user:password@host:port/db, with special characters percent-encoded");
  const url = new URL(full);
  const secure = url.protocol === "rediss:";
  if (!unix && !secure && url.protocol !== "redis:") throw new Error("want the scheme redis://, rediss:// or unix:///");
  if (url.hostname === "" || url.hash !== "") throw new Error("the host is missing, or a # is not encoded as %23");
  if (tls && !secure && !unix) throw new Error("the option tls needs rediss://");

  const files: ConnectionOptions = {};
  for (const [name, value] of url.searchParams) {
    const option = TLS_FILES.get(name);
    if (option && secure) files[option] = readFileSync(value);
    else if (name !== "db") throw new Error(`unknown query parameter: want db or, with rediss://, ${[...TLS_FILES.keys()].join(", ")}`);
  }
  if (files.cert) files.key ??= tls?.key ?? files.cert;

  const db = url.searchParams.get("db") ?? ((!unix && url.pathname.slice(1)) || "0");
  if (!/^\d+$/.test(db)) throw new Error("the database must be a number");
  const password = decodeURIComponent(url.password);
  const auth = url.username ? [decodeURIComponent(url.username), password] : password ? [password] : [];
  if (unix) {
    const path = decodeURIComponent(url.pathname);
    return { name: path, socket: { path }, auth, db };
  }
  const host = url.hostname.replace(/^\[|\]$/g, "");
  const port = Number(url.port || DEFAULT_PORT);
  const servername = isIP(host) ? undefined : host.replace(/\.$/, ""); // a TLS name has no final dot (RFC 6066, section 3)
  return { name: `${url.hostname}:${port}`, socket: { host, port, tls: secure ? { servername, ...tls, ...files } : undefined }, auth, db };
}
