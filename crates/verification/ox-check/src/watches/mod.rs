//! Compares each client's watch events with those that the log requires.
//!
//! Each connection is replayed from start to end. A response's zxid shows how far the server had
//! progressed, so all events up to that zxid must precede it. Responses also show which watches
//! were set. A single pass checks three properties. Source: client-protocol.md 7.

mod tables;
mod triggers;
mod walk;

use std::sync::Arc;

use crate::context::CheckContext;
use crate::coverage::{Coverage, Exemption};
use crate::history::{EventKind, OpId};
use crate::property::ConsistencyProperty;
use crate::report::CheckReport;
use crate::request::AclEntry;

/// A violation of the watch guarantees on one connection.
#[derive(Clone, Debug)]
pub(crate) struct WatchViolation {
    property: ConsistencyProperty,
    operations: Vec<OpId>,
    text: String,
}

/// Checks the watch events of all connections and returns the violations.
fn check_all_connections(
    context: &CheckContext<'_>,
    coverage: &mut Coverage,
) -> Vec<WatchViolation> {
    if !context.options.event_zxids {
        coverage.add_exempted(Exemption::EventWithoutZxid, context.history.events.len());
        return Vec::new();
    }
    let all = triggers::collect_log_triggers(context);
    (0..context.streams.len())
        .flat_map(|connection| walk::check_connection_watches(context, &all, connection, coverage))
        .collect()
}

/// Returns the ACLs that determine which clients may receive a watch event. The transaction at
/// `index` may trigger the event several times, so one ACL is returned per occurrence.
pub(crate) fn event_acls(
    context: &CheckContext<'_>,
    index: usize,
    kind: EventKind,
    path: &str,
) -> impl Iterator<Item = Arc<[AclEntry]>> {
    let fired = triggers::collect_txn_triggers(context, index, context.txns[index]).into_iter();
    let matching = fired.filter(move |trigger| trigger.kind == kind && &*trigger.path == path);
    matching.map(|trigger| trigger.acl)
}

/// Adds the watch violations of `property` to the report.
pub(crate) fn report_violations(
    context: &CheckContext<'_>,
    property: ConsistencyProperty,
    report: &mut CheckReport,
) {
    let found = context
        .watches
        .get_or_init(|| check_all_connections(context, &mut report.coverage));
    for finding in found.iter().filter(|found| found.property == property) {
        report.add_violation(property, &finding.operations, finding.text.clone());
    }
}
