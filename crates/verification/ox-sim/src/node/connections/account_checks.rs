//! Checks that a server's accounts equal the memory that its connections hold (C8).

use std::collections::BTreeSet;

use ox_replica::AccountUsage;

use super::ClientConnections;
use super::state::SharedState;
use super::task::Task;
use crate::env::SimEnv;

impl ClientConnections {
    pub(super) fn check_accounts(&self, env: &mut SimEnv) {
        if let Err(violation) = self.compare_accounts() {
            let server = self.process.node_index;
            env.invariants
                .record_failure(format!("C8: {violation} (server {server})"));
        }
    }

    fn compare_accounts(&self) -> Result<(), String> {
        let usage = self.memory.usage_by_clients();
        let mut held = AccountUsage::default();
        let mut allocations = BTreeSet::new();
        for connection in self.open_connections() {
            let state = &connection.state;
            allocations.extend(state.outbox.allocations());
            if let Task::Serving(driver) = &connection.task {
                let own = driver.flow().usage();
                self.compare_requests(state, own)?;
                held.windows += own.windows;
                held.input += own.input;
                held.awaited_input += own.awaited_input;
            }
        }
        let buffers: usize = allocations.iter().map(|block| block.bytes).sum();
        held.output += buffers;
        // A buffer counts as events if they filled most of it, which its unsent part no longer shows.
        held.events = usage.events.min(buffers);
        if usage == held {
            Ok(())
        } else {
            Err(format!("{usage:?} is charged for {held:?}"))
        }
    }

    /// Compares a connection's `own` charges with the requests that it has received.
    fn compare_requests(&self, state: &SharedState, own: AccountUsage) -> Result<(), String> {
        let (least, most) = state.ledger.request_charge(self.limits.small_message_bytes);
        let max_window = usize::from(state.ledger.may_have_window) * self.limits.window_bytes;
        for (name, bytes, expected) in [
            ("requests", own.output + own.input, least..=most),
            ("window", own.windows, 0..=max_window),
            ("awaited input", own.awaited_input, 0..=missing_bytes(state)),
        ] {
            if !expected.contains(&bytes) {
                let client = state.client.0;
                return Err(format!(
                    "{bytes} bytes are charged for the {name} of connection {client}, instead of \
                     {expected:?}"
                ));
            }
        }
        Ok(())
    }
}

/// Returns how much of the incomplete packet has yet to be decoded.
fn missing_bytes(state: &SharedState) -> usize {
    let partial = state.protocol.partial_packet();
    let length = partial
        .first_chunk()
        .and_then(|&prefix| usize::try_from(u32::from_be_bytes(prefix)).ok());
    length.map_or(0, |length| (4 + length).saturating_sub(partial.len()))
}
