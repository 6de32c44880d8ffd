//! The receive queue of the election transport, which holds messages and close events.
//!
//! Invariants: at most [`MAX_QUEUED_MESSAGES`] messages are queued. On overflow, the sender's own oldest
//! message is evicted, or the oldest overall if it has none, so a flooding peer mostly evicts
//! itself. Votes are resent, so a dropped one only causes a delay. A close event is reported once
//! and is therefore never evicted, but a later message from that server cancels it. There is at
//! most one per member. Source: `QuorumCnxManager.recvQueue`; quorum.md 2.3.

use std::collections::VecDeque;
use std::sync::Arc;

use ox_proto::ServerId;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The maximum number of queued election messages, as in Apache ZooKeeper.
const MAX_QUEUED_MESSAGES: usize = 100;

/// An event from the election transport.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ElectionEvent {
    /// A message was received.
    Message {
        /// The sender, as identified by the connection.
        from: ServerId,
        /// The encoded notification.
        message: Vec<u8>,
    },
    /// The only election connection to a member was closed or lost.
    Closed { server: ServerId },
}

#[derive(Debug, Default)]
pub(super) struct ElectionInbox {
    events: Mutex<VecDeque<ElectionEvent>>,
    arrived: Notify,
}

impl ElectionInbox {
    pub(super) fn push_message(&self, from: ServerId, message: Vec<u8>) {
        let mut events = self.events.lock();
        events.retain(|event| *event != ElectionEvent::Closed { server: from });
        let is_message = |event: &ElectionEvent| matches!(event, ElectionEvent::Message { .. });
        if events.iter().filter(|event| is_message(event)).count() == MAX_QUEUED_MESSAGES {
            let is_its_own = |event: &ElectionEvent| matches!(event, ElectionEvent::Message { from: sender, .. } if *sender == from);
            let own = events.iter().position(is_its_own);
            if let Some(oldest) = own.or_else(|| events.iter().position(is_message)) {
                events.remove(oldest);
            }
        }
        events.push_back(ElectionEvent::Message { from, message });
        drop(events);
        self.arrived.notify_one();
    }

    /// Queues an event reporting that the connection to `server` has closed. This must be called
    /// before a later connection from `server` queues a message.
    pub(super) fn push_close_event(&self, server: ServerId) {
        let closed = ElectionEvent::Closed { server };
        let mut events = self.events.lock();
        if !events.contains(&closed) {
            events.push_back(closed);
        }
        drop(events);
        self.arrived.notify_one();
    }
}

/// Receives election messages and connection events from the election transport.
#[derive(Debug)]
pub struct ElectionReceiver {
    pub(super) inbox: Arc<ElectionInbox>,
}

impl ElectionReceiver {
    /// Waits for the next election event. After the transport has stopped, the future never
    /// completes. This method is cancel safe.
    pub async fn next(&mut self) -> ElectionEvent {
        loop {
            match self.try_next() {
                Some(events) => return events,
                None => self.inbox.arrived.notified().await,
            }
        }
    }

    /// Returns the next election event if one is ready.
    pub fn try_next(&mut self) -> Option<ElectionEvent> {
        self.inbox.events.lock().pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn new_inbox() -> (Arc<ElectionInbox>, ElectionReceiver) {
        let inbox = Arc::new(ElectionInbox::default());
        let votes = ElectionReceiver {
            inbox: Arc::clone(&inbox),
        };
        (inbox, votes)
    }

    fn message_event(from: i64, number: u8) -> ElectionEvent {
        ElectionEvent::Message {
            from: ServerId(from),
            message: vec![number],
        }
    }

    fn close_event(server: i64) -> ElectionEvent {
        ElectionEvent::Closed {
            server: ServerId(server),
        }
    }

    #[tokio::test]
    async fn overflow_evicts_oldest_message() {
        let (inbox, mut votes) = new_inbox();
        for number in 0..=100 {
            inbox.push_message(ServerId(1), vec![number]);
        }
        for number in 1..=100 {
            assert_eq!(votes.next().await, message_event(1, number));
        }
    }

    #[tokio::test]
    async fn flooding_sender_evicts_its_own_messages() {
        let (inbox, mut votes) = new_inbox();
        inbox.push_message(ServerId(2), vec![7]);
        for number in 0..200 {
            inbox.push_message(ServerId(1), vec![number]);
        }
        assert_eq!(votes.next().await, message_event(2, 7));
        for number in 101..200 {
            assert_eq!(votes.next().await, message_event(1, number));
        }
        assert_eq!(*inbox.events.lock(), []);
    }

    #[tokio::test]
    async fn close_event_is_cancelled_only_by_same_server() {
        let (inbox, mut votes) = new_inbox();
        inbox.push_close_event(ServerId(2));
        inbox.push_message(ServerId(3), vec![7]);
        inbox.push_close_event(ServerId(3));
        inbox.push_close_event(ServerId(2));
        for number in 0..=100 {
            inbox.push_message(ServerId(1), vec![number]);
        }
        inbox.push_message(ServerId(3), vec![8]);
        assert_eq!(votes.next().await, close_event(2));
        for number in 2..=100 {
            assert_eq!(votes.next().await, message_event(1, number));
        }
        assert_eq!(votes.next().await, message_event(3, 8));
        assert_eq!(*inbox.events.lock(), []);
    }
}
