/** Expensive queries, which run only on request and show the age of their result. */

import { attempt } from "./api.js";
import { button, fill, make } from "./dom.js";
import { duration, visible } from "./format.js";

/** @import { Part } from "./dom.js" */

/** The time limit of a query. A history reads all transaction logs. */
export const QUERY_TIMEOUT_MS = 300_000;

/**
 * Runs a query and shows its result in `place`, until `signal` cancels it. Returns a function that runs it again.
 * @param {HTMLElement} place
 * @param {AbortSignal} signal
 * @param {string} activity is shown while the query runs
 * @param {(signal: AbortSignal) => Promise<Part[]>} load
 */
export function runQuery(place, signal, activity, load) {
  let running = new AbortController();
  /** @type {number | null} */
  let finishedAt = null;
  const status = make("span", { class: "soft" });
  const result = make("div", {});
  const showAge = () => {
    if (finishedAt !== null) {
      const age = Date.now() - finishedAt;
      fill(status, age < 1000 ? "Updated just now." : `Updated ${duration(age)} ago.`);
    }
  };
  const run = async () => {
    running.abort();
    running = new AbortController();
    const current = AbortSignal.any([signal, running.signal]);
    finishedAt = null;
    fill(status, activity);
    fill(result);
    const error = await attempt(async (limited) => fill(result, ...(await load(limited))), current, QUERY_TIMEOUT_MS);
    if (current.aborted) {
      return;
    }
    if (error) {
      fill(status, make("span", { class: "bad", role: "alert" }, visible(error.message)));
    } else {
      finishedAt = Date.now();
      showAge();
    }
  };
  const timer = setInterval(showAge, 1000);
  signal.addEventListener("abort", () => clearInterval(timer));
  place.replaceChildren(make("p", { class: "query" }, status, button("Refresh", run)), result);
  run();
  return run;
}
