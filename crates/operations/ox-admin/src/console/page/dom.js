/**
 * Makes elements. Whatever users have stored goes in as text; nothing is ever read as markup.
 */

/** @typedef {Node | string | null | undefined | false} Part */

/**
 * An element. Names in `attributes` that begin with "on" are events.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, string | boolean | EventListener>} attributes
 * @param {...Part} parts
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function make(tag, attributes = {}, ...parts) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") {
      Object.assign(element, { [name]: value });
    } else if (typeof value === "boolean") {
      element.toggleAttribute(name, value);
    } else {
      element.setAttribute(name, value);
    }
  }
  put(element, ...parts);
  return element;
}

/**
 * @param {Element} element
 * @param {...Part} parts
 */
export function put(element, ...parts) {
  element.append(...parts.filter((part) => part || part === "").map((part) => part || ""));
}

/**
 * Makes an element's content equal to `parts`. Existing nodes are updated in place and never moved, which keeps the selection,
 * the focus and scroll positions. A node is matched by its tag and `data-key`, so the caller must not keep references to `parts`.
 * @param {Element} element
 * @param {...Part} parts
 */
export function fill(element, ...parts) {
  patchChildren(element, make("div", {}, ...parts));
}

/** @param {Node} node */
const keyOf = (node) => `${node.nodeName} ${node instanceof Element ? node.getAttribute("data-key") : ""}`;

/**
 * @param {Node} parent
 * @param {Node} model
 */
function patchChildren(parent, model) {
  /** @type {Map<string, number>} For each key, how many more nodes remain in `parent` than in `model`. */
  const surplus = new Map();
  const adjust = (/** @type {Node} */ node, /** @type {number} */ by) => surplus.set(keyOf(node), (surplus.get(keyOf(node)) ?? 0) + by);
  parent.childNodes.forEach((node) => adjust(node, 1));
  model.childNodes.forEach((node) => adjust(node, -1));
  const existing = [...parent.childNodes].reverse();
  for (const wanted of [...model.childNodes]) {
    let next = existing.at(-1);
    while (next && keyOf(next) !== keyOf(wanted) && (surplus.get(keyOf(next)) ?? 0) > 0) {
      adjust(next, -1);
      existing.pop()?.remove();
      next = existing.at(-1);
    }
    if (next && keyOf(next) === keyOf(wanted)) {
      existing.pop();
      patchNode(next, wanted);
    } else {
      adjust(wanted, 1);
      parent.insertBefore(wanted, next ?? null);
    }
  }
  existing.forEach((node) => node.remove());
}

/**
 * @param {Node} node
 * @param {Node} model
 */
function patchNode(node, model) {
  if (node instanceof HTMLElement && model instanceof HTMLElement) {
    for (const name of new Set([...node.getAttributeNames(), ...model.getAttributeNames()])) {
      const value = model.getAttribute(name);
      // The user decides whether details are open.
      if (name === "open") {
        continue;
      }
      if (value === null) {
        node.removeAttribute(name);
      } else if (value !== node.getAttribute(name)) {
        node.setAttribute(name, value);
      }
    }
    node.onclick = model.onclick;
    patchChildren(node, model);
  } else if (node.nodeValue !== model.nodeValue) {
    node.nodeValue = model.nodeValue;
  }
}

/**
 * Returns an element of index.html.
 * @param {string} id
 */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/**
 * @param {string} label
 * @param {EventListener} onclick
 */
export const button = (label, onclick) => make("button", { type: "button", "data-key": label, onclick }, label);

/** A word that is too long for a column, such as a path or a hash. Only its cell may break inside words. */
const LONG_WORD = /\S{32}/;

/**
 * A table that a narrow screen shows as a list.
 * @param {string[]} heads
 * @param {Part[][]} rows
 * @param {number} keyColumn the column whose text, or whose element's `data-key`, identifies a row across refreshes
 */
export function table(heads, rows, keyColumn = 0) {
  const head = make("tr", {}, ...heads.map((text) => make("th", { scope: "col" }, text)));
  const body = rows.map((row) => {
    const cells = row.map((part, at) => {
      const cell = make("td", { "data-head": heads[at] ?? "" }, part);
      cell.classList.toggle("long", LONG_WORD.test(cell.textContent));
      return cell;
    });
    const key = cells[keyColumn];
    return make("tr", { "data-key": key?.firstElementChild?.getAttribute("data-key") ?? key?.textContent ?? "" }, ...cells);
  });
  return make("div", { class: "table", "data-key": heads.join() }, make("table", {}, make("thead", {}, head), make("tbody", {}, ...body)));
}

/**
 * Names and values.
 * @param {[string, Part][]} pairs
 */
export function facts(pairs) {
  const parts = pairs.flatMap(([name, value]) => [make("dt", { "data-key": name }, name), make("dd", { "data-key": name }, value)]);
  return make("dl", { class: "facts" }, ...parts);
}
