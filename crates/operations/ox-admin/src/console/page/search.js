/** Znodes by a part of their name or path. */

import { ask } from "./api.js";
import { fill, make, put } from "./dom.js";
import { count, counted, link, visible } from "./format.js";

/** @import { Found } from "./api.js" */

/**
 * @param {HTMLElement} place
 * @param {string} rest
 * @param {AbortSignal} signal
 * @param {import("./main.js").Tell} tell
 */
export function show(place, rest, signal, tell) {
  const text = decodeURIComponent(rest);
  const note = make("p", { class: "soft", role: "status" }, "Searching…");
  const list = make("ul", { class: "paths" });
  put(place, make("h1", {}, "Search results for ", make("q", {}, visible(text))), note, list);
  tell(async () => {
    /** @type {Found} */
    const found = await ask("search", { text }, signal);
    const [first = "No matches"] = found.paths.length ? [`${count(found.paths.length)} found`] : [];
    const more = found.is_whole ? "" : "; results may be incomplete, so try a more specific search";
    const skipped = found.unreadable ? ` Skipped ${counted(found.unreadable, "subtree")} that you cannot read.` : "";
    note.textContent = `${first}${more}. Scanned ${counted(found.looked_at, "znode")}.${skipped}`;
    fill(list, ...found.paths.map((path) => make("li", {}, make("a", { href: link(path) }, visible(path)))));
  });
}
