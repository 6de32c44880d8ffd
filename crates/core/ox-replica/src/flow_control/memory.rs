//! The two accounts that all connections of a server share, and their limits.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use super::account::{Account, Ticket};
use super::limits::FlowLimits;
use crate::output::reads::OutputRoom;

const MAX_CEILING_BYTES: usize = 2 << 30;
const MIN_ACCOUNT_BYTES: usize = 16 << 20;

/// The number of maximum-size requests that fit in each account, and behind a full window.
pub(crate) const MIN_PACKETS: usize = 4;

/// The memory that a server's clients hold.
#[derive(Debug)]
pub struct ClientMemory {
    pub(crate) limits: &'static FlowLimits,
    pub(super) output: Account,
    pub(super) input: Account,
    /// The part of the output account that holds watch events.
    event_bytes: AtomicUsize,
    /// The part of the output account that holds requests.
    pub(super) blocked_request_bytes: AtomicUsize,
    /// The room that the oldest uploads have been given, until they reach the core.
    pub(super) admitted_bytes: AtomicUsize,
    /// The room that smaller uploads have taken from the reserve, until they reach the core.
    pub(super) taken_reserve_bytes: AtomicUsize,
    next_ticket: AtomicU64,
}

/// The limits of the two accounts, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccountLimits {
    /// The ceiling for responses and watch events.
    pub output: usize,
    /// The limit for requests.
    pub input: usize,
}

/// The use of the two accounts, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AccountUsage {
    /// Responses, watch events, and the requests that wait behind them.
    pub output: usize,
    /// The watch events among them.
    pub events: usize,
    /// The part of the windows that is reserved for reads in the core.
    pub windows: usize,
    /// Other requests that have been received in whole or in part.
    pub input: usize,
    /// The remainder of the admitted uploads.
    pub awaited_input: usize,
}

impl AccountLimits {
    /// Returns the limits for a process that may use `available` bytes, of which the accounts can take
    /// `spare` without raising the memory alarm. `max_packet` is `jute.maxbuffer`.
    pub fn for_memory(available: usize, spare: usize, max_packet: usize) -> Self {
        let minimum = MIN_ACCOUNT_BYTES.max(max_packet.saturating_mul(MIN_PACKETS));
        // The output may exceed its ceiling by a quarter, and the input takes another quarter.
        let output = (available / 4).min(MAX_CEILING_BYTES).min(spare / 3 * 2);
        Self {
            output: output.max(minimum),
            input: (output / 4).max(minimum),
        }
    }
}

impl ClientMemory {
    /// Creates empty accounts.
    pub fn new(limits: &'static FlowLimits, accounts: AccountLimits) -> Arc<Self> {
        let memory = Self {
            limits,
            output: Account::default(),
            input: Account::default(),
            event_bytes: AtomicUsize::new(0),
            blocked_request_bytes: AtomicUsize::new(0),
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
        self.input.set_limit(limits.input);
    }

    /// Returns the current limits.
    pub fn account_limits(&self) -> AccountLimits {
        AccountLimits {
            output: self.output.limit(),
            input: self.input.limit(),
        }
    }

    /// Returns the current use.
    pub fn usage(&self) -> AccountUsage {
        AccountUsage {
            output: self.output.used(),
            events: self.event_bytes(),
            windows: self.output.promised(),
            input: self.input.used(),
            awaited_input: self.input.promised(),
        }
    }

    /// Returns whether the output is below its ceiling.
    #[inline]
    pub fn is_below_ceiling(&self) -> bool {
        self.output.used() < self.output.limit()
    }

    /// Returns whether the oldest waiting read may build its response.
    ///
    /// The requests in the account are released only by running. If they fill it, responses therefore
    /// get a quarter of the ceiling on top.
    pub fn has_room_for_oldest_waiter(&self) -> bool {
        let (used, ceiling) = (self.output.used(), self.output.limit());
        used < ceiling || used.saturating_sub(self.blocked_request_bytes.load(SeqCst)) < ceiling / 4
    }

    /// Returns whether new large responses must wait, because of the ceiling or of earlier waiters.
    #[inline]
    pub fn is_output_full(&self) -> bool {
        !self.is_below_ceiling() || self.output.has_waiters()
    }

    /// Returns whether watch events have taken the output a quarter above its ceiling, so that
    /// [`Evictor::relieve_overflow`](crate::Evictor::relieve_overflow) must run at once.
    #[inline]
    pub fn has_event_overflow(&self) -> bool {
        let ceiling = self.output.limit();
        self.event_bytes() > ceiling / 4 && self.output.used() > overflow_limit(ceiling)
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
    ceiling.saturating_add(ceiling / 4)
}

/// Bytes that count as output until this is dropped.
#[derive(Debug)]
pub struct OutputCharge {
    memory: Arc<ClientMemory>,
    bytes: usize,
    event_bytes: usize,
}

impl OutputCharge {
    /// Charges `bytes` of responses, whether or not there is room.
    pub fn new(memory: &Arc<ClientMemory>, bytes: usize) -> Self {
        let mut charge = Self {
            memory: Arc::clone(memory),
            bytes: 0,
            event_bytes: 0,
        };
        charge.resize(bytes, 0);
        charge
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn memory(&self) -> &Arc<ClientMemory> {
        &self.memory
    }

    /// Changes the charge to `bytes`, of which `event_bytes` hold watch events.
    pub(super) fn resize(&mut self, bytes: usize, event_bytes: usize) {
        let before = std::mem::replace(&mut self.event_bytes, event_bytes);
        if before != event_bytes {
            let difference = event_bytes.wrapping_sub(before);
            self.memory.event_bytes.fetch_add(difference, SeqCst);
        }
        let before = std::mem::replace(&mut self.bytes, bytes);
        self.memory.output.update_used(before, bytes);
    }
}

impl Drop for OutputCharge {
    fn drop(&mut self) {
        self.resize(0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_follow_the_available_and_the_spare_memory() {
        for (available, spare, max_packet, expected) in [
            (512, 440, 1, (128, 32)),
            (65_536, 60_000, 1, (2048, 512)),
            (512, 90, 1, (60, 16)),
            (512, 0, 1, (16, 16)),
            (512, 0, 10, (40, 40)),
        ] {
            let limits = AccountLimits::for_memory(available << 20, spare << 20, max_packet << 20);
            assert_eq!((limits.output >> 20, limits.input >> 20), expected);
        }
    }
}
