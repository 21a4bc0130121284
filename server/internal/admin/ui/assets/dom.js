// Builds and updates the DOM. Keys are untrusted input, so all content is inserted as text, never as HTML.

/** @typedef {{[name: string]: string | number | boolean | null | undefined}} Attributes */
/** @typedef {Node | string | false | null | undefined | Attributes | Content[]} Content */

const svgTags = ['svg', 'path', 'line', 'rect', 'text', 'tspan'];

/**
 * Creates an element, as in h('p.dim', {title: 'x'}, 'text', child).
 * @param {string} tag
 * @param {...Content} content
 */
export function h(tag, ...content) {
  const [name, ...classes] = tag.split('.');
  const element = svgTags.includes(name) ? document.createElementNS('http://www.w3.org/2000/svg', name) : document.createElement(name);
  if (classes.length) element.setAttribute('class', classes.join(' '));
  addContent(element, content);
  return element;
}

/**
 * @param {Element} element
 * @param {Content} content
 */
function addContent(element, content) {
  if (!content) return;
  if (Array.isArray(content)) {
    for (const part of content) addContent(element, part);
  } else if (typeof content === 'string' || content instanceof Node) {
    element.append(content);
  } else {
    for (const [name, value] of Object.entries(content)) {
      if (value != null && value !== false) element.setAttribute(name, value === true ? '' : String(value));
    }
  }
}

/**
 * Updates the children of shown to match those of wanted, which preserves focus, selection and typed input.
 * @param {Element} shown
 * @param {Element} wanted
 */
export function patch(shown, wanted) {
  const children = [...wanted.childNodes];
  children.forEach((child, i) => {
    const old = shown.childNodes[i];
    if (!old) {
      shown.append(child);
    } else if (old.nodeName !== child.nodeName) {
      old.replaceWith(child);
    } else if (old instanceof Element && child instanceof Element) {
      copyAttributes(old, child);
      patch(old, child);
    } else if (old.nodeValue !== child.nodeValue) {
      old.nodeValue = child.nodeValue;
    }
  });
  while (shown.childNodes.length > children.length) shown.lastChild?.remove();
}

/**
 * @param {Element} to
 * @param {Element} from
 */
function copyAttributes(to, from) {
  for (const name of to.getAttributeNames()) {
    if (!from.hasAttribute(name)) to.removeAttribute(name);
  }
  for (const {name, value} of from.attributes) {
    if (to.getAttribute(name) !== value) to.setAttribute(name, value);
  }
}

/**
 * Returns an element that must exist.
 * @template {Element} T
 * @param {string} selector
 * @param {new () => T} type
 * @param {ParentNode} within
 */
export function getElement(selector, type, within = document) {
  const element = within.querySelector(selector);
  if (!(element instanceof type)) throw new Error(`the page has no ${type.name} ${selector}`);
  return element;
}

/**
 * Handles an event of all present and future elements that match the selector.
 * @template {keyof DocumentEventMap} Name
 * @template {Element} T
 * @param {Name} name
 * @param {string} selector
 * @param {new () => T} type
 * @param {(element: T, event: DocumentEventMap[Name]) => unknown} handle
 */
export function on(name, selector, type, handle) {
  document.addEventListener(name, event => {
    const element = event.target instanceof Element && event.target.closest(selector);
    if (element instanceof type) handle(element, event);
  });
}
