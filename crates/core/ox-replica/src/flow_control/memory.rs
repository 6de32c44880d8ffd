//! The accounts that all connections of a server share, and the handles that hold a part of them.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::task::Waker;

use super::account::{Account, AccountKind, Place, Purpose, Ticket};
use super::limits::{AccountLimits, FlowLimits, OVERFLOW, WINDOWS};
use crate::output::reads::OutputRoom;

/// The memory that a server's clients hold.
#[derive(Debug)]
pub struct ClientMemory {
    pub(crate) limits: &'static FlowLimits,
    pub(crate) output: Account,
    pub(crate) deferred: Account,
    /// The deferred requests of the one connection that holds them outside that account.
    pub(super) separate_deferred: Account,
    pub(super) has_separate_holder: AtomicBool,
    pub(crate) input: Account,
    pub(crate) large_reads: Account,
    /// The part of the output account that holds watch events.
    event_bytes: AtomicUsize,
    /// The room that the oldest uploads have been given, until they reach the core.
    pub(super) admitted_bytes: AtomicUsize,
    /// The room that smaller uploads have taken from the reserve, until they reach the core.
    pub(super) taken_reserve_bytes: AtomicUsize,
    next_ticket: AtomicU64,
}

/// The use of the accounts, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AccountUsage {
    /// See [`AccountKind::Output`].
    pub output: usize,
    /// The watch events in the output.
    pub events: usize,
    /// The part of the windows that is reserved for reads in the core.
    pub windows: usize,
    /// See [`AccountKind::Deferred`].
    pub deferred: usize,
    /// See [`AccountKind::Input`].
    pub input: usize,
    /// The remainder of the admitted uploads.
    pub awaited_input: usize,
    /// See [`AccountKind::LargeReads`].
    pub large_reads: usize,
}

impl ClientMemory {
    /// Creates empty accounts.
    pub fn new(limits: &'static FlowLimits, accounts: AccountLimits) -> Arc<Self> {
        let memory = Self {
            limits,
            output: Account::default(),
            deferred: Account::default(),
            separate_deferred: Account::default(),
            has_separate_holder: AtomicBool::new(false),
            input: Account::default(),
            large_reads: Account::default(),
            event_bytes: AtomicUsize::new(0),
            admitted_bytes: AtomicUsize::new(0),
            taken_reserve_bytes: AtomicUsize::new(0),
            next_ticket: AtomicU64::new(0),
        };
        memory.set_limits(accounts);
        Arc::new(memory)
    }

    /// Changes the limits. Nothing that is held is affected.
    pub fn set_limits(&self, limits: AccountLimits) {
        self.output.set_limit(limits.output);
        self.deferred.set_limit(limits.deferred);
        self.input.set_limit(limits.input);
        self.large_reads.set_limit(limits.large_reads);
    }

    /// Returns the current limits.
    pub fn account_limits(&self) -> AccountLimits {
        AccountLimits {
            output: self.output.limit(),
            deferred: self.deferred.limit(),
            input: self.input.limit(),
            large_reads: self.large_reads.limit(),
        }
    }

    /// Returns the current use.
    pub fn usage(&self) -> AccountUsage {
        AccountUsage {
            output: self.output.used(),
            events: self.event_bytes(),
            windows: self.output.promised(),
            deferred: self.deferred.used() + self.separate_deferred_bytes(),
            input: self.input.used(),
            awaited_input: self.input.promised(),
            large_reads: self.large_reads.used(),
        }
    }

    /// Returns the part of [`AccountUsage::deferred`] that does not count against its limit.
    pub fn separate_deferred_bytes(&self) -> usize {
        self.separate_deferred.used()
    }

    #[inline]
    pub(crate) fn account(&self, kind: AccountKind) -> &Account {
        match kind {
            AccountKind::Output => &self.output,
            AccountKind::Deferred => &self.deferred,
            AccountKind::Input => &self.input,
            AccountKind::LargeReads => &self.large_reads,
        }
    }

    /// Returns whether the output is below its ceiling.
    #[inline]
    pub fn is_below_ceiling(&self) -> bool {
        self.output.is_below_limit()
    }

    /// Returns whether the output is so high that it may soon reach its ceiling.
    pub fn is_output_high(&self) -> bool {
        self.output.used() > WINDOWS.of(self.output.limit())
    }

    /// Returns whether watch events have taken the output so far above its ceiling that
    /// [`Evictor::relieve_overflow`](crate::Evictor::relieve_overflow) must run at once.
    #[inline]
    pub fn has_event_overflow(&self) -> bool {
        let ceiling = self.output.limit();
        self.event_bytes() > OVERFLOW.of(ceiling) && self.output.used() > overflow_limit(ceiling)
    }

    /// Returns the argument for [`Core::set_output_room`](crate::Core::set_output_room).
    #[inline]
    pub fn output_room(&self) -> OutputRoom {
        OutputRoom {
            bytes: overflow_limit(self.output.limit()).saturating_sub(self.output.used()),
            tolerated_growth: self.limits.min_window_bytes,
        }
    }

    #[inline]
    pub(super) fn event_bytes(&self) -> usize {
        self.event_bytes.load(SeqCst)
    }

    pub(super) fn next_ticket(&self) -> Ticket {
        Ticket(self.next_ticket.fetch_add(1, SeqCst))
    }
}

fn overflow_limit(ceiling: usize) -> usize {
    ceiling.saturating_add(OVERFLOW.of(ceiling))
}

/// Bytes that count against an account until this is dropped.
#[derive(Debug)]
pub struct Charge {
    pub(super) memory: Arc<ClientMemory>,
    pub(super) kind: AccountKind,
    pub(super) bytes: usize,
    event_bytes: usize,
}

impl Charge {
    /// Charges `bytes`, whether or not there is room.
    pub fn new(memory: &Arc<ClientMemory>, kind: AccountKind, bytes: usize) -> Self {
        memory.account(kind).charge(&mut 0, bytes);
        Self {
            memory: Arc::clone(memory),
            kind,
            bytes,
            event_bytes: 0,
        }
    }

    /// Changes the charge to `bytes`, of which `event_bytes` hold watch events.
    pub(super) fn resize(&mut self, bytes: usize, event_bytes: usize) {
        let before = std::mem::replace(&mut self.event_bytes, event_bytes);
        if before != event_bytes {
            let difference = event_bytes.wrapping_sub(before);
            self.memory.event_bytes.fetch_add(difference, SeqCst);
        }
        let account = self.memory.account(self.kind);
        account.charge(&mut self.bytes, bytes);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.resize(0, 0);
    }
}

/// A place in an account's queue, which is given up when this is dropped.
#[derive(Debug)]
pub(crate) struct Waiter {
    memory: Arc<ClientMemory>,
    pub(crate) kind: AccountKind,
    place: Place,
}

impl Waiter {
    /// Joins the queue. The caller must check for room before it sleeps, or it may miss a wake-up.
    pub(crate) fn join(
        memory: &Arc<ClientMemory>,
        kind: AccountKind,
        purpose: Purpose,
        waker: Waker,
    ) -> Self {
        let place = (purpose, memory.next_ticket());
        memory.account(kind).join(place, waker);
        Self {
            memory: Arc::clone(memory),
            kind,
            place,
        }
    }

    pub(crate) fn is_oldest(&self) -> bool {
        self.memory.account(self.kind).is_oldest(self.place)
    }

    /// Returns whether the account is below its limit, and this waiter is next.
    pub(crate) fn has_room(&self) -> bool {
        self.memory.account(self.kind).is_below_limit() && self.is_oldest()
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.memory.account(self.kind).leave(self.place);
    }
}
