/**
 * What this page asks its server for.
 *
 * Credentials are kept in this script alone: they are gone with the page, and no other page has them.
 *
 * @typedef {{start: number, total: number, previous: string | null, next: string | null}} Position
 * @typedef {{count: number, sum_ms: number}} Times
 * @typedef {{
 *   znodes: number, bytes: number, ephemerals: number, watches: number, sessions: number,
 *   connections: number, outstanding: number, reads: Times, writes: Times, syncs: Times,
 * }} Counts
 * @typedef {{znodes: number, connections: number, outstanding: number, reads: null}} BasicCounts
 * @typedef {"healthy" | "degraded" | "unavailable" | "unknown"} Health
 * @typedef {{
 *   id: number | null, host: string, address: string | null, voter: boolean, health: Health,
 *   role: string | null, version: string | null, lag: number | null, connections: number | null,
 *   memory_bytes: number | null, fsync_ms: number | null, console_url: string | null, problems: string[],
 *   notes?: string[],
 * }} Member
 * @typedef {{health: Health, summary: string, members: Member[], redacted: boolean}} Cluster
 * @typedef {{
 *   version: string, at: number, id: number | null, role: string, serves: boolean, since_ms: number | null,
 *   zxid: string, cluster: Cluster | null, may_change: boolean, password_verified: boolean,
 *   identities: string[], counts: Counts | BasicCounts,
 * }} Overview
 * @typedef {{
 *   czxid: string, mzxid: string, pzxid: string, ctime: number, mtime: number, version: number,
 *   cversion: number, aversion: number, length: number, children: number,
 * }} Stat
 * @typedef {{scheme: string, id: string, permissions: string}} Acl
 * @typedef {{
 *   path: string, data: string | null, stat: Stat, acl: Acl[] | null, kind: string,
 *   owner: string | null, ttl_ms: number | null, watches: number | null,
 *   watch_details: {session: string, path: string, kinds: string[]}[], member: number | null,
 *   password_verified: boolean, may_change: boolean, may_administer: boolean, identities: string[], last_zxid: string,
 * }} Znode
 * @typedef {{name: string, children: number, length: number, ephemeral: boolean, unreadable: boolean}} Child
 * @typedef {{children: Child[], total: number, page: Position}} Children
 * @typedef {{
 *   paths: string[], page: Position, looked_at: number, is_whole: boolean, unreadable: number, is_unmatched_path: boolean,
 * }} Found
 * @typedef {{text: string, length: number | null, data: string | null}} Value
 * @typedef {{
 *   path: string, zxid: string, time: number, session: string | null, users: string[] | null, what: string,
 *   before: Value | null, after: Value | null, detail: string | null,
 * }} Change
 * @typedef {{changes: Change[], page: Position, notes: string[]}} History
 * @typedef {{
 *   id: string, address: string | null, member: number | null, since: number | null,
 *   timeout_ms: number, ephemerals: number, users: string[], watch_count: number | null,
 * }} Session
 * @typedef {{sessions: Session[], total: number, page: Position, missing: string[]}} Sessions
 * @typedef {Session & {
 *   owns: string[], owns_page: Position, watches: string[], watches_page: Position, watched: number | null,
 *   watch_details: {kinds: string[], exists: boolean}[], missing: string[],
 * }} SessionDetails
 * @typedef {{explanation: string, next_step: string}} Cause
 * @typedef {{observations: string[], causes: Cause[], loss_causes?: Cause[]}} Diagnosis
 * @typedef {{
 *   member: number | null, ensemble_since_ms: number, expiries_since_ms: number, sessions_since_ms: number,
 *   omitted_until_ms: number | null,
 * }} EventRecord
 * @typedef {{
 *   time_ms: number, member: number | null, session: string | null, client: string | null, text: string, users: string[],
 *   repetitions?: {count: number, first_ms: number}, sessions?: string[], is_folded?: boolean,
 *   kind: string,
 * }} TimelineEntry
 * @typedef {{
 *   events: TimelineEntry[],
 *   elections: {time_ms: number, leader: number, explanation: string | null}[],
 *   records: EventRecord[], missing: string[], diagnosis: Diagnosis | null, clients: ClientDetails | null,
 * }} Timeline
 * @typedef {{
 *   operation: string, multi_operation: string | null, multi_position: number | null, path: string | null,
 *   error: string, count: number, first_ms: number, last_ms: number, sent_version: number | null,
 *   znode_version: number | null, owner: string | null, denial: string | null, request_bytes: number | null,
 *   operation_code: number | null,
 * }} Failure
 * @typedef {{
 *   member: number | null, address: string, since_ms: number, closed_ms: number | null, timeout_ms: number,
 *   requested_timeout_ms: number, requests: number, latency_mean_ms: number, latency_max_ms: number,
 *   recent: {
 *     time_ms: number, operation: string, sets_watch: boolean, path: string | null, result: string | null,
 *     response_bytes: number | null,
 *   }[],
 *   failures: Failure[], watches: {total: number, bytes: number, is_estimate: boolean} | null, observation: string,
 *   watches_at_close: number | null, users: string[],
 *   traffic: {received_bytes: number, sent_bytes: number, watch_events: number} | null,
 * }} Connection
 * @typedef {{
 *   sessions: {session: string, connections: Connection[]}[],
 *   other_sessions: number, missing: string[],
 * }} ClientDetails
 * @typedef {{
 *   name: string, holds: boolean, session: string | null, address: string | null, member: number | null,
 *   created: number | null, parent: string | null,
 * }} Contender
 * @typedef {{recipe: string, contenders: Contender[], total: number, missing: string[], redacted: boolean, at: number}} LockQueue
 * @typedef {{
 *   zxid: string, znodes: number, bytes: number, ephemerals: number, unreadable: number, paths: string[],
 *   is_complete: boolean,
 * }} Subtree
 * @typedef {{now: number, soft: number | null, hard: number | null}} Use
 * @typedef {{path: string, znodes: Use, bytes: Use, enforced: boolean | null}} Quota
 */

/** The time limit of a read. An answer may wait twice for another member, for 3 s each. */
export const READ_TIMEOUT_MS = 10_000;

/** The time limit of a write. The server takes up to 15 s for its checks, and 10 s for the write. */
const WRITE_TIMEOUT_MS = 30_000;

/** A failed request, with a message for the user. The status is 0 if the server's response is unknown. */
export class Refused extends Error {
  /**
   * @param {number} status
   * @param {string} reason
   */
  constructor(status, reason) {
    super(reason);
    this.status = status;
  }

  /** Whether the same request would fail again. */
  get isFinal() {
    return this.status >= 400 && this.status < 500;
  }

  /** Whether the server would apply the change if the user insisted. */
  get needsConfirmation() {
    return this.status === 428;
  }
}

let authorization = "";

/**
 * Sends these credentials with every later request, unless the server refuses them. An empty user signs out.
 * @param {string} user
 * @param {string} password
 * @returns {Promise<boolean>} whether the server verified the password
 */
export async function identify(user, password) {
  if (!user) {
    authorization = "";
    return false;
  }
  const bytes = new TextEncoder().encode(`${user}:${password}`);
  // A header holds bytes, and fetch wants each of them as a character.
  const candidate = `digest ${String.fromCharCode(...bytes)}`;
  /** @type {Overview} */
  const overview = await send("api/overview?local=true", {
    headers: { authorization: candidate },
    signal: AbortSignal.timeout(READ_TIMEOUT_MS),
  });
  authorization = candidate;
  return overview.password_verified;
}

/**
 * @param {string} name
 * @param {Record<string, string>} parameters
 * @param {AbortSignal} signal
 * @returns {Promise<any>}
 */
export function ask(name, parameters, signal) {
  const query = new URLSearchParams({ ...parameters, cancel_on_close: "true" }).toString();
  return send(`api/${name}?${query}`, { signal });
}

/**
 * Returns null for a request that failed because its subject does not exist.
 * @param {unknown} error
 */
export const nullIfAbsent = (error) => (error instanceof Refused && error.status === 404 ? null : Promise.reject(error));

/**
 * Sends a write once. The message of a failure says whether it may have been applied.
 * @param {object} change
 * @returns {Promise<{path: string, deleted?: number, is_complete?: boolean}>}
 */
export async function change(change) {
  const headers = { "content-type": "application/json" };
  const signal = AbortSignal.timeout(WRITE_TIMEOUT_MS);
  try {
    return await send("api/change", { method: "POST", headers, body: JSON.stringify(change), signal });
  } catch (error) {
    // The server's own message for status 504 says that the outcome is unknown.
    if (error instanceof Refused && error.status !== 504) {
      const isRejected = error.isFinal || error.status === 503;
      error.message = isRejected
        ? `Not applied. ${error.message}`
        : `${error.message}. The change may have been applied: check the znode before you retry.`;
    }
    throw error;
  }
}

/**
 * @param {string} url
 * @param {RequestInit} request
 * @returns {Promise<any>}
 */
async function send(url, request) {
  const headers = new Headers(request.headers);
  if (authorization && !headers.has("authorization")) {
    headers.set("authorization", authorization);
  }
  let response;
  let text;
  try {
    response = await fetch(url, { ...request, headers, credentials: "omit" });
    text = await response.text();
  } catch {
    throw new Refused(0, request.signal?.aborted ? "The server did not respond in time" : "Cannot reach the server");
  }
  let answer;
  try {
    answer = JSON.parse(text);
  } catch {
    // A proxy has responded, or the HTTP server has refused the request before the console saw it.
    const { status, statusText } = response;
    throw new Refused(status >= 400 && status < 500 ? status : 0, `Unexpected response: HTTP ${status} ${statusText}`);
  }
  if (!response.ok) {
    throw new Refused(response.status, answer.error);
  }
  return answer;
}

/**
 * Runs `load` within a time limit, and returns its failure or null.
 * @param {(signal: AbortSignal) => Promise<void>} load
 * @param {AbortSignal} signal
 * @param {number} timeoutMs
 */
export async function attempt(load, signal, timeoutMs) {
  try {
    await load(AbortSignal.any([signal, AbortSignal.timeout(timeoutMs)]));
    return null;
  } catch (error) {
    if (error instanceof Refused) {
      return error;
    }
    reportError(error);
    return new Refused(0, String(error));
  }
}

/**
 * Bytes from Base64.
 * @param {string} text
 */
export function bytesOf(text) {
  return Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
}

/**
 * Bytes, or the UTF-8 of a text, as Base64.
 * @param {string} text
 */
export function base64(text) {
  let binary = "";
  for (const byte of new TextEncoder().encode(text)) {
    binary += String.fromCharCode(byte);
  }
  return btoa(binary);
}
