//! A count of bytes with a limit, and the connections that wait for room in it.
//!
//! Invariant: the oldest waiter is woken whenever bytes are released, the limit changes, or the waiter
//! before it leaves.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Waker;

/// A position in the order in which uploads, waits and buffers began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket(pub(super) u64);

#[derive(Debug, Default)]
pub(super) struct Account {
    limit: AtomicUsize,
    used: AtomicUsize,
    /// The bytes that are expected, but do not exist yet.
    promised: AtomicUsize,
    has_waiters: AtomicBool,
    waiters: Mutex<BTreeMap<Ticket, Waker>>,
}

impl Account {
    #[inline]
    pub(super) fn limit(&self) -> usize {
        self.limit.load(SeqCst)
    }

    #[inline]
    pub(super) fn used(&self) -> usize {
        self.used.load(SeqCst)
    }

    #[inline]
    pub(super) fn promised(&self) -> usize {
        self.promised.load(SeqCst)
    }

    #[inline]
    pub(super) fn has_waiters(&self) -> bool {
        self.has_waiters.load(SeqCst)
    }

    /// Returns the number of bytes that are neither used nor promised.
    #[inline]
    pub(super) fn free(&self) -> usize {
        self.limit().saturating_sub(self.used() + self.promised())
    }

    pub(super) fn set_limit(&self, limit: usize) {
        if self.limit.swap(limit, SeqCst) != limit {
            self.wake_oldest();
        }
    }

    /// Replaces a holder's share `before` of the used bytes.
    #[inline]
    pub(super) fn update_used(&self, before: usize, after: usize) {
        self.update(&self.used, before, after);
    }

    /// Replaces a holder's share `before` of the promised bytes.
    #[inline]
    pub(super) fn update_promised(&self, before: usize, after: usize) {
        self.update(&self.promised, before, after);
    }

    #[inline]
    fn update(&self, counter: &AtomicUsize, before: usize, after: usize) {
        if after > before {
            counter.fetch_add(after - before, SeqCst);
        } else if after < before {
            counter.fetch_sub(before - after, SeqCst);
            self.wake_oldest();
        }
    }

    /// Adds a waiter. The caller must check for room afterwards, or it may miss a wake-up.
    pub(super) fn join(&self, ticket: Ticket, waker: Waker) {
        let mut waiters = self.lock();
        waiters.insert(ticket, waker);
        self.has_waiters.store(true, SeqCst);
    }

    pub(super) fn is_oldest(&self, ticket: Ticket) -> bool {
        self.lock().keys().next() == Some(&ticket)
    }

    pub(super) fn leave(&self, ticket: Ticket) {
        let mut waiters = self.lock();
        waiters.remove(&ticket);
        self.has_waiters.store(!waiters.is_empty(), SeqCst);
        drop(waiters);
        self.wake_oldest();
    }

    pub(super) fn wake_oldest(&self) {
        if self.has_waiters()
            && let Some(waker) = self.lock().values().next()
        {
            waker.wake_by_ref();
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Ticket, Waker>> {
        self.waiters.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
