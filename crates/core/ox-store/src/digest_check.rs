//! Compares a tree that is being loaded with the digests stored in the snapshot and the log.
//!
//! A mismatch counts only if the tree was correct before it, no known Apache defect explains it, and
//! no later digest matches. Apache ignores every mismatch. Nothing is logged before the end of the
//! replay, because a fuzzy snapshot causes temporary mismatches. Source: storage.md 8.4, 9.4 and 9.5.

use ox_proto::{TxnDigest, TxnRecord, Zxid};
use ox_state::DatabaseState;
use ox_tree::DataTree;
use ox_txnlog::{LogContinuity, SnapshotDigest};

pub(crate) struct DigestCheck {
    /// The zxid of the last transaction in a fuzzy snapshot, and the digest stored in that
    /// snapshot. The tree cannot match any digest until that transaction has been applied.
    target: Option<(Zxid, i64)>,
    status: DigestStatus,
    /// The zxid of the last transaction that was applied.
    last: Zxid,
    /// The first record of an epoch, if log records may be missing before it. It is cleared after
    /// the next digest comparison.
    boundary: Option<EpochBoundary>,
    /// The first failed comparison since the last one that succeeded.
    unresolved: Option<FailedComparison>,
    /// True if a correct history can fail the comparisons until the next match: after a snapshot that
    /// does not record where it ends, such as a leader's, or after a wrong digest from Apache.
    is_unverifiable: bool,
    /// True if a log file may have lost its last records and no digest comparison has ruled out
    /// that loss yet.
    pub(crate) is_doubtful: bool,
}

struct FailedComparison {
    zxid: Zxid,
    expected: i64,
    found: i64,
}

enum DigestStatus {
    /// No digest has been compared.
    Unknown,
    /// The tree matches the digest stored in its snapshot. The tree may still be a fuzzy snapshot
    /// that was received from a leader.
    MatchesSnapshot,
    /// The tree matches the most recent digest from a leader.
    MatchesLeader,
    /// The most recently compared digest does not match the tree's digest, but the tree may still
    /// be correct.
    Inconclusive,
    Differs(DigestMismatch),
}

/// The first log record of an epoch. If the previous epoch's last records are missing, the gap
/// cannot be detected from the zxids alone.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EpochBoundary {
    pub(crate) zxid: Zxid,
    /// True if the log is missing a transaction that precedes this record, even though the snapshot
    /// includes that transaction.
    pub(crate) skips_snapshot_end: bool,
}

/// A digest mismatch that starts at one transaction and persists until the end of the transaction
/// log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DigestMismatch {
    pub(crate) zxid: Zxid,
    /// The epoch boundary, if the mismatch occurred at the first digest of an epoch.
    pub(crate) boundary: Option<EpochBoundary>,
    /// True if the tree matched an earlier digest from a leader, which rules out a fuzzy snapshot
    /// as the cause of the mismatch.
    pub(crate) follows_match: bool,
    pub(crate) lost: MissingRecords,
}

/// Transaction log records are missing before the first record of an epoch.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "records are missing: the preceding transaction log is missing or truncated (the tree \
     has digest {found:#x}, expected {expected:#x})"
)]
pub(crate) struct MissingRecords {
    expected: i64,
    found: i64,
}

impl DigestCheck {
    /// Creates a checker for a tree that was just loaded from a snapshot. `digest` is the digest
    /// stored in that snapshot.
    pub(crate) fn new(tree: &DataTree, digest: Option<&SnapshotDigest>) -> Self {
        let last = tree.last_zxid();
        let mut check = Self {
            target: None,
            status: match last {
                Zxid::ZERO if tree.digest() == DataTree::new(0, tree.options()).digest() => {
                    DigestStatus::MatchesLeader
                }
                _ => DigestStatus::Unknown,
            },
            last,
            boundary: None,
            unresolved: None,
            is_unverifiable: digest.is_none_or(|it| it.zxid == Zxid::ZERO),
            is_doubtful: false,
        };
        check.is_unverifiable &= matches!(check.status, DigestStatus::Unknown);
        // A new server writes zxid 0, and a server with digests disabled writes digest 0.
        if let Some(digest) = digest
            && tree.options().digest
            && digest.version == SnapshotDigest::CURRENT_VERSION
            && last <= digest.zxid
            && digest.zxid != Zxid::ZERO
            && digest.digest != 0
        {
            check.target = Some((digest.zxid, digest.digest));
            check.compare_with_snapshot_digest(last, tree.digest());
        }
        check
    }

    /// Compares the tree's digest with the stored digests after `record` has been applied.
    ///
    /// # Errors
    /// Returns an error if the digest shows that a log written by Oxkeeper has lost its last
    /// records.
    pub(crate) fn on_applied(
        &mut self,
        record: &TxnRecord,
        state: &DatabaseState,
        continuity: LogContinuity,
    ) -> Result<(), MissingRecords> {
        let (zxid, found) = (record.header.zxid, state.tree.digest());
        let skipped = self.target.take_if(|(target, _)| *target < zxid);
        if std::mem::replace(&mut self.last, zxid).epoch() != zxid.epoch() {
            // A counter of 0 marks the start of an epoch, and is not a transaction.
            let skips_snapshot_end = skipped.is_some_and(|(target, _)| target.counter() != 0);
            self.boundary.get_or_insert(EpochBoundary {
                zxid,
                skips_snapshot_end,
            });
        }
        let was_correct = !matches!(
            self.status,
            DigestStatus::Inconclusive | DigestStatus::Differs(_)
        );
        self.is_doubtful |= continuity == LogContinuity::PossibleGap && was_correct;
        let snapshot_mismatch = self.compare_with_snapshot_digest(zxid, found);
        let stored = record.digest.as_ref();
        let stored =
            stored.filter(|it| it.version == TxnDigest::FORMAT_VERSION && self.target.is_none());
        let Some(expected) = stored.map(|it| it.tree_digest).or(snapshot_mismatch) else {
            return Ok(());
        };
        let (boundary, is_doubtful) = (self.boundary.take(), std::mem::take(&mut self.is_doubtful));
        if expected == found {
            self.status = DigestStatus::MatchesLeader;
            (self.unresolved, self.is_unverifiable) = (None, false);
            return Ok(());
        }
        self.record_mismatch(zxid, expected, found);
        if !was_correct {
            return Ok(());
        }
        let is_session = |id| state.sessions.contains_key(&id);
        // The snapshot's digest is that of an actual tree, not a prediction.
        let is_explained = match snapshot_mismatch {
            Some(_) => false,
            None => state
                .tree
                .is_mismatch_explained_by_apache_bug(record, is_session),
        };
        self.is_unverifiable |= is_explained;
        let lost = MissingRecords { expected, found };
        let is_anchored = !matches!(self.status, DigestStatus::Unknown)
            || boundary.is_some_and(|it| it.skips_snapshot_end);
        self.status = if is_anchored && !is_explained {
            DigestStatus::Differs(DigestMismatch {
                zxid,
                boundary,
                follows_match: matches!(self.status, DigestStatus::MatchesLeader),
                lost,
            })
        } else {
            DigestStatus::Inconclusive
        };
        if is_doubtful && !is_explained {
            Err(lost)
        } else {
            Ok(())
        }
    }

    /// Logs a digest mismatch that is still unresolved at the end of the log, and returns it if it
    /// shows that the tree is wrong.
    pub(crate) fn finish(self, is_member: bool) -> Option<DigestMismatch> {
        match self.unresolved {
            // The next leader sends any missing transactions, and reliable digests.
            Some(_) if is_member && self.is_unverifiable => tracing::info!(
                "the log does not suffice to verify the tree; it will be compared with the leader's"
            ),
            Some(FailedComparison {
                zxid,
                expected,
                found,
            }) => tracing::error!(
                "Digests are not matching. Value is Zxid. Value:{}; stored {expected:#x}, the tree \
                 has {found:#x} (oxkeeper doctor explain DIV-1)",
                zxid.0,
            ),
            None => {}
        }
        match self.status {
            DigestStatus::Differs(mismatch) => Some(mismatch),
            _ => None,
        }
    }

    /// Compares `actual_digest` with the snapshot's digest if `zxid` is the last transaction in the
    /// snapshot. Returns the snapshot's digest if they differ.
    fn compare_with_snapshot_digest(&mut self, zxid: Zxid, actual_digest: i64) -> Option<i64> {
        let (_, expected) = self.target.take_if(|(target, _)| *target == zxid)?;
        if expected == actual_digest {
            self.status = DigestStatus::MatchesSnapshot;
            (self.boundary, self.is_doubtful) = (None, false);
            return None;
        }
        self.record_mismatch(zxid, expected, actual_digest);
        self.status = DigestStatus::Inconclusive;
        Some(expected)
    }

    /// Keeps only the first of consecutive mismatches, because it usually causes the later ones.
    fn record_mismatch(&mut self, zxid: Zxid, expected: i64, found: i64) {
        self.unresolved.get_or_insert(FailedComparison {
            zxid,
            expected,
            found,
        });
    }
}
