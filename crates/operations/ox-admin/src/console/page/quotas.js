/** Subtrees with limits. */

import { ask } from "./api.js";
import { fill, make, put, table } from "./dom.js";
import { bytes, count } from "./format.js";
import { pathLink } from "./links.js";
import { Feed } from "./refresh.js";

/** @import { Quota, Use } from "./api.js" */

/**
 * @param {Use} use
 * @param {(value: number) => string} write
 */
function part({ now, soft, hard }, write) {
  const line = (/** @type {number | null} */ limit, /** @type {string} */ kind) => {
    if (limit === null) {
      return null;
    }
    const meter = make("meter", { min: "0", max: String(limit || 1), high: String(limit * 0.8), optimum: "0", value: String(now) });
    const excess = now > limit && make("strong", { class: "bad" }, ` exceeded by ${write(now - limit)}`);
    return make("div", {}, `${write(now)} of ${write(limit)} (${kind} limit) `, meter, excess);
  };
  return (soft ?? hard) === null ? `${write(now)}, no limit` : make("div", {}, line(soft, "soft"), line(hard, "hard"));
}

/** @param {Quota[]} quotas */
function enforcementNotice(quotas) {
  const limited = quotas.find(({ znodes, bytes }) => (znodes.hard ?? bytes.hard) !== null);
  if (!limited || limited.enforced) {
    return null;
  }
  const text =
    limited.enforced === null
      ? "It is unknown whether hard limits are enforced, because no leader has reported its enforceQuota setting."
      : "Hard limits are not enforced, because the leader or standalone server lacks enforceQuota=true. Set it on every member.";
  return make("p", { class: "warn" }, text);
}

/**
 * @param {HTMLElement} place
 * @param {string} _rest
 * @param {AbortSignal} signal
 */
export function show(place, _rest, signal) {
  const list = make("section", {});
  put(place, make("h1", {}, "Quotas"), list);
  new Feed(signal, list, async (signal) => {
    /** @type {Quota[]} */
    const quotas = await ask("quotas", {}, signal);
    if (!quotas.length) {
      const text = "No quotas are set. Use the setquota shell command to add one.";
      fill(list, make("p", { class: "soft" }, text));
      return;
    }
    const row = (/** @type {Quota} */ quota) => [
      pathLink(quota.path),
      part(quota.znodes, count),
      part(quota.bytes, bytes),
    ];
    fill(
      list,
      enforcementNotice(quotas),
      table(["Subtree", "Znodes", "Data"], quotas.map(row)),
      make("p", { class: "soft" }, "Exceeding a soft limit only logs a warning."),
    );
  });
}
