/** One znode: its value, stat, ACL and watchers. */

import { aclSection } from "./acl.js";
import { bytesOf } from "./api.js";
import { create, edit, remove } from "./changes.js";
import { button, facts, fill, make } from "./dom.js";
import { bytes, count, duration, link, time, visiblePath } from "./format.js";
import { sessionLink } from "./links.js";
import { asText, download, editingObstacle, formsOf } from "./value.js";

/** @import { Znode } from "./api.js" */
/** @import { Form } from "./value.js" */

/** @param {Znode} znode */
async function decode({ data: encoded }) {
  const data = bytesOf(encoded ?? "");
  return { encoded, data, text: asText(data), forms: await formsOf(data) };
}

/** @typedef {Awaited<ReturnType<typeof decode>>} Decoded */

/** Shows the successive states of a znode. */
export class ZnodeView {
  /** @param {(path: string | null) => void} changed is told what a dialog has changed */
  constructor(changed) {
    this.changed = changed;
    this.data = make("div", { class: "data" });
    this.details = make("div", {});
    /** @type {Form | null} The form that the user has chosen. */
    this.form = null;
    /** @type {Decoded | null} */
    this.value = null;
  }

  /**
   * @param {Znode} znode
   * @param {AbortSignal} signal
   */
  async show(znode, signal) {
    const value = this.value?.encoded === znode.data ? this.value : await decode(znode);
    if (signal.aborted) {
      return;
    }
    this.showData(znode, value, this.value !== null && this.value !== value);
    this.value = value;
    fill(this.details, stat(znode), aclSection(znode, this.changed), watchers(znode));
  }

  /**
   * @param {Znode} znode
   * @param {Decoded} value
   * @param {boolean} isNews
   */
  showData(znode, value, isNews) {
    const { data, text, forms } = value;
    const [preferred = "Hex"] = forms.keys();
    const chosen = this.form && forms.has(this.form) ? this.form : preferred;
    const tab = (/** @type {Form} */ form) => {
      const onclick = () => {
        this.form = form;
        this.showData(znode, value, false);
      };
      return make("button", { type: "button", "aria-pressed": String(form === chosen), onclick }, form);
    };
    const obstacle = znode.may_change && editingObstacle(text);
    const actions = [
      znode.owner === null && button("New child", () => create(znode).then(this.changed)),
      text !== null && !obstacle && button("Edit", () => edit(znode, text).then(this.changed)),
      znode.path !== "/" && button("Delete", () => remove(znode).then(this.changed)),
    ];
    const empty = make("span", { class: "soft" }, znode.data === null ? "no data (null)" : "no data");
    fill(
      this.data,
      make(
        "div",
        { class: "head" },
        make("div", { class: "tabs", role: "group", "aria-label": "Data format" }, ...[...forms.keys()].map(tab)),
        make("span", { class: "gap" }),
        data.length > 0 && button("Download", () => download(znode.path, data)),
        ...(znode.may_change ? actions : []),
      ),
      make("pre", { tabindex: "0", class: isNews ? "news" : "" }, data.length ? forms.get(chosen) : empty),
      obstacle && make("p", { class: "soft" }, `This value cannot be edited here, because ${obstacle}.`),
    );
  }
}

/** @param {Znode} znode */
function stat(znode) {
  const { stat } = znode;
  const kind = znode.ttl_ms === null ? znode.kind : `persistent with TTL (${duration(znode.ttl_ms)})`;
  return facts([
    ["Type", kind],
    ["Owner", znode.owner && sessionLink(znode.owner)],
    ["Size", bytes(stat.length)],
    ["Children", count(stat.children)],
    ["Modified", `${time(stat.mtime)} (${stat.mzxid})`],
    ["Created", `${time(stat.ctime)} (${stat.czxid})`],
    ["Last child change", stat.pzxid],
    ["Versions", `data ${stat.version}, children ${stat.cversion}, ACL ${stat.aversion}`],
  ]);
}

/** @param {Znode} znode */
function watchers(znode) {
  if (znode.watches === null) {
    return null;
  }
  const items = znode.watch_details.map(({ session, path, kinds }) =>
    make("li", { "data-key": session }, sessionLink(session), ` ${kinds.join(", ")}`, path !== znode.path && ` on ${visiblePath(path)}`),
  );
  const total = znode.watches + znode.watch_details.filter(({ path }) => path !== znode.path).length;
  const server = znode.member === null ? "this server" : `server ${znode.member}`;
  return make(
    "div",
    {},
    make("h2", {}, `Watchers on ${server} (${count(total)})`),
    make("ul", { class: "paths" }, ...items),
    znode.member !== null && make("p", { class: "soft" }, "Clients of other servers are not listed. A session's page shows its watches on any server."),
  );
}

/**
 * The way to a znode, each part a link.
 * @param {string} path
 */
export function way(path) {
  const names = path.split("/").filter(Boolean);
  const parts = names.map((name, at) => {
    const above = `/${names.slice(0, at + 1).join("/")}`;
    const isLast = at + 1 === names.length;
    return make("a", { href: link(above), ...(isLast && { "aria-current": "location" }) }, visiblePath(name));
  });
  return make("nav", { class: "way", "aria-label": "Path" }, make("a", { href: "#/tree/" }, "/"), ...parts);
}
