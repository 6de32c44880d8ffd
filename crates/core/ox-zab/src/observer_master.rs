//! The observer master: a follower that serves observers instead of the leader.
//!
//! Observers are synchronized with this follower's history and then receive its commits. Their
//! requests are forwarded to the leader as the follower's own. The leader responds to syncs and
//! revalidations in order, so a queue records the origin of each.
//!
//! Invariants: observers are served only while this follower is serving, and receive only what it
//! has committed. Followers are rejected. An observer's entries from the current epoch are never
//! truncated. A lagging observer is disconnected rather than buffered without bound. Apache
//! ZooKeeper caches recent commits to fill the gap after a snapshot; no such gap arises here.
//! Source: `ObserverMaster.java`, `LearnerHandler.java`; quorum.md 12.2.

use std::collections::VecDeque;

use bytes::Bytes;
use ox_proto::time::MonotonicMs;
use ox_proto::{OpCode, PacketType, QuorumPacket, ServerId, Zxid};

use crate::context::RoleContext;
use crate::event::{LinkId, LogSearchResult, PeerInput, packet_name};
use crate::handshake::EpochAck;
use crate::learner_handler::{
    HandlerState, LearnerHandler, LearnerHandlers, LearnerRegistration, build_commit_packet,
};
use crate::output::CoreAction;
use crate::resumption::EpochSummary;
use crate::session_origins::{RequestOrigin, SessionOrigins};
use crate::signal::{STALE_REQUEST_ZXID, Signal, leading_session};
use crate::sync::SyncTarget;

/// The maximum number of forwarded sync requests and session revalidations that may await a
/// response from the leader. Only an observer that does not wait for responses can exceed this
/// limit.
const MAX_PENDING_REQUESTS: usize = 1 << 16;

/// The origin of requests from this follower's own clients.
const LOCAL_CLIENT: RequestOrigin = None;

/// A pending revalidation of a session whose client has reconnected.
#[derive(Clone, Debug, Hash)]
struct PendingRevalidation {
    requester: RequestOrigin,
    /// The session ID and timeout.
    data: Bytes,
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct ObserverMaster {
    /// The connection to the leader.
    leader: LinkId,
    epoch: u32,
    /// The maximum number of bytes buffered for one synchronizing observer.
    limit: usize,
    /// The leader's summary, if it lets the observers keep their client connections.
    summary: Option<EpochSummary>,
    has_3_4_leader: bool,
    /// Whether the leader lacks URI identities.
    has_older_leader: bool,
    handlers: LearnerHandlers,
    /// The origin of each sync request that is waiting for the leader's response, oldest first.
    syncs: VecDeque<RequestOrigin>,
    revalidations: VecDeque<PendingRevalidation>,
    /// Empty without a `summary`.
    origins: SessionOrigins,
    /// When observers are pinged next.
    next_ping: MonotonicMs,
}

impl ObserverMaster {
    /// Creates the observer master state for a follower that has started serving clients.
    pub(crate) fn new(
        cx: &RoleContext<'_>,
        leader: LinkId,
        epoch: u32,
        limit: usize,
        summary: Option<EpochSummary>,
        has_3_4_leader: bool,
        has_older_leader: bool,
    ) -> Self {
        Self {
            leader,
            epoch,
            limit,
            summary,
            has_3_4_leader,
            has_older_leader,
            handlers: LearnerHandlers::default(),
            syncs: VecDeque::new(),
            revalidations: VecDeque::new(),
            origins: SessionOrigins::default(),
            next_ping: cx.now,
        }
    }

    pub(crate) fn handlers(&self) -> &LearnerHandlers {
        &self.handlers
    }

    /// Handles an event that does not concern the leader's connection.
    pub(crate) fn handle_input(&mut self, cx: &mut RoleContext<'_>, input: PeerInput) {
        match input {
            PeerInput::AcceptedObserver { link } => self.handlers.on_accepted(cx, link),
            PeerInput::Closed { link } => self.handlers.on_closed(link),
            PeerInput::Received { link, packet } => self.on_packet(cx, link, packet),
            PeerInput::LogSearched { link, found } => self.on_log_searched(cx, link, found),
            PeerInput::Timeout { .. } => self.on_timeout(cx),
            _ => cx.close_unused_connection(&input),
        }
    }

    pub(crate) fn announce_status(&mut self, cx: &mut RoleContext<'_>) {
        let last = self.last_processed_zxid(cx);
        self.handlers.announce_status(cx, last, false);
    }

    /// Closes all observer connections.
    pub(crate) fn close_links(&mut self, cx: &mut RoleContext<'_>) {
        self.handlers.close_all(cx);
    }

    fn on_packet(&mut self, cx: &mut RoleContext<'_>, link: LinkId, packet: QuorumPacket) {
        let Some(handler) = self.handlers.get(link) else {
            return;
        };
        match handler.state {
            HandlerState::Connected => self.on_learner_info(cx, link, &packet),
            HandlerState::AwaitingEpochAck => self.on_epoch_ack(cx, link, &packet),
            HandlerState::AwaitingNewLeaderAck if packet.r#type == PacketType::Ack => {
                if self
                    .handlers
                    .on_new_leader_ack(link, packet.zxid, self.epoch)
                {
                    let zxid = self.last_processed_zxid(cx);
                    // The leader's snapshot influences this zxid, so a release build tolerates it.
                    debug_assert_eq!(
                        cx.epochs.current,
                        Some(zxid.epoch()),
                        "the current epoch must be durable"
                    );
                    if !self.has_older_leader {
                        self.handlers.announce_uri_identities(cx, link);
                    }
                    self.handlers.send_uptodate(cx, link, zxid, self.summary);
                }
            }
            HandlerState::Serving => self.on_packet_from_serving_observer(cx, link, packet),
            HandlerState::AwaitingEpoch
            | HandlerState::AwaitingEpochQuorum { .. }
            | HandlerState::AwaitingCatchUp { .. }
            | HandlerState::Searching { .. }
            | HandlerState::AwaitingNewLeaderAck
            | HandlerState::AwaitingUpToDate => {
                let reason = format!(
                    "unexpected {} packet during synchronization",
                    packet_name(packet.r#type)
                );
                self.handlers.drop_link(cx, link, &reason);
            }
        }
    }

    fn on_learner_info(&mut self, cx: &mut RoleContext<'_>, link: LinkId, packet: &QuorumPacket) {
        let registration = match LearnerRegistration::from_packet(cx, packet) {
            Ok(registration) if registration.votes => {
                let reason =
                    "the learner registered as a follower, but this server is not the leader";
                return self.handlers.drop_link(cx, link, reason);
            }
            Ok(registration) => registration,
            Err(reason) => return self.handlers.drop_link(cx, link, &reason),
        };
        self.handlers.on_registered(link, registration);
        self.handlers.announce_epoch(cx, link, self.epoch);
        self.report_uri_support(cx);
    }

    /// Tells the leader, once for each connection of a member, whether it supports URI identities.
    fn report_uri_support(&mut self, cx: &mut RoleContext<'_>) {
        if self.has_older_leader {
            return;
        }
        for (_, handler) in self.handlers.iter_mut() {
            let is_member =
                handler.state != HandlerState::Connected && cx.configs.contains(handler.server);
            if is_member && !handler.is_support_reported {
                let report = Signal::ObserverSupport {
                    observer: handler.server,
                    is_supported: handler.uri_announcement.is_supported(),
                };
                cx.send(self.leader, report.to_packet());
            }
            handler.is_support_reported = is_member;
        }
    }

    fn on_epoch_ack(&mut self, cx: &mut RoleContext<'_>, link: LinkId, packet: &QuorumPacket) {
        let Some(last) = EpochAck::from_packet(packet).map(EpochAck::sync_from) else {
            return self
                .handlers
                .drop_link(cx, link, "expected a valid ACKEPOCH");
        };
        self.handlers.drop_earlier_links(cx, link);
        self.handlers.expect_mut(link).state = HandlerState::AwaitingCatchUp { last };
        self.synchronize_if_ready(cx, link);
    }

    /// Synchronizes an observer, or defers that until this follower has caught up with it. An
    /// observer can be ahead if it was previously connected to a server with more commits. Those
    /// commits are not truncated, because that would expose an older state to the observer's
    /// clients.
    fn synchronize_if_ready(&mut self, cx: &mut RoleContext<'_>, link: LinkId) {
        let target = self.sync_target(cx);
        if let HandlerState::AwaitingCatchUp { last } = self.handlers.expect_mut(link).state
            && (last <= target.last_processed || last.epoch() != self.epoch)
        {
            self.handlers.synchronize_learner(cx, link, target, last);
        }
    }

    /// Resumes an observer's synchronization with the result of a log search.
    fn on_log_searched(
        &mut self,
        cx: &mut RoleContext<'_>,
        link: LinkId,
        search_result: LogSearchResult,
    ) {
        let target = self.sync_target(cx);
        self.handlers
            .synchronize_from_disk(cx, link, target, search_result);
    }

    /// Returns the state to which observers are synchronized.
    fn sync_target(&self, cx: &RoleContext<'_>) -> SyncTarget {
        SyncTarget {
            epoch: self.epoch,
            is_established: true,
            has_3_4_leader: self.has_3_4_leader,
            last_processed: self.last_processed_zxid(cx),
        }
    }

    fn last_processed_zxid(&self, cx: &RoleContext<'_>) -> Zxid {
        cx.history.committed_zxid().max(Zxid::new(self.epoch, 0))
    }

    /// Handles a packet from an observer that is synchronized and serving clients.
    fn on_packet_from_serving_observer(
        &mut self,
        cx: &mut RoleContext<'_>,
        link: LinkId,
        mut packet: QuorumPacket,
    ) {
        match packet.r#type {
            PacketType::Ack => {}
            PacketType::Ping => {
                let handler = self.handlers.expect_mut(link);
                handler.update_overtaking(cx, link, packet.zxid);
                let data = packet.data.unwrap_or_default();
                cx.push_output(CoreAction::Touched { data });
            }
            PacketType::Request | PacketType::Revalidate => {
                if MAX_PENDING_REQUESTS <= self.syncs.len() + self.revalidations.len() {
                    self.handlers.drop_link(
                        cx,
                        link,
                        "too many pending sync and revalidation requests",
                    );
                    return;
                }
                // The leader sees no move between this follower and its observers.
                if packet.r#type == PacketType::Revalidate
                    && let Some(session) = packet.data.as_deref().and_then(leading_session)
                {
                    cx.push_output(CoreAction::SessionMoved(session));
                }
                self.track_request(Some(link), &mut packet);
                cx.send(self.leader, packet);
            }
            other => tracing::warn!(
                "ignoring unexpected {} packet from observer",
                packet_name(other)
            ),
        }
    }

    /// Records a request that this follower sends to the leader for its own clients.
    pub(crate) fn on_local_request(&mut self, packet: &mut QuorumPacket) {
        self.track_request(LOCAL_CLIENT, packet);
    }

    /// Records which connection sent a request, so that the leader's response can be routed back.
    /// Marks the request as stale if its session has moved.
    fn track_request(&mut self, requester: RequestOrigin, packet: &mut QuorumPacket) {
        let data = packet.data.clone().unwrap_or_default();
        match packet.r#type {
            PacketType::Request if parse_opcode(&data) == Some(OpCode::Sync.code()) => {
                self.syncs.push_back(requester);
            }
            PacketType::Request if self.origins.has_moved(&data, requester) => {
                packet.zxid = STALE_REQUEST_ZXID;
            }
            PacketType::Revalidate => {
                if self.summary.is_some() {
                    self.origins.on_revalidation(&data, requester);
                }
                self.revalidations
                    .push_back(PendingRevalidation { requester, data });
            }
            _ => {}
        }
    }

    /// Routes the leader's response to the oldest pending sync request. Returns `false` if that
    /// request came from a local client.
    pub(crate) fn route_sync(&mut self, cx: &mut RoleContext<'_>) -> bool {
        let Some(Some(link)) = self.syncs.pop_front() else {
            return false;
        };
        let packet = QuorumPacket::without_data(PacketType::Sync, Zxid::ZERO);
        self.handlers.send(cx, link, packet);
        true
    }

    /// Routes the response to a session revalidation. Returns `false` if the request was local.
    pub(crate) fn route_revalidation(
        &mut self,
        cx: &mut RoleContext<'_>,
        packet: &QuorumPacket,
    ) -> bool {
        let answer = packet.data.as_deref().unwrap_or_default();
        let session = answer.first_chunk::<8>();
        let is_asked_for = |asked: &PendingRevalidation| asked.data.first_chunk::<8>() == session;
        // An observer's probe can overtake the revalidations before it.
        let Some(position) = self.revalidations.iter().position(is_asked_for) else {
            return false;
        };
        let is_valid = answer.get(8) == Some(&1);
        if !is_valid {
            self.origins.remove(answer);
        }
        let Some(PendingRevalidation {
            requester: Some(link),
            data,
        }) = self.revalidations.remove(position)
        else {
            return false;
        };
        self.handlers.send(cx, link, packet.clone());
        if is_valid {
            cx.push_output(CoreAction::Touched { data });
        }
        true
    }

    /// Sends a transaction that is about to be committed to the connected observers.
    pub(crate) fn inform_observers(
        &mut self,
        cx: &mut RoleContext<'_>,
        zxid: Zxid,
        designated_leader: Option<ServerId>,
    ) {
        if !self.origins.is_empty()
            && let Some(entry) = cx.history.entries_after(Zxid(zxid.0 - 1)).next()
        {
            self.origins.on_commit(&entry.payload);
        }
        let links = self.handlers.links_matching(|handler| handler.forwards);
        if links.is_empty() {
            return;
        }
        let inform = build_commit_packet(cx, zxid, false, designated_leader);
        for link in links {
            let handler = self.handlers.expect_mut(link);
            handler.forward_packet(cx, link, inform.clone());
            if self.limit < handler.buffered_bytes() {
                let reason = "the observer's backlog exceeds observerMaster.sizeLimit";
                self.handlers.drop_link(cx, link, reason);
            }
        }
    }

    /// Synchronizes the observers that were waiting for this follower to catch up.
    pub(crate) fn synchronize_waiting_observers(&mut self, cx: &mut RoleContext<'_>) {
        let waits = |handler: &LearnerHandler| {
            matches!(handler.state, HandlerState::AwaitingCatchUp { .. })
        };
        for link in self.handlers.links_matching(waits) {
            self.synchronize_if_ready(cx, link);
        }
    }

    pub(crate) fn poll_timeout(&self) -> MonotonicMs {
        self.next_ping
    }

    /// Pings the observers if a ping is due.
    pub(crate) fn on_timeout(&mut self, cx: &mut RoleContext<'_>) {
        if cx.now < self.next_ping {
            return;
        }
        self.next_ping = cx.now.saturating_add((cx.settings.tick_ms / 2).max(1));
        // A reconfiguration may have added an observer that is already connected.
        self.report_uri_support(cx);
        let zxid = self.last_processed_zxid(cx);
        for link in self
            .handlers
            .links_matching(|handler| handler.has_queued_new_leader())
        {
            cx.send_without_data(link, PacketType::Ping, zxid);
        }
    }
}

/// Returns the opcode of a forwarded request.
fn parse_opcode(data: &[u8]) -> Option<i32> {
    let code = data.get(12..)?.first_chunk::<4>()?;
    Some(i32::from_be_bytes(*code))
}
