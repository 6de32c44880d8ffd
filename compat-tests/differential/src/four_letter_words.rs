//! Compares four-letter word output at the end of a script.
//!
//! Counters, times and ports are masked with `#`. Apache's `mntr` has hundreds of internal metrics,
//! while Oxkeeper's has those that operators monitor, so metrics are compared individually, and
//! only those in `EXACT_MATCH_MNTR_KEYS` by value.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

use compat_tests::apache::ApacheVersion;
use compat_tests::server::ServerKind;

use crate::clusters::uses_clickhouse_extensions;
use crate::script::ConnectionLabel;
use crate::target::WAIT_TIMEOUT;

/// The four-letter words to compare.
const COMPARED_COMMANDS: [&str; 5] = ["mntr", "srvr", "stat", "wchs", "dump"];

/// The `mntr` keys whose values depend only on the requests, and are therefore compared exactly.
/// The count of outstanding requests is excluded because Apache sometimes reports a negative value.
const EXACT_MATCH_MNTR_KEYS: &[&str] = &[
    "zk_approximate_data_size",
    "zk_ephemerals_count",
    "zk_followers",
    "zk_global_sessions",
    "zk_learners",
    "zk_local_sessions",
    "zk_peer_state",
    "zk_server_state",
    "zk_synced_followers",
    "zk_synced_non_voting_followers",
    "zk_synced_observers",
    "zk_watch_count",
    "zk_znode_count",
];

/// Prefixes of the `mntr` keys that Oxkeeper always reports and some or all Apache releases lack.
const RELEASE_SPECIFIC_KEYS: &[&str] = &[
    "zk_cluster_id",
    "zk_data_state",
    "zk_ext_",
    "zk_fsync_threshold_exceed_count",
    "zk_op_count_",
    "zk_ttl_node_",
];

/// The `mntr` key that follows the quota metrics in Apache's output. If a quota limit is malformed,
/// Apache's output ends before this key.
const FIRST_KEY_AFTER_QUOTA_METRICS: &str = "zk_connection_drop_count";

/// The `mntr` keys that Oxkeeper must report because operators monitor them, in addition to the
/// keys whose values are compared.
const REQUIRED_MNTR_KEYS: &[&str] = &[
    "zk_auth_failed_count",
    "zk_avg_fsynctime",
    "zk_avg_latency",
    "zk_avg_readlatency",
    "zk_avg_snapshottime",
    "zk_avg_updatelatency",
    "zk_bytes_received_count",
    "zk_connection_drop_count",
    "zk_connection_rejected",
    "zk_connection_request_count",
    "zk_looking_count",
    "zk_max_file_descriptor_count",
    "zk_max_latency",
    "zk_min_latency",
    "zk_num_alive_connections",
    "zk_open_file_descriptor_count",
    "zk_outstanding_requests",
    "zk_p50_readlatency",
    "zk_p50_updatelatency",
    "zk_p999_readlatency",
    "zk_p999_updatelatency",
    "zk_p99_readlatency",
    "zk_p99_updatelatency",
    "zk_packets_received",
    "zk_packets_sent",
    "zk_response_bytes",
    "zk_stale_sessions_expired",
    "zk_unsuccessful_handshake",
    "zk_uptime",
    "zk_version",
    "zk_watch_bytes",
];

/// The prefix of a normalized connection line in `dump`.
const CONNECTION_LINE_PREFIX: &str = "connection ";

/// Normalized output lines, keyed by four-letter word.
pub type FourLetterOutput = BTreeMap<&'static str, Vec<String>>;

/// Sends the four-letter words to a server and normalizes the output. `sessions` are the script's
/// sessions.
pub fn query_four_letter_words(
    server: SocketAddr,
    sessions: &BTreeMap<ConnectionLabel, i64>,
) -> io::Result<FourLetterOutput> {
    let mut words = FourLetterOutput::new();
    for word in COMPARED_COMMANDS {
        let text = send_four_letter_word(server, word)?;
        let lines = text.lines().filter(|line| !line.trim().is_empty());
        let lines: Vec<String> = match word {
            "mntr" => {
                let lines = lines.filter(|line| !is_clickhouse_line(line));
                lines.map(normalize_mntr_line).collect()
            }
            "dump" => normalize_dump(lines, sessions),
            _ => normalize_report(lines),
        };
        words.insert(word, lines);
    }
    Ok(words)
}

/// Returns whether the ClickHouse extensions are enabled and add this line to `mntr`.
fn is_clickhouse_line(line: &str) -> bool {
    line.starts_with("zk_followers\t") && uses_clickhouse_extensions(ServerKind::under_test())
}

/// Returns the first four-letter word whose output differs, with the differing lines of each
/// server.
pub fn find_output_difference(
    reference: &FourLetterOutput,
    candidate: &FourLetterOutput,
) -> Option<(&'static str, String, String)> {
    for word in COMPARED_COMMANDS {
        let (one, other) = (&reference[word], &candidate[word]);
        let differs = match word {
            "mntr" => {
                // Oxkeeper's keys must be a subset of Apache's, except for release-specific keys
                // and when Apache's output is truncated.
                let stopped = is_mntr_truncated(reference);
                let of_some = |line: &String| {
                    RELEASE_SPECIFIC_KEYS
                        .iter()
                        .any(|key| line.starts_with(key))
                };
                let more = |line: &String| !stopped && !one.contains(line) && !of_some(line);
                let fewer = |line: &String| is_compared_by_value(line) && !other.contains(line);
                let shown = |key: &&str| other.iter().any(|line| line == key);
                other.iter().any(more)
                    || one.iter().any(fewer)
                    || !REQUIRED_MNTR_KEYS.iter().all(shown)
            }
            "dump" => !is_same_dump(one, other, count_stale_connections(reference)),
            _ => one != other || other.is_empty(),
        };
        if differs {
            let only = |lines: &[String], others: &[String]| {
                let count = |of: &[String], expected: &String| {
                    of.iter().filter(|line| line == &expected).count()
                };
                let lines = lines
                    .iter()
                    .filter(|line| count(others, line) != count(lines, line))
                    .filter(|line| word != "mntr" || is_compared_by_value(line));
                Vec::from_iter(lines.map(String::as_str)).join(" | ")
            };
            return Some((word, only(one, other), only(other, one)));
        }
    }
    None
}

/// Returns whether Apache's `mntr` output ends at the quota metrics.
pub(crate) fn is_mntr_truncated(output: &FourLetterOutput) -> bool {
    !output["mntr"]
        .iter()
        .any(|line| line == FIRST_KEY_AFTER_QUOTA_METRICS)
}

/// Counts the closed connections that Apache still lists in its `dump` output. A closed connection
/// stays listed if one thread re-registers its timeout after another thread has closed it. The
/// `stat` output does not list such connections.
pub(crate) fn count_stale_connections(output: &FourLetterOutput) -> usize {
    let count = |word, start| {
        let lines = output[word].iter();
        lines.filter(|line| line.starts_with(start)).count()
    };
    count("dump", CONNECTION_LINE_PREFIX).saturating_sub(count("stat", " /"))
}

/// Returns whether two `dump` outputs are equal, except for `stale_connections` connections that
/// appear only in `left`.
fn is_same_dump(left: &[String], right: &[String], stale_connections: usize) -> bool {
    let mut others = right.iter().peekable();
    let mut more = left.iter().filter(|line| others.next_if_eq(line).is_none());
    let borne = more
        .by_ref()
        .take(stale_connections)
        .all(|line| line.starts_with(CONNECTION_LINE_PREFIX));
    borne && more.next().is_none() && others.next().is_none() && !right.is_empty()
}

/// Returns a server's response to a four-letter word.
pub(crate) fn send_four_letter_word(server: SocketAddr, word: &str) -> io::Result<String> {
    ox_launch::send_four_letter_word(server, word, WAIT_TIMEOUT)
}

/// Returns whether the value on this `mntr` line must be equal on both servers. Note that Apache's
/// keys may contain spaces.
fn is_compared_by_value(line: &str) -> bool {
    let key = line.split(' ').next();
    key.is_some_and(|key| EXACT_MATCH_MNTR_KEYS.contains(&key))
}

/// Normalizes a line of `mntr`.
fn normalize_mntr_line(line: &str) -> String {
    let (key, value) = line.split_once('\t').unwrap_or((line, ""));
    if EXACT_MATCH_MNTR_KEYS.contains(&key) {
        format!("{key} {value}")
    } else {
        key.to_owned()
    }
}

/// Normalizes the output of `srvr`, `stat` or `wchs` for comparison. The lines that describe
/// connections start with a slash, and their order is ignored.
fn normalize_report<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<String> {
    let (mut clients, mut others) = (Vec::new(), Vec::new());
    for line in lines {
        if line.starts_with(" /") {
            clients.push(mask_numbers(line))
        } else {
            others.push(normalize_report_line(line))
        }
    }
    clients.sort();
    others.extend(clients);
    others
}

/// Normalizes a line of `srvr`, `stat` or `wchs`.
fn normalize_report_line(line: &str) -> String {
    // Older releases also count the connections whose watches have all fired.
    if ApacheVersion::reference() < ApacheVersion::V3_9_7
        && let Some((_, paths)) = line.split_once(" connections watching ")
    {
        return paths.to_owned();
    }
    let complete = ["Mode: ", "Node count: ", "Total watches:"];
    if complete.iter().any(|start| line.starts_with(start)) || line.contains(" watching ") {
        return line.to_owned();
    }
    match line.split_once(": ") {
        Some((name, _)) => name.to_owned(),
        None => mask_numbers(line),
    }
}

/// Normalizes `dump` into an unordered list of sessions, ephemerals and connections. Apache also
/// lists sessions that no longer have ephemerals, and its number of expiry buckets depends on
/// timing.
fn normalize_dump<'a>(
    lines: impl Iterator<Item = &'a str>,
    sessions: &BTreeMap<ConnectionLabel, i64>,
) -> Vec<String> {
    let mut all = Vec::new();
    let mut owner = String::new();
    for line in lines {
        let text = line.trim();
        if text.contains(" expire at ") || text.starts_with("Connections Sets ") {
            continue;
        }
        if let Some((_, session)) = text.split_once(" sessionId: 0x") {
            let id = i64::from_str_radix(session, 16).unwrap_or_default();
            let session_label = match id {
                0 => "nobody".to_owned(),
                id => session_label(id, sessions),
            };
            all.push(format!("{CONNECTION_LINE_PREFIX}{session_label}"));
            continue;
        }
        if let Some(hex) = text.strip_prefix("0x") {
            let end = hex.find(|character: char| !character.is_ascii_hexdigit());
            let (id, rest) = hex.split_at(end.unwrap_or(hex.len()));
            let id = i64::from_str_radix(id, 16).unwrap_or_default();
            owner = session_label(id, sessions);
            if !rest.starts_with(':') {
                all.push(format!("session {owner}{rest}"));
            }
        } else if text.starts_with('/') {
            all.push(format!("ephemeral {owner} {text}"));
        } else {
            owner = text.to_owned();
            all.push(mask_numbers(text));
        }
    }
    all.sort();
    all
}

/// Returns the identifier that the test script uses for the connection that created session `id`.
/// Sessions that the script did not create belong to the test harness's admin clients.
fn session_label(id: i64, sessions: &BTreeMap<ConnectionLabel, i64>) -> String {
    let known = sessions.iter().find(|(_, session)| **session == id);
    known.map_or("ours".to_owned(), |(label, _)| format!("of {label}"))
}

/// Replaces every number with `#`.
fn mask_numbers(text: &str) -> String {
    let mut out = String::new();
    for character in text.chars() {
        if !character.is_ascii_hexdigit() || character.is_ascii_alphabetic() {
            out.push(character);
        } else if !out.ends_with('#') {
            out.push('#');
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split_on_commas(text: &str) -> Vec<String> {
        text.split(", ").map(str::to_owned).collect()
    }

    #[test]
    fn dumps_may_differ_only_in_stale_connections() {
        let ours = split_on_commas("connection nobody, connection ours, session of 0");
        let with_ghost =
            split_on_commas("connection nobody, connection of 0, connection ours, session of 0");
        assert!(is_same_dump(&ours, &ours, 0));
        assert!(is_same_dump(&with_ghost, &ours, 1));
        assert!(!is_same_dump(&with_ghost, &ours, 0));
        assert!(!is_same_dump(&ours, &with_ghost, 1));
        let with_session =
            split_on_commas("connection nobody, connection ours, session of 0, session of 1");
        assert!(!is_same_dump(&with_session, &ours, 1));
    }
}
