import { Log } from "../log.js";
import { isInternal, parseAddress } from "../address.js";
import type { Exchange, SetupHints } from "./exchange.js";

type AddressFault = "no address" | "proxy's address" | "chosen address";
type Kind = AddressFault | "address key" | "preflight";

/** Reports whether a request has the shape of a browser's CORS preflight. */
export function isPreflight(exchange: Exchange): boolean {
  return exchange.method === "OPTIONS" && exchange.readHeader("origin") !== undefined && exchange.readHeader("access-control-request-method") !== undefined;
}

/** Logs each kind of misconfiguration once, without quoting keys or other text from the caller. */
export class Warnings {
  readonly #log = new Log();
  readonly #logged = new Set<Kind>();

  hasLogged(kind: Kind): boolean {
    return this.#logged.has(kind);
  }

  /** Returns a suspected problem with the client's address, unless that problem has already been logged. */
  findAddressFault(exchange: Exchange, address: string | undefined): AddressFault | undefined {
    if (exchange.trustsEveryProxy && !this.hasLogged("chosen address")) return "chosen address";
    if (address === undefined) return this.hasLogged("no address") ? undefined : "no address";
    const forwardedFor = exchange.readHeader("x-forwarded-for");
    const forwarded = exchange.readHeader("forwarded");
    const realIp = exchange.readHeader("x-real-ip");
    if (forwardedFor === undefined && forwarded === undefined && realIp === undefined) return undefined;
    const hops = forwardedFor === address ? [address] : parseList(forwardedFor);
    const at = hops.lastIndexOf(address);
    if (!this.hasLogged("proxy's address") && isInternal(address)) {
      const isListed = at >= 0 || [...parseList(realIp), ...parseForwarded(forwarded)].includes(address);
      const trustsTooFew = at > 0 && hops.slice(0, at).some(isPublic);
      if (!isListed || trustsTooFew) return "proxy's address";
    }
    if (this.hasLogged("chosen address") || at < 0) return undefined;
    const passedPublicHop = hops.slice(at + 1).some(isPublic);
    return passedPublicHop && parseAddress(exchange.peer) !== address ? "chosen address" : undefined;
  }

  warnOfAddress(fault: AddressFault, address: string | undefined, hints: SetupHints): void {
    const messages = {
      "no address": `a request has no client address, so all such callers share the key 0.0.0.0, and no block of an address applies. ${hints.noAddress}. Otherwise check what your proxy puts in X-Forwarded-For`,
      "proxy's address": `the client address ${address} looks like a proxy's, so all callers behind it share its limits and blocks. To count each of them, ${hints.proxy}`,
      "chosen address": `the client address may be chosen by the caller, if the app trusts a hop in X-Forwarded-For that is not your proxy. The caller could then escape a limit or use up another's. Ignore this if the addresses after the client's are those of your own proxies or CDN. Otherwise ${hints.proxy}`,
    };
    this.#warnOnce(fault, messages[fault]);
  }

  warnOfAddressKey(): void {
    this.#warnOnce("address key", `a request's key is an address, so it shares that address's limit. To count the client's address, return nothing from the key function. To count by a header, use header("X-User") or secretHeader("X-Api-Key") of this package`);
  }

  warnOfPreflight(hints: SetupHints): void {
    this.#warnOnce("preflight", `preflights are charged, because they reach the limiter. To make them free, and to let pages read a denial, answer them in a CORS layer first: ${hints.cors}`);
  }

  #warnOnce(kind: Kind, message: string): void {
    if (this.hasLogged(kind)) return;
    this.#logged.add(kind);
    this.#log.write(message);
  }
}

function isPublic(hop: string | undefined): boolean {
  return hop !== undefined && !isInternal(hop);
}

function parseList(value: string | undefined): (string | undefined)[] {
  return value === undefined ? [] : value.split(",").map(parseAddress);
}

/** Reads the parameters `for` of RFC 7239. */
function parseForwarded(value: string | undefined): (string | undefined)[] {
  return value === undefined ? [] : Array.from(value.matchAll(/\bfor="?([^";,]*)/gi), (match) => parseAddress(match[1]));
}
