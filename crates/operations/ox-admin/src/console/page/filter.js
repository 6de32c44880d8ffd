/** A field that filters a list. */

import { make } from "./dom.js";
import { recall, remember } from "./navigation.js";

/**
 * Returns a filter field whose text Back restores.
 * @param {string} label
 * @param {() => void} onChange
 */
export function filterField(label, onChange) {
  const oninput = () => {
    onChange();
    remember("filter", field.value);
  };
  const field = make("input", { type: "search", placeholder: label, "aria-label": label, oninput });
  field.value = recall("filter");
  return field;
}
