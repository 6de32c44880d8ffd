//! Replays the log onto a snapshot. For long logs, a worker thread applies one batch while the next
//! is read.
//!
//! Invariant: records are applied in order by whichever thread owns the state. A record whose
//! digest may reveal a gap is applied synchronously, so the error has its position and no file is
//! modified afterwards.

use std::thread::{self, JoinHandle};

use ox_proto::{Txn, TxnRecord};
use ox_state::DatabaseState;
use ox_txnlog::{LogContinuity, SnapshotDigest};

use crate::digest_check::{DigestCheck, DigestMismatch, MissingRecords};

/// The size in bytes at which a batch of records is handed to a worker thread.
const BATCH_BYTES: usize = 1 << 20;

pub(crate) struct TxnApplier {
    /// The database state that log records are applied to, or `None` while the worker thread owns
    /// it.
    loading: Option<ReplayState>,
    /// The worker thread that applies log records. It returns the records after applying them,
    /// because they are cheaper to free on the thread that allocated them.
    worker: Option<JoinHandle<(ReplayState, Vec<TxnRecord>)>>,
    batch: Vec<TxnRecord>,
    bytes: usize,
}

struct ReplayState {
    state: DatabaseState,
    check: DigestCheck,
}

impl TxnApplier {
    /// Creates an applier that replays log records on top of a loaded snapshot. `digest` is the
    /// digest stored in the snapshot.
    pub(crate) fn new(state: DatabaseState, digest: Option<&SnapshotDigest>) -> Self {
        let check = DigestCheck::new(&state.tree, digest);
        Self {
            loading: Some(ReplayState { state, check }),
            worker: None,
            batch: Vec::new(),
            bytes: 0,
        }
    }

    /// Queues the next record to be applied. Its payload is `payload_len` bytes long.
    pub(crate) fn push(
        &mut self,
        record: TxnRecord,
        payload_len: usize,
        continuity: LogContinuity,
    ) -> Result<(), MissingRecords> {
        let is_doubtful = |loading: &ReplayState| loading.check.is_doubtful;
        if continuity == LogContinuity::PossibleGap
            || self.loading.as_ref().is_some_and(is_doubtful)
        {
            let loading = self.apply_pending_records();
            return self
                .loading
                .insert(loading)
                .apply_record(&record, continuity);
        }
        self.batch.push(record);
        self.bytes += payload_len;
        if BATCH_BYTES <= self.bytes {
            let (mut loading, applied) = self.join_worker();
            let batch = std::mem::replace(&mut self.batch, applied);
            self.worker = Some(thread::spawn(move || {
                loading.apply_all(&batch);
                (loading, batch)
            }));
            self.batch.clear();
            self.bytes = 0;
        }
        Ok(())
    }

    /// Applies the remaining records. Returns the final state and any unresolved digest mismatch.
    pub(crate) fn finish(mut self, is_member: bool) -> (DatabaseState, Option<DigestMismatch>) {
        let ReplayState { state, check } = self.apply_pending_records();
        (state, check.finish(is_member))
    }

    fn apply_pending_records(&mut self) -> ReplayState {
        let (mut loading, _) = self.join_worker();
        loading.apply_all(&self.batch);
        self.batch.clear();
        self.bytes = 0;
        loading
    }

    fn join_worker(&mut self) -> (ReplayState, Vec<TxnRecord>) {
        match self.worker.take() {
            Some(thread) => thread.join().expect("applying does not panic"),
            None => (
                self.loading.take().expect("no worker owns the state"),
                Vec::new(),
            ),
        }
    }
}

impl ReplayState {
    /// Applies a batch of records that is known to follow the previously applied records without a
    /// gap.
    fn apply_all(&mut self, records: &[TxnRecord]) {
        for group in records.chunks(32) {
            self.state
                .tree
                .prefetch_paths(group.iter().filter_map(|record| record.txn.path()));
            for record in group {
                self.apply_record(record, LogContinuity::Contiguous)
                    .expect("these records cannot follow a gap");
            }
        }
    }

    fn apply_record(
        &mut self,
        record: &TxnRecord,
        continuity: LogContinuity,
    ) -> Result<(), MissingRecords> {
        let DatabaseState {
            tree,
            sessions,
            digests,
        } = &mut self.state;
        let TxnRecord { header, txn, .. } = record;
        tree.apply_txn(header, txn, &mut |_| {});
        match txn {
            Txn::CreateSession(txn) => {
                sessions.insert(header.client_id, txn.timeout_ms);
            }
            Txn::CloseSession(_) => {
                sessions.remove(&header.client_id);
            }
            _ => {}
        }
        digests.record_digest(header.zxid, tree.digest());
        if tree.options().digest {
            self.check.on_applied(record, &self.state, continuity)
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use ox_proto::{CreateTxn, SessionId, TxnDigest, TxnHeader, Zxid};
    use ox_tree::{DataTree, TreeOptions};

    use super::*;

    fn new_applier() -> TxnApplier {
        let tree = DataTree::new(
            1,
            TreeOptions {
                digest: true,
                ..TreeOptions::default()
            },
        );
        TxnApplier::new(
            DatabaseState {
                tree,
                sessions: [].into(),
                digests: Default::default(),
            },
            None,
        )
    }

    /// Builds a transaction record that creates a znode at the given depth. Each znode is a child
    /// of the previous one, so the records succeed only if they are applied in order.
    fn build_nested_create_record(depth: u8) -> TxnRecord {
        let txn = Txn::Create(CreateTxn {
            path: "/a".repeat(depth.into()),
            ..Default::default()
        });
        let header = TxnHeader {
            client_id: SessionId(1),
            cxid: 0,
            zxid: Zxid(depth.into()),
            time: 0,
            op: txn.opcode(),
        };
        TxnRecord {
            header,
            txn,
            digest: None,
        }
    }

    #[test]
    fn records_are_applied_in_order_across_threads() {
        for doubtful in 1..=12 {
            let mut applier = new_applier();
            for depth in 1..=11 {
                let before = if depth == doubtful {
                    LogContinuity::PossibleGap
                } else {
                    LogContinuity::Contiguous
                };
                applier
                    .push(build_nested_create_record(depth), BATCH_BYTES / 4, before)
                    .unwrap();
            }
            assert_eq!(
                applier.finish(false).0.tree.descendant_count("/a"),
                Some(10)
            );
        }
    }

    #[test]
    fn first_digest_after_a_possible_gap_is_checked_immediately() {
        let mut applier = new_applier();
        applier
            .push(
                build_nested_create_record(1),
                BATCH_BYTES,
                LogContinuity::Contiguous,
            )
            .unwrap();
        applier
            .push(build_nested_create_record(2), 1, LogContinuity::PossibleGap)
            .unwrap();
        let digest = Some(TxnDigest {
            version: TxnDigest::FORMAT_VERSION,
            tree_digest: 7,
        });
        assert!(
            applier
                .push(
                    TxnRecord {
                        digest,
                        ..build_nested_create_record(3)
                    },
                    1,
                    LogContinuity::Contiguous
                )
                .is_err()
        );
    }
}
