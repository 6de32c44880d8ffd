//! The output queue of a client, holding responses and watch events.
//!
//! One transaction can trigger a hundred thousand events for thousands of clients, so clients with
//! a backlog or a large batch share one copy of identical events. Responses that share a copy move to
//! the send buffer at once. Invariant: bytes are sent in FIFO order.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Buf as _, Bytes};

use ox_replica::Splice;

use crate::clients::backlog::{ClientMemoryBudget, MemoryReservation};

/// The queue size threshold for copying watch events, in bytes. Up to this size, events are copied
/// into the client's queue. Above it, they are stored in a buffer that is shared between clients.
const COPY_THRESHOLD_BYTES: usize = 16 << 10;

/// The size above which a batch of watch events is shared even if the queue is short. The core
/// queues a batch for every watcher before any is sent, so separate copies would need fresh pages.
const MAX_COPIED_BATCH_BYTES: usize = 1 << 10;

/// The size in bytes of each chunk that is copied from a shared buffer into a connection's send
/// buffer.
const CHUNK_SIZE: usize = 256 << 10;

/// The initial size of an output buffer, in bytes. Every buffer is freed once it is sent, because no
/// budget counts an idle one, and a new buffer is more likely to be in the CPU cache.
const SMALL_BUFFER_BYTES: usize = 512;

/// The unsent output of one client.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    /// The most recently queued bytes, in a buffer that is not shared with other clients.
    own: Vec<u8>,
    /// Older chunks of output, which are sent before the bytes in `own`. The queue is usually
    /// empty. Each chunk has its own memory reservation.
    before: VecDeque<Bytes>,
    before_length: usize,
}

/// A buffer that counts against the memory limit for all clients until its last reference is
/// dropped.
struct MemoryTrackedBuffer {
    bytes: Vec<u8>,
    _held: MemoryReservation,
}

impl AsRef<[u8]> for MemoryTrackedBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// A shared copy, which is counted once for all of its holders.
struct HeldCopy {
    splice: Splice,
    budget: Arc<ClientMemoryBudget>,
}

impl HeldCopy {
    fn new(splice: Splice, budget: &Arc<ClientMemoryBudget>) -> Self {
        if splice.copy.add_holder() {
            budget.add(splice.copy.bytes().len());
        }
        Self {
            splice,
            budget: Arc::clone(budget),
        }
    }
}

impl AsRef<[u8]> for HeldCopy {
    fn as_ref(&self) -> &[u8] {
        self.splice.copy.bytes()
    }
}

impl Drop for HeldCopy {
    fn drop(&mut self) {
        if self.splice.copy.remove_holder() {
            self.budget.subtract(self.splice.copy.bytes().len());
        }
    }
}

fn into_memory_tracked_bytes(memory_budget: &Arc<ClientMemoryBudget>, bytes: Vec<u8>) -> Bytes {
    let _held = MemoryReservation::new(memory_budget, bytes.capacity());
    Bytes::from_owner(MemoryTrackedBuffer { bytes, _held })
}

/// A cache of the most recent shared buffer of watch events. It avoids repeated copies when the
/// core queues the same events for many clients.
pub(crate) struct EventCache<'a> {
    backlog: &'a Arc<ClientMemoryBudget>,
    last: Bytes,
}

impl<'a> EventCache<'a> {
    pub(crate) fn new(backlog: &'a Arc<ClientMemoryBudget>) -> Self {
        let last = Bytes::new();
        Self { backlog, last }
    }

    fn get_or_insert(&mut self, events: &[u8]) -> Bytes {
        if self.last != events {
            self.last = into_memory_tracked_bytes(self.backlog, events.to_vec());
        }
        self.last.clone()
    }
}

impl Outbox {
    /// Returns the number of queued bytes.
    pub(crate) fn len(&self) -> usize {
        self.own.len() + self.before_length
    }

    /// Returns the number of queued bytes that are not yet included in the total memory usage of
    /// client connections.
    pub(crate) fn unaccounted_bytes(&self) -> usize {
        self.own.capacity() + self.before.capacity() * size_of::<Bytes>()
    }

    /// Returns the buffer to append complete frames to.
    pub(crate) fn tail_mut(&mut self) -> &mut Vec<u8> {
        if self.own.capacity() == 0 {
            self.own.reserve_exact(SMALL_BUFFER_BYTES);
        }
        &mut self.own
    }

    /// Appends encoded watch events to the queue.
    pub(crate) fn push_events(&mut self, events: &[u8], event_cache: &mut EventCache<'_>) {
        if events.len() <= MAX_COPIED_BATCH_BYTES
            && self.len() + events.len() <= COPY_THRESHOLD_BYTES
        {
            self.own.extend_from_slice(events);
            return;
        }
        if !self.own.is_empty() {
            let own = std::mem::take(&mut self.own);
            self.push_chunk(into_memory_tracked_bytes(event_cache.backlog, own));
        }
        self.push_chunk(event_cache.get_or_insert(events));
    }

    /// Appends a response that shares a copy.
    pub(crate) fn push_shared_response(
        &mut self,
        frame: &[u8],
        splice: Splice,
        budget: &Arc<ClientMemoryBudget>,
    ) {
        let (head, tail) = frame.split_at(splice.offset);
        let mut own = std::mem::take(&mut self.own);
        own.extend_from_slice(head);
        self.push_chunk(into_memory_tracked_bytes(budget, own));
        self.push_chunk(Bytes::from_owner(HeldCopy::new(splice, budget)));
        self.own.extend_from_slice(tail);
    }

    fn push_chunk(&mut self, chunk: Bytes) {
        self.before_length += chunk.len();
        self.before.push_back(chunk);
    }

    /// Moves the oldest queued bytes to the empty buffer `out`. Returns whether more bytes remain
    /// in the queue.
    pub(crate) fn take_oldest_bytes(&mut self, out: &mut Vec<u8>) -> bool {
        if self.before.is_empty() {
            std::mem::swap(&mut self.own, out);
            return false;
        }
        while let Some(piece) = self.before.front_mut()
            && out.len() < CHUNK_SIZE
        {
            let length = piece.len().min(CHUNK_SIZE - out.len());
            out.extend_from_slice(&piece[..length]);
            piece.advance(length);
            if piece.is_empty() {
                self.before.pop_front();
            }
        }
        self.before_length -= out.len();
        if self.before.is_empty() {
            self.before = VecDeque::new();
        }
        self.len() > 0
    }

    /// Removes all queued bytes.
    pub(crate) fn take_all(&mut self) -> Vec<u8> {
        let Self {
            own,
            before,
            before_length,
        } = std::mem::take(self);
        if before.is_empty() {
            return own;
        }
        let mut all = Vec::with_capacity(before_length + own.len());
        before.iter().for_each(|chunk| all.extend_from_slice(chunk));
        all.extend_from_slice(&own);
        all
    }

    /// Frees unused capacity.
    pub(crate) fn shrink_buffers(&mut self) {
        self.own.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drain_outbox(outbox: &mut Outbox) -> Vec<u8> {
        let mut all = Vec::new();
        loop {
            let mut piece = Vec::new();
            let more = outbox.take_oldest_bytes(&mut piece);
            all.extend_from_slice(&piece);
            if !more {
                break;
            }
            assert!(!piece.is_empty(), "a non-empty outbox yields data");
        }
        outbox.shrink_buffers();
        assert_eq!((outbox.len(), outbox.unaccounted_bytes()), (0, 0));
        all
    }

    #[test]
    fn responses_and_events_are_sent_in_order() {
        let backlog = Arc::new(ClientMemoryBudget::new(1000));
        let mut copies = EventCache::new(&backlog);
        let mut outbox = Outbox::default();
        let mut expected = Vec::new();
        for (round, length) in (0..).zip([100, 300_000, 20, 70_000, 600_000, 5]) {
            let (response, events) = ([100 + round; 10], vec![round; length]);
            outbox.tail_mut().extend_from_slice(&response);
            outbox.push_events(&events, &mut copies);
            expected.extend_from_slice(&response);
            expected.extend(events);
            assert_eq!(outbox.len(), expected.len());
        }
        assert!(drain_outbox(&mut outbox) == expected);
        outbox.tail_mut().push(1);
        assert_eq!(drain_outbox(&mut outbox), [1]);
    }

    #[test]
    fn batch_of_events_is_shared_without_a_backlog() {
        let backlog = Arc::new(ClientMemoryBudget::new(1000));
        let mut copies = EventCache::new(&backlog);
        let mut outboxes: [Outbox; 50] = std::array::from_fn(|_| Outbox::default());
        for outbox in &mut outboxes {
            outbox.push_events(&[7; 5000], &mut copies);
            assert!(outbox.unaccounted_bytes() < 200);
        }
        assert_eq!(backlog.used_bytes(), 5000);
    }

    #[test]
    fn identical_events_share_one_buffer() {
        let backlog = Arc::new(ClientMemoryBudget::new(1000));
        let mut copies = EventCache::new(&backlog);
        let events = [vec![7; 1_000_000], vec![8; 100]];
        let mut outboxes: Vec<_> = (0..50).map(|_| Outbox::default()).collect();
        for event in &events {
            for outbox in &mut outboxes {
                outbox.push_events(event, &mut copies);
                assert!(outbox.unaccounted_bytes() < 200);
            }
        }
        drop(copies);
        assert_eq!(backlog.used_bytes(), 1_000_100);
        for outbox in &mut outboxes {
            assert!(drain_outbox(outbox) == events.concat());
        }
        assert_eq!(backlog.used_bytes(), 0);
    }
}
