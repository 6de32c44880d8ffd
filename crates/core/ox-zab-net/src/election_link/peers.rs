//! Per-server state of the election transport: the connection, the queued message and the
//! connection attempt.
//!
//! Invariants: each server has at most one connection and one attempt, and the connection that is
//! kept was initiated by the higher ID. The number of non-members is bounded. This module does no
//! I/O; the caller connects and closes. Source: `QuorumCnxManager.java`; quorum.md 2.1, 2.3.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use ox_proto::{Endpoint, EnsembleConfig, InitialMessage, ServerId};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::silence::SilenceDetector;

/// The maximum number of non-member servers to track, such as servers that are about to join the
/// ensemble.
const MAX_NON_MEMBERS: usize = 64;

/// How long to wait for a server with a higher ID to connect back after being asked to do so.
const DIAL_BACK_TIMEOUT: Duration = Duration::from_secs(1);

/// The placeholder server ID that observers running old ZooKeeper versions send instead of their
/// own ID.
const OBSERVER_ID: ServerId = ServerId(i64::MAX);

/// The addresses of a server, in groups. The groups are tried in order, and the addresses within a
/// group are tried concurrently.
pub type CandidateAddresses = Vec<Vec<Endpoint>>;

/// The ensemble configurations in which server addresses are looked up.
#[derive(Clone, Debug)]
pub struct MemberConfigs {
    /// The active configuration.
    pub committed: Arc<EnsembleConfig>,
    /// The last proposed configuration, if it differs from the active one.
    pub last_seen: Option<Arc<EnsembleConfig>>,
}

impl MemberConfigs {
    pub(super) fn host_names(&self) -> Vec<String> {
        let configs = [&self.committed].into_iter().chain(&self.last_seen);
        let members = configs.flat_map(|config| config.members.values());
        let addresses = members.flat_map(|member| &member.addresses);
        addresses.map(|address| address.host.clone()).collect()
    }

    fn candidate_addresses(&self, server: ServerId) -> CandidateAddresses {
        let mut candidates: CandidateAddresses = Vec::new();
        for config in [Some(&self.committed), self.last_seen.as_ref()] {
            let Some(member) = config.and_then(|config| config.members.get(&server)) else {
                continue;
            };
            let addresses = member
                .addresses
                .iter()
                .map(|address| address.election_endpoint());
            let addresses: Vec<_> = addresses.collect();
            if !candidates.contains(&addresses) {
                candidates.push(addresses);
            }
        }
        candidates
    }

    fn contains(&self, server: ServerId) -> bool {
        [Some(&self.committed), self.last_seen.as_ref()]
            .into_iter()
            .flatten()
            .any(|config| config.members.contains_key(&server))
    }
}

/// What to do with an accepted connection, as decided from its initial message.
#[derive(Debug, PartialEq, Eq)]
pub enum AcceptDecision {
    /// Keep the connection.
    Keep(ServerId),
    /// Close the connection, and connect back to the peer if its addresses are known. Only the
    /// server with the higher ID may initiate a connection.
    DialBack(ServerId, Option<CandidateAddresses>),
    /// The peer claims to have this server's own ID.
    Own,
    /// Close the connection, because the limit on servers that are not ensemble members has been
    /// reached.
    TooManyNonMembers(ServerId),
}

/// The connection state and queued messages for one remote server.
#[derive(Debug, Default)]
struct PeerEntry {
    /// The latest queued message, until the connection starts sending it.
    waiting: Option<Bytes>,
    /// The last message sent. It is resent on a new connection.
    last: Option<Bytes>,
    /// Whether a message was queued on the current connection, and none was received since.
    is_unanswered: bool,
    /// When a connection with an unanswered message was last redialed.
    redialed_at: Option<Instant>,
    connection: Option<PeerConnection>,
    /// Whether a connection attempt is in progress.
    dialing: bool,
    /// The time at which the remote server was last asked to connect back to this server.
    dial_back_requested_at: Option<Instant>,
    /// The addresses for the next connection attempt. This is set if the remote server asked this
    /// server to connect back while another attempt was in progress.
    dial_next: Option<CandidateAddresses>,
    silence: SilenceDetector,
}

#[derive(Debug)]
struct PeerConnection {
    /// A sequence number that distinguishes successive connections to the same server.
    number: u64,
    /// Notified when a message is queued.
    wake: Arc<Notify>,
    /// Cancelled when another connection replaces this one.
    replaced: CancellationToken,
    /// Set once this server has started to replace the connection because it is silent.
    is_being_replaced: Arc<AtomicBool>,
    remote_ip: Option<IpAddr>,
}

/// A connection task's handle to its entry in [`PeerTable`].
#[derive(Debug)]
pub struct ConnectionHandle {
    /// The remote server.
    pub server: ServerId,
    /// A sequence number that distinguishes successive connections to the same server.
    pub number: u64,
    /// Notified when a message is queued.
    pub wake: Arc<Notify>,
    /// Cancelled when another connection replaces this one.
    pub replaced: CancellationToken,
    /// Set once this server has started to replace the connection because it is silent.
    pub(super) is_being_replaced: Arc<AtomicBool>,
    /// The previously sent message, which must be resent before any other message.
    pub resend: Option<Bytes>,
}

/// The connection state and queued messages for all remote servers.
#[derive(Debug)]
pub struct PeerTable {
    own: ServerId,
    /// This server's advertised addresses, from the latest configuration that lists it.
    own_addresses: Vec<Endpoint>,
    members: MemberConfigs,
    /// Whether the election port is bound. Until then, this server makes no connections.
    is_reachable: bool,
    peers: BTreeMap<ServerId, PeerEntry>,
    /// The sequence number to assign to the next connection.
    next_number: u64,
    /// The ID to assign to the next observer that connects with the placeholder server ID of old
    /// ZooKeeper versions.
    next_observer: i64,
}

impl PeerTable {
    /// Creates a peer table with no connections.
    pub fn new(own: ServerId, members: MemberConfigs) -> Self {
        Self {
            own,
            own_addresses: members
                .candidate_addresses(own)
                .into_iter()
                .next()
                .unwrap_or_default(),
            members,
            is_reachable: true,
            peers: BTreeMap::new(),
            next_number: 0,
            next_observer: -1,
        }
    }

    /// Records whether the election port is bound.
    pub(super) fn set_port_bound(&mut self, is_bound: bool) {
        self.is_reachable = is_bound;
    }

    /// Returns this server's advertised addresses.
    pub fn own_addresses(&self) -> Vec<Endpoint> {
        self.own_addresses.clone()
    }

    /// Returns whether `server` is a member of the active or the last proposed configuration.
    pub fn is_member(&self, server: ServerId) -> bool {
        self.members.contains(server)
    }

    /// Returns a member's election addresses in the active and the last proposed configuration.
    pub(super) fn configured_addresses(&self, server: ServerId) -> Vec<Endpoint> {
        self.members.candidate_addresses(server).concat()
    }

    /// Returns a member's first election address that has a host name instead of an IP address.
    pub(super) fn named_endpoint(&self, server: ServerId) -> Option<Endpoint> {
        let is_named = |it: &Endpoint| !it.host.contains(':') && it.host.parse::<IpAddr>().is_err();
        self.configured_addresses(server).into_iter().find(is_named)
    }

    /// Returns the members of the active and the last proposed configuration.
    pub(super) fn member_ids(&self) -> BTreeSet<ServerId> {
        let configs = [&self.members.committed].into_iter();
        let configs = configs.chain(&self.members.last_seen);
        let ids = configs.flat_map(|config| config.members.keys());
        ids.copied().collect()
    }

    /// Returns the host names against which a server is authenticated. They are taken from the
    /// ensemble configurations, because an address that the peer advertises cannot be trusted. For
    /// a non-member, the `dialed` hosts are used.
    pub(crate) fn hosts_for_authentication(
        &self,
        server: ServerId,
        dialed: &[Endpoint],
    ) -> Vec<String> {
        let configured = self.configured_addresses(server);
        let endpoints = if configured.is_empty() {
            dialed
        } else {
            &configured
        };
        endpoints
            .iter()
            .map(|endpoint| endpoint.host.clone())
            .collect()
    }

    /// Updates the member addresses. Removed servers are dropped from the table unless they are
    /// connected or a connection attempt is in progress.
    pub fn set_members(&mut self, members: MemberConfigs) {
        // A joining or removed server keeps its previous addresses, so that it can still be dialed.
        if let Some(addresses) = members.candidate_addresses(self.own).into_iter().next() {
            self.own_addresses = addresses;
        }
        self.members = members;
        let members = &self.members;
        self.peers.retain(|&server, peer| {
            members.contains(server) || peer.connection.is_some() || peer.dialing
        });
    }

    /// Queues a message, replacing any unsent one. Returns the addresses to dial if a connection is
    /// needed.
    pub fn queue_message(&mut self, to: ServerId, message: Bytes) -> Option<CandidateAddresses> {
        if !self.peers.contains_key(&to) && !self.members.contains(to) {
            // Its address is unknown, and it may never connect.
            return None;
        }
        let peer = self.peers.entry(to).or_default();
        peer.waiting = Some(message);
        if let Some(connection) = &peer.connection {
            peer.is_unanswered = true;
            connection.wake.notify_one();
        }
        self.begin_dial(to, None)
    }

    /// Records that `message` is about to be sent. Returns the addresses to dial if the connection
    /// has been silent for too long. It stays in use until a new one replaces it.
    pub(super) fn replace_if_silent(
        &mut self,
        server: ServerId,
        message: &Bytes,
        now: Instant,
    ) -> Option<CandidateAddresses> {
        let may_dial = self.is_reachable && self.members.contains(server);
        let peer = self.peers.get_mut(&server)?;
        let connection = peer.connection.as_ref();
        let connection = connection.filter(|_| may_dial && !peer.dialing)?;
        let silence = peer.silence.on_send(message, now)?;
        tracing::info!(
            sid = server.0,
            "no response to votes for {} ms; replacing the election connection",
            silence.as_millis()
        );
        connection.is_being_replaced.store(true, Ordering::Relaxed);
        peer.dialing = true;
        Some(self.members.candidate_addresses(server))
    }

    /// Records that a connection attempt failed, so that any existing connection is kept.
    pub(super) fn cancel_replacement(&mut self, server: ServerId) {
        let peer = self.peers.get(&server);
        if let Some(connection) = peer.and_then(|peer| peer.connection.as_ref()) {
            connection.is_being_replaced.store(false, Ordering::Relaxed);
        }
    }

    /// Records that a message was received from `server`.
    pub(super) fn on_received(&mut self, server: ServerId) {
        if let Some(peer) = self.peers.get_mut(&server) {
            peer.is_unanswered = false;
            peer.silence.on_activity();
        }
    }

    /// Returns the servers to dial and their addresses, and marks each connection attempt as
    /// started. These are the disconnected servers that have ever had a message queued.
    pub fn connect_all(&mut self) -> Vec<(ServerId, CandidateAddresses)> {
        let servers: Vec<ServerId> = self.peers.keys().copied().collect();
        let dials = servers.into_iter().filter_map(|server| {
            let candidates = self.begin_dial(server, None)?;
            Some((server, candidates))
        });
        dials.collect()
    }

    /// Returns whether at least one known server has no unsent message.
    pub fn has_empty_send_queue(&self) -> bool {
        self.peers.values().any(|peer| peer.waiting.is_none())
    }

    /// Returns whether to redial `server` because the last message may have been lost with its
    /// connection. A redial can itself close a connection, so it is not repeated at once.
    pub(super) fn claim_redial(&mut self, server: ServerId, now: Instant) -> bool {
        let Some(peer) = self.peers.get_mut(&server) else {
            return false;
        };
        let is_recent = |at| now.saturating_duration_since(at) < DIAL_BACK_TIMEOUT;
        let is_due = peer.is_unanswered && !peer.redialed_at.is_some_and(is_recent);
        if is_due {
            peer.redialed_at = Some(now);
        }
        is_due
    }

    /// Returns the addresses at which to reconnect to a member whose connection has ended.
    pub(super) fn redial_disconnected_peer(
        &mut self,
        server: ServerId,
    ) -> Option<CandidateAddresses> {
        let is_member = self.members.contains(server);
        is_member.then(|| self.begin_dial(server, None)).flatten()
    }

    /// Marks a connection attempt as started and returns the addresses to try. Returns `None` if
    /// the server is already connected, an attempt is already in progress, or the server has no
    /// address.
    fn begin_dial(
        &mut self,
        server: ServerId,
        addresses: Option<CandidateAddresses>,
    ) -> Option<CandidateAddresses> {
        let peer = self.peers.entry(server).or_default();
        if peer.connection.is_some() || !self.is_reachable {
            return None;
        }
        if peer.dialing {
            peer.dial_next = addresses.or(peer.dial_next.take());
            return None;
        }
        let candidates = addresses.unwrap_or_else(|| self.members.candidate_addresses(server));
        peer.dialing = !candidates.is_empty();
        peer.dialing.then_some(candidates)
    }

    /// Records that a connection attempt failed or was closed after the handshake. Returns the
    /// addresses for another attempt if the remote server has since asked this server to connect
    /// back.
    pub fn on_dial_failed(&mut self, server: ServerId) -> Option<CandidateAddresses> {
        let peer = self.peers.get_mut(&server)?;
        let next = peer.dial_next.take();
        peer.dialing = next.is_some();
        self.forget_idle_non_member(server);
        next
    }

    /// Decides what to do with an accepted connection.
    pub fn on_accepted(&mut self, message: InitialMessage) -> AcceptDecision {
        let InitialMessage {
            mut server,
            addresses,
        } = message;
        if server == OBSERVER_ID {
            server = ServerId(self.next_observer);
            self.next_observer -= 1;
        }
        if server == self.own {
            return AcceptDecision::Own;
        }
        if !self.has_room_for(server) {
            return AcceptDecision::TooManyNonMembers(server);
        }
        if self.own < server {
            return AcceptDecision::Keep(server);
        }
        // The peer is reconnecting, so any existing connection is stale.
        let peer = self.peers.entry(server).or_default();
        if let Some(connection) = peer.connection.take() {
            connection.replaced.cancel();
        }
        let at = (!addresses.is_empty()).then(|| vec![addresses]);
        let candidates = self.begin_dial(server, at);
        self.forget_idle_non_member(server);
        AcceptDecision::DialBack(server, candidates)
    }

    fn has_room_for(&self, server: ServerId) -> bool {
        if self.peers.contains_key(&server) || self.members.contains(server) {
            return true;
        }
        let non_members = self
            .peers
            .keys()
            .filter(|&&peer| !self.members.contains(peer));
        non_members.count() < MAX_NON_MEMBERS
    }

    /// Returns whether `server` is a member without a connection.
    pub fn is_disconnected_member(&self, server: ServerId) -> bool {
        let peer = self.peers.get(&server);
        self.members.contains(server) && peer.is_none_or(|peer| peer.connection.is_none())
    }

    /// Registers a connection, replacing any other to the same server.
    pub fn register_connection(&mut self, server: ServerId, dialed: bool) -> ConnectionHandle {
        let peer = self.peers.entry(server).or_default();
        if dialed {
            peer.dialing = false;
            peer.dial_next = None;
        }
        let connection = PeerConnection {
            number: self.next_number,
            wake: Arc::new(Notify::new()),
            replaced: CancellationToken::new(),
            is_being_replaced: Arc::default(),
            remote_ip: None,
        };
        peer.is_unanswered = false;
        peer.silence.on_activity();
        self.next_number += 1;
        let registered = ConnectionHandle {
            server,
            number: connection.number,
            wake: Arc::clone(&connection.wake),
            replaced: connection.replaced.clone(),
            is_being_replaced: Arc::clone(&connection.is_being_replaced),
            resend: peer.last.clone().filter(|_| peer.waiting.is_none()),
        };
        if let Some(other) = peer.connection.replace(connection) {
            other.replaced.cancel();
        }
        registered
    }

    /// Records the remote address of a registered connection.
    pub(super) fn set_remote_ip(&mut self, server: ServerId, connection_number: u64, ip: IpAddr) {
        let peer = self.peers.get_mut(&server);
        let connection = peer.and_then(|peer| peer.connection.as_mut());
        if let Some(connection) = connection.filter(|it| it.number == connection_number) {
            connection.remote_ip = Some(ip);
        }
    }

    /// Returns the remote addresses of the connected servers that are not members.
    pub(super) fn non_member_ips(&self) -> Vec<(ServerId, IpAddr)> {
        let others = self.peers.iter().filter(|(id, _)| !self.is_member(**id));
        let ips = others.filter_map(|(&id, peer)| Some((id, peer.connection.as_ref()?.remote_ip?)));
        ips.collect()
    }

    /// Records that a server with a higher ID was asked to connect back to this server.
    pub fn on_dial_back_requested(&mut self, server: ServerId, now: Instant) {
        if let Some(peer) = self.peers.get_mut(&server) {
            peer.dial_back_requested_at = Some(now);
        }
    }

    /// Records that a connection has closed, possibly after being replaced. Returns `true` if it
    /// was the only connection to a member and no new connection is expected.
    pub fn on_closed(&mut self, server: ServerId, connection_number: u64, now: Instant) -> bool {
        let Some(peer) = self.peers.get_mut(&server) else {
            return false;
        };
        let ended = peer
            .connection
            .take_if(|connection| connection.number == connection_number);
        // When two servers dial simultaneously, the higher ID closes its first connection and dials
        // back as requested.
        let told = |at| now.saturating_duration_since(at) < DIAL_BACK_TIMEOUT;
        let expects_other = peer.dialing || peer.dial_back_requested_at.is_some_and(told);
        self.forget_idle_non_member(server);
        let is_unexpected = |it: PeerConnection| !it.is_being_replaced.load(Ordering::Relaxed);
        ended.is_some_and(is_unexpected) && !expects_other && self.members.contains(server)
    }

    /// Takes the next message to send. Returns `None` if the connection has been replaced.
    pub fn take_next_message(&mut self, server: ServerId, connection_number: u64) -> Option<Bytes> {
        let peer = self.peers.get_mut(&server)?;
        let connection = peer.connection.as_ref()?;
        if connection.number != connection_number {
            return None;
        }
        let message = peer.waiting.take()?;
        peer.last = Some(message.clone());
        Some(message)
    }

    /// Removes a server that is not an ensemble member if it has no connection and no connection
    /// attempt in progress.
    fn forget_idle_non_member(&mut self, server: ServerId) {
        if self.members.contains(server) {
            return;
        }
        let idle = |peer: &PeerEntry| peer.connection.is_none() && !peer.dialing;
        if self.peers.get(&server).is_some_and(idle) {
            self.peers.remove(&server);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN_ID: ServerId = ServerId(5);
    const LOWER_ID: ServerId = ServerId(2);
    const HIGHER_ID: ServerId = ServerId(7);
    const NON_MEMBER: ServerId = ServerId(3);

    fn build_peer_table() -> PeerTable {
        let text = "server.2=two:1:2\nserver.5=own:1:2|own2:1:2\nserver.7=seven:1:2";
        PeerTable::new(OWN_ID, parse_member_configs(text, None))
    }

    fn parse_member_configs(committed: &str, last_seen: Option<&str>) -> MemberConfigs {
        let config = |text| Arc::new(EnsembleConfig::parse(text).unwrap());
        MemberConfigs {
            committed: config(committed),
            last_seen: last_seen.map(config),
        }
    }

    fn single_candidate(host: &str, port: u16) -> CandidateAddresses {
        vec![vec![Endpoint::new(host, port)]]
    }

    fn message_bytes(text: &'static str) -> Bytes {
        Bytes::from_static(text.as_bytes())
    }

    fn build_initial_message(server: ServerId, addresses: &[Endpoint]) -> InitialMessage {
        InitialMessage {
            server,
            addresses: addresses.to_vec(),
        }
    }

    #[test]
    fn send_starts_one_dial_at_a_time() {
        let mut peers = build_peer_table();
        assert_eq!(
            peers.queue_message(HIGHER_ID, message_bytes("a")),
            Some(single_candidate("seven", 2))
        );
        assert_eq!(peers.queue_message(HIGHER_ID, message_bytes("b")), None);
        assert_eq!(peers.on_dial_failed(HIGHER_ID), None);
        assert_eq!(
            peers.queue_message(HIGHER_ID, message_bytes("c")),
            Some(single_candidate("seven", 2))
        );
        peers.register_connection(HIGHER_ID, true);
        assert_eq!(peers.queue_message(HIGHER_ID, message_bytes("d")), None);
        assert_eq!(peers.connect_all(), []);
    }

    #[test]
    fn no_dials_until_port_is_bound() {
        let mut peers = build_peer_table();
        peers.set_port_bound(false);
        assert_eq!(peers.queue_message(HIGHER_ID, message_bytes("a")), None);
        assert_eq!(peers.connect_all(), []);
        peers.set_port_bound(true);
        assert_eq!(
            peers.connect_all(),
            [(HIGHER_ID, single_candidate("seven", 2))]
        );
    }

    #[test]
    fn lost_member_is_redialed_unless_reconnected() {
        let mut peers = build_peer_table();
        let first = peers.register_connection(LOWER_ID, true);
        let second = peers.register_connection(LOWER_ID, true);
        peers.on_closed(LOWER_ID, first.number, Instant::now());
        assert_eq!(peers.redial_disconnected_peer(LOWER_ID), None);
        peers.on_closed(LOWER_ID, second.number, Instant::now());
        assert_eq!(
            peers.redial_disconnected_peer(LOWER_ID),
            Some(single_candidate("two", 2))
        );
        assert_eq!(peers.redial_disconnected_peer(NON_MEMBER), None);
    }

    #[test]
    fn removed_server_keeps_advertised_addresses() {
        let mut peers = build_peer_table();
        let before = peers.own_addresses();
        assert_eq!(before.len(), 2);
        peers.set_members(parse_member_configs("server.2=two:1:2", None));
        assert_eq!(peers.own_addresses(), before);
        peers.set_members(parse_member_configs("server.5=moved:1:2", None));
        assert_eq!(peers.own_addresses(), [Endpoint::new("moved", 2)]);
    }

    #[test]
    fn only_latest_message_is_queued_and_resent() {
        let mut peers = build_peer_table();
        peers.queue_message(LOWER_ID, message_bytes("a"));
        peers.queue_message(LOWER_ID, message_bytes("b"));
        let first = peers.register_connection(LOWER_ID, true);
        assert_eq!(first.resend, None);
        assert_eq!(
            peers.take_next_message(LOWER_ID, first.number),
            Some(message_bytes("b"))
        );
        assert_eq!(peers.take_next_message(LOWER_ID, first.number), None);
        let second = peers.register_connection(LOWER_ID, true);
        assert!(first.replaced.is_cancelled());
        assert_eq!(second.resend, Some(message_bytes("b")));
        peers.queue_message(LOWER_ID, message_bytes("c"));
        assert_eq!(peers.take_next_message(LOWER_ID, first.number), None);
        let third = peers.register_connection(LOWER_ID, true);
        assert_eq!(third.resend, None);
        assert!(!peers.on_closed(LOWER_ID, second.number, Instant::now()));
        assert_eq!(
            peers.take_next_message(LOWER_ID, third.number),
            Some(message_bytes("c"))
        );
        assert!(peers.on_closed(LOWER_ID, third.number, Instant::now()));
    }

    #[test]
    fn close_during_dial_back_is_not_reported() {
        let mut peers = build_peer_table();
        let told = Instant::now();
        peers.queue_message(HIGHER_ID, message_bytes("a"));
        // Both servers have dialed simultaneously.
        let first = peers.register_connection(HIGHER_ID, false);
        assert!(!peers.on_closed(HIGHER_ID, first.number, told));
        peers.on_dial_back_requested(HIGHER_ID, told);
        peers.on_dial_failed(HIGHER_ID);
        let second = peers.register_connection(HIGHER_ID, false);
        assert!(!peers.on_closed(HIGHER_ID, second.number, told + DIAL_BACK_TIMEOUT / 2));
        let third = peers.register_connection(HIGHER_ID, false);
        assert!(peers.on_closed(HIGHER_ID, third.number, told + DIAL_BACK_TIMEOUT));
    }

    #[test]
    fn unanswered_message_causes_one_redial() {
        let mut peers = build_peer_table();
        let now = Instant::now();
        peers.register_connection(HIGHER_ID, false);
        peers.queue_message(HIGHER_ID, message_bytes("a"));
        peers.on_received(HIGHER_ID);
        assert!(!peers.claim_redial(HIGHER_ID, now));
        peers.queue_message(HIGHER_ID, message_bytes("b"));
        assert!(peers.claim_redial(HIGHER_ID, now));
        // A reply on the next connection is never answered either.
        peers.register_connection(HIGHER_ID, false);
        peers.queue_message(HIGHER_ID, message_bytes("c"));
        assert!(!peers.claim_redial(HIGHER_ID, now + DIAL_BACK_TIMEOUT / 2));
        assert!(peers.claim_redial(HIGHER_ID, now + DIAL_BACK_TIMEOUT));
    }

    #[test]
    fn votes_count_as_delivered_when_any_queue_is_empty() {
        let mut peers = build_peer_table();
        assert!(!peers.has_empty_send_queue());
        peers.queue_message(LOWER_ID, message_bytes("a"));
        peers.queue_message(HIGHER_ID, message_bytes("a"));
        assert!(!peers.has_empty_send_queue());
        let connection = peers.register_connection(HIGHER_ID, true);
        peers.take_next_message(HIGHER_ID, connection.number);
        assert!(peers.has_empty_send_queue());
    }

    #[test]
    fn dial_back_prefers_advertised_address() {
        let mut peers = build_peer_table();
        let connection = peers.register_connection(LOWER_ID, true);
        let here = Endpoint::new("here", 9);
        assert_eq!(
            peers.on_accepted(build_initial_message(LOWER_ID, std::slice::from_ref(&here))),
            AcceptDecision::DialBack(LOWER_ID, Some(single_candidate("here", 9)))
        );
        assert!(connection.replaced.is_cancelled());
        peers.on_dial_failed(LOWER_ID);
        assert_eq!(
            peers.on_accepted(build_initial_message(LOWER_ID, &[])),
            AcceptDecision::DialBack(LOWER_ID, Some(single_candidate("two", 2)))
        );
        // The running attempt continues, and the next one uses the requested address.
        assert_eq!(
            peers.on_accepted(build_initial_message(LOWER_ID, &[here])),
            AcceptDecision::DialBack(LOWER_ID, None)
        );
        assert_eq!(
            peers.on_dial_failed(LOWER_ID),
            Some(single_candidate("here", 9))
        );
        assert_eq!(peers.on_dial_failed(LOWER_ID), None);
    }

    #[test]
    fn higher_id_is_kept_and_own_id_is_rejected() {
        let mut peers = build_peer_table();
        assert_eq!(
            peers.on_accepted(build_initial_message(HIGHER_ID, &[])),
            AcceptDecision::Keep(HIGHER_ID)
        );
        assert_eq!(
            peers.on_accepted(build_initial_message(OWN_ID, &[])),
            AcceptDecision::Own
        );
        assert_eq!(
            peers.on_accepted(build_initial_message(OBSERVER_ID, &[Endpoint::new("o", 1)])),
            AcceptDecision::DialBack(ServerId(-1), Some(single_candidate("o", 1)))
        );
    }

    #[test]
    fn member_hosts_come_from_configuration() {
        let peers = build_peer_table();
        let said = [Endpoint::new("elsewhere", 9)];
        assert_eq!(peers.hosts_for_authentication(HIGHER_ID, &said), ["seven"]);
        assert_eq!(peers.hosts_for_authentication(OWN_ID, &[]), ["own", "own2"]);
        assert_eq!(
            peers.hosts_for_authentication(NON_MEMBER, &said),
            ["elsewhere"]
        );
    }

    #[test]
    fn non_members_are_bounded_and_forgotten() {
        let mut peers = build_peer_table();
        assert_eq!(peers.queue_message(NON_MEMBER, message_bytes("a")), None);
        assert!(peers.peers.is_empty());
        assert_eq!(
            peers.on_accepted(build_initial_message(NON_MEMBER, &[])),
            AcceptDecision::DialBack(NON_MEMBER, None)
        );
        assert!(peers.peers.is_empty());
        let many = i64::try_from(MAX_NON_MEMBERS).unwrap();
        let mut last = None;
        for server in 100..100 + many {
            assert_eq!(
                peers.on_accepted(build_initial_message(ServerId(server), &[])),
                AcceptDecision::Keep(ServerId(server))
            );
            last = Some(peers.register_connection(ServerId(server), false));
        }
        let next = ServerId(1000);
        assert_eq!(
            peers.on_accepted(build_initial_message(next, &[])),
            AcceptDecision::TooManyNonMembers(next)
        );
        assert_eq!(
            peers.on_accepted(build_initial_message(HIGHER_ID, &[])),
            AcceptDecision::Keep(HIGHER_ID)
        );
        let last = last.unwrap();
        assert!(!peers.on_closed(last.server, last.number, Instant::now()));
        assert_eq!(
            peers.on_accepted(build_initial_message(next, &[])),
            AcceptDecision::Keep(next)
        );
    }

    #[test]
    fn committed_addresses_are_tried_before_pending_ones() {
        let mut peers = build_peer_table();
        assert_eq!(
            peers.own_addresses(),
            [Endpoint::new("own", 2), Endpoint::new("own2", 2)]
        );
        peers.queue_message(HIGHER_ID, message_bytes("a"));
        peers.on_dial_failed(HIGHER_ID);
        peers.set_members(parse_member_configs(
            "server.2=two:1:2",
            Some("server.2=new:1:2\nserver.3=three:1:2"),
        ));
        assert_eq!(
            peers.queue_message(LOWER_ID, message_bytes("a")),
            Some([single_candidate("two", 2), single_candidate("new", 2)].concat())
        );
        assert_eq!(
            peers.queue_message(NON_MEMBER, message_bytes("a")),
            Some(single_candidate("three", 2))
        );
        assert_eq!(peers.connect_all(), []);
        assert!(!peers.peers.contains_key(&HIGHER_ID));
    }
}
