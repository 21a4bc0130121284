// Rejects text that cannot be a policy. The server would report most such text as an unknown policy, which fails open.
import { stripTier } from "../names.js";

const ALGORITHMS = ["token-bucket", "leaky-bucket", "fixed-window", "sliding-window", "sliding-log", "concurrency", "calendar-window"];
/** A higher rate is offered as a sliding window, because a sliding log stores each request. */
const MAX_LOG_LIMIT = 1000;
const NAME = /^[\w.-]{1,64}$/;
const RATE = /^(\d+)\s*(?:\/|per)\s*(\d*)\s*([smhd]|(?:sec|second|min|minute|hour|day)s?)$/;

/** Accepts a name with an optional tier, or an inline limit, whose numbers the server validates. */
export function checkPolicyText(text: string): void {
  const name = stripTier(text);
  const lower = name.toLowerCase();
  const isName = NAME.test(name) && lower !== "id" && !ALGORITHMS.includes(lower);
  const isInline = ALGORITHMS.some((algorithm) => lower.startsWith(`${algorithm}:`));
  if (isName || isInline) return;
  const inline = inlineLimitForRate(text);
  if (inline) throw new TypeError(`"${text}" is a rate, not a policy: write "${inline}", or the name of a stored policy`);
  throw new TypeError(`"${text}" cannot be a policy: want a name such as "api" or "api@pro", or an inline limit such as "token-bucket:20:100/m"`);
}

/** Converts a rate as other limiters write it, such as 3/minute or 100 per 15 minutes. */
function inlineLimitForRate(text: string): string | undefined {
  const [, limit, periods, unit] = RATE.exec(text.trim().toLowerCase()) ?? [];
  if (!unit) return undefined;
  const algorithm = Number(limit) <= MAX_LOG_LIMIT ? "sliding-log" : "sliding-window";
  return `${algorithm}:${limit}:${periods || 1}${unit[0]}`;
}
