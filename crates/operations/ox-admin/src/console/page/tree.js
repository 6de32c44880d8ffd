/** Browses the tree: the children of a znode beside the znode itself. */

import { Refused, ask } from "./api.js";
import { fill, make, put, watch } from "./dom.js";
import { brief, bytes, count, join, link, visible } from "./format.js";
import { history } from "./history.js";
import { showIdentity } from "./identity.js";
import { LockView } from "./locks.js";
import { ZnodeView, way } from "./znode.js";

/** @import { Child, Children, Overview, Znode } from "./api.js" */

/**
 * @param {HTMLElement} place
 * @param {string} rest
 * @param {AbortSignal} signal
 * @param {import("./main.js").Tell} tell
 */
export function show(place, rest, signal, tell) {
  const path = `/${rest.split("/").map(decodeURIComponent).join("/")}`;
  const children = new ChildList(path, signal, tell);
  const znode = make("div", {});
  put(place, way(path), make("div", { class: "split" }, children.element, znode));
  tell(async () => {
    /** @type {Overview} */
    const { may_change: mayChange } = await ask("overview", { local: "true" }, signal);
    const lock = new LockView(signal);
    const view = new ZnodeView(mayChange, lock.element, (changed) => {
      if (changed && changed !== path) {
        location.hash = link(changed);
      } else if (changed) {
        look();
      }
    });
    const look = () =>
      tell(async () => {
        try {
          /** @type {Znode} */
          const seen = await ask("znode", { path }, signal);
          if (seen.password_verified) {
            showIdentity(true);
          }
          view.show(seen);
          children.follow(seen.stat.pzxid);
          await lock.update(seen);
        } catch (error) {
          if (error instanceof Refused && error.status === 404) {
            fill(view.element);
            view.znode = null;
            children.clear();
          }
          // Who may not read a znode may still know that it is there.
          throw error;
        }
      });
    put(znode, view.element, history(path, signal, tell));
    watch(signal, look);
  });
}

/** The children of a znode, as many as were asked for. */
class ChildList {
  /**
   * @param {string} path
   * @param {AbortSignal} signal
   * @param {import("./main.js").Tell} tell
   */
  constructor(path, signal, tell) {
    this.path = path;
    this.signal = signal;
    this.tell = tell;
    this.pages = 1;
    /** @type {string | null} The children's last change, as far as it is shown. */
    this.shown = null;
    this.list = make("ul", { class: "children", onkeydown: move });
    this.note = make("p", { class: "soft", role: "status" });
    this.more = make("button", { type: "button", hidden: true, onclick: () => this.grow() }, "Show more");
    this.filter = make("input", {
      type: "search",
      placeholder: "Filter by name",
      "aria-label": "Filter children by name",
      hidden: true,
      oninput: () => {
        this.pages = 1;
        this.load();
      },
    });
    this.element = make(
      "section",
      { class: "list", "aria-label": "Children" },
      this.filter,
      this.note,
      this.list,
      this.more,
    );
  }

  /**
   * Looks again if the children have changed.
   * @param {string} pzxid
   */
  follow(pzxid) {
    if (this.shown !== pzxid) {
      this.shown = pzxid;
      this.load();
    }
  }

  clear() {
    this.shown = null;
    this.draw([], 0, 0);
  }

  grow() {
    this.pages += 1;
    this.load();
  }

  load() {
    const part = this.filter.value;
    return this.tell(async () => {
      /** @type {Child[]} */
      const all = [];
      let total = 0;
      let rest = 0;
      for (let page = 0; page < this.pages; page += 1) {
        const after = all.at(-1)?.name ?? "";
        /** @type {Children} */
        const answer = await ask("children", { path: this.path, part, after }, this.signal);
        all.push(...answer.children);
        total = answer.total;
        rest = answer.matching - answer.children.length;
        if (rest <= 0) {
          break;
        }
      }
      if (part !== this.filter.value) {
        return;
      }
      this.draw(all, total, rest);
    });
  }

  /**
   * @param {Child[]} children
   * @param {number} total
   * @param {number} rest
   */
  draw(children, total, rest) {
    this.filter.hidden = total < 12;
    this.more.hidden = rest <= 0;
    this.note.textContent = total ? `${count(total)} ${total === 1 ? "child" : "children"}` : "No children";
    const focused = document.activeElement?.getAttribute("href");
    const item = (/** @type {Child} */ child) =>
      make(
        "li",
        {},
        make(
          "a",
          { href: link(join(this.path, child.name)), class: child.ephemeral ? "ephemeral" : "" },
          make("span", { class: "name" }, visible(child.name)),
          child.unreadable
            ? make("small", { class: "warn", title: "The ACL hides this znode's data and any children" }, "no access")
            : make(
                "small",
                { title: child.ephemeral ? "ephemeral" : "" },
                child.children ? `${brief(child.children)} ›` : child.length ? bytes(child.length) : "",
              ),
        ),
      );
    fill(this.list, ...children.map(item));
    if (focused) {
      const links = [...this.list.querySelectorAll("a")];
      links.find((found) => found.getAttribute("href") === focused)?.focus();
    }
  }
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
