//! One connection's share of the accounts, apart from its outbox: its window and its received requests.
//!
//! Invariant: an admitted upload can finish without more room, and one upload is always admitted.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use ox_proto::time::MonotonicMs;

use super::account::{AccountKind, release};
use super::limits::{
    ADMITTED_UPLOADS, DEFERRED_PER_CONNECTION, MIN_LARGE_MESSAGES, MIN_PACKETS, RESERVE,
    RESERVE_PER_UPLOAD, WINDOWS,
};
use super::memory::{AccountUsage, ClientMemory};
use super::outbox::Outbox;
use super::stalls::StallTimer;

#[derive(Debug)]
pub(crate) struct ConnectionMemory {
    pub(crate) shared: Arc<ClientMemory>,
    /// This connection's part of [`ClientMemory::usage`], without the buffers of its outbox. Its large
    /// read is the reservation for a multiRead above the packet limit, until that has been served.
    pub(crate) held: AccountUsage,
    /// Whether its deferred requests are outside their account, so that they delay no other client.
    pub(crate) is_deferred_separately: bool,
    upload: Option<Box<Upload>>,
}

/// A request that arrives in parts, from its first bytes until it is passed to the core.
#[derive(Debug, Default)]
struct Upload {
    /// The room that the upload has been given.
    admission: Option<(RoomSource, usize)>,
    is_complete: bool,
    has_waited: bool,
    /// The number of bytes that have arrived since the last progress.
    recent_bytes: usize,
    stall: StallTimer,
}

/// Where an admitted upload's room comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RoomSource {
    /// The upload was the oldest waiter.
    Queue,
    /// The upload was small enough for the reserve.
    Reserve,
}

impl ConnectionMemory {
    pub(crate) fn new(shared: Arc<ClientMemory>) -> Self {
        Self {
            shared,
            held: AccountUsage::default(),
            is_deferred_separately: false,
            upload: None,
        }
    }

    /// Returns the current size of the window, of which `held` bytes are in use.
    ///
    /// At the ceiling, the window has one byte, which admits a single response.
    #[inline]
    pub(crate) fn window(&self, held: usize) -> usize {
        let (limits, output) = (self.shared.limits, &self.shared.output);
        let (ceiling, taken) = (output.limit(), output.used() + output.promised());
        if taken >= ceiling || output.has_waiters() {
            return 1;
        }
        let limit = ceiling.min(WINDOWS.of(ceiling) + self.shared.event_bytes());
        let free = limit.saturating_sub(taken);
        held.saturating_add(free)
            .clamp(limits.min_window_bytes, limits.window_bytes)
    }

    /// Records how much of the window the reads in the core occupy.
    #[inline]
    pub(crate) fn set_expected_bytes(&mut self, bytes: usize) {
        self.shared.output.promise(&mut self.held.windows, bytes);
    }

    /// Charges the received requests, which take `bytes`. Those that wait for the connection's output
    /// count as deferred, so that they delay no other client's uploads.
    #[inline]
    pub(crate) fn set_request_bytes(&mut self, bytes: usize, is_deferred: bool) {
        let (input, deferred) = if is_deferred { (0, bytes) } else { (bytes, 0) };
        self.shared.input.charge(&mut self.held.input, input);
        if deferred != self.held.deferred {
            self.set_deferred_bytes(deferred);
        }
    }

    /// The first connection that exceeds its share moves out of the account, until it has no deferred
    /// requests left.
    fn set_deferred_bytes(&mut self, bytes: usize) {
        let (shared, held) = (&self.shared, &mut self.held.deferred);
        let share = DEFERRED_PER_CONNECTION.of(shared.deferred.limit());
        if share > 0 && bytes > share && !shared.has_separate_holder.swap(true, SeqCst) {
            shared.deferred.charge(held, 0);
            self.is_deferred_separately = true;
        }
        if !self.is_deferred_separately {
            return shared.deferred.charge(held, bytes);
        }
        shared.separate_deferred.charge(held, bytes);
        if bytes == 0 {
            self.is_deferred_separately = false;
            shared.has_separate_holder.store(false, SeqCst);
        }
    }

    /// Returns how much input this connection may defer, if its packets have at most `max_packet` bytes.
    pub(crate) fn max_deferred_bytes(&self, max_packet: usize) -> usize {
        let packets = max_packet.saturating_mul(MIN_PACKETS);
        let bytes = self.shared.limits.deferred_bytes.max(packets);
        let share = DEFERRED_PER_CONNECTION.of(self.shared.deferred.limit());
        bytes.min(self.shared.output.limit()).max(share)
    }

    #[inline]
    pub(crate) fn set_large_read_bytes(&mut self, bytes: usize) {
        let account = &self.shared.large_reads;
        account.charge(&mut self.held.large_reads, bytes);
    }

    /// Returns whether more of a large read may be received, which needs a reservation of `bytes`.
    pub(crate) fn admit_large_read(&mut self, bytes: usize, is_next: bool) -> bool {
        // The reservation for the previous request does not admit a larger one.
        if self.held.large_reads < bytes {
            let account = &self.shared.large_reads;
            let has_room = is_next && account.used() < account.limit() / MIN_LARGE_MESSAGES;
            self.set_large_read_bytes(if has_room { bytes } else { 0 });
        }
        self.held.large_reads > 0
    }

    #[inline]
    pub(crate) fn has_upload(&self) -> bool {
        self.upload.is_some()
    }

    pub(crate) fn has_admitted_upload(&self) -> bool {
        let upload = self.upload.as_ref();
        upload.is_some_and(|upload| upload.admission.is_some())
    }

    /// Returns whether the server has delayed the current upload.
    #[inline]
    pub(crate) fn has_delayed_upload(&self) -> bool {
        self.upload.as_ref().is_some_and(|upload| upload.has_waited)
    }

    /// Records whether a request is arriving, once all earlier ones have left the queue.
    #[inline]
    pub(crate) fn set_uploading(&mut self, is_uploading: bool) {
        if is_uploading {
            self.end_complete_upload();
            self.upload.get_or_insert_default();
        } else {
            self.end_upload();
        }
    }

    /// Returns the room of an upload that has arrived, once its request has left the queue.
    pub(crate) fn end_complete_upload(&mut self) {
        let upload = self.upload.as_ref();
        if upload.is_some_and(|upload| upload.is_complete) {
            self.end_upload();
        }
    }

    /// Returns whether more of the upload may be received, which lacks `missing` bytes. It `is_next` if
    /// no other upload has waited longer.
    ///
    /// An upload takes no room until its bytes arrive. Once room is short, it goes to the oldest uploads,
    /// enough for each to finish, and the [`RESERVE`] lets smaller ones pass.
    pub(crate) fn admit_upload(&mut self, missing: usize, is_next: bool) -> bool {
        let (memory, input) = (&self.shared, &self.shared.input);
        let Some(upload) = &mut self.upload else {
            return true;
        };
        let guaranteed = ADMITTED_UPLOADS.of(input.limit());
        let is_ample = !input.has_waiters() && input.free() > guaranteed;
        if is_ample || upload.admission.is_some() {
            return true;
        }
        let admitted = memory.admitted_bytes.load(SeqCst);
        let reserve = RESERVE.of(input.limit());
        let has_room =
            missing + reserve <= input.free() || admitted + missing <= guaranteed || admitted == 0;
        let take_share = |taken: usize| {
            let share = RESERVE_PER_UPLOAD.of(reserve.saturating_sub(taken));
            (missing <= share).then_some(taken + missing)
        };
        let taken = &memory.taken_reserve_bytes;
        let source = if has_room && is_next {
            memory.admitted_bytes.fetch_add(missing, SeqCst);
            RoomSource::Queue
        } else if taken.try_update(SeqCst, SeqCst, take_share).is_ok() {
            RoomSource::Reserve
        } else {
            upload.has_waited = true;
            return false;
        };
        upload.admission = Some((source, missing));
        input.promise(&mut self.held.awaited_input, missing);
        true
    }

    /// Records that `count` bytes of the upload have arrived, and how many are `missing` unless it is
    /// complete.
    pub(crate) fn on_upload_progress(&mut self, count: usize, missing: Option<usize>) {
        let Some(upload) = &mut self.upload else {
            return;
        };
        upload.recent_bytes += count;
        if upload.recent_bytes >= self.shared.limits.min_upload_bytes {
            upload.recent_bytes = 0;
            upload.stall = StallTimer::default();
        }
        upload.is_complete = missing.is_none();
        if upload.admission.is_some() {
            let input = &self.shared.input;
            input.promise(&mut self.held.awaited_input, missing.unwrap_or(0));
        }
    }

    /// Records a check of the upload, and returns whether it has been too slow for too long.
    pub(crate) fn check_upload(&mut self, now: MonotonicMs, is_being_read: bool) -> bool {
        let timeout_ms = self.shared.limits.stall_timeout_ms;
        let upload = self.upload.as_mut();
        upload.is_some_and(|upload| upload.stall.observe(now, is_being_read) >= timeout_ms)
    }

    /// Returns the memory of the upload that is in a full account. Waiters are no reason unless it has
    /// been admitted, because TCP's backoff stalls healthy clients when many uploads begin on one link.
    pub(crate) fn contended_upload_bytes(&self) -> usize {
        let shared = &self.shared;
        let has_waiters = self.has_admitted_upload() && shared.input.has_waiters();
        usize::from(has_waiters || !shared.input.is_below_limit()) * self.held.input
            + usize::from(shared.large_reads.has_waiters()) * self.held.large_reads
    }

    /// Returns the memory for which other requests wait, and that only the client's reading can release.
    /// The [`Evictor`](crate::Evictor) handles the output account.
    pub(crate) fn contended_bytes(&self, outbox: &Outbox) -> usize {
        let (shared, held) = (&self.shared, &self.held);
        let mut bytes = 0;
        let is_in_account = !self.is_deferred_separately;
        if is_in_account
            && shared.deferred.has_waiters()
            && held.deferred > shared.limits.small_message_bytes
        {
            bytes += held.deferred;
        }
        if shared.large_reads.has_waiters() {
            let blocks = outbox.allocations();
            let responses = blocks.filter(|block| block.kind == AccountKind::LargeReads);
            bytes += held.large_reads + responses.map(|block| block.bytes).max().unwrap_or(0);
        }
        bytes
    }

    #[inline]
    pub(crate) fn end_upload(&mut self) {
        if let Some((source, room)) = self.upload.take().and_then(|upload| upload.admission) {
            let total = match source {
                RoomSource::Queue => &self.shared.admitted_bytes,
                RoomSource::Reserve => &self.shared.taken_reserve_bytes,
            };
            release(total, room);
            self.shared.input.promise(&mut self.held.awaited_input, 0);
            self.shared.input.wake_oldest();
        }
    }
}

impl Drop for ConnectionMemory {
    fn drop(&mut self) {
        self.set_request_bytes(0, false);
        self.set_large_read_bytes(0);
        self.set_expected_bytes(0);
        self.end_upload();
    }
}
