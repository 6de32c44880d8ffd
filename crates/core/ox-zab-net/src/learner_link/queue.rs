//! Decides, without I/O, what a link writes next.
//!
//! Packets are written in order, in batches. If overtaking is on and the link has a backlog, an urgent
//! packet is inserted ahead of it. Large packets are fragmented, so that they cannot delay an urgent one
//! if the link slows down. Other batches are only while writes are slow, because it costs two copies.
//!
//! Invariants: only urgent packets overtake. They never overtake another urgent packet, a source,
//! anything queued before overtaking was turned on, or a batch that has waited for the maximum lead.

use std::collections::VecDeque;

use bytes::Bytes;
use ox_jute::Jute;
use ox_proto::QuorumPacket;
use ox_proto::time::MonotonicMs;

use super::fragment::{BATCH_BYTES, write_fragment};

/// The duration of a write that marks the link as slow.
const SLOW_WRITE_MS: i64 = 50;

/// How long the link then counts as slow.
const SLOW_PERIOD_MS: i64 = 60_000;

/// The capacity of the largest buffer that is kept for reuse.
const MAX_SPARE_BYTES: usize = 2 << 20;

/// The space reserved for a packet's header and identities.
const PACKET_OVERHEAD_BYTES: usize = 256;

/// The sizes that determine how long an urgent packet can wait.
#[derive(Clone, Copy, Debug)]
pub struct QueueSizes {
    /// The size at which a batch of several packets is complete.
    pub batch_bytes: usize,
    /// The size of the largest queue that is not a backlog, and of the largest batch that is never split.
    pub backlog_bytes: usize,
    /// The size of a fragment.
    pub fragment_bytes: usize,
    /// The untransmitted bytes that the driver lets the socket buffer once overtaking is on.
    pub socket_bytes: u32,
}

impl QueueSizes {
    /// The sizes for real sockets.
    pub const DEFAULT: Self = Self {
        batch_bytes: BATCH_BYTES,
        backlog_bytes: 64 << 10,
        fragment_bytes: 16 << 10,
        socket_bytes: 32 << 10,
    };
}

/// What a link must write next, completely, before it polls its queue again.
pub enum LinkWrite<S> {
    /// Bytes, which are then returned with [`LinkQueue::on_written`].
    Chunk(Chunk),
    /// A stream, such as a snapshot.
    Source(S),
}

/// A batch or a fragment that is being written.
pub struct Chunk {
    /// The bytes to write.
    pub bytes: Vec<u8>,
    /// Whether [`QueueSizes::socket_bytes`] applies.
    pub limits_socket: bool,
    /// The share of the queue's size that this chunk accounts for.
    queued_bytes: usize,
    packets: usize,
    /// When the write started, if the link had a backlog.
    started_at: Option<MonotonicMs>,
}

#[derive(Default)]
struct Batch {
    bytes: Vec<u8>,
    packets: usize,
    /// The number of bytes that have been taken as fragments.
    taken: usize,
    /// Whether nothing may overtake this batch.
    is_pinned: bool,
    /// When the writer first found this batch in a backlog.
    waiting_since: Option<MonotonicMs>,
}

enum Entry<S> {
    Batch(Batch),
    Source(S),
}

/// The unsent packets and sources `S` of one link.
pub struct LinkQueue<S> {
    sizes: QueueSizes,
    entries: VecDeque<Entry<S>>,
    /// The number of bytes that are queued or being written.
    bytes: usize,
    packets: usize,
    /// An empty buffer for reuse.
    spare: Vec<u8>,
    /// How long a batch can be overtaken, if overtaking is on.
    max_lead_ms: Option<i64>,
    slow_until: Option<MonotonicMs>,
}

impl<S> LinkQueue<S> {
    /// Creates an empty queue without overtaking.
    pub fn new(sizes: QueueSizes) -> Self {
        Self {
            sizes,
            entries: VecDeque::new(),
            bytes: 0,
            packets: 0,
            spare: Vec::new(),
            max_lead_ms: None,
            slow_until: None,
        }
    }

    /// Lets urgent packets overtake each later packet for `max_lead_ms`, or turns overtaking off.
    pub fn set_overtaking(&mut self, max_lead_ms: Option<i64>) {
        self.max_lead_ms = max_lead_ms;
        self.batches_mut().for_each(|batch| batch.is_pinned = true);
    }

    /// Queues a packet.
    #[inline]
    pub fn push_packet(&mut self, packet: &QuorumPacket, is_urgent: bool) {
        let is_urgent = is_urgent && self.max_lead_ms.is_some();
        let position = if is_urgent && self.has_backlog() {
            self.first_unpinned_position()
        } else {
            self.entries.len()
        };
        let length = packet.data.as_ref().map_or(0, Bytes::len);
        self.insert(position, length, is_urgent, |out| packet.encode(out));
    }

    /// Queues the bytes that `encode` appends, which are about `length`.
    pub fn push_with(&mut self, length: usize, encode: impl FnOnce(&mut Vec<u8>)) {
        self.insert(self.entries.len(), length, false, encode);
    }

    /// Queues a stream.
    pub fn push_source(&mut self, source: S) {
        self.entries.push_back(Entry::Source(source));
    }

    /// Returns the next write. The clock is read only if there is a backlog.
    #[inline]
    pub fn poll_write(&mut self, now: impl FnOnce() -> MonotonicMs) -> Option<LinkWrite<S>> {
        let mut started_at = None;
        if let Some(max_lead_ms) = self.max_lead_ms.filter(|_| self.has_backlog()) {
            let now = *started_at.insert(now());
            self.slow_until.take_if(|until| *until <= now);
            for batch in self.batches_mut() {
                batch.is_pinned |= max_lead_ms <= now - *batch.waiting_since.get_or_insert(now);
            }
        }
        let batch = match self.entries.pop_front()? {
            Entry::Batch(batch) => batch,
            Entry::Source(source) => return Some(LinkWrite::Source(source)),
        };
        let chunk = if 0 < batch.taken || self.should_fragment(&batch) {
            self.take_fragment(batch, started_at)
        } else {
            Chunk {
                queued_bytes: batch.bytes.len(),
                bytes: batch.bytes,
                limits_socket: self.max_lead_ms.is_some(),
                packets: batch.packets,
                started_at,
            }
        };
        Some(LinkWrite::Chunk(chunk))
    }

    /// Records that the socket has accepted all of `chunk`.
    #[inline]
    pub fn on_written(&mut self, mut chunk: Chunk, now: impl FnOnce() -> MonotonicMs) {
        self.bytes -= chunk.queued_bytes;
        self.packets -= chunk.packets;
        if let Some(started_at) = chunk.started_at
            && let now = now()
            && SLOW_WRITE_MS <= now - started_at
        {
            self.slow_until = Some(now + SLOW_PERIOD_MS);
        }
        if chunk.bytes.capacity() <= MAX_SPARE_BYTES {
            chunk.bytes.clear();
            self.spare = chunk.bytes;
        }
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn queued_packets(&self) -> usize {
        self.packets
    }

    /// Frees the queued data of a closed link. The counters keep their values for diagnostics.
    pub(super) fn discard(&mut self) {
        self.entries.clear();
        self.spare = Vec::new();
    }

    fn has_backlog(&self) -> bool {
        self.sizes.backlog_bytes < self.bytes
    }

    fn batches_mut(&mut self) -> impl Iterator<Item = &mut Batch> {
        self.entries.iter_mut().filter_map(|entry| match entry {
            Entry::Batch(batch) => Some(batch),
            Entry::Source(_) => None,
        })
    }

    /// Returns the position after the last entry that must not be overtaken.
    fn first_unpinned_position(&self) -> usize {
        let last_pinned = self.entries.iter().rposition(|entry| match entry {
            Entry::Batch(batch) => batch.is_pinned,
            Entry::Source(_) => true,
        });
        last_pinned.map_or(0, |position| position + 1)
    }

    /// Adds a packet to the batch before `position` if it has room, or else to a new batch.
    #[inline]
    fn insert(
        &mut self,
        position: usize,
        length: usize,
        is_urgent: bool,
        encode: impl FnOnce(&mut Vec<u8>),
    ) {
        let previous = position.checked_sub(1);
        let batch = match previous.and_then(|previous| self.entries.get_mut(previous)) {
            Some(Entry::Batch(batch)) if batch.has_room(length, self.sizes) => batch,
            _ => self.insert_batch(position, length),
        };
        let before = batch.bytes.len();
        encode(&mut batch.bytes);
        batch.packets += 1;
        batch.is_pinned |= is_urgent;
        self.bytes += batch.bytes.len() - before;
        self.packets += 1;
    }

    fn insert_batch(&mut self, position: usize, length: usize) -> &mut Batch {
        let mut bytes = std::mem::take(&mut self.spare);
        bytes.reserve(length + PACKET_OVERHEAD_BYTES);
        let batch = Batch {
            bytes,
            ..Batch::default()
        };
        self.entries.insert(position, Entry::Batch(batch));
        match &mut self.entries[position] {
            Entry::Batch(batch) => batch,
            Entry::Source(_) => unreachable!("a batch was inserted"),
        }
    }

    fn should_fragment(&self, batch: &Batch) -> bool {
        let is_large = batch.bytes.len() > self.sizes.batch_bytes + self.sizes.fragment_bytes;
        // Only pinned batches can precede one that is partly written, so fragments never interleave.
        (is_large || self.slow_until.is_some())
            && self.max_lead_ms.is_some()
            && !batch.is_pinned
            && self.sizes.backlog_bytes < batch.bytes.len()
    }

    #[cold]
    fn take_fragment(&mut self, mut batch: Batch, started_at: Option<MonotonicMs>) -> Chunk {
        let start = batch.taken;
        batch.taken = batch.bytes.len().min(start + self.sizes.fragment_bytes);
        let is_last = batch.taken == batch.bytes.len();
        let mut bytes = std::mem::take(&mut self.spare);
        write_fragment(&batch.bytes[start..batch.taken], is_last, &mut bytes);
        let chunk = Chunk {
            bytes,
            limits_socket: true,
            queued_bytes: batch.taken - start,
            packets: if is_last { batch.packets } else { 0 },
            started_at,
        };
        if !is_last {
            self.entries.push_front(Entry::Batch(batch));
        }
        chunk
    }
}

impl Batch {
    #[inline]
    fn has_room(&self, length: usize, sizes: QueueSizes) -> bool {
        // Later urgent packets must wait for all of a pinned batch.
        let limit = if self.is_pinned {
            sizes.fragment_bytes
        } else {
            sizes.batch_bytes
        };
        self.taken == 0 && self.bytes.len() + length < limit
    }
}

#[cfg(test)]
mod tests;
