/** The changes to a znode, from this server's transaction logs. */

import { Refused, ask, attempt, bytesOf } from "./api.js";
import { announce } from "./dialog.js";
import { button, facts, fill, make } from "./dom.js";
import { counted, time, userNames, visible } from "./format.js";
import { pathLink, sessionLink } from "./links.js";
import { disclosure } from "./navigation.js";
import { Pager } from "./pager.js";
import { QUERY_TIMEOUT_MS, runQuery } from "./query.js";
import { download } from "./value.js";

/** @import { Change, History } from "./api.js" */

/** @param {string[] | null} users */
function describeUsers(users) {
  if (users === null) {
    return "user unknown (no reachable member has a record of it)";
  }
  return users.length ? `user ${userNames(users)}` : "anonymous";
}

/** A section that reads the logs while it is open. */
export class HistoryView {
  /**
   * @param {string} path
   * @param {AbortSignal} signal
   */
  constructor(path, signal) {
    this.path = path;
    this.running = new AbortController();
    this.pager = new Pager("history", () => this.restart());
    this.list = make("div", {});
    this.element = disclosure("history-section", "History", this.list);
    this.element.addEventListener("toggle", () => this.restart());
    signal.addEventListener("abort", () => this.cancel());
  }

  cancel() {
    this.running.abort();
    fill(this.list);
  }

  restart() {
    this.cancel();
    if (!this.element.open || !this.element.isConnected) {
      return;
    }
    this.running = new AbortController();
    runQuery(this.list, this.running.signal, "Reading the transaction logs…", async (signal) => {
      /** @type {History} */
      const { changes, page, notes } = await ask("history", { path: this.path, ...this.pager.parameters }, signal);
      const text = page.total
        ? `${counted(page.total, "change")} in this server's transaction logs, newest first.`
        : "This server's transaction logs contain no changes that you have permission to view.";
      return [
        ...[text, ...notes].map((note) => make("p", { class: "soft" }, visible(note))),
        this.pager.frame(page, changes.length, make("ol", { class: "changes" }, ...changes.map((change) => this.entry(change)))),
      ];
    });
  }

  /** @param {Change} change */
  entry(change) {
    const state = (/** @type {"before" | "after"} */ side) => {
      const value = change[side];
      const save = value?.length ? button("Download", () => this.download(change, side)) : null;
      return value && make("span", {}, make("code", {}, value.text), " ", save);
    };
    return make(
      "li",
      {},
      change.path !== this.path && pathLink(change.path),
      " ",
      make("strong", {}, change.what),
      change.detail && ` (${change.detail})`,
      ` ${time(change.time)}, ${change.zxid}${change.session ? ", session " : ""}`,
      change.session && sessionLink(change.session),
      change.session && `, ${describeUsers(change.users)}`,
      facts([
        ["Before", state("before")],
        ["After", state("after")],
      ]),
    );
  }

  /**
   * @param {Change} change
   * @param {"before" | "after"} side
   */
  async download(change, side) {
    const { path, zxid, what } = change;
    const load = async (/** @type {AbortSignal} */ signal) => {
      /** @type {History} */
      const { changes } = await ask("history", { path, zxid }, signal);
      // A multi can change a znode several times. The text includes the version.
      const data = changes.find((other) => other.what === what && other[side]?.text === change[side]?.text)?.[side]?.data;
      if (!data) {
        throw new Refused(404, "The logs no longer have this value, or you may no longer read it");
      }
      download(path, bytesOf(data));
    };
    const { signal } = this.running;
    announce("Reading the value from the transaction logs…");
    const error = await attempt(load, signal, QUERY_TIMEOUT_MS);
    announce(error && !signal.aborted ? error.message : "", true);
  }
}
