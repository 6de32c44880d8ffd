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
      element.addEventListener(name.slice(2), value);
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
 * Replaces all that is in an element.
 * @param {Element} element
 * @param {...Part} parts
 */
export function fill(element, ...parts) {
  element.replaceChildren();
  put(element, ...parts);
}

/**
 * A table that a narrow screen shows as a list.
 * @param {string[]} heads
 * @param {Part[][]} rows
 */
export function table(heads, rows) {
  const head = make("tr", {}, ...heads.map((text) => make("th", { scope: "col" }, text)));
  const body = rows.map((row) =>
    make("tr", {}, ...row.map((cell, at) => make("td", { "data-head": heads[at] ?? "" }, cell))),
  );
  return make("table", {}, make("thead", {}, head), make("tbody", {}, ...body));
}

/**
 * Names and values.
 * @param {[string, Part][]} pairs
 */
export function facts(pairs) {
  const parts = pairs.flatMap(([name, value]) => [make("dt", {}, name), make("dd", {}, value)]);
  return make("dl", { class: "facts" }, ...parts);
}

/**
 * Calls `look` now, and again until the signal ends it. A server that needs long is asked less often.
 * @param {AbortSignal} signal
 * @param {() => Promise<void>} look
 * @param {number} backoff the pause as a multiple of the response time
 */
export async function watch(signal, look, backoff = 10) {
  while (!signal.aborted) {
    const begun = performance.now();
    if (!document.hidden) {
      await look();
    }
    const pause = Math.max(2000, backoff * (performance.now() - begun));
    await new Promise((resume) => setTimeout(resume, pause));
  }
}
