//! Runs a large listing or read in steps, between which other events occur.

use ox_proto::Zxid;
use ox_replica::{
    Charge, ConnectionDriver as _, ConnectionFlow, DatabaseAccess, LargeRead, LargeReadProgress,
    ListingProgress, ListingResponse, ReadContext,
};

use super::checks;
use super::socket::Disconnect;
use super::state::SharedState;
use super::task::TaskContext;
use crate::paths::CodePath;

/// The chance that a task yields after a step, in percent.
const YIELD_PERCENT: usize = 30;

/// The reservation for a response while it is built.
pub(super) const RESERVED_BYTES: usize = 1024;

enum Stage {
    /// A listing that began at this zxid.
    Listing(Box<ListingResponse>, Zxid),
    /// A large read waits for the end of the core's turn.
    Queued,
    Reading(Box<LargeRead>),
}

pub(super) struct SteppedRead {
    stage: Stage,
    response: Vec<u8>,
    resume_at: i64,
    reservation: Option<Charge>,
}

impl SteppedRead {
    pub(super) fn begin_listing(
        reader: ReadContext<'_>,
        cx: &mut TaskContext<'_>,
        state: &mut SharedState,
    ) -> Option<Self> {
        let mut response = Vec::new();
        let listing = state
            .protocol
            .begin_listing(cx.database, reader, &mut response)?;
        state.outbox.begin_gap(cx.memory);
        Some(Self {
            stage: Stage::Listing(Box::new(listing), cx.database.tree.last_zxid()),
            response,
            reservation: None,
            resume_at: cx.env.now,
        })
    }

    pub(super) fn enqueue_large_read(cx: &mut TaskContext<'_>) -> Self {
        if cx.is_core_busy {
            cx.count(CodePath::ReadAwaitsCore);
        }
        Self {
            stage: Stage::Queued,
            response: Vec::new(),
            reservation: None,
            resume_at: cx.env.now,
        }
    }

    pub(super) fn has_reservation(&self) -> bool {
        self.reservation.is_some()
    }

    pub(super) fn awaits_core(&self) -> bool {
        matches!(self.stage, Stage::Queued)
    }

    pub(super) fn blocks_core(&self) -> bool {
        matches!(self.stage, Stage::Reading(_))
    }

    /// Performs the steps that are due. Returns whether the read has completed, or must start again.
    pub(super) fn poll(
        &mut self,
        mut reader: ReadContext<'_>,
        cx: &mut TaskContext<'_>,
        state: &mut SharedState,
        flow: &mut ConnectionFlow,
    ) -> Result<bool, Disconnect> {
        loop {
            if self.blocks_core() && self.reservation.is_none() {
                reader.max_response_size = cx.limits.small_message_bytes;
            }
            if cx.env.now < self.resume_at || self.awaits_core() && cx.is_core_busy {
                return Ok(false);
            }
            let path = match &mut self.stage {
                Stage::Listing(listing, began_at) => {
                    state.renew_session();
                    cx.env.sessions.on_request(cx.env.now, reader.session);
                    match listing.step(cx.database, &mut self.response) {
                        ListingProgress::More => CodePath::ListingStep,
                        ListingProgress::Replaced => return Err(Disconnect),
                        ListingProgress::Complete => {
                            if *began_at != cx.database.tree.last_zxid() {
                                cx.count(CodePath::ListingOverlap);
                            }
                            let splices = Vec::from_iter(listing.splice.take());
                            cx.keep_copies(state, &splices, 1);
                            let response = std::mem::take(&mut self.response);
                            state.outbox.fill_gap(cx.memory, response, splices);
                            break;
                        }
                    }
                }
                Stage::Queued if !cx.memory.is_below_ceiling() => return Ok(true),
                Stage::Queued => {
                    self.reservation = flow.reserve_large_response(RESERVED_BYTES);
                    if self.reservation.is_none() {
                        reader.max_response_size = cx.limits.small_message_bytes;
                    }
                    let request = state.protocol.next_request().expect("the read is queued");
                    let Some(read) =
                        LargeRead::begin(cx.database, reader, request, &mut self.response)
                    else {
                        return Ok(true);
                    };
                    self.stage = Stage::Reading(Box::new(read));
                    continue;
                }
                Stage::Reading(read) => {
                    let request = state.protocol.next_request().expect("the read is queued");
                    let access = if read.needs_exclusive_access() {
                        DatabaseAccess::Exclusive(cx.database)
                    } else {
                        DatabaseAccess::Shared(cx.database)
                    };
                    match read.step(access, reader, request, &mut self.response) {
                        LargeReadProgress::More => CodePath::LargeReadStep,
                        LargeReadProgress::Complete => {
                            state.protocol.pop_request();
                            let response = std::mem::take(&mut self.response);
                            let reservation = self.reservation.take();
                            (state.outbox).push_buffer(
                                cx.memory,
                                response,
                                Vec::new(),
                                reservation,
                            );
                            state.renew_session();
                            break;
                        }
                        LargeReadProgress::TooLong => {
                            flow.on_large_reads_exhausted(state);
                            return Ok(true);
                        }
                        LargeReadProgress::Changed => {
                            checks::report(cx, state, "the tree changed during a large read");
                            return Err(Disconnect);
                        }
                    }
                }
            };
            if cx.env.disk.chance_percent(YIELD_PERCENT) {
                cx.count(path);
                let time = cx.env.sample_resume_time();
                self.resume_at = cx.set_timer(state, time);
            }
        }
        cx.env.sessions.on_request(cx.env.now, reader.session);
        Ok(true)
    }
}
