/** One znode: its data as text, JSON, bytes or decompressed, and all that is known of it. */

import { aclSection } from "./acl.js";
import { bytesOf } from "./api.js";
import { create, edit, remove } from "./changes.js";
import { facts, fill, make } from "./dom.js";
import { bytes, count, duration, link, time, visible } from "./format.js";
import { sessionLink } from "./sessions.js";

/** @import { Znode } from "./api.js" */

/** Bytes and characters that are shown of long data. */
const LONGEST = 64 * 1024;

/** @typedef {"Gzip" | "Text" | "JSON" | "Hex"} Form */

/** @param {Uint8Array} data */
function hex(data) {
  const lines = [];
  for (let start = 0; start < Math.min(data.length, LONGEST / 4); start += 16) {
    const row = [...data.subarray(start, start + 16)];
    const numbers = row.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const letters = row.map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : "·"));
    lines.push(`${start.toString(16).padStart(6, "0")}  ${numbers.padEnd(47)}  ${letters.join("")}`);
  }
  return lines.join("\n");
}

/**
 * @param {Uint8Array} data
 * @param {boolean} stream whether the data may end within a character
 */
function asText(data, stream = false) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(data, { stream });
  } catch {
    return null;
  }
}

/** @param {string | null} text */
function asJson(text) {
  if (!text || !/^\s*[[{]/.test(text)) {
    return null;
  }
  try {
    JSON.parse(text);
    return text;
  } catch {
    return null;
  }
}

/**
 * JSON on lines of its own, with all numbers as they were written.
 * @param {string} text
 */
export function indented(text) {
  let depth = 0;
  const line = () => `\n${"  ".repeat(depth)}`;
  const tokens = text.match(/"(?:[^"\\]|\\.)*"|[[\]{},:]|[^\s[\]{},:"]+/gu) ?? [];
  return tokens
    .map((token, at) => {
      const isEmpty = /[[{]/.test(tokens[at - 1] ?? "") && /^[\]}]$/.test(token);
      switch (token) {
        case "[":
        case "{":
          depth += 1;
          return /^[\]}]$/.test(tokens[at + 1] ?? "") ? token : token + line();
        case "]":
        case "}":
          depth -= 1;
          return isEmpty ? token : line() + token;
        case ",":
          return token + line();
        case ":":
          return ": ";
        default:
          return token;
      }
    })
    .join("");
}

/**
 * Decompresses gzip data and formats it. Stops at the display limit, because the data may expand without bound.
 * @param {Uint8Array<ArrayBuffer>} data
 */
async function gunzipped(data) {
  const reader = new Blob([data]).stream().pipeThrough(new DecompressionStream("gzip")).getReader();
  const buffer = new Uint8Array(LONGEST);
  let length = 0;
  let isCut = false;
  try {
    while (!isCut) {
      const { value } = await reader.read();
      if (!value) {
        break;
      }
      const part = value.subarray(0, LONGEST - length);
      buffer.set(part, length);
      length += part.length;
      isCut = part.length < value.length;
    }
    await reader.cancel();
  } catch {
    return "The data is not valid gzip.";
  }
  const plain = buffer.subarray(0, length);
  const text = asText(plain, isCut);
  const json = asJson(text);
  return (json ? indented(json) : (text ?? hex(plain))) + (isCut ? "\n… truncated" : "");
}

/** Shows znodes in a place, one after the other. */
export class ZnodeView {
  /**
   * @param {boolean} mayChange
   * @param {HTMLElement} lock is shown below the data
   * @param {(path: string | null) => void} changed is told what a dialog has changed
   */
  constructor(mayChange, lock, changed) {
    this.lock = lock;
    this.mayChange = mayChange;
    this.changed = changed;
    this.element = make("section", { class: "znode", "aria-label": "Znode" });
    /** @type {Form | null} What the visitor has chosen. */
    this.form = null;
    /** @type {Znode | null} */
    this.znode = null;
  }

  /** @param {Znode} znode */
  show(znode) {
    const before = this.znode;
    if (before && JSON.stringify(before) === JSON.stringify(znode)) {
      return;
    }
    const isNews = before?.path === znode.path && before.stat.mzxid !== znode.stat.mzxid;
    this.znode = znode;
    const acl = aclSection(znode, this.mayChange ? this.changed : null);
    fill(this.element, this.data(znode, isNews), this.lock, this.facts(znode), acl, watchers(znode));
  }

  /**
   * @param {Znode} znode
   * @param {boolean} isNews
   */
  data(znode, isNews) {
    const data = bytesOf(znode.data ?? "");
    const text = asText(data);
    const json = asJson(text);
    const isGzip = data[0] === 0x1f && data[1] === 0x8b;
    /** @type {[Form, string | null][]} */
    const forms = [
      ["Gzip", isGzip ? "Decompressing…" : null],
      ["Text", text],
      ["JSON", json && indented(json)],
      ["Hex", hex(data)],
    ];
    const possible = forms.filter(([, shown]) => shown !== null);
    const preferred = json === null ? (possible[0]?.[0] ?? "Hex") : "JSON";
    const chosen = possible.some(([form]) => form === this.form) ? this.form : preferred;
    const body = make("pre", { tabindex: "0", class: isNews ? "news" : "" });
    const choose = (/** @type {Form} */ form) => {
      const shown = possible.find(([name]) => name === form)?.[1] ?? "";
      const cut = shown.length > LONGEST ? `\n… ${bytes(data.length)} total` : "";
      body.textContent = visible(shown.slice(0, LONGEST), true) + cut;
      if (form === "Gzip") {
        gunzipped(data).then((plain) => {
          if (body.textContent === shown) {
            body.textContent = visible(plain, true);
          }
        });
      }
    };
    const button = (/** @type {Form} */ form) => {
      const chooses = () => {
        this.form = form;
        for (const other of tabs.querySelectorAll("button")) {
          other.setAttribute("aria-pressed", String(other.textContent === form));
        }
        choose(form);
      };
      return make("button", { type: "button", "aria-pressed": String(form === chosen), onclick: chooses }, form);
    };
    const tabs = make("div", { class: "tabs", role: "group", "aria-label": "Data format" });
    tabs.append(...possible.map(([form]) => button(form)));
    choose(chosen ?? "Text");
    if (!data.length) {
      fill(body, make("span", { class: "soft" }, znode.data === null ? "no data (null)" : "no data"));
    }
    const after = (/** @type {Promise<string | null>} */ path) => path.then(this.changed);
    const actions = this.mayChange && [
      znode.owner === null && make("button", { type: "button", onclick: () => after(create(znode.path)) }, "New child"),
      text !== null && make("button", { type: "button", onclick: () => after(edit(znode, text)) }, "Edit"),
      znode.path !== "/" &&
        make("button", { type: "button", onclick: () => after(remove(znode)) }, "Delete"),
    ];
    const head = make("div", { class: "head" }, tabs, make("span", { class: "gap" }), ...(actions || []));
    return make("div", { class: "data" }, head, body);
  }

  /** @param {Znode} znode */
  facts(znode) {
    const { stat } = znode;
    const kind = znode.ttl_ms === null ? znode.kind : `persistent with TTL (${duration(znode.ttl_ms)})`;
    return facts([
      ["Type", kind],
      ["Owner", znode.owner && sessionLink(znode.owner)],
      ["Size", bytes(stat.length)],
      ["Children", count(stat.children)],
      ["Modified", `${time(stat.mtime)} (${stat.mzxid})`],
      ["Created", `${time(stat.ctime)} (${stat.czxid})`],
      ["Last child change", stat.pzxid],
      ["Versions", `data ${stat.version}, children ${stat.cversion}, ACL ${stat.aversion}`],
    ]);
  }
}

/** @param {Znode} znode */
function watchers(znode) {
  if (znode.watches === null) {
    return null;
  }
  const items = znode.watch_details.map(({ session, path, kinds }) =>
    make("li", {}, sessionLink(session), ` ${kinds.join(", ")}`, path !== znode.path && ` on ${visible(path)}`),
  );
  const total = znode.watches + znode.watch_details.filter(({ path }) => path !== znode.path).length;
  const server = znode.member === null ? "this server" : `server ${znode.member}`;
  return make(
    "div",
    {},
    make("h2", {}, `Watchers on ${server} (${count(total)})`),
    make("ul", { class: "paths" }, ...items),
    znode.member !== null && make("p", { class: "soft" }, "Clients of other servers are not listed. A session's page shows its watches on any server."),
  );
}

/**
 * The way to a znode, each part a link.
 * @param {string} path
 */
export function way(path) {
  const names = path.split("/").filter(Boolean);
  const parts = names.map((name, at) => {
    const above = `/${names.slice(0, at + 1).join("/")}`;
    const isLast = at + 1 === names.length;
    return make("a", { href: link(above), ...(isLast && { "aria-current": "location" }) }, visible(name));
  });
  return make("nav", { class: "way", "aria-label": "Path" }, make("a", { href: "#/tree/" }, "/"), ...parts);
}
