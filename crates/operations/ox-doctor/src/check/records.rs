//! Checks each transaction for digest mismatches, sequence number exhaustion, and records that
//! Apache ZooKeeper cannot read or apply.
//!
//! Source: `DataTree.processTxn`, `Quotas`, `PathTrie`; client-protocol.md 10.

use std::collections::BTreeMap;
use std::path::Path;

use ox_proto::{Txn, TxnDigest, TxnRecord, Zxid, path};
use ox_toolkit::logs::LogFilesCursor;
use ox_tree::{SEQUENCE_WARNING_THRESHOLD, accepts_quota_data};

use super::snapshots::ReplayBase;
use super::tree::APACHE_MAX_RECORD_BYTES;
use crate::finding::Finding;
use crate::id::Id;
use crate::report::DiagnosticReport;

const QUOTA_LIMITS_SUFFIX: &str = "/zookeeper_limits";

/// Accumulates findings while the logs are scanned.
#[derive(Debug)]
pub(super) struct TxnRecordChecker {
    /// The zxid of the snapshot. Earlier transactions are not replayed.
    after: Zxid,
    /// The tree digests stored in this server's snapshots, by zxid.
    digests: BTreeMap<Zxid, i64>,
    /// The znode sequence counters that are close to overflowing, by path.
    counters: BTreeMap<String, i32>,
    /// Whether a sequence counter has overflowed, after which Apache ZooKeeper logs wrong digests.
    is_mispredicted: bool,
    too_long: Option<(usize, Finding)>,
    poison: Option<Finding>,
    differs: Option<Finding>,
}

impl TxnRecordChecker {
    pub(super) fn new(base: &ReplayBase) -> Self {
        Self {
            after: base.zxid(),
            digests: base.digests.clone(),
            counters: base.counters.clone(),
            is_mispredicted: false,
            too_long: None,
            poison: None,
            differs: None,
        }
    }

    pub(super) fn check_record(&mut self, logs: &LogFilesCursor, record: &TxnRecord) {
        let zxid = record.header.zxid;
        let place = |finding: Finding| {
            let finding = finding.with_path(logs.path()).with_zxid(zxid);
            finding.with_last_healthy_time(Some(record.header.time))
        };
        let length = logs.last_payload().len();
        let longest = self
            .too_long
            .as_ref()
            .map_or(APACHE_MAX_RECORD_BYTES, |(length, _)| *length);
        if length > longest {
            let what = format!(
                "transaction {zxid} is {length} bytes long; Apache ZooKeeper needs \
                 -Djute.maxbuffer={} to read it",
                length.div_ceil(2)
            );
            self.too_long = Some((length, place(Finding::new_problem(Id::Jute2, what))));
        }
        if self.poison.is_none()
            && zxid > self.after
            && let Some(path) = path_that_crashes_apache(&record.txn)
        {
            let what =
                format!("Apache ZooKeeper crashes when it applies transaction {zxid} to {path}");
            self.poison = Some(place(Finding::new_problem(Id::Quota2, what)));
        }
        if zxid > self.after {
            self.update_sequence_counters(&record.txn);
        }
        self.is_mispredicted |= record
            .txn
            .parent_cversion()
            .is_some_and(|counter| counter < -1);
        let stored = record.digest.as_ref().filter(|_| !self.is_mispredicted);
        let stored = stored.filter(|stored| stored.version == TxnDigest::FORMAT_VERSION);
        if let (Some(stored), Some(own)) = (stored, self.digests.get(&zxid))
            && stored.tree_digest != *own
            && self.differs.is_none()
        {
            let what = format!(
                "digest mismatch after transaction {zxid}: the leader logged {:#x}, but \
                 this server's snapshot has {own:#x}",
                stored.tree_digest
            );
            self.differs = Some(place(Finding::new_problem(Id::Div1, what)));
        }
    }

    /// Updates the tracked sequence counters with the effect of `txn`.
    fn update_sequence_counters(&mut self, txn: &Txn) {
        match (txn, txn.parent_cversion(), txn.path()) {
            (Txn::Multi(multi), ..) if !multi.txns.iter().any(|it| matches!(it, Txn::Error(_))) => {
                multi
                    .txns
                    .iter()
                    .for_each(|part| self.update_sequence_counters(part));
            }
            (Txn::Delete(txn) | Txn::DeleteContainer(txn), ..) => {
                self.counters.remove(&txn.path);
            }
            (_, Some(counter @ SEQUENCE_WARNING_THRESHOLD..), Some(child)) => {
                self.counters
                    .insert(path::parent_path(child).to_owned(), counter);
            }
            _ => {}
        }
    }

    pub(super) fn report_findings(self, dir: &Path, report: &mut DiagnosticReport) {
        for (path, counter) in &self.counters {
            let what = format!("{path} has {} sequence numbers left", i32::MAX - counter);
            let finding = if *counter == i32::MAX {
                Finding::new_problem(Id::Seq1, what)
            } else {
                Finding::new_warning(Id::Seq1, what)
            };
            report.findings.push(finding.with_path(dir));
        }
        let long = self.too_long.map(|(_, finding)| finding);
        let found = [long, self.poison, self.differs];
        report.findings.extend(found.into_iter().flatten());
    }
}

/// Returns the znode path if Apache ZooKeeper would crash while applying `txn`.
fn path_that_crashes_apache(txn: &Txn) -> Option<&str> {
    match txn {
        Txn::Create(txn) | Txn::Create2(txn) => {
            (!accepts_quota_data(&txn.path, txn.data.as_deref())).then_some(&*txn.path)
        }
        Txn::SetData(txn) => {
            (!accepts_quota_data(&txn.path, txn.data.as_deref())).then_some(&*txn.path)
        }
        Txn::Delete(txn) | Txn::DeleteContainer(txn) => {
            // Apache ZooKeeper treats this name as a quota node anywhere under /zookeeper.
            let parent = txn.path.strip_suffix(QUOTA_LIMITS_SUFFIX)?;
            let is_own = parent.strip_prefix(path::QUOTA_PATH);
            let is_own = is_own.is_some_and(|rest| rest.starts_with('/'));
            (parent.starts_with(path::ZOOKEEPER_PATH) && !is_own).then_some(&*txn.path)
        }
        Txn::Multi(multi) => multi.txns.iter().find_map(path_that_crashes_apache),
        Txn::CreateContainer(_)
        | Txn::CreateTtl(_)
        | Txn::Reconfig(_)
        | Txn::SetAcl(_)
        | Txn::Check(_)
        | Txn::CreateSession(_)
        | Txn::CloseSession(_)
        | Txn::Error(_) => None,
    }
}
