// Describes limits and policy options in words.

/** @import {Key, Limit} from './types.js' */
import {formatCount, formatNumber, formatRatePeriod, formatSpan, noun} from './format.js';

/** @param {Limit} p */
export function describeLimit(p) {
  if (p.cap === 'unlimited') return 'Unlimited';
  const amount = (n = 0) => {
    if (p.unit !== 'content-bytes' || n < 1e6) return formatNumber(n);
    return n >= 1e9 ? n / 1e9 + ' GB' : n / 1e6 + ' MB';
  };
  const limit = amount(p.limit);
  const periodMs = p.period_ms ?? 0;
  const per = formatRatePeriod(periodMs);
  /** @type {Record<string, () => string>} */
  const sentences = {
    'token-bucket': () => `Burst of ${limit}, then ${amount(p.rate)} ${per}`,
    'leaky-bucket': () => `${amount(p.rate)} ${per}, evenly spaced, with a queue of up to ${limit}`,
    'fixed-window': () => `${limit} ${per}, ` + (periodMs === 864e5 ? 'resets at midnight UTC' : 'then resets'),
    'sliding-window': () => `${limit} ${per}, sliding`,
    'sliding-log': () => `${limit} in any ${formatSpan(periodMs)}`,
    'concurrency': () => `${limit} at a time, for up to ${formatSpan(periodMs)} each`,
    'calendar-window': () => describeQuota(p, limit),
  };
  return sentences[p.algorithm ?? '']?.() ?? p.spec ?? p.algorithm;
}

/**
 * @param {Limit} p
 * @param {string} limit
 */
function describeQuota(p, limit) {
  const period = p.period ?? p.spec?.split(' ')[2];
  let text = p.limit || p.cap ? `${limit} a ${period}` : `Only grants, counted by the ${period}`;
  if (period === 'lifetime') text = `A balance of ${limit} plus grants, which never renews`;
  return text + (p.billing_day ? `, from day ${p.billing_day}` : '') + (p.cap ? ', then overage' : '');
}

/**
 * Describes the recurring limit, which excludes grants.
 * @param {Key} k
 */
export const describeKeyLimit = k => describeLimit({...k, limit: Math.max(0, (k.limit ?? 0) - (k.granted ?? 0))});

/** @type {Record<string, string>} */
const failureModes = {
  open: 'open (allows every request)',
  closed: 'closed (denies every request)',
  local: 'local (each node enforces its share of the limit)',
  error: 'error (checks get an error)',
};

/**
 * Describes the options that follow the limit in the args of POLICY SET.
 * @param {string} spec
 */
export function describeOptions(spec) {
  const words = spec.split(' TIER ')[0].split(' ');
  /** @type {(name: string, describe: (...args: string[]) => string) => string | undefined} */
  const option = (name, describe) => words.includes(name) ? describe(...words.slice(words.indexOf(name) + 1)) : undefined;
  return [
    option('DAY', day => `Renews on day ${day} of the month` + (+day > 28 ? ', or on the last day of a shorter month' : '')),
    option('TZ', zone => `Uses the time zone ${zone}`),
    option('HISTORY', n => `Keeps the usage of ${n} past ${noun(+n, words[2])}`),
    option('SHADOW', () => 'Shadow mode: counts denials, but allows every request'),
    option('BAN', (n, within, length) => `After ${formatCount(+n, 'denial')} within ${within}, a key is banned for ${length}`),
    option('SCALE', percent => `Allows ${percent} % of the limit`),
    option('BORROW', horizon => horizon === 'no' ? 'Lends no tokens: the server decides every request' : `Borrowers report every ${horizon}`),
    option('JITTER', percent => `Adds up to ${percent} % of jitter to each wait`),
    'Failure mode: ' + (option('FAIL', mode => failureModes[mode]) ?? 'the server’s default, set by --fail'),
  ].filter(Boolean);
}
