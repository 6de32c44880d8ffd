/** How numbers, times and names are written. */

const numbers = new Intl.NumberFormat("en");
const short = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });
const times = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "long" });
const preciseTimes = new Intl.DateTimeFormat(undefined, {
  month: "short",
  day: "numeric",
  hour: "2-digit",
  minute: "2-digit",
  second: "2-digit",
  fractionalSecondDigits: 3,
});

/** @param {number} value */
export const count = (value) => numbers.format(value);

/** @param {number} value */
export const brief = (value) => (value < 10_000 ? numbers.format(value) : short.format(value));

/**
 * Formats a number with a noun in the singular or the regular plural.
 * @param {number} value
 * @param {string} noun
 */
export const counted = (value, noun) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

/** @param {number} ms */
export const latency = (ms) => `${ms.toFixed(ms > 0 && ms < 0.1 ? 3 : 1)} ms`;

/** @param {number} ms since 1970 */
export const time = (ms) => (ms > 0 ? times.format(new Date(ms)) : "never");

/** @param {number} ms since 1970 */
export const preciseTime = (ms) => preciseTimes.format(new Date(ms));

/** @param {number} value */
export function bytes(value) {
  const units = ["bytes", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  while (value >= 1024 && unit + 1 < units.length) {
    value /= 1024;
    unit += 1;
  }
  return `${unit ? value.toFixed(1) : value} ${value === 1 && !unit ? "byte" : units[unit]}`;
}

/** @param {number} ms */
export function duration(ms) {
  const seconds = Math.round(ms / 1000);
  /** @type {[number, string][]} */
  const units = [
    [86_400, "d"],
    [3600, "h"],
    [60, "min"],
    [1, "s"],
  ];
  const first = units.findIndex(([length]) => seconds >= length);
  if (first < 0) {
    return `${Math.round(ms)} ms`;
  }
  let rest = seconds;
  const parts = units.slice(first, first + 2).map(([length, unit]) => {
    const whole = Math.floor(rest / length);
    rest -= whole * length;
    return whole ? `${whole} ${unit}` : "";
  });
  return parts.filter(Boolean).join(" ");
}

/** @param {string} character */
const escaped = (character) => `\\u{${(character.codePointAt(0) ?? 0).toString(16)}}`;

/**
 * A name as it is, but for characters that cannot be seen or that turn the writing around: those are
 * written as their numbers.
 * @param {string} text
 * @param {boolean} isText whether line ends and tabs belong into it
 */
export function visible(text, isText = false) {
  return text.replace(/[\p{Cc}\p{Cf}\p{Co}\p{Cn}\u2028\u2029]/gu, (character) => {
    if (isText && /[\n\t]/.test(character)) {
      return character;
    }
    return escaped(character);
  });
}

/**
 * Like `visible`, but also marks the spaces that would make two names or paths look the same.
 * @param {string} path
 */
export const visiblePath = (path) =>
  visible(path)
    .replace(/[^\P{Zs} ]|␣/gu, escaped)
    .replace(/(?<=^|\/) +| +(?=$|\/)| {2,}/g, (spaces) => "␣".repeat(spaces.length));

/**
 * Returns whether a user's name is only a claim. The digest scheme accepts any name with any password.
 * @param {string} user as `scheme:name`
 */
export const isClaimed = (user) => user.startsWith("digest:");

/** @param {string[]} users */
export const userNames = (users) => users.map((user) => visible(user) + (isClaimed(user) ? " (unverified)" : "")).join(" ");

/** @param {string} text */
export const isSessionId = (text) => /^-?(0x[0-9a-f]+|\d+)$/i.test(text);

/**
 * The place of a znode on this page.
 * @param {string} path
 */
export const link = (path) => `#/tree${path.split("/").map(encodeURIComponent).join("/")}`;

/** @param {string} path @param {string} name */
export const join = (path, name) => (path === "/" ? `/${name}` : `${path}/${name}`);
