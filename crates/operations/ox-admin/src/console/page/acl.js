/** Shows and edits the ACL of a znode. */

import { Refused } from "./api.js";
import { ConflictGuard } from "./conflict.js";
import { Confirmation, dialog } from "./dialog.js";
import { button, make, table } from "./dom.js";
import { visible, visiblePath } from "./format.js";

/** @import { Acl, Znode } from "./api.js" */

/** @type {[string, string][]} */
const PERMISSIONS = [
  ["c", "create"],
  ["d", "delete"],
  ["r", "read"],
  ["w", "write"],
  ["a", "admin"],
];

/** @param {Acl[]} acl */
const hasAdmin = (acl) => acl.some((entry) => entry.permissions.includes("a"));

/** @param {{acl: Acl[] | null}} znode */
export function aclTable({ acl }) {
  if (!acl) {
    return make("p", { class: "soft" }, "You do not have permission to read this znode's ACL.");
  }
  const row = (/** @type {Acl} */ entry) => [
    visible(`${entry.scheme}:${entry.id}`),
    PERMISSIONS.filter(([letter]) => entry.permissions.includes(letter))
      .map(([, word]) => word)
      .join(", "),
  ];
  return table(["Identity", "Permissions"], acl.map(row));
}

/**
 * Returns the ACL section of a znode.
 * @param {Znode} znode
 * @param {(path: string | null) => void} changed is called after an edit
 */
export function aclSection(znode, changed) {
  const { acl } = znode;
  const editor = znode.may_change && acl && button("Edit ACL", () => edit(znode, acl).then(changed));
  return make("div", { class: "acl" }, make("div", { class: "section-head" }, make("h2", {}, "ACL"), editor), aclTable(znode));
}

/**
 * @param {Znode} znode
 * @param {Acl[]} acl
 */
function edit(znode, acl) {
  const list = make("div", {});
  /** @type {Set<() => Acl & {password?: string}>} */
  const entries = new Set();
  const add = (/** @type {Acl} */ entry) => {
    const identity = make("input", {
      required: true,
      spellcheck: "false",
      pattern: "[^:]+:.*",
      placeholder: "scheme:id",
      "aria-label": "Identity",
      oninput: () => (password.hidden = password.disabled = !/^digest:[^:]*$/.test(identity.value)),
    });
    const password = make("input", {
      type: "password",
      required: true,
      hidden: true,
      disabled: true,
      autocomplete: "new-password",
      placeholder: "Password",
      "aria-label": "Password",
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
      const edited = { scheme, id: id.join(":"), permissions, password: password.disabled ? undefined : password.value };
      return identity.value === initial ? { ...entry, permissions } : edited;
    };
    const drop = () => {
      entries.delete(read);
      row.remove();
    };
    const row = make(
      "div",
      { class: "acl-entry" },
      identity,
      password,
      ...boxes.map((box, at) => make("label", { class: "check" }, box, PERMISSIONS[at]?.[1])),
      button("Remove", drop),
    );
    entries.add(read);
    list.append(row);
    return identity;
  };
  acl.forEach(add);
  const more = () => add({ scheme: "", id: "", permissions: "r" }).focus();
  const help =
    "Examples: world:anyone, sasl:alice, ip:10.0.0.0/8, digest:bob (asks for the password), digest:bob:HASH, " +
    "or auth: for the identities that you are signed in with. ACLs are not inherited.";
  const guard = new ConflictGuard(znode, "aversion", aclTable);
  const lockout = new Confirmation("Give up my own access");
  const noAdmin = new Confirmation("Save without an administrator");
  const parts = [list, button("Add entry", more), make("p", { class: "soft" }, help), guard.element, noAdmin.element, lockout.element];
  const apply = async () => {
    const edited = [...entries].map((read) => read());
    if (edited.length > 0 && hasAdmin(acl) && !hasAdmin(edited) && !noAdmin.isGiven) {
      noAdmin.request();
      throw new Refused(0, "Not saved. Nobody would have the admin permission, so only a superuser could change this ACL again.");
    }
    try {
      return await guard.save({ what: "acl", acl: edited, keep_access: !lockout.isGiven });
    } catch (error) {
      if (error instanceof Refused && error.needsConfirmation) {
        lockout.request();
      }
      throw error;
    }
  };
  return dialog(`Edit the ACL of ${visiblePath(znode.path)}`, "Save", parts, apply, { isEditor: true });
}
