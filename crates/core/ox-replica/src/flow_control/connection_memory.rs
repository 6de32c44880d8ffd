//! One connection's share of the accounts, apart from its outbox: its window, its received requests,
//! and its place among the waiters.
//!
//! Invariant: an admitted upload can finish without more room, and one upload is always admitted.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::task::Waker;

use ox_proto::time::MonotonicMs;

use super::account::Ticket;
use super::memory::{AccountUsage, ClientMemory};
use super::outbox::Outbox;
use super::stalls::StallTimer;

/// The input account keeps one part in this many for uploads that pass older ones.
const RESERVE_DIVISOR: usize = 8;

/// An upload may take one part in this many of what remains of that reserve. Stalled uploads therefore
/// always leave room for somewhat smaller ones.
const RESERVE_SHARE_DIVISOR: usize = 4;

#[derive(Debug)]
pub(crate) struct ConnectionMemory {
    shared: Arc<ClientMemory>,
    /// The share of the output account that is promised to the reads in the core.
    window_bytes: usize,
    input_bytes: usize,
    /// The size of the requests that are charged to the outbox instead.
    blocked_input_bytes: usize,
    /// The place among the reads that wait for room in the output account.
    response_ticket: Option<Ticket>,
    upload: Option<Box<Upload>>,
}

/// A large request, from its first bytes until it is passed to the core.
#[derive(Debug)]
struct Upload {
    ticket: Ticket,
    state: UploadState,
    has_waited: bool,
    /// The number of bytes that have arrived since the last progress.
    recent_bytes: usize,
    stall: StallTimer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UploadState {
    /// The upload has not needed admission yet.
    Unrestricted,
    Waiting,
    /// The upload has been given `room`, of which it has yet to use `promised` bytes.
    Admitted {
        room: usize,
        promised: usize,
        source: RoomSource,
    },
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
            window_bytes: 0,
            input_bytes: 0,
            blocked_input_bytes: 0,
            response_ticket: None,
            upload: None,
        }
    }

    #[inline]
    pub(crate) fn shared(&self) -> &ClientMemory {
        &self.shared
    }

    /// Returns this connection's part of [`ClientMemory::usage`], without the buffers of its outbox.
    pub(crate) fn usage(&self) -> AccountUsage {
        let awaited_input = match self.upload.as_ref().map(|upload| upload.state) {
            Some(UploadState::Admitted { promised, .. }) => promised,
            _ => 0,
        };
        AccountUsage {
            output: self.blocked_input_bytes,
            events: 0,
            windows: self.window_bytes,
            input: self.input_bytes,
            awaited_input,
        }
    }

    /// Returns the current size of the window, of which `held` bytes are in use.
    ///
    /// Windows grow only while responses take less than half of the ceiling. A few slow clients with deep
    /// pipelines would otherwise fill it, and make the first response of every other client wait.
    #[inline]
    pub(crate) fn window(&self, held: usize) -> usize {
        let (limits, output) = (self.shared.limits, &self.shared.output);
        let free = if output.has_waiters() {
            0
        } else {
            let ceiling = output.limit();
            let limit = ceiling.min(ceiling / 2 + self.shared.event_bytes());
            limit.saturating_sub(output.used() + output.promised())
        };
        held.saturating_add(free)
            .clamp(limits.min_window_bytes, limits.window_bytes)
    }

    /// Records how much of the window the reads in the core occupy.
    #[inline]
    pub(crate) fn set_expected_bytes(&mut self, bytes: usize) {
        let bytes = bytes.saturating_sub(self.shared.limits.min_window_bytes);
        let before = std::mem::replace(&mut self.window_bytes, bytes);
        self.shared.output.update_promised(before, bytes);
    }

    #[inline]
    pub(crate) fn has_window_charge(&self) -> bool {
        self.window_bytes > 0
    }

    /// Returns whether this connection may build a large response now.
    #[inline]
    pub(crate) fn has_room_for_response(&self) -> bool {
        match self.response_ticket {
            None => !self.shared.is_output_full(),
            Some(ticket) => {
                self.shared.has_room_for_oldest_waiter() && self.shared.output.is_oldest(ticket)
            }
        }
    }

    /// Joins the reads that wait for room, or keeps the place among them.
    pub(crate) fn wait_for_response_room(&mut self, waker: impl FnOnce() -> Waker) {
        if self.response_ticket.is_none() {
            let ticket = *self.response_ticket.insert(self.shared.next_ticket());
            self.shared.output.join(ticket, waker());
        }
        // The room may have come before this connection joined, or another wait has consumed its wake-up.
        if self.has_room_for_response() {
            self.shared.output.wake_oldest();
        }
    }

    #[inline]
    pub(crate) fn stop_waiting_for_response_room(&mut self) {
        if let Some(ticket) = self.response_ticket.take() {
            self.shared.output.leave(ticket);
        }
    }

    /// Returns the size of the received requests that are charged.
    pub(crate) fn request_bytes(&self) -> usize {
        self.input_bytes + self.blocked_input_bytes
    }

    /// Charges the received requests, which take `bytes`. Those that wait for the connection's output
    /// count as output, so that they delay no other client's requests.
    #[inline]
    pub(crate) fn set_request_bytes(
        &mut self,
        bytes: usize,
        waits_for_output: bool,
        with_outbox: impl FnOnce(&dyn Fn(&mut Outbox)),
    ) {
        let is_counted = bytes > self.shared.limits.small_message_bytes || self.upload.is_some();
        let bytes = if is_counted { bytes } else { 0 };
        let blocked = if waits_for_output { bytes } else { 0 };
        let before = std::mem::replace(&mut self.input_bytes, bytes - blocked);
        self.shared.input.update_used(before, self.input_bytes);
        let before = std::mem::replace(&mut self.blocked_input_bytes, blocked);
        if before != blocked {
            let total = &self.shared.blocked_request_bytes;
            total.fetch_add(blocked.wrapping_sub(before), SeqCst);
            with_outbox(&|outbox| outbox.set_request_bytes(&self.shared, blocked));
        }
    }

    #[inline]
    pub(crate) fn has_upload(&self) -> bool {
        self.upload.is_some()
    }

    /// Returns whether the server has delayed the current upload.
    #[inline]
    pub(crate) fn has_delayed_upload(&self) -> bool {
        self.upload.as_ref().is_some_and(|upload| upload.has_waited)
    }

    /// Returns whether there is an upload that does not wait for admission.
    #[inline]
    pub(crate) fn is_receiving_upload(&self) -> bool {
        let upload = self.upload.as_ref();
        upload.is_some_and(|upload| upload.state != UploadState::Waiting)
    }

    /// Records that a large request has begun to arrive, unless that is known.
    pub(crate) fn begin_upload(&mut self) {
        self.upload.get_or_insert_with(|| {
            Box::new(Upload {
                ticket: self.shared.next_ticket(),
                state: UploadState::Unrestricted,
                has_waited: false,
                recent_bytes: 0,
                stall: StallTimer::default(),
            })
        });
    }

    /// Returns whether more of the upload may be received, which lacks `missing` bytes. Otherwise the
    /// connection is woken when it should ask again.
    ///
    /// An upload takes no room until its bytes arrive. Once half of the account is in use, the rest goes
    /// to the oldest uploads, enough for each to finish. A reserve lets smaller uploads pass, because
    /// each group of stalled ones ahead of them would cost a stall timeout.
    pub(crate) fn admit_upload(&mut self, missing: usize, waker: impl FnOnce() -> Waker) -> bool {
        let (memory, input) = (&self.shared, &self.shared.input);
        let Some(upload) = &mut self.upload else {
            return true;
        };
        match upload.state {
            UploadState::Admitted { .. } => return true,
            UploadState::Unrestricted
                if !input.has_waiters() && input.free() > input.limit() / 2 =>
            {
                return true;
            }
            UploadState::Unrestricted => input.join(upload.ticket, waker()),
            UploadState::Waiting => {}
        }
        // The first bytes of thousands of waiting uploads must not reduce the others to one at a time.
        let admitted = memory.admitted_bytes.load(SeqCst);
        let reserve = input.limit() / RESERVE_DIVISOR;
        let has_room = missing + reserve <= input.free()
            || admitted + missing <= input.limit() / 2
            || admitted == 0;
        let take_share = |taken: usize| {
            let share = reserve.saturating_sub(taken) / RESERVE_SHARE_DIVISOR;
            (missing <= share).then_some(taken + missing)
        };
        let taken = &memory.taken_reserve_bytes;
        let source = if has_room && input.is_oldest(upload.ticket) {
            memory.admitted_bytes.fetch_add(missing, SeqCst);
            RoomSource::Queue
        } else if taken.fetch_update(SeqCst, SeqCst, take_share).is_ok() {
            RoomSource::Reserve
        } else {
            upload.state = UploadState::Waiting;
            upload.has_waited = true;
            return false;
        };
        upload.state = UploadState::Admitted {
            room: missing,
            promised: missing,
            source,
        };
        input.update_promised(0, missing);
        input.leave(upload.ticket);
        true
    }

    /// Records that `count` bytes of the upload have arrived, and that `missing` have not.
    pub(crate) fn on_upload_progress(&mut self, count: usize, missing: usize) {
        let Some(upload) = &mut self.upload else {
            return;
        };
        upload.recent_bytes += count;
        if upload.recent_bytes >= self.shared.limits.min_upload_bytes {
            upload.recent_bytes = 0;
            upload.stall = StallTimer::default();
        }
        if let UploadState::Admitted { promised, .. } = &mut upload.state {
            let before = std::mem::replace(promised, missing);
            self.shared.input.update_promised(before, missing);
        }
    }

    /// Records a check of the upload, and returns whether it has been too slow for too long.
    pub(crate) fn check_upload(&mut self, now: MonotonicMs, is_being_read: bool) -> bool {
        let timeout_ms = self.shared.limits.stall_timeout_ms;
        let upload = self.upload.as_mut();
        upload.is_some_and(|upload| upload.stall.observe(now, is_being_read) >= timeout_ms)
    }

    /// Returns whether uploads wait for the account in which this connection holds bytes.
    pub(crate) fn delays_other_uploads(&self) -> bool {
        self.input_bytes > 0 && self.shared.input.has_waiters()
    }

    #[inline]
    pub(crate) fn end_upload(&mut self) {
        let Some(upload) = self.upload.take() else {
            return;
        };
        let input = &self.shared.input;
        match upload.state {
            UploadState::Unrestricted => {}
            UploadState::Waiting => input.leave(upload.ticket),
            UploadState::Admitted {
                room,
                promised,
                source,
            } => {
                input.update_promised(promised, 0);
                let total = match source {
                    RoomSource::Queue => &self.shared.admitted_bytes,
                    RoomSource::Reserve => &self.shared.taken_reserve_bytes,
                };
                total.fetch_sub(room, SeqCst);
                input.wake_oldest();
            }
        }
    }
}

impl Drop for ConnectionMemory {
    fn drop(&mut self) {
        self.shared.input.update_used(self.input_bytes, 0);
        let blocked = &self.shared.blocked_request_bytes;
        blocked.fetch_sub(self.blocked_input_bytes, SeqCst);
        self.set_expected_bytes(0);
        self.stop_waiting_for_response_room();
        self.end_upload();
    }
}
