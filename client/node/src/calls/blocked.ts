// The response for a known block or ban while no node decides. It is worded like the server's, but has no RateLimit fields, because
// the client does not know a policy's window.
import { type LimitResult, makeResult, type Result, tighterLimit } from "../result.js";

const BLOCKED = { title: "Blocked", detail: "You are blocked." };
const BANNED = { title: "Blocked for a while", detail: "You were refused too often and are blocked for a while." };
const LARGER_UNITS = [["day", 86_400], ["hour", 3600], ["minute", 60]] as const;

export function makeBlockedResult(rows: LimitResult[]): Result {
  const { reason, retryAfterMs } = rows.reduce(tighterLimit);
  const seconds = retryAfterMs === null ? undefined : Math.ceil(retryAfterMs / 1000);
  const { title, detail } = reason === "banned" ? BANNED : BLOCKED;
  const problem = {
    type: "https://iana.org/assignments/http-problem-types#abnormal-usage-detected",
    title,
    status: 429,
    detail: `${detail} ${adviseRetry(seconds)}`,
    "violated-policies": rows.filter(({ allowed }) => !allowed).map(({ policy }) => policy),
  };
  const headers: Record<string, string> = { "cache-control": "no-store", "content-type": "application/problem+json" };
  if (seconds !== undefined) headers["retry-after"] = String(seconds);
  return makeResult(429, headers, `${JSON.stringify(problem)}\n`, retryAfterMs ?? -1, rows);
}

function adviseRetry(seconds: number | undefined): string {
  if (seconds === undefined) return "Waiting does not help.";
  const [unit, length] = LARGER_UNITS.find(([, each]) => seconds > 2 * each) ?? ["second", 1];
  const count = Math.ceil(seconds / length);
  return `Try again in ${count} ${unit}${count === 1 ? "" : "s"}.`;
}
