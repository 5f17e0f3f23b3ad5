// Builds and updates the DOM. Strings always become text nodes; nothing here parses HTML.

const SVG_TAGS = new Set(["svg", "path"]);
const HANDLERS = ["onclick", "onchange", "oninput", "onsubmit", "onpointermove", "onpointerleave"];

/** @param {Child} child @returns {Node[]} */
function nodes(child) {
  if (Array.isArray(child)) return child.flatMap(nodes);
  if (child === false || child == null || child === "") return [];
  return [child instanceof Node ? child : new Text(String(child))];
}

/** @param {HTMLElement} element @param {string} name @param {string} value */
function setAttribute(element, name, value) {
  // The content security policy forbids the style attribute, but not the CSS object model.
  if (name === "style") element.style.cssText = value;
  else element.setAttribute(name, value);
}

/**
 * @param {string} selector a tag name and optional classes, as in "p.muted"
 * @param {Attributes} attributes false, null and undefined values are left out
 * @param {Child[]} children
 */
export function h(selector, attributes = {}, ...children) {
  const [tag, ...classes] = selector.split(".");
  const namespace = SVG_TAGS.has(tag) ? "http://www.w3.org/2000/svg" : "http://www.w3.org/1999/xhtml";
  const element = /** @type {HTMLElement} */ (document.createElementNS(namespace, tag));
  for (const [name, value] of Object.entries(attributes)) {
    if (HANDLERS.includes(name)) Reflect.set(element, name, value);
    else if (value !== false && value != null) setAttribute(element, name, value === true ? "" : String(value));
  }
  element.classList.add(...classes);
  for (const node of nodes(children)) element.append(node);
  return element;
}

/** @param {HTMLElement} old @param {HTMLElement} next */
function patchElement(old, next) {
  for (const name of old.getAttributeNames()) if (!next.hasAttribute(name) && name !== "open") old.removeAttribute(name);
  for (const { name, value } of next.attributes) if (old.getAttribute(name) !== value) setAttribute(old, name, value);
  for (const name of HANDLERS) Reflect.set(old, name, Reflect.get(next, name));
  // The page decides the state of these, because a refresh can move another row to a checkbox, and Back changes a choice.
  const property = next instanceof HTMLSelectElement ? "value" : "checked";
  const state = Reflect.get(next, property);
  patch(old, [...next.childNodes]);
  if ("controlled" in next.dataset && Reflect.get(old, property) !== state) Reflect.set(old, property, state);
}

const nameOf = (/** @type {Node} */ node) => (node instanceof Element ? node.getAttribute("name") : null);

/**
 * Updates the children in place, so that a refresh keeps focus, selection, scroll positions, typed text and open
 * <details>. Elements marked data-keep are left as they are. What was entered never moves to a field of another name.
 * @param {Element} parent @param {Child} content
 */
export function patch(parent, content) {
  const before = [...parent.childNodes];
  const after = nodes(content);
  after.forEach((next, index) => {
    const old = /** @type {HTMLElement | Text | undefined} */ (before[index]);
    if (!old) parent.append(next);
    else if (old.nodeName !== next.nodeName || nameOf(old) !== nameOf(next)) old.replaceWith(next);
    else if (old instanceof Text) {
      if (old.data !== next.nodeValue) old.nodeValue = next.nodeValue;
    } else {
      const element = /** @type {HTMLElement} */ (next);
      if (!("keep" in old.dataset && "keep" in element.dataset)) patchElement(old, element);
    }
  });
  for (const old of before.slice(after.length)) old.remove();
}

/** @param {string} id */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** Returns a submit handler that passes the form to `handle` instead of sending it. @param {(form: HTMLFormElement) => void} handle */
export const submitTo = (handle) => (/** @type {Event} */ event) => {
  event.preventDefault();
  handle(/** @type {HTMLFormElement} */ (event.currentTarget));
};
