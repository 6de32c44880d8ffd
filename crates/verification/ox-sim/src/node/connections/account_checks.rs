//! Checks that a server's accounts equal the memory that its connections hold (C8), and that no
//! connection sleeps in the queue of an account that has room (C1).

use std::collections::BTreeSet;

use ox_replica::{AccountKind, AccountUsage};

use super::ClientConnections;
use super::state::SharedState;
use super::stepped_read::{RESERVED_BYTES, SteppedRead};
use super::task::Task;
use crate::env::SimEnv;

impl ClientConnections {
    pub(super) fn check_accounts(&self, env: &mut SimEnv) {
        let server = self.process.node_index;
        for (check, result) in [
            ("C8", self.compare_accounts()),
            ("C1", self.check_waiters()),
        ] {
            if let Err(violation) = result {
                env.invariants
                    .record_failure(format!("{check}: {violation} (server {server})"));
            }
        }
    }

    /// Call this after all wake-ups have been handled.
    fn check_waiters(&self) -> Result<(), String> {
        let accounts = &self.memory.accounts;
        let (usage, limits) = (accounts.usage(), accounts.account_limits());
        let drivers = || {
            self.open_connections()
                .filter_map(|connection| match &connection.task {
                    Task::Serving(driver) => Some(driver),
                    _ => None,
                })
        };
        let only_waiters_hold_input = drivers().all(|driver| {
            let flow = driver.flow();
            flow.usage().input == 0 || flow.awaited_account() == Some(AccountKind::Input)
        });
        for (kind, has_room) in [
            (AccountKind::Output, usage.output < limits.output),
            (
                AccountKind::Deferred,
                usage.deferred - accounts.separate_deferred_bytes() < limits.deferred,
            ),
            (AccountKind::Input, only_waiters_hold_input),
            (
                AccountKind::LargeReads,
                usage.large_reads < limits.large_reads,
            ),
        ] {
            let waiters =
                || drivers().filter(|driver| driver.flow().awaited_account() == Some(kind));
            if has_room && waiters().count() > 0 && waiters().all(|driver| driver.is_asleep()) {
                return Err(format!(
                    "all waiters sleep although {kind:?} has room: {usage:?}"
                ));
            }
        }
        Ok(())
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
                held.deferred += own.deferred;
                held.input += own.input;
                if driver
                    .stepped_read()
                    .is_some_and(SteppedRead::has_reservation)
                {
                    held.large_reads += RESERVED_BYTES;
                }
                held.awaited_input += own.awaited_input;
            }
        }
        for block in allocations {
            match block.kind {
                AccountKind::LargeReads => held.large_reads += block.bytes,
                _ => held.output += block.bytes,
            }
        }
        // A buffer counts as events if they filled most of it, which its unsent part no longer shows.
        held.events = usage.events.min(held.output);
        if usage == held {
            Ok(())
        } else {
            Err(format!("{usage:?} is charged for {held:?}"))
        }
    }

    /// Compares a connection's `own` charges with the requests that it has received.
    fn compare_requests(&self, state: &SharedState, own: AccountUsage) -> Result<(), String> {
        let (least, most) = state.ledger.request_charge();
        let max_window = usize::from(state.ledger.may_have_window) * self.limits.window_bytes;
        for (name, bytes, expected) in [
            ("requests", own.deferred + own.input, least..=most),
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
