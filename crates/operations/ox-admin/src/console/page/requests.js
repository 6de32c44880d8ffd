/** What sessions have recently asked and been told. Only superusers get these details. */

import { facts, make, table } from "./dom.js";
import { bytes, count, counted, duration, preciseTime, time, userNames, visible, visiblePath } from "./format.js";
import { sessionLink } from "./links.js";

/** @import { ClientDetails, Connection, Failure } from "./api.js" */

/** @type {Record<string, string | undefined>} */
const DENIALS = {
  unauthenticated: "the connection was not authenticated",
  "other-password": "the ACL has the same user with a different password",
  "not-permitted": "authenticated, but the ACL does not permit this to its users",
};

/** @param {ClientDetails | null} details */
export function recentRequests(details) {
  if (!details) {
    return [make("p", { class: "soft" }, "Only superusers see recent requests.")];
  }
  return [
    ...details.sessions.flatMap(({ session, connections }) => connections.flatMap((one) => connection(session, one))),
    details.other_sessions > 0 && make("p", { class: "soft" }, `Not shown: ${counted(details.other_sessions, "other session")}.`),
    ...details.missing.map((reason) => make("p", { class: "warn" }, `Recent requests may be missing: ${visible(reason)}`)),
  ];
}

/**
 * @param {string} session
 * @param {Connection} record
 */
function connection(session, record) {
  const { address, member, since_ms, closed_ms, watches, recent, failures, traffic, users } = record;
  const requested = record.timeout_ms === record.requested_timeout_ms ? "" : ` (requested: ${duration(record.requested_timeout_ms)})`;
  /** @type {[string, import("./dom.js").Part][]} */
  const pairs = [
    ["Session", sessionLink(session)],
    ["Open", closed_ms === null ? `since ${time(since_ms)}` : `from ${time(since_ms)} to ${time(closed_ms)}`],
    ["Negotiated timeout", duration(record.timeout_ms) + requested],
    ["Requests", `${count(record.requests)}, without pings`],
    ["Latency", `mean ${count(record.latency_mean_ms)} ms, maximum ${count(record.latency_max_ms)} ms`],
  ];
  if (traffic) {
    const events = traffic.watch_events > 0 ? `, ${counted(traffic.watch_events, "watch event")}` : "";
    pairs.push(["Traffic", `${bytes(traffic.received_bytes)} received, ${bytes(traffic.sent_bytes)} sent${events}`]);
  }
  if (users.length > 0) {
    pairs.push(["Authenticated as", userNames(users)]);
  }
  if (watches && watches.total > 0) {
    pairs.push(["Watched paths", `${watches.is_estimate ? "about " : ""}${count(watches.total)} (${bytes(watches.bytes)})`]);
  }
  if (record.watches_at_close !== null) {
    pairs.push(["Watches at the close", count(record.watches_at_close)]);
  }
  pairs.push(["Observed", visible(record.observation)]);
  const rows = recent.map(({ time_ms, operation, sets_watch, path, result, response_bytes }) => [
    preciseTime(time_ms),
    sets_watch ? `${operation} with watch` : operation,
    visiblePath(path ?? ""),
    result ?? "unanswered",
    response_bytes === null ? "" : count(response_bytes),
  ]);
  return [
    make("h2", {}, `Connection from ${address}${member === null ? "" : ` to server ${member}`}`),
    facts(pairs),
    rows.length > 0 && table(["Time", "Request or watch event", "Path", "Result", "Response bytes"], rows),
    failures.length > 0 && table(["First failure", "Last failure", "Count", "Operation", "Path", "Error"], failures.map(failureRow)),
  ];
}

/** @param {Failure} failure */
function failureRow(failure) {
  const details = [
    failure.sent_version !== null && `sent version ${failure.sent_version}`,
    failure.znode_version !== null && `the znode had version ${failure.znode_version}`,
    failure.owner !== null && `an ephemeral znode of session ${failure.owner}`,
    failure.denial !== null && DENIALS[failure.denial],
    failure.request_bytes !== null && `the request of ${count(failure.request_bytes)} bytes exceeds jute.maxbuffer`,
    failure.operation_code !== null && `operation ${failure.operation_code} is not supported`,
  ].filter(Boolean);
  return [
    preciseTime(failure.first_ms),
    preciseTime(failure.last_ms),
    count(failure.count),
    failure.multi_operation === null ? failure.operation : `${failure.multi_operation} (operation ${failure.multi_position} of a multi)`,
    visiblePath(failure.path ?? ""),
    details.length > 0 ? `${failure.error}: ${details.join(", ")}` : failure.error,
  ];
}
