//! Finds the range of a session's overwrites, and what else the logs show of that session.

use ox_proto::{SessionId, Txn, Zxid};
use ox_txnlog::IoFailure;

use super::{ChangeKind, HistoryScope, list_changes};
use crate::directory::DataDirListing;
use crate::filter::ZxidRange;
use crate::operation::is_within_subtree;
use crate::records::{LogContinuity, RecordCursor};

/// A session's changes to values or ACLs.
#[derive(Clone, Debug)]
pub struct SessionOverwrites {
    pub session: SessionId,
    pub range: ZxidRange,
    /// The time of the last change, in milliseconds since the Unix epoch.
    pub time: i64,
    /// Whether the logs are complete from the session's creation onwards.
    pub is_fully_logged: bool,
    pub has_ephemerals: bool,
    /// Whether the session made an unselected change at or below the path within the range.
    pub has_other_changes: bool,
}

impl SessionOverwrites {
    /// Describes a single change, before [`examine_overwrites`] has looked at the session.
    pub fn new(session: SessionId, zxid: Zxid, time: i64) -> Self {
        Self {
            session,
            range: ZxidRange {
                first: zxid,
                last: zxid,
            },
            time,
            is_fully_logged: false,
            has_ephemerals: false,
            has_other_changes: false,
        }
    }
}

/// Completes each session's last overwrite from the logs. In a recursive scope, its range is
/// extended to the session's first overwrite whose time and kind satisfy `is_selected`.
pub fn examine_overwrites(
    directory: &DataDirListing,
    scope: &HistoryScope,
    is_selected: impl Fn(i64, ChangeKind) -> bool,
    sessions: &mut [SessionOverwrites],
) -> Result<(), IoFailure> {
    let mut records = RecordCursor::starting_after(directory, None);
    while !sessions.is_empty()
        && let Some(entry) = records.next_entry()?
    {
        let (header, txn) = (&entry.record.header, &entry.record.txn);
        for found in &mut *sessions {
            if entry.before != LogContinuity::Contiguous {
                found.is_fully_logged = false;
            }
            if found.session != header.client_id {
                continue;
            }
            found.is_fully_logged |= matches!(txn, Txn::CreateSession(_));
            let mut has_other_changes = false;
            for change in list_changes(&entry.record) {
                found.has_ephemerals |= change.creates_ephemeral;
                if !change.kind.is_overwrite()
                    || !scope.contains_path(change.path)
                    || !is_selected(header.time, change.kind)
                {
                    has_other_changes |= is_within_subtree(change.path, &scope.path);
                } else if scope.is_recursive {
                    found.range.first = found.range.first.min(header.zxid);
                }
            }
            found.has_other_changes |= has_other_changes && found.range.contains(header.zxid);
        }
    }
    Ok(())
}
