//! Shares a link's [`LinkQueue`] between its owner and its writer task.
//!
//! Invariants: queueing never blocks, and does not wake the writer before [`SendQueue::flush`].
//! Exceeding the queue limit closes the link.

use std::fmt;
use std::io;

use ox_proto::time::MonotonicMs;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::queue::{Chunk, LinkQueue, LinkWrite, QueueSizes};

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

struct SendQueueState {
    unsent: LinkQueue<Box<dyn Source>>,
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
    created_at: Instant,
    wake: Notify,
    overflowed: CancellationToken,
}

impl SendQueue {
    /// Creates an empty queue with a limit of `max_queued` bytes.
    pub(super) fn new(max_queued: usize) -> Self {
        Self {
            max_queued,
            queue: Mutex::new(SendQueueState {
                unsent: LinkQueue::new(QueueSizes::DEFAULT),
                unflushed: false,
                closed: false,
            }),
            created_at: Instant::now(),
            wake: Notify::new(),
            overflowed: CancellationToken::new(),
        }
    }

    /// Applies `change` to the queue, unless the link is closed.
    #[inline]
    pub(super) fn update(&self, change: impl FnOnce(&mut LinkQueue<Box<dyn Source>>)) {
        let mut queue = self.queue.lock();
        if queue.closed {
            return;
        }
        change(&mut queue.unsent);
        if self.max_queued < queue.unsent.queued_bytes() {
            queue.close();
            self.overflowed.cancel();
        }
        queue.unflushed = true;
    }

    /// Wakes the writer if new data has been queued.
    pub(super) fn flush(&self) {
        if std::mem::take(&mut self.queue.lock().unflushed) {
            self.wake.notify_one();
        }
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.queue.lock().unsent.queued_bytes()
    }

    pub(super) fn queued_packets(&self) -> usize {
        self.queue.lock().unsent.queued_packets()
    }

    /// Waits for the next item.
    pub(super) async fn next(&self) -> LinkWrite<Box<dyn Source>> {
        loop {
            let item = self.queue.lock().unsent.poll_write(|| self.now());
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

    pub(super) fn on_written(&self, chunk: Chunk) {
        self.queue.lock().unsent.on_written(chunk, || self.now());
    }

    fn now(&self) -> MonotonicMs {
        MonotonicMs(
            self.created_at
                .elapsed()
                .as_millis()
                .try_into()
                .unwrap_or(i64::MAX),
        )
    }

    /// Discards all queued data and rejects further data.
    pub(super) fn close(&self) {
        self.queue.lock().close();
    }
}

impl SendQueueState {
    fn close(&mut self) {
        self.closed = true;
        self.unsent.discard();
    }
}

impl fmt::Debug for SendQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Outbound({} bytes)", self.queued_bytes())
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

    async fn next_queued_buffer(outbound: &SendQueue) -> Chunk {
        match outbound.next().await {
            LinkWrite::Chunk(chunk) => chunk,
            LinkWrite::Source(_) => panic!("expected bytes, found a source"),
        }
    }

    #[tokio::test]
    async fn writes_are_batched_and_sources_keep_order() {
        let outbound = SendQueue::new(100);
        outbound.update(|queue| queue.push_with(1, |out| out.push(1)));
        outbound.update(|queue| queue.push_with(1, |out| out.push(2)));
        outbound.update(|queue| queue.push_source(Box::new(EmptySource)));
        outbound.update(|queue| queue.push_with(1, |out| out.push(3)));
        let first = next_queued_buffer(&outbound).await;
        assert_eq!(first.bytes, [1, 2]);
        assert_eq!((outbound.queued_bytes(), outbound.queued_packets()), (3, 3));
        outbound.on_written(first);
        assert!(matches!(outbound.next().await, LinkWrite::Source(_)));
        assert_eq!(next_queued_buffer(&outbound).await.bytes, [3]);
        assert_eq!((outbound.queued_bytes(), outbound.queued_packets()), (1, 1));
    }

    #[tokio::test]
    async fn only_flush_wakes_the_writer() {
        let outbound = SendQueue::new(100);
        let mut next = std::pin::pin!(outbound.next());
        let waker = std::task::Waker::noop();
        let mut cx = std::task::Context::from_waker(waker);
        assert!(next.as_mut().poll(&mut cx).is_pending());
        outbound.update(|queue| queue.push_with(1, |out| out.push(1)));
        assert!(next.as_mut().poll(&mut cx).is_pending());
        outbound.flush();
        assert!(next.as_mut().poll(&mut cx).is_ready());
    }

    #[tokio::test]
    async fn overflow_clears_and_closes_queue() {
        let outbound = SendQueue::new(3);
        outbound.update(|queue| queue.push_with(1, |out| out.extend_from_slice(&[1, 2])));
        outbound.update(|queue| queue.push_with(1, |out| out.push(3)));
        assert!(!outbound.overflowed.is_cancelled());
        outbound.update(|queue| queue.push_with(1, |out| out.push(0)));
        outbound.wait_for_overflow().await;
        outbound.update(|queue| queue.push_with(1, |_| panic!("a closed queue must not encode")));
        assert!(
            outbound
                .queue
                .lock()
                .unsent
                .poll_write(|| outbound.now())
                .is_none()
        );
    }
}
