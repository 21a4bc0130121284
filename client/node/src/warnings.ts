import type { IncomingMessage } from "node:http";
import { isInternal, parseAddress } from "./address.js";
import { Log } from "./log.js";

/** What to do in one framework. Each is a sentence without its full stop. */
export interface Cures {
  /** For a proxy at a Unix socket. */
  socket: string;
  /** For a proxy with an address. */
  proxy: string;
  cors: string;
}

type AddressFault = "no address" | "proxy's address" | "chosen address";
type Kind = AddressFault | "address key" | "late CORS" | "old server";

/** Logs each sign of a wrong setup once. No line has a key or other text of the caller. */
export class Warnings {
  readonly #log = new Log();
  readonly #given = new Set<Kind>();

  has(kind: Kind): boolean {
    return this.#given.has(kind);
  }

  /** Returns a sign that the client's address is wrong, unless it has been logged. */
  findAddressFault(incoming: IncomingMessage, address: string | undefined, trustsEveryProxy: boolean): AddressFault | undefined {
    if (trustsEveryProxy && !this.has("chosen address")) return "chosen address";
    // A socket loses its address when the caller hangs up.
    if (address === undefined) return this.has("no address") || incoming.socket.destroyed ? undefined : "no address";
    const { "x-forwarded-for": forwardedFor, forwarded, "x-real-ip": realIp } = incoming.headers;
    if (forwardedFor === undefined && forwarded === undefined && realIp === undefined) return undefined;
    if (!this.has("proxy's address") && isInternal(address)) {
      const listed = [...parseList(forwardedFor), ...parseList(realIp), ...parseForwarded(forwarded)];
      if (!listed.includes(address)) return "proxy's address";
    }
    if (this.has("chosen address")) return undefined;
    const hops = forwardedFor === address ? [address] : parseList(forwardedFor);
    return isChosen(address, hops, incoming.socket.remoteAddress) ? "chosen address" : undefined;
  }

  warnOfAddress(fault: AddressFault, address: string | undefined, cures: Cures): void {
    const messages = {
      "no address": `a request has no client address, so all such callers share the key 0.0.0.0, and no block of an address applies. For a proxy at a Unix socket, ${cures.socket}. Otherwise check what your proxy puts in X-Forwarded-For`,
      "proxy's address": `the client address ${address} looks like a proxy's, so all callers behind it share its limits and blocks. To count each of them, ${cures.proxy}`,
      "chosen address": `the client address may be chosen by the caller, who can then escape a limit or use up another's. Unless every trusted hop in X-Forwarded-For is a proxy of yours, ${cures.proxy}`,
    };
    this.#warn(fault, messages[fault]);
  }

  warnOfAddressKey(): void {
    this.#warn("address key", `a key is an address, and shares the limit of the client that has it. To count the client's address, return nothing from the key function. To count by a header, use header("X-Api-Key") of this package`);
  }

  warnOfLateCors(cures: Cures): void {
    this.#warn("late CORS", `a CORS layer runs after the limiter, so a browser cannot read a 429. To fix the order, ${cures.cors}`);
  }

  warnOfOldServer(): void {
    this.#warn("old server", "blocks of addresses need 0.5 on every node and sidecar. Until you upgrade stint, a blocked address passes with another key");
  }

  #warn(kind: Kind, message: string): void {
    if (this.has(kind)) return;
    this.#given.add(kind);
    this.#log.write(message);
  }
}

/** Reports whether an address comes from X-Forwarded-For although a public host has passed it on. */
function isChosen(address: string, hops: (string | undefined)[], remoteAddress: string | undefined): boolean {
  const at = hops.lastIndexOf(address);
  if (at < 0) return false;
  const peer = parseAddress(remoteAddress);
  return peer !== address && [...hops.slice(at + 1), peer].some((hop) => hop !== undefined && !isInternal(hop));
}

function parseList(value: string | string[] | undefined): (string | undefined)[] {
  return value === undefined ? [] : String(value).split(",").map(parseAddress);
}

/** Reads the parameters `for` of RFC 7239. */
function parseForwarded(value: string | undefined): (string | undefined)[] {
  return value === undefined ? [] : Array.from(value.matchAll(/\bfor="?([^";,]*)/gi), (match) => parseAddress(match[1]));
}
