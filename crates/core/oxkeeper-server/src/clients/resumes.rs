//! Queues the connect requests that resume a session.
//!
//! They bypass the core's main queue, which stops while too many writes are in flight.
//! A session would otherwise expire because of other clients' writes. A connection has at most one
//! entry, and withdraws it when it closes. If it has sent nothing else, its close is queued here too.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// A first-in, first-out queue whose entries can be withdrawn.
pub(crate) struct ResumeQueue<T> {
    /// The next ticket, and the entries by ticket.
    state: Mutex<(u64, BTreeMap<u64, T>)>,
    filled: Notify,
}

/// Identifies an entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ticket(u64);

impl<T> ResumeQueue<T> {
    pub(crate) fn new() -> Self {
        Self {
            state: Mutex::new((0, BTreeMap::new())),
            filled: Notify::new(),
        }
    }

    pub(crate) fn push(&self, entry: T) -> Ticket {
        let (next, entries) = &mut *self.state.lock();
        *next += 1;
        entries.insert(*next, entry);
        self.filled.notify_one();
        Ticket(*next)
    }

    /// Removes an entry. Returns `false` if it has already been taken.
    pub(crate) fn withdraw(&self, Ticket(ticket): Ticket) -> bool {
        self.state.lock().1.remove(&ticket).is_some()
    }

    /// Takes the oldest entry, and wakes the next waiter if more remain.
    pub(crate) fn pop(&self) -> Option<T> {
        let (_, entries) = &mut *self.state.lock();
        let (_, entry) = entries.pop_first()?;
        if !entries.is_empty() {
            self.filled.notify_one();
        }
        Some(entry)
    }

    /// Waits until there may be an entry.
    pub(crate) async fn wait(&self) {
        self.filled.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn entries_are_taken_in_order_unless_withdrawn() {
        let queue = ResumeQueue::new();
        let [first, second, _] = ['a', 'b', 'c'].map(|entry| queue.push(entry));
        assert!(queue.withdraw(second));
        for expected in ['a', 'c'] {
            queue.wait().await;
            assert_eq!(queue.pop(), Some(expected));
        }
        assert!(!queue.withdraw(first));
        assert_eq!(queue.pop(), None);
    }
}
