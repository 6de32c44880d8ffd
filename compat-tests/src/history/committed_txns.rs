//! Accumulates committed transactions during a run, because a SNAP sync can replace a member's
//! logs.

use std::collections::BTreeMap;

use ox_check::Txn;

use crate::ensemble::Ensemble;
use crate::txnlog::{self, LogContents};

/// Committed transactions by zxid.
#[derive(Clone, Debug, Default)]
pub(super) struct CommittedTxns {
    txns: BTreeMap<i64, Txn>,
    /// The last zxid taken from each member's logs. The workload continues while they are read, so
    /// reading all of them after each fault would make every round slower than the previous one.
    read_until: BTreeMap<u64, i64>,
}

impl CommittedTxns {
    /// Adds the transactions that the serving members have logged and applied.
    #[track_caller]
    pub(super) fn add_from_ensemble(&mut self, ensemble: &Ensemble) {
        for sid in ensemble.active_members() {
            if let Some(applied) = ensemble.last_zxid(sid) {
                let server = u64::try_from(sid).expect("the value is in range");
                let first = self.read_until.get(&server).copied().unwrap_or(0);
                let logged = txnlog::read_from(&ensemble.data_dir(sid), server, first, applied);
                self.add_applied_txns(&logged);
            }
        }
    }

    fn add_applied_txns(&mut self, log_contents: &LogContents) {
        for (zxid, txn) in log_contents.txns.range(..=log_contents.log.applied) {
            self.read_until.insert(log_contents.log.server, *zxid);
            self.txns.entry(*zxid).or_insert_with(|| txn.clone());
        }
    }

    /// Adds the committed transactions in the members' logs. Note that a log written before a SNAP
    /// sync may end with uncommitted transactions that no other log contains.
    pub(super) fn add_all(&mut self, logs: &[LogContents]) {
        for one in logs {
            let others = || {
                logs.iter()
                    .filter(|other| other.log.server != one.log.server)
            };
            let txns = one.txns.range(..=one.log.applied);
            for (zxid, txn) in txns {
                if one.log.covered < *zxid || others().any(|log| log.txns.contains_key(zxid)) {
                    self.txns.entry(*zxid).or_insert_with(|| txn.clone());
                }
            }
        }
        // An epoch is committed in order, so one log is enough for what precedes a committed
        // transaction.
        for (&zxid, txn) in logs.iter().flat_map(|log| &log.txns) {
            let mut rest_of_epoch = self.txns.range(zxid..=zxid | 0xffff_ffff);
            if rest_of_epoch.next().is_some() {
                self.txns.entry(zxid).or_insert_with(|| txn.clone());
            }
        }
    }

    pub(super) fn contains_zxid(&self, zxid: i64) -> bool {
        self.txns.contains_key(&zxid)
    }

    pub(super) fn txns(&self) -> impl Iterator<Item = &Txn> {
        self.txns.values()
    }
}

#[cfg(test)]
mod tests {
    use ox_check::TxnChange;

    use super::*;

    fn make_log(server: u64, covered_zxid: i64, zxids: &[i64]) -> LogContents {
        let mut logged = LogContents::default();
        (logged.log.server, logged.log.covered) = (server, covered_zxid);
        logged.log.applied = i64::MAX;
        for &zxid in zxids {
            let txn = Txn {
                zxid,
                session: 1,
                cxid: 0,
                time: 0,
                at: None,
                fingerprint: 0,
                change: TxnChange::Error(-101),
            };
            logged.txns.insert(zxid, txn);
        }
        logged
    }

    #[test]
    fn uncommitted_tail_of_a_replaced_log_is_ignored() {
        let [first, second, dropped, next] =
            [0x1_0000_0001, 0x1_0000_0002, 0x1_0000_0003, 0x2_0000_0001];
        let mut committed = CommittedTxns::default();
        committed.add_all(&[
            make_log(1, next, &[first, second, dropped]),
            make_log(2, first, &[second, next]),
        ]);
        let zxids: Vec<_> = committed.txns().map(|txn| txn.zxid).collect();
        assert_eq!(zxids, [first, second, next]);
    }
}
