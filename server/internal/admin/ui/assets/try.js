// "Try a limit": the same traffic under each algorithm.

/** @import {Content} from './dom.js' */
/** @import {View} from './loop.js' */
/** @import {Result} from './simulation.js' */
import {chart, verticalLine} from './charts.js';
import {h, on} from './dom.js';
import {formatNumber, formatRatePeriod, formatSpan, noun} from './format.js';
import {describeLimit} from './limits.js';
import {draw} from './loop.js';
import {algorithms, simulate} from './simulation.js';
import {command, heading} from './widgets.js';

const inputs = {first: 150, perSecond: 0, burst: 20, rate: 100, periodMs: 6e4};
let picked = 'token-bucket';
/** @type {Result[] | null} for each algorithm; kept, because the page is drawn every second */
let results = null;
/** @type {Map<string, string>} the message for each field that has no valid value */
const mistakes = new Map();

/** @type {Record<string, string>} */
const periodUnits = {1e3: 's', 6e4: 'm', 36e5: 'h', 864e5: 'd'};

/** @type {Record<string, string>} */
const descriptions = {
  'token-bucket': 'A burst, then a steady rate. Right for most APIs.',
  'leaky-bucket': 'Requests wait in a queue and pass at an even pace.',
  'fixed-window': 'A simple quota. Up to twice the limit can pass around a window boundary.',
  'sliding-window': 'A quota without the spike at each window boundary.',
  'sliding-log': 'Exact over any interval. Costs 16 bytes a request.',
};

/** @type {View} */
export const tryLimit = {
  polls: () => [],
  render() {
    return [
      heading('Try a limit', 'How the same burst passes under each algorithm. Nothing is sent to the server.'),
      h('div.try', fields(), mistakes.size ? h('div', [...mistakes.values()].map(text => h('p.failure', {role: 'alert'}, text))) : curves()),
    ];
  },
};

on('input', '.try [name]', HTMLElement, field => {
  if (!(field instanceof HTMLInputElement || field instanceof HTMLSelectElement)) return;
  mistakes.delete(field.name);
  if (field.name === 'algorithm') {
    picked = field.value;
  } else if (field.validity.valid) {
    Object.assign(inputs, {[field.name]: Number(field.value)});
    results = null;
  } else {
    mistakes.set(field.name, `“${field.dataset.label}” takes a whole number from ${field.getAttribute('min')} to ${formatNumber(Number(field.getAttribute('max')))}.`);
  }
  draw();
});
addEventListener('hashchange', () => mistakes.clear());

function fields() {
  /** @type {(label: string, name: keyof typeof inputs, range: {min: number, max: number}, after: Content) => Element} */
  const field = (label, name, range, after) => h('label',
    h('span', label),
    h('input', {type: 'number', name, ...range, value: inputs[name], required: true, inputmode: 'numeric', 'data-label': label}),
    h('span', after));
  const {burst, rate, periodMs} = inputs;
  const periods = Object.keys(periodUnits).map(Number).map(ms => h('option', {value: ms, selected: ms === periodMs}, formatRatePeriod(ms)));
  const isBucket = picked.endsWith('bucket');
  const args = isBucket ? `${burst} ${rate}/${periodUnits[periodMs]}` : `${rate} 1${periodUnits[periodMs]}`;
  return h('div.inputs',
    h('fieldset', h('legend', 'Requests'),
      field('A burst of', 'first', {min: 0, max: 2000}, noun(inputs.first, 'request')),
      field('then', 'perSecond', {min: 0, max: 100}, 'a second')),
    h('fieldset', h('legend', 'Limit'),
      field('Allow', 'rate', {min: 1, max: 1e6}, h('select', {name: 'periodMs', 'aria-label': 'period'}, periods)),
      field('Burst', 'burst', {min: 1, max: 1e6}, '(buckets only)')),
    !mistakes.size && h('fieldset', h('legend', 'Command'),
      h('p', describeLimit({algorithm: picked, limit: isBucket ? burst : rate, rate, period_ms: periodMs}) + '.'),
      command(`stint call POLICY SET my-limit ${picked} ${args} SHADOW`),
      h('p.dim', 'With SHADOW, nobody is denied, and you can see who would be. To enforce the limit, run the command again without SHADOW.')));
}

function curves() {
  const names = Object.keys(algorithms);
  results ??= names.map(name => simulate(name, inputs, inputs));
  const flow = inputs.perSecond * inputs.periodMs / 1e3;
  return h('div.curves', {role: 'radiogroup', 'aria-label': 'Algorithm'},
    flow > inputs.rate && h('p.failure', `The flow is ${formatNumber(flow)} ${formatRatePeriod(inputs.periodMs)}, which is above the limit. In the long run, every algorithm has a growing backlog.`),
    results.map((result, i) => h('label',
      h('input', {type: 'radio', name: 'algorithm', value: names[i], checked: names[i] === picked}),
      h('span.name', names[i]),
      h('b', describeResult(result)),
      h('div.plot', curve(result, names[i].endsWith('window'))),
      h('p.axis', h('span', 'burst'), h('span', formatSpan(result.endMs) + ' later')),
      h('p.dim', descriptions[names[i]]))),
    h('div.legend',
      h('ul', h('li.sent', 'sent'), h('li.passed', 'passed'), h('li.window', 'a new window begins')),
      h('p', 'A denied caller retries after the wait that it was given. The horizontal gap between the lines is that wait.')));
}

/** @param {Result} result */
function describeResult({sent, passed, endMs, longestWaitMs}) {
  const backlog = sent[sent.length - 1] - passed[passed.length - 1];
  if (backlog > 0) return `a backlog of ${formatNumber(backlog)} after ${formatSpan(endMs)}`;
  if (longestWaitMs === 0) return 'all without a wait';
  return inputs.perSecond ? `waits of up to ${formatSpan(longestWaitMs)}` : `all through after ${formatSpan(longestWaitMs)}`;
}

/**
 * @param {Result} result
 * @param {boolean} hasWindows
 */
function curve({sent, passed}, hasWindows) {
  const steps = sent.length - 1;
  /** @param {number[]} totals */
  const trace = totals => 'M0 100' + totals.map((n, step) => `H${step}V${(100 - 96 * n / (sent[steps] || 1)).toFixed(2)}`).join('');
  return chart('spark', steps,
    hasWindows && [.25, .75].map(share => verticalLine('edge', share * steps)),
    h('path.line.faint', {d: trace(sent)}),
    h('path.area.plain', {d: trace(passed) + 'V100z'}),
    h('path.line.plain', {d: trace(passed)}));
}
