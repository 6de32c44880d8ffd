/** What Back and Forward restore: a page's filter, the pages of its lists, its open sections, and its scroll position. */

import { make } from "./dom.js";

/** @type {Record<string, string>} A copy of the current history entry's state. */
let state = {};

/** @type {Map<string, number>} The scroll position at which the user left each address. */
const scrollPositions = new Map();

// The browser would restore the position before the page has loaded its content.
history.scrollRestoration = "manual";

/** @param {string} name */
export const recall = (name) => state[name] ?? "";

/**
 * @param {string} name
 * @param {string} value
 */
export function remember(name, value) {
  state[name] = value;
  history.replaceState(state, "");
}

/**
 * Returns a section that is open if the user has left it open on this page.
 * @param {string} name
 * @param {string} summary
 * @param {HTMLElement} content
 */
export function disclosure(name, summary, content) {
  const element = make("details", { open: recall(name) !== "" }, make("summary", {}, summary), content);
  element.addEventListener("toggle", () => element.isConnected && remember(name, element.open ? "open" : ""));
  return element;
}

/**
 * Records where the user left a page.
 * @param {string} url
 */
export function leave(url) {
  scrollPositions.set(url, scrollY);
}

/**
 * Undoes a navigation, while the page at `url` is still shown.
 * @param {string} url
 */
export function stay(url) {
  history.pushState(state, "", url);
}

/**
 * Loads the state of the current history entry. If the user has been there before, scrolls back as `content` grows.
 * @param {HTMLElement} content
 * @param {AbortSignal} signal
 */
export function enter(content, signal) {
  const top = history.state ? (scrollPositions.get(location.href) ?? 0) : 0;
  scrollPositions.delete(location.href);
  state = history.state ?? {};
  history.replaceState(state, "");
  const observer = new ResizeObserver(() => {
    scrollTo({ top });
    if (scrollY >= top - 1) {
      observer.disconnect();
    }
  });
  observer.observe(content);
  signal.addEventListener("abort", () => observer.disconnect());
  for (const input of ["wheel", "keydown", "pointerdown"]) {
    addEventListener(input, () => observer.disconnect(), { signal, passive: true });
  }
}
