/** The holder and the waiters of a lock. */

import { ask } from "./api.js";
import { fill, make, table } from "./dom.js";
import { count, duration, join, link, visible } from "./format.js";
import { client, missingNotes, sessionLink } from "./sessions.js";

/** @import { Contender, LockQueue, Znode } from "./api.js" */

/** Lists the contenders for a znode, if it is used as a lock. */
export class LockView {
  /** @param {AbortSignal} signal */
  constructor(signal) {
    this.signal = signal;
    this.element = make("section", { class: "lock", "aria-label": "Lock" });
    /** @type {string | null} The last change to the children, if none of them was a contender. */
    this.unlockedAt = null;
  }

  /** @param {Znode} znode */
  async update(znode) {
    const { path, owner, stat } = znode;
    if (this.unlockedAt === stat.pzxid) {
      return;
    }
    /** @type {LockQueue | null} */
    const queue = owner || stat.children ? await ask("locks", { path }, this.signal) : null;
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
    const row = (/** @type {Contender} */ contender) => [
      contender.holds ? make("strong", { class: "state good" }, "holder") : "waiter",
      make("a", { href: link(join(contender.parent ?? path, contender.name)), title: visible(contender.name) }, contender.name.slice(-10)),
      contender.session && sessionLink(contender.session),
      contender.session ? clientOf(contender) : "not ephemeral, or not readable",
      contender.created === null ? "" : duration(Math.max(0, Date.now() - contender.created)),
    ];
    const shown = queue.contenders.length;
    fill(
      this.element,
      make("h2", {}, `Lock contenders (${count(queue.total)})`),
      table(["State", "Sequence", "Session", "Client", "Age"], queue.contenders.map(row)),
      shown < queue.total && make("p", { class: "soft" }, `Showing the first ${count(shown)}.`),
      ...missingNotes(queue.missing),
    );
  }
}
