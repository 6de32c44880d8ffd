/** Dialogs that change znodes, where the server allows it. */

import { aclTable } from "./acl.js";
import { Refused, ask, base64, bytesOf, change } from "./api.js";
import { ConflictGuard } from "./conflict.js";
import { Confirmation, announce, dialog } from "./dialog.js";
import { button, fill, make } from "./dom.js";
import { bytes, count, counted, join, visiblePath } from "./format.js";
import { unverifiedPassword } from "./identity.js";
import { runQuery } from "./query.js";
import { download, jsonError, plainForm } from "./value.js";

/** @import { Acl, Subtree, Znode } from "./api.js" */

/**
 * @param {Znode} znode
 * @param {string} text the value, which must have no obstacle to editing
 */
export function edit(znode, text) {
  const data = make("textarea", { rows: "12", spellcheck: "false", "aria-label": "Data" });
  data.value = text;
  // A textarea converts every line ending to LF.
  const initial = data.value;
  const ending = text.includes("\r\n") ? "\r\n" : "\n";
  // A bare number or boolean is more likely plain text than JSON.
  const wasJson = /^\s*[[{"]/.test(text) && jsonError(text) === null;
  const invalidJson = new Confirmation("Save as invalid JSON");
  const guard = new ConflictGuard(znode, "version", conflictingValue);
  const apply = () => {
    const error = wasJson && !invalidJson.isGiven && jsonError(data.value);
    if (error) {
      invalidJson.request();
      throw new Refused(0, `Not saved. The current value is valid JSON, but the new value is not: ${error}`);
    }
    return guard.save({ what: "set", data: data.value === initial ? znode.data : base64(data.value.replaceAll("\n", ending)) });
  };
  return dialog(`Edit ${visiblePath(znode.path)}`, "Save", [data, guard.element, invalidJson.element], apply, { isEditor: true });
}

/** @param {Znode} other */
function conflictingValue({ path, data }) {
  const value = bytesOf(data ?? "");
  return make("div", {}, make("pre", {}, plainForm(value)), value.length > 0 && button("Download", () => download(path, value)));
}

/** @param {Znode} znode */
export function remove({ path, stat }) {
  if (stat.children) {
    return removeSubtree(path);
  }
  const note = make("p", {}, "This permanently deletes the znode and its data.");
  const apply = async () => {
    const deleted = await change({ what: "delete", path, version: stat.version, czxid: stat.czxid });
    announce(`Deleted ${visiblePath(path)}.`);
    return deleted;
  };
  return dialog(`Delete ${visiblePath(path)}?`, "Delete", [note], apply, { isDestructive: true });
}

/** @param {Subtree} preview */
function describeSubtree(preview) {
  const { znodes, ephemerals, unreadable, paths } = preview;
  const size = `${preview.is_complete ? "" : "more than "}${counted(znodes, "znode")} with ${bytes(preview.bytes)} of data`;
  const warning = (/** @type {number} */ number, /** @type {string} */ text) =>
    number > 0 && make("p", { class: "warn" }, `${text}: ${count(number)}.`);
  return [
    make("p", {}, `This permanently deletes ${size}.`),
    warning(ephemerals, "Ephemeral znodes of live sessions, such as locks"),
    warning(unreadable, "Znodes that you cannot read, where the deletion may stop"),
    make(
      "ul",
      { class: "paths" },
      ...paths.map((listed) => make("li", {}, visiblePath(listed))),
      paths.length < znodes && make("li", { class: "soft" }, `and ${count(znodes - paths.length)} more`),
    ),
  ];
}

/**
 * Shows what a subtree contains, and deletes it in batches until it is gone or the dialog is closed.
 * @param {string} path
 */
function removeSubtree(path) {
  const contents = make("div", {});
  const progress = make("p", { role: "status" });
  /** @type {string | null} The zxid of the preview that is shown. */
  let previewed = null;
  /** Whether the subtree has yet to be compared with that preview. */
  let isFirstBatch = true;
  let deleted = 0;
  const anyway = new Confirmation("Delete anyway");
  const onOpen = (/** @type {AbortSignal} */ closed) =>
    runQuery(contents, closed, "Counting znodes…", async (signal) => {
      previewed = null;
      anyway.withdraw();
      /** @type {Subtree} */
      const preview = await ask("subtree", { path }, signal);
      previewed = preview.zxid;
      isFirstBatch = true;
      return describeSubtree(preview);
    });
  const apply = async (/** @type {AbortSignal} */ closed) => {
    const zxid = previewed;
    if (zxid === null) {
      throw new Refused(0, "Not deleted, because there is no preview yet.");
    }
    const summary = () => `Stopped after deleting ${counted(deleted, "znode")} below ${visiblePath(path)}.`;
    while (!closed.aborted) {
      const request = { what: "deleteall", path, zxid, keep_changed: isFirstBatch && !anyway.isGiven };
      const batch = await change(request).catch((/** @type {Refused} */ error) => {
        if (error.needsConfirmation) {
          anyway.request();
        }
        throw deleted ? new Refused(error.status, `${summary()} The next batch failed. ${error.message}`) : error;
      });
      isFirstBatch = false;
      deleted += batch.deleted ?? 0;
      fill(progress, `Deleted ${counted(deleted, "znode")}.`);
      if (batch.is_complete) {
        announce(`Deleted ${visiblePath(path)}: ${counted(deleted, "znode")}.`);
        return batch;
      }
    }
    throw new Refused(0, `${summary()} The others remain.`);
  };
  const title = `Delete ${visiblePath(path)} and everything below it?`;
  return dialog(title, "Delete all", [contents, progress, anyway.element], apply, { isDestructive: true, onOpen });
}

/**
 * Returns the ACLs that a new child can get. `shown` is what the server makes of `sent`.
 * @param {Znode} parent
 * @returns {{label: string, sent: Acl[], shown?: Acl[]}[]}
 */
function aclChoices({ acl, identities, may_administer }) {
  const grantAll = (/** @type {string} */ identity) => {
    const [scheme = "", ...id] = identity.split(":");
    return { scheme, id: id.join(":"), permissions: "cdrwa" };
  };
  return [
    { label: "Open to everyone", sent: [grantAll("world:anyone")] },
    // Without the admin permission, the parent's ACL lacks its password hashes.
    ...(may_administer && acl ? [{ label: "Same as the parent", sent: acl }] : []),
    ...(identities.length ? [{ label: "Only me", sent: [grantAll("auth:")], shown: identities.map(grantAll) }] : []),
  ];
}

/** @param {Znode} parent */
export function create(parent) {
  const name = make("input", { required: true, autofocus: true, spellcheck: "false" });
  const data = make("textarea", { rows: "6", spellcheck: "false" });
  const kind = make(
    "select",
    {},
    make("option", { value: "persistent" }, "Persistent"),
    make("option", { value: "sequential" }, "Persistent sequential"),
    make("option", { value: "container" }, "Container"),
  );
  const choices = aclChoices(parent);
  const preview = make("div", { class: "new-acl" });
  const repeated = make("input", { name: "repeated", type: "password", autocomplete: "new-password" });
  const repetition = make("label", {}, "Repeat your password, because a mistyped one would lock you out", repeated);
  const showAcl = () => {
    const choice = choices[acl.selectedIndex];
    repetition.hidden = !choice?.shown || unverifiedPassword === null;
    fill(preview, choice && aclTable({ acl: choice.shown ?? choice.sent }));
  };
  const acl = make("select", { name: "acl", onchange: showAcl }, ...choices.map(({ label }) => make("option", {}, label)));
  showAcl();
  const parts = [
    make("label", {}, "Name", name),
    make("label", {}, "Data", data),
    make("label", {}, "Type", kind),
    make("label", {}, "ACL", acl),
    preview,
    repetition,
  ];
  const apply = async () => {
    if (!repetition.hidden && repeated.value !== unverifiedPassword) {
      throw new Refused(0, "This is not the password that you signed in with. Correct it, or sign in again.");
    }
    return change({
      what: "create",
      path: join(parent.path, name.value),
      data: base64(data.value),
      kind: kind.value,
      acl: choices[acl.selectedIndex]?.sent,
    });
  };
  return dialog(`New znode under ${visiblePath(parent.path)}`, "Create", parts, apply, { isEditor: true });
}
