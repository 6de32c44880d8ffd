//! Checks the watch events of one connection, from start to end.
//!
//! Invariant: once a response has been processed, every event that its zxid requires has either
//! arrived or been reported as late.

use std::collections::VecDeque;
use std::sync::Arc;

use super::WatchViolation;
use super::tables::{EventExpectation, WatchTables};
use super::triggers::WatchTrigger;
use crate::access::{ConnectionIdentities, PERM_READ};
use crate::context::{CheckContext, ReceivedMessage};
use crate::coverage::{Coverage, Exemption};
use crate::history::{Connection, EventKind, OpId, Operation, WatchEvent};
use crate::property::ConsistencyProperty;
use crate::request::{Request, RequestOutcome, SetWatches, error};
use crate::txn::TxnChange;

/// A required or optional watch event that has not arrived yet.
#[derive(Clone, Debug)]
struct ExpectedEvent {
    zxid: i64,
    kind: EventKind,
    path: Arc<str>,
    expectation: EventExpectation,
}

impl ExpectedEvent {
    fn matches_event(&self, event: &WatchEvent) -> bool {
        Some(self.zxid) == event.zxid && self.kind == event.kind && self.path == event.path
    }
}

struct ConnectionChecker<'a> {
    context: &'a CheckContext<'a>,
    all: &'a [Vec<WatchTrigger>],
    connection: &'a Connection,
    tables: WatchTables,
    /// The number of transactions processed so far.
    done: usize,
    /// The number of transactions reflected in the last response.
    answered: usize,
    /// The expected events, in their required order.
    due: VecDeque<ExpectedEvent>,
    /// Expected watch events that are overdue, because they should have arrived before an earlier
    /// response.
    late: Vec<ExpectedEvent>,
    /// The watch events without a zxid that have been received since the last response.
    caught_up: Vec<(EventKind, Arc<str>)>,
    /// Requests that set watches and have no response yet, with their sequence numbers in the
    /// history.
    pending: Vec<(u32, &'a Request)>,
    findings: Vec<WatchViolation>,
    coverage: &'a mut Coverage,
}

pub(super) fn check_connection_watches(
    context: &CheckContext<'_>,
    triggers_by_txn: &[Vec<WatchTrigger>],
    connection: usize,
    coverage: &mut Coverage,
) -> Vec<WatchViolation> {
    let stream = &context.streams[connection];
    let pending = stream.iter().filter_map(|item| match item {
        ReceivedMessage::Reply(_, operation) if sets_watches(&operation.request) => {
            Some((operation.sent, &operation.request))
        }
        ReceivedMessage::Reply(..) | ReceivedMessage::Event(_) => None,
    });
    let mut walk = ConnectionChecker {
        context,
        all: triggers_by_txn,
        connection: &context.history.connections[connection],
        tables: WatchTables::default(),
        done: 0,
        answered: 0,
        due: VecDeque::new(),
        late: Vec::new(),
        caught_up: Vec::new(),
        pending: pending.collect(),
        findings: Vec::new(),
        coverage,
    };
    for item in stream {
        match item {
            ReceivedMessage::Reply(id, operation) => walk.on_reply(*id, operation),
            ReceivedMessage::Event(event) => walk.on_event(event),
        }
    }
    walk.check_missing_events();
    walk.findings
}

fn sets_watches(request: &Request) -> bool {
    match request {
        Request::GetData { watch, .. }
        | Request::Exists { watch, .. }
        | Request::GetChildren { watch, .. }
        | Request::FilteredList { watch, .. } => *watch,
        Request::MultiRead(parts) => parts.iter().any(sets_watches),
        Request::AddWatch { .. } | Request::SetWatches(_) => true,
        _ => false,
    }
}

impl<'a> ConnectionChecker<'a> {
    fn on_reply(&mut self, id: OpId, operation: &Operation) {
        if operation.zxid <= 0 {
            return;
        }
        let count = self.context.txn_count_up_to(operation.zxid);
        let before = std::mem::replace(&mut self.answered, count);
        self.advance_to(count, operation.returned.map_or(0, |(_, stamp)| stamp));
        while let Some(due) = self.due.pop_front() {
            if due.expectation == EventExpectation::Required {
                let text = format!(
                    "the response to {:?} at {:#x} arrived before {}",
                    operation.request,
                    operation.zxid,
                    format_expected_event(&due)
                );
                self.record_violation(ConsistencyProperty::WatchOrder, &[id], text);
                self.late.push(due);
            } else {
                self.coverage.add_exempted(Exemption::OptionalEvent, 1);
            }
        }
        if !matches!(operation.request, Request::SetWatches(_)) {
            for (kind, path) in std::mem::take(&mut self.caught_up) {
                let text = format!("{kind:?} {path} has no zxid and does not follow a setWatches");
                self.record_violation(ConsistencyProperty::WatchReconnect, &[id], text);
            }
        }
        self.register_watches(id, operation, before);
    }

    /// Registers the watches that a request has set, once its response has arrived.
    fn register_watches(&mut self, id: OpId, operation: &Operation, previous_txn_count: usize) {
        let count = self.context.txn_count_up_to(operation.zxid);
        for (request, outcome) in operation.request.parts_with_outcomes(&operation.outcome) {
            let ok = matches!(outcome, RequestOutcome::Ok(_));
            match request {
                Request::GetData { path, watch: true } if ok => {
                    let may_have_fired = self.may_have_fired(path, previous_txn_count, false);
                    self.tables.add_data_watch(path, may_have_fired);
                }
                Request::Exists { path, watch: true }
                    if ok || *outcome == RequestOutcome::Error(error::NO_NODE) =>
                {
                    let may_have_fired = self.may_have_fired(path, previous_txn_count, false);
                    self.tables.add_data_watch(path, may_have_fired);
                }
                Request::GetChildren { path, watch: true }
                | Request::FilteredList {
                    path, watch: true, ..
                } if ok => {
                    let may_have_fired = self.may_have_fired(path, previous_txn_count, true);
                    self.tables.add_child_watch(path, may_have_fired);
                }
                Request::AddWatch { path, recursive } if ok => {
                    self.tables.add_persistent_watch(path, *recursive)
                }
                Request::RemoveWatches { path, kind } if ok => self.tables.remove(path, *kind),
                Request::SetWatches(sets) if ok => {
                    let stamp = operation.returned.map_or(0, |(_, stamp)| stamp);
                    self.check_set_watches(id, sets, [previous_txn_count, count], stamp);
                }
                _ => {}
            }
        }
        self.pending.retain(|(sent, _)| *sent != operation.sent);
    }

    /// Returns whether a watch may have fired before the client received the response to the
    /// request that set it. This is possible only if the `exact_reads` option is off.
    fn may_have_fired(&self, path: &str, previous_txn_count: usize, is_child_watch: bool) -> bool {
        let concerns = |trigger: &WatchTrigger| {
            let kind = match trigger.kind {
                EventKind::ChildrenChanged => is_child_watch,
                EventKind::Deleted => true,
                EventKind::Created | EventKind::DataChanged => !is_child_watch,
            };
            kind && &*trigger.path == path
        };
        let since = self.all[previous_txn_count.min(self.done)..self.done]
            .iter()
            .flatten();
        !self.context.options.exact_reads && since.into_iter().any(concerns)
    }

    /// Determines which events a setWatches request triggers immediately and which watches it sets.
    ///
    /// A client without read permission on a znode receives no event, but its watch is still
    /// consumed. Apache ZooKeeper before 3.9.6 notifies every client.
    fn check_set_watches(
        &mut self,
        id: OpId,
        set_watches: &SetWatches,
        [before, count]: [usize; 2],
        sequence_number: u32,
    ) {
        let relative = set_watches.relative_zxid;
        // The server has applied at least what the client has seen.
        let before = before
            .max(self.context.txn_count_up_to(relative))
            .min(count);
        self.coverage
            .add_decided(ConsistencyProperty::WatchReconnect, 1);
        let exact = self.context.options.exact_reads;
        let identities = ConnectionIdentities {
            connection: self.connection,
            stamp: sequence_number,
        };
        let lists = [
            (&set_watches.data, 0),
            (&set_watches.exist, 1),
            (&set_watches.child, 2),
        ];
        let mut expected = Vec::new();
        let mut possible = Vec::new();
        for (paths, list) in lists {
            for path in paths {
                let at = |count| find_missed_event(self.context, list, path, relative, count);
                let expectation = at(count);
                let last = (count + 1).min(self.context.txns.len());
                let certain = exact || (at(before) == expectation && at(last) == expectation);
                let may_receive = |count| {
                    let node = self.context.model.node_at(path, count);
                    node.is_none_or(|node| identities.is_allowed(&node.acl, PERM_READ))
                };
                let receives = if exact {
                    may_receive(count)
                } else {
                    [before, count, last].into_iter().all(may_receive)
                };
                match expectation {
                    Some(kind) if certain && receives => expected.push((kind, Arc::clone(path))),
                    Some(kind) if certain && !exact => possible.push((kind, Arc::clone(path))),
                    _ if certain => {}
                    _ => {
                        self.coverage.add_exempted(Exemption::OptionalEvent, 1);
                        let kinds = [at(before), expectation, at(last)].into_iter().flatten();
                        possible.extend(kinds.map(|kind| (kind, Arc::clone(path))));
                    }
                }
                if expectation.is_none() || !certain {
                    match list {
                        2 => self.tables.add_child_watch(path, !certain),
                        _ => self.tables.add_data_watch(path, !certain),
                    }
                }
            }
        }
        for path in &set_watches.persistent {
            self.tables.add_persistent_watch(path, false);
        }
        for path in &set_watches.recursive {
            self.tables.add_persistent_watch(path, true);
        }
        let mut shown = std::mem::take(&mut self.caught_up);
        shown.retain(|event| expected.contains(event) || !possible.contains(event));
        if shown != expected {
            let text = format!("setWatches since {relative:#x}: {shown:?}, expected {expected:?}");
            self.record_violation(ConsistencyProperty::WatchReconnect, &[id], text);
        }
    }

    fn on_event(&mut self, event: &WatchEvent) {
        let Some(zxid) = event.zxid else {
            self.caught_up.push((event.kind, Arc::clone(&event.path)));
            return;
        };
        self.advance_to(self.context.txn_count_up_to(zxid), event.stamp);
        let Some(place) = self.due.iter().position(|due| due.matches_event(event)) else {
            self.on_unexpected_event(event, zxid);
            return;
        };
        self.coverage
            .add_decided(ConsistencyProperty::WatchOrder, 1);
        self.coverage.add_decided(ConsistencyProperty::WatchOnce, 1);
        let index = self.context.find_txn_index(zxid);
        let change = index.map(|index| &self.context.txns[index].change);
        let unordered = matches!(change, Some(TxnChange::CloseSession { .. }));
        let is_before = |due: &ExpectedEvent| {
            due.expectation == EventExpectation::Required && !(unordered && due.zxid == zxid)
        };
        let skipped: Vec<ExpectedEvent> = self.due.iter().take(place).cloned().collect();
        if let Some(due) = skipped.iter().find(|due| is_before(due)) {
            let text = format!(
                "{} arrived before {}",
                describe_event(event),
                format_expected_event(due)
            );
            self.record_violation(ConsistencyProperty::WatchOnce, &[], text);
        }
        self.due.remove(place);
    }

    /// Classifies an unexpected watch event. The event may be overdue, may belong to a watch
    /// request that has no response yet, or may be a violation.
    fn on_unexpected_event(&mut self, event: &WatchEvent, zxid: i64) {
        if let Some(place) = self.late.iter().position(|due| due.matches_event(event)) {
            self.late.remove(place);
            return;
        }
        let pending = self.pending.iter().any(|(sent, request)| {
            *sent < event.stamp
                && request
                    .path()
                    .is_none_or(|path| event.path.starts_with(&**path))
        });
        if pending && !self.context.options.exact_reads {
            self.coverage.add_exempted(Exemption::OptionalEvent, 1);
            return;
        }
        let text = format!("{} at {zxid:#x}: no such watch", describe_event(event));
        self.record_violation(ConsistencyProperty::WatchOnce, &[], text);
    }

    /// Advances to log position `txn_count`, and queues the watch events that the transactions up to
    /// that position trigger.
    fn advance_to(&mut self, txn_count: usize, sequence_number: u32) {
        let identities = ConnectionIdentities {
            connection: self.connection,
            stamp: sequence_number,
        };
        if self.tables.is_empty() {
            self.done = self.done.max(txn_count);
        }
        while self.done < txn_count {
            let txn = self.context.txns[self.done];
            let own_end = txn.session == self.connection.session
                && matches!(txn.change, TxnChange::CloseSession { .. });
            for trigger in &self.all[self.done] {
                let expectation = match self.tables.fire_watches(trigger) {
                    EventExpectation::Required if own_end => EventExpectation::Optional,
                    expectation => expectation,
                };
                if expectation != EventExpectation::Forbidden
                    && identities.is_allowed(&trigger.acl, PERM_READ)
                {
                    self.due.push_back(ExpectedEvent {
                        zxid: txn.zxid,
                        kind: trigger.kind,
                        path: Arc::clone(&trigger.path),
                        expectation,
                    });
                }
            }
            self.done += 1;
        }
    }

    /// Checks that a connection that stayed open received every event.
    fn check_missing_events(&mut self) {
        let lifetime = self.context.model.session_lifetime(self.connection.session);
        let lasted = self.connection.closed.is_none() && lifetime.until.is_none();
        if !lasted {
            return;
        }
        if !self.context.options.settled {
            let has_watches = !self.tables.is_empty();
            self.coverage
                .add_exempted(Exemption::UnsettledConnection, has_watches.into());
            return;
        }
        let server = self.connection.server;
        let mut logs = self.context.history.logs.iter();
        let log = logs.find(|log| log.server == server);
        let count = log.map_or(self.context.txns.len(), |log| {
            self.context.txn_count_up_to(log.applied)
        });
        self.advance_to(count, u32::MAX);
        let due = std::mem::take(&mut self.due);
        let late = std::mem::take(&mut self.late);
        for due in due
            .iter()
            .chain(&late)
            .filter(|due| due.expectation == EventExpectation::Required)
        {
            self.record_violation(
                ConsistencyProperty::WatchOnce,
                &[],
                format!("{} never arrived", format_expected_event(due)),
            );
        }
    }

    fn record_violation(
        &mut self,
        property: ConsistencyProperty,
        operations: &[OpId],
        text: String,
    ) {
        let session = self.connection.session;
        self.findings.push(WatchViolation {
            property,
            operations: operations.to_vec(),
            text: format!("session {session:#x}: {text}"),
        });
    }
}

/// Returns the event, if any, that a client missed while disconnected, for a watch restored by
/// setWatches.
fn find_missed_event(
    context: &CheckContext<'_>,
    watch_list_index: usize,
    path: &str,
    relative_zxid: i64,
    txn_count: usize,
) -> Option<EventKind> {
    match (watch_list_index, context.model.node_at(path, txn_count)) {
        (0 | 2, None) => Some(EventKind::Deleted),
        (0, Some(node)) => (relative_zxid < node.mzxid).then_some(EventKind::DataChanged),
        (1, Some(_)) => Some(EventKind::Created),
        (1, None) => None,
        (_, Some(node)) => (relative_zxid < node.pzxid).then_some(EventKind::ChildrenChanged),
        (_, None) => None,
    }
}

fn format_expected_event(expected: &ExpectedEvent) -> String {
    format!(
        "{:?} {} at {:#x}",
        expected.kind, expected.path, expected.zxid
    )
}

fn describe_event(event: &WatchEvent) -> String {
    format!("{:?} {}", event.kind, event.path)
}
