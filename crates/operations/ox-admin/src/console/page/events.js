/** The timeline of the ensemble, of a client or of a session. */

import { ask } from "./api.js";
import { facts, fill, make, put, table } from "./dom.js";
import { count, counted, isClaimed, isSessionId, preciseTime, time, visible } from "./format.js";
import { sessionLink } from "./links.js";
import { disclosure } from "./navigation.js";
import { Feed } from "./refresh.js";
import { recentRequests } from "./requests.js";

/** @import { Diagnosis, EventRecord, Timeline, TimelineEntry } from "./api.js" */

const MAX_ROWS = 500;

/**
 * @param {HTMLElement} place
 * @param {string} client a client's address, or nothing
 * @param {AbortSignal} signal
 */
export function show(place, client, signal) {
  const label = "Session ID or client address";
  const field = make("input", { type: "search", placeholder: label, "aria-label": label, value: client });
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const text = field.value.trim();
    location.hash = `#/${isSessionId(text) ? "sessions" : "events"}/${encodeURIComponent(text)}`;
  };
  const list = make("section", {});
  put(
    place,
    make("h1", {}, "Events"),
    make("form", { class: "event-filter", onsubmit }, field, make("button", {}, "Filter")),
    !client && make("p", { class: "soft" }, "Ordinary sessions are shown only with a filter."),
    list,
  );
  new Feed(signal, list, async (signal) => {
    /** @type {Timeline} */
    const result = await ask("events", client ? { client } : {}, signal);
    fill(list, ...(client ? recentRequests(result.clients) : []), ...timeline(result));
  });
}

/** @param {TimelineEntry} entry */
function sessionCell({ kind, member, session, sessions = [], client, repetitions }) {
  if (kind === "repeated-losses" && client) {
    return hostLink(client, "several");
  }
  if (sessions.length < 2) {
    return session && sessionLink(session);
  }
  const links = make("ul", { class: "paths" }, ...sessions.map((id) => make("li", { "data-key": id }, sessionLink(id))));
  return disclosure(`series ${member} ${repetitions?.first_ms}`, counted(sessions.length, "session"), links);
}

/**
 * @param {string} client an address with a port
 * @param {string} text
 */
const hostLink = (client, text) =>
  make("a", { href: `#/events/${encodeURIComponent(client.replace(/:\d+$/, ""))}`, title: "Show this host's events" }, text);

/** @param {TimelineEntry} entry */
function eventCells(entry) {
  const { time_ms, member, client, text, users, repetitions } = entry;
  const series = repetitions ? `the last of ${count(repetitions.count)} since ${preciseTime(repetitions.first_ms)}: ` : "";
  return [
    // A series keeps its row while it grows.
    make("span", { "data-key": String(repetitions?.first_ms ?? time_ms) }, preciseTime(time_ms)),
    String(member ?? ""),
    sessionCell(entry),
    client && hostLink(client, client),
    series + visible(text) + (users.some(isClaimed) ? " (digest users are unverified)" : ""),
  ];
}

/** @param {Timeline} result */
export function timeline({ events, elections, records, missing }) {
  const entries = [
    ...events.filter((event) => !event.is_folded).map((event) => ({ time_ms: event.time_ms, cells: eventCells(event) })),
    ...elections.map(({ time_ms, leader, explanation }) => ({
      time_ms,
      cells: [preciseTime(time_ms), String(leader), "", "", make("strong", {}, `elected leader: ${visible(explanation ?? "")}`)],
    })),
  ];
  const newest = entries.sort((one, other) => one.time_ms - other.time_ms).slice(-MAX_ROWS).reverse();
  const rows = newest.map(({ cells }) => cells);
  return [
    ...missing.map((reason) => make("p", { class: "warn" }, `Events are missing for ${visible(reason)}`)),
    make("h2", {}, "Timeline, newest first"),
    make("div", { class: "timeline" }, rows.length ? table(["Time", "Server", "Session", "Client", "Event"], rows) : "No matching events."),
    rows.length < entries.length && make("p", { class: "soft" }, `Showing the newest ${count(rows.length)}.`),
    make("h2", {}, "Recorded since"),
    table(["Server", "Ensemble events", "Expiries", "Other session events"], records.map(reach)),
    records.some((record) => record.omitted_until_ms !== null) &&
      make("p", { class: "soft" }, "Some older events are left out. Filter by session or client to see them."),
  ];
}

/** @param {EventRecord} record */
const reach = (record) => [
  String(record.member ?? "standalone"),
  ...[record.ensemble_since_ms, record.expiries_since_ms, record.sessions_since_ms].map(time),
];

/** @param {Diagnosis} diagnosis */
export function verdict({ observations, causes, loss_causes = [] }) {
  /** @type {[string, import("./dom.js").Part][]} */
  const pairs = observations.map((text) => ["Observed", visible(text)]);
  for (const { explanation, next_step } of causes) {
    pairs.push([causes.length > 1 ? "Possible cause" : "Cause", make("strong", {}, explanation)], ["Next step", next_step]);
  }
  for (const { explanation, next_step } of loss_causes) {
    const label = `${loss_causes.length > 1 ? "Possible cause" : "Cause"} of the lost connections`;
    pairs.push([label, make("strong", {}, explanation)], ["Next step", next_step]);
  }
  return facts(pairs);
}
