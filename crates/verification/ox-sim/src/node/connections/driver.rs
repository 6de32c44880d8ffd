//! Performs the actions of the production [`ConnectionFlow`] in virtual time.

use std::sync::Arc;

use ox_proto::SessionId;
use ox_proto::time::MonotonicMs;
use ox_replica::{
    AccountKind, AuthDecision, ClientRequest, ConnectionAction, ConnectionDriver as _,
    ConnectionFlow, DatabaseAccess, EstimateSource, LargeRequestReservation, PauseReason,
    ReadBatch, ReadContext, ReadStopReason, Submission,
};

use super::checks;
use super::socket::Disconnect;
use super::state::SharedState;
use super::stepped_read::SteppedRead;
use super::task::TaskContext;
use crate::paths::CodePath;

const HOLD_MICROS: i64 = 1000;

/// An action that has not finished.
enum Wait {
    /// Ends with a wake-up, with input if `for_input`, or with room for unsent output.
    Activity {
        for_input: bool,
    },
    /// The core's queue is full until this time. The requests then wait for the intake.
    Submit(Submission, i64),
    Turn(i64),
    Confirmation,
    RateLimit,
    Hold(i64),
    Read(Box<SteppedRead>),
}

pub(super) struct FlowDriver {
    flow: ConnectionFlow,
    session: SessionId,
    wait: Option<Wait>,
    has_responded: bool,
    /// Whether the last send has left a response behind. Receiving its remainder is activity.
    is_downloading: bool,
    /// The activity check for which a timer is set.
    next_check: Option<MonotonicMs>,
}

impl FlowDriver {
    pub(super) fn new(cx: &TaskContext<'_>, state: &mut SharedState, session: SessionId) -> Self {
        state.ledger.deferred_bytes = state.protocol.partial_packet().len();
        Self {
            flow: ConnectionFlow::new(state, Arc::clone(cx.memory)),
            session,
            wait: None,
            has_responded: false,
            is_downloading: false,
            next_check: None,
        }
    }

    pub(super) fn flow(&self) -> &ConnectionFlow {
        &self.flow
    }

    /// Returns whether only a wake-up or its socket can end the connection's wait.
    pub(super) fn is_asleep(&self) -> bool {
        matches!(self.wait, Some(Wait::Activity { .. }))
    }

    pub(super) fn stepped_read(&self) -> Option<&SteppedRead> {
        match &self.wait {
            Some(Wait::Read(read)) => Some(read),
            _ => None,
        }
    }

    /// Performs actions until one must wait, or the connection must close.
    pub(super) fn run(
        &mut self,
        cx: &mut TaskContext<'_>,
        state: &mut SharedState,
    ) -> Result<(), Disconnect> {
        while self.poll_wait(cx, state)? {
            let action = self.flow.poll_action(state);
            checks::check_action(cx, state, &action);
            if matches!(action, ConnectionAction::Close) {
                return Ok(());
            }
            state.ledger.awaited_memory = self.flow.awaited_account();
            state
                .ledger
                .on_action(&state.protocol, state.in_core, &action);
            self.wait = self.perform(cx, state, action)?;
        }
        self.poll_checks(cx, state);
        Ok(())
    }

    fn poll_checks(&mut self, cx: &mut TaskContext<'_>, state: &mut SharedState) {
        let for_input = matches!(self.wait, Some(Wait::Activity { for_input: true }));
        while let Some(due) = self.flow.schedule_check(state, for_input) {
            if state.now() < due {
                if self.next_check.replace(due) != Some(due) {
                    cx.set_timer(state, cx.clock.virtual_time_at(due));
                }
                return;
            }
            if state.ledger.on_check()
                && state.is_writing()
                && self.may_be_unable_to_ping(cx, state)
            {
                cx.env.sessions.on_request(cx.env.now, self.session);
            }
            let active_ms = state.active_ms;
            self.flow.on_check_due(state);
            if state.is_evicted {
                return;
            }
            if state.is_closing {
                return cx.count(CodePath::SilentClient);
            }
            if active_ms < state.active_ms {
                cx.count(CodePath::UnreadInput);
            }
        }
    }

    /// Returns whether the client's reading counts as activity, because it is busy with a response or
    /// cannot send.
    fn may_be_unable_to_ping(&self, cx: &TaskContext<'_>, state: &SharedState) -> bool {
        self.is_downloading || state.unread_bytes() >= cx.limits.free_input_bytes
    }

    fn reader<'a>(&self, cx: &TaskContext<'a>, state: &SharedState) -> ReadContext<'a> {
        ReadContext {
            client: state.client,
            session: self.session,
            auth: cx.auth,
            max_response_size: usize::MAX,
        }
    }

    fn perform(
        &mut self,
        cx: &mut TaskContext<'_>,
        state: &mut SharedState,
        action: ConnectionAction,
    ) -> Result<Option<Wait>, Disconnect> {
        Ok(match action {
            ConnectionAction::Receive(limit) => {
                let bytes = state.socket.read(limit)?;
                cx.env.sessions.on_request(cx.env.now, self.session);
                decode_with_rate_limit(cx, state, &bytes)?;
                self.flow.on_received(state, bytes.len(), false);
                None
            }
            ConnectionAction::ReceiveDeferred(limit) => {
                let bytes = state.socket.read(limit).ok();
                cx.env.sessions.on_request(cx.env.now, self.session);
                cx.count(CodePath::DeferredInput);
                state.ledger.deferred_bytes += bytes.as_ref().map_or(0, Vec::len);
                self.flow.on_deferred(state, bytes.as_deref());
                None
            }
            ConnectionAction::Decode(bytes) => {
                state.ledger.deferred_bytes -= bytes.len();
                decode_with_rate_limit(cx, state, &bytes)?;
                None
            }
            ConnectionAction::ServeReads { batch, size_limit } => {
                self.serve_reads(cx, state, batch, size_limit);
                None
            }
            ConnectionAction::ServeListing => {
                SteppedRead::begin_listing(self.reader(cx, state), cx, state)
                    .map(|read| Wait::Read(Box::new(read)))
            }
            ConnectionAction::ServeLargeRead => {
                Some(Wait::Read(Box::new(SteppedRead::enqueue_large_read(cx))))
            }
            ConnectionAction::Submit(requests) => self.submit(cx, state, requests),
            ConnectionAction::EstimateAndSubmit => {
                let source = EstimateSource {
                    database: cx.database,
                    session: self.session,
                };
                let requests = self.flow.take_requests(state, Some(source));
                self.submit(cx, state, requests)
            }
            ConnectionAction::Send => {
                self.send(cx, state)?;
                None
            }
            ConnectionAction::AwaitTurn | ConnectionAction::AwaitTransferTurn => {
                let is_transfer = matches!(action, ConnectionAction::AwaitTransferTurn);
                cx.count(if is_transfer {
                    CodePath::TransferTurn
                } else {
                    CodePath::Turn
                });
                let time = cx.env.sample_resume_time();
                Some(Wait::Turn(cx.set_timer(state, time)))
            }
            ConnectionAction::AwaitConfirmation => {
                cx.count(CodePath::Withheld);
                Some(Wait::Confirmation)
            }
            ConnectionAction::AwaitRateLimit => {
                cx.count(CodePath::RateLimit);
                cx.set_timer(state, cx.clock.virtual_time_at(state.due_ms));
                Some(Wait::RateLimit)
            }
            ConnectionAction::HoldInput => {
                cx.count(CodePath::HeldInput);
                Some(Wait::Hold(cx.set_timer(state, cx.env.now + HOLD_MICROS)))
            }
            ConnectionAction::AwaitActivity { for_input } => {
                if let Some(account) = state.ledger.awaited_memory {
                    cx.count(match account {
                        AccountKind::Output => CodePath::ResponseWait,
                        AccountKind::Deferred => CodePath::DeferredInputWait,
                        AccountKind::Input => CodePath::UploadWait,
                        AccountKind::LargeReads => CodePath::LargeReadWait,
                    });
                } else if state.pause_reason == Some(PauseReason::Predecessor) {
                    cx.count(CodePath::Predecessor);
                }
                Some(Wait::Activity { for_input })
            }
            ConnectionAction::Close => None,
        })
    }

    fn submit(
        &self,
        cx: &mut TaskContext<'_>,
        state: &mut SharedState,
        requests: Vec<ClientRequest>,
    ) -> Option<Wait> {
        if requests.is_empty() {
            return None;
        }
        cx.env.sessions.on_request(cx.env.now, self.session);
        state.in_core += requests.len();
        if state.in_core == cx.limits.requests_in_flight {
            cx.count(CodePath::InFlightLimit);
        }
        let mut time = cx.env.now;
        if time < cx.full_queue_until {
            time = cx.set_timer(state, cx.full_queue_until);
        }
        let submission = Submission::new(requests, LargeRequestReservation::default(), cx.intake);
        Some(Wait::Submit(submission, time))
    }

    /// Returns whether the last action has finished.
    fn poll_wait(
        &mut self,
        cx: &mut TaskContext<'_>,
        state: &mut SharedState,
    ) -> Result<bool, Disconnect> {
        let reader = self.reader(cx, state);
        Ok(match &mut self.wait {
            None => true,
            Some(Wait::Activity { for_input: true }) if state.socket.is_readable() => {
                self.flow.on_readable();
                true
            }
            &mut Some(Wait::Activity { for_input }) => {
                let has_ended = std::mem::take(&mut state.is_woken)
                    || state.is_writing() && state.socket.is_writable(cx.env);
                if !has_ended {
                    checks::check_sleep(cx, state, for_input);
                }
                has_ended
            }
            Some(Wait::Submit(_, time) | Wait::Hold(time)) if cx.env.now < *time => {
                self.send_while_waiting(cx, state)?;
                false
            }
            Some(Wait::Submit(submission, _)) => {
                submit_parts(cx, state, submission);
                if submission.is_complete() {
                    return Ok(true);
                }
                self.flow.on_intake_wait(state, submission);
                state
                    .ledger
                    .on_wait(&state.protocol, submission.memory_bytes());
                self.send_while_waiting(cx, state)?;
                false
            }
            Some(Wait::Turn(time)) => *time <= cx.env.now,
            Some(Wait::Confirmation) => {
                state.is_woken = false;
                !state.withholds_output()
            }
            Some(Wait::RateLimit) if state.is_rate_limited() => {
                self.send_while_waiting(cx, state)?;
                false
            }
            Some(Wait::RateLimit | Wait::Hold(_)) => true,
            Some(Wait::Read(read)) => read.poll(reader, cx, state, &mut self.flow)?,
        })
    }

    fn send_while_waiting(
        &mut self,
        cx: &mut TaskContext<'_>,
        state: &mut SharedState,
    ) -> Result<(), Disconnect> {
        state.is_woken = false;
        self.flow.on_busy_wake_up();
        if self.flow.may_send(state) {
            checks::check_action(cx, state, &ConnectionAction::Send);
            self.send(cx, state)?;
        }
        Ok(())
    }

    fn send(
        &mut self,
        cx: &mut TaskContext<'_>,
        state: &mut SharedState,
    ) -> Result<(), Disconnect> {
        let count = cx.write(state)?;
        if state.unsent_bytes() >= cx.limits.output_bytes {
            cx.count(CodePath::OutputLimit);
        } else if state.is_writing() {
            cx.count(CodePath::SocketFull);
        }
        if count > 0 && self.may_be_unable_to_ping(cx, state) {
            cx.env.sessions.on_request(cx.env.now, self.session);
        }
        self.is_downloading = state.outbox.response_bytes() > 0;
        self.flow.on_sent(state, count);
        if count > 0
            && !std::mem::replace(&mut self.has_responded, true)
            && state.active_ms < state.now()
        {
            checks::report(
                cx,
                state,
                "C6: the connect response has not renewed the session",
            );
        }
        Ok(())
    }

    fn serve_reads(
        &mut self,
        cx: &mut TaskContext<'_>,
        state: &mut SharedState,
        batch: ReadBatch,
        size_limit: Option<usize>,
    ) {
        let reader = ReadContext {
            max_response_size: size_limit.unwrap_or(usize::MAX),
            ..self.reader(cx, state)
        };
        let access = if batch.change_watches {
            DatabaseAccess::Exclusive(cx.database)
        } else {
            DatabaseAccess::Shared(cx.database)
        };
        let queued = state.protocol.queued_request_count();
        let (reason, splices) = state.outbox.write_responses(cx.memory, |out, splices| {
            let protocol = &mut state.protocol;
            let reason =
                protocol.serve_reads(batch, access, reader, (out, splices), &mut |_, _, _| true);
            (reason, splices.clone())
        });
        // The outbox holds each copy too.
        cx.keep_copies(state, &splices, 2);
        if reason == ReadStopReason::Blocked {
            cx.count(CodePath::Blocked);
        } else if state.protocol.queued_request_count() < queued {
            cx.env.sessions.on_request(cx.env.now, self.session);
        }
        self.flow.on_reads_served(state, reason);
    }
}

/// Queues the parts of `submission` that need not wait any longer.
fn submit_parts(cx: &mut TaskContext<'_>, state: &SharedState, submission: &mut Submission) {
    while !submission.is_complete() {
        let bytes = submission.intake_bytes();
        let admitted = submission.try_admit_all(cx.intake);
        let admitted = admitted.or_else(|| submission.poll_part(cx.intake, &state.waker()));
        let Some(admitted) = admitted else {
            cx.turn_check
                .on_wait(state.client, bytes, cx.connection_count);
            return cx.count(CodePath::IntakeWait);
        };
        cx.turn_check.end_wait(state.client);
        if let Some(violation) = cx.turn_check.on_admitted(bytes, &admitted.requests) {
            checks::report(cx, state, &violation);
        }
        if !submission.is_complete() {
            cx.count(CodePath::IntakeShare);
        }
        cx.messages.push_back((state.client, Some(admitted)));
    }
}

fn decode(cx: &TaskContext<'_>, state: &mut SharedState, bytes: &[u8]) -> Result<(), Disconnect> {
    let identify = &mut |_, _, _: &_| Ok(AuthDecision::Unchanged);
    let decoded = state
        .protocol
        .decode_received_bytes(bytes, cx.env.now, cx.auth, identify);
    state.ledger.on_decoded(&state.protocol);
    decoded.map(drop).map_err(|_| Disconnect)
}

fn decode_with_rate_limit(
    cx: &mut TaskContext<'_>,
    state: &mut SharedState,
    bytes: &[u8],
) -> Result<(), Disconnect> {
    decode(cx, state, bytes)?;
    if cx.has_rate_limit {
        let delay_ms = cx
            .env
            .disk
            .next_in_range(0, i64::from(state.timeout_ms) / 3);
        state.due_ms = state.conditions.now_ms + delay_ms;
    }
    Ok(())
}
