//! Evicts clients as the server does, and checks the cause of each eviction (C9).
//!
//! Nobody is evicted for output below the ceiling, for stalling while it reads, for events that it does
//! not have, for an upload whose account has room, or for pings that can arrive.

use ox_replica::{AccountKind, Eviction, EvictionReason, Evictor, Holding, OutputHolders};
use ox_session::ClientId;

use super::state::SharedState;
use super::{ClientConnections, slot_for_client};
use crate::env::SimEnv;
use crate::paths::CodePath;

/// The connections, as the [`Evictor`] sees them.
struct Holders<'a> {
    connections: &'a mut ClientConnections,
    env: &'a mut SimEnv,
    is_overflow: bool,
}

impl OutputHolders for Holders<'_> {
    type Connection = ClientId;

    fn holdings(&mut self) -> Vec<(ClientId, Holding)> {
        let states = self
            .connections
            .open_connections()
            .map(|connection| &connection.state);
        states
            .filter_map(|state| Some((state.client, state.outbox.holding()?)))
            .collect()
    }

    fn evict(&mut self, client: ClientId, eviction: Eviction) {
        let path = if self.is_overflow {
            CodePath::EventOverflow
        } else {
            path_for(eviction)
        };
        self.env
            .count_path(self.connections.process.node_index, path);
        self.connections.check_eviction(self.env, client, eviction);
        self.connections.reset(client);
    }
}

fn path_for(eviction: Eviction) -> CodePath {
    match eviction.reason {
        EvictionReason::StalledReader => CodePath::StalledReader,
        EvictionReason::SlowWatcher => CodePath::SlowWatcher,
        EvictionReason::GrownResponse => CodePath::GrownResponse,
        EvictionReason::StalledUpload => CodePath::StalledUpload,
        EvictionReason::Starved => CodePath::Starved,
        EvictionReason::Unread => CodePath::Unread,
    }
}

impl ClientConnections {
    /// Evicts as the server's core task and memory monitor do, and wakes the connections for which there
    /// may be room.
    pub(super) fn poll_memory(&mut self, env: &mut SimEnv) {
        self.memory.observe(env, self.process);
        let now_ms = self.clock.read_at(env.now).monotonic_ms;
        let accounts = self.accounts();
        let mut evictor = std::mem::take(&mut self.memory.evictor);
        let mut holders = Holders {
            connections: self,
            env,
            is_overflow: true,
        };
        Evictor::relieve_overflow(&accounts, &mut holders);
        holders.is_overflow = false;
        evictor.poll(&accounts, now_ms, &mut holders);
        self.memory.evictor = evictor;
        for client in self.memory.take_woken() {
            self.wake(client);
        }
    }

    /// Evicts the clients for whose responses the core has had no room in one turn. Between two leaders, the
    /// core `holds_output`, which uses up that room without appearing in the account.
    pub(crate) fn on_responses_too_large(
        &mut self,
        env: &mut SimEnv,
        responses: &[(ClientId, usize)],
        holds_output: bool,
    ) {
        for &(client, bytes) in responses {
            self.memory.observe(env, self.process);
            env.count_path(self.process.node_index, CodePath::GrownResponse);
            if !holds_output {
                let reason = EvictionReason::GrownResponse;
                self.check_eviction(env, client, Eviction { reason, bytes });
            }
        }
        // The core has decided on all of them before any of their output is released.
        for &(client, _) in responses {
            self.reset(client);
        }
    }

    fn reset(&mut self, client: ClientId) {
        if let Some(state) = self.wake(client) {
            state.discard_and_reset();
        }
    }

    /// Counts and checks an eviction that a connection's task has decided.
    pub(super) fn on_eviction(&self, env: &mut SimEnv, client: ClientId, eviction: Eviction) {
        let path = match path_for(eviction) {
            CodePath::StalledReader => CodePath::StalledHolder,
            path => path,
        };
        env.count_path(self.process.node_index, path);
        self.check_eviction(env, client, eviction);
    }

    fn check_eviction(&self, env: &mut SimEnv, client: ClientId, eviction: Eviction) {
        if let Some(Some(connection)) = self.connections.get(slot_for_client(client))
            && let Some(violation) = self.find_missing_cause(env.now, &connection.state, eviction)
        {
            let (client, server) = (client.0, self.process.node_index);
            env.invariants.record_failure(format!(
                "C9: {violation} (connection {client} of server {server}: {eviction})"
            ));
        }
    }

    fn find_missing_cause(
        &self,
        now: i64,
        state: &SharedState,
        eviction: Eviction,
    ) -> Option<&'static str> {
        // The fraction allows for clock drift and for whole milliseconds.
        let stall_time = self.limits.stall_timeout_ms * 1000 * 19 / 20;
        let is_full = self.memory.full_at == Some(now);
        let would_be_full =
            self.memory.accounts.usage().output + eviction.bytes >= self.memory.limits.output;
        let is_awaited = |kind| {
            let mut connections = self.open_connections();
            connections.any(|other| other.state.ledger.awaited_memory == Some(kind))
        };
        let delays_requests =
            is_awaited(AccountKind::Deferred) || is_awaited(AccountKind::LargeReads);
        let accounts = &self.memory.accounts;
        let has_input_room = accounts.usage().input < accounts.account_limits().input;
        match eviction.reason {
            EvictionReason::StalledReader if !is_full && !delays_requests => {
                Some("evicts a reader that delays nobody")
            }
            EvictionReason::SlowWatcher if !is_full => Some("evicts below the ceiling"),
            EvictionReason::GrownResponse if !is_full && !would_be_full => {
                Some("evicts below the ceiling")
            }
            EvictionReason::StalledReader if now - state.ledger.progressed_at < stall_time => {
                Some("evicts a client that reads")
            }
            EvictionReason::SlowWatcher
                if state.unsent_bytes() == state.outbox.response_bytes() =>
            {
                Some("evicts a client without unsent events")
            }
            EvictionReason::StalledUpload if !is_awaited(AccountKind::Input) && has_input_room => {
                Some("evicts an upload although its account has room")
            }
            EvictionReason::Starved | EvictionReason::Unread
                if state.socket.unread_bytes() < self.limits.free_input_bytes =>
            {
                Some("evicts a client whose pings can arrive")
            }
            EvictionReason::Starved if state.ledger.awaited_memory.is_none() => {
                Some("evicts a client that does not wait for memory")
            }
            _ => None,
        }
    }
}
