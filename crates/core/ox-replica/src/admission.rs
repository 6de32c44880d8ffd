//! Decides which connection's writes reach the core next, and when the core takes them. The server and the
//! simulator perform the same decisions.
//!
//! A connection turns its requests into a [`Submission`](submission::Submission), whose parts get room in
//! the [`Intake`] and queue for the core. [`WriteAdmission`] tells the core's driver when to take them, and
//! releases their room. Invariant: while the ensemble commits, a connection waits for one share of each
//! other connection, however deep their pipelines are.

pub(crate) mod intake;
pub(crate) mod limits;
pub(crate) mod permit;
pub(crate) mod submission;
mod write_window;

use std::collections::VecDeque;
use std::sync::Arc;

use ox_proto::Zxid;
use ox_proto::time::MonotonicMs;

use self::intake::Intake;
use self::limits::AdmissionLimits;
use self::permit::RequestPermit;
use self::write_window::WriteWindow;
use crate::core::Core;

/// The core's side of the admission of writes.
#[derive(Debug)]
pub struct WriteAdmission {
    intake: Arc<Intake>,
    limits: AdmissionLimits,
    window: WriteWindow,
    /// The permit of the requests in the current turn.
    taken: Option<RequestPermit>,
    /// The permits of earlier turns, each with the last zxid that its turn has logged.
    logged: VecDeque<(Zxid, RequestPermit)>,
}

impl WriteAdmission {
    /// Creates the admission for the core that `intake` leads to.
    pub fn new(intake: Arc<Intake>) -> Self {
        Self {
            limits: intake.limits,
            window: WriteWindow::new(&intake.limits),
            intake,
            taken: None,
            logged: VecDeque::new(),
        }
    }

    /// Returns whether the driver may take messages from the connections. The result changes only between
    /// turns, so a turn can exceed the limits by the size of the intake.
    #[inline]
    pub fn accepts_writes(&self, core: &Core, now: impl FnOnce() -> MonotonicMs) -> bool {
        core.outstanding_request_count() < self.limits.outstanding_requests
            && (self.is_below_byte_limit(core) || self.has_room_in_window(core, now()))
    }

    /// Returns how many messages the driver may take in one turn.
    #[inline]
    pub fn messages_per_turn(&self) -> usize {
        // Otherwise dividing the intake into shares would shrink each commit.
        if self.intake.has_waiters() {
            AdmissionLimits::QUEUED_MESSAGES
        } else {
            self.limits.messages_per_turn
        }
    }

    /// Keeps the permit of requests that the driver has taken for this turn.
    #[inline]
    pub fn on_requests(&mut self, permit: RequestPermit) {
        match &mut self.taken {
            Some(taken) => taken.merge(permit),
            None => self.taken = Some(permit),
        }
    }

    /// Releases the requests that are durable here or on a quorum. The driver calls this after it has
    /// performed the core's outputs, which have appended the transactions up to `appended`, if any.
    #[inline]
    pub fn on_outputs(&mut self, core: &Core, appended: Option<Zxid>, log_bytes_per_ms: usize) {
        self.logged.extend(appended.zip(self.taken.take()));
        let history = core.peer().history();
        let durable = history.flushed_zxid().max(history.committed_zxid());
        let is_within_allowance =
            core.outstanding_bytes() < self.limits.log_allowance(log_bytes_per_ms);
        let is_released = |(zxid, permit): &mut (Zxid, RequestPermit)| {
            let is_exempt = is_within_allowance && !permit.has_large_requests();
            is_exempt || *zxid <= durable || *zxid > history.last_zxid()
        };
        while self.logged.pop_front_if(is_released).is_some() {}
    }

    /// Measures the quorum's rate. The driver calls this after each turn, and after each slice of one.
    #[inline]
    pub fn on_turn(&mut self, core: &Core, now: MonotonicMs) {
        // A learner keeps its fixed limit, because its acknowledgements queue behind its writes.
        let is_full = core.peer().next_zxid().is_some() && !self.is_below_byte_limit(core);
        self.window.on_turn(now, core.outstanding_bytes(), is_full);
    }

    /// Handles a [`CoreOutput::Mode`](crate::CoreOutput::Mode).
    pub fn on_role_change(&mut self) {
        self.window.on_role_change();
    }

    #[inline]
    fn is_below_byte_limit(&self, core: &Core) -> bool {
        let limit = if core.is_leading() {
            self.limits.proposed_bytes
        } else {
            self.limits.forwarded_bytes
        };
        core.outstanding_bytes() < limit
    }

    /// A quorum commits without this member's disk, so its backlog counts too.
    #[cold]
    fn has_room_in_window(&self, core: &Core, now: MonotonicMs) -> bool {
        let bytes = core.outstanding_bytes() + core.peer().history().unflushed_bytes();
        bytes < self.window.size(now)
    }
}
