/** Browses the tree: the children of a znode beside the znode itself. */

import { Refused, ask, nullIfAbsent } from "./api.js";
import { ChildList } from "./children.js";
import { make, put } from "./dom.js";
import { link } from "./format.js";
import { HistoryView } from "./history.js";
import { showIdentity } from "./identity.js";
import { LockView } from "./locks.js";
import { Feed } from "./refresh.js";
import { ZnodeView, way } from "./znode.js";

/** @import { Znode } from "./api.js" */

/**
 * @param {HTMLElement} place
 * @param {string} rest
 * @param {AbortSignal} signal
 */
export function show(place, rest, signal) {
  const path = `/${rest.split("/").filter(Boolean).join("/")}`;
  const children = new ChildList(() => feed.refresh());
  const lock = new LockView();
  const history = new HistoryView(path, signal);
  const view = new ZnodeView((changed) => {
    if (changed === path) {
      feed.refresh();
      history.pager.reset();
      history.restart();
    } else if (changed) {
      location.hash = link(changed);
    }
  });
  const znode = make("section", { class: "znode", "aria-label": "Znode" }, view.data, lock.element, view.details);
  const absent = make("p", { class: "absent", role: "status" }, "This znode does not exist.");
  const details = make("div", {}, history.element);
  const content = make("div", { class: "split" }, details);
  put(place, way(path), content);

  /** @param {AbortSignal} signal */
  const update = async (signal) => {
    /** @type {Znode} */
    const seen = await ask("znode", { path }, signal);
    if (seen.password_verified) {
      showIdentity(true);
    }
    await view.show(seen, signal);
    if (!znode.isConnected) {
      absent.remove();
      content.prepend(children.element);
      details.prepend(znode);
    }
    await Promise.all([children.update(seen, signal), lock.update(seen, signal)]);
  };
  const feed = new Feed(signal, content, async (signal) => {
    try {
      if ((await update(signal).catch(nullIfAbsent)) === null && !absent.isConnected) {
        children.element.remove();
        znode.remove();
        details.prepend(absent);
      }
    } catch (error) {
      if (error instanceof Refused && error.isFinal) {
        history.cancel();
      }
      throw error;
    }
  });
}
