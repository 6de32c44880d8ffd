//! A deterministic harness that connects members through their inputs and outputs. Disk operations
//! complete immediately, and time advances only when no event is ready.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use ox_proto::time::MonotonicMs;
use ox_proto::{
    ClusterId, EnsembleConfig, Id, MemberRole, OpCode, PacketType, PeerState, QuorumPacket,
    ServerId, Zxid,
};
use ox_zab::{
    CoreAction, DiskCompletion, DiskRequest, ElectionTiming, InitialMembership, LinkId, LogHistory,
    LogSearchResult, NetworkAction, Peer, PeerInput, PeerOutput, PersistedEpochs, QuarantinePolicy,
    ServingRole, ZabSettings,
};

use crate::simulation::support::{build_noop_record, build_reconfig_payload};

/// How long a failing connection attempt takes.
const FAILED_DIAL_DURATION_MS: i64 = 1000;

/// An event in flight to a server.
enum ServerEvent {
    Input(PeerInput),
    /// Another server's snapshot, which follows a SNAP packet.
    State {
        link: LinkId,
        applied: Vec<Zxid>,
    },
}

/// A simulated server: a Zab peer together with its simulated database and disk.
pub(crate) struct SimulatedServer {
    pub(crate) peer: Peer,
    /// The role and epoch in which the server is serving clients.
    pub(crate) role: Option<(ServingRole, u32)>,
    /// The transactions that the server's database has applied.
    pub(crate) applied: Vec<Zxid>,
    /// The zxid of the last SNAP packet received.
    snap: Zxid,
    /// The number of `sync` requests from this server's clients that have completed.
    pub(crate) synced: usize,
    /// The responses received to this server's session revalidation requests.
    pub(crate) revalidated: Vec<Bytes>,
    /// The requests that learners forwarded to this server while it was the leader.
    pub(crate) requests: Vec<(Bytes, Vec<Id>)>,
    /// The session data received in pings.
    pub(crate) touched: Vec<u8>,
    /// The number of LOOKING votes that the server has sent for itself.
    pub(crate) elections: usize,
    /// The version of the proposed configuration on the server's disk.
    pub(crate) pending_version: i64,
    /// The cluster ID on the server's disk.
    pub(crate) cluster: ClusterId,
    /// The zxids of the transactions that the server has moved out of its log into quarantine.
    pub(crate) quarantined: Vec<Zxid>,
    /// Whether the snapshots that the server receives contradict its history.
    pub(crate) receives_foreign_snapshots: bool,
    /// What the server kept of its history when it last installed a snapshot.
    pub(crate) quarantine_policy: Option<QuarantinePolicy>,
    /// Whether the server's disk is hung.
    disk_hangs: bool,
    /// The disk requests that are queued while the disk is hung.
    queued_requests: Vec<DiskRequest>,
}

/// A connection endpoint: a server ID, and the ID that this server uses for the connection.
type LinkEnd = (ServerId, LinkId);

/// A simulated ensemble: the servers and the network between them.
pub(crate) struct SimulatedEnsemble {
    pub(crate) now: i64,
    pub(crate) servers: BTreeMap<ServerId, SimulatedServer>,
    due: VecDeque<(ServerId, ServerEvent)>,
    later: BTreeMap<(i64, u64), (ServerId, ServerEvent)>,
    ends: BTreeMap<LinkEnd, LinkEnd>,
    next: u64,
    /// The `sync` requests that are pending until [`SimulatedEnsemble::answer_sync`] is called.
    syncs: VecDeque<(ServerId, LinkId)>,
    /// The blocked network paths. In each pair, the first server cannot connect to the second.
    pub(crate) cut: BTreeSet<(ServerId, ServerId)>,
    /// Whether a leader closes its election connection to each learner that is dialing it.
    pub(crate) restarts_election_listener: bool,
    /// The last setting of overtaking, by sender and recipient.
    pub(crate) overtaking: BTreeMap<(i64, i64), bool>,
    /// The packets delivered to fake learners.
    received: BTreeMap<LinkEnd, Vec<QuorumPacket>>,
    closed: BTreeSet<LinkEnd>,
}

/// The connection endpoint of a fake learner, whose packets are sent and received directly by the
/// test.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FakeLearner(LinkEnd);

/// Returns a member with an empty disk. A server that is not listed in `config` acts as a
/// participant that is joining the ensemble.
pub(crate) fn new_empty_member(settings: ZabSettings, config: &Arc<EnsembleConfig>) -> Peer {
    let own = config.members.get(&settings.own);
    let membership = InitialMembership {
        proposed: None,
        role: own.map_or(MemberRole::Participant, |own| own.role),
        config: Arc::clone(config),
        epochs: PersistedEpochs {
            accepted: 0,
            current: Some(0),
        },
        timing: ElectionTiming::default(),
    };
    Peer::new_member(settings, membership, LogHistory::new(Zxid::ZERO, 500))
}

impl SimulatedEnsemble {
    /// Creates an ensemble whose members have not been started.
    pub(crate) fn new(peers: impl IntoIterator<Item = (i64, Peer)>) -> Self {
        let mut world = Self {
            now: 0,
            servers: BTreeMap::new(),
            due: VecDeque::new(),
            later: BTreeMap::new(),
            ends: BTreeMap::new(),
            next: 1,
            syncs: VecDeque::new(),
            cut: BTreeSet::new(),
            restarts_election_listener: false,
            overtaking: BTreeMap::new(),
            received: BTreeMap::new(),
            closed: BTreeSet::new(),
        };
        for (id, peer) in peers {
            world.add_member(id, peer);
        }
        world
    }

    /// Adds a member without starting it.
    pub(crate) fn add_member(&mut self, id: i64, peer: Peer) {
        let server = SimulatedServer {
            peer,
            role: None,
            applied: Vec::new(),
            snap: Zxid::ZERO,
            synced: 0,
            revalidated: Vec::new(),
            requests: Vec::new(),
            touched: Vec::new(),
            elections: 0,
            pending_version: 0,
            cluster: ClusterId::UNASSIGNED,
            quarantined: Vec::new(),
            receives_foreign_snapshots: false,
            quarantine_policy: None,
            disk_hangs: false,
            queued_requests: Vec::new(),
        };
        self.servers.insert(ServerId(id), server);
    }

    pub(crate) fn start(&mut self, server: i64) {
        let now = self.now;
        self.server_mut(server).peer.start(MonotonicMs(now));
        self.process_outputs(ServerId(server));
    }

    pub(crate) fn server_mut(&mut self, server: i64) -> &mut SimulatedServer {
        self.servers.get_mut(&ServerId(server)).unwrap()
    }

    /// Returns the established leader, if any.
    pub(crate) fn leader(&self) -> Option<ServerId> {
        let mut leading = self
            .servers
            .iter()
            .filter(|(_, server)| matches!(server.role, Some((ServingRole::Leading, _))));
        let (&leader, _) = leading.next()?;
        assert!(leading.next().is_none(), "two servers are leading");
        Some(leader)
    }

    /// Makes a server's disk stop completing operations.
    pub(crate) fn hang_disk(&mut self, server: i64) {
        self.server_mut(server).disk_hangs = true;
    }

    /// Completes the pending log writes of a hung disk.
    pub(crate) fn flush(&mut self, server: i64) {
        let last = self.server_mut(server).peer.history().last_zxid();
        self.deliver_input(ServerId(server), PeerInput::Flushed(last));
        self.deliver_ready_events();
    }

    /// Resumes a hung disk.
    pub(crate) fn heal_disk(&mut self, server: i64) {
        let healed = self.server_mut(server);
        healed.disk_hangs = false;
        let done: Vec<_> = std::mem::take(&mut healed.queued_requests)
            .into_iter()
            .map(|request| healed.complete_disk_request(request))
            .collect();
        for done in done {
            self.deliver_input(ServerId(server), PeerInput::Done(done));
        }
        self.flush(server);
    }

    /// Runs until `condition` holds. Panics if that takes longer than `timeout_ms`.
    #[track_caller]
    pub(crate) fn run_until(&mut self, timeout_ms: i64, condition: impl Fn(&mut Self) -> bool) {
        let end = self.now + timeout_ms;
        self.deliver_ready_events();
        while !condition(self) {
            assert!(self.now < end, "goal not reached within {timeout_ms} ms");
            self.advance_clock(end);
        }
    }

    /// Runs for `duration_ms` milliseconds of virtual time.
    pub(crate) fn run_for(&mut self, duration_ms: i64) {
        let end = self.now + duration_ms;
        self.deliver_ready_events();
        while self.now < end {
            self.advance_clock(end);
        }
    }

    /// Advances to the next timer or delayed event.
    fn advance_clock(&mut self, end: i64) {
        let timeouts = self
            .servers
            .values()
            .filter_map(|server| Some(server.peer.poll_timeout()?.0));
        let arrivals = self.later.keys().map(|&(at, _)| at);
        let next = timeouts.chain(arrivals).min().unwrap_or(end);
        self.now = next.clamp(self.now, end);
        while let Some(entry) = self.later.first_entry() {
            if entry.key().0 > self.now {
                break;
            }
            self.due.push_back(entry.remove());
        }
        let due: Vec<_> = self
            .servers
            .iter()
            .filter(|(_, server)| MonotonicMs(self.now).has_reached(server.peer.poll_timeout()))
            .map(|(&id, _)| id)
            .collect();
        for server in due {
            self.deliver_input(server, PeerInput::Timeout { delivered: true });
        }
        self.deliver_ready_events();
    }

    /// Delivers all ready events.
    pub(crate) fn deliver_ready_events(&mut self) {
        while let Some((to, event)) = self.due.pop_front() {
            self.deliver_event(to, event);
        }
    }

    fn deliver_event(&mut self, to: ServerId, event: ServerEvent) {
        let now = self.now;
        let server = self.servers.get_mut(&to).unwrap();
        match event {
            ServerEvent::Input(input) => {
                if let PeerInput::Received { packet, .. } = &input
                    && packet.r#type == PacketType::Snap
                {
                    server.snap = packet.zxid;
                }
                server.peer.handle_input(MonotonicMs(now), input);
            }
            ServerEvent::State { link, applied } => {
                let shared = applied.iter().rfind(|zxid| server.applied.contains(zxid));
                let shared = (!server.receives_foreign_snapshots)
                    .then(|| shared.copied().unwrap_or_default());
                server.applied = applied;
                server.peer.handle_input(
                    MonotonicMs(now),
                    PeerInput::SnapshotReceived { link, shared },
                );
            }
        }
        self.process_outputs(to);
    }

    /// Passes an input to a server.
    pub(crate) fn deliver_input(&mut self, server: ServerId, input: PeerInput) {
        self.deliver_event(server, ServerEvent::Input(input));
    }

    /// Resets the quorum connections of a running server.
    pub(crate) fn close_links(&mut self, server: i64) {
        let id = ServerId(server);
        while let Some(&(_, link)) = self.ends.keys().find(|(at, _)| *at == id) {
            self.close((id, link));
            self.deliver_input(id, PeerInput::Closed { link });
        }
    }

    /// Removes a server and closes its connections.
    pub(crate) fn kill_server(&mut self, server: i64) {
        let gone = ServerId(server);
        self.servers.remove(&gone);
        self.due.retain(|(to, _)| *to != gone);
        self.later.retain(|_, (to, _)| *to != gone);
        let links: Vec<_> = self
            .ends
            .keys()
            .filter(|(at, _)| *at == gone)
            .copied()
            .collect();
        for end in links {
            self.close(end);
        }
        let others: Vec<_> = self.servers.keys().copied().collect();
        for other in others {
            self.due.push_back((
                other,
                ServerEvent::Input(PeerInput::PeerDisconnected { server: gone }),
            ));
        }
        self.deliver_ready_events();
    }

    /// Makes the leader propose a transaction, and returns its zxid.
    pub(crate) fn propose(&mut self, session: i64, cxid: i32) -> Zxid {
        let (leader, zxid) = self.next_proposal();
        let (_, payload) = build_noop_record(zxid, session, cxid);
        let now = self.now;
        self.server_mut(leader.0)
            .peer
            .propose(MonotonicMs(now), zxid, payload);
        self.flush_proposal(leader, zxid)
    }

    /// Makes the leader propose `config`, with the proposal's zxid as its version.
    pub(crate) fn propose_reconfig(&mut self, mut config: EnsembleConfig) -> Zxid {
        let (leader, zxid) = self.next_proposal();
        config.version = zxid.0;
        let payload = build_reconfig_payload(&config);
        let (now, peer) = (self.now, &mut self.server_mut(leader.0).peer);
        peer.propose_reconfig(MonotonicMs(now), zxid, payload, config);
        self.flush_proposal(leader, zxid)
    }

    fn next_proposal(&self) -> (ServerId, Zxid) {
        let leader = self.leader().unwrap();
        (leader, self.servers[&leader].peer.next_zxid().unwrap())
    }

    fn flush_proposal(&mut self, leader: ServerId, zxid: Zxid) -> Zxid {
        if !self.servers[&leader].disk_hangs {
            self.due
                .push_back((leader, ServerEvent::Input(PeerInput::Flushed(zxid))));
        }
        self.process_outputs(leader);
        zxid
    }

    /// Connects a fake learner to a server's observer master port or quorum port.
    pub(crate) fn connect_fake_learner(
        &mut self,
        server: i64,
        via_observer_master: bool,
    ) -> FakeLearner {
        self.next += 1;
        let fake_id = ServerId(1000 + i64::try_from(self.next).unwrap());
        let (near, link) = self.connect(fake_id, ServerId(server));
        self.deliver_input(
            ServerId(server),
            if via_observer_master {
                PeerInput::AcceptedObserver { link }
            } else {
                PeerInput::Accepted { link }
            },
        );
        FakeLearner((fake_id, near))
    }

    /// Sends a packet from a fake learner.
    pub(crate) fn send_from_fake_learner(&mut self, learner: FakeLearner, packet: QuorumPacket) {
        self.send(learner.0, packet);
        self.deliver_ready_events();
    }

    /// Takes the packets that a fake learner has received.
    pub(crate) fn take_received(&mut self, learner: FakeLearner) -> Vec<QuorumPacket> {
        self.received.remove(&learner.0).unwrap_or_default()
    }

    pub(crate) fn is_closed(&self, learner: FakeLearner) -> bool {
        self.closed.contains(&learner.0)
    }

    /// Forwards a local client's request from `server` to the leader.
    pub(crate) fn forward_to_leader(&mut self, server: i64, packet: QuorumPacket) {
        let now = self.now;
        self.server_mut(server)
            .peer
            .send_to_leader(MonotonicMs(now), packet);
        self.process_outputs(ServerId(server));
    }

    /// Returns the servers that `server` is connected to.
    pub(crate) fn connected_servers(&self, server: i64) -> Vec<i64> {
        let own = self
            .ends
            .iter()
            .filter(|((at, _), _)| *at == ServerId(server));
        own.map(|(_, (to, _))| to.0).collect()
    }

    fn close(&mut self, from: LinkEnd) {
        let Some(to) = self.ends.remove(&from) else {
            return;
        };
        self.ends.remove(&to);
        self.overtaking.remove(&(from.0.0, to.0.0));
        self.overtaking.remove(&(to.0.0, from.0.0));
        if self.servers.contains_key(&to.0) {
            let link = to.1;
            self.due
                .push_back((to.0, ServerEvent::Input(PeerInput::Closed { link })));
        } else {
            self.closed.insert(to);
        }
    }

    fn next_link(&mut self) -> LinkId {
        self.next += 1;
        LinkId(self.next)
    }

    fn connect(&mut self, from: ServerId, to: ServerId) -> (LinkId, LinkId) {
        let (near, far) = (self.next_link(), self.next_link());
        self.ends.insert((from, near), (to, far));
        self.ends.insert((to, far), (from, near));
        (near, far)
    }

    pub(crate) fn process_outputs(&mut self, id: ServerId) {
        while let Some(server) = self.servers.get_mut(&id)
            && let Some(output) = server.peer.poll_output()
        {
            self.perform_output(id, output);
        }
    }

    fn schedule_input(&mut self, server: ServerId, at: i64, input: PeerInput) {
        self.next += 1;
        self.later
            .insert((at, self.next), (server, ServerEvent::Input(input)));
    }

    fn perform_output(&mut self, id: ServerId, output: PeerOutput) {
        match output {
            PeerOutput::Core(output) => self.perform_core_action(id, output),
            PeerOutput::Disk(request) => {
                let server = self.servers.get_mut(&id).unwrap();
                if server.disk_hangs {
                    server.queued_requests.push(*request);
                } else {
                    let done = PeerInput::Done(server.complete_disk_request(*request));
                    self.due.push_back((id, ServerEvent::Input(done)));
                }
            }
            PeerOutput::Network(output) => self.perform_network_action(id, output),
        }
    }

    fn perform_core_action(&mut self, id: ServerId, output: CoreAction) {
        let now = self.now;
        let server = self.servers.get_mut(&id).unwrap();
        match output {
            CoreAction::Append { record, .. } => {
                let zxid = record.header.zxid;
                if !server.disk_hangs {
                    let flushed = ServerEvent::Input(PeerInput::Flushed(zxid));
                    self.due.push_back((id, flushed));
                }
            }
            CoreAction::Commit(zxid) => server.applied.push(zxid),
            CoreAction::Apply { record } => {
                let zxid = record.header.zxid;
                if server.applied.last().is_none_or(|&last| last < zxid) {
                    server.applied.push(zxid);
                }
            }
            CoreAction::Serve { role, epoch, .. } => server.role = Some((role, epoch)),
            CoreAction::StopServing { .. } => server.role = None,
            CoreAction::SendSnapshot { link } => {
                let applied = server.applied.clone();
                if let Some(&(to, link)) = self.ends.get(&(id, link))
                    && self.servers.contains_key(&to)
                {
                    self.due
                        .push_back((to, ServerEvent::State { link, applied }));
                }
            }
            CoreAction::Request {
                link, data, ids, ..
            } => {
                server.requests.push((Bytes::clone(&data), ids.to_vec()));
                self.answer_request(id, link, &data);
            }
            CoreAction::Revalidate { link, data } => {
                let answer = [&data[..8], &[1]].concat();
                let zxid = QuorumPacket::NO_ZXID;
                let packet = QuorumPacket::with_data(PacketType::Revalidate, zxid, answer);
                let awaits = server.peer.last_proposed();
                server
                    .peer
                    .add_revalidation(MonotonicMs(now), Some(link), packet, awaits);
            }
            CoreAction::Touched { data } => server.touched.extend_from_slice(&data),
            CoreAction::Pinged { zxid } => {
                let touched = std::mem::take(&mut server.touched);
                let packet = QuorumPacket::with_data(PacketType::Ping, zxid, touched);
                server.peer.send_to_leader(MonotonicMs(now), packet);
            }
            CoreAction::Synced => server.synced += 1,
            CoreAction::Revalidated { data } => server.revalidated.push(data),
            CoreAction::Forget { .. }
            | CoreAction::DiscardDatabase
            | CoreAction::Report(_)
            | CoreAction::SessionExpired(_)
            | CoreAction::Confirmed
            | CoreAction::Relayed(_)
            | CoreAction::ReportsCollected(_)
            | CoreAction::SessionMoved(_)
            | CoreAction::RevalidationSent(_) => {}
        }
    }

    fn perform_network_action(&mut self, id: ServerId, output: NetworkAction) {
        match output {
            NetworkAction::Notify { to, notification } => {
                let own = notification.leader == id;
                if own && notification.state == Some(PeerState::Looking) {
                    self.servers.get_mut(&id).unwrap().elections += 1;
                }
                if self.servers.contains_key(&to) {
                    let from = id;
                    let input = PeerInput::Notification { from, notification };
                    self.due.push_back((to, ServerEvent::Input(input)));
                }
            }
            NetworkAction::Dial { server: to } => {
                if self.restarts_election_listener {
                    let closed = PeerInput::PeerDisconnected { server: to };
                    self.due.push_back((id, ServerEvent::Input(closed)));
                }
                self.dial(id, to, |link| PeerInput::Accepted { link });
            }
            NetworkAction::DialMaster { server: to } => {
                self.dial(id, to, |link| PeerInput::AcceptedObserver { link });
            }
            NetworkAction::Send { link, packet } => self.send((id, link), packet),
            NetworkAction::Search { link, .. } => {
                let found = LogSearchResult::Unusable;
                let found = ServerEvent::Input(PeerInput::LogSearched { link, found });
                self.due.push_back((id, found));
            }
            NetworkAction::Close { link } => self.close((id, link)),
            NetworkAction::Overtaking { link, max_lead_ms } => {
                if let Some(&(to, _)) = self.ends.get(&(id, link)) {
                    self.overtaking.insert((id.0, to.0), max_lead_ms.is_some());
                }
            }
            NetworkAction::SendLog { .. } => panic!("log searches never succeed in this harness"),
            NetworkAction::DialPeers
            | NetworkAction::Relay { .. }
            | NetworkAction::Members { .. }
            | NetworkAction::ReadTimeout { .. } => {}
        }
    }

    fn dial(
        &mut self,
        id: ServerId,
        to: ServerId,
        make_accept_input: impl Fn(LinkId) -> PeerInput,
    ) {
        if self.cut.contains(&(id, to)) || !self.servers.contains_key(&to) {
            let link = None;
            self.schedule_input(
                id,
                self.now + FAILED_DIAL_DURATION_MS,
                PeerInput::Dialed { server: to, link },
            );
            return;
        }
        let (near, far) = self.connect(id, to);
        self.due
            .push_back((to, ServerEvent::Input(make_accept_input(far))));
        let link = Some(near);
        let dialed = PeerInput::Dialed { server: to, link };
        self.due.push_back((id, ServerEvent::Input(dialed)));
    }

    fn send(&mut self, from: LinkEnd, packet: QuorumPacket) {
        let Some(&(to, link)) = self.ends.get(&from) else {
            return;
        };
        if self.servers.contains_key(&to) {
            let input = PeerInput::Received { link, packet };
            self.due.push_back((to, ServerEvent::Input(input)));
        } else {
            self.received.entry((to, link)).or_default().push(packet)
        }
    }

    /// Handles a forwarded request on the leader: queues a `sync` request, and proposes any other
    /// request as a transaction.
    fn answer_request(&mut self, leader: ServerId, link: LinkId, data: &[u8]) {
        let session = i64::from_be_bytes(data[..8].try_into().unwrap());
        let cxid = i32::from_be_bytes(data[8..12].try_into().unwrap());
        let op = i32::from_be_bytes(data[12..16].try_into().unwrap());
        if op == OpCode::Sync.code() {
            self.syncs.push_back((leader, link));
        } else {
            self.propose(session, cxid);
        }
    }

    /// Makes the leader respond to the oldest pending sync request.
    pub(crate) fn answer_sync(&mut self) {
        let (leader, link) = self.syncs.pop_front().unwrap();
        let now = self.now;
        let peer = &mut self.servers.get_mut(&leader).unwrap().peer;
        peer.add_sync(MonotonicMs(now), Some(link));
        self.process_outputs(leader);
        self.deliver_ready_events();
    }
}

impl SimulatedServer {
    fn complete_disk_request(&mut self, request: DiskRequest) -> DiskCompletion {
        match request {
            DiskRequest::AcceptEpoch(epoch) => DiskCompletion::EpochAccepted(epoch),
            DiskRequest::AnnounceEpoch(epoch) => DiskCompletion::EpochAnnounced(epoch),
            DiskRequest::StoreCurrentEpoch(epoch) => DiskCompletion::CurrentEpochStored(epoch),
            DiskRequest::Truncate { to, .. } => {
                self.applied.retain(|&zxid| zxid <= to);
                DiskCompletion::Truncated { last: to }
            }
            DiskRequest::Install(policy) => {
                self.quarantine_policy = Some(policy);
                let last = self.applied.last().copied().unwrap_or(Zxid::ZERO);
                DiskCompletion::Installed {
                    last: last.max(self.snap),
                }
            }
            DiskRequest::StorePendingConfig(config) => {
                self.pending_version = config.version;
                DiskCompletion::ConfigStored
            }
            DiskRequest::StoreActiveConfig(_) => DiskCompletion::ConfigStored,
            DiskRequest::StoreTermHistory(_) => DiskCompletion::MetadataStored,
            DiskRequest::StoreMetadata(metadata) => {
                self.cluster = metadata.lineage.cluster;
                DiskCompletion::MetadataStored
            }
            DiskRequest::ResetEpoch => DiskCompletion::EpochReset,
            DiskRequest::Quarantine { is_foreign, .. } => {
                self.quarantined.append(&mut self.applied);
                DiskCompletion::Quarantined { is_foreign }
            }
            DiskRequest::Reload => DiskCompletion::Reloaded {
                last: self.peer.history().last_zxid(),
            },
        }
    }
}
