//! Checks the decisions of `ConnectionFlow` against the state of the connection.
//!
//! - C1: a connection does not sleep while it could make progress, so no wake-up is lost.
//! - C2: no read is served for a client whose output has reached the limit.
//! - C3: no output is sent while the lease withholds it.
//! - C4: no request runs while an earlier connection of its session has requests in flight.

use ox_replica::{ConnectionAction, ConnectionDriver as _};

use super::state::SharedState;
use super::task::TaskContext;

/// The times of a client's activity, in virtual microseconds.
#[derive(Clone, Copy, Default)]
pub(super) struct ActivityLog {
    pub(super) last: Option<i64>,
    longest_silence: i64,
}

impl ActivityLog {
    pub(super) fn record(&mut self, now: i64) {
        let silence = now - self.last.replace(now).unwrap_or(now);
        self.longest_silence = self.longest_silence.max(silence);
    }

    /// Returns whether the client was never silent for half of its timeout.
    pub(super) fn is_steady(mut self, now: i64, timeout_ms: i32) -> bool {
        self.record(now);
        self.longest_silence < i64::from(timeout_ms) * 1000 / 2
    }
}

/// Checks an action before it is performed.
pub(super) fn check_action(
    cx: &mut TaskContext<'_>,
    state: &SharedState,
    action: &ConnectionAction,
) {
    let violation = match action {
        ConnectionAction::ServeReads { .. } if cx.limits.output_bytes <= state.unsent_bytes() => {
            "C2: serves reads above its output limit"
        }
        ConnectionAction::Send if state.withholds_output() && 0 < state.unsent_bytes() => {
            "C3: sends output without a lease"
        }
        ConnectionAction::ServeReads { .. } | ConnectionAction::Submit(_)
            if state.awaits_predecessor =>
        {
            "C4: overtakes an earlier connection"
        }
        _ => return,
    };
    report(cx, state, violation);
}

/// Checks a connection that sleeps until the next activity, and is not waiting for memory.
pub(super) fn check_sleep(cx: &mut TaskContext<'_>, state: &SharedState, for_input: bool) {
    if state.is_writing() {
        return;
    }
    let has_requests = state.protocol.has_queued_requests();
    if !state.queue.is_empty() {
        report(cx, state, "C1: sleeps with unsent output");
    } else if state.in_core == 0 && has_requests && !cx.database.blocks_reads() {
        report(cx, state, "C1: sleeps with requests that can run");
    } else if state.in_core == 0 && !has_requests && !for_input {
        report(cx, state, "C1: is idle but does not read");
    }
}

pub(super) fn report(cx: &mut TaskContext<'_>, state: &SharedState, violation: &str) {
    let (client, server) = (state.client.0, cx.process.node_index);
    cx.env.invariants.record_failure(format!(
        "{violation} (connection {client} of server {server})"
    ));
}
