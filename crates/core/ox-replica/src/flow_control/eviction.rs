//! Chooses the clients to disconnect while the output is at its ceiling.
//!
//! Invariants: a client that makes progress is disconnected only for its watch events. Eviction stops
//! by counted bytes, because resident memory falls later.

use std::cmp::Reverse;
use std::fmt;

use ox_proto::time::MonotonicMs;

use super::account::Ticket;
use super::limits::{EVICTION_TARGET, MOSTLY_EVENTS, OVERFLOW_STEP, SMALL_BACKLOG};
use super::memory::ClientMemory;
use super::stalls::StallTimer;

/// What one connection holds of the output account.
#[derive(Clone, Copy, Debug)]
pub struct Holding {
    /// The unsent output. Shared buffers count in full.
    pub bytes: usize,
    pub(super) event_bytes: usize,
    pub(super) oldest_event: Option<Ticket>,
    pub(super) is_stalled: bool,
}

/// Why a client is disconnected by flow control. It keeps its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvictionReason {
    /// The client has stopped reading.
    StalledReader,
    /// The client reads its watch events more slowly than they arrive.
    SlowWatcher,
    /// A response has outgrown its estimate while the read waited in the core.
    GrownResponse,
    /// The client has stopped sending in the middle of a request.
    StalledUpload,
    /// A request has waited for memory so long that the session is about to expire.
    Starved,
    /// The same for any other wait during which the socket is not read.
    Unread,
}

/// The disconnection of one client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Eviction {
    /// The rule that applies.
    pub reason: EvictionReason,
    /// The memory that the client holds or needs.
    pub bytes: usize,
}

impl fmt::Display for Eviction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const LIMIT: &str = "buffer limit reached (output_limit)";
        let bytes = self.bytes;
        match self.reason {
            EvictionReason::StalledReader => write!(
                f,
                "output {LIMIT}: the client has stopped reading, with {bytes} bytes buffered"
            ),
            EvictionReason::SlowWatcher => write!(
                f,
                "output {LIMIT}: the client is too far behind its watch events, with {bytes} bytes \
                 buffered"
            ),
            EvictionReason::GrownResponse => write!(
                f,
                "output {LIMIT}: the response to a pipelined read has grown to {bytes} bytes"
            ),
            EvictionReason::StalledUpload => write!(
                f,
                "input {LIMIT}: a large request has stalled, with {bytes} bytes buffered"
            ),
            EvictionReason::Starved => write!(
                f,
                "{LIMIT}: a request has waited for memory for two thirds of the session timeout, \
                 with {bytes} bytes buffered"
            ),
            EvictionReason::Unread => f.write_str(
                "the client's pings could not be read for two thirds of the session timeout, because \
                 its earlier requests wait for the disk, the quorum, a throttle or other clients",
            ),
        }
    }
}

/// The open connections of a server.
pub trait OutputHolders {
    /// Identifies a connection.
    type Connection;

    /// Returns the [`Outbox::holding`](crate::Outbox::holding) of each connection that has one.
    fn holdings(&mut self) -> Vec<(Self::Connection, Holding)>;

    /// Drops the connection's outbox before it returns, and resets the connection.
    fn evict(&mut self, connection: Self::Connection, eviction: Eviction);
}

/// Tracks how long the output has been at its ceiling.
#[derive(Debug, Default)]
pub struct Evictor {
    full: StallTimer,
}

impl Evictor {
    /// Disconnects the clients that cause lasting pressure, and returns whether it persists. Call this at
    /// least once per second, and more often while [`ClientMemory::is_output_high`].
    pub fn poll(
        &mut self,
        memory: &ClientMemory,
        now: MonotonicMs,
        holders: &mut impl OutputHolders,
    ) -> bool {
        Self::relieve_overflow(memory, holders);
        let output = &memory.output;
        if self.full.observe(now, output.is_full()) < memory.limits.stall_timeout_ms {
            return false;
        }
        let (mut stalled, progressing): (Vec<_>, Vec<_>) = holders
            .holdings()
            .into_iter()
            .partition(|(_, holding)| holding.is_stalled);
        stalled.sort_by_key(|(_, holding)| Reverse(holding.bytes));
        evict_while(holders, stalled, || {
            output.used() > EVICTION_TARGET.of(output.limit())
        });
        evict_watchers_while(holders, progressing, || {
            !memory.is_below_ceiling() && memory.event_bytes() > MOSTLY_EVENTS.of(output.used())
        });
        output.is_full()
    }

    /// Disconnects watchers while [`ClientMemory::has_event_overflow`]. Returns the output above which
    /// to try again, because an [`EventCache`](crate::EventCache) may pin the excess.
    pub fn relieve_overflow(memory: &ClientMemory, holders: &mut impl OutputHolders) -> usize {
        if memory.has_event_overflow() {
            let holdings = holders.holdings();
            evict_watchers_while(holders, holdings, || memory.has_event_overflow());
        }
        memory.output.used() + OVERFLOW_STEP.of(memory.output.limit())
    }
}

/// Evicts the stalled watchers first, and then those with the oldest events, because the largest backlog
/// may consist of buffers that other clients hold too. A [`SMALL_BACKLOG`] goes last.
fn evict_watchers_while<H: OutputHolders>(
    holders: &mut H,
    mut candidates: Vec<(H::Connection, Holding)>,
    has_pressure: impl Fn() -> bool,
) {
    candidates.retain(|(_, holding)| holding.oldest_event.is_some());
    let sizes = candidates.iter().map(|(_, holding)| holding.event_bytes);
    let largest = sizes.max().unwrap_or(0);
    candidates.sort_by_key(|(_, holding)| {
        let is_small = holding.event_bytes < SMALL_BACKLOG.of(largest);
        (is_small, !holding.is_stalled, holding.oldest_event)
    });
    evict_while(holders, candidates, has_pressure);
}

fn evict_while<H: OutputHolders>(
    holders: &mut H,
    candidates: Vec<(H::Connection, Holding)>,
    has_pressure: impl Fn() -> bool,
) {
    for (connection, holding) in candidates.into_iter().take_while(|_| has_pressure()) {
        let reason = if holding.is_stalled {
            EvictionReason::StalledReader
        } else {
            EvictionReason::SlowWatcher
        };
        let bytes = holding.bytes;
        holders.evict(connection, Eviction { reason, bytes });
    }
}
