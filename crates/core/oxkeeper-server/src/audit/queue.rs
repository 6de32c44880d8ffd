//! The queue of audit events waiting to be written.
//!
//! Invariant: a group of events is queued or dropped as a whole, whatever its size. The queue holds at most
//! [`MAX_QUEUED_BYTES`] bytes and two groups. Once full, it counts and drops all new events until it is
//! drained, so the lost events form one contiguous range.

use std::time::Duration;

use jiff::Timestamp;
use parking_lot::{Condvar, Mutex};

use super::line::AuditLogEvent;

/// The backlog at which new events are dropped. It holds over 100,000 writes. The largest group does not
/// count, because a single transaction can exceed any limit while the disk is healthy.
const MAX_QUEUED_BYTES: usize = 32 << 20;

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
    largest_group_bytes: usize,
    is_closed: bool,
}

/// The events of one step of the core, which include every line of its transactions.
#[derive(Debug)]
pub(super) struct EventGroup {
    pub(super) time: Timestamp,
    pub(super) events: Vec<AuditLogEvent>,
}

/// Everything that was queued since the previous batch.
#[derive(Debug, Default)]
pub(super) struct AuditBatch {
    pub(super) groups: Vec<EventGroup>,
    /// The number of lines that were dropped after `groups` because the queue was full.
    pub(super) lost: u64,
}

impl AuditQueue {
    pub(super) fn push(&self, mut events: Vec<AuditLogEvent>) {
        events.shrink_to_fit();
        let time = Timestamp::now();
        let sizes = events.iter().map(AuditLogEvent::estimated_size_bytes);
        let size = size_of::<EventGroup>() + sizes.sum::<usize>();
        let mut waiting = self.waiting.lock();
        if waiting.bytes - waiting.largest_group_bytes > MAX_QUEUED_BYTES {
            waiting.batch.lost += events.iter().map(AuditLogEvent::line_count).sum::<u64>();
            return;
        }
        waiting.bytes += size;
        waiting.largest_group_bytes = waiting.largest_group_bytes.max(size);
        waiting.batch.groups.push(EventGroup { time, events });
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
                !waiting.is_closed && waiting.batch.groups.is_empty()
            });
        }
        if waiting.is_closed && waiting.batch.groups.is_empty() {
            return None;
        }
        waiting.bytes = 0;
        waiting.largest_group_bytes = 0;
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
    use ox_proto::SessionId;

    use super::super::line::ServerEvent;
    use super::*;

    /// Returns the close of a session with paths of 1 MiB each.
    fn close_session(znodes: usize) -> Vec<AuditLogEvent> {
        let path = format!("/{}\0", "a".repeat(1 << 20));
        vec![AuditLogEvent::EphemeralDeletions {
            session: SessionId(1),
            paths: path.repeat(znodes),
        }]
    }

    fn stop_server() -> Vec<AuditLogEvent> {
        vec![AuditLogEvent::Server(ServerEvent::Stopping)]
    }

    #[test]
    fn transaction_above_the_limit_costs_no_line() {
        let queue = AuditQueue::default();
        queue.push(stop_server());
        queue.push(close_session(2 * (MAX_QUEUED_BYTES >> 20)));
        queue.push(stop_server());
        let batch = queue.wait_for_batch(false).unwrap();
        assert_eq!((batch.groups.len(), batch.lost), (3, 0));
    }

    #[test]
    fn overflow_is_counted_until_queue_is_drained() {
        let queue = AuditQueue::default();
        let fits = (MAX_QUEUED_BYTES >> 20) + 1;
        for _ in 0..fits {
            queue.push(close_session(1));
        }
        queue.push(close_session(2));
        queue.push(stop_server());
        let batch = queue.wait_for_batch(false).unwrap();
        assert_eq!((batch.groups.len(), batch.lost), (fits, 3));
        queue.push(stop_server());
        queue.close();
        let batch = queue.wait_for_batch(false).unwrap();
        assert_eq!((batch.groups.len(), batch.lost), (1, 0));
        assert!(queue.wait_for_batch(false).is_none());
    }
}
