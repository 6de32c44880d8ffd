/** The holder and the waiters of a lock. */

import { ask } from "./api.js";
import { fill, make, table } from "./dom.js";
import { count, duration, join, link, visiblePath } from "./format.js";
import { sessionLink } from "./links.js";
import { client, missingNotes } from "./sessions.js";

/** @import { Contender, LockQueue, Znode } from "./api.js" */

/** The names that the lock and election recipes of Curator, kazoo, Solr and ZooKeeper give their znodes. */
const RECIPE_NAME = /((^|[^a-z])(r?lock|latch|lease|read|write?|n)[-_]+|^x-\d+-)\d{10}$/i;

/** Lists the contenders for a znode, if it is used as a lock. */
export class LockView {
  constructor() {
    this.element = make("section", { class: "lock", "aria-label": "Lock" });
    /** @type {string | null} The last change to the children, if none of them was a contender. */
    this.unlockedAt = null;
  }

  /**
   * @param {Znode} znode
   * @param {AbortSignal} signal
   */
  async update(znode, signal) {
    const { path, owner, stat } = znode;
    if (this.unlockedAt === stat.pzxid) {
      return;
    }
    /** @type {LockQueue | null} */
    const queue = owner || stat.children ? await ask("locks", { path }, signal) : null;
    if (!queue?.contenders.some((contender) => contender.session) || queue.recipe === "ephemerals") {
      // The contenders for a Curator semaphore are below its two children.
      this.unlockedAt = stat.children === 2 ? null : stat.pzxid;
      fill(this.element);
      return;
    }
    const [first] = queue.contenders;
    const clientOf = (/** @type {Contender} */ contender) =>
      queue.redacted ? make("span", { class: "soft" }, "visible to superusers") : client(contender);
    if (owner && first) {
      fill(this.element, make("p", {}, "Owner's client: ", clientOf(first)));
      return;
    }
    // Services register with ephemeral sequential znodes too.
    const isLock = queue.recipe === "semaphore" || queue.contenders.some(({ name }) => RECIPE_NAME.test(name));
    const state = (/** @type {Contender} */ contender) => (contender.holds ? make("strong", { class: "state good" }, "holder") : "waiter");
    const row = (/** @type {Contender} */ contender) => [
      ...(isLock ? [state(contender)] : []),
      make("a", { href: link(join(contender.parent ?? path, contender.name)), title: visiblePath(contender.name) }, visiblePath(contender.name.slice(-10))),
      contender.session && sessionLink(contender.session),
      contender.session ? clientOf(contender) : "not ephemeral, or not readable",
      contender.created === null ? "" : duration(Math.max(0, queue.at - contender.created)),
    ];
    const heads = [...(isLock ? ["State"] : []), "Sequence", "Session", "Client", "Age"];
    const shown = queue.contenders.length;
    fill(
      this.element,
      make("h2", {}, `${isLock ? "Lock contenders" : "Sequential children"} (${count(queue.total)})`),
      table(heads, queue.contenders.map(row), heads.indexOf("Sequence")),
      shown < queue.total && make("p", { class: "soft" }, `Showing the first ${count(shown)}.`),
      ...missingNotes(queue.missing),
    );
  }
}
