/** Shows the page that the address names. */

import { ask } from "./api.js";
import { announce, confirmDiscard } from "./dialog.js";
import { byId, fill } from "./dom.js";
import * as events from "./events.js";
import { showCertificate, signIn, switchUser } from "./identity.js";
import * as navigation from "./navigation.js";
import * as overview from "./overview.js";
import * as quotas from "./quotas.js";
import { Feed } from "./refresh.js";
import * as search from "./search.js";
import * as sessions from "./sessions.js";
import * as tree from "./tree.js";

/**
 * A page fills a place, and keeps it current until the signal ends it. `rest` is the decoded address after the page's name.
 * @typedef {{show: (place: HTMLElement, rest: string, signal: AbortSignal) => void}} Page
 */

/** @type {Map<string, Page>} */
const pages = new Map(Object.entries({ tree, search, sessions, events, quotas }));

/** The check of the server's state waits for no other member. Its short time limit detects the end of an outage early. */
const SERVING_TIMEOUT_MS = 3000;

const place = byId("main");
const form = /** @type {HTMLFormElement} */ (document.querySelector("form.search"));
const field = /** @type {HTMLInputElement} */ (form.querySelector("input"));

let showing = new AbortController();

/**
 * Shows the user's certificate, and a notice while this server may lack the ensemble's latest writes.
 * @param {AbortSignal} signal
 */
async function checkServing(signal) {
  /** @type {import("./api.js").Overview} */
  const { serves, role, identities } = await ask("overview", { local: "true" }, signal);
  showCertificate(identities);
  const state = role === "read-only" ? "has no quorum, and serves only read-only clients" : "is not serving requests";
  // A leader has the latest data even if it serves no clients.
  const isCurrent = role === "leader" || (serves && role !== "read-only");
  fill(byId("stale"), !isCurrent && `This server ${state}. Its znodes, sessions and locks may be stale.`);
}

/**
 * Decodes a part of the address. A part that was typed with a bare percent sign is taken literally.
 * @param {string} part
 */
function decode(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

function show() {
  showing.abort();
  showing = new AbortController();
  const { signal } = showing;
  const [, name = "", ...rest] = location.hash.split("/");
  for (const link of document.querySelectorAll("nav a")) {
    const isHere = link.getAttribute("data-page") === name;
    if (isHere) {
      link.setAttribute("aria-current", "page");
    } else {
      link.removeAttribute("aria-current");
    }
  }
  document.querySelector("dialog")?.close();
  announce("");
  fill(place);
  navigation.enter(place, signal);
  new Feed(signal, byId("stale"), checkServing, SERVING_TIMEOUT_MS);
  (pages.get(name) ?? overview).show(place, rest.map(decode).join("/"), signal);
}

byId("identity").addEventListener("click", () => signIn(show));
byId("sign-in").addEventListener("click", () => signIn(show));
byId("sign-out").addEventListener("click", () => switchUser("", "").then(show));
byId("retry").addEventListener("click", show);
form.addEventListener("submit", (event) => {
  event.preventDefault();
  const hash = `#/search/${encodeURIComponent(field.value)}`;
  if (location.hash === hash) {
    show();
  } else if (field.value) {
    location.hash = hash;
  }
});
addEventListener("hashchange", ({ oldURL }) => {
  if (!confirmDiscard()) {
    navigation.stay(oldURL);
    return;
  }
  navigation.leave(oldURL);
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
