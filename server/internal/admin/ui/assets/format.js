// Formats numbers, durations and times.

import {now} from './state.js';

const dayMs = 864e5;

/** @param {number | null | undefined} n */
export const formatNumber = n => n == null ? '–' : Math.round(n).toLocaleString('en');

/** @type {(n: number, one: string, many?: string) => string} */
export const noun = (n, one, many = one + 's') => n === 1 ? one : many;

/** @type {(n: number, one: string, many?: string) => string} */
export const formatCount = (n, one, many) => `${formatNumber(n)} ${noun(n, one, many)}`;

/** @param {number[]} list */
export const sum = list => list.reduce((a, b) => a + b, 0);

/**
 * @param {number} part
 * @param {number} whole
 */
export function formatPercent(part, whole) {
  if (!whole) return '–';
  const isSmall = part > 0 && part / whole < .1;
  return (100 * part / whole).toFixed(isSmall ? 1 : 0) + ' %';
}

/** @param {number | null} mib */
export function formatMemory(mib) {
  if (mib == null) return '–';
  if (mib >= 1024) return (mib / 1024).toFixed(1) + ' GiB';
  if (mib < 1) return Math.round(mib * 1024) + ' KiB';
  return mib.toFixed(mib < 10 ? 1 : 0) + ' MiB';
}

/**
 * Formats a time in the browser's zone, which it always names, because logs and colleagues use others. It adds as
 * much of the date as makes the time unambiguous.
 * @param {number} ms
 * @param {'second' | 'minute'} precision of a time of today
 */
export function formatTime(ms, precision = 'second') {
  const time = new Date(ms);
  const days = Math.abs(ms - now()) / dayMs;
  /** @type {Intl.DateTimeFormatOptions} */
  let fields = {day: 'numeric', month: 'short', year: days > 150 ? 'numeric' : undefined};
  if (time.toDateString() === new Date(now()).toDateString()) fields = precision === 'second' ? {second: '2-digit'} : {};
  else if (days < 6) fields = {weekday: 'short'};
  return time.toLocaleString('en-GB', {...fields, hour: '2-digit', minute: '2-digit', timeZoneName: 'short'});
}

/** @param {number} ms */
export const formatMinute = ms => formatTime(ms, 'minute');

const units = [{name: 'day', ms: dayMs}, {name: 'h', ms: 36e5}, {name: 'min', ms: 6e4}, {name: 's', ms: 1e3}];

/**
 * Formats a duration in its two largest units.
 * @param {number} ms
 */
export function formatSpan(ms) {
  if (ms < 1e3) return Math.ceil(Math.max(0, ms)) + '\u00a0ms';
  const [unit, next] = units.filter(u => ms >= u.ms);
  const n = Math.floor(ms / unit.ms);
  const first = `${n}\u00a0${unit.name === 'day' ? noun(n, 'day') : unit.name}`;
  const rest = next && n < 20 ? Math.floor(ms % unit.ms / next.ms) : 0;
  return rest ? `${first} ${rest}\u00a0${next.name}` : first;
}

/** @param {number} ms */
export const formatRatePeriod = ms => ({1e3: 'a second', 6e4: 'a minute', 36e5: 'an hour', 864e5: 'a day'})[ms] ?? 'in ' + formatSpan(ms);
