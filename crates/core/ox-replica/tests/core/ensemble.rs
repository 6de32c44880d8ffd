//! A test ensemble of several cores with an in-memory network and manually synced disks.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use ox_jute::Jute;
use ox_proto::{
    EnsembleConfig, EnsembleMember, MemberRole, OpCode, PacketType, QuorumPacket, ServerId,
    SessionId, Zxid,
};
use ox_replica::{CoreInput, CoreSettings, RequestPayload, ServerMode};
use ox_zab::{
    DiskCompletion, DiskRequest, ElectionTiming, InitialMembership, LinkId, LogSearchResult,
    NetworkAction, PersistedEpochs, ZabSettings,
};

use crate::server::{PeerRequest, TestServer, create_request, encode_request_body, test_settings};

/// A member's server ID.
pub(crate) type MemberId = usize;

/// An in-memory test ensemble: its members, the simulated network between them, and their recorded
/// output.
pub(crate) struct TestEnsemble {
    members: Vec<TestServer>,
    /// Whether each member is reachable.
    reachable: Vec<bool>,
    disk_syncs: Vec<bool>,
    /// Packets in flight, in order.
    packets: VecDeque<(MemberId, CoreInput)>,
    /// Members whose incoming packets are held back.
    paused: BTreeSet<MemberId>,
    /// Endpoints whose incoming packets are held back.
    stalled: BTreeSet<LinkId>,
    /// A member whose timers do not fire.
    frozen: Option<MemberId>,
    /// Maps each endpoint of a simulated connection to the member that owns it and to the opposite
    /// endpoint.
    ends: BTreeMap<LinkId, (MemberId, LinkId)>,
    next_link: u64,
    /// Each endpoint's read timeout and last receive time, in milliseconds.
    timeouts: BTreeMap<LinkId, (i64, i64)>,
    disks: Vec<VecDeque<DiskTask>>,
    transcript: Vec<String>,
    /// The member that simulates an Apache ZooKeeper server by reporting no data status, if any.
    apache: Option<MemberId>,
    /// Whether the simulated network corrupts the digests in proposals.
    pub(crate) falsifies_digests: bool,
}

/// Returns the address part of a member's `server.N` configuration line.
pub(crate) fn member_line(sid: i64) -> String {
    format!("h{sid}:1:2")
}

fn is_packet_for(input: &CoreInput, endpoints: &BTreeSet<LinkId>) -> bool {
    matches!(input, CoreInput::Peer(ox_zab::PeerInput::Received { link, .. }) if endpoints.contains(link))
}

#[derive(Debug)]
pub(crate) enum DiskTask {
    Append(Zxid),
    Request(DiskRequest),
}

impl TestEnsemble {
    /// Starts an ensemble that is led by the voter with the highest ID.
    pub(crate) fn new(voters: usize, observers: usize) -> Self {
        Self::with_settings(voters, observers, test_settings())
    }

    /// Like [`Self::new`], with custom settings.
    pub(crate) fn with_settings(voters: usize, observers: usize, settings: CoreSettings) -> Self {
        Self::start(voters, observers, &settings, |_| {})
    }

    /// Like [`Self::with_settings`], with connections that survive a leader change.
    pub(crate) fn keeping_connections(
        voters: usize,
        observers: usize,
        settings: CoreSettings,
    ) -> Self {
        Self::start(voters, observers, &settings, |zab| {
            (zab.keeps_connections, zab.failure_timeout_ms) = (true, Some(1000));
        })
    }

    /// Like [`Self::with_settings`], with custom consensus settings.
    pub(crate) fn start(
        voters: usize,
        observers: usize,
        settings: &CoreSettings,
        configure: fn(&mut ZabSettings),
    ) -> Self {
        let mut ensemble = Self::create_members(voters, observers, settings, configure);
        ensemble.run_until_idle();
        ensemble.advance_time(100);
        // An observer may have tried its observer master before that served.
        for _ in 0..10 {
            if ensemble.modes().contains(&None) {
                ensemble.advance_time(100);
            }
        }
        let mut modes = vec![ServerMode::Follower; voters - 1];
        modes.push(ServerMode::Leader);
        modes.extend(vec![ServerMode::Observer; observers]);
        assert_eq!(
            ensemble.modes(),
            modes.into_iter().map(Some).collect::<Vec<_>>()
        );
        ensemble.transcript.clear();
        ensemble
    }

    /// Starts three voters whose leader appears to be an Apache ZooKeeper server.
    pub(crate) fn with_apache_leader() -> Self {
        let mut ensemble = Self::create_members(3, 0, &test_settings(), |_| {});
        ensemble.apache = Some(3);
        ensemble.run_until_idle();
        ensemble.advance_time(100);
        ensemble
    }

    /// Starts a three-member ensemble in which only one member is reachable.
    pub(crate) fn with_isolated_member(settings: CoreSettings) -> Self {
        let mut ensemble = Self::create_members(3, 0, &settings, |_| {});
        ensemble.reachable = vec![true, false, false];
        ensemble.run_until_idle();
        ensemble
    }

    fn create_members(
        voters: usize,
        observers: usize,
        settings: &CoreSettings,
        configure: fn(&mut ZabSettings),
    ) -> Self {
        let count = voters + observers;
        let role = |sid| {
            if sid <= voters {
                MemberRole::Participant
            } else {
                MemberRole::Observer
            }
        };
        let ids = || (1..=count).zip((1..).map(ServerId));
        let config = Arc::new(EnsembleConfig {
            members: ids()
                .map(|(sid, id)| {
                    let member = EnsembleMember {
                        role: role(sid),
                        ..EnsembleMember::parse(id, &member_line(id.0)).expect("a member")
                    };
                    (id, member)
                })
                .collect(),
            ..EnsembleConfig::default()
        });
        let members = ids().map(|(sid, server)| {
            let membership = InitialMembership {
                proposed: None,
                role: role(sid),
                config: Arc::clone(&config),
                epochs: PersistedEpochs {
                    accepted: 0,
                    current: Some(0),
                },
                timing: ElectionTiming::default(),
            };
            let settings = CoreSettings {
                server,
                ..settings.clone()
            };
            TestServer::new_member(settings, membership, configure)
        });
        let mut ensemble = Self {
            members: members.collect(),
            reachable: vec![true; count],
            disk_syncs: vec![true; count],
            packets: VecDeque::new(),
            paused: BTreeSet::new(),
            frozen: None,
            stalled: BTreeSet::new(),
            ends: BTreeMap::new(),
            next_link: 0,
            timeouts: BTreeMap::new(),
            disks: std::iter::repeat_with(VecDeque::new).take(count).collect(),
            transcript: Vec::new(),
            apache: None,
            falsifies_digests: false,
        };
        for sid in 1..=count {
            ensemble.collect_output(sid);
        }
        ensemble
    }

    pub(crate) fn member(&self, sid: MemberId) -> &TestServer {
        &self.members[sid - 1]
    }

    /// Returns each member's mode.
    pub(crate) fn modes(&self) -> Vec<Option<ServerMode>> {
        self.members.iter().map(|member| member.mode).collect()
    }

    /// Runs `action` on one member without delivering the resulting packets.
    pub(crate) fn with_member<T>(
        &mut self,
        sid: MemberId,
        action: impl FnOnce(&mut TestServer) -> T,
    ) -> T {
        let done = action(&mut self.members[sid - 1]);
        self.collect_output(sid);
        done
    }

    /// Runs `action` on one member and delivers all resulting packets.
    pub(crate) fn with_member_and_deliver<T>(
        &mut self,
        sid: MemberId,
        action: impl FnOnce(&mut TestServer) -> T,
    ) -> T {
        let done = self.with_member(sid, action);
        self.run_until_idle();
        done
    }

    /// Connects a client with a new session and discards the output.
    #[track_caller]
    pub(crate) fn connect(&mut self, sid: MemberId, client: u32) -> SessionId {
        self.with_member_and_deliver(sid, |s| s.request_session(client, SessionId::NONE, &[]));
        self.assert_transcript(&[&format!("{sid}/{client}: session")]);
        let slot = usize::try_from(client).expect("small");
        self.member(sid).sessions[slot]
    }

    /// Sends a connect request without waiting for the response.
    pub(crate) fn connect_without_waiting(&mut self, sid: MemberId, client: u32) {
        self.with_member_and_deliver(sid, |s| s.request_session(client, SessionId::NONE, &[]));
    }

    /// Removes and returns the output lines that were recorded since the last call.
    pub(crate) fn take_transcript(&mut self) -> Vec<String> {
        std::mem::take(&mut self.transcript)
    }

    /// Asserts that the output recorded since the last call consists of exactly these lines.
    #[track_caller]
    pub(crate) fn assert_transcript(&mut self, lines: &[&str]) {
        assert_eq!(std::mem::take(&mut self.transcript), lines);
    }

    /// Holds back a member's incoming packets until delivery is resumed.
    pub(crate) fn pause_inbound(&mut self, sid: MemberId) {
        self.paused.insert(sid);
    }

    /// Drops the packets that a paused member has not received yet.
    pub(crate) fn discard_inbound(&mut self, sid: MemberId) {
        self.packets.retain(|(to, _)| *to != sid);
    }

    /// Stops a member without closing its connections, as SIGSTOP does.
    pub(crate) fn freeze(&mut self, sid: MemberId) {
        self.pause_inbound(sid);
        self.frozen = Some(sid);
    }

    /// Returns the leader's endpoint of a learner's connection.
    fn leader_endpoint(&self, learner: MemberId) -> LinkId {
        let mut ends = self.ends.values();
        ends.find(|(owner, _)| *owner == learner).expect("a link").1
    }

    /// Holds back or releases the packets from a learner to its leader.
    pub(crate) fn set_uplink_stalled(&mut self, learner: MemberId, is_stalled: bool) {
        let link = self.leader_endpoint(learner);
        if is_stalled {
            self.stalled.insert(link);
        } else {
            self.stalled.remove(&link);
        }
        self.run_until_idle();
    }

    /// Resets a learner's connection to its leader, which loses the packets that are held back.
    pub(crate) fn reset_uplink(&mut self, learner: MemberId) {
        self.close_link(self.leader_endpoint(learner));
        self.run_until_idle();
    }

    /// Continues a frozen member.
    pub(crate) fn thaw(&mut self, sid: MemberId) {
        self.frozen = None;
        self.resume_inbound(sid);
    }

    /// Tells a learner that a part of a packet has arrived from its leader.
    pub(crate) fn deliver_partial_packet(&mut self, sid: MemberId) {
        let mut ends = self.ends.iter();
        let (&link, _) = ends.find(|(_, (owner, _))| *owner == sid).expect("a link");
        self.send_peer_input(sid, ox_zab::PeerInput::Receiving { link });
        self.run_until_idle();
    }

    pub(crate) fn resume_inbound(&mut self, sid: MemberId) {
        self.paused.remove(&sid);
        self.run_until_idle();
    }

    /// Sets whether a member's simulated disk completes writes immediately or stalls.
    pub(crate) fn set_disk_sync_enabled(&mut self, sid: MemberId, enabled: bool) {
        self.disk_syncs[sid - 1] = enabled;
        self.run_until_idle();
    }

    /// Delivers the packets that overtake the backlog of a paused member.
    pub(crate) fn deliver_urgent_packets(&mut self, sid: MemberId) {
        let is_urgent = |(to, input): &(MemberId, CoreInput)| match input {
            CoreInput::Peer(ox_zab::PeerInput::Received { packet, .. }) => {
                *to == sid && ox_zab::is_urgent_packet(packet)
            }
            _ => false,
        };
        while let Some(place) = self.packets.iter().position(is_urgent) {
            let (to, input) = self.packets.remove(place).expect("found");
            self.with_member_and_deliver(to, |s| s.handle_input(input));
        }
    }

    /// Removes the oldest relay message that a paused member has not received yet.
    pub(crate) fn take_relay_message(&mut self, sid: MemberId) -> Option<CoreInput> {
        let place = self.packets.iter().position(|(to, input)| {
            *to == sid && matches!(input, CoreInput::Peer(ox_zab::PeerInput::Relay { .. }))
        })?;
        self.packets.remove(place).map(|(_, input)| input)
    }

    /// Resumes a paused member, delivering only the connection-closed events.
    pub(crate) fn deliver_only_disconnects(&mut self, sid: MemberId) {
        let is_end = |(to, input): &(MemberId, CoreInput)| {
            *to == sid && matches!(input, CoreInput::Peer(ox_zab::PeerInput::Closed { .. }))
        };
        while let Some(place) = self.packets.iter().position(is_end) {
            let (to, input) = self.packets.remove(place).expect("found");
            self.with_member(to, |s| s.handle_input(input));
        }
    }

    /// Forwards a version check that is not part of a multi to the leader, as a learner running an
    /// old ZooKeeper version would.
    pub(crate) fn forward_check(
        &mut self,
        from: MemberId,
        session: SessionId,
        path: &str,
        version: i32,
    ) {
        let mut body = Vec::new();
        path.to_owned().encode(&mut body);
        version.encode(&mut body);
        self.forward_request(from, session, OpCode::Check, &body);
    }

    /// Forwards a create request to the leader on behalf of the given session.
    pub(crate) fn forward_create(&mut self, from: MemberId, session: SessionId, path: &str) {
        let body =
            encode_request_body(&RequestPayload::Request(create_request(path))).expect("a body");
        self.forward_request(from, session, OpCode::Create, &body);
    }

    fn forward_request(&mut self, from: MemberId, session: SessionId, op: OpCode, body: &[u8]) {
        let mut data = Vec::new();
        session.encode(&mut data);
        99.encode(&mut data);
        op.code().encode(&mut data);
        data.extend_from_slice(body);
        let mut packet = QuorumPacket::with_data(PacketType::Request, QuorumPacket::NO_ZXID, data);
        packet.authinfo = Some(Vec::new().into());
        self.send_to_leader(from, packet);
    }

    /// Sends a packet on a learner's connection, bypassing that learner.
    pub(crate) fn send_to_leader(&mut self, from: MemberId, packet: QuorumPacket) {
        let of_it = self.ends.values().find(|(owner, _)| *owner == from);
        let (_, link) = *of_it.expect("a learner has a connection");
        let (to, _) = self.ends[&link];
        self.send_peer_input(to, ox_zab::PeerInput::Received { link, packet });
        self.run_until_idle();
    }

    /// Sends the snapshot (SNAP) that a learner is waiting for. The snapshot contains the leader's
    /// current state, not the state when the SNAP packet was sent.
    pub(crate) fn send_pending_snapshot(&mut self, leader: MemberId) {
        let member = &mut self.members[leader - 1];
        let (link, describe) = member.pending_snapshot.take().expect("it owes one");
        let mut state = Box::new(member.replay_log());
        state.tree.set_last_zxid(describe);
        let (_, link) = self.ends[&link];
        let (to, _) = self.ends[&link];
        self.packets
            .push_back((to, CoreInput::State { link, state }));
        self.run_until_idle();
    }

    /// Partitions a member from the others, or reconnects it.
    pub(crate) fn set_reachable(&mut self, sid: MemberId, reachable: bool) {
        self.reachable[sid - 1] = reachable;
        if reachable {
            return;
        }
        let own = self.ends.iter().filter(|(_, (owner, _))| *owner == sid);
        let close_link: Vec<_> = own.map(|(end, _)| *end).collect();
        for end in close_link {
            self.close_link(end);
        }
        let server = ServerId(i64::try_from(sid).expect("small"));
        for other in (1..=self.members.len()).filter(|other| *other != sid) {
            self.send_peer_input(other, ox_zab::PeerInput::PeerDisconnected { server });
        }
        self.run_until_idle();
    }

    /// Advances the time on all members.
    pub(crate) fn advance_time(&mut self, ms: i64) {
        self.run_until_idle();
        let end = self.members[0].now_ms() + ms;
        loop {
            let due = (1..=self.members.len()).map(|sid| (self.next_deadline(sid), sid));
            let (at, sid) = due.min().expect("a member");
            let ends = self.timeouts.iter();
            let ends = ends.map(|(end, (timeouts, heard))| (heard.saturating_add(*timeouts), *end));
            let silent = ends.min().filter(|(silent_at, _)| *silent_at < at);
            let at = silent.map_or(at, |(silent_at, _)| silent_at);
            let now = self.members[0].now_ms();
            let by = at.clamp(now, end) - now;
            for member in &mut self.members {
                member.advance_clock(by);
            }
            if at > end {
                return;
            }
            if let Some((_, end)) = silent {
                self.close_link(end);
                self.run_until_idle();
            } else {
                self.with_member_and_deliver(sid, |s| {
                    s.handle_input(CoreInput::Timeout { delivered: true })
                });
            }
        }
    }

    fn next_deadline(&self, sid: MemberId) -> i64 {
        if self.frozen == Some(sid) {
            i64::MAX
        } else {
            self.member(sid)
                .core
                .poll_timeout()
                .map_or(i64::MAX, |due| due.0)
        }
    }

    /// Runs until no packets or disk tasks are ready.
    pub(crate) fn run_until_idle(&mut self) {
        loop {
            let is_watching = |(to, input): &(MemberId, CoreInput)| {
                !self.paused.contains(to) && !is_packet_for(input, &self.stalled)
            };
            if let Some(place) = self.packets.iter().position(is_watching) {
                let (to, mut input) = self.packets.remove(place).expect("found");
                self.corrupt_digest_if_enabled(&mut input);
                self.with_member(to, |s| s.handle_input(input));
            } else if !(1..=self.members.len()).any(|sid| self.run_next_disk_task(sid)) {
                return;
            }
        }
    }

    fn corrupt_digest_if_enabled(&self, input: &mut CoreInput) {
        match input {
            CoreInput::Peer(ox_zab::PeerInput::Notification { from, notification })
                if usize::try_from(from.0).ok() == self.apache =>
            {
                notification.data = None;
            }
            CoreInput::Peer(ox_zab::PeerInput::Received { packet, .. })
                if self.falsifies_digests && packet.r#type == PacketType::Proposal =>
            {
                // A record ends with its digest.
                let mut data = packet.data.take().expect("a record").to_vec();
                *data.last_mut().expect("a record") ^= 1;
                packet.data = Some(data.into());
            }
            _ => {}
        }
    }

    pub(crate) fn queued_disk_tasks(&self, sid: MemberId) -> Vec<&DiskTask> {
        self.disks[sid - 1].iter().collect()
    }

    /// Performs a member's next disk task. Returns false if there is none or the disk is stalled.
    fn run_next_disk_task(&mut self, sid: MemberId) -> bool {
        if !self.disk_syncs[sid - 1] {
            return false;
        }
        let Some(task) = self.disks[sid - 1].pop_front() else {
            return false;
        };
        let input = match task {
            DiskTask::Append(zxid) => CoreInput::Flushed(zxid),
            DiskTask::Request(request) => self.execute_disk_request(sid, request),
        };
        self.with_member(sid, |s| s.handle_input(input));
        true
    }

    fn execute_disk_request(&mut self, sid: MemberId, request: DiskRequest) -> CoreInput {
        let done = match request {
            DiskRequest::AcceptEpoch(epoch) => DiskCompletion::EpochAccepted(epoch),
            DiskRequest::AnnounceEpoch(epoch) => DiskCompletion::EpochAnnounced(epoch),
            DiskRequest::StoreCurrentEpoch(epoch) => DiskCompletion::CurrentEpochStored(epoch),
            DiskRequest::StorePendingConfig(_) | DiskRequest::StoreActiveConfig(_) => {
                DiskCompletion::ConfigStored
            }
            DiskRequest::Truncate { to, reload, .. } => {
                let state = Box::new(self.members[sid - 1].truncate_log(to));
                let last = state.tree.last_zxid();
                let done = DiskCompletion::Truncated { last };
                if reload {
                    return CoreInput::Reloaded { done, state };
                }
                done
            }
            DiskRequest::Install(_) => {
                let last = self.members[sid - 1].database.tree.last_zxid();
                DiskCompletion::Installed { last }
            }
            DiskRequest::StoreMetadata(_) | DiskRequest::StoreTermHistory(_) => {
                DiskCompletion::MetadataStored
            }
            DiskRequest::ResetEpoch => DiskCompletion::EpochReset,
            DiskRequest::Quarantine { is_foreign, .. } => {
                let state = Box::new(self.members[sid - 1].truncate_log(Zxid::ZERO));
                return CoreInput::Reloaded {
                    done: DiskCompletion::Quarantined { is_foreign },
                    state,
                };
            }
            DiskRequest::Reload => {
                let state = Box::new(self.members[sid - 1].replay_log());
                let last = state.tree.last_zxid();
                let done = DiskCompletion::Reloaded { last };
                return CoreInput::Reloaded { done, state };
            }
        };
        CoreInput::Peer(ox_zab::PeerInput::Done(done))
    }

    /// Collects a member's output and executes its network and disk requests.
    fn collect_output(&mut self, sid: MemberId) {
        let member = &mut self.members[sid - 1];
        self.transcript.extend(member.take_transcript());
        let peer_requests = std::mem::take(&mut member.peer_requests);
        for peer_requests in peer_requests {
            match peer_requests {
                PeerRequest::Append(zxid) => self.disks[sid - 1].push_back(DiskTask::Append(zxid)),
                PeerRequest::Disk(request) => {
                    self.disks[sid - 1].push_back(DiskTask::Request(request))
                }
                PeerRequest::Network(output) => self.execute_network_action(sid, output),
            }
        }
    }

    fn execute_network_action(&mut self, from: MemberId, output: NetworkAction) {
        let own = ServerId(i64::try_from(from).expect("small"));
        match output {
            NetworkAction::Notify { to, notification } => {
                let to = usize::try_from(to.0).expect("a member");
                if self.reachable[from - 1] && self.reachable[to - 1] {
                    let input = ox_zab::PeerInput::Notification {
                        from: own,
                        notification,
                    };
                    self.send_peer_input(to, input);
                }
            }
            NetworkAction::Relay { to, message } => {
                let to = usize::try_from(to.0).expect("a member");
                if self.reachable[from - 1] && self.reachable[to - 1] {
                    let message = Box::new(ox_zab::RelayMessage::parse(&message).expect("valid"));
                    self.send_peer_input(to, ox_zab::PeerInput::Relay { from: own, message });
                }
            }
            NetworkAction::Dial { server } | NetworkAction::DialMaster { server } => {
                let to = usize::try_from(server.0).expect("a member");
                let link = (self.reachable[from - 1] && self.reachable[to - 1])
                    .then(|| self.create_link(from, to));
                if let Some((_, link)) = link {
                    let accepted = match output {
                        NetworkAction::Dial { .. } => ox_zab::PeerInput::Accepted { link },
                        _ => ox_zab::PeerInput::AcceptedObserver { link },
                    };
                    self.send_peer_input(to, accepted);
                }
                let link = link.map(|(ours, _)| ours);
                self.send_peer_input(from, ox_zab::PeerInput::Dialed { server, link });
            }
            NetworkAction::Send { link, mut packet } => {
                if self.apache == Some(from) {
                    match packet.r#type {
                        PacketType::LeaderInfo => packet.data = packet.data.map(|it| it.slice(..4)),
                        PacketType::Ping => packet.data = None,
                        _ => {}
                    }
                }
                if let Some(&(_, link)) = self.ends.get(&link)
                    && let Some(&(to, _)) = self.ends.get(&link)
                {
                    let now = self.members[0].now_ms();
                    if let Some((_, heard)) = self.timeouts.get_mut(&link) {
                        *heard = now;
                    }
                    self.send_peer_input(to, ox_zab::PeerInput::Received { link, packet });
                }
            }
            NetworkAction::Close { link } => {
                self.timeouts.remove(&link);
                if let Some((_, other)) = self.ends.remove(&link) {
                    self.notify_link_closed(other);
                }
            }
            NetworkAction::ReadTimeout { link, after_ms } => {
                if self.ends.contains_key(&link) {
                    self.timeouts
                        .insert(link, (after_ms, self.members[0].now_ms()));
                }
            }
            NetworkAction::Search { link, .. } => {
                let found = LogSearchResult::Unusable;
                self.send_peer_input(from, ox_zab::PeerInput::LogSearched { link, found });
            }
            NetworkAction::DialPeers
            | NetworkAction::Overtaking { .. }
            | NetworkAction::Members { .. } => {}
            other => panic!("unsupported output: {other:?}"),
        }
    }

    /// Creates a connection and returns both endpoints.
    fn create_link(&mut self, from: MemberId, to: MemberId) -> (LinkId, LinkId) {
        let (ours, theirs) = (LinkId(self.next_link), LinkId(self.next_link + 1));
        self.next_link += 2;
        self.ends.insert(ours, (from, theirs));
        self.ends.insert(theirs, (to, ours));
        (ours, theirs)
    }

    /// Closes both ends of a connection.
    fn close_link(&mut self, endpoint: LinkId) {
        let other = self.ends.get(&endpoint).map(|(_, other)| *other);
        self.notify_link_closed(endpoint);
        if let Some(other) = other {
            self.notify_link_closed(other);
        }
    }

    /// Notifies the member that owns this connection endpoint that the connection has closed,
    /// unless the member has already been notified.
    fn notify_link_closed(&mut self, link: LinkId) {
        self.timeouts.remove(&link);
        if let Some((owner, _)) = self.ends.remove(&link) {
            self.send_peer_input(owner, ox_zab::PeerInput::Closed { link });
        }
    }

    fn send_peer_input(&mut self, recipient: MemberId, input: ox_zab::PeerInput) {
        self.packets.push_back((recipient, CoreInput::Peer(input)));
    }
}
