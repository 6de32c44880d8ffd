/** Links to the pages of znodes and sessions. */

import { make } from "./dom.js";
import { link, visiblePath } from "./format.js";

/** @param {string} path */
export const pathLink = (path) => make("a", { href: link(path) }, visiblePath(path));

/** @param {string} id */
export const sessionLink = (id) => make("a", { href: `#/sessions/${id}` }, id);
