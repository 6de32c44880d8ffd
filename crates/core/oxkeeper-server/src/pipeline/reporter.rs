//! Turns the core's reports into events, adding what only the server knows: addresses and socket errors.

use std::sync::Arc;

use ox_proto::{OpCode, PeerState, ServerId, SessionId};
use ox_replica::{CoreEvent, Eviction, EvictionReason, Refusal, ResponseInfo};
use ox_zab::{DataStateReport, Peer, PeerReport, ReportKind, RoleEnd};
use tracing::Level;

use crate::clients::client::{ClientHandle, CloseCause};
use crate::clients::table::slot_index;
use crate::events::{Event, EventKind, EventRecord, RefusalReason, Trigger};
use crate::pipeline::response_counter::is_success_response;
use crate::quorum::QuorumTransport;

/// What the core task knows about the current role.
#[derive(Clone, Copy)]
pub(super) struct RoleCircumstances<'a> {
    pub(super) quorum: Option<&'a QuorumTransport>,
    /// Why this leader is transferring its leadership, if it was asked to.
    pub(super) transfer: Option<Trigger>,
}

pub(super) struct EventReporter {
    record: Arc<EventRecord>,
    /// The epoch and the leader of the current role, once it is established.
    serving: Option<(u32, ServerId)>,
    /// The current data state and its reason, unless the data is healthy or empty.
    data_state: Option<(&'static str, &'static str)>,
}

impl EventReporter {
    pub(super) fn new(record: Arc<EventRecord>) -> Self {
        Self {
            record,
            serving: None,
            data_state: None,
        }
    }

    #[inline(never)]
    pub(super) fn on_established(
        &self,
        client: &ClientHandle,
        session: SessionId,
        timeout_ms: i32,
        is_new: bool,
    ) {
        let requested_timeout_ms = client.requested_timeout_ms();
        let (kind, message) = if is_new {
            (
                EventKind::SessionStarted {
                    timeout_ms,
                    requested_timeout_ms,
                },
                "session established",
            )
        } else {
            (
                EventKind::SessionResumed {
                    timeout_ms,
                    requested_timeout_ms,
                },
                "session resumed",
            )
        };
        if !client.is_operator() {
            let event = client.new_event(kind, message).with_session(session);
            client.set_unlogged(!self.record.emit_and_report(Level::INFO, event));
        }
    }

    /// Logs a session whose start was suppressed, if `response` reports a change to a znode. `history`
    /// finds the address of a change in that line.
    #[cold]
    pub(super) fn on_response_to_unlogged(
        &self,
        client: &ClientHandle,
        response: &ResponseInfo,
        frame: &[u8],
    ) {
        let is_change =
            response.write && response.op != OpCode::CloseSession && is_success_response(frame);
        if is_change {
            client.set_unlogged(false);
            let kind = EventKind::SessionStarted {
                timeout_ms: client.timeout_ms(),
                requested_timeout_ms: client.requested_timeout_ms(),
            };
            let event = client.new_event(kind, "session established earlier, and now writes");
            self.record.log_writer(&event);
        }
    }

    pub(super) fn on_core_event(
        &mut self,
        event: CoreEvent,
        clients: &[Option<Arc<ClientHandle>>],
        circumstances: RoleCircumstances<'_>,
        now: i64,
    ) {
        let find = |id| clients[slot_index(id)].as_deref();
        match event {
            CoreEvent::Peer(report) => self.on_peer_report(*report, circumstances),
            CoreEvent::Serving {
                mode,
                epoch,
                leader,
            } => {
                self.serving = leader.map(|leader| (epoch, leader));
                let leader = leader.map(|id| id.0);
                let message = format!("serving clients in {mode} mode (epoch {epoch:#x})");
                self.record.emit(
                    Level::INFO,
                    Event::new(EventKind::Serving { epoch, leader }, message),
                );
            }
            CoreEvent::Refused {
                client,
                session,
                reason,
            } => {
                if let Some(client) = find(client) {
                    client.set_close_cause(CloseCause::Reported);
                    let (level, event) = describe_refusal(reason, client, self.is_fenced());
                    self.emit_for(client, level, event.with_session(session));
                }
            }
            CoreEvent::ResponseTooLarge { client, bytes } => {
                if let Some(client) = find(client) {
                    let reason = EvictionReason::GrownResponse;
                    client.evict(Eviction { reason, bytes });
                }
            }
            CoreEvent::Detached(client, reason) => {
                if let Some(client) = find(client) {
                    client.set_close_cause(CloseCause::Detached(reason));
                }
            }
            CoreEvent::RequestFailed(client, failure) => {
                if let Some(client) = find(client) {
                    client.with_requests(|record| record.on_failure(&failure, now));
                }
            }
            // These have their own rate limits, in `MultiReadLog`.
            CoreEvent::MultiReadRejected { .. } => {}
            CoreEvent::SessionClosed { session, client } => {
                self.on_session_closed(session, client.and_then(find))
            }
            CoreEvent::SessionExpired {
                session,
                timeout_ms,
            } => {
                let event = Event::new(EventKind::SessionExpired { timeout_ms }, "session expired");
                let event = self.record.with_last_client(event.with_session(session));
                // The leader has logged the expiry, and an open connection logs its own close.
                match event.client {
                    Some(_) => self.record.emit(Level::INFO, event),
                    None => self.record.store(event),
                }
            }
        }
    }

    /// Records a change of the data state. The recovery has logged it.
    #[inline]
    pub(super) fn on_data_state(&mut self, report: DataStateReport) {
        let DataStateReport { state, reason, .. } = report;
        let current = (!matches!(state, "healthy" | "empty")).then_some((state, reason));
        if std::mem::replace(&mut self.data_state, current) != current {
            let message = match current {
                Some(_) => format!("data is {state} ({reason})"),
                None => format!("data is {state}"),
            };
            self.record.store(Event::new(EventKind::DataState, message));
        }
    }

    /// Records the members that are missing from `current`, unless this server has left its role.
    #[cold]
    pub(super) fn on_learners_changed(
        &self,
        peer: &Peer,
        previous: &[(ServerId, bool)],
        current: &[(ServerId, bool)],
    ) {
        if peer.state() == PeerState::Looking {
            return;
        }
        let config = peer.config();
        for &(id, votes) in previous {
            // Backups, shadows and removed servers are not members.
            if !config.members.contains_key(&id) || current.iter().any(|(other, _)| *other == id) {
                continue;
            }
            let message = if votes {
                let left = 1 + current.iter().filter(|(_, votes)| *votes).count();
                let voters = config.voters().count();
                format!(
                    "lost follower {}; voters left, including the leader: {left} of {voters}",
                    id.0
                )
            } else {
                format!("lost observer {}", id.0)
            };
            self.record
                .store(Event::new(EventKind::LearnerLost { peer: id.0 }, message));
        }
    }

    fn is_fenced(&self) -> bool {
        matches!(self.data_state, Some(("fenced", _)))
    }

    fn emit_for(&self, client: &ClientHandle, level: Level, event: Event) {
        if !client.is_operator() {
            self.record.emit(level, event);
        }
    }

    fn on_session_closed(&self, session: SessionId, requester: Option<&ClientHandle>) {
        let Some(client) = requester else {
            let event = Event::new(EventKind::SessionClosed, "session closed on request");
            return self.record.store(event.with_session(session));
        };
        client.set_close_cause(CloseCause::Reported);
        let event = if client.is_operator() {
            let event = Event::new(EventKind::SessionKilled, "session killed by an operator");
            self.record.with_last_client(event.with_session(session))
        } else {
            client.new_event(EventKind::SessionClosed, "session closed by its client")
        };
        self.record.emit(Level::INFO, event);
    }

    fn on_peer_report(&mut self, mut report: PeerReport, circumstances: RoleCircumstances<'_>) {
        let kind = match report.kind {
            ReportKind::RoleEnded(end) => {
                return self.on_role_ended(end, report.message, circumstances);
            }
            ReportKind::Stalled(duration_ms) => EventKind::Paused { duration_ms },
            ReportKind::Synchronizing(peer) => EventKind::Synchronization { peer: peer.0 },
            ReportKind::SynchronizingLearner(peer, link) => {
                let quorum = circumstances.quorum;
                if let Some(address) = quorum.and_then(|quorum| quorum.learner_address(link)) {
                    report.message += &format!("; server {} connected from {address}", peer.0);
                }
                EventKind::Synchronization { peer: peer.0 }
            }
            ReportKind::Reconfigured => EventKind::Reconfiguration,
        };
        self.record.store(Event::new(kind, report.message));
    }

    fn on_role_ended(
        &mut self,
        end: RoleEnd,
        mut reason: String,
        circumstances: RoleCircumstances<'_>,
    ) {
        // A failed attempt to join a leader continues the same election.
        let Some((epoch, ServerId(leader))) = self.serving.take() else {
            return;
        };
        let link_failure = circumstances
            .quorum
            .and_then(QuorumTransport::upstream_failure);
        let trigger = match (end, link_failure) {
            (RoleEnd::LinkLost { expects_handover }, Some(failure)) => {
                reason = format!("lost the leader: {}", failure.reason);
                match (failure.is_timeout, expects_handover) {
                    (true, _) => Trigger::LeaderTimedOut,
                    (false, true) => Trigger::LeaderAborted,
                    (false, false) => Trigger::LeaderDisconnected,
                }
            }
            (RoleEnd::Handover, _) if circumstances.transfer == Some(Trigger::PreferredLeader) => {
                reason += " to the preferred leader";
                Trigger::PreferredLeader
            }
            (RoleEnd::Handover, _) if circumstances.transfer == Some(Trigger::Shutdown) => {
                reason += " before a shutdown";
                Trigger::Shutdown
            }
            (RoleEnd::Handover, _) => Trigger::Handover,
            (RoleEnd::LeaderUnresponsive, _) => Trigger::LeaderUnresponsive,
            (RoleEnd::QuorumLost, _) => Trigger::QuorumLost,
            (RoleEnd::Stalled, _) => Trigger::Paused,
            (RoleEnd::SlowDisk, _) => Trigger::SlowDisk,
            (RoleEnd::Reconfigured, _) => Trigger::Reconfiguration,
            (RoleEnd::LinkLost { .. } | RoleEnd::Other, _) => Trigger::Other,
        };
        let kind = EventKind::ElectionStarted {
            epoch,
            leader,
            trigger,
        };
        self.record.emit(
            Level::INFO,
            Event::new(kind, format!("election started: {reason}")),
        );
    }
}

fn describe_refusal(refusal: Refusal, client: &ClientHandle, is_fenced: bool) -> (Level, Event) {
    let (reason, message) = match refusal {
        Refusal::Expired => (
            RefusalReason::SessionExpired,
            "rejecting a connection for an expired session",
        ),
        Refusal::WrongPassword => (
            RefusalReason::WrongPassword,
            "refusing session request: incorrect session password",
        ),
        // The other members may have a leader.
        Refusal::NoLeader if is_fenced => (
            RefusalReason::NoLeader,
            "refusing session request: this member is fenced",
        ),
        Refusal::NoLeader => (
            RefusalReason::NoLeader,
            "refusing session request: there is no leader",
        ),
        Refusal::ReadOnly => (
            RefusalReason::ReadOnly,
            "refusing session request: the server is in read-only mode",
        ),
        Refusal::NotServing => (
            RefusalReason::NotServing,
            "refusing session request: leaderServes is no",
        ),
        Refusal::ClientAhead { seen, last } => {
            let message = format!(
                "Refusing session request for client /{} as it has seen zxid {seen} our last zxid \
                 is {last} client must try another server",
                client.address
            );
            let kind = EventKind::refused(RefusalReason::ClientAhead);
            return (Level::WARN, client.new_event(kind, message));
        }
    };
    (
        Level::INFO,
        client.new_event(EventKind::refused(reason), message),
    )
}
