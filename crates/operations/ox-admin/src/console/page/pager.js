/** Moves through a list that the server sends in pages. */

import { button, make } from "./dom.js";
import { count } from "./format.js";
import { recall, remember } from "./navigation.js";

/** @import { Position } from "./api.js" */

export class Pager {
  /**
   * @param {string} name identifies the list on its page
   * @param {() => void} reload is called when the user wants another page
   * @param {string} prefix precedes the request's parameters, if the response has several lists
   */
  constructor(name, reload, prefix = "") {
    this.name = name;
    this.reload = reload;
    this.prefix = prefix;
  }

  /** The request's parameters for the current page. */
  get parameters() {
    return Object.fromEntries(new URLSearchParams(recall(this.name)));
  }

  /** Makes the next request return the first page. */
  reset() {
    remember(this.name, "");
  }

  /**
   * Returns one page of a list, between the buttons that lead to the others.
   * @param {Position} position
   * @param {number} length the number of items on the page
   * @param {HTMLElement} list
   */
  frame({ start, total, previous, next }, length, list) {
    const step = (/** @type {string} */ label, /** @type {"after" | "before"} */ side, /** @type {string | null} */ cursor) => {
      const element = button(label, (event) => this.go(event, { [this.prefix + side]: cursor ?? "" }));
      element.disabled = cursor === null;
      return element;
    };
    if (length === 0 && total > 0) {
      // The list has shrunk, so this page lies beyond one of its ends.
      remember(this.name, `${this.prefix}${next === null ? "before" : "after"}=`);
      setTimeout(this.reload);
    }
    const range = length ? `${count(start + 1)}–${count(start + length)}` : "None";
    const controls = () =>
      (previous !== null || next !== null) &&
      make(
        "div",
        { class: "pager", role: "group", "aria-label": `Pages of ${this.name}` },
        make("span", { class: "soft" }, `${range} of ${count(total)}`),
        step("First", "after", previous === null ? null : ""),
        step("Previous", "before", previous),
        step("Next", "after", next),
        step("Last", "before", next === null ? null : ""),
      );
    return make("div", { class: `paged ${this.name}-pages`, "data-key": this.name }, controls(), list, controls());
  }

  /**
   * @param {Event} click
   * @param {Record<string, string>} parameters
   */
  go({ target }, parameters) {
    const frame = target instanceof Element && target.closest(".paged");
    if (frame) {
      frame.firstElementChild?.scrollIntoView({ block: "nearest" });
      frame.children[1]?.scrollTo({ top: 0 });
    }
    remember(this.name, new URLSearchParams(parameters).toString());
    this.reload();
  }
}
