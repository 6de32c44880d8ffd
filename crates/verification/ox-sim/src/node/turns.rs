//! Schedules the core's turns as `pipeline/core_task.rs` of oxkeeper-server does. A turn waits for
//! large reads, can be interrupted between two steps, and takes only disk results during a restore.
//! Meanwhile no lease may stay overdue (C5).

use std::collections::VecDeque;

use ox_proto::{PacketType, SessionId};
use ox_replica::{AdmittedRequests, CoreInput};
use ox_zab::PeerInput;

use super::connections::admission_limits;
use super::process::ServerProcess;
use crate::env::SimEnv;
use crate::paths::CodePath;

/// The chance that a step ends its slice of the turn, in percent.
const YIELD_PERCENT: usize = 50;

struct Turn {
    inputs: VecDeque<CoreInput>,
    started_at: i64,
    /// When the next slice runs, or `None` before the first.
    resume_at: Option<i64>,
}

/// The core's current turn, and the inputs of the next.
#[derive(Default)]
pub(super) struct CoreTurns {
    current: Option<Turn>,
    pub(super) has_timer_fired: bool,
    pub(super) disk_results: Vec<CoreInput>,
    pub(super) waiting: Vec<CoreInput>,
    pub(super) is_restoring: bool,
}

impl CoreTurns {
    pub(super) fn is_busy(&self) -> bool {
        self.current.is_some()
    }
}

impl ServerProcess {
    /// Runs one slice of a turn, or enforces the leases while turns must wait. Returns false if
    /// nothing was due.
    pub(super) fn run_core(&mut self, env: &mut SimEnv) -> bool {
        let is_blocked = self.connections.blocks_core();
        if !self.turns.is_busy() {
            self.turns.current = self.next_turn(env);
            if is_blocked && self.turns.is_busy() {
                env.count_path(self.id.node_index, CodePath::CoreAwaitsRead);
            }
        }
        let is_due = |turn: &mut Turn| turn.resume_at.map_or(!is_blocked, |at| at <= env.now);
        if let Some(turn) = self.turns.current.take_if(is_due) {
            self.turns.current = self.run_slice(env, turn);
            return true;
        }
        let now = self.clock.read_at(env.now);
        let due = self.core.poll_lease_timeout();
        if self.enforces_only_leases() && now.monotonic_ms.has_reached(due) {
            self.enforce_leases(env);
            if !now.monotonic_ms.has_reached(self.core.poll_lease_timeout()) {
                return true;
            }
            env.invariants.record_failure(format!(
                "C5: server {} leaves a lease overdue",
                self.id.node_index
            ));
        }
        false
    }

    fn enforce_leases(&mut self, env: &mut SimEnv) {
        self.collect_counters(env);
        self.core
            .enforce_leases(self.clock.read_at(env.now), &mut self.database);
        if self.collect_counters(env) {
            env.count_path(self.id.node_index, CodePath::LeaseEnforced);
        }
    }

    fn enforces_only_leases(&self) -> bool {
        self.turns
            .current
            .as_ref()
            .map_or(self.turns.is_restoring, |turn| turn.resume_at.is_none())
    }

    /// Returns when the core must run next without further input.
    pub(super) fn next_core_time(&self) -> Option<i64> {
        let due = match &self.turns.current {
            _ if self.enforces_only_leases() => self.core.poll_lease_timeout(),
            Some(turn) => return turn.resume_at,
            None => self.core.poll_timeout(),
        };
        due.map(|due| self.clock.virtual_time_at(due))
    }

    fn next_turn(&mut self, env: &mut SimEnv) -> Option<Turn> {
        let now = env.now;
        let (turns, mut inputs) = (&mut self.turns, VecDeque::new());
        if turns.is_restoring {
            inputs.extend(turns.disk_results.drain(..));
            turns.is_restoring = !inputs
                .iter()
                .any(|input| matches!(input, CoreInput::Restored { .. }));
        } else {
            let is_timeout = std::mem::take(&mut turns.has_timer_fired)
                && self
                    .clock
                    .read_at(now)
                    .monotonic_ms
                    .has_reached(self.core.poll_timeout());
            // The leader may request the session activity.
            let has_packets = turns
                .waiting
                .iter()
                .any(|input| matches!(input, CoreInput::Peer(_)));
            if is_timeout || has_packets || self.connections.has_urgent_activity() {
                inputs.extend(self.connections.drain_session_activity());
            }
            if is_timeout {
                inputs.push_back(CoreInput::Timeout {
                    delivered: self.votes.has_empty_send_queue(),
                });
            }
            inputs.extend(turns.disk_results.drain(..).chain(turns.waiting.drain(..)));
            self.take_messages(env, &mut inputs);
        }
        (!inputs.is_empty()).then_some(Turn {
            inputs,
            started_at: now,
            resume_at: None,
        })
    }

    /// Takes as many of the connections' messages as the admission allows.
    fn take_messages(&mut self, env: &mut SimEnv, inputs: &mut VecDeque<CoreInput>) {
        let now = self.clock.read_at(env.now).monotonic_ms;
        let messages = &mut self.connections.messages;
        if messages.is_empty() || !self.admission.accepts_writes(&self.core, || now) {
            return;
        }
        let count = messages.len().min(self.admission.messages_per_turn());
        for (client, admitted) in messages.drain(..count) {
            inputs.push_back(match admitted {
                Some(AdmittedRequests { requests, permit }) => {
                    self.admission.on_requests(permit);
                    CoreInput::Requests { client, requests }
                }
                None => CoreInput::Disconnected { client },
            });
        }
        self.check_admission(env, &admission_limits(&env.setup));
    }

    /// Returns the turn unless it is complete.
    fn run_slice(&mut self, env: &mut SimEnv, mut turn: Turn) -> Option<Turn> {
        // The first slice keeps the time at which the session activity was collected.
        let time = if turn.resume_at.is_some() {
            env.now
        } else {
            turn.started_at
        };
        let now = self.clock.read_at(time);
        self.core.set_output_room(self.connections.output_room());
        loop {
            if self.core.is_input_incomplete() {
                self.core.continue_input(now, &mut self.database);
            } else if let Some(input) = turn.inputs.pop_front() {
                if env.invariants.is_leading(self.id.node_index) {
                    self.record_session_activity(env, time, &input);
                }
                self.core.begin_input(now, input, &mut self.database);
            } else {
                self.core.take_workload();
                return None;
            }
            if self.core.is_input_incomplete() && env.disk.chance_percent(YIELD_PERCENT) {
                break;
            }
        }
        env.count_path(self.id.node_index, CodePath::CoreStep);
        let [now, started] = [env.now, turn.started_at].map(|time| self.clock.read_at(time));
        self.enforce_leases(env);
        self.core
            .send_heartbeats(now, started.monotonic_ms, &mut self.database);
        turn.resume_at = Some(env.sample_resume_time());
        Some(turn)
    }

    /// Records the activity of open sessions that `input` reports to a leader.
    fn record_session_activity(&self, env: &mut SimEnv, now: i64, input: &CoreInput) {
        let (sessions, at) = match input {
            CoreInput::Touched { session, at_ms } => {
                (vec![*session], self.clock.virtual_time_at(*at_ms))
            }
            CoreInput::Peer(PeerInput::Received { packet, .. })
                if matches!(packet.r#type, PacketType::Ping | PacketType::Revalidate) =>
            {
                // Each entry is a session ID and its timeout.
                let entries = packet.data.iter().flat_map(|data| data.as_chunks::<12>().0);
                let ids = entries.filter_map(|entry| entry.first_chunk().copied());
                let sessions = ids.map(|id| SessionId(i64::from_be_bytes(id)));
                (sessions.collect(), now)
            }
            _ => return,
        };
        for session in sessions {
            let tracked = self.core.tracked_sessions().global.unwrap_or_default();
            if tracked.values().any(|open| open.contains(&session)) {
                env.invariants
                    .on_session_activity(self.id.node_index, session, at);
            }
        }
    }
}
