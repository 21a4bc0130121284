// Small parts that several views share.

/** @import {Content} from './dom.js' */
/** @import {Problem, Responses} from './types.js' */
import {getElement, h} from './dom.js';
import {formatNumber, formatSpan, formatTime} from './format.js';
import {currentRoute, keyRoute} from './routes.js';
import {now, state} from './state.js';

const iconPaths = {
  ok: 'M3.5 8.5l3 3 6-7',
  bad: 'M4 4l8 8M12 4l-8 8',
  warn: 'M8 3.5v5.5M8 12v.5',
  note: 'M4 12l8-8M6 4h6v6',
  info: 'M8 3.5v.5M8 7v5.5',
};

/** @param {keyof typeof iconPaths} kind */
export const icon = kind => h('svg.icon.' + kind, {viewBox: '0 0 16 16', 'aria-hidden': 'true'}, h('path', {d: iconPaths[kind]}));

/** @type {(title: Content, ...text: Content[]) => Element} */
export const heading = (title, ...text) => h('section.head', h('h1', title), h('p', text));

/**
 * A shell command with a Copy button.
 * @param {string} text
 */
export const command = text => h('p.command', h('code', text), h('button.quiet', {type: 'button', 'data-copy': text}, 'Copy'));

/** @type {(label: string, job: string) => Element} */
export const button = (label, job) => h('button', {type: 'button', 'data-do': job}, label);

/**
 * Says why a call has no response yet.
 * @param {keyof Responses} name
 */
export const pendingText = name => state.failures[name]?.error ?? 'Loading …';

/** @typedef {Problem & {icon?: 'info', key?: string, command?: string}} Note */

/** @param {Note} p */
export function problem(p) {
  const since = p.since_ms ? h('small', `since ${formatTime(p.since_ms)}, ${formatSpan(Math.max(1e3, now() - p.since_ms))}`) : null;
  return h('li.problem.' + p.severity, icon(p.icon ?? p.severity), h('div',
    h('h2', p.title, since),
    h('p', p.text, p.key && [' ', h('a', {href: keyRoute(p.key)}, 'Show the key')]),
    p.command && command(p.command)));
}

/** @param {string} key */
export function keyName(key) {
  const end = key.indexOf(':') + 1;
  return [h('span.dim', key.slice(0, end)), key.slice(end)];
}

/**
 * Shortens hashes, and the middle of a very long key. Keys wrap instead of being clipped, because those of one rule
 * differ only at their end.
 * @param {string} key
 */
export function shortenKey(key) {
  const characters = [...key.replace(/(\(sha256\)=[0-9a-f]{12})[0-9a-f]{52}/g, '$1…')];
  if (characters.length > 160) characters.splice(100, characters.length - 150, '…');
  return characters.join('');
}

/**
 * @param {string} key
 * @param {boolean} [isPrivate] by default that of the current key, whose counters repeat its text
 */
export function keyLink(key, isPrivate = currentRoute().isPrivate) {
  return h('a.key', {href: keyRoute(key, isPrivate), title: key}, keyName(shortenKey(key)));
}

export const maxRows = 1000; // of the server's lists

/**
 * Says that a list is cut, and offers the rest.
 * @param {number} shown
 * @param {number} total
 * @param {Content} beyondMaxRows how to see what the page cannot list
 */
export function moreRows(shown, total, beyondMaxRows) {
  if (shown >= total) return null;
  const more = state.rows < maxRows ? button(total <= maxRows ? 'Show all' : 'Show more', 'more') : beyondMaxRows;
  return h('div.more-rows', h('span.dim', `${formatNumber(shown)} of ${formatNumber(total)} are shown.`), more);
}

export function databasePicker() {
  const options = Array.from({length: 16}, (_, db) => h('option', {value: db, selected: db === state.db}, String(db)));
  return h('label.database', 'Database ', h('select', {name: 'db'}, options));
}

let notificationTimer = 0;

/**
 * @param {string} text
 * @param {{stays?: boolean}} options a failure stays until it is clicked, or replaced by the next notification
 */
export function notify(text, {stays = false} = {}) {
  const box = getElement('#said', HTMLElement);
  box.replaceChildren(h('span', text, stays && button('Close', 'dismiss')));
  clearTimeout(notificationTimer);
  if (!stays) notificationTimer = setTimeout(() => box.replaceChildren(), 6000);
}
