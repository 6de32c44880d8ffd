//! Checks the decisions of `ConnectionFlow` against the state of the connection.
//!
//! - C1: a connection does not sleep while it could make progress, so no wake-up is lost.
//! - C2: no read is served for a client whose unsent responses fill its window, or that has any
//!   while the output is at its ceiling.
//! - C3: no output is sent while the lease withholds it.
//! - C4: no request runs while the connection is paused, except the pings of a moving session.
//! - C6: waiting input and the connect response renew the session, so that P23 does not hold only by
//!   disconnecting.
//! - C7: a connection renews its session only shortly after activity of the client.
//! - C15: input is held at most once between two receives, and never while the connection has other work.

use ox_proto::{OpCode, SessionId};
use ox_replica::{ConnectionAction, ConnectionDriver as _, PauseReason};

use super::state::SharedState;
use super::task::TaskContext;
use crate::paths::CodePath;

/// Checks an action before it is performed.
pub(super) fn check_action(
    cx: &mut TaskContext<'_>,
    state: &SharedState,
    action: &ConnectionAction,
) {
    let violation = match action {
        ConnectionAction::ServeReads { .. }
            if state.outbox.response_bytes() >= cx.limits.window_bytes =>
        {
            "C2: serves reads beyond its window"
        }
        ConnectionAction::ServeReads { .. }
            if state.outbox.response_bytes() > 0 && !cx.memory.is_below_ceiling() =>
        {
            "C2: adds to unsent responses at the ceiling"
        }
        ConnectionAction::Send if state.withholds_output() && 0 < state.unsent_bytes() => {
            "C3: sends output without a lease"
        }
        ConnectionAction::ServeReads { .. }
            if state.pause_reason == Some(PauseReason::Move)
                && state
                    .protocol
                    .next_request()
                    .is_some_and(|request| request.op == OpCode::Ping) =>
        {
            return cx.count(CodePath::Move);
        }
        ConnectionAction::ServeReads { .. }
        | ConnectionAction::Submit(_)
        | ConnectionAction::EstimateAndSubmit
            if state.pause_reason.is_some() =>
        {
            "C4: overtakes an earlier connection"
        }
        ConnectionAction::HoldInput
            if !state.ledger.has_received
                || state.protocol.has_queued_requests()
                || state.ledger.deferred_bytes > 0 =>
        {
            "C15: holds its input although it has work"
        }
        _ => return,
    };
    report(cx, state, violation);
}

/// Checks a connection that sleeps until the next activity.
pub(super) fn check_sleep(cx: &mut TaskContext<'_>, state: &mut SharedState, for_input: bool) {
    if state.is_writing() {
        return;
    }
    let has_requests = state.protocol.has_queued_requests();
    if state.unsent_bytes() > 0 {
        report(cx, state, "C1: sleeps with unsent output");
    } else if state.ledger.awaited_memory.is_some() {
        // `check_waiters` compares this wait with the account.
    } else if let Some(reason) = state.pause_reason {
        let has_ping = state
            .protocol
            .queued_requests_after(0)
            .any(|request| request.op == OpCode::Ping);
        if reason == PauseReason::Move && has_ping && !cx.database.blocks_reads() {
            report(cx, state, "C1: sleeps with a ping of a moving session");
        }
    } else if state.in_core == 0 && has_requests && !cx.database.blocks_reads() {
        report(cx, state, "C1: sleeps with requests that can run");
    } else if state.in_core == 0 && !has_requests && !for_input {
        report(cx, state, "C1: is idle but does not read");
    }
}

/// Checks a connection whose task must wait.
pub(super) fn check_waiting_input(cx: &mut TaskContext<'_>, state: &mut SharedState) {
    let is_unread = state.unread_bytes() >= cx.limits.free_input_bytes;
    cx.env
        .sessions
        .on_wait(cx.env.now, state.socket.conn, state.is_writing(), is_unread);
    let limit = i64::from(state.timeout_ms) * 1000 / 8;
    if state.socket.unread_bytes() == 0 && !state.protocol.has_queued_requests() {
        // A partial packet need not count.
        state.uncounted_since = None;
    } else if state
        .uncounted_since
        .is_some_and(|since| limit < cx.env.now - since)
    {
        report(cx, state, "C6: waiting input has not renewed the session");
    }
}

/// Checks a renewal. The pauses of a full-size run can delay it.
pub(super) fn check_renewal(cx: &mut TaskContext<'_>, state: &SharedState, session: SessionId) {
    let earliest = cx.env.now - i64::from(state.timeout_ms) * 1000 / 8;
    if cx.env.invariants.is_strict() && cx.env.sessions.last_activity(session) < Some(earliest) {
        report(cx, state, "C7: renews the session of a silent client");
    }
}

pub(super) fn report(cx: &mut TaskContext<'_>, state: &SharedState, violation: &str) {
    let (client, server) = (state.client.0, cx.process.node_index);
    cx.env.invariants.record_failure(format!(
        "{violation} (connection {client} of server {server})"
    ));
}
