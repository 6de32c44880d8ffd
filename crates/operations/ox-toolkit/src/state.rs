//! Rebuilds the state as of a given transaction.
//!
//! Snapshots are fuzzy: they may contain changes later than the zxid in their name. Invariant: a
//! snapshot is used only if all its changes belong to the requested state, and each later record is
//! applied once, in order. The result is verified against the logged digests, where present.
//! Source: storage.md 7 and 9.4.

mod image;
mod oldest;
mod replay;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ox_command::file_type::FileKind;
use ox_proto::{SessionId, Txn, TxnDigest, TxnHeader, TxnRecord, Zxid};
use ox_tree::DataTree;
use ox_tree::image::SnapshotTreeWriter;
use ox_txnlog::{CallerError, IoFailure, SnapshotFile};

use crate::directory::{DataDirListing, DirectoryError};
use crate::records::{LogContinuity, RecordCursor, RecordEntry};
use crate::snapshot::find_snapshot;
use crate::sync_markers::DurableLogPositions;
use crate::time::format_local_time;
use image::random_hash_seed;

pub use image::{IncomingSnapshot, TREE_OPTIONS};
pub use replay::StepwiseReplay;
pub use replay::can_replay_from;

/// The data tree and sessions (with timeouts in milliseconds) rebuilt from a snapshot and
/// transaction logs.
pub struct RebuiltState {
    pub tree: DataTree,
    pub sessions: BTreeMap<SessionId, i32>,
    /// The header of the last applied transaction, or `None` if that transaction is no longer in
    /// any log.
    pub last: Option<TxnHeader>,
    /// Warnings about anomalies found in the snapshot or logs.
    pub warnings: Vec<String>,
    /// The first zxid at which the tree is consistent and can be checked against the logged
    /// digests.
    consistent_from: Zxid,
    /// The last zxid at which the tree's digest matched the digest in the log or snapshot.
    verified: Option<Zxid>,
    mismatch: Option<DigestMismatch>,
    /// Whether the digests logged after the zxid `verified` are incorrect because of a known Apache
    /// ZooKeeper bug.
    is_mispredicted: bool,
}

/// The rebuilt tree does not match the digest that the server logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "digest mismatch at {at}: the rebuilt tree does not match the digest in the transaction log"
)]
pub struct DigestMismatch {
    /// The first transaction whose digest does not match.
    at: Zxid,
    /// The last transaction before the mismatch whose digest matched.
    verified: Option<Zxid>,
}

impl DigestMismatch {
    /// Returns a message that tells the operator how to proceed after this digest mismatch.
    pub fn recovery_advice(&self) -> String {
        let earlier = self
            .verified
            .map(|zxid| format!("The last verified state can be restored with --at {zxid}. "));
        let earlier = earlier.unwrap_or_default();
        format!(
            "{earlier}To restore this state, use another member's data directory or another \
         backup"
        )
    }
}

/// The reason why the data tree cannot be rebuilt from the snapshots and logs.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error(transparent)]
    Io(#[from] IoFailure),
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// There is no snapshot, and the logs do not start at the first transaction.
    #[error(
        "there is no snapshot, and the logs start at {first}. When restoring incremental \
         backups, also pass the preceding full backup"
    )]
    NoSnapshot { first: Zxid },
    /// The snapshots and logs needed to restore the requested zxid have been purged.
    #[error(
        "the restore point {until} is older than the available data{}. Add older snapshots \
         and logs, for example from a backup, to a copy of the directory",
        oldest.map_or_else(String::new, |oldest| format!("; the oldest available state is {oldest}"))
    )]
    TooEarly { until: Zxid, oldest: Option<Zxid> },
    /// Suitable snapshots exist, but none is readable.
    #[error("no snapshot{} is readable: {}", zxid_limit_suffix(*until), reasons.join("; "))]
    Unreadable { until: Zxid, reasons: Vec<String> },
    #[error("no readable snapshot precedes the logs: {}", reasons.join("; "))]
    NoneContinued { reasons: Vec<String> },
    #[error("{until} is beyond the end of the logs: the last transaction is {last}{}", commit_time_suffix(*time))]
    TooLate {
        until: Zxid,
        last: Zxid,
        time: Option<i64>,
    },
    /// The newest log records are missing.
    #[error(
        "{why}. If zoo.cfg sets dataLogDir, pass it with --data-log-dir; otherwise use \
         another member's data directory"
    )]
    MissingTail { why: String },
    /// The logs have a gap before the requested transaction.
    #[error("{why}; the last state before the gap can be restored with --at {last}")]
    Missing { why: String, last: Zxid },
}

fn zxid_limit_suffix(target_zxid: Zxid) -> String {
    match target_zxid {
        MAX_ZXID => String::new(),
        target_zxid => format!(" up to {target_zxid}"),
    }
}

fn commit_time_suffix(time: Option<i64>) -> String {
    time.map_or_else(String::new, |time| {
        format!(", committed {}", format_local_time(time))
    })
}

impl RebuiltState {
    /// Creates the empty state that precedes the first transaction.
    pub fn empty() -> Self {
        Self::new(DataTree::new(random_hash_seed(), TREE_OPTIONS), Zxid::ZERO)
    }

    /// Rebuilds the state as of transaction `target_zxid`.
    pub fn load(directory: &DataDirListing, target_zxid: Zxid) -> Result<Self, RestoreError> {
        let mut past = Self::load_base_snapshot(directory, target_zxid)?;
        past.replay_logs(directory, target_zxid)?;
        let last = past.tree.last_zxid();
        if last < target_zxid {
            directory.require_logs()?;
            let time = past.last_txn_time_ms();
            return Err(RestoreError::TooLate {
                until: target_zxid,
                last,
                time,
            });
        }
        Ok(past)
    }

    /// Rebuilds the state as of the last logged transaction. The server may be running.
    pub fn load_latest(directory: &DataDirListing) -> Result<Self, RestoreError> {
        let (past, missing) = Self::replay_until_gap(directory)?;
        missing.map_or(Ok(past), Err)
    }

    /// Loads as much as possible from a snapshot or a data directory. Missing or possibly corrupt
    /// data is reported in the warnings.
    pub fn load_best_effort(path: &Path) -> Result<Self, CallerError> {
        match FileKind::detect(path)? {
            FileKind::Directory => Ok(Self::load_directory_best_effort(&DataDirListing::open(
                path, None,
            )?)?),
            _ => Self::from_snapshot(&find_snapshot(path)?),
        }
    }

    /// Loads as much as possible from a data directory. See [`Self::load_best_effort`].
    pub fn load_directory_best_effort(directory: &DataDirListing) -> Result<Self, RestoreError> {
        let (mut past, missing) = Self::replay_until_gap(directory)?;
        past.warnings.extend(missing.map(|missing| match missing {
            RestoreError::Missing { why, .. } => format!("{why}; later records are ignored"),
            RestoreError::MissingTail { why } => why,
            missing => missing.to_string(),
        }));
        Ok(past)
    }

    /// Loads as much as possible from a snapshot file. See [`Self::load_best_effort`].
    pub fn from_snapshot(file: &SnapshotFile) -> Result<Self, CallerError> {
        let (mut past, broken) = image::read(file)?;
        past.warnings.extend(broken.map(|error| error.to_string()));
        Ok(past)
    }

    /// Replays the logs up to the first missing transaction. Returns the resulting state and, if
    /// replay stopped early, the reason.
    fn replay_until_gap(
        directory: &DataDirListing,
    ) -> Result<(Self, Option<RestoreError>), RestoreError> {
        // Read the sync markers first, so that the logs cannot legitimately be shorter.
        let recorded = DurableLogPositions::read(directory)?;
        let mut past = Self::load_base_snapshot(directory, MAX_ZXID)?;
        let ends = match past.replay_logs(directory, MAX_ZXID) {
            Err(missing @ RestoreError::Missing { .. }) => return Ok((past, Some(missing))),
            replayed => replayed?,
        };
        let last = past.tree.last_zxid();
        let is_cut = last < past.consistent_from;
        let why = is_cut.then(|| {
            format!(
                "the newest snapshot contains changes up to {}, but the logs end at {last}",
                past.consistent_from
            )
        });
        let unread = directory.snapshots.first().filter(|file| file.zxid > last);
        let why = why.or_else(|| {
            unread.map(|file| {
                format!(
                    "{} is unreadable, and the logs end at {last}",
                    file.path.display()
                )
            })
        });
        let why = why.or_else(|| recorded.describe_missing_data(directory, &ends));
        Ok((past, why.map(|why| RestoreError::MissingTail { why })))
    }

    /// Applies the subsequent transactions from another directory's logs.
    pub fn apply_incremental_logs(
        &mut self,
        directory: &DataDirListing,
    ) -> Result<(), RestoreError> {
        self.replay_logs(directory, MAX_ZXID).map(drop)
    }

    /// Checks the tree against the logged digests.
    ///
    /// # Errors
    ///
    /// Returns the first digest mismatch.
    pub fn verify_digests(&self) -> Result<(), DigestMismatch> {
        self.mismatch.map_or(Ok(()), Err)
    }

    /// Returns the time of the last transaction in milliseconds since the Unix epoch, or `None` if
    /// it is no longer in any log.
    pub fn last_txn_time_ms(&self) -> Option<i64> {
        self.last.map(|header| header.time)
    }

    /// Serializes the state in the snapshot format and passes the bytes to `write` in chunks.
    pub fn serialize_snapshot<E>(
        &self,
        write: &mut dyn FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        /// The number of znodes encoded per chunk.
        const ZNODES_PER_CHUNK: usize = 1000;
        let mut bytes = Vec::new();
        let sessions = self.sessions.iter().map(|(id, timeout)| (*id, *timeout));
        let mut image = SnapshotTreeWriter::begin(&self.tree, sessions, &mut bytes);
        while image.write_chunk(&self.tree, ZNODES_PER_CHUNK, &mut bytes) {
            write(&bytes)?;
            bytes.clear();
        }
        write(&bytes)
    }

    /// Applies log records up to the zxid `target_zxid`. If all logs were read, returns the paths and end
    /// offsets of the newest ones.
    fn replay_logs(
        &mut self,
        directory: &DataDirListing,
        target_zxid: Zxid,
    ) -> Result<Vec<(PathBuf, u64)>, RestoreError> {
        let mut records = RecordCursor::starting_after(directory, Some(self.tree.last_zxid()));
        while let Some(entry) = records.next_entry()? {
            let is_target_lost = matches!(entry.before, LogContinuity::Missing(_))
                && self.tree.last_zxid() < target_zxid
                && target_zxid.counter() > 0;
            if entry.record.header.zxid > target_zxid && !is_target_lost {
                return Ok(Vec::new());
            }
            self.apply_and_verify_entry(entry)?;
        }
        Ok(records.newest_log_ends().to_vec())
    }

    /// Loads the newest snapshot that contains no changes after `target_zxid`. Returns an empty
    /// tree if no snapshot is needed because the logs start at the first transaction.
    fn load_base_snapshot(
        directory: &DataDirListing,
        target_zxid: Zxid,
    ) -> Result<Self, RestoreError> {
        let mut oldest = directory.snapshots.last().map(|file| file.zxid);
        let mut reasons = Vec::new();
        for file in &directory.snapshots {
            if file.zxid > target_zxid {
                continue;
            }
            match image::read(file) {
                Ok((_, Some(broken))) => reasons.push(broken.to_string()),
                Ok((past, None)) if past.consistent_from <= target_zxid => {
                    return Ok(Self {
                        warnings: reasons,
                        ..past
                    });
                }
                Ok((past, None)) => oldest = Some(past.consistent_from),
                Err(error) => reasons.push(error.to_string()),
            }
        }
        if directory.starts_at_first_txn() {
            return Ok(Self {
                warnings: reasons,
                ..Self::empty()
            });
        }
        if let ([], Some(&(_, first))) = (&directory.snapshots[..], directory.logs.first()) {
            return Err(RestoreError::NoSnapshot { first });
        }
        Err(if reasons.is_empty() {
            RestoreError::TooEarly {
                until: target_zxid,
                oldest,
            }
        } else {
            RestoreError::Unreadable {
                until: target_zxid,
                reasons,
            }
        })
    }

    fn new(tree: DataTree, consistent_from: Zxid) -> Self {
        Self {
            tree,
            sessions: BTreeMap::new(),
            last: None,
            warnings: Vec::new(),
            consistent_from,
            verified: None,
            mismatch: None,
            is_mispredicted: false,
        }
    }

    fn apply_and_verify_entry(&mut self, entry: RecordEntry) -> Result<(), RestoreError> {
        let RecordEntry { record, before } = entry;
        let last = self.tree.last_zxid();
        if let LogContinuity::Missing(why) = before {
            return Err(RestoreError::Missing { why, last });
        }
        let header = &record.header;
        let matches_digest = self.apply_and_compare(&record);
        match (before, matches_digest) {
            (LogContinuity::PossiblyMissing(why), Some(false)) if self.mismatch.is_none() => {
                return Err(RestoreError::Missing { why, last });
            }
            (LogContinuity::PossiblyMissing(why), None) => self.warnings.push(why),
            _ => {}
        }
        self.record_digest_check(header.zxid, matches_digest);
        Ok(())
    }

    /// Applies a transaction, and returns whether the tree then matches its digest. Returns `None` if
    /// it has no digest, the tree is still fuzzy, or a known Apache ZooKeeper bug explains a mismatch.
    pub fn apply_and_verify_record(&mut self, record: &TxnRecord) -> Option<bool> {
        let matches_digest = self.apply_and_compare(record);
        self.record_digest_check(record.header.zxid, matches_digest);
        matches_digest
    }

    /// Returns whether a known Apache ZooKeeper bug has invalidated the logged digests. Mismatches
    /// are then ignored until a digest matches again.
    pub fn is_verification_suspended(&self) -> bool {
        self.is_mispredicted
    }

    fn apply_and_compare(&mut self, record: &TxnRecord) -> Option<bool> {
        self.apply_record(record);
        let matches_digest = self.matches_digest(record.header.zxid, record.digest.as_ref());
        if matches_digest != Some(false) || self.mismatch.is_some() {
            return matches_digest;
        }
        // This tree has no extended types, so its TTL nodes look like ephemerals.
        let is_session = |id: SessionId| self.sessions.contains_key(&id) || id.0 >> 56 == -1;
        self.is_mispredicted = self.is_mispredicted
            || self
                .tree
                .is_mismatch_explained_by_apache_bug(record, is_session);
        matches_digest.filter(|_| !self.is_mispredicted)
    }

    /// Applies a transaction that was committed while the leader was sending its snapshot.
    pub fn apply_record(&mut self, record: &TxnRecord) {
        let header = &record.header;
        self.tree.apply_txn(header, &record.txn, &mut |_| {});
        self.last = Some(*header);
        match &record.txn {
            Txn::CreateSession(txn) => {
                self.sessions.insert(header.client_id, txn.timeout_ms);
            }
            Txn::CloseSession(_) => {
                self.sessions.remove(&header.client_id);
            }
            _ => {}
        }
    }

    /// Verifies the state against the last received digest, once the leader has finished
    /// synchronizing.
    pub fn verify_digest_after_leader_sync(&mut self, expected_digest: Option<&TxnDigest>) {
        self.consistent_from = self.tree.last_zxid();
        self.record_digest_check(
            self.consistent_from,
            self.matches_digest(self.consistent_from, expected_digest),
        );
    }

    /// Records the result of a digest comparison.
    fn record_digest_check(&mut self, zxid: Zxid, matches_digest: Option<bool>) {
        match matches_digest {
            Some(true) => (self.verified, self.is_mispredicted) = (Some(zxid), false),
            Some(false) => {
                let verified = self.verified;
                self.record_mismatch(DigestMismatch { at: zxid, verified });
            }
            None => {}
        }
    }

    /// Marks the state as possibly wrong. Only the first mismatch is kept, because all later ones
    /// follow from it.
    pub fn record_mismatch(&mut self, mismatch: DigestMismatch) {
        if self.mismatch.is_none() {
            self.warnings.push(mismatch.to_string());
            self.mismatch = Some(mismatch);
        }
    }

    /// Returns whether the tree matches a record's digest, or `None` if they cannot be compared.
    fn matches_digest(&self, zxid: Zxid, expected_digest: Option<&TxnDigest>) -> Option<bool> {
        let expected_digest =
            expected_digest.filter(|digest| digest.version == TxnDigest::FORMAT_VERSION)?;
        (zxid >= self.consistent_from).then(|| expected_digest.tree_digest == self.tree.digest())
    }
}

/// A zxid greater than that of any transaction.
const MAX_ZXID: Zxid = Zxid(i64::MAX);

#[cfg(test)]
mod tests;
