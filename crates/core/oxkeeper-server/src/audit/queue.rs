//! The queue of audit events waiting to be written.
//!
//! Invariant: it holds at most slightly more than [`MAX_QUEUED_BYTES`] bytes. Once full, it counts and drops
//! all new events until it is drained, so the lost events form one contiguous range.

use std::time::Duration;

use jiff::Timestamp;
use parking_lot::{Condvar, Mutex};

use super::line::AuditLogEvent;

/// The capacity of the audit queue in bytes, enough for tens of thousands of log lines. Events are
/// dropped while the queue is full.
const MAX_QUEUED_BYTES: usize = 8 << 20;

/// The delay before a failed write is retried.
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct AuditQueue {
    waiting: Mutex<QueueState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct QueueState {
    batch: AuditBatch,
    bytes: usize,
    is_closed: bool,
}

/// A batch of audit events that are written to the log file together.
#[derive(Debug, Default)]
pub(super) struct AuditBatch {
    pub(super) events: Vec<(Timestamp, AuditLogEvent)>,
    /// The number of events that were dropped after `events` because the queue was full.
    pub(super) lost: u64,
}

impl AuditQueue {
    pub(super) fn push(&self, event: AuditLogEvent) {
        let now = Timestamp::now();
        let size = event.estimated_size_bytes();
        let mut waiting = self.waiting.lock();
        if waiting.batch.lost > 0 || waiting.bytes > MAX_QUEUED_BYTES {
            waiting.batch.lost += 1;
            return;
        }
        waiting.bytes += size;
        waiting.batch.events.push((now, event));
        drop(waiting);
        self.changed.notify_one();
    }

    /// Waits for the next batch. Returns `None` once the queue is closed and drained. If
    /// `retry_pending` is set, returns after the retry delay even if the batch is empty.
    pub(super) fn wait_for_batch(&self, retry_pending: bool) -> Option<AuditBatch> {
        let mut waiting = self.waiting.lock();
        if retry_pending && !waiting.is_closed {
            self.changed
                .wait_while_for(&mut waiting, |waiting| !waiting.is_closed, RETRY_DELAY);
        } else {
            self.changed.wait_while(&mut waiting, |waiting| {
                !waiting.is_closed && waiting.batch.events.is_empty()
            });
        }
        if waiting.is_closed && waiting.batch.events.is_empty() {
            return None;
        }
        waiting.bytes = 0;
        Some(std::mem::take(&mut waiting.batch))
    }

    /// Closes the queue.
    pub(super) fn close(&self) {
        self.waiting.lock().is_closed = true;
        self.changed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::super::line::ServerEvent;
    use super::*;

    fn fill_queue(queue: &AuditQueue) -> usize {
        let event = AuditLogEvent::Server(ServerEvent::Started);
        let fits = MAX_QUEUED_BYTES / event.estimated_size_bytes() + 1;
        for _ in 0..fits {
            queue.push(event.clone());
        }
        fits
    }

    #[test]
    fn overflow_is_counted_until_queue_is_drained() {
        let queue = AuditQueue::default();
        let fits = fill_queue(&queue);
        for _ in 0..3 {
            queue.push(AuditLogEvent::Server(ServerEvent::Stopping));
        }
        let batch = queue.wait_for_batch(false).unwrap();
        assert_eq!((batch.events.len(), batch.lost), (fits, 3));
        queue.push(AuditLogEvent::Server(ServerEvent::Stopping));
        queue.close();
        let batch = queue.wait_for_batch(false).unwrap();
        assert_eq!((batch.events.len(), batch.lost), (1, 0));
        assert!(queue.wait_for_batch(false).is_none());
    }
}
