// The admin UI. This module names the views, and handles the controls that belong to no single view.

/** @import {View} from './loop.js' */
/** @import {Route} from './routes.js' */
import {getElement, on} from './dom.js';
import {key} from './key.js';
import {keys} from './keys.js';
import {forgetResponses, refresh, start} from './loop.js';
import {overview} from './overview.js';
import {policies} from './policies.js';
import {rules} from './rules.js';
import {forgotten, search} from './search.js';
import './signin.js';
import {state} from './state.js';
import {tryLimit} from './try.js';
import {maxRows, notify} from './widgets.js';

/** @type {Map<string, View>} */
const views = new Map(Object.entries({policies, rules, keys, key, forgotten, try: tryLimit}));

/** @param {Route} route */
const findView = ({name, arg}) => name === 'keys' && arg ? search : views.get(name) ?? overview;

on('click', '.skip', HTMLElement, (_, event) => {
  event.preventDefault(); // the URL's fragment selects the view
  getElement('main', HTMLElement).focus();
});

on('click', '[data-copy]', HTMLElement, async button => {
  try {
    await navigator.clipboard.writeText(button.dataset.copy ?? '');
    notify('Copied');
  } catch { // only HTTPS and localhost have a clipboard
    getSelection()?.selectAllChildren(button.previousSibling ?? button);
    notify('The command is selected. Copy it with the keyboard.');
  }
});

on('click', '[data-do=dismiss]', HTMLElement, () => getElement('#said', HTMLElement).replaceChildren());

on('click', '[data-do=more]', HTMLElement, () => {
  state.rows = maxRows;
  refresh();
});

on('input', '[name=db]', HTMLSelectElement, select => {
  state.db = Number(select.value);
  forgetResponses();
  refresh();
});

const root = document.documentElement;
if (localStorage.theme) root.dataset.theme = localStorage.theme;
on('click', '#theme', HTMLElement, () => {
  const isDark = root.dataset.theme ? root.dataset.theme === 'dark' : matchMedia('(prefers-color-scheme: dark)').matches;
  root.dataset.theme = isDark ? 'light' : 'dark';
  localStorage.theme = root.dataset.theme;
});

start(findView);
