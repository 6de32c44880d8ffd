//! Checks a server's accounts against the buffers of its connections (C8).
//!
//! The accounts include allocation overhead that the outboxes do not reveal, so each is checked against
//! two bounds. Both bounds are 0 if the connections are idle or gone.

use std::collections::BTreeMap;

use super::ClientConnections;
use super::state::SharedState;
use super::task::Task;
use crate::env::SimEnv;

/// The most that an unsent part of an outbox costs besides its bytes: its owner and its queue entries.
const PART_OVERHEAD_BYTES: usize = 256;

/// The most that the queue and the tail of an outbox with a backlog keep in reserve.
const BACKLOG_OVERHEAD_BYTES: usize = 2048;

/// The most that the queue of an outbox keeps for each byte that has been sent from it.
const RETAINED_PER_SENT_BYTE: usize = 16;

impl ClientConnections {
    pub(super) fn check_accounts(&self, env: &mut SimEnv) {
        if let Err(violation) = self.compare_accounts() {
            let (server, usage) = (self.process.node_index, self.memory.usage_by_clients());
            env.invariants
                .record_failure(format!("C8: {violation} (server {server} has {usage:?})"));
        }
    }

    fn compare_accounts(&self) -> Result<(), String> {
        let usage = self.memory.usage_by_clients();
        let states = || self.open_connections().map(|connection| &connection.state);
        let charges =
            || states().map(|state| state.ledger.request_charge(self.limits.small_message_bytes));
        let min_requests: usize = charges().map(|(least, _)| least).sum();
        let max_requests: usize = charges().map(|(_, most)| most).sum();
        let unsent = distinct_backlog_bytes(states());
        let max_backlogs: usize = states().map(max_backlog_charge).sum();
        let windows = states()
            .filter(|state| state.ledger.may_have_window)
            .count();
        let serving = self
            .open_connections()
            .filter(|connection| matches!(connection.task, Task::Serving(_)));
        let missing = serving
            .map(|connection| missing_bytes(&connection.state))
            .sum();
        let total = usage.output + usage.input;
        for (name, bytes, least, most) in [
            ("output", usage.output, unsent, max_backlogs + max_requests),
            ("input", usage.input, 0, max_requests),
            (
                "total",
                total,
                unsent + min_requests,
                max_backlogs + max_requests,
            ),
            ("events", usage.events, 0, usage.output.min(max_backlogs)),
            (
                "windows",
                usage.windows,
                0,
                windows * self.limits.window_bytes,
            ),
            ("awaited input", usage.awaited_input, 0, missing),
        ] {
            if !(least..=most).contains(&bytes) {
                return Err(format!(
                    "{bytes} bytes are charged as {name}, instead of {least} to {most}"
                ));
            }
        }
        Ok(())
    }
}

/// Returns the size of the unsent output before the tails, in which a shared buffer counts once.
fn distinct_backlog_bytes<'a>(states: impl Iterator<Item = &'a SharedState>) -> usize {
    let mut lengths = BTreeMap::new();
    for state in states {
        let backlog_parts = state.outbox.parts().count() - 1;
        for part in state.outbox.parts().take(backlog_parts) {
            let length = lengths.entry(part.as_ptr_range().end).or_insert(0);
            *length = part.len().max(*length);
        }
    }
    lengths.values().sum()
}

fn max_backlog_charge(state: &SharedState) -> usize {
    if state.outbox.holding().is_none() {
        return 0;
    }
    // A buffer that has grown by doubling is at least half full.
    let parts = state
        .outbox
        .parts()
        .map(|part| 2 * part.len() + PART_OVERHEAD_BYTES);
    BACKLOG_OVERHEAD_BYTES
        + RETAINED_PER_SENT_BYTE * state.ledger.sent_from_backlog
        + parts.sum::<usize>()
}

/// Returns how much of the incomplete packet has yet to be decoded.
fn missing_bytes(state: &SharedState) -> usize {
    let partial = state.protocol.partial_packet();
    let length = partial
        .first_chunk()
        .and_then(|&prefix| usize::try_from(u32::from_be_bytes(prefix)).ok());
    length.map_or(0, |length| (4 + length).saturating_sub(partial.len()))
}
