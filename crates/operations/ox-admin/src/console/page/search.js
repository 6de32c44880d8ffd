/** Znodes by a part of their name or path. */

import { ask } from "./api.js";
import { make, put } from "./dom.js";
import { count, counted, visiblePath } from "./format.js";
import { pathLink } from "./links.js";
import { Pager } from "./pager.js";
import { runQuery } from "./query.js";

/** @import { Found } from "./api.js" */

/**
 * @param {HTMLElement} place
 * @param {string} text
 * @param {AbortSignal} signal
 */
export function show(place, text, signal) {
  const results = make("section", {});
  const pager = new Pager("results", () => rerun());
  put(place, make("h1", {}, "Search results for ", make("q", {}, visiblePath(text))), results);
  const rerun = runQuery(results, signal, "Searching…", async (signal) => {
    /** @type {Found} */
    const found = await ask("search", { text, ...pager.parameters }, signal);
    const { paths, page } = found;
    const unmatched = found.is_unmatched_path && text.trim().replace(/\/+$/, "");
    const first = page.total ? `${count(page.total)} found` : "No matches";
    const more = found.is_whole ? "" : " before the time limit, so results may be missing";
    const skipped = found.unreadable ? ` Skipped ${counted(found.unreadable, "subtree")} that you cannot read.` : "";
    return [
      make("p", { class: "soft", role: "status" }, `${first}${more}. Scanned ${counted(found.looked_at, "znode")}.${skipped}`),
      pager.frame(page, paths.length, make("ul", { class: "paths" }, ...paths.map((path) => make("li", {}, pathLink(path))))),
      unmatched && make("p", { class: "unmatched" }, "If ", pathLink(unmatched), " was deleted, its page has its history."),
    ];
  });
}
