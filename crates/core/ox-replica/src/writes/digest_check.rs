//! Compares the tree's digest with the digest in each committed transaction.
//!
//! Invariant: [`Peer::on_digest_mismatch`] is called only if the trees
//! differ. A tree that has not matched the leader's since it was migrated is replaced instead.
//! Any other mismatch is logged and counted, as in Apache, and the server keeps serving.
//! Source: `DataTree.compareDigest`; storage.md 9.4 and 9.5.

use ox_proto::{TxnDigest, TxnRecord, Zxid};
use ox_state::Database;
use ox_tree::{DataTree, NodeRef};
use ox_zab::Peer;

use crate::input::{CoreCounters, CurrentTime};

/// Detects divergence by comparing this server's tree digest with the leader's.
#[derive(Debug, Default)]
pub(crate) struct DigestCheck {
    /// Whether digest comparison is suspended until this server starts serving. It is suspended if
    /// the tree came from a fuzzy snapshot or is already known to differ from the leader's.
    is_suspended: bool,
    /// The current digest mismatch, or `None` if the most recent digest matched.
    mismatch: Option<DigestMismatch>,
}

/// A sequence of consecutive transactions in one epoch for which the local tree digest did not
/// match the leader's.
#[derive(Debug)]
struct DigestMismatch {
    /// The zxid of the first mismatching transaction.
    zxid: Zxid,
    expected: i64,
    found: i64,
    /// Whether the mismatch may be a false positive, meaning that the tree is correct even though
    /// the digests differ.
    is_explained: bool,
    /// The number of mismatches that have not been added to the metric yet.
    uncounted: u64,
    is_logged: bool,
}

impl DigestCheck {
    /// Suspends digest comparison until [`Self::resume_comparison`].
    pub(crate) fn suspend_comparison(&mut self) {
        self.is_suspended = true;
    }

    pub(crate) fn resume_comparison(&mut self) {
        self.is_suspended = false;
    }

    /// Discards any recorded digest mismatch after the data tree has been replaced.
    pub(crate) fn on_tree_replaced(&mut self) {
        self.mismatch = None;
    }

    /// Discards an unconfirmed digest mismatch when the server stops leading or following.
    pub(crate) fn on_role_ended(&mut self) {
        self.mismatch.take_if(|mismatch| mismatch.is_logged);
    }

    /// Returns the digest of the tree, or 0 while comparison is suspended.
    pub(crate) fn tree_digest(&self, tree: &DataTree) -> i64 {
        if self.is_suspended { 0 } else { tree.digest() }
    }

    /// Compares the tree digest with the digest stored in `record`, the transaction that was just
    /// applied.
    pub(crate) fn compare_digests(
        &mut self,
        database: &mut Database,
        peer: &mut Peer,
        record: &TxnRecord,
        was_prepared_here: bool,
    ) {
        if self.is_suspended {
            return;
        }
        let (zxid, tree) = (record.header.zxid, &database.tree);
        let found = tree.digest();
        database.digests.record_digest(zxid, found);
        let is_comparable = |digest: &&TxnDigest| {
            tree.options().digest && digest.version == TxnDigest::FORMAT_VERSION
        };
        // The digest in the leader's vote is that of its actual tree, so it also covers a failed
        // write, which has no digest, and overrides a wrong one that Apache ZooKeeper has logged.
        let logged = record.digest.as_ref().filter(is_comparable);
        let reported = || peer.leader_digest(zxid).filter(|_| found != 0);
        let Some(expected) = logged.map(|it| it.tree_digest).or_else(reported) else {
            return;
        };
        if expected == found || reported() == Some(found) {
            peer.on_digest_match(zxid.epoch());
            self.mismatch = None;
            return;
        }
        debug_assert!(
            !was_prepared_here,
            "the prepared and applied digests differ: {:?}",
            record.header
        );
        match &mut self.mismatch {
            Some(mismatch) if mismatch.zxid.epoch() == zxid.epoch() => {
                mismatch.uncounted += 1;
            }
            slot => {
                // An Oxkeeper leader creates ephemerals only for open sessions. If their owner is
                // unknown here, this member has lost the session, which Apache does not explain.
                let is_from_oxkeeper = |node: NodeRef<'_>| {
                    peer.has_exact_digests(Zxid(node.stat_persisted().czxid).epoch())
                };
                let is_session = |id| {
                    database.sessions.contains_key(&id)
                        || tree.ephemeral_nodes(id).any(is_from_oxkeeper)
                };
                *slot = Some(DigestMismatch {
                    zxid,
                    expected,
                    found,
                    // A leader cannot differ from itself.
                    is_explained: was_prepared_here
                        || if peer.has_exact_digests(zxid.epoch()) {
                            tree.is_mismatch_inherited_from_apache(record, is_session)
                        } else {
                            tree.is_mismatch_explained_by_apache_bug(record, is_session)
                        },
                    uncounted: 1,
                    is_logged: false,
                });
            }
        }
    }

    #[inline]
    pub(crate) fn has_mismatch(&self) -> bool {
        self.mismatch.is_some()
    }

    /// Reports a digest mismatch if the digests still differ. Call this only after the server has
    /// caught up with the leader. After a restart, the tree may come from a fuzzy snapshot, which
    /// is consistent only once the leader's next transactions have been applied.
    pub(crate) fn report_mismatch(
        &mut self,
        peer: &mut Peer,
        counters: &mut CoreCounters,
        now: CurrentTime,
    ) {
        let Some(mismatch) = &mut self.mismatch else {
            return;
        };
        let (zxid, expected, found) = (mismatch.zxid, mismatch.expected, mismatch.found);
        if peer.is_awaiting_tree_confirmation(zxid.epoch()) {
            counters.digest_mismatches += std::mem::take(&mut mismatch.uncounted);
            // The comparison is not suspended, because the election needs the digest.
            mismatch.is_logged = true;
            return peer.on_unconfirmed_tree_differs(now.monotonic_ms);
        }
        let is_conclusive = !mismatch.is_explained && peer.has_reliable_digests(zxid.epoch());
        counters.digest_mismatches += std::mem::take(&mut mismatch.uncounted);
        if !std::mem::replace(&mut mismatch.is_logged, true) {
            let suffix = if is_conclusive {
                ""
            } else {
                "; still serving, because the leader may have computed a wrong digest"
            };
            tracing::error!(
                zxid = %zxid,
                "Digests are not matching. Value is Zxid. Expected {expected:#x}, the tree has \
                 {found:#x}{suffix} (oxkeeper doctor explain DIV-1)",
            );
        }
        if is_conclusive {
            self.mismatch = None;
            self.suspend_comparison();
            peer.on_digest_mismatch(now.monotonic_ms, zxid);
        }
    }
}
