//! JSON output of `dump`, `hash` and `watch_summary`.

use ox_proto::Zxid;
use ox_server::four_letter::{GlobalSessions, SessionDump};
use ox_session::WatchCounts;
use serde_json::{Value, json};

use super::ResponseFields;

/// Returns the sessions by expiry time (Unix milliseconds), which only a leader or a standalone server
/// knows.
pub(crate) fn session_expiries_json(dump: &SessionDump) -> ResponseFields {
    let expiries = match &dump.global {
        GlobalSessions::ByExpiry(buckets) => Value::from_iter(buckets.iter().map(|(at, ids)| {
            let ids = ids.iter().map(|id| id.0);
            (at.to_string(), Value::from_iter(ids))
        })),
        GlobalSessions::ByTimeout(_) => json!({}),
    };
    ResponseFields::from([("expiry_time_to_session_ids", expiries)])
}

/// Formats recorded tree digests with their zxids.
pub(crate) fn digests_json(digests: impl IntoIterator<Item = (Zxid, i64)>) -> ResponseFields {
    let one = |(zxid, digest): (Zxid, i64)| json!({ "zxid": zxid.0, "digest": digest, "digest_version": 2 });
    ResponseFields::from([("digests", Value::from_iter(digests.into_iter().map(one)))])
}

/// Formats the data watch counts.
pub(crate) fn watch_summary_json(counts: WatchCounts) -> ResponseFields {
    ResponseFields::from([
        ("num_connections", counts.clients),
        ("num_paths", counts.paths),
        ("num_total_watches", counts.watches),
    ])
}
