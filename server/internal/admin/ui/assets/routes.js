// Maps URLs to views.
//
// What an operator types may be a credential, so it stays in this tab's memory and in the bodies of requests. A URL
// has only a random ID for it, which lets Back return to a search until the page is reloaded.

/** @typedef {{name: string, arg: string, isPrivate?: boolean}} Route */

/** @type {Map<string, string>} */
const textsByID = new Map();
/** @type {Map<string, string>} */
const idsByText = new Map();

export const randomID = () => Array.from(crypto.getRandomValues(new Uint8Array(6)), b => b.toString(16).padStart(2, '0')).join('');

/**
 * @param {'key' | 'keys'} view
 * @param {string} text
 */
export function privateRoute(view, text) {
  const id = idsByText.get(text) ?? randomID();
  idsByText.set(text, id);
  textsByID.set(id, text);
  return `#/${view}?${id}`;
}

/** @type {(key: string, isPrivate?: boolean) => string} */
export const keyRoute = (key, isPrivate) => isPrivate ? privateRoute('key', key) : '#/key/' + encodeURIComponent(key);

/** @returns {Route} */
export function currentRoute() {
  const [, view, id] = location.hash.match(/^#\/(keys?)\?(.*)/) ?? [];
  if (view) {
    const text = textsByID.get(id);
    return text === undefined ? {name: 'forgotten', arg: ''} : {name: view, arg: text, isPrivate: true};
  }
  const [name, ...rest] = location.hash.slice(2).split('/');
  try {
    return {name, arg: decodeURIComponent(rest.join('/'))};
  } catch { // a truncated URL
    return {name: '', arg: ''};
  }
}

/**
 * Reports whether key has a hash in place of the text that an operator has typed.
 * @param {string} key
 * @param {string} typed
 */
export const hashesText = (key, typed) => key.includes('(sha256)=') && !key.toLowerCase().includes(typed.toLowerCase());
