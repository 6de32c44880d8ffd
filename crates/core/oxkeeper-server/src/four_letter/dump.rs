//! `dump` and `hash`: sessions, ephemeral nodes and tree digests.
//!
//! Source: operations.md 3.2 and 3.4.

use std::{collections::BTreeMap, net::SocketAddr};

use jiff::tz::TimeZone;
use ox_metrics::java_text;
use ox_proto::{SessionId, Zxid};

/// The sessions and connections that the `dump` command reports. Times are in
/// milliseconds since the Unix epoch.
#[derive(Clone, Debug)]
pub struct SessionDump {
    /// Local sessions by expiry time; `None` if local sessions are not in use.
    pub local: Option<BTreeMap<i64, Vec<SessionId>>>,
    /// The global sessions.
    pub global: GlobalSessions,
    /// The connections, grouped by the time at which they expire if they stay idle. A connection
    /// without a session is listed with [`SessionId::NONE`].
    pub connections: BTreeMap<i64, Vec<(SocketAddr, SessionId)>>,
}

/// The sessions that are replicated to all servers.
#[derive(Clone, Debug)]
pub enum GlobalSessions {
    /// Sessions by expiry time, as tracked by a leader or a standalone server.
    ByExpiry(BTreeMap<i64, Vec<SessionId>>),
    /// Session timeouts in milliseconds, as known to a learner.
    ByTimeout(BTreeMap<SessionId, i32>),
}

/// Formats what precedes the ephemeral znodes, which belong to `owner_count` sessions.
pub fn format_dump_start(report: &SessionDump, owner_count: usize, zone: &TimeZone) -> String {
    let mut out = "SessionTracker dump:\n".to_owned();
    if let Some(local) = &report.local {
        out += "Local ";
        append_session_buckets(&mut out, local, zone);
    }
    match &report.global {
        GlobalSessions::ByExpiry(buckets) => {
            if report.local.is_some() {
                out += "Global ";
            }
            append_session_buckets(&mut out, buckets, zone);
        }
        GlobalSessions::ByTimeout(sessions) => {
            out += &format!("Global Sessions({}):\n", sessions.len());
            for (session, timeout_ms) in sessions {
                out += &format!("{session}\t{timeout_ms}ms\n");
            }
        }
    }

    out += "ephemeral nodes dump:\n";
    out + &format!("Sessions with Ephemerals ({owner_count}):\n")
}

/// Formats what follows the ephemeral znodes.
pub fn format_dump_end(report: &SessionDump, zone: &TimeZone) -> String {
    let mut out = "Connections dump:\n".to_owned();
    let buckets = &report.connections;
    out += &format!(
        "Connections Sets ({})/({}):\n",
        buckets.len(),
        total_len(buckets)
    );
    for (&expires, connections) in buckets {
        append_bucket_header(&mut out, connections.len(), expires, zone);
        for &(peer, session) in connections {
            out += &format!(
                "\tip: {} sessionId: {session}\n",
                java_text::format_address(peer)
            );
        }
    }
    out
}

fn append_session_buckets(
    out: &mut String,
    buckets: &BTreeMap<i64, Vec<SessionId>>,
    zone: &TimeZone,
) {
    *out += &format!(
        "Session Sets ({})/({}):\n",
        buckets.len(),
        total_len(buckets)
    );
    for (&expires, sessions) in buckets {
        append_bucket_header(out, sessions.len(), expires, zone);
        for session in sessions {
            *out += &format!("\t{session}\n");
        }
    }
}

fn total_len<T>(buckets: &BTreeMap<i64, Vec<T>>) -> usize {
    buckets.values().map(Vec::len).sum()
}

fn append_bucket_header(out: &mut String, len: usize, expiry_time_ms: i64, zone: &TimeZone) {
    *out += &format!(
        "{len} expire at {}:\n",
        java_text::format_date(expiry_time_ms, zone)
    );
}

/// Formats the response to the `hash` command, which lists the tree digest after each of the given
/// transactions.
pub fn format_hash_response(digests: impl IntoIterator<Item = (Zxid, i64)>) -> String {
    let line = |(Zxid(zxid), digest)| format!("{zxid:x}: {digest}\n");
    digests.into_iter().map(line).collect()
}
