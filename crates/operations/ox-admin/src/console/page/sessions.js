/** Sessions: whose they are, what they own and what they watch. */

import { ask, nullIfAbsent } from "./api.js";
import { facts, fill, make, put, table } from "./dom.js";
import { timeline, verdict } from "./events.js";
import { filterField } from "./filter.js";
import { count, counted, duration, isSessionId, time, userNames, visible } from "./format.js";
import { pathLink, sessionLink } from "./links.js";
import { Pager } from "./pager.js";
import { Feed } from "./refresh.js";
import { recentRequests } from "./requests.js";

/** @import { Position, Session, SessionDetails, Sessions, Timeline } from "./api.js" */

/**
 * @param {HTMLElement} place
 * @param {string} rest
 * @param {AbortSignal} signal
 */
export function show(place, rest, signal) {
  if (rest) {
    one(place, rest, signal);
  } else {
    all(place, signal);
  }
}

/**
 * Describes the client of a session.
 * @param {{address: string | null, member: number | null}} connection
 */
export function client({ address, member }) {
  if (!address) {
    return make("span", { class: "soft" }, "disconnected or unknown");
  }
  return member === null ? address : `${address} on server ${member}`;
}

/**
 * Only the member that a client is connected to knows its users.
 * @param {Session} session
 */
const usersOf = ({ address, users }) => (address ? userNames(users) : make("span", { class: "soft" }, "unknown"));

/**
 * Names the members whose clients are missing from a result.
 * @param {string[]} missing
 */
export const missingNotes = (missing) =>
  missing.map((reason) => make("p", { class: "warn" }, `Client addresses are missing for ${visible(reason)}`));

/**
 * @param {HTMLElement} place
 * @param {AbortSignal} signal
 */
function all(place, signal) {
  const list = make("section", {});
  const pager = new Pager("sessions", () => feed.refresh());
  const filter = filterField("Filter by ID, address or user", () => {
    pager.reset();
    feed.refresh();
  });
  put(place, make("h1", {}, "Sessions"), filter, list);
  const feed = new Feed(signal, list, async (signal) => {
    const part = filter.value.trim();
    /** @type {Sessions} */
    const { sessions, total, page, missing } = await ask("sessions", { part, ...pager.parameters }, signal);
    const matching = part ? `, ${count(page.total)} matching` : "";
    const note = make("p", { class: "soft", role: "status" }, `${counted(total, "session")}${matching}.`);
    const row = (/** @type {Session} */ session) => [
      sessionLink(session.id),
      client(session),
      usersOf(session),
      session.since === null ? "" : time(session.since),
      duration(session.timeout_ms),
      count(session.ephemerals),
      session.watch_count === null ? missing.length > 0 && "unknown" : count(session.watch_count),
    ];
    const heads = ["Session", "Client", "User", "Connected since", "Timeout", "Ephemerals", "Watches"];
    const ended = !page.total && isSessionId(part) && make("p", { class: "unmatched" }, "If session ", sessionLink(part), " has ended, its page has the cause.");
    fill(list, note, ended, pager.frame(page, sessions.length, table(heads, sessions.map(row))), ...missingNotes(missing));
  });
}

/**
 * @param {HTMLElement} place
 * @param {string} id
 * @param {AbortSignal} signal
 */
function one(place, id, signal) {
  const details = make("section", {});
  put(place, make("h1", {}, `Session ${visible(id)}`), details);
  const ownsPager = new Pager("ephemerals", () => feed.refresh(), "owns_");
  const watchesPager = new Pager("watches", () => feed.refresh(), "watches_");
  const feed = new Feed(signal, details, async (signal) => {
    /** @type {[SessionDetails | null, Timeline]} */
    const [session, events] = await Promise.all([
      ask("session", { id, ...ownsPager.parameters, ...watchesPager.parameters }, signal).catch(nullIfAbsent),
      ask("events", { session: id }, signal),
    ]);
    if (!session) {
      const ended = [make("p", {}, "This session is not open."), events.diagnosis && verdict(events.diagnosis)];
      fill(details, ...ended, ...recentRequests(events.clients), ...timeline(events));
      return;
    }
    fill(
      details,
      facts([
        ["Client", client(session)],
        ["User", usersOf(session)],
        ["Connected since", session.since === null ? "" : time(session.since)],
        ["Timeout", duration(session.timeout_ms)],
      ]),
      make("h2", {}, `Ephemeral znodes (${count(session.ephemerals)})`),
      ...pathList(ownsPager, session.owns, session.owns_page, session.ephemerals),
      ...watchList(watchesPager, session),
      events.diagnosis && verdict(events.diagnosis),
      ...recentRequests(events.clients),
      ...timeline(events),
    );
  });
}

/**
 * @param {Pager} pager
 * @param {SessionDetails} session
 */
function watchList(pager, { member, watches, watches_page, watched, watch_details, missing }) {
  const title = member === null ? "Watches" : `Watches on server ${member}`;
  if (watched === null) {
    return [make("h2", {}, `${title} (unknown)`), ...missing.map((reason) => make("p", { class: "warn" }, `Watches are missing for ${visible(reason)}`))];
  }
  const notes = watch_details.map(({ kinds, exists }) => [...kinds, ...(exists ? [] : ["znode does not exist"])].join(", "));
  return [make("h2", {}, `${title} (${count(watched)})`), ...pathList(pager, watches, watches_page, watched, notes)];
}

/**
 * @param {Pager} pager
 * @param {string[]} paths
 * @param {Position} position the place of `paths` among those that the user may see
 * @param {number} total includes the hidden paths
 * @param {string[]} notes
 */
function pathList(pager, paths, position, total, notes = []) {
  const items = paths.map((path, at) => make("li", { "data-key": path }, pathLink(path), " ", make("span", { class: "soft" }, notes[at])));
  const hidden = total - position.total;
  return [
    pager.frame(position, paths.length, make("ul", { class: "paths" }, ...items)),
    hidden > 0 && make("p", { class: "soft" }, `${count(hidden)} not shown. Only superusers see paths that do not exist, or that ACLs hide.`),
  ];
}
