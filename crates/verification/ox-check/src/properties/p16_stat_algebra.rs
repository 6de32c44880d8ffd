//! P16: each stat matches the counts of changes in the log: version is the number of data changes
//! up to mzxid, cversion the number of child changes up to pzxid, and so on. This check does not
//! use the model, so it is an independent cross-check.
//!
//! Source: client-protocol.md 6.1 and 6.2.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::context::CheckContext;
use crate::history::OpId;
use crate::property::ConsistencyProperty;
use crate::reads::is_server_znode;
use crate::report::CheckReport;
use crate::request::{Request, RequestOutcome, Response, Stat};
use crate::txn::{NodeKind, Txn, TxnChange};
use crate::writes::RESERVED_PATHS;

/// The changes to a znode between its creation and its deletion.
#[derive(Debug, Default)]
struct ZnodeChangeLog {
    owner: i64,
    /// The znode's creation and each later data change, as (zxid, time, data length).
    sets: Vec<(i64, i64, usize)>,
    /// The zxids of ACL changes.
    acls: Vec<i64>,
    /// Each child creation and deletion, as (zxid, resulting number of children).
    children: Vec<(i64, i32)>,
}

type ChangeLogsByPath = BTreeMap<Arc<str>, BTreeMap<i64, ZnodeChangeLog>>;

#[derive(Default)]
struct ChangeIndex {
    incarnations: ChangeLogsByPath,
    owned: BTreeMap<i64, BTreeSet<Arc<str>>>,
}

pub(crate) fn check_stat_consistency(context: &CheckContext<'_>, report: &mut CheckReport) {
    let mut changes = ChangeIndex::default();
    for txn in context.txns.iter().filter(|txn| !txn.change.is_failed()) {
        changes.record_change(txn, &txn.change);
    }
    for (id, operation) in &context.replies {
        let exact = context.options.exact_reads || operation.request.is_write();
        let look = StatChecker {
            zxid: operation.zxid,
            exact,
        };
        look.check_response(
            &changes,
            *id,
            &operation.request,
            &operation.outcome,
            report,
        );
    }
}

impl ChangeIndex {
    fn record_change(&mut self, txn: &Txn, change: &TxnChange) {
        match change {
            TxnChange::Create {
                path, data, kind, ..
            } => {
                let mut incarnation = ZnodeChangeLog::default();
                let bytes = data.as_ref().map_or(0, |data| data.len());
                incarnation.sets.push((txn.zxid, txn.time, bytes));
                if *kind == NodeKind::Ephemeral {
                    incarnation.owner = txn.session;
                    let owned = self.owned.entry(txn.session).or_default();
                    owned.insert(Arc::clone(path));
                }
                let incarnations = self.incarnations.entry(Arc::clone(path)).or_default();
                incarnations.insert(txn.zxid, incarnation);
                self.record_child_change(path, txn.zxid, 1);
            }
            TxnChange::Delete { path } => self.record_deletion(path, txn.zxid),
            TxnChange::SetData { path, data, .. } => {
                let bytes = data.as_ref().map_or(0, |data| data.len());
                if let Some(incarnation) = self.latest_change_log(path) {
                    incarnation.sets.push((txn.zxid, txn.time, bytes));
                }
            }
            TxnChange::SetAcl { path, .. } => {
                if let Some(incarnation) = self.latest_change_log(path) {
                    incarnation.acls.push(txn.zxid);
                }
            }
            TxnChange::Multi(parts) => {
                for part in parts {
                    self.record_change(txn, part);
                }
            }
            TxnChange::CloseSession { .. } => {
                for path in self.owned.remove(&txn.session).unwrap_or_default() {
                    self.record_deletion(&path, txn.zxid);
                }
            }
            TxnChange::Check { .. } | TxnChange::CreateSession { .. } | TxnChange::Error(_) => {}
        }
    }

    fn record_deletion(&mut self, path: &str, zxid: i64) {
        let owner = self
            .latest_change_log(path)
            .map_or(0, |incarnation| incarnation.owner);
        if let Some(owned) = self.owned.get_mut(&owner) {
            owned.remove(path);
        }
        self.record_child_change(path, zxid, -1);
    }

    fn record_child_change(&mut self, path: &str, zxid: i64, child_count_delta: i32) {
        let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
        if let Some(incarnation) = self.latest_change_log(parent) {
            let before = incarnation.children.last().map_or(0, |(_, count)| *count);
            incarnation
                .children
                .push((zxid, before + child_count_delta));
        }
    }

    /// Returns the change log of the znode that was most recently created at `path`.
    fn latest_change_log(&mut self, path: &str) -> Option<&mut ZnodeChangeLog> {
        let last = self.incarnations.get_mut(path)?.last_entry()?;
        Some(last.into_mut())
    }
}

/// A checker for the `Stat` values in one response.
struct StatChecker {
    zxid: i64,
    exact: bool,
}

impl StatChecker {
    fn check_response(
        &self,
        changes: &ChangeIndex,
        id: OpId,
        request: &Request,
        outcome: &RequestOutcome,
        report: &mut CheckReport,
    ) {
        let (path, stat, bytes) = match (request, outcome) {
            // The stats in a multi reflect its intermediate states.
            (Request::MultiRead(parts), RequestOutcome::Ok(Response::Multi(outcomes))) => {
                for (part, outcome) in parts.iter().zip(outcomes) {
                    self.check_response(changes, id, part, outcome, report);
                }
                return;
            }
            (_, RequestOutcome::Ok(Response::Created(path, stat))) => (Some(path), stat, None),
            (_, RequestOutcome::Ok(Response::Data(data, stat))) => {
                let bytes = data.as_ref().map_or(0, |data| data.len());
                (request.path(), stat, Some(bytes))
            }
            (
                _,
                RequestOutcome::Ok(
                    Response::Stat(stat)
                    | Response::Acl(_, stat)
                    | Response::Children(_, Some(stat)),
                ),
            ) => (request.path(), stat, None),
            _ => return,
        };
        // The log lacks the creation or the changes of these znodes.
        let Some(path) =
            path.filter(|path| !RESERVED_PATHS.contains(&&***path) && !is_server_znode(path))
        else {
            return;
        };
        report.count_decided(ConsistencyProperty::StatAlgebra);
        let shown = usize::try_from(stat.data_length).unwrap_or(usize::MAX);
        if bytes.is_some_and(|bytes| bytes != shown) {
            let text = format!("{path}: {bytes:?} bytes, dataLength {shown}");
            report.add_violation(ConsistencyProperty::StatAlgebra, &[id], text);
        }
        let incarnations = changes.incarnations.get(path);
        let Some(incarnation) = incarnations.and_then(|incarnations| incarnations.get(&stat.czxid))
        else {
            let text = format!("{path} was not created by {:#x}", stat.czxid);
            report.add_violation(ConsistencyProperty::StatAlgebra, &[id], text);
            return;
        };
        let expected = self.expected_stat(incarnation, stat);
        if expected != *stat {
            let text = format!("{path}: {stat:?}, expected {expected:?}");
            report.add_violation(ConsistencyProperty::StatAlgebra, &[id], text);
        }
    }

    /// Returns the expected `Stat` of a znode whose data last changed at `stat.mzxid` and whose
    /// children last changed at `stat.pzxid`.
    fn expected_stat(&self, incarnation: &ZnodeChangeLog, stat: &Stat) -> Stat {
        let int = |count: usize| i32::try_from(count).unwrap_or(i32::MAX);
        let upto = |zxid| incarnation.sets.partition_point(|set| set.0 <= zxid);
        let sets = upto(stat.mzxid).max(1);
        let (mzxid, mtime, bytes) = incarnation.sets[sets - 1];
        let (czxid, ctime, _) = incarnation.sets[0];
        let changes = incarnation
            .children
            .partition_point(|child| child.0 <= stat.pzxid);
        let last = changes
            .checked_sub(1)
            .map(|last| incarnation.children[last]);
        let (pzxid, num_children) = last.unwrap_or((czxid, 0));
        let acls = int(incarnation.acls.partition_point(|acl| *acl <= self.zxid));
        Stat {
            czxid,
            mzxid,
            ctime,
            mtime,
            version: int(sets - 1),
            cversion: int(changes),
            aversion: if self.exact {
                acls
            } else {
                stat.aversion.clamp(0, acls.max(0) + 1)
            },
            ephemeral_owner: incarnation.owner,
            data_length: int(bytes),
            num_children,
            pzxid,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::{CreateMode, open_acl};
    use crate::testing::{
        HistoryBuilder, create_request, create_request_with_mode, delete_request, exists_request,
        get_children_request, get_data_request, set_data_request,
    };

    fn build_valid_history() -> HistoryBuilder {
        let mut builder = HistoryBuilder::new();
        let [a, b] = [builder.connect(1), builder.connect(2)];
        builder.write(a, create_request("/x"));
        builder.write(a, create_request("/x/y"));
        builder.write(a, create_request_with_mode("/x/e", CreateMode::Ephemeral));
        builder.write(
            a,
            Request::Multi(vec![
                set_data_request("/x", "1"),
                set_data_request("/x", "22"),
            ]),
        );
        builder.write(
            a,
            Request::SetAcl {
                path: "/x".into(),
                acl: open_acl(),
                version: -1,
            },
        );
        builder.write(a, delete_request("/x/y"));
        builder.read(b, exists_request("/x/e"));
        builder.write(a, Request::CloseSession);
        builder.read(b, get_children_request("/x"));
        builder.write(b, create_request("/x/y"));
        builder.read(b, get_data_request("/x"));
        builder
    }

    #[test]
    fn stats_agree_with_the_log() {
        build_valid_history().assert_valid();
    }

    #[track_caller]
    fn assert_stat_is_violation(corrupt: impl FnOnce(&mut Stat)) {
        let mut builder = build_valid_history();
        let last = builder.history.operations.len() - 1;
        match &mut builder.history.operations[last].outcome {
            RequestOutcome::Ok(Response::Data(_, stat)) => corrupt(stat),
            outcome => panic!("{outcome:?}"),
        }
        builder.assert_violates(ConsistencyProperty::StatAlgebra);
    }

    #[test]
    fn every_stat_field_is_checked() {
        assert_stat_is_violation(|stat| stat.czxid += 1);
        assert_stat_is_violation(|stat| stat.mzxid -= 1);
        assert_stat_is_violation(|stat| stat.ctime += 1);
        assert_stat_is_violation(|stat| stat.mtime += 1);
        assert_stat_is_violation(|stat| stat.version += 1);
        assert_stat_is_violation(|stat| stat.cversion -= 1);
        assert_stat_is_violation(|stat| stat.aversion -= 1);
        assert_stat_is_violation(|stat| stat.ephemeral_owner += 1);
        assert_stat_is_violation(|stat| stat.data_length += 1);
        assert_stat_is_violation(|stat| stat.num_children += 1);
        assert_stat_is_violation(|stat| stat.pzxid += 1);
    }
}
