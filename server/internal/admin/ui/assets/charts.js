// Draws charts. Each viewBox is 100 units high and one unit wide per value, and CSS stretches it.

/** @import {Content} from './dom.js' */
/** @import {Series} from './types.js' */
import {h} from './dom.js';
import {formatTime} from './format.js';

/** @type {(className: string, width: number, ...shapes: Content[]) => Element} */
export function chart(className, width, ...shapes) {
  return h('svg.' + className, {viewBox: `0 0 ${width} 100`, preserveAspectRatio: 'none', 'aria-hidden': 'true'}, shapes);
}

/** @type {(className: string, x: number) => Element} */
export const verticalLine = (className, x) => h('line.' + className, {x1: x, x2: x, y1: 0, y2: 100});

/**
 * @param {Record<string, Series>} lines by class name; null is a gap
 * @param {number} max the value at the top
 * @param {number | null} cursor the index of the marked point
 */
export function sparkline(lines, max, cursor) {
  const shapes = Object.entries(lines).map(([className, values]) => {
    const {line, area} = tracePaths(values, max || 1);
    return [h('path.area.' + className, {d: area}), h('path.line.' + className, {d: line})];
  });
  return chart('spark', Object.values(lines)[0].length - 1, shapes, cursor !== null && verticalLine('cursor', cursor));
}

/**
 * @param {Series} values
 * @param {number} max
 */
function tracePaths(values, max) {
  let line = '';
  let area = '';
  let from = 0;
  values.forEach((value, i) => {
    if (value == null) return;
    const y = (97 - 94 * value / max).toFixed(1);
    const endsRun = values[i + 1] == null;
    if (values[i - 1] == null) {
      from = endsRun ? Math.max(0, i - 1) : i; // an isolated point is one step wide
      line += `M${from} ${y}`;
      area += `M${from} 100V${y}`;
    }
    line += `L${i} ${y}`;
    area += `L${i} ${y}`;
    if (endsRun) area += `V100H${from}`;
  });
  return {line, area};
}

/**
 * Allowed counts go up. The denied fraction goes down, on a square-root scale so that 1 % is visible.
 * @param {number[]} allowed
 * @param {number[]} denied
 */
export function bars(allowed, denied) {
  const max = Math.max(1, ...allowed);
  const middle = 55;
  /** @param {number[]} heights */
  const trace = heights => heights.map((height, i) => height ? `M${i} ${middle}v${height.toFixed(1)}h.8V${middle}z` : '').join('');
  return chart('bars', allowed.length,
    h('path.up', {d: trace(allowed.map(n => -middle * n / max))}),
    h('path.down', {d: trace(denied.map((n, i) => n && 45 * Math.sqrt(n / (n + allowed[i]))))}));
}

/**
 * Gives each label a line of its own, because two marks can be closer than a label is wide.
 * @param {{percent: number, label?: string, timeMs: number}[]} marks
 */
export function timeLabels(marks) {
  return h('ol.marks', marks.map(({percent, label, timeMs}) => {
    const side = percent < 33 ? 'start' : percent < 67 ? 'middle' : 'end';
    return h('li.' + side, h('span', label, ' ', h('small', formatTime(timeMs))));
  }));
}
