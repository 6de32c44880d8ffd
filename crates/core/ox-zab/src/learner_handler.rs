//! Per-learner connection state, shared by the leader and by observer masters.
//!
//! Invariant: a synchronizing learner receives no broadcast packets before UPTODATE. Source:
//! `LearnerHandler.java`; quorum.md 6.3.

use bytes::Bytes;
use ox_proto::time::MonotonicMs;
use ox_proto::{LearnerInfo, PacketType, QuorumPacket, ServerId, ServerSet, Zxid};

use crate::context::RoleContext;
use crate::event::{LinkId, packet_name};
use crate::expiry::ExpiryNotice;
use crate::handshake::leader_info;
use crate::output::NetworkAction;
use crate::overtaking::Overtaking;
use crate::resumption::EpochSummary;
use crate::signal::{Signal, cluster_id_announcement};
use crate::uri_identities::UriAnnouncement;

/// The maximum number of connections that have not sent FOLLOWERINFO or OBSERVERINFO.
const MAX_UNIDENTIFIED_LINKS: usize = 64;

/// The progress of a learner's handshake and synchronization.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub(crate) enum HandlerState {
    /// The learner has not identified itself yet.
    Connected,
    /// The learner is waiting for the new epoch to be chosen.
    AwaitingEpoch,
    /// LEADERINFO has been sent.
    AwaitingEpochAck,
    /// The learner has accepted the new epoch, and is waiting for a quorum to accept it too.
    AwaitingEpochQuorum {
        last: Zxid,
    },
    /// The learner is ahead of this server in the current epoch, and is waiting for this server to
    /// catch up.
    AwaitingCatchUp {
        last: Zxid,
    },
    /// The on-disk log is being searched for the learner's last zxid.
    Searching {
        last: Zxid,
    },
    /// The transactions that the learner was missing have been sent, followed by NEWLEADER.
    AwaitingNewLeaderAck,
    /// The learner has acknowledged NEWLEADER, and is waiting for a quorum to do so.
    AwaitingUpToDate,
    Serving,
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct LearnerHandler {
    /// The learner's server ID. Valid only after the learner has registered.
    pub(crate) server: ServerId,
    /// Whether the learner registered as a follower. Its ACKs count only if the configuration also
    /// lists it as a voter.
    pub(crate) votes: bool,
    pub(crate) state: HandlerState,
    overtaking: Overtaking,
    pub(crate) uri_announcement: UriAnnouncement,
    /// Whether this observer master has reported the learner's announcement to the leader.
    pub(crate) is_support_reported: bool,
    /// When the learner's last packet arrived.
    pub(crate) last_packet_at: MonotonicMs,
    /// Whether proposals and commits are forwarded to the learner.
    pub(crate) forwards: bool,
    /// Packets buffered until UPTODATE is sent, because learners running ZooKeeper 3.9.2 or older
    /// cannot handle commits before then (ZOOKEEPER-4394).
    buffered: Vec<QuorumPacket>,
    /// Whether the learner was synchronized with a snapshot.
    pub(crate) by_snapshot: bool,
    /// The zxid down to which the learner has offered to truncate its last epoch.
    pub(crate) truncation_limit: Option<Zxid>,
    /// The total payload size of the buffered packets.
    buffered_bytes: usize,
    /// The zxid of the newest proposal sent to the learner.
    sent: Zxid,
    /// The time at which the learner last made progress in acknowledging proposals, or `None` if it
    /// has no unacknowledged proposals.
    unacknowledged_since: Option<MonotonicMs>,
    /// The zxid of the newest proposal that the learner has acknowledged.
    acked: Zxid,
    /// Whether the learner has been sent a [`Signal`].
    pub(crate) has_signals: bool,
    /// Whether the last announcement of the cluster ID was withheld from the learner.
    is_status_withheld: bool,
    /// The newest confirmation round that the learner has echoed.
    pub(crate) echoed_round: u64,
    /// The newest notice about a moved session that the learner has echoed.
    pub(crate) echoed_notice: u64,
    /// The number of the learner's session revalidations that have no response yet.
    pub(crate) revalidations: usize,
}

impl LearnerHandler {
    fn new(now: MonotonicMs) -> Self {
        Self {
            server: ServerId(0),
            votes: false,
            state: HandlerState::Connected,
            overtaking: Overtaking::NotOffered,
            uri_announcement: UriAnnouncement::Unsupported,
            is_support_reported: false,
            last_packet_at: now,
            forwards: false,
            buffered: Vec::new(),
            by_snapshot: false,
            truncation_limit: None,
            buffered_bytes: 0,
            sent: Zxid::ZERO,
            unacknowledged_since: None,
            acked: Zxid::ZERO,
            has_signals: false,
            is_status_withheld: false,
            echoed_round: 0,
            echoed_notice: 0,
            revalidations: 0,
        }
    }

    /// Sends a broadcast packet, or buffers it until the learner is up to date.
    #[inline]
    pub(crate) fn forward_packet(
        &mut self,
        cx: &mut RoleContext<'_>,
        link: LinkId,
        packet: QuorumPacket,
    ) {
        if self.state == HandlerState::Serving {
            cx.send(link, packet);
        } else {
            self.buffered_bytes += packet.data.as_ref().map_or(0, Bytes::len);
            self.buffered.push(packet);
        }
    }

    /// Returns the total payload size of the buffered packets.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    /// Returns the memory used by the buffered packets, including shared payloads.
    pub(crate) fn buffered_memory(&self) -> usize {
        self.buffered_bytes + self.buffered.len() * size_of::<QuorumPacket>()
    }

    /// Turns overtaking on or off after a PING with `zxid` from the learner.
    pub(crate) fn update_overtaking(&mut self, cx: &mut RoleContext<'_>, link: LinkId, zxid: Zxid) {
        if self.state == HandlerState::Serving {
            let is_member = cx.configs.contains(self.server);
            self.overtaking.on_ping(cx, link, zxid, is_member);
        }
    }

    pub(crate) fn on_proposal_sent(&mut self, zxid: Zxid, now: MonotonicMs) {
        self.sent = zxid;
        self.unacknowledged_since.get_or_insert(now);
    }

    pub(crate) fn on_ack(&mut self, zxid: Zxid, now: MonotonicMs) {
        self.acked = zxid;
        self.unacknowledged_since = (zxid < self.sent).then_some(now);
    }

    /// Returns whether the learner has acknowledged every proposal up to `zxid` that it was sent.
    pub(crate) fn has_acked(&self, zxid: Zxid) -> bool {
        self.unacknowledged_since.is_none() || zxid <= self.acked
    }

    /// Returns whether the learner has a proposal that has been unacknowledged since before the
    /// cutoff time `limit`.
    pub(crate) fn is_lagging(&self, limit: MonotonicMs) -> bool {
        self.state == HandlerState::Serving
            && self.unacknowledged_since.is_some_and(|since| since < limit)
    }

    /// Marks the learner as serving, restarts its timeouts, and returns the buffered packets.
    fn mark_serving(&mut self, now: MonotonicMs) -> Vec<QuorumPacket> {
        self.state = HandlerState::Serving;
        self.last_packet_at = now;
        self.unacknowledged_since = self.unacknowledged_since.map(|_| now);
        self.buffered_bytes = 0;
        std::mem::take(&mut self.buffered)
    }

    /// Returns whether the learner has accepted the new epoch.
    fn has_acked_epoch(&self) -> bool {
        match self.state {
            HandlerState::Connected
            | HandlerState::AwaitingEpoch
            | HandlerState::AwaitingEpochAck => false,
            HandlerState::AwaitingEpochQuorum { .. }
            | HandlerState::AwaitingCatchUp { .. }
            | HandlerState::Searching { .. }
            | HandlerState::AwaitingNewLeaderAck
            | HandlerState::AwaitingUpToDate
            | HandlerState::Serving => true,
        }
    }

    /// Returns whether all synchronization packets, up to and including NEWLEADER, have been queued
    /// for the learner.
    pub(crate) fn has_queued_new_leader(&self) -> bool {
        self.is_synchronized() || self.state == HandlerState::AwaitingNewLeaderAck
    }

    /// Returns whether the learner has acknowledged NEWLEADER.
    pub(crate) fn is_synchronized(&self) -> bool {
        matches!(
            self.state,
            HandlerState::AwaitingUpToDate | HandlerState::Serving
        )
    }
}

/// The contents of a learner's FOLLOWERINFO or OBSERVERINFO packet.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct LearnerRegistration {
    pub(crate) server: ServerId,
    /// Whether the learner is a follower rather than an observer.
    pub(crate) votes: bool,
    /// The learner's accepted epoch.
    pub(crate) accepted: u32,
    pub(crate) uri_announcement: UriAnnouncement,
}

impl LearnerRegistration {
    /// Decodes FOLLOWERINFO or OBSERVERINFO.
    ///
    /// # Errors
    /// Returns the reason if the learner must be rejected.
    pub(crate) fn from_packet(cx: &RoleContext<'_>, packet: &QuorumPacket) -> Result<Self, String> {
        let votes = match packet.r#type {
            PacketType::FollowerInfo => true,
            PacketType::ObserverInfo => false,
            other => {
                return Err(format!(
                    "expected FOLLOWERINFO or OBSERVERINFO, received {}",
                    packet_name(other)
                ));
            }
        };
        let Some(Ok(info)) = packet.data.as_deref().map(LearnerInfo::parse) else {
            return Err("missing or malformed LearnerInfo".into());
        };
        if info.protocol_version < LearnerInfo::PROTOCOL_VERSION {
            return Err("the learner's protocol version predates ZooKeeper 3.4".into());
        }
        if info.config_version > cx.configs.committed().version {
            return Err("the learner's configuration version is newer than this server's".into());
        }
        if info.server == cx.settings.own {
            return Err("the learner has the same server ID as this server".into());
        }
        Ok(Self {
            server: info.server,
            votes,
            accepted: packet.zxid.epoch(),
            uri_announcement: UriAnnouncement::from_packet(cx, packet),
        })
    }
}

/// The handlers of all learners, sorted by connection. Every proposal and commit iterates over them.
#[derive(Clone, Debug, Hash, Default)]
pub(crate) struct LearnerHandlers(Vec<(LinkId, LearnerHandler)>);

impl LearnerHandlers {
    /// Registers a newly accepted connection.
    pub(crate) fn on_accepted(&mut self, cx: &mut RoleContext<'_>, link: LinkId) {
        let unidentified = self
            .0
            .iter()
            .filter(|(_, handler)| handler.state == HandlerState::Connected);
        // Real learners identify themselves immediately, so evicting the oldest connection spares
        // them.
        if unidentified.clone().count() >= MAX_UNIDENTIFIED_LINKS
            && let Some(&(oldest, _)) =
                unidentified.min_by_key(|(_, handler)| handler.last_packet_at)
        {
            self.drop_link(cx, oldest, "too many unidentified connections");
        }
        let handler = LearnerHandler::new(cx.now);
        match self.position(link) {
            Ok(at) => self.0[at].1 = handler,
            Err(at) => self.0.insert(at, (link, handler)),
        }
        let after_ms = cx.settings.init_timeout_ms();
        cx.push_output(NetworkAction::ReadTimeout { link, after_ms });
    }

    /// Removes the handler of a closed connection.
    pub(crate) fn on_closed(&mut self, link: LinkId) {
        if let Ok(at) = self.position(link)
            && let (_, handler) = self.0.remove(at)
            && handler.state != HandlerState::Connected
        {
            tracing::info!(sid = handler.server.0, "learner disconnected");
        }
    }

    /// Closes a learner's connection and logs `reason`.
    pub(crate) fn drop_link(&mut self, cx: &mut RoleContext<'_>, link: LinkId, reason: &str) {
        if let Some(handler) = self.get(link) {
            tracing::warn!(
                sid = handler.server.0,
                "closing the connection to a learner: {reason}"
            );
        }
        cx.close(link);
        self.on_closed(link);
    }

    /// Closes any other connections from the learner that is about to be synchronized. ACKs still
    /// in flight on those connections may refer to records that the learner will truncate.
    pub(crate) fn drop_earlier_links(&mut self, cx: &mut RoleContext<'_>, link: LinkId) {
        let server = self.expect_mut(link).server;
        for other in
            self.links_matching(|handler| handler.server == server && handler.has_acked_epoch())
        {
            if other != link {
                self.drop_link(
                    cx,
                    other,
                    "replaced by a new connection with the same server ID",
                );
            }
        }
    }

    /// Closes all connections.
    pub(crate) fn close_all(&mut self, cx: &mut RoleContext<'_>) {
        for (link, _) in self.0.drain(..) {
            cx.close(link);
        }
    }

    #[inline]
    fn position(&self, link: LinkId) -> Result<usize, usize> {
        self.0.binary_search_by_key(&link, |(link, _)| *link)
    }

    pub(crate) fn get(&self, link: LinkId) -> Option<&LearnerHandler> {
        Some(&self.0[self.position(link).ok()?].1)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, link: LinkId) -> Option<&mut LearnerHandler> {
        let at = self.position(link).ok()?;
        Some(&mut self.0[at].1)
    }

    /// Returns the learner handler for the connection `link`. The handler must exist.
    pub(crate) fn expect_mut(&mut self, link: LinkId) -> &mut LearnerHandler {
        self.get_mut(link).expect("the link has a handler")
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &LearnerHandler> {
        self.0.iter().map(|(_, handler)| handler)
    }

    /// Returns the ID of each learner that is serving clients, with a flag that is `true` for a
    /// follower.
    pub(crate) fn serving_learners(&self) -> impl Iterator<Item = (ServerId, bool)> {
        self.values()
            .filter(|handler| handler.state == HandlerState::Serving)
            .map(|handler| (handler.server, handler.votes))
    }

    /// Returns the serving learners that have stored a transaction, or all that they were sent.
    pub(crate) fn learners_with_data(&self) -> ServerSet {
        self.values()
            .filter(|handler| handler.state == HandlerState::Serving && handler.has_acked(Zxid(1)))
            .map(|handler| handler.server)
            .collect()
    }

    /// Returns the serving observers and their connections.
    pub(crate) fn serving_observers(&self) -> Vec<(LinkId, ServerId)> {
        let observes =
            |handler: &LearnerHandler| handler.state == HandlerState::Serving && !handler.votes;
        let observers = self.0.iter().filter(|(_, handler)| observes(handler));
        observers
            .map(|(link, handler)| (*link, handler.server))
            .collect()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (LinkId, &mut LearnerHandler)> {
        self.0.iter_mut().map(|(link, handler)| (*link, handler))
    }

    /// Returns the connections whose handlers match `predicate`.
    pub(crate) fn links_matching(
        &self,
        predicate: impl Fn(&LearnerHandler) -> bool,
    ) -> Vec<LinkId> {
        let wanted = self.0.iter().filter(|(_, handler)| predicate(handler));
        wanted.map(|(link, _)| *link).collect()
    }

    /// Records a learner's identity.
    pub(crate) fn on_registered(&mut self, link: LinkId, registration: LearnerRegistration) {
        let LearnerRegistration {
            server,
            votes,
            accepted,
            uri_announcement,
        } = registration;
        let handler = self.expect_mut(link);
        handler.uri_announcement = uri_announcement;
        handler.server = server;
        handler.votes = votes;
        handler.state = HandlerState::AwaitingEpoch;
        tracing::info!(
            sid = server.0,
            "{} connected with accepted epoch {accepted:#x}",
            if votes { "follower" } else { "observer" },
        );
    }

    pub(crate) fn announce_epoch(&mut self, cx: &mut RoleContext<'_>, link: LinkId, epoch: u32) {
        self.expect_mut(link).state = HandlerState::AwaitingEpochAck;
        let mut status = cx.recovery.leader_status(cx.history, cx.epochs);
        if self.is_cluster_id_withheld(cx, link)
            && let Some(status) = &mut status
        {
            status.proposed_cluster = std::mem::take(&mut status.data.lineage.cluster);
        }
        cx.send(link, leader_info(epoch, status));
    }

    /// Records a learner's ACK of NEWLEADER. Returns `false` if it is a duplicate or for another
    /// epoch.
    pub(crate) fn on_new_leader_ack(&mut self, link: LinkId, zxid: Zxid, epoch: u32) -> bool {
        let handler = self.expect_mut(link);
        if handler.state != HandlerState::AwaitingNewLeaderAck || zxid.epoch() != epoch {
            return false;
        }
        handler.state = HandlerState::AwaitingUpToDate;
        true
    }

    /// Tells a learner that supports URI identities that its leader does too. It must precede UPTODATE.
    pub(crate) fn announce_uri_identities(&mut self, cx: &mut RoleContext<'_>, link: LinkId) {
        if self.expect_mut(link).uri_announcement.is_supported() {
            let is_enabled = cx.configs.uses_uri_identities();
            cx.send(link, Signal::UriIdentities { is_enabled }.to_packet());
        }
    }

    /// Sends UPTODATE, followed by the buffered packets. After a snapshot synchronization (SNAP),
    /// also sends a ping with `zxid` to mark the end of the buffered commits. The learner needs
    /// this ping because the fuzzy snapshot may already include those transactions.
    pub(crate) fn send_uptodate(
        &mut self,
        cx: &mut RoleContext<'_>,
        link: LinkId,
        zxid: Zxid,
        summary: Option<EpochSummary>,
    ) {
        let handler = self.expect_mut(link);
        let by_snapshot = handler.by_snapshot;
        let buffered = handler.mark_serving(cx.now);
        tracing::info!(sid = handler.server.0, "learner is up to date");
        // Restart the timeout: the learner was idle while the others acknowledged NEWLEADER.
        let after_ms = cx.settings.sync_timeout_ms();
        cx.push_output(NetworkAction::ReadTimeout { link, after_ms });
        let mut packet = QuorumPacket::without_data(PacketType::UpToDate, QuorumPacket::NO_ZXID);
        packet.data = summary.map(EpochSummary::to_bytes);
        cx.send(link, packet);
        for packet in buffered {
            cx.send(link, packet);
        }
        if by_snapshot {
            cx.send_without_data(link, PacketType::Ping, zxid);
        }
        // The status may have changed since LEADERINFO.
        self.send_status(cx, link, zxid);
    }

    /// Sends a signal to a learner that serves clients. `last` is the zxid of an ordinary PING.
    pub(crate) fn send_signal(
        &mut self,
        cx: &mut RoleContext<'_>,
        link: LinkId,
        packet: QuorumPacket,
        last: Zxid,
    ) {
        let handler = self.get_mut(link);
        let Some(handler) = handler.filter(|it| it.state == HandlerState::Serving) else {
            return;
        };
        // A learner compares the zxid of its first ordinary PING with the log entries that it kept, so
        // that PING must not wait for the next heartbeat.
        if !std::mem::replace(&mut handler.has_signals, true) {
            cx.send_without_data(link, PacketType::Ping, last);
        }
        cx.send(link, packet);
    }

    /// Sends the cluster ID and the status to the learners that serve clients.
    pub(crate) fn announce_status(
        &mut self,
        cx: &mut RoleContext<'_>,
        last: Zxid,
        only_withheld: bool,
    ) {
        for link in self.links_matching(|handler| {
            handler.state == HandlerState::Serving && (handler.is_status_withheld || !only_withheld)
        }) {
            self.send_status(cx, link, last);
        }
    }

    fn send_status(&mut self, cx: &mut RoleContext<'_>, link: LinkId, last: Zxid) {
        let cluster = cx.recovery.cluster_id();
        let is_withheld = self.is_cluster_id_withheld(cx, link);
        self.expect_mut(link).is_status_withheld = is_withheld;
        let status = cx.recovery.leader_status(cx.history, cx.epochs);
        let status = status.map(|status| status.data);
        let has_joined_voters = status.is_some_and(|status| !status.joined_voters.is_empty());
        if (cluster.is_assigned() || has_joined_voters) && !is_withheld {
            let packet = cluster_id_announcement(cluster, status);
            self.send_signal(cx, link, packet, last);
        }
    }

    fn is_cluster_id_withheld(&mut self, cx: &RoleContext<'_>, link: LinkId) -> bool {
        let learner = self.expect_mut(link).server;
        (cx.recovery).is_cluster_id_withheld(cx.configs.committed(), learner)
    }

    /// Announces an expiry on the links on which its transaction can be overtaken.
    pub(crate) fn announce_expiry(&self, cx: &mut RoleContext<'_>, notice: ExpiryNotice) {
        for link in self.links_matching(|handler| handler.overtaking == Overtaking::On) {
            cx.send(link, notice.to_packet());
        }
    }

    /// Sends a packet to a learner that serves clients.
    pub(crate) fn send(&self, cx: &mut RoleContext<'_>, link: LinkId, packet: QuorumPacket) {
        if self.is_serving(link) {
            cx.send(link, packet);
        }
    }

    /// Returns whether the connection `link` belongs to a learner that is serving clients.
    pub(crate) fn is_serving(&self, link: LinkId) -> bool {
        let handler = self.get(link);
        handler.is_some_and(|handler| handler.state == HandlerState::Serving)
    }
}

/// Builds the commit packet for `zxid`: COMMIT for a follower, or INFORM with the transaction for
/// an observer. For a reconfiguration, the packet also carries the designated leader.
#[inline]
pub(crate) fn build_commit_packet(
    cx: &RoleContext<'_>,
    zxid: Zxid,
    is_voter: bool,
    designated_leader: Option<ServerId>,
) -> QuorumPacket {
    match (is_voter, designated_leader) {
        (true, None) => QuorumPacket::without_data(PacketType::Commit, zxid),
        _ => build_commit_packet_with_data(cx, zxid, is_voter, designated_leader),
    }
}

fn build_commit_packet_with_data(
    cx: &RoleContext<'_>,
    zxid: Zxid,
    is_voter: bool,
    designated_leader: Option<ServerId>,
) -> QuorumPacket {
    let entry = || {
        let entry = cx.history.entries_after(Zxid(zxid.0 - 1)).next();
        entry.expect("uncommitted entries are in memory")
    };
    let Some(leader) = designated_leader else {
        return QuorumPacket::with_data(PacketType::Inform, zxid, Bytes::clone(&entry().payload));
    };
    let mut data = leader.0.to_be_bytes().to_vec();
    if is_voter {
        return QuorumPacket::with_data(PacketType::CommitAndActivate, zxid, data);
    }
    data.extend_from_slice(&entry().payload);
    QuorumPacket::with_data(PacketType::InformAndActivate, zxid, data)
}
