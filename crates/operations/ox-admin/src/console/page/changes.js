/** Dialogs that change znodes, where the server allows it. */

import { Refused, ask, base64, change } from "./api.js";
import { fill, make } from "./dom.js";
import { bytes, count, counted, join, visible } from "./format.js";

/** @import { Subtree, Znode } from "./api.js" */

/**
 * A dialog that ends when the change has been made. Resolves to the path; to null if nothing was changed.
 * @param {string} title
 * @param {string} verb
 * @param {HTMLElement[]} parts
 * @param {(box: HTMLDialogElement) => Promise<{path?: string}>} apply
 * @param {boolean} isDestructive whether to mark the button as dangerous and focus Cancel
 * @returns {Promise<string | null>}
 */
export function dialog(title, verb, parts, apply, isDestructive = false) {
  return new Promise((done) => {
    const wrong = make("p", { class: "bad", role: "alert" });
    const send = make("button", { class: isDestructive ? "main danger" : "main" }, verb);
    const box = make("dialog", {
      onclose: () => {
        box.remove();
        done(null);
      },
    });
    const submit = async (/** @type {Event} */ event) => {
      event.preventDefault();
      send.disabled = true;
      try {
        const { path } = await apply(box);
        done(path ?? null);
        box.close();
      } catch (error) {
        if (!(error instanceof Refused)) {
          throw error;
        }
        wrong.textContent = visible(error.message);
      } finally {
        send.disabled = false;
      }
    };
    const cancel = make("button", { type: "button", onclick: () => box.close() }, "Cancel");
    const buttons = make("div", { class: "buttons" }, cancel, send);
    box.append(make("form", { onsubmit: submit }, make("h2", {}, title), ...parts, wrong, buttons));
    document.body.append(box);
    box.showModal();
    if (isDestructive) {
      cancel.focus();
    }
  });
}

/**
 * Returns the syntax error in a JSON text, or null if it is valid.
 * @param {string} text
 */
function jsonError(text) {
  try {
    JSON.parse(text.replace(/^\uFEFF/, ""));
    return null;
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

/**
 * @param {Znode} znode
 * @param {string} text
 */
export function edit(znode, text) {
  const data = make("textarea", { rows: "12", spellcheck: "false", "aria-label": "Data" });
  data.value = text;
  // A textarea converts every line ending to LF.
  const initial = data.value;
  const endings = new Set(text.match(/\r\n|\r|\n/g));
  const [ending = "\n"] = endings.size === 1 ? endings : [];
  const parts = [data, ...(endings.size > 1 ? [make("p", { class: "warn" }, "The line endings are mixed. An edit converts them to LF.")] : [])];
  const { path } = znode;
  // A bare number or boolean is more likely plain text than JSON.
  const wasJson = /^\s*[[{"]/.test(text) && jsonError(text) === null;
  const force = make("input", { type: "checkbox" });
  const confirmation = make("label", { class: "check", hidden: true }, force, "Save as invalid JSON");
  return dialog(`Edit ${visible(path)}`, "Save", [...parts, confirmation], () => {
    const error = wasJson && !force.checked && jsonError(data.value);
    if (error) {
      confirmation.hidden = false;
      throw new Refused(0, `Not saved. The current value is valid JSON, but the new value is not: ${error}`);
    }
    return change({
      what: "set",
      path,
      data: data.value === initial ? znode.data : base64(data.value.replaceAll("\n", ending)),
      version: znode.stat.version,
    });
  });
}

/** @param {Znode} znode */
export function remove(znode) {
  const { path } = znode;
  if (znode.stat.children) {
    return removeSubtree(path);
  }
  const note = make("p", {}, "This permanently deletes the znode and its data.");
  const apply = () => change({ what: "delete", path, version: znode.stat.version });
  return dialog(`Delete ${visible(path)}?`, "Delete", [note], apply, true);
}

/**
 * Shows what a subtree contains, and deletes it in batches until it is gone or the dialog is closed.
 * @param {string} path
 */
async function removeSubtree(path) {
  const title = `Delete ${visible(path)} and everything below it?`;
  /** @type {Subtree} */
  let preview;
  try {
    preview = await ask("subtree", { path }, new AbortController().signal);
  } catch (error) {
    if (!(error instanceof Refused)) {
      throw error;
    }
    const note = make("p", { class: "bad" }, visible(error.message));
    return dialog(title, "Delete all", [note], () => Promise.reject(error), true);
  }
  const { znodes, ephemerals, unreadable, paths, zxid } = preview;
  const size = `${preview.is_complete ? "" : "more than "}${counted(znodes, "znode")} with ${bytes(preview.bytes)} of data`;
  const progress = make("p", { role: "status" });
  const warning = (/** @type {number} */ number, /** @type {string} */ text) =>
    number ? [make("p", { class: "warn" }, `${text}: ${count(number)}.`)] : [];
  const parts = [
    make("p", {}, `This permanently deletes ${size}.`),
    ...warning(ephemerals, "Ephemeral znodes of live sessions, such as locks"),
    ...warning(unreadable, "Znodes that you cannot read, where the deletion may stop"),
    make(
      "ul",
      { class: "paths" },
      ...paths.map((listed) => make("li", {}, visible(listed))),
      paths.length < znodes && make("li", { class: "soft" }, `and ${count(znodes - paths.length)} more`),
    ),
    progress,
  ];
  let deleted = 0;
  const apply = async (/** @type {HTMLDialogElement} */ box) => {
    for (;;) {
      const batch = await change({ what: "deleteall", path, zxid });
      deleted += batch.deleted ?? 0;
      fill(progress, `Deleted ${counted(deleted, "znode")}.`);
      if (batch.is_complete || !box.open) {
        return batch;
      }
    }
  };
  return dialog(title, "Delete all", parts, apply, true);
}

/** @param {string} parent */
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
  const isPrivate = make("input", { type: "checkbox" });
  const parts = [
    make("label", {}, "Name", name),
    make("label", {}, "Data", data),
    make("label", {}, "Type", kind),
    make("label", { class: "check" }, isPrivate, "Restrict the ACL to my user (requires sign-in)"),
  ];
  return dialog(`New znode under ${visible(parent)}`, "Create", parts, () =>
    change({
      what: "create",
      path: join(parent, name.value),
      data: base64(data.value),
      kind: kind.value,
      private: isPrivate.checked,
    }),
  );
}
