//! The owner's handle to a link.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ox_proto::{PacketType, QuorumPacket, Zxid};
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::outbound::{SendQueue, Source};
use super::receive_limit::{ReceiveLimit, packet_memory};
use super::settings::LinkSettings;

/// Identifies a connection between a leader and a learner. IDs are never reused within a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

impl LinkId {
    fn next() -> Self {
        static NEXT_LINK_ID: AtomicU64 = AtomicU64::new(1);
        Self(NEXT_LINK_ID.fetch_add(1, Ordering::Relaxed))
    }
}

/// The state shared between the handle of a leader-learner connection and the task that serves it.
#[derive(Debug)]
pub(super) struct SharedLinkState {
    pub(super) id: LinkId,
    pub(super) outbound: SendQueue,
    pub(super) receive_limit: ReceiveLimit,
    /// Whether overtaking has ever been on. Fragments can still arrive after it is turned off.
    pub(super) has_negotiated: AtomicBool,
    /// The read and write timeout, in milliseconds.
    read_timeout: AtomicU64,
    /// When the read timeout was last restarted, by the owner or by the progress of a [`Source`].
    restarted_at: Mutex<Option<Instant>>,
    /// The token that is cancelled when the connection's handle is dropped or the transport shuts
    /// down.
    pub(super) dropped: CancellationToken,
}

impl SharedLinkState {
    pub(super) fn new(dropped: CancellationToken, settings: &LinkSettings) -> Arc<Self> {
        let shared = Self {
            id: LinkId::next(),
            outbound: SendQueue::new(settings.max_queued_bytes),
            receive_limit: ReceiveLimit::unlimited(),
            has_negotiated: AtomicBool::new(false),
            read_timeout: AtomicU64::new(0),
            restarted_at: Mutex::new(None),
            dropped,
        };
        shared.set_read_timeout(settings.read_timeout);
        Arc::new(shared)
    }

    pub(super) fn read_timeout(&self) -> Duration {
        Duration::from_millis(self.read_timeout.load(Ordering::Relaxed))
    }

    pub(super) fn restart_read_timeout(&self) {
        *self.restarted_at.lock() = Some(Instant::now());
    }

    /// Returns when the read timeout was last restarted, if that is later than `earlier`.
    pub(super) fn read_timeout_restart_after(&self, earlier: Instant) -> Option<Instant> {
        self.restarted_at.lock().filter(|&last| earlier < last)
    }

    fn set_read_timeout(&self, timeout: Duration) {
        let millis = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        self.read_timeout.store(millis, Ordering::Relaxed);
    }
}

/// A connection that carries quorum packets to a peer. Queued data is sent in order, at the latest
/// when [`Self::flush`] is called. No method blocks. Dropping this handle closes the connection.
/// Flushed data is still written if the socket accepts it immediately; other data may be discarded.
#[derive(Debug)]
pub struct QuorumLink {
    shared: Arc<SharedLinkState>,
    /// The memory of all packets that the owner has taken.
    taken_bytes: u64,
}

impl QuorumLink {
    pub(super) fn new(shared: Arc<SharedLinkState>) -> Self {
        Self {
            shared,
            taken_bytes: 0,
        }
    }

    /// Returns the ID that identifies this connection in events.
    pub fn id(&self) -> LinkId {
        self.shared.id
    }

    /// Queues a packet.
    pub fn send(&self, packet: &QuorumPacket) {
        self.send_with_urgency(packet, false);
    }

    /// Queues a packet, ahead of a backlog if it is urgent and overtaking is on.
    pub fn send_with_urgency(&self, packet: &QuorumPacket, is_urgent: bool) {
        self.shared
            .outbound
            .update(|queue| queue.push_packet(packet, is_urgent));
    }

    /// Lets urgent packets overtake each later packet for `max_lead_ms`, or turns overtaking off. The
    /// peer must have agreed to it, because it also receives fragments.
    pub fn set_overtaking(&self, max_lead_ms: Option<i64>) {
        self.shared
            .has_negotiated
            .fetch_or(max_lead_ms.is_some(), Ordering::Relaxed);
        self.shared
            .outbound
            .update(|queue| queue.set_overtaking(max_lead_ms));
    }

    /// Queues a packet that has no authentication info, encoding it directly from `data`.
    pub fn send_packet_parts(&self, r#type: PacketType, zxid: Zxid, data: Option<&[u8]>) {
        self.shared.outbound.update(|queue| {
            let length = data.map_or(0, <[u8]>::len);
            queue.push_with(length, |out| QuorumPacket::write(r#type, zxid, data, out));
        });
    }

    /// Queues complete packets that are already encoded.
    pub fn send_encoded(&self, packets: &[u8]) {
        self.shared
            .outbound
            .update(|queue| queue.push_with(packets.len(), |out| out.extend_from_slice(packets)));
    }

    /// Queues a streaming data source. It is read only after all previously queued data has been
    /// sent.
    pub fn append_source(&self, source: Box<dyn Source>) {
        self.shared
            .outbound
            .update(|queue| queue.push_source(source));
    }

    /// Wakes the writer to send all queued data. Call it once per batch: each call may cost a
    /// thread switch, and a batch is sent in a single write.
    pub fn flush(&self) {
        self.shared.outbound.flush();
    }

    /// Returns the number of queued bytes that have not been written to the socket yet, excluding
    /// streaming sources such as snapshots.
    pub fn queued_bytes(&self) -> usize {
        self.shared.outbound.queued_bytes()
    }

    /// Returns the number of queued packets. Each pre-encoded buffer counts as one.
    pub fn queued_packets(&self) -> usize {
        self.shared.outbound.queued_packets()
    }

    /// Records that the owner has taken `packets` from the event channel.
    #[inline]
    pub fn on_packets_taken(&mut self, packets: &[QuorumPacket]) {
        self.taken_bytes += packet_memory(packets) as u64;
    }

    /// Stops reading the socket once packets of `bytes` have followed those that were taken. The read timeout
    /// does not run meanwhile.
    #[inline]
    pub fn set_receive_room(&self, bytes: usize) {
        let total_bytes = self.taken_bytes.saturating_add(bytes as u64);
        self.shared.receive_limit.set(total_bytes);
    }

    /// Sets the read and write timeout, and restarts the read timeout. A read or write that is already
    /// waiting does not end earlier.
    pub fn set_read_timeout(&self, timeout: Duration) {
        self.shared.set_read_timeout(timeout);
        self.shared.restart_read_timeout();
    }
}

impl Drop for QuorumLink {
    fn drop(&mut self) {
        self.shared.dropped.cancel();
    }
}
