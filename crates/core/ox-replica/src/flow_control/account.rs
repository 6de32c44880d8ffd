//! A count of bytes with a limit, and the connections that wait for room in it.
//!
//! Invariant: the oldest waiter is woken whenever bytes are released, the limit changes, or the waiter
//! before it leaves.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Waker;

/// The purpose of an account.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AccountKind {
    /// Unsent responses and watch events.
    Output,
    /// Requests that wait for their connection's output, or for the end of its pause.
    Deferred,
    /// All other requests, from their first bytes until they reach the core.
    Input,
    /// Large multiRead responses, and ClickHouse's large requests and responses.
    LargeReads,
}

/// A position in the order in which waits and buffers began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket(pub(super) u64);

/// What a connection waits to do. A response precedes all requests, because it releases its own request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Purpose {
    Response,
    Request,
}

pub(super) type Place = (Purpose, Ticket);

#[derive(Debug, Default)]
pub(crate) struct Account {
    limit: AtomicUsize,
    used: AtomicUsize,
    /// The bytes that are expected, but do not exist yet.
    promised: AtomicUsize,
    has_waiters: AtomicBool,
    waiters: Mutex<BTreeMap<Place, Waker>>,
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
    pub(crate) fn has_waiters(&self) -> bool {
        self.has_waiters.load(SeqCst)
    }

    #[inline]
    pub(crate) fn is_below_limit(&self) -> bool {
        self.used() < self.limit()
    }

    /// Returns whether a newcomer must wait, because of the limit or of earlier waiters.
    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        !self.is_below_limit() || self.has_waiters()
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

    /// Changes a holder's `share` of the used bytes.
    #[inline]
    pub(super) fn charge(&self, share: &mut usize, bytes: usize) {
        self.update(&self.used, share, bytes);
    }

    /// Changes a holder's `share` of the promised bytes.
    #[inline]
    pub(super) fn promise(&self, share: &mut usize, bytes: usize) {
        self.update(&self.promised, share, bytes);
    }

    #[inline]
    fn update(&self, counter: &AtomicUsize, share: &mut usize, after: usize) {
        let before = std::mem::replace(share, after);
        if after > before {
            counter.fetch_add(after - before, SeqCst);
        } else if after < before {
            release(counter, before - after);
            self.wake_oldest();
        }
    }

    pub(super) fn join(&self, place: Place, waker: Waker) {
        let mut waiters = self.lock();
        waiters.insert(place, waker);
        self.has_waiters.store(true, SeqCst);
    }

    pub(super) fn is_oldest(&self, place: Place) -> bool {
        self.lock().keys().next() == Some(&place)
    }

    pub(super) fn leave(&self, place: Place) {
        let mut waiters = self.lock();
        waiters.remove(&place);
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

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Place, Waker>> {
        self.waiters.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Subtracts `bytes` from a count of held bytes.
#[inline]
pub(crate) fn release(counter: &AtomicUsize, bytes: usize) {
    let held = counter.fetch_sub(bytes, SeqCst);
    assert!(bytes <= held, "no more is released than was held");
}
