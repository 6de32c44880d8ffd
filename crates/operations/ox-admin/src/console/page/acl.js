/** Shows and edits the ACL of a znode. */

import { change } from "./api.js";
import { dialog } from "./changes.js";
import { make, table } from "./dom.js";
import { visible } from "./format.js";

/** @import { Acl, Znode } from "./api.js" */

/** @type {[string, string][]} */
const PERMISSIONS = [
  ["c", "create"],
  ["d", "delete"],
  ["r", "read"],
  ["w", "write"],
  ["a", "admin"],
];

/**
 * Returns the ACL section of a znode.
 * @param {Znode} znode
 * @param {((path: string | null) => void) | null} changed is called after an edit; null disables editing
 */
export function aclSection(znode, changed) {
  const { acl } = znode;
  if (!acl) {
    return make("p", { class: "soft" }, "You do not have permission to read this znode's ACL.");
  }
  const row = (/** @type {Acl} */ entry) => [
    visible(`${entry.scheme}:${entry.id}`),
    PERMISSIONS.filter(([letter]) => entry.permissions.includes(letter))
      .map(([, word]) => word)
      .join(", "),
  ];
  const button = changed && make("button", { type: "button", onclick: () => edit(znode, acl).then(changed) }, "Edit ACL");
  const head = make("div", { class: "section-head" }, make("h2", {}, "ACL"), button);
  return make("div", { class: "acl" }, head, table(["Identity", "Permissions"], acl.map(row)));
}

/**
 * @param {Znode} znode
 * @param {Acl[]} acl
 */
function edit(znode, acl) {
  const list = make("div", {});
  /** @type {Set<() => Acl>} */
  const entries = new Set();
  const add = (/** @type {Acl} */ entry) => {
    const identity = make("input", {
      required: true,
      spellcheck: "false",
      pattern: "[^:]+:.*",
      placeholder: "scheme:id",
      "aria-label": "Identity",
    });
    identity.value = entry.scheme && `${entry.scheme}:${entry.id}`;
    // An input drops line breaks, so an identity that was not edited is sent as it was received.
    const initial = identity.value;
    const boxes = PERMISSIONS.map(([letter]) =>
      make("input", { type: "checkbox", value: letter, checked: entry.permissions.includes(letter) }),
    );
    const read = () => {
      const [scheme = "", ...id] = identity.value.split(":");
      const permissions = boxes.map((box) => (box.checked ? box.value : "")).join("");
      return identity.value === initial ? { ...entry, permissions } : { scheme, id: id.join(":"), permissions };
    };
    const drop = () => {
      entries.delete(read);
      row.remove();
    };
    const row = make(
      "div",
      { class: "acl-entry" },
      identity,
      ...boxes.map((box, at) => make("label", { class: "check" }, box, PERMISSIONS[at]?.[1])),
      make("button", { type: "button", onclick: drop }, "Remove"),
    );
    entries.add(read);
    list.append(row);
    return identity;
  };
  acl.forEach(add);
  const more = () => add({ scheme: "", id: "", permissions: "r" }).focus();
  const help =
    "Examples: world:anyone, sasl:alice, ip:10.0.0.0/8, digest:user:hash, or auth: for the identities that you are signed in with. " +
    "ACLs are not inherited. Without the admin permission, you cannot undo this change.";
  const parts = [list, make("button", { type: "button", onclick: more }, "Add entry"), make("p", { class: "soft" }, help)];
  return dialog(`Edit the ACL of ${visible(znode.path)}`, "Save", parts, () =>
    change({ what: "acl", path: znode.path, acl: [...entries].map((read) => read()), version: znode.stat.aversion }),
  );
}
