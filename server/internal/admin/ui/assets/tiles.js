// The overview's four charts of the last 15 minutes.

/** @import {Content} from './dom.js' */
/** @import {Series, Status} from './types.js' */
import {sparkline} from './charts.js';
import {h, on} from './dom.js';
import {formatMemory, formatNumber, formatPercent, formatTime, noun} from './format.js';
import {draw} from './loop.js';
import {state} from './state.js';

/** @type {number | null} the point in time that the operator points at, as an index of the series */
let cursor = null;

/** @param {number | null} n */
export const formatRate = n => n && n < 10 ? n.toFixed(1) : formatNumber(n);

/** @param {number} us */
const formatLatency = us => us < 1e3 ? (Math.round(us) || '<\u20091') + '\u00a0µs' : (us / 1e3).toFixed(1) + '\u00a0ms';

/** @param {Series} series */
const maxOf = series => Math.max(0, ...series.filter(value => value != null));

const lastIndex = () => (state.got.status?.history.allowed_per_s.length ?? 1) - 1;

/** @param {Status} status */
export function describeCursor({time_ms, history}) {
  return cursor !== null && h('strong', ` Shown: ${formatTime(time_ms - (lastIndex() - cursor) * history.step_s * 1e3)}`);
}

/**
 * @param {object} tile
 * @param {string} tile.name
 * @param {Content} tile.value
 * @param {Content} tile.detail
 * @param {Record<string, Series>} tile.lines by class name; the first has the peak
 * @param {(n: number) => string} tile.format of the peak
 * @param {number} [tile.top] the value at the top of the chart
 */
function tile({name, value, detail, lines, format, top}) {
  const max = maxOf(Object.values(lines)[0]);
  const peak = max ? 'peak ' + format(max) : '';
  const label = `${name}, last 15 minutes, ${peak}. Arrow keys move through time.`;
  return h('section.tile', h('h2', name), h('p.value', value), h('p.more', detail),
    h('div.plot', {tabindex: 0, 'data-plot': true, role: 'img', 'aria-label': label}, sparkline(lines, top || max * 1.1, cursor)),
    h('p.axis', h('span', '−15 min'), h('span', peak), h('span', 'now')));
}

/** @param {Status} status */
export function tiles(status) {
  const {history} = status;
  const at = cursor ?? lastIndex();
  const rates = history.allowed_per_s.map((allowed, i) => allowed == null ? null : allowed + (history.refused_per_s[i] ?? 0));
  const shares = rates.map((rate, i) => rate ? 100 * (history.refused_per_s[i] ?? 0) / rate : null);
  const total = history.allowed + history.refused;
  const showsTotals = cursor === null && total > 0 && maxOf(rates) < 10; // so that even the first decision is visible at once
  const here = status.node && ' on ' + status.node; // the other figures cover the whole cluster
  const [share, p50, p99, undecided, memory] = [shares, history.p50_us, history.p99_us, history.undecided_per_s, history.memory_mib].map(series => series[at]);

  /** @type {{value: Content, detail: Content}} */
  let denied = {value: '–', detail: 'no decisions'};
  if (showsTotals) {
    denied = {value: [formatNumber(history.refused), h('small', ' in 15 min')], detail: `${formatPercent(history.refused, total)} of ${formatNumber(total)}`};
  } else if (share != null) {
    denied = {value: [share.toFixed(1), h('small', ' %')], detail: `${formatRate(history.refused_per_s[at])} a second`};
  }
  const allowed = showsTotals ? formatNumber(history.allowed) : formatRate(history.allowed_per_s[at]);
  // Decisions are counted for the whole cluster, but a check is timed only by the node that receives it from the client.
  const whyUntimed = status.node && rates[at] ? 'no checks sent here' : 'no decisions';
  const keys = `${status.keys < 1e6 ? formatNumber(status.keys) : (status.keys / 1e6).toFixed(1) + '\u00a0M'} ${noun(status.keys, 'key')}`;
  const memoryShare = status.memory_limit_mib ? `${formatPercent(memory ?? 0, status.memory_limit_mib)} of ${formatMemory(status.memory_limit_mib)}` : 'no limit';

  return h('div.tiles',
    tile({name: 'Denied decisions', ...denied, lines: {refused: shares}, format: n => n.toFixed(1) + ' %', top: Math.max(1, maxOf(shares) * 1.1)}),
    tile({
      name: 'Decisions',
      value: showsTotals ? [formatNumber(total), h('small', ' in 15 min')] : [formatRate(rates[at]), h('small', ' a second')],
      detail: undecided ? h('strong', `${formatRate(undecided)} a second undecided`) : `${allowed} allowed`,
      lines: {plain: rates, faint: history.undecided_per_s.map(rate => rate || null)},
      format: formatRate,
    }),
    tile({
      name: 'Time to decide' + here,
      value: p99 == null ? '–' : [formatLatency(p99), h('small', ' p99')],
      detail: p50 == null ? whyUntimed : `${formatLatency(p50)} p50`,
      lines: {plain: history.p99_us, faint: history.p50_us},
      format: formatLatency,
    }),
    tile({
      name: 'Memory' + here,
      value: formatMemory(memory),
      detail: `${memoryShare}, ${keys}`,
      lines: {plain: history.memory_mib},
      format: formatMemory,
      top: status.memory_limit_mib || maxOf(history.memory_mib) * 1.3,
    }));
}

/** @param {number | null} index */
function moveCursor(index) {
  const next = index === null ? null : Math.min(lastIndex(), Math.max(0, index));
  if (next === cursor) return;
  cursor = next;
  draw();
}

on('keydown', '[data-plot]', HTMLElement, (_, {key}) => {
  if (key === 'ArrowLeft' || key === 'ArrowRight') moveCursor((cursor ?? lastIndex()) + (key === 'ArrowLeft' ? -1 : 1));
});
on('pointermove', '[data-plot]', HTMLElement, (plot, {clientX}) => {
  const box = plot.getBoundingClientRect();
  moveCursor(Math.round((clientX - box.left) / box.width * lastIndex()));
});
on('pointerout', '[data-plot]', HTMLElement, (plot, {relatedTarget}) => {
  const staysInside = relatedTarget instanceof Node && plot.contains(relatedTarget);
  if (!staysInside && plot !== document.activeElement) moveCursor(null);
});
on('focusout', '[data-plot]', HTMLElement, () => { cursor = null; });
addEventListener('hashchange', () => { cursor = null; });
