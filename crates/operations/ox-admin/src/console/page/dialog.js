/** Modal dialogs, of which at most one is open. */

import { Refused } from "./api.js";
import { button, byId, make } from "./dom.js";
import { visible } from "./format.js";

/**
 * Reports the outcome of an action above the page, until the next navigation.
 * @param {string} text
 * @param {boolean} isFailure
 */
export function announce(text, isFailure = false) {
  byId("outcome").textContent = visible(text);
  byId("outcome").className = isFailure ? "bad" : "";
}

/** Returns whether the open dialog has a draft that the user has edited. */
let hasDraft = () => false;

/** Returns whether the open dialog may be closed. Asks the user if that would discard a draft. */
export const confirmDiscard = () => !hasDraft() || confirm("Discard your unsaved changes?");

addEventListener("beforeunload", (event) => hasDraft() && event.preventDefault());

/**
 * Makes Escape, Back and leaving the page ask before they discard the edits in a dialog.
 * @param {HTMLDialogElement} box
 * @param {AbortSignal} closed
 */
function guardDraft(box, closed) {
  const read = () => {
    const fields = /** @type {NodeListOf<HTMLInputElement>} */ (box.querySelectorAll("input, textarea, select"));
    const edited = [...fields].filter((field) => !field.closest(".confirmation"));
    return JSON.stringify(edited.map((field) => [field.value, field.checked]));
  };
  const initial = read();
  hasDraft = () => box.open && read() !== initial;
  const onDismiss = (/** @type {Event} */ event) => {
    event.preventDefault();
    if (confirmDiscard()) {
      box.close();
    }
  };
  box.addEventListener("cancel", onDismiss);
  // A browser ignores the refusal of a second cancel event, but not that of the key.
  addEventListener("keydown", (event) => event.key === "Escape" && !event.isComposing && onDismiss(event), { signal: closed });
}

/**
 * Shows a dialog until `apply` succeeds or the user closes it. Resolves to the path that was changed, or to null.
 * @param {string} title
 * @param {string} verb
 * @param {import("./dom.js").Part[]} parts
 * @param {(closed: AbortSignal) => Promise<{path?: string}>} apply
 * @param {{isDestructive?: boolean, isEditor?: boolean, onOpen?: (closed: AbortSignal) => void}} options a destructive dialog
 *   focuses Cancel, and an editor protects its draft
 * @returns {Promise<string | null>}
 */
export function dialog(title, verb, parts, apply, { isDestructive = false, isEditor = false, onOpen } = {}) {
  if (document.querySelector("dialog")) {
    return Promise.resolve(null);
  }
  announce("");
  return new Promise((done) => {
    const closed = new AbortController();
    const wrong = make("p", { class: "bad", role: "alert" });
    const send = make("button", { class: isDestructive ? "main danger" : "main" }, verb);
    const box = make("dialog", {
      onclose: () => {
        box.remove();
        closed.abort();
        done(null);
      },
    });
    const submit = async (/** @type {Event} */ event) => {
      event.preventDefault();
      send.disabled = true;
      wrong.textContent = "";
      try {
        const { path } = await apply(closed.signal);
        if (!box.open && path) {
          announce(`The change to ${path} was applied before the dialog closed.`);
        }
        done(path ?? null);
        box.close();
      } catch (error) {
        if (!(error instanceof Refused)) {
          throw error;
        }
        wrong.textContent = visible(error.message);
        if (!box.open) {
          announce(error.message, true);
        }
      } finally {
        send.disabled = false;
      }
    };
    const cancel = button("Cancel", () => box.close());
    const buttons = make("div", { class: "buttons" }, cancel, send);
    box.append(make("form", { onsubmit: submit }, make("h2", {}, title), ...parts, wrong, buttons));
    document.body.append(box);
    onOpen?.(closed.signal);
    box.showModal();
    if (isEditor) {
      guardDraft(box, closed.signal);
    }
    if (isDestructive) {
      cancel.focus();
    }
  });
}

/** A checkbox that appears once a dialog needs the user's consent. */
export class Confirmation {
  /** @param {string} label */
  constructor(label) {
    this.checkbox = make("input", { type: "checkbox" });
    this.element = make("label", { class: "check confirmation", hidden: true }, this.checkbox, label);
  }

  get isGiven() {
    return this.checkbox.checked;
  }

  request() {
    this.checkbox.checked = false;
    this.element.hidden = false;
  }

  withdraw() {
    this.checkbox.checked = false;
    this.element.hidden = true;
  }
}
