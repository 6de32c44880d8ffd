//! The quorum transport: election connections, learner links and snapshot transfer.
//!
//! The core task owns [`QuorumTransport`], which converts network events to core inputs and
//! executes core outputs without blocking. Invariant: it makes no protocol decisions. Source:
//! `QuorumPeer.java`; quorum.md 2, 4 and 7.

mod address_file;
mod log_search;
mod log_source;
pub(crate) mod replaced_tree;
mod snapshot;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ox_config::{EnsembleSettings, KnownHosts, member_hosts};
use ox_proto::{
    Endpoint, EnsembleConfig, EnsembleMember, LearnerInfo, Notification, PacketType, PeerAddress,
    QuorumPacket, ServerId, Zxid,
};
use ox_replica::{CoreInput, SyncSnapshotEncoder};
use ox_store::{LogMatch, LogRangeReader, search_log, search_time_limit};
use ox_tls::QuorumTls;
use ox_zab::{LinkId, LogSearchResult, NetworkAction, is_urgent_packet};
use ox_zab_net::{
    CloseReason, ElectionEvent, ElectionReceiver, ElectionTransport, LearnerListener,
    LearnerPortKind, LearnerTransport, LinkEvent, MemberConfigs, ObserverPortGuard, QuorumLink,
};
use tokio::sync::mpsc;
use tracing::Level;

use crate::clients::ports::ClientAddresses;
use crate::context::ServerContext;
use crate::error::PortError;
use crate::events::{Event, EventKind, EventRecord};
use crate::link_traffic::{LinkTrafficStats, ObserverReport};
use crate::settings;
use crate::storage::ServerStorage;
use address_file::AddressFileWriter;
use log_search::LogSearch;
use log_source::LogSource;
use snapshot::{SnapshotGate, SnapshotReceiver, SnapshotSender};

/// The capacity of the event channel to the core. It carries events from
/// leader-learner connections and the results of transaction log searches. When it is full, the
/// connections stop reading and TCP applies backpressure to the peers.
const EVENT_CHANNEL_CAPACITY: usize = 256;

/// An event for the core, from a leader-learner connection or from a search of the
/// transaction log.
pub(crate) enum PeerEvent {
    /// An event on a leader-learner connection.
    Link(LinkEvent),
    /// The result of searching the on-disk log for a learner's zxid. `None` means that it needs a
    /// snapshot.
    Found {
        link: LinkId,
        found: Option<LogMatch>,
    },
}

impl From<LinkEvent> for PeerEvent {
    fn from(event: LinkEvent) -> Self {
        Self::Link(event)
    }
}

/// The channels that receive votes and events from other ensemble members.
pub(crate) struct PeerReceivers {
    votes: ElectionReceiver,
    events: mpsc::Receiver<PeerEvent>,
}

/// An election event or a quorum connection event for the core.
pub(crate) enum PeerInput {
    /// A leader election event. Any vote that it contains has not been decoded yet.
    Election(ElectionEvent),
    Event(PeerEvent),
}

impl PeerReceivers {
    /// Waits for the next input. This method is cancel safe.
    pub(crate) async fn next(&mut self) -> PeerInput {
        tokio::select! {
            heard = self.votes.next() => PeerInput::Election(heard),
            Some(event) = self.events.recv() => PeerInput::Event(event),
        }
    }

    /// Returns the next election event if one is ready.
    pub(crate) fn try_next_vote(&mut self) -> Option<ElectionEvent> {
        self.votes.try_next()
    }

    /// Returns the next event if one is ready.
    pub(crate) fn try_next(&mut self) -> Option<PeerEvent> {
        self.events.try_recv().ok()
    }
}

/// Why the connection to a leader or an observer master ended.
pub(crate) struct LinkFailure {
    pub(crate) reason: String,
    /// Whether the peer was silent or unreachable, as opposed to closing the connection.
    pub(crate) is_timeout: bool,
}

impl LinkFailure {
    fn new(reason: &CloseReason) -> Self {
        let is_timeout = match reason {
            CloseReason::ReadTimeout | CloseReason::WriteTimeout | CloseReason::Backlog(_) => true,
            CloseReason::Broken(error) => matches!(
                error.kind(),
                ErrorKind::TimedOut | ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable
            ),
            _ => false,
        };
        Self {
            reason: reason.to_string(),
            is_timeout,
        }
    }
}

/// A leader-learner connection, with the state that ends when it closes.
struct LinkState {
    connection: QuorumLink,
    traffic: LinkTrafficStats,
    search: Option<LogSearch>,
}

impl LinkState {
    fn new(connection: QuorumLink, traffic: LinkTrafficStats) -> Self {
        Self {
            connection,
            traffic,
            search: None,
        }
    }
}

/// Logs the server ID that a learner claims in its first packet, with its address. The core, which logs
/// whether it accepts the learner, knows no addresses.
#[cold]
fn log_learner_address(info: &QuorumPacket, address: SocketAddr) {
    if let Some(Ok(info)) = info.data.as_deref().map(LearnerInfo::parse) {
        tracing::info!(sid = info.server.0, %address, "new connection from a learner");
    }
}

/// This server's connections to the other members.
pub(crate) struct QuorumTransport {
    storage: Arc<ServerStorage>,
    tls: Option<Arc<QuorumTls>>,
    client_addresses: Arc<ClientAddresses>,
    own: ServerId,
    /// This server's entry in the newest configuration that lists it. The entry determines the
    /// addresses to bind.
    own_member: EnsembleMember,
    listens_on_all: bool,
    known_hosts: KnownHosts,
    config: Arc<EnsembleConfig>,
    last_seen: Arc<EnsembleConfig>,
    election: ElectionTransport,
    address_file: AddressFileWriter,
    learner: LearnerTransport<PeerEvent>,
    events: mpsc::Sender<PeerEvent>,
    links: BTreeMap<LinkId, LinkState>,
    search_time_limit: Duration,
    /// The outgoing connections to a leader or an observer master that are still being established.
    dialing: BTreeMap<LinkId, ServerId>,
    /// Blocks snapshot loading on each outgoing connection that has not received SNAP.
    snapshot_gates: BTreeMap<LinkId, SnapshotGate>,
    /// The entries to release once the core has handled its current inputs, which include SNAP.
    due_gates: Vec<SnapshotGate>,
    /// The port on which this server accepts connections from observers (`observerMasterPort`), if
    /// one is configured.
    ///
    /// The port's addresses are stored in `observer_endpoints`. The `serves_observers` field holds
    /// a guard while the port accepts connections.
    observer_port: Option<u16>,
    observer_endpoints: Vec<Endpoint>,
    serves_observers: Option<ObserverPortGuard>,
    /// The results of network operations that completed immediately, waiting to be passed to the
    /// core.
    completions: VecDeque<CoreInput>,
    record: Arc<EventRecord>,
    /// The members that have sent a message since their election connection last closed.
    heard: BTreeSet<ServerId>,
    upstream_failure: Option<LinkFailure>,
}

impl QuorumTransport {
    /// Binds the election port and the quorum port.
    pub(crate) async fn open(
        ensemble: &EnsembleSettings,
        context: &ServerContext,
    ) -> Result<(Self, PeerReceivers), PortError> {
        let (families, credentials) = (context.config.families, &context.security.quorum);
        let storage = Arc::clone(&context.storage);
        let client_addresses = Arc::clone(&context.clients.addresses);
        let mut known_hosts = KnownHosts::read(ensemble);
        let config = Arc::new(known_hosts.resolve(&ensemble.members));
        let own = &config.members[&ensemble.id];
        let on_all = ensemble.settings.listen_on_all_addresses;
        let quorum = endpoints_to_bind(on_all, own, |address| address.quorum_port);
        let settings = &ensemble.settings;

        let attempts = settings.election.bind_attempts.unwrap_or(0);
        let listener = LearnerListener::bind(&quorum, families, attempts).await;
        let listener = listener.map_err(PortError::Quorum)?;
        let (election, votes) = ElectionTransport::bind(
            settings::election_settings(ensemble, families, credentials),
            &endpoints_to_bind(on_all, own, |address| address.election_port),
            MemberConfigs {
                committed: Arc::clone(&config),
                last_seen: None,
            },
            Arc::clone(&context.members),
        )
        .await
        .map_err(PortError::Election)?;
        let data_dir = &context.config.data_dir;
        let moves = election.watch_moves();
        election.restore_sightings(address_file::load(data_dir).await);
        let (events, arrived) = mpsc::channel(EVENT_CHANNEL_CAPACITY);
        let links = settings::link_settings(
            &context.config,
            ensemble,
            families,
            credentials,
            &storage.settings,
        );
        let learner = LearnerTransport::new(links, events.clone());
        learner.accept_learners(listener);
        let observer_port = settings.observer_master.as_ref().map(|master| master.port);
        let observer_endpoints = match observer_port {
            Some(port) => endpoints_to_bind(on_all, own, |_| port),
            None => Vec::new(),
        };
        let member = Self {
            storage,
            tls: credentials.tls.clone(),
            client_addresses,
            own: ensemble.id,
            own_member: own.clone(),
            listens_on_all: on_all,
            known_hosts,
            last_seen: Arc::clone(&config),
            config,
            election,
            address_file: AddressFileWriter::spawn(data_dir, moves),
            learner,
            events,
            links: BTreeMap::new(),
            search_time_limit: search_time_limit(settings.init_limit.to_duration()),
            dialing: BTreeMap::new(),
            snapshot_gates: BTreeMap::new(),
            due_gates: Vec::new(),
            observer_port,
            observer_endpoints,
            serves_observers: None,
            completions: VecDeque::new(),
            record: Arc::clone(&context.events),
            heard: BTreeSet::new(),
            upstream_failure: None,
        };
        let incoming = PeerReceivers {
            votes,
            events: arrived,
        };
        Ok((member, incoming))
    }

    /// Returns whether this server's election votes are being delivered to at least one peer.
    pub(crate) fn has_delivered_votes(&self) -> bool {
        self.election.has_empty_send_queue()
    }

    /// Returns why the last connection to a leader or an observer master ended.
    pub(crate) fn upstream_failure(&self) -> Option<&LinkFailure> {
        self.upstream_failure.as_ref()
    }

    /// Returns the address of the learner on `link`, unless the connection has closed.
    pub(crate) fn learner_address(&self, link: LinkId) -> Option<SocketAddr> {
        self.links.get(&link)?.traffic.from
    }

    /// Returns the connection statistics of the given observers.
    pub(crate) fn observer_reports(&self, observers: &[(LinkId, ServerId)]) -> Vec<ObserverReport> {
        let report = |&(link, server): &(LinkId, ServerId)| {
            let state = self.links.get(&link)?;
            Some(ObserverReport {
                server,
                traffic: state.traffic.clone(),
                queued_packets: state.connection.queued_packets(),
                queued_bytes: state.connection.queued_bytes(),
            })
        };
        observers.iter().filter_map(report).collect()
    }

    /// Resets the traffic counters of the given observers.
    pub(crate) fn reset_traffic_counters(&mut self, observers: &[(LinkId, ServerId)]) {
        for (link, _) in observers {
            if let Some(state) = self.links.get_mut(link) {
                state.traffic.reset_counters();
            }
        }
    }

    /// Returns the next result of a network operation that completed immediately.
    pub(crate) fn poll_completion(&mut self) -> Option<CoreInput> {
        self.completions.pop_front()
    }

    /// Converts a network event into inputs for the core and appends them to `inputs`.
    pub(crate) fn convert_to_core_inputs(
        &mut self,
        peer_input: PeerInput,
        inputs: &mut Vec<CoreInput>,
    ) {
        match peer_input {
            PeerInput::Election(ElectionEvent::Message { from, message }) => {
                if self.config.members.contains_key(&from) {
                    self.heard.insert(from);
                }
                match Notification::parse(&message) {
                    Some(notification) => {
                        inputs.push(CoreInput::Peer(ox_zab::PeerInput::Notification {
                            from,
                            notification: Box::new(notification),
                        }))
                    }
                    None => tracing::warn!(
                        sid = from.0,
                        "ignoring a malformed vote of {} bytes",
                        message.len()
                    ),
                }
                if let Some(message) = ox_zab::RelayMessage::parse(&message).map(Box::new) {
                    inputs.push(CoreInput::Peer(ox_zab::PeerInput::Relay { from, message }));
                }
            }
            PeerInput::Election(ElectionEvent::Closed { server }) => {
                if self.heard.remove(&server) {
                    let kind = EventKind::PeerLost { peer: server.0 };
                    self.record.emit(
                        Level::INFO,
                        Event::new(kind, "lost the election connection to a member"),
                    );
                }
                inputs.push(CoreInput::Peer(ox_zab::PeerInput::PeerDisconnected {
                    server,
                }));
            }
            PeerInput::Event(PeerEvent::Found { link, found }) => {
                if let Some(state) = self.links.get_mut(&link) {
                    state.search = found.map(|found| LogSearch::Found(found.start));
                }
                let found = found.map_or(LogSearchResult::Unusable, |found| found.result);
                inputs.push(CoreInput::Peer(ox_zab::PeerInput::LogSearched {
                    link,
                    found,
                }));
            }
            PeerInput::Event(PeerEvent::Link(event)) => self.on_link_event(event, inputs),
        }
    }

    fn on_link_event(&mut self, event: LinkEvent, inputs: &mut Vec<CoreInput>) {
        match event {
            LinkEvent::Accepted { link, from, port } => {
                let id = LinkId(link.id().0);
                tracing::debug!(link = id.0, %from, "learner connected");
                self.links
                    .insert(id, LinkState::new(link, LinkTrafficStats::new(Some(from))));
                inputs.push(CoreInput::Peer(match port {
                    LearnerPortKind::Quorum => ox_zab::PeerInput::Accepted { link: id },
                    LearnerPortKind::ObserverMaster => {
                        ox_zab::PeerInput::AcceptedObserver { link: id }
                    }
                }));
            }
            LinkEvent::Connected { link, to } => {
                let link = LinkId(link.0);
                if let Some(server) = self.dialing.remove(&link) {
                    tracing::debug!(sid = server.0, %to, "connected");
                    let link = Some(link);
                    inputs.push(CoreInput::Peer(ox_zab::PeerInput::Dialed { server, link }));
                }
            }
            LinkEvent::Packets { link, packets } => {
                let link = LinkId(link.0);
                let Some(LinkState {
                    connection,
                    traffic,
                    ..
                }) = self.links.get_mut(&link)
                else {
                    return;
                };
                traffic.record_received(&packets);
                connection.on_packets_taken(&packets);
                if let Some(first) = packets.first()
                    && matches!(
                        first.r#type,
                        PacketType::FollowerInfo | PacketType::ObserverInfo
                    )
                    && let Some(address) = traffic.from
                {
                    log_learner_address(first, address);
                }
                // The snapshot follows SNAP, so no packet does.
                if packets
                    .last()
                    .is_some_and(|it| it.r#type == PacketType::Snap)
                {
                    self.due_gates.extend(self.snapshot_gates.remove(&link));
                }
                let received =
                    |packet| CoreInput::Peer(ox_zab::PeerInput::Received { link, packet });
                inputs.extend(packets.into_iter().map(received));
            }
            LinkEvent::Receiving { link } => {
                let link = LinkId(link.0);
                inputs.push(CoreInput::Peer(ox_zab::PeerInput::Receiving { link }));
            }
            LinkEvent::Sending { link } => {
                let link = LinkId(link.0);
                inputs.push(CoreInput::Peer(ox_zab::PeerInput::Sending { link }));
            }
            LinkEvent::Snapshot { link, zxid, sink } => {
                let link = LinkId(link.0);
                if self.links.contains_key(&link) {
                    match SnapshotReceiver::finish_snapshot(sink, zxid) {
                        Ok(state) => inputs.push(CoreInput::State { link, state }),
                        Err(error) => {
                            tracing::warn!("cannot load the snapshot from the leader: {error}");
                            self.close(link);
                            inputs.push(CoreInput::Peer(ox_zab::PeerInput::Closed { link }));
                        }
                    }
                }
            }
            LinkEvent::Closed { link, reason } => {
                let link = LinkId(link.0);
                self.snapshot_gates.remove(&link);
                let Some(LinkState { traffic, .. }) = self.links.remove(&link) else {
                    return;
                };
                if traffic.from.is_none() {
                    self.upstream_failure = Some(LinkFailure::new(&reason));
                }
                match self.dialing.remove(&link) {
                    Some(server) => {
                        tracing::warn!(sid = server.0, "cannot connect to peer: {reason}");
                        let link = None;
                        inputs.push(CoreInput::Peer(ox_zab::PeerInput::Dialed { server, link }));
                    }
                    None => {
                        tracing::info!(link = link.0, "quorum connection closed: {reason}");
                        if matches!(reason, CloseReason::ReadTimeout | CloseReason::WriteTimeout) {
                            inputs.push(CoreInput::Peer(ox_zab::PeerInput::TimedOut { link }));
                        }
                        inputs.push(CoreInput::Peer(ox_zab::PeerInput::Closed { link }));
                    }
                }
            }
        }
    }

    /// Flushes the packets queued for peers, and starts loading a snapshot that is due. Call this
    /// after the core has handled its inputs.
    pub(crate) fn flush(&mut self) {
        self.due_gates.clear();
        self.links
            .values()
            .for_each(|state| state.connection.flush());
    }

    /// See [`QuorumLink::set_receive_room`].
    pub(crate) fn set_receive_room(&self, link: LinkId, bytes: usize) {
        self.with_link(link, |link| link.set_receive_room(bytes));
    }

    /// Performs a network action requested by the core. Packets are buffered until
    /// [`Self::flush`] is called.
    pub(crate) fn execute_network_action(&mut self, output: NetworkAction) {
        match output {
            NetworkAction::Notify { to, notification } => {
                self.election.send(to, notification.to_bytes());
            }
            NetworkAction::Relay { to, message } => self.election.send(to, message.into()),
            NetworkAction::DialPeers => self.election.connect_all(),
            NetworkAction::Dial { server } => {
                self.connect_to_member(server, PeerAddress::quorum_endpoint)
            }
            NetworkAction::DialMaster { server } => {
                // Only an observer with `observerMasterPort` set requests this.
                let port = self.observer_port.unwrap_or(0);
                self.connect_to_member(server, |address| Endpoint::new(address.host.clone(), port));
            }
            NetworkAction::Send { link, packet } => {
                // The link may have closed before the core was notified.
                if let Some(state) = self.links.get_mut(&link) {
                    state.traffic.record_sent(&packet);
                    state
                        .connection
                        .send_with_urgency(&packet, is_urgent_packet(&packet));
                }
            }
            NetworkAction::SendLog { link, after, to } => self.send_log(link, after, to),
            NetworkAction::ReadTimeout { link, after_ms } => {
                let timeout = Duration::from_millis(u64::try_from(after_ms).unwrap_or(0));
                self.with_link(link, |link| link.set_read_timeout(timeout));
            }
            NetworkAction::Overtaking { link, max_lead_ms } => {
                self.with_link(link, |link| link.set_overtaking(max_lead_ms));
            }
            NetworkAction::Close { link } => self.close(link),
            NetworkAction::Search { link, zxid, to } => self.search_log(link, zxid, to),
            NetworkAction::Members {
                committed,
                last_seen,
            } => self.apply_member_configs(committed, last_seen),
        }
    }

    /// Applies new ensemble configurations: updates the peer addresses, and rebinds this server's
    /// ports if they have changed.
    fn apply_member_configs(
        &mut self,
        committed: Arc<EnsembleConfig>,
        last_seen: Arc<EnsembleConfig>,
    ) {
        let committed = Arc::new(self.known_hosts.resolve(&committed));
        let last_seen = Arc::new(self.known_hosts.resolve(&last_seen));
        let now = committed.members.get(&self.own).cloned();
        self.election.set_members(MemberConfigs {
            committed: Arc::clone(&committed),
            last_seen: Some(Arc::clone(&last_seen)),
        });
        if let Some(tls) = &self.tls {
            let members = committed.members.values().chain(last_seen.members.values());
            tls.hosts.set_hosts(member_hosts(members));
            tls.own_hosts.set_hosts(member_hosts(&now));
        }
        (self.config, self.last_seen) = (committed, last_seen);
        let Some(now) = now else {
            return;
        };
        let on_all = self.listens_on_all;
        let before = std::mem::replace(&mut self.own_member, now.clone());
        let is_moved = |port: &dyn Fn(&PeerAddress) -> u16| {
            let there = endpoints_to_bind(on_all, &now, port);
            (endpoints_to_bind(on_all, &before, port) != there).then_some(there)
        };
        if let Some(there) = is_moved(&|address| address.quorum_port) {
            self.learner.rebind_listeners(there);
        }
        if let Some(there) = is_moved(&|address| address.election_port) {
            self.election.rebind_listeners(there);
        }
        if let Some(port) = self.observer_port {
            self.observer_endpoints = endpoints_to_bind(on_all, &now, |_| port);
        }
        let addresses = &self.client_addresses;
        if before.client != now.client {
            addresses.plain.send_replace(now.client);
        }
        if before.secure_client != now.secure_client {
            addresses.secure.send_replace(now.secure_client);
        }
    }

    /// Sends a snapshot to a learner: first the already serialized bytes in `first_chunk`, then the
    /// remaining chunks from `snapshot`.
    pub(crate) fn send_snapshot(
        &self,
        link: LinkId,
        first_chunk: &[u8],
        snapshot: SyncSnapshotEncoder,
    ) {
        self.with_link(link, |link| {
            link.send_encoded(first_chunk);
            if snapshot.has_more_chunks() {
                let source = SnapshotSender::new(Arc::clone(&self.storage), snapshot);
                link.append_source(Box::new(source));
            }
        });
    }

    /// Sets whether this server is a follower that is serving clients. Observers may connect to it
    /// only in that state.
    pub(crate) fn set_following(&mut self, is_following: bool) {
        self.serves_observers = if is_following && !self.observer_endpoints.is_empty() {
            Some(
                self.learner
                    .serve_observers(self.observer_endpoints.clone()),
            )
        } else {
            None
        };
    }

    fn connect_to_member(&mut self, server: ServerId, endpoint: impl Fn(&PeerAddress) -> Endpoint) {
        let configs = [&self.config, &self.last_seen];
        let mut found = configs.iter().filter_map(|it| it.members.get(&server));
        let Some(member) = found.next() else {
            let input = ox_zab::PeerInput::Dialed { server, link: None };
            self.completions.push_back(CoreInput::Peer(input));
            return;
        };
        let endpoints = member.addresses.iter().map(endpoint).collect();
        let (sink, gate) = SnapshotReceiver::new(&self.storage.settings);
        let route = self.election.route_to(server);
        let link = self
            .learner
            .connect_to_member(endpoints, route, Box::new(sink));
        let id = LinkId(link.id().0);
        self.links
            .insert(id, LinkState::new(link, LinkTrafficStats::new(None)));
        self.dialing.insert(id, server);
        self.snapshot_gates.insert(id, gate);
    }

    fn with_link(&self, link: LinkId, action: impl FnOnce(&QuorumLink)) {
        // The link may have closed before the core was notified.
        if let Some(state) = self.links.get(&link) {
            action(&state.connection);
        }
    }

    fn close(&mut self, link: LinkId) {
        self.links.remove(&link);
        self.dialing.remove(&link);
        self.snapshot_gates.remove(&link);
    }

    /// Starts a background search of the on-disk transaction log for a learner's last zxid.
    fn search_log(&mut self, link: LinkId, zxid: Zxid, end_zxid: Zxid) {
        let Some(state) = self.links.get_mut(&link) else {
            return;
        };
        let storage = Arc::clone(&self.storage);
        let search = move |is_cancelled: &dyn Fn() -> bool| {
            let size = storage.database.read().tree.snapshot_bytes();
            search_log(
                &storage.dirs,
                &storage.settings,
                zxid,
                end_zxid,
                size,
                is_cancelled,
            )
        };
        let events = self.events.clone();
        state.search = Some(LogSearch::start(
            link,
            zxid,
            self.search_time_limit,
            events,
            search,
        ));
    }

    /// Streams the on-disk log to a learner, from the record that its search has found.
    fn send_log(&self, link: LinkId, after: Zxid, to: Zxid) {
        let Some(state) = self.links.get(&link) else {
            return;
        };
        let Some(LogSearch::Found(start)) = state.search else {
            unreachable!("the log is sent only after a successful search");
        };
        let limit = self.storage.settings.max_record;
        let reader = LogRangeReader::new(&self.storage.dirs, limit, start, after, to);
        state.connection.append_source(Box::new(LogSource(reader)));
    }

    /// Closes all listeners and all connections to other members.
    pub(crate) async fn shutdown(self) {
        drop((self.links, self.snapshot_gates, self.due_gates));
        self.learner.shutdown().await;
        self.election.shutdown().await;
        self.address_file.shutdown().await;
    }
}

/// Returns the endpoints to bind: this server's configured addresses, or the wildcard address.
fn endpoints_to_bind(
    listen_on_all_ips: bool,
    local_member: &EnsembleMember,
    port: impl Fn(&PeerAddress) -> u16,
) -> Vec<Endpoint> {
    let mut endpoints = Vec::new();
    for address in &local_member.addresses {
        let host = if listen_on_all_ips {
            "::".to_owned()
        } else {
            address.host.clone()
        };
        let endpoint = Endpoint::new(host, port(address));
        if !endpoints.contains(&endpoint) {
            endpoints.push(endpoint);
        }
    }
    endpoints
}
