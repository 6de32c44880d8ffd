/** The children of a znode, in pages and with a filter. */

import { ask } from "./api.js";
import { fill, make } from "./dom.js";
import { filterField } from "./filter.js";
import { brief, bytes, count, join, link, visiblePath } from "./format.js";
import { Pager } from "./pager.js";

/** @import { Child, Children, Znode } from "./api.js" */

const MIN_CHILDREN_FOR_FILTER = 12;

/** The server scans all children for each page. This limits how often it does so only to update their sizes. */
const SCANNED_CHILDREN_PER_MS = 50;

export class ChildList {
  /** @param {() => void} refresh is called when the user wants other children */
  constructor(refresh) {
    this.pager = new Pager("children", refresh);
    /** @type {{query: string, zxid: string, at: number} | null} What the list shows. */
    this.shown = null;
    this.list = make("div", { onkeydown: move });
    this.filter = filterField("Filter by name", () => {
      this.pager.reset();
      refresh();
    });
    this.filter.hidden = true;
    this.element = make("section", { class: "list", "aria-label": "Children" }, this.filter, this.list);
  }

  /**
   * @param {Znode} znode
   * @param {AbortSignal} signal
   */
  async update({ path, stat, last_zxid: zxid }, signal) {
    const { shown } = this;
    const part = this.filter.value;
    const query = JSON.stringify([stat.pzxid, part, this.pager.parameters]);
    const pauseMs = stat.children / SCANNED_CHILDREN_PER_MS;
    if (shown?.query === query && (shown.zxid === zxid || Date.now() - shown.at < pauseMs)) {
      return;
    }
    /** @type {Children} */
    const { children, total, page } = await ask("children", { path, part, ...this.pager.parameters }, signal);
    this.shown = { query, zxid, at: Date.now() };
    this.filter.hidden = total < MIN_CHILDREN_FOR_FILTER && !part && document.activeElement !== this.filter;
    const note = total ? `${count(total)} ${total === 1 ? "child" : "children"}` : "No children";
    fill(
      this.list,
      make("p", { class: "soft", role: "status" }, note, total > 0 && !page.total && ", none matching"),
      this.pager.frame(page, children.length, make("ul", { class: "children" }, ...children.map((child) => item(path, child)))),
    );
  }
}

/**
 * @param {string} parent
 * @param {Child} child
 */
function item(parent, child) {
  const size = child.children ? `${brief(child.children)} ›` : child.length > 0 && bytes(child.length);
  return make(
    "li",
    { "data-key": child.name },
    make(
      "a",
      { href: link(join(parent, child.name)), class: child.ephemeral ? "ephemeral" : "" },
      make("span", { class: "name" }, visiblePath(child.name)),
      child.unreadable
        ? make("small", { class: "warn", title: "The ACL hides this znode's data and any children" }, "no access")
        : make("small", { title: child.ephemeral ? "ephemeral" : "" }, size),
    ),
  );
}

/**
 * The arrows go from child to child.
 * @param {Event} event
 */
function move(event) {
  if (!(event instanceof KeyboardEvent) || !(event.target instanceof HTMLElement)) {
    return;
  }
  const item = event.target.closest("li");
  const next = { ArrowDown: item?.nextElementSibling, ArrowUp: item?.previousElementSibling }[event.key];
  if (next) {
    event.preventDefault();
    next.querySelector("a")?.focus();
  }
}
