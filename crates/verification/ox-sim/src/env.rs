//! State shared by all parts of a simulation: time, event queue, network, invariants and trace.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ox_proto::{
    ClientAddress, EnsembleConfig, EnsembleMember, MemberRole, PeerAddress, QuorumPacket, SessionId,
};
use ox_zab::LinkId;

use crate::invariants::{SessionObserver, ZabInvariantChecker};
use crate::journal;
use crate::net::{ConnId, ConnectionInitiator, PendingDial, PortKind, SimNetwork, TcpSegment};
use crate::node::server_id_for_node;
use crate::paths::CodePath;
use crate::plan::EnsembleSetup;
use crate::queue::{EventQueue, NodeIndex, SimEvent};
use crate::random::SeededRng;

/// A running hash of all simulation events, and an optional human-readable trace.
pub(crate) struct EventTrace {
    hash: u64,
    pub(crate) is_traced: bool,
    pub(crate) events: u64,
}

impl EventTrace {
    pub(crate) fn new(is_traced: bool) -> Self {
        Self {
            hash: 0xcbf2_9ce4_8422_2325,
            is_traced,
            events: 0,
        }
    }

    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    /// Adds a value to the event hash. The value must be deterministic for a given seed.
    pub(crate) fn update_hash(&mut self, number: u64) {
        self.hash = (self.hash ^ number)
            .wrapping_mul(0x0100_0000_01b3)
            .rotate_left(29);
    }

    pub(crate) fn update_hash_with_bytes(&mut self, bytes: &[u8]) {
        self.update_hash(ox_check::compute_fingerprint(bytes));
    }

    pub(crate) fn record_line(&self, now: i64, format_line: impl FnOnce() -> String) {
        if self.is_traced {
            journal::record_line(format!("{:>12.3} {}", now as f64 / 1000.0, format_line()));
        }
    }

    pub(crate) fn record_packet(
        &self,
        now: i64,
        node_index: NodeIndex,
        link: LinkId,
        packet: &QuorumPacket,
    ) {
        self.record_line(now, || {
            format!(
                "{node_index} < link {} {:?} {}",
                link.0, packet.r#type, packet.zxid
            )
        });
    }
}

pub(crate) struct SimEnv {
    pub(crate) now: i64,
    pub(crate) queue: EventQueue,
    pub(crate) net: SimNetwork,
    /// The random number generator that determines disk latencies and which unsynced data survives
    /// a power failure.
    pub(crate) disk: SeededRng,
    pub(crate) setup: EnsembleSetup,
    /// The initial membership.
    pub(crate) config: Arc<EnsembleConfig>,
    pub(crate) invariants: ZabInvariantChecker,
    pub(crate) sessions: SessionObserver,
    /// Sessions that have requested a reconfiguration.
    pub(crate) operators: BTreeSet<SessionId>,
    /// The time from which a client's request must not time out.
    pub(crate) stable_from: i64,
    pub(crate) trace: EventTrace,
    /// Number of occurrences of each kind of fault.
    pub(crate) fault_counts: BTreeMap<&'static str, u64>,
}

impl SimEnv {
    pub(crate) fn send(&mut self, conn: ConnId, side: usize, bytes: Vec<u8>) {
        self.trace.update_hash_with_bytes(&bytes);
        self.net.send(
            self.now,
            conn,
            side,
            TcpSegment::Bytes(bytes),
            &mut self.queue,
        );
    }

    pub(crate) fn set_unread_bytes(&mut self, conn: ConnId, side: usize, count: usize) {
        self.net
            .set_unread_bytes(self.now, conn, side, count, &mut self.queue);
    }

    pub(crate) fn close(&mut self, conn: ConnId, side: usize) {
        self.net.close(self.now, conn, side, &mut self.queue);
    }

    /// Starts a connection attempt.
    pub(crate) fn start_connection_attempt(
        &mut self,
        dialer: ConnectionInitiator,
        from: usize,
        to: NodeIndex,
        port: PortKind,
        deadline: i64,
    ) {
        let dial = self.net.dials.insert(PendingDial {
            dialer,
            from,
            to,
            port,
            deadline,
            pause: 200_000,
            result: None,
        });
        let at = self.now + self.net.sample_latency();
        self.queue.push(at, SimEvent::Dial { dial });
    }

    /// Returns the ensemble configuration for a server's first start. If the server is not an
    /// initial member, it is added to the returned configuration.
    pub(crate) fn initial_config_for(&self, node_index: NodeIndex) -> Arc<EnsembleConfig> {
        let own = server_id_for_node(node_index);
        if self.config.members.contains_key(&own) {
            return Arc::clone(&self.config);
        }
        let mut config = EnsembleConfig::clone(&self.config);
        config
            .members
            .insert(own, member_config(node_index, MemberRole::Participant));
        Arc::new(config)
    }

    pub(crate) fn count_path(&mut self, node_index: NodeIndex, path: CodePath) {
        self.count_fault(path.label());
        self.trace.record_line(self.now, || {
            format!("server {node_index}: {}", path.label())
        });
    }

    /// Returns when a task that yields runs again. A busy server occasionally takes over half a tick.
    pub(crate) fn sample_resume_time(&mut self) -> i64 {
        let is_busy = self.now < self.stable_from && self.disk.chance_percent(2);
        self.now
            + self
                .disk
                .next_in_range(1, if is_busy { 70_000 } else { 1500 })
    }

    pub(crate) fn count_fault(&mut self, fault_name: &'static str) {
        *self.fault_counts.entry(fault_name).or_default() += 1;
    }
}

/// Returns the `server.N` configuration entry of a server.
pub(crate) fn member_config(node_index: NodeIndex, role: MemberRole) -> EnsembleMember {
    let port = 2000 + 10 * u16::try_from(node_index).expect("the server index fits in u16");
    let host = format!("10.0.0.{}", node_index + 1);
    EnsembleMember {
        role,
        addresses: vec![PeerAddress {
            host: host.clone(),
            quorum_port: port,
            election_port: port + 1,
        }],
        client: Some(ClientAddress {
            host,
            port: port + 2,
        }),
        secure_client: None,
    }
}
