/** The forms in which a value is shown, and whether it can be edited as text. */

import { make } from "./dom.js";
import { visible } from "./format.js";

/** The number of characters that are shown of a text, and of bytes that are decompressed. */
const MAX_TEXT_LENGTH = 64 * 1024;
const MAX_HEX_BYTES = 16 * 1024;

const CUT_MARK = "\n… truncated. Download the value to see all of it.";

/** @typedef {"Gzip" | "JSON" | "Text" | "Hex"} Form */

/** @param {Uint8Array} data */
function hex(data) {
  const lines = [];
  for (let start = 0; start < Math.min(data.length, MAX_HEX_BYTES); start += 16) {
    const row = [...data.subarray(start, start + 16)];
    const numbers = row.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const letters = row.map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : "·"));
    lines.push(`${start.toString(16).padStart(6, "0")}  ${numbers.padEnd(47)}  ${letters.join("")}`);
  }
  return lines.join("\n") + (data.length > MAX_HEX_BYTES ? CUT_MARK : "");
}

/**
 * @param {Uint8Array} data
 * @param {boolean} stream whether the data may end within a character
 */
export function asText(data, stream = false) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(data, { stream });
  } catch {
    return null;
  }
}

/**
 * Returns the syntax error in a JSON text, or null if it is valid.
 * @param {string} text
 */
export function jsonError(text) {
  try {
    JSON.parse(text.replace(/^\uFEFF/, ""));
    return null;
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

/** @param {string | null} text */
const asJson = (text) => (text && /^\s*[[{]/.test(text) && jsonError(text) === null ? text : null);

/**
 * @param {string} text
 * @param {boolean} isCut whether the text is already incomplete
 */
const shortened = (text, isCut = false) =>
  visible(text.slice(0, MAX_TEXT_LENGTH), true) + (isCut || text.length > MAX_TEXT_LENGTH ? CUT_MARK : "");

/**
 * JSON on lines of its own, with all numbers as they were written. Stops at the display limit, because the indentation
 * grows with the square of the depth.
 * @param {string} text
 */
function indented(text) {
  let depth = 0;
  const line = () => `\n${"  ".repeat(depth)}`;
  const tokens = text.slice(0, MAX_TEXT_LENGTH).match(/"(?:[^"\\]|\\.)*"?|[[\]{},:]|[^\s[\]{},:"]+/gu) ?? [];
  const format = (/** @type {string} */ token, /** @type {number} */ at) => {
    switch (token) {
      case "[":
      case "{":
        depth += 1;
        return /^[\]}]$/.test(tokens[at + 1] ?? "") ? token : token + line();
      case "]":
      case "}":
        depth -= 1;
        return /^[[{]$/.test(tokens[at - 1] ?? "") ? token : line() + token;
      case ",":
        return token + line();
      case ":":
        return ": ";
      default:
        return token;
    }
  };
  let result = "";
  for (const [at, token] of tokens.entries()) {
    result += format(token, at);
    if (result.length > MAX_TEXT_LENGTH) {
      break;
    }
  }
  return shortened(result, text.length > MAX_TEXT_LENGTH);
}

/**
 * Decompresses gzip data and formats it. Stops at the display limit, because the data may expand without bound.
 * @param {Uint8Array<ArrayBuffer>} data
 */
async function gunzipped(data) {
  const reader = new Blob([data]).stream().pipeThrough(new DecompressionStream("gzip")).getReader();
  const buffer = new Uint8Array(MAX_TEXT_LENGTH);
  let length = 0;
  let isCut = false;
  try {
    while (!isCut) {
      const { value } = await reader.read();
      if (!value) {
        break;
      }
      const part = value.subarray(0, MAX_TEXT_LENGTH - length);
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
  if (text === null) {
    return hex(plain);
  }
  return !isCut && asJson(text) ? indented(text) : shortened(text, isCut);
}

/**
 * Returns the value as text, or in hexadecimal if it is not UTF-8.
 * @param {Uint8Array} data
 */
export function plainForm(data) {
  const text = asText(data);
  return text === null ? hex(data) : shortened(text);
}

/**
 * Returns the forms that apply to a value, the most readable first.
 * @param {Uint8Array<ArrayBuffer>} data
 */
export async function formsOf(data) {
  const text = asText(data);
  const json = asJson(text);
  /** @type {Map<Form, string>} */
  const forms = new Map();
  if (data[0] === 0x1f && data[1] === 0x8b) {
    forms.set("Gzip", await gunzipped(data));
  }
  if (json !== null) {
    forms.set("JSON", indented(json));
  }
  if (text !== null) {
    forms.set("Text", shortened(text));
  }
  return forms.set("Hex", hex(data));
}

/**
 * Returns why an edit in a text area could change other bytes of the value, or null if it cannot.
 * @param {string | null} text the value, or null if it is not UTF-8
 */
export function editingObstacle(text) {
  if (text === null) {
    return "it is not UTF-8 text";
  }
  if (/[^\P{Cc}\t\r\n]/u.test(text)) {
    return "it contains control characters";
  }
  if (/\r(?!\n)/.test(text)) {
    return "it contains a CR without an LF";
  }
  return text.includes("\r\n") && /(?<!\r)\n/.test(text) ? "it has mixed line endings" : null;
}

/**
 * Saves a value as a file that is named after its znode.
 * @param {string} path
 * @param {Uint8Array<ArrayBuffer>} data
 */
export function download(path, data) {
  const href = URL.createObjectURL(new Blob([data], { type: "application/octet-stream" }));
  make("a", { href, download: path.split("/").at(-1) || "root" }).click();
  // Some browsers read the URL only after the user has chosen a file.
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
