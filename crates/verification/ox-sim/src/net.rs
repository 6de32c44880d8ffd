//! Simulated TCP. Bytes stay ordered within a connection, are split and coalesced arbitrarily, are
//! delayed during a partition, and are lost on a reset.
//!
//! Machines are numbered with servers first, then clients. The received bytes are always a prefix
//! of the sent bytes.

use std::collections::{BTreeMap, VecDeque};

use ox_proto::ServerId;
use ox_zab::LinkId;
use slab::Slab;

use crate::queue::{EventQueue, NodeIndex, ProcessEvent, ProcessId, SimEvent};
use crate::random::SeededRng;

/// How much time the bytes of one segment take on a slow link, in microseconds.
const SLOW_SEGMENT_US: i64 = 50_000;

/// Identifies a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ConnId(pub(crate) u32);

/// The kind of server port that a connection targets. `Observers` is the `observerMasterPort`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PortKind {
    Client,
    Quorum,
    Election,
    Observers,
}

impl PortKind {
    /// Returns the bit that represents this port in a network partition's mask of blocked ports.
    pub(crate) fn mask_bit(self) -> u8 {
        match self {
            Self::Client => 1,
            Self::Quorum => 2,
            Self::Election => 4,
            Self::Observers => 8,
        }
    }
}

/// The simulated server or client that owns one endpoint of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EndpointOwner {
    Server(ProcessId),
    Client { client: usize },
}

/// Data or a control signal in transit.
#[derive(Debug)]
pub(crate) enum TcpSegment {
    Bytes(Vec<u8>),
    End,
    Reset,
}

/// The initiator of a connection attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionInitiator {
    Client { client: usize, turn: u64 },
    Election(ProcessId, ServerId),
    Link(ProcessId, LinkId),
}

/// The result of a connection attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DialResult {
    Connected(ConnId),
    Refused,
    TimedOut,
}

/// A connection attempt.
#[derive(Debug)]
pub(crate) struct PendingDial {
    pub(crate) dialer: ConnectionInitiator,
    pub(crate) from: usize,
    pub(crate) to: NodeIndex,
    pub(crate) port: PortKind,
    pub(crate) deadline: i64,
    pub(crate) pause: i64,
    pub(crate) result: Option<DialResult>,
}

#[derive(Debug, Default)]
struct DeliveryQueue {
    segments: VecDeque<(i64, TcpSegment)>,
    /// Whether delivery of the first queued segment is scheduled.
    is_scheduled: bool,
    /// Whether delivery is blocked by a partition.
    is_blocked: bool,
    /// Whether the sender waits for room in its socket buffer.
    is_sender_waiting: bool,
    /// The number of delivered bytes that the recipient has not read.
    unread: usize,
    /// When a slow link has transmitted the queued segments.
    busy_until: i64,
    last: i64,
}

impl DeliveryQueue {
    fn push(&mut self, earliest: i64, segment: TcpSegment) {
        self.last = self.last.max(earliest);
        self.segments.push_back((self.last, segment));
    }
}

#[derive(Debug)]
pub(crate) struct Endpoint {
    pub(crate) owner: EndpointOwner,
    pub(crate) machine: usize,
    /// Whether the owner still has this endpoint open.
    pub(crate) is_open: bool,
    /// The segments in transit to this endpoint.
    inbound_queue: DeliveryQueue,
}

#[derive(Debug)]
pub(crate) struct SimConnection {
    pub(crate) port: PortKind,
    /// The two endpoints. Index 0 is the connecting side, and index 1 is the accepting side.
    pub(crate) sides: [Endpoint; 2],
}

/// A one-way partition between two machines.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OneWayPartition {
    /// Index of the fault that caused the partition.
    pub(crate) fault: usize,
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) ports: u8,
}

/// Network latency parameters, in microseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LatencySettings {
    pub(crate) least: i64,
    pub(crate) most: i64,
    /// The fraction of segments whose latency is multiplied by 100, in parts per thousand.
    pub(crate) delayed_permille: usize,
    /// The fraction of segments that are split on delivery, in parts per thousand.
    pub(crate) split_permille: usize,
}

pub(crate) struct SimNetwork {
    conns: BTreeMap<ConnId, SimConnection>,
    next: u32,
    pub(crate) dials: Slab<PendingDial>,
    cuts: Vec<OneWayPartition>,
    /// The bytes per second that reach a machine on each connection, if they are limited.
    pub(crate) bandwidths: BTreeMap<usize, i64>,
    /// The same for the bytes that leave a machine.
    pub(crate) upload_bandwidths: BTreeMap<usize, i64>,
    pub(crate) delays: LatencySettings,
    pub(crate) random: SeededRng,
    /// Number of segments delayed by partitions.
    pub(crate) held: u64,
    /// Number of connections reset.
    pub(crate) resets: u64,
}

impl SimNetwork {
    pub(crate) fn new(delays: LatencySettings, random: SeededRng) -> Self {
        Self {
            conns: BTreeMap::new(),
            next: 0,
            dials: Slab::new(),
            cuts: Vec::new(),
            bandwidths: BTreeMap::new(),
            upload_bandwidths: BTreeMap::new(),
            delays,
            random,
            held: 0,
            resets: 0,
        }
    }

    pub(crate) fn sample_latency(&mut self) -> i64 {
        let one = self
            .random
            .next_in_range(self.delays.least, self.delays.most);
        if self.random.chance_permille(self.delays.delayed_permille) {
            one * 100
        } else {
            one
        }
    }

    pub(crate) fn is_partitioned(&self, from: usize, to: usize, port: PortKind) -> bool {
        let cuts = |cut: &OneWayPartition| {
            (cut.from, cut.to) == (from, to) && cut.ports & port.mask_bit() != 0
        };
        self.cuts.iter().any(cuts)
    }

    pub(crate) fn add_partition(&mut self, partition: OneWayPartition) {
        self.cuts.push(partition);
    }

    /// Heals the partitions caused by `fault`, or all partitions if it is `None`.
    pub(crate) fn heal_partitions(
        &mut self,
        now: i64,
        fault: Option<usize>,
        queue: &mut EventQueue,
    ) {
        match fault {
            Some(fault) => self.cuts.retain(|cut| cut.fault != fault),
            None => self.cuts.clear(),
        }
        let parked: Vec<(ConnId, usize)> = self
            .conns
            .iter()
            .flat_map(|(&id, conn)| [(id, 0, conn), (id, 1, conn)])
            .filter(|(_, side, conn)| conn.sides[*side].inbound_queue.is_blocked)
            .map(|(id, side, _)| (id, side))
            .collect();
        for (conn, side) in parked {
            // Lost packets are retransmitted after a delay.
            let wait = self.random.next_in_range(0, 200_000);
            if let Some(it) = self.conns.get_mut(&conn) {
                it.sides[side].inbound_queue.is_blocked = false;
                queue.push(now + wait, SimEvent::Deliver { conn, side });
            }
        }
    }

    pub(crate) fn connect(
        &mut self,
        now: i64,
        port: PortKind,
        dialer: (EndpointOwner, usize),
        acceptor: (EndpointOwner, usize),
    ) -> ConnId {
        let side = |(owner, machine)| Endpoint {
            owner,
            machine,
            is_open: true,
            inbound_queue: DeliveryQueue {
                last: now,
                ..DeliveryQueue::default()
            },
        };
        let id = ConnId(self.next);
        self.next += 1;
        let sides = [side(dialer), side(acceptor)];
        self.conns.insert(id, SimConnection { port, sides });
        id
    }

    pub(crate) fn connection(&self, conn: ConnId) -> Option<&SimConnection> {
        self.conns.get(&conn)
    }

    /// Delays all deliveries to one endpoint of a connection until `time`.
    pub(crate) fn delay_until(&mut self, conn: ConnId, side: usize, time: i64) {
        if let Some(conn) = self.conns.get_mut(&conn) {
            conn.sides[side].inbound_queue.last = time;
        }
    }

    /// Sends a segment from one endpoint of a connection to the other.
    pub(crate) fn send(
        &mut self,
        now: i64,
        conn: ConnId,
        side: usize,
        segment: TcpSegment,
        queue: &mut EventQueue,
    ) {
        let latency = self.sample_latency();
        let Some(it) = self.conns.get_mut(&conn) else {
            return;
        };
        let other = 1 - side;
        let bandwidth = self
            .bandwidths
            .get(&it.sides[other].machine)
            .or(self.upload_bandwidths.get(&it.sides[side].machine));
        let inbound_queue = &mut it.sides[other].inbound_queue;
        match (segment, bandwidth) {
            (TcpSegment::Bytes(bytes), Some(&bandwidth)) => {
                let size = usize::try_from(bandwidth * SLOW_SEGMENT_US / 1_000_000).unwrap_or(0);
                for piece in bytes.chunks(size.max(1)) {
                    let duration =
                        i64::try_from(piece.len()).expect("small") * 1_000_000 / bandwidth;
                    inbound_queue.busy_until = inbound_queue.busy_until.max(now) + duration;
                    inbound_queue.push(
                        inbound_queue.busy_until + latency,
                        TcpSegment::Bytes(piece.to_vec()),
                    );
                }
            }
            (segment, _) => inbound_queue.push(now + latency, segment),
        }
        if !inbound_queue.is_scheduled
            && let Some(&(at, _)) = inbound_queue.segments.front()
        {
            inbound_queue.is_scheduled = true;
            queue.push(at, SimEvent::Deliver { conn, side: other });
        }
    }

    /// Restores a client's bandwidth, also for the bytes that it has already sent.
    pub(crate) fn end_slow_upload(&mut self, machine: usize) {
        self.upload_bandwidths.remove(&machine);
        for conn in self.conns.values_mut() {
            let [client, server] = &mut conn.sides;
            let queue = &mut server.inbound_queue;
            if client.machine == machine
                && let Some(&(next, _)) = queue.segments.front()
            {
                queue.segments.iter_mut().for_each(|(at, _)| *at = next);
                queue.busy_until = next;
                queue.last = next;
            }
        }
    }

    /// Returns the number of bytes that have been sent to a client, and that it has not read.
    pub(crate) fn bytes_to_client(&self, conn: ConnId) -> usize {
        self.buffered_bytes(conn, 0)
    }

    /// Returns the number of bytes that a client has sent, and that its server has not read.
    pub(crate) fn bytes_to_server(&self, conn: ConnId) -> usize {
        self.buffered_bytes(conn, 1)
    }

    fn buffered_bytes(&self, conn: ConnId, side: usize) -> usize {
        let Some(conn) = self.conns.get(&conn) else {
            return 0;
        };
        let queue = &conn.sides[side].inbound_queue;
        let lengths = queue.segments.iter().map(|(_, segment)| match segment {
            TcpSegment::Bytes(bytes) => bytes.len(),
            TcpSegment::End | TcpSegment::Reset => 0,
        });
        queue.unread + lengths.sum::<usize>()
    }

    /// Records how many delivered bytes an endpoint has left unread. If it has read some, the sender is
    /// notified.
    pub(crate) fn set_unread_bytes(
        &mut self,
        now: i64,
        conn: ConnId,
        side: usize,
        count: usize,
        queue: &mut EventQueue,
    ) {
        let Some(connection) = self.conns.get_mut(&conn) else {
            return;
        };
        if count >= std::mem::replace(&mut connection.sides[side].inbound_queue.unread, count) {
            return;
        }
        match connection.sides[1 - side].owner {
            EndpointOwner::Server(id) => id.schedule(queue, now, ProcessEvent::Connection(conn)),
            EndpointOwner::Client { client } => {
                queue.push(now, SimEvent::ClientWritable { client })
            }
        }
    }

    /// Requests a [`ProcessEvent::Connection`] for when the client has received more bytes.
    pub(crate) fn notify_when_writable(&mut self, conn: ConnId) {
        if let Some(conn) = self.conns.get_mut(&conn) {
            conn.sides[0].inbound_queue.is_sender_waiting = true;
        }
    }

    /// Discards the bytes in transit to a client, and sends it a reset.
    pub(crate) fn reset_client(&mut self, now: i64, conn: ConnId, queue: &mut EventQueue) {
        if let Some(connection) = self.conns.get_mut(&conn) {
            let inbound_queue = &mut connection.sides[0].inbound_queue;
            inbound_queue.segments.clear();
            inbound_queue.last = now;
            self.send(now, conn, 1, TcpSegment::Reset, queue);
        }
    }

    /// Closes one endpoint of a connection. The endpoint's owner receives no further data.
    pub(crate) fn close(&mut self, now: i64, conn: ConnId, side: usize, queue: &mut EventQueue) {
        let Some(it) = self.conns.get_mut(&conn) else {
            return;
        };
        if std::mem::replace(&mut it.sides[side].is_open, false) {
            self.send(now, conn, side, TcpSegment::End, queue);
        }
    }

    /// Closes one endpoint without notifying the peer, as happens when a machine loses power.
    pub(crate) fn drop_silently(&mut self, conn: ConnId, side: usize) {
        if let Some(it) = self.conns.get_mut(&conn) {
            it.sides[side].is_open = false;
            // Its receive buffer is gone, so a blocked sender can continue, and is then reset.
            it.sides[side].inbound_queue.unread = 0;
        }
    }

    /// Resets a connection on both sides, losing some of the data in transit.
    pub(crate) fn reset_connection(&mut self, now: i64, conn: ConnId, queue: &mut EventQueue) {
        self.resets += 1;
        for side in [0, 1] {
            let Some(it) = self.conns.get_mut(&conn) else {
                return;
            };
            let segments = &mut it.sides[side].inbound_queue.segments;
            let kept = self.random.next_below(segments.len() + 1);
            segments.truncate(kept);
            self.send(now, conn, 1 - side, TcpSegment::Reset, queue);
        }
    }

    /// Returns the segment that is due for delivery to an endpoint, and schedules the next
    /// delivery. Returns `None` if no segment is due or a partition blocks delivery.
    pub(crate) fn take_due_segment(
        &mut self,
        now: i64,
        conn: ConnId,
        side: usize,
        queue: &mut EventQueue,
    ) -> Option<TcpSegment> {
        let it = self.conns.get(&conn)?;
        let (from, to) = (it.sides[1 - side].machine, it.sides[side].machine);
        if self.is_partitioned(from, to, it.port) {
            self.held += 1;
            self.conns.get_mut(&conn)?.sides[side]
                .inbound_queue
                .is_blocked = true;
            return None;
        }
        let is_chopped = self.random.chance_permille(self.delays.split_permille);
        let it = self.conns.get_mut(&conn)?;
        let inbound_queue = &mut it.sides[side].inbound_queue;
        let Some((at, first)) = inbound_queue.segments.pop_front() else {
            inbound_queue.is_scheduled = false;
            self.remove_if_closed(conn);
            return None;
        };
        if now < at {
            inbound_queue.segments.push_front((at, first));
            queue.push(at, SimEvent::Deliver { conn, side });
            return None;
        }
        let segment = match first {
            TcpSegment::Bytes(mut bytes) => {
                // Coalesce all the bytes that have arrived into one read.
                while let Some((at, TcpSegment::Bytes(_))) = inbound_queue.segments.front()
                    && *at <= now
                    && let Some((_, TcpSegment::Bytes(more))) = inbound_queue.segments.pop_front()
                {
                    bytes.extend_from_slice(&more);
                }
                if is_chopped && bytes.len() > 1 {
                    let rest = bytes.split_off(1 + self.random.next_below(bytes.len() - 1));
                    let later = now + 1 + self.random.next_in_range(0, self.delays.most);
                    inbound_queue
                        .segments
                        .push_front((later, TcpSegment::Bytes(rest)));
                    for (at, _) in &mut inbound_queue.segments {
                        *at = later.max(*at);
                    }
                    inbound_queue.last = inbound_queue.last.max(later);
                }
                TcpSegment::Bytes(bytes)
            }
            other => other,
        };
        match inbound_queue.segments.front() {
            Some((at, _)) => {
                let at = (*at).max(now);
                queue.push(at, SimEvent::Deliver { conn, side });
            }
            None => inbound_queue.is_scheduled = false,
        }
        if std::mem::take(&mut inbound_queue.is_sender_waiting)
            && let EndpointOwner::Server(sender) = it.sides[1 - side].owner
        {
            sender.schedule(queue, now, ProcessEvent::Connection(conn));
        }
        Some(segment)
    }

    /// Removes a connection if both endpoints are closed and no deliveries are scheduled.
    pub(crate) fn remove_if_closed(&mut self, conn: ConnId) {
        let is_closed = |side: &Endpoint| !side.is_open && !side.inbound_queue.is_scheduled;
        if self
            .conns
            .get(&conn)
            .is_some_and(|conn| conn.sides.iter().all(is_closed))
        {
            self.conns.remove(&conn);
        }
    }

    /// Returns the open connection endpoints on a machine.
    pub(crate) fn connections_of_machine(&self, machine: usize) -> Vec<(ConnId, usize)> {
        let mut found = Vec::new();
        for (&id, conn) in &self.conns {
            for side in [0, 1] {
                if conn.sides[side].machine == machine && conn.sides[side].is_open {
                    found.push((id, side));
                }
            }
        }
        found
    }

    /// Returns the IDs of all connections.
    pub(crate) fn connection_ids(&self) -> Vec<ConnId> {
        self.conns.keys().copied().collect()
    }
}
