//! P11: a session expires once the leader has seen no activity from it for its timeout, and no
//! earlier. The session of a dead client does expire, and an ended session gets no more responses.
//!
//! Source: client-protocol.md 11.1.

use std::collections::BTreeMap;

use crate::context::CheckContext;
use crate::coverage::Exemption;
use crate::history::{Connection, Timestamp};
use crate::property::ConsistencyProperty;
use crate::report::CheckReport;
use crate::request::{Request, RequestOutcome};
use crate::txn::{Txn, TxnChange};

pub(crate) fn check_session_expiry(context: &CheckContext<'_>, report: &mut CheckReport) {
    let mut ends: BTreeMap<i64, &Txn> = BTreeMap::new();
    for txn in &context.txns {
        if matches!(txn.change, TxnChange::CloseSession { .. }) {
            ends.entry(txn.session).or_insert(txn);
        }
    }
    check_responses_after_close(context, &ends, report);
    let mut sessions: BTreeMap<i64, Vec<&Connection>> = BTreeMap::new();
    for connection in &context.history.connections {
        sessions
            .entry(connection.session)
            .or_default()
            .push(connection);
    }
    for (session, connections) in &sessions {
        let end = ends.get(session).copied();
        // A session that its client has closed says nothing about expiry.
        if end.is_some_and(|end| context.find_write_for_txn(end).is_none()) {
            report.count_decided(ConsistencyProperty::SessionExpiry);
        }
        if let Some(text) = check_early_expiry(context, *session, connections, end, report) {
            report.add_violation(ConsistencyProperty::SessionExpiry, &[], text);
        }
        if let Some(text) = check_late_expiry(context, *session, connections, end) {
            report.add_violation(ConsistencyProperty::SessionExpiry, &[], text);
        }
    }
}

/// Checks that a server does not serve a session's requests after it has applied that session's
/// closeSession transaction.
fn check_responses_after_close(
    context: &CheckContext<'_>,
    close_txns: &BTreeMap<i64, &Txn>,
    report: &mut CheckReport,
) {
    for (id, operation) in &context.replies {
        let Some(end) = close_txns.get(&operation.session) else {
            continue;
        };
        let closes = operation.request == Request::CloseSession && operation.zxid == end.zxid;
        let is_served = matches!(operation.outcome, RequestOutcome::Ok(_));
        if end.zxid <= operation.zxid && is_served && !closes {
            let (session, zxid) = (operation.session, operation.zxid);
            let text = format!(
                "session {session:#x} was closed at {:#x} but got a response at {zxid:#x}",
                end.zxid
            );
            report.add_violation(ConsistencyProperty::SessionExpiry, &[*id], text);
        }
    }
}

fn check_early_expiry(
    context: &CheckContext<'_>,
    session: i64,
    connections: &[&Connection],
    close_txn: Option<&Txn>,
    report: &mut CheckReport,
) -> Option<String> {
    let close_txn =
        close_txn.filter(|close_txn| context.find_write_for_txn(close_txn).is_none())?;
    let (at, heard) = (
        close_txn.at?,
        *context.history.session_active.get(&session)?,
    );
    // The timeout is renegotiated on each connection.
    let timeout = connections
        .iter()
        .map(|connection| connection.timeout)
        .min()?;
    let idle = at - heard;
    let is_early = idle + context.options.session_tolerance < timeout;
    if idle < timeout && !is_early {
        report.count_exempted(Exemption::ExpiryWithinTolerance);
    }
    is_early.then(|| {
        format!(
            "session {session:#x} with timeout {timeout} expired after being idle for only \
             {idle}"
        )
    })
}

fn check_late_expiry(
    context: &CheckContext<'_>,
    session: i64,
    connections: &[&Connection],
    close_txn: Option<&Txn>,
) -> Option<String> {
    let bound = context.options.session_bound?;
    // An open connection means that the client is alive.
    let closed: Option<Vec<Timestamp>> = connections.iter().map(|one| one.closed).collect();
    let died = closed?.into_iter().max()?;
    let died = died.max(
        context
            .history
            .session_active
            .get(&session)
            .copied()
            .unwrap_or(died),
    );
    let timeout = connections
        .iter()
        .map(|connection| connection.timeout)
        .max()?;
    let unstable = context.history.unstable.iter();
    let without_leader: Timestamp = unstable
        .map(|(from, until)| (until - died.max(*from)).max(0))
        .sum();
    // A new leader restarts all session timeouts.
    let deadline = died + 2 * timeout + bound + without_leader;
    let ended = match close_txn {
        Some(close_txn) => close_txn.at?,
        None => context.history.ended?,
    };
    (deadline < ended).then(|| {
        let what = if close_txn.is_some() {
            "was closed"
        } else {
            "is open"
        };
        format!("session {session:#x} {what} at {ended}, but its client died at {died}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{HistoryBuilder, exists_request};

    /// Builds a history in which a client is last active at time 10 and then disconnects. The
    /// session timeout is 10000 time units. If `expiry_time` is set, the session expires at that
    /// time.
    fn build_expiry_history(expiry_time: Option<i64>) -> HistoryBuilder {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        builder.history.record_session_activity(1, 10);
        builder.history.record_disconnection(a, 10);
        if let Some(at) = expiry_time {
            builder.advance_clock(at - 1);
            builder.commit_txn(1, 0, TxnChange::CloseSession { paths: None });
        }
        builder.history.record_end(60_000);
        builder.options.session_bound = Some(5_000);
        builder
    }

    #[test]
    fn session_expires_after_its_timeout() {
        build_expiry_history(Some(10_010)).assert_valid();
        build_expiry_history(Some(25_010)).assert_valid();
    }

    #[test]
    fn only_expiries_count_as_decided() {
        let mut builder = build_expiry_history(Some(10_010));
        let other = builder.connect(2);
        builder.write(other, Request::CloseSession);
        let coverage = builder.run_checks().coverage;
        assert_eq!(coverage.decided(ConsistencyProperty::SessionExpiry), 1);
    }

    #[test]
    fn early_expiry_is_detected() {
        let mut early = build_expiry_history(Some(10_009));
        early.assert_violates(ConsistencyProperty::SessionExpiry);
        early.options.session_tolerance = 1;
        early.assert_exempted(Exemption::ExpiryWithinTolerance, 1);
    }

    #[test]
    fn late_expiry_is_detected() {
        let mut late = build_expiry_history(Some(25_011));
        late.assert_violates(ConsistencyProperty::SessionExpiry);
        late.history.record_leader_change(5, 11);
        late.assert_valid();
    }

    #[test]
    fn response_after_expiry_is_detected() {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        builder.read(a, exists_request("/"));
        builder.write(a, Request::CloseSession);
        builder.assert_valid();
        builder.read(a, exists_request("/"));
        builder.assert_violates(ConsistencyProperty::SessionExpiry);
    }

    #[test]
    fn missing_expiry_is_detected() {
        build_expiry_history(None).assert_violates(ConsistencyProperty::SessionExpiry);
        let mut alive = build_expiry_history(None);
        alive.connect(1);
        alive.assert_valid();
    }
}
