/** Shows the page that the address names, and says what is wrong. */

import { Refused } from "./api.js";
import { fill, make } from "./dom.js";
import * as events from "./events.js";
import { signIn } from "./identity.js";
import * as overview from "./overview.js";
import * as quotas from "./quotas.js";
import * as search from "./search.js";
import * as sessions from "./sessions.js";
import * as tree from "./tree.js";

/**
 * A page fills a place, and keeps it up to date until the signal ends it. It calls `tell` with each
 * attempt to ask the server.
 * @typedef {(task: () => Promise<void>) => Promise<void>} Tell
 * @typedef {{show: (place: HTMLElement, rest: string, signal: AbortSignal, tell: Tell) => void}} Page
 */

/** @type {Record<string, Page>} */
const pages = { "": overview, tree, search, sessions, events, quotas };

const place = /** @type {HTMLElement} */ (document.getElementById("main"));
const trouble = /** @type {HTMLElement} */ (document.getElementById("trouble"));
const identity = /** @type {HTMLButtonElement} */ (document.getElementById("identity"));
const form = /** @type {HTMLFormElement} */ (document.querySelector("form.search"));
const field = /** @type {HTMLInputElement} */ (form.querySelector("input"));

let showing = new AbortController();

function show() {
  const hash = location.hash || "#/";
  if (!hash.startsWith("#/")) {
    return;
  }
  showing.abort();
  showing = new AbortController();
  const { signal } = showing;
  const [, name = "", ...rest] = hash.split("/");
  const page = pages[name] ?? overview;
  for (const link of document.querySelectorAll("nav a")) {
    const isHere = link.getAttribute("data-page") === name;
    if (isHere) {
      link.setAttribute("aria-current", "page");
    } else {
      link.removeAttribute("aria-current");
    }
  }
  trouble.hidden = true;
  fill(place);
  page.show(place, rest.join("/"), signal, async (task) => {
    try {
      await task();
      if (!signal.aborted) {
        trouble.hidden = true;
      }
    } catch (error) {
      if (signal.aborted) {
        return;
      }
      if (!(error instanceof Refused)) {
        throw error;
      }
      fill(trouble, error.message);
      if (error.status === 401 || error.status === 403) {
        trouble.append(" ", make("button", { type: "button", onclick: whoAreYou }, "Sign in"));
      }
      trouble.hidden = false;
    }
  });
}

function whoAreYou() {
  signIn(show);
}

identity.addEventListener("click", whoAreYou);
form.addEventListener("submit", (event) => {
  event.preventDefault();
  if (field.value) {
    location.hash = `#/search/${encodeURIComponent(field.value)}`;
  }
});
addEventListener("hashchange", () => {
  show();
  place.focus({ preventScroll: true });
});
addEventListener("keydown", (event) => {
  const isTyping = event.target instanceof HTMLElement && event.target.matches("input, textarea, select");
  if (event.key === "/" && !isTyping && !event.ctrlKey && !event.metaKey) {
    event.preventDefault();
    field.focus();
  }
});
show();
