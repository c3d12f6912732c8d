// Makes and changes elements. Data enters the page only as text and attributes, never as markup.

/** @import { Content, ElementOf } from "./types.js" */

/** @type {<Id extends string>(id: Id) => ElementOf<Id>} */
export const $ = (id) => /** @type {never} */ (document.getElementById(id));

/** @type {(content: Content) => Node[]} */
function nodesOf(content) {
  if (Array.isArray(content)) return content.flatMap(nodesOf);
  if (content instanceof Node) return [content];
  return content || content === 0 ? [new Text(String(content))] : [];
}

/**
 * Makes an element: el("p.note.bad", { id: "x" }, "text"). The attributes are optional.
 * @param {string} selector
 * @param {Content | Record<string, string | number | boolean>} [first]
 * @param {Content[]} rest
 */
export function el(selector, first, ...rest) {
  const [tag, ...classes] = selector.split(".");
  const element = tag === "svg" || tag === "path"
    ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
  if (classes.length) element.setAttribute("class", classes.join(" "));
  const hasAttributes = first?.constructor === Object;
  for (const [name, value] of hasAttributes ? Object.entries(first) : []) {
    if (value !== false) element.setAttribute(name, String(value));
  }
  element.append(...nodesOf(hasAttributes ? rest : [/** @type {Content} */ (first), rest]));
  return element;
}

/** @param {Node | null} node */
const keyOf = (node) => node instanceof Element ? node.getAttribute("data-key") : null;

/**
 * Changes the content of `parent` to `children` in place, so focus, selection and scrolling
 * survive. Children are matched by position, or by `data-key` if they have one.
 * @param {Element} parent
 * @param {Content[]} children
 */
export function render(parent, ...children) {
  const wanted = nodesOf(children);
  const keys = new Set(wanted.map(keyOf));
  for (const old of [...parent.children]) if (!keys.has(keyOf(old))) old.remove();
  wanted.forEach((fresh, index) => {
    const old = parent.childNodes[index] ?? null;
    if (old?.nodeName !== fresh.nodeName || keyOf(old) !== keyOf(fresh)) {
      parent.insertBefore(fresh, old);
    } else if (old.isEqualNode(fresh)) {
      return;
    } else if (old instanceof Element && fresh instanceof Element) {
      for (const name of old.getAttributeNames()) {
        if (!fresh.hasAttribute(name) && name !== "open") old.removeAttribute(name);
      }
      for (const { name, value } of fresh.attributes) old.setAttribute(name, value);
      render(old, [...fresh.childNodes]);
    } else {
      old.nodeValue = fresh.nodeValue;
    }
  });
  while (parent.childNodes[wanted.length]) parent.lastChild?.remove();
}

/** @param {Record<string, unknown>} visible Whether to show the element of each id. */
export function showOnly(visible) {
  for (const [id, isVisible] of Object.entries(visible)) $(id).hidden = !isVisible;
}

/** @param {Record<string, Content>} pairs */
export const facts = (pairs) => Object.entries(pairs)
  .map(([name, value]) => el("div", el("dt", name), el("dd", value)));

/** @type {(label: string, columns: Content[], rows: Content[][]) => Element} */
export const table = (label, columns, rows) =>
  el("div.scroll", { tabindex: 0, role: "group", "aria-label": label }, el("table",
    el("thead", el("tr", columns.map((name) => el("th", name)))),
    el("tbody", rows.map((row) => el("tr", row.map((cell) => el("td", cell)))))));

/**
 * The button at which an event happened.
 * @param {Event} event
 */
export const buttonOf = ({ target }) => target instanceof Element ? target.closest("button") : null;

/**
 * The browser's local storage. If the user has blocked it, nothing outlives the page.
 * @returns {Record<string, string | undefined>}
 */
export function preferences() {
  try {
    return localStorage;
  } catch {
    return {};
  }
}
