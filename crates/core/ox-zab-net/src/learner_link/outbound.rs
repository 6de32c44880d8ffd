//! The send queue of a link.
//!
//! Invariants: queueing never blocks, and does not wake the writer before [`SendQueue::flush`]. Data
//! queued between two wake-ups is written in one batch of up to [`MAX_BATCH_BYTES`] bytes. Exceeding the
//! queue limit closes the link.

use std::collections::VecDeque;
use std::fmt;
use std::io;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// The maximum size in bytes of one write buffer. It is limited because larger buffers would be
/// expensive to grow.
const MAX_BATCH_BYTES: usize = 1 << 20;

/// A stream of bytes to send to a learner, such as a snapshot or a range of the transaction log.
/// The bytes are produced on demand.
pub trait Source: Send {
    /// Appends the next chunk to `out`, ideally tens of kilobytes. Returns `false` when there is no
    /// more data. This method may block.
    ///
    /// # Errors
    /// Returns an error if the data cannot be produced. The connection is then closed.
    fn read_next_chunk(&mut self, out: &mut Vec<u8>) -> io::Result<bool>;
}

/// The number of packets in a buffer.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PacketCount(usize);

/// An entry of the send queue.
pub(super) enum SendQueueItem {
    Bytes(Vec<u8>, PacketCount),
    Source(Box<dyn Source>),
}

#[derive(Default)]
struct SendQueueState {
    items: VecDeque<SendQueueItem>,
    /// The number of bytes that are queued or being written.
    bytes: usize,
    packets: usize,
    /// An empty buffer for reuse.
    spare: Vec<u8>,
    /// Whether data was queued since the writer was last woken.
    unflushed: bool,
    /// Whether the connection is closed or closing, in which case new data is discarded.
    closed: bool,
}

/// The send queue for one peer.
pub(super) struct SendQueue {
    /// The queue limit, in bytes.
    max_queued: usize,
    queue: Mutex<SendQueueState>,
    wake: Notify,
    overflowed: CancellationToken,
}

impl SendQueue {
    /// Creates an empty queue with a limit of `max_queued` bytes.
    pub(super) fn new(max_queued: usize) -> Self {
        Self {
            max_queued,
            queue: Mutex::default(),
            wake: Notify::new(),
            overflowed: CancellationToken::new(),
        }
    }

    /// Queues the bytes that `encode` appends.
    pub(super) fn enqueue_with(&self, encode: impl FnOnce(&mut Vec<u8>)) {
        let mut queue = self.queue.lock();
        let queue = &mut *queue;
        if queue.closed {
            return;
        }
        if !matches!(queue.items.back(), Some(SendQueueItem::Bytes(bytes, _)) if bytes.len() < MAX_BATCH_BYTES)
        {
            let buffer = std::mem::take(&mut queue.spare);
            queue
                .items
                .push_back(SendQueueItem::Bytes(buffer, PacketCount(0)));
        }
        if let Some(SendQueueItem::Bytes(bytes, packets)) = queue.items.back_mut() {
            packets.0 += 1;
            queue.packets += 1;
            let before = bytes.len();
            encode(bytes);
            queue.bytes += bytes.len() - before;
        }
        if self.max_queued < queue.bytes {
            queue.close();
            self.overflowed.cancel();
        }
        queue.unflushed = true;
    }

    pub(super) fn append_source(&self, source: Box<dyn Source>) {
        let mut queue = self.queue.lock();
        if !queue.closed {
            queue.items.push_back(SendQueueItem::Source(source));
            queue.unflushed = true;
        }
    }

    /// Wakes the writer if new data has been queued.
    pub(super) fn flush(&self) {
        if std::mem::take(&mut self.queue.lock().unflushed) {
            self.wake.notify_one();
        }
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.queue.lock().bytes
    }

    pub(super) fn queued_packets(&self) -> usize {
        self.queue.lock().packets
    }

    /// Waits for the next item.
    pub(super) async fn next(&self) -> SendQueueItem {
        loop {
            let item = self.queue.lock().items.pop_front();
            match item {
                Some(item) => return item,
                None => self.wake.notified().await,
            }
        }
    }

    /// Completes when the queue limit is exceeded.
    pub(super) async fn wait_for_overflow(&self) {
        self.overflowed.cancelled().await;
    }

    /// Records that a buffer has been written, and recycles it.
    pub(super) fn on_written(&self, mut buffer: Vec<u8>, packets: PacketCount) {
        let mut queue = self.queue.lock();
        queue.packets -= packets.0;
        queue.bytes -= buffer.len();
        if buffer.capacity() <= 2 * MAX_BATCH_BYTES {
            buffer.clear();
            queue.spare = buffer;
        }
    }

    /// Discards all queued data and rejects further data.
    pub(super) fn close(&self) {
        self.queue.lock().close();
    }
}

impl SendQueueState {
    fn close(&mut self) {
        self.closed = true;
        self.items.clear();
        self.spare = Vec::new();
    }
}

impl fmt::Debug for SendQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let queue = self.queue.lock();
        write!(
            f,
            "Outbound({} items, {} bytes)",
            queue.items.len(),
            queue.bytes
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct EmptySource;

    impl Source for EmptySource {
        fn read_next_chunk(&mut self, _: &mut Vec<u8>) -> io::Result<bool> {
            Ok(false)
        }
    }

    async fn next_queued_buffer(outbound: &SendQueue) -> (Vec<u8>, PacketCount) {
        match outbound.next().await {
            SendQueueItem::Bytes(bytes, packets) => (bytes, packets),
            SendQueueItem::Source(_) => panic!("expected bytes, found a source"),
        }
    }

    #[tokio::test]
    async fn writes_are_batched_and_sources_keep_order() {
        let outbound = SendQueue::new(100);
        outbound.enqueue_with(|out| out.push(1));
        outbound.enqueue_with(|out| out.push(2));
        outbound.append_source(Box::new(EmptySource));
        outbound.enqueue_with(|out| out.push(3));
        let (first, packets) = next_queued_buffer(&outbound).await;
        assert_eq!(first, [1, 2]);
        assert_eq!((outbound.queued_bytes(), outbound.queued_packets()), (3, 3));
        outbound.on_written(first, packets);
        assert!(matches!(outbound.next().await, SendQueueItem::Source(_)));
        assert_eq!(next_queued_buffer(&outbound).await.0, [3]);
        assert_eq!((outbound.queued_bytes(), outbound.queued_packets()), (1, 1));
    }

    #[tokio::test]
    async fn only_flush_wakes_the_writer() {
        let outbound = SendQueue::new(100);
        let mut next = std::pin::pin!(outbound.next());
        let waker = std::task::Waker::noop();
        let mut cx = std::task::Context::from_waker(waker);
        assert!(next.as_mut().poll(&mut cx).is_pending());
        outbound.enqueue_with(|out| out.push(1));
        assert!(next.as_mut().poll(&mut cx).is_pending());
        outbound.flush();
        assert!(next.as_mut().poll(&mut cx).is_ready());
    }

    #[tokio::test]
    async fn overflow_clears_and_closes_queue() {
        let outbound = SendQueue::new(3);
        outbound.enqueue_with(|out| out.extend_from_slice(&[1, 2]));
        outbound.enqueue_with(|out| out.push(3));
        assert!(!outbound.overflowed.is_cancelled());
        outbound.enqueue_with(|out| out.push(0));
        outbound.wait_for_overflow().await;
        outbound.enqueue_with(|_| panic!("a closed queue must not encode"));
        assert!(outbound.queue.lock().items.is_empty());
    }
}
