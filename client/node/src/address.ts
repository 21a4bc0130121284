import { isIPv4, isIPv6 } from "node:net";

/**
 * Returns the key under which a client's address is counted, as the server and the Go middleware spell it. An IPv6
 * address counts by its /64, and one that stands for an IPv4 host as that host. What is no address counts as 0.0.0.0.
 */
export function addressKey(address: string | undefined): string {
  const host = (address ?? "").trim().replace(/^\[(.*)\](:\d+)?$|^([^:]*):\d+$/, "$1$3").replace(/%.*/, "");
  if (isIPv4(host)) return host;
  if (!isIPv6(host)) return "0.0.0.0";
  const mapped = /^::ffff:([\d.]+\.\d+)$/.exec(host); // the usual case on a dual-stack listener
  if (mapped) return mapped[1]!;

  const [head = [], tail = []] = canonical(host).split("::").map((half) => (half ? half.split(":") : []));
  const groups = [...head, ...Array<string>(8 - head.length - tail.length).fill("0"), ...tail];
  const hex = groups.map((group) => group.padStart(4, "0")).join("");
  const bytes = [...Buffer.from(hex, "hex")];
  if (hex.startsWith("00000000000000000000ffff")) return bytes.slice(12).join(".");

  const nat64 = hex.startsWith("0064ff9b");
  const teredo = hex.startsWith("20010000");
  let embedded = "";
  if (hex.startsWith("2002")) embedded = bytes.slice(2, 6).join(".");
  else if (teredo) embedded = bytes.slice(12).map((byte) => byte ^ 0xff).join(".");
  else if (nat64 && hex.slice(16, 24) === "00000000") embedded = bytes.slice(12).join(".");
  // A private address is not the host that has it here, whose exemptions it would get.
  if (embedded && !NOT_PUBLIC.test(embedded)) return embedded;
  // The /64 of NAT64 and Teredo is the translator's.
  return nat64 || teredo ? canonical(host) : `${canonical(`${groups.slice(0, 4).join(":")}::`)}/64`;
}

/** Private, loopback, link-local, multicast, unspecified and broadcast addresses. */
const NOT_PUBLIC = /^((10|127|172\.(1[6-9]|2\d|3[01])|192\.168|169\.254|22[4-9]|23\d)\.|0\.0\.0\.0$|255\.255\.255\.255$)/;

function canonical(ipv6: string): string {
  return new URL(`http://[${ipv6}]`).hostname.slice(1, -1);
}
