//! P20: for each znode, writes and reads directly after a sync are linearizable. This check uses
//! only times and results, not zxids, so it is an independent cross-check.
//!
//! The log determines the outcome of unanswered writes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::context::{CheckContext, operations_with_ids};
use crate::coverage::Exemption;
use crate::history::{OpId, Operation};
use crate::linearizability::{SearchResult, TimedCall, Value, search_linearization};
use crate::property::ConsistencyProperty;
use crate::reads::is_server_znode;
use crate::report::{CheckReport, MAX_VIOLATIONS_KEPT};
use crate::request::{CreateMode, Request, RequestOutcome, Response, error};
use crate::txn::TxnChange;
use crate::writes::RESERVED_PATHS;

/// The step budget for backtracking in the search for one znode.
const BASE_STEPS: usize = 3_000_000;

/// The additional budget per operation, so that length alone never leaves a search undecided.
const STEPS_PER_CALL: usize = 50;

/// A znode modeled as a register: its data and version, or `None` if the znode does not exist.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ZnodeRegister(Option<(Option<Arc<[u8]>>, i32)>);

/// An operation on a single znode, with its result.
#[derive(Clone, Debug)]
enum RegisterOperation {
    Create(Option<Arc<[u8]>>, Result<(), i32>),
    /// A setData operation: the data, the expected version, and the result, which includes the new
    /// version if the response reported it.
    Set(Option<Arc<[u8]>>, i32, Result<Option<i32>, i32>),
    Delete(i32, Result<(), i32>),
    Read(ZnodeRegister),
}

impl Value for ZnodeRegister {
    type Operation = RegisterOperation;

    fn is_read_only(access: &RegisterOperation) -> bool {
        matches!(
            access,
            RegisterOperation::Read(_)
                | RegisterOperation::Create(_, Err(_))
                | RegisterOperation::Set(_, _, Err(_))
                | RegisterOperation::Delete(_, Err(_))
        )
    }

    fn step(&self, access: &RegisterOperation) -> Option<Self> {
        let matches = |requested: i32, found: i32| requested == -1 || requested == found;
        match (access, &self.0) {
            (RegisterOperation::Read(shown), _) => (shown == self).then(|| self.clone()),
            (RegisterOperation::Create(data, Ok(())), None) => Some(Self(Some((data.clone(), 0)))),
            (RegisterOperation::Create(_, Err(error::NODE_EXISTS)), Some(_))
            | (RegisterOperation::Set(_, _, Err(error::NO_NODE)), None)
            | (RegisterOperation::Delete(_, Err(error::NO_NODE)), None) => Some(self.clone()),
            (RegisterOperation::Set(data, requested, Ok(reported)), Some((_, version))) => {
                let next = version.wrapping_add(1);
                let fits = matches(*requested, *version)
                    && reported.is_none_or(|reported| reported == next);
                fits.then(|| Self(Some((data.clone(), next))))
            }
            (RegisterOperation::Delete(requested, Ok(())), Some((_, version))) => {
                matches(*requested, *version).then_some(Self(None))
            }
            (
                RegisterOperation::Set(_, requested, Err(error::BAD_VERSION))
                | RegisterOperation::Delete(requested, Err(error::BAD_VERSION)),
                Some((_, version)),
            ) => (!matches(*requested, *version)).then(|| self.clone()),
            (
                RegisterOperation::Create(..)
                | RegisterOperation::Set(..)
                | RegisterOperation::Delete(..),
                _,
            ) => None,
        }
    }
}

pub(crate) fn check_linearizability(context: &CheckContext<'_>, report: &mut CheckReport) {
    let committed: BTreeMap<OpId, &TxnChange> = context
        .txns
        .iter()
        .filter_map(|txn| Some((context.find_write_for_txn(txn)?.0, &txn.change)))
        .collect();
    let mut keys: BTreeMap<&Arc<str>, Vec<(OpId, TimedCall<RegisterOperation>)>> = BTreeMap::new();
    let mut unmodeled_paths = unmodeled_paths(context);
    let mut sync: BTreeMap<_, &Operation> = BTreeMap::new();
    for (id, operation) in operations_with_ids(context.history) {
        let before = sync.remove(&operation.connection);
        match &operation.request {
            Request::Sync { .. } if matches!(operation.outcome, RequestOutcome::Ok(_)) => {
                sync.insert(operation.connection, operation);
            }
            Request::GetData { path, .. } => {
                if let Some(call) =
                    before.and_then(|sync| combine_sync_and_read(context, sync, operation))
                {
                    keys.entry(path).or_default().push((id, call));
                }
            }
            request => match (
                request.path(),
                write_effect(operation, committed.get(&id).copied()),
            ) {
                (Some(path), WriteEffect::Modeled(call)) => {
                    keys.entry(path).or_default().push((id, call))
                }
                (Some(path), WriteEffect::Unmodeled) => unmodeled_paths.extend([&**path]),
                (None, _) | (Some(_), WriteEffect::Irrelevant) => {}
            },
        }
    }
    for (path, calls) in &keys {
        if unmodeled_paths.contains(&***path) || is_server_znode(path) {
            report
                .coverage
                .add_exempted(Exemption::NotARegister, calls.len());
        } else if report.violation_count(ConsistencyProperty::Linearizable) < MAX_VIOLATIONS_KEPT {
            check_znode(
                path,
                calls,
                BASE_STEPS + STEPS_PER_CALL * calls.len(),
                report,
            );
        }
    }
}

/// Returns the paths of znodes that cannot be modeled as registers. These are reserved, sequential
/// and ephemeral znodes, znodes modified by a multi, and znodes deleted by a server.
fn unmodeled_paths<'a>(context: &CheckContext<'a>) -> BTreeSet<&'a str> {
    let mut unmodeled_paths = BTreeSet::from(RESERVED_PATHS);
    for txn in &context.txns {
        match &txn.change {
            TxnChange::Multi(parts) => {
                unmodeled_paths.extend(parts.iter().filter_map(changed_path))
            }
            TxnChange::CloseSession { paths } => {
                unmodeled_paths.extend(paths.iter().flatten().map(|p| &**p))
            }
            change => {
                let requested = context
                    .find_write_for_txn(txn)
                    .and_then(|(_, write)| write.request.path());
                unmodeled_paths.extend(
                    changed_path(change).filter(|path| requested.is_none_or(|own| **own != **path)),
                );
            }
        }
    }
    unmodeled_paths
}

fn changed_path(change: &TxnChange) -> Option<&str> {
    match change {
        TxnChange::Create { path, .. }
        | TxnChange::Delete { path }
        | TxnChange::SetData { path, .. }
        | TxnChange::SetAcl { path, .. } => Some(path),
        TxnChange::Check { .. }
        | TxnChange::Multi(_)
        | TxnChange::CreateSession { .. }
        | TxnChange::CloseSession { .. }
        | TxnChange::Error(_) => None,
    }
}

fn check_znode(
    path: &str,
    calls: &[(OpId, TimedCall<RegisterOperation>)],
    mut steps: usize,
    report: &mut CheckReport,
) {
    let only: Vec<TimedCall<RegisterOperation>> =
        calls.iter().map(|(_, call)| call.clone()).collect();
    let verdict = search_linearization(&ZnodeRegister(None), &only, &mut steps);
    if verdict != SearchResult::Undecided {
        report
            .coverage
            .add_decided(ConsistencyProperty::Linearizable, calls.len());
    }
    match verdict {
        SearchResult::Linearizable => {}
        SearchResult::NotLinearizable(at) => {
            let (id, call) = &calls[at];
            let text = format!("{path}: no linearization includes {:?}", call.operation);
            report.add_violation(ConsistencyProperty::Linearizable, &[*id], text);
        }
        SearchResult::Undecided => {
            let text = format!("{path}: undecided with {} calls", calls.len());
            report.add_violation(ConsistencyProperty::Linearizable, &[], text);
        }
    }
}

/// Combines a sync and the following read into one linearizable read. Returns `None` if the sync
/// is exempt, or if the read does not show the znode's state.
fn combine_sync_and_read(
    context: &CheckContext<'_>,
    sync: &Operation,
    read: &Operation,
) -> Option<TimedCall<RegisterOperation>> {
    let (returned, _) = read.returned?;
    let shown = match &read.outcome {
        RequestOutcome::Ok(Response::Data(data, stat)) => {
            ZnodeRegister(Some((data.clone(), stat.version)))
        }
        RequestOutcome::Error(error::NO_NODE) => ZnodeRegister(None),
        _ => return None,
    };
    (!context.is_unconfirmed_sync(sync)).then_some(TimedCall {
        called: sync.invoked,
        returned,
        operation: RegisterOperation::Read(shown),
    })
}

/// The effect of a request on its znode.
enum WriteEffect {
    /// The request does not affect the linearizability check.
    Irrelevant,
    /// The change cannot be modeled as a register operation, so the znode is excluded from the
    /// check.
    Unmodeled,
    Modeled(TimedCall<RegisterOperation>),
}

fn write_effect(operation: &Operation, committed: Option<&TxnChange>) -> WriteEffect {
    let returned = operation.returned.map_or(i64::MAX, |(at, _)| at);
    let reported = match (&operation.outcome, committed) {
        (RequestOutcome::Ok(Response::Stat(stat)), _) => Ok(Some(stat.version)),
        (RequestOutcome::Ok(_), _) => Ok(None),
        (RequestOutcome::Error(code), _)
        | (RequestOutcome::Unknown, Some(TxnChange::Error(code))) => Err(*code),
        // Without their versions, many unanswered writes would have to be tried in every order.
        (RequestOutcome::Unknown, Some(TxnChange::SetData { version, .. })) => Ok(Some(*version)),
        (RequestOutcome::Unknown, Some(_)) => Ok(None),
        (RequestOutcome::Unknown, None) => return WriteEffect::Irrelevant,
    };
    let access = match &operation.request {
        Request::Create { data, mode, .. } => match (mode, reported) {
            (CreateMode::Persistent, Ok(_)) => RegisterOperation::Create(data.clone(), Ok(())),
            (CreateMode::Persistent, Err(error::NODE_EXISTS)) => {
                RegisterOperation::Create(data.clone(), Err(error::NODE_EXISTS))
            }
            (CreateMode::Persistent, Err(_)) => return WriteEffect::Irrelevant,
            (mode, _) if mode.is_sequential() => return WriteEffect::Irrelevant,
            _ => return WriteEffect::Unmodeled,
        },
        Request::SetData { data, version, .. } => match reported {
            Err(code) if code != error::NO_NODE && code != error::BAD_VERSION => {
                return WriteEffect::Irrelevant;
            }
            reported => RegisterOperation::Set(data.clone(), *version, reported),
        },
        Request::Delete { version, .. } => match reported {
            Err(code) if code != error::NO_NODE && code != error::BAD_VERSION => {
                return WriteEffect::Irrelevant;
            }
            // The error may concern the parent, which is a different znode.
            reported => RegisterOperation::Delete(*version, reported.map(|_| ())),
        },
        _ => return WriteEffect::Irrelevant,
    };
    WriteEffect::Modeled(TimedCall {
        called: operation.invoked,
        returned,
        operation: access,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{HistoryBuilder, create_request, get_data_request, set_data_request};

    /// Builds a valid history in which one client writes a znode and another reads it. Returns the
    /// history builder and the IDs of the two reads.
    fn build_valid_history() -> (HistoryBuilder, [OpId; 2]) {
        let mut builder = HistoryBuilder::new();
        let [a, b] = [builder.connect(1), builder.connect(2)];
        builder.write(a, create_request("/x"));
        let mut reads = Vec::new();
        for value in ["1", "2"] {
            builder.write(a, set_data_request("/x", value));
            let path = "/x".into();
            builder.read(b, Request::Sync { path });
            reads.push(builder.read(b, get_data_request("/x")));
        }
        (builder, [reads[0], reads[1]])
    }

    #[track_caller]
    fn violates_linearizability(builder: &HistoryBuilder) -> bool {
        let report = builder.run_checks();
        0 < report.violation_count(ConsistencyProperty::Linearizable)
    }

    #[test]
    fn valid_register_history_is_linearizable() {
        build_valid_history().0.assert_valid();
    }

    #[test]
    fn stale_read_is_detected() {
        let (mut builder, [first, second]) = build_valid_history();
        builder.operation_mut(second).outcome = builder.operation_mut(first).outcome.clone();
        assert!(violates_linearizability(&builder));
    }

    #[test]
    fn lost_write_is_detected() {
        let (mut builder, [_, second]) = build_valid_history();
        builder.operation_mut(second).outcome = RequestOutcome::Error(error::NO_NODE);
        assert!(violates_linearizability(&builder));
    }

    #[test]
    fn duplicate_version_is_detected() {
        let (mut builder, _) = build_valid_history();
        let first = builder.history.operations[1].outcome.clone();
        builder.history.operations[4].outcome = first;
        assert!(violates_linearizability(&builder));
    }

    #[test]
    fn read_without_sync_may_be_stale() {
        let (mut builder, [first, second]) = build_valid_history();
        let stale = builder.operation_mut(first).outcome.clone();
        let b = builder.operation_mut(second).connection;
        let read = builder.read(b, get_data_request("/x"));
        builder.operation_mut(read).outcome = stale;
        assert!(!violates_linearizability(&builder));
    }

    #[test]
    fn unanswered_writes_are_resolved_from_log() {
        let (mut builder, [_, second]) = build_valid_history();
        let b = builder.operation_mut(second).connection;
        let lost = builder.send(b, set_data_request("/x", "3"));
        assert!(
            !violates_linearizability(&builder),
            "the write was not committed"
        );
        builder.commit_write(lost);
        let c = builder.connect(3);
        let path = "/x".into();
        builder.read(c, Request::Sync { path });
        builder.read(c, get_data_request("/x"));
        builder.assert_valid();
        builder.history.txns.pop();
        builder.history.txns.pop();
        assert!(
            violates_linearizability(&builder),
            "the write was observed but not committed"
        );
    }

    #[test]
    fn undecided_result_is_a_failure() {
        let call = TimedCall {
            called: 0,
            returned: 1,
            operation: RegisterOperation::Create(None, Ok(())),
        };
        let mut report = CheckReport::default();
        check_znode("/x", &[(OpId(0), call)], 1, &mut report);
        assert_eq!(report.violation_count(ConsistencyProperty::Linearizable), 1);
        assert_eq!(
            report.coverage.decided(ConsistencyProperty::Linearizable),
            0
        );
    }
}
