//! Performs the actions of the production [`ConnectionFlow`] in virtual time.

use ox_proto::SessionId;
use ox_replica::{
    AuthDecision, ConnectionAction, ConnectionDriver as _, ConnectionFlow, CoreInput,
    DatabaseAccess, ReadBatch, ReadContext, ReadStopReason, keep_alive_interval,
};

use super::checks;
use super::socket::Disconnect;
use super::state::SharedState;
use super::stepped_read::SteppedRead;
use super::task::TaskContext;
use crate::paths::CodePath;

/// An action that has not finished.
enum Wait {
    /// Ends with a wake-up, with input if `for_input`, with room for unsent output, or at `deadline`.
    Activity {
        for_input: bool,
        deadline: Option<i64>,
    },
    Flush,
    Turn(i64),
    Confirmation,
    RateLimit,
    Read(Box<SteppedRead>),
}

pub(super) struct FlowDriver {
    flow: ConnectionFlow,
    session: SessionId,
    wait: Option<Wait>,
}

impl FlowDriver {
    pub(super) fn new(
        cx: &TaskContext<'_>,
        state: &mut SharedState,
        session: SessionId,
    ) -> Result<Self, Disconnect> {
        decode(cx, state, &[])?;
        Ok(Self {
            flow: ConnectionFlow::new(state),
            session,
            wait: None,
        })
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
                break;
            }
            self.wait = self.perform(cx, state, action)?;
        }
        Ok(())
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
        let keep_alive = cx.after(keep_alive_interval(state.timeout_ms));
        Ok(match action {
            ConnectionAction::Receive(limit) => {
                let bytes = state.socket.read(limit)?;
                decode(cx, state, &bytes)?;
                if cx.has_rate_limit {
                    state.due_ms = state.conditions.now_ms
                        + cx.env
                            .disk
                            .next_in_range(0, i64::from(state.timeout_ms) / 3);
                }
                self.flow.on_received(bytes.len(), false);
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
            ConnectionAction::Submit(requests) => {
                state.processed.record(cx.env.now);
                state.in_core += requests.len();
                if state.in_core == cx.limits.requests_in_flight {
                    cx.count(CodePath::InFlightLimit);
                }
                cx.inputs.push(CoreInput::Requests {
                    client: state.client,
                    requests,
                });
                None
            }
            ConnectionAction::Send => {
                send(cx, state)?;
                self.flow.on_sent(!state.queue.is_empty());
                None
            }
            ConnectionAction::Flush => Some(Wait::Flush),
            ConnectionAction::AwaitTurn => {
                cx.count(CodePath::Turn);
                state.renew_session();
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
            ConnectionAction::AwaitPredecessor { for_input } => {
                cx.count(CodePath::Predecessor);
                Some(Wait::Activity {
                    for_input,
                    deadline: Some(cx.set_timer(state, keep_alive)),
                })
            }
            ConnectionAction::AwaitActivity {
                for_input,
                for_memory,
            } => {
                if for_memory {
                    cx.count(CodePath::Memory);
                }
                Some(Wait::Activity {
                    for_input,
                    deadline: for_memory.then(|| cx.set_timer(state, keep_alive)),
                })
            }
            ConnectionAction::Close => None,
        })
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
            Some(Wait::Activity {
                for_input: true, ..
            }) if state.socket.is_readable() => {
                self.flow.on_readable();
                true
            }
            &mut Some(Wait::Activity {
                for_input,
                deadline,
            }) => {
                let has_ended = std::mem::take(&mut state.is_woken)
                    || state.is_writing() && state.socket.is_writable(cx.env)
                    || deadline.is_some_and(|time| time <= cx.env.now);
                if !has_ended && deadline.is_none() {
                    checks::check_sleep(cx, state, for_input);
                }
                has_ended
            }
            Some(Wait::Flush) => {
                state.socket.unsent.append(&mut state.queue);
                state.socket.write(cx.env)?;
                !state.is_writing()
            }
            Some(Wait::Turn(time)) => *time <= cx.env.now,
            Some(Wait::Confirmation) => {
                state.is_woken = false;
                !state.withholds_output()
            }
            Some(Wait::RateLimit) => {
                !state.withholds_output() && std::mem::take(&mut state.is_woken)
                    || !state.is_rate_limited()
            }
            Some(Wait::Read(read)) => read.poll(reader, cx, state, &mut self.flow)?,
        })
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
        let reason =
            state
                .protocol
                .serve_reads(batch, access, reader, &mut state.queue, &mut |_, _| true);
        if reason == ReadStopReason::Blocked {
            cx.count(CodePath::Blocked);
        } else {
            state.processed.record(cx.env.now);
        }
        self.flow.on_reads_served(state, reason);
    }
}

fn decode(cx: &TaskContext<'_>, state: &mut SharedState, bytes: &[u8]) -> Result<(), Disconnect> {
    let identify = &mut |_, _, _: &_| Ok(AuthDecision::Unchanged);
    let decoded = state
        .protocol
        .decode_received_bytes(bytes, cx.env.now, cx.auth, identify);
    decoded.map(drop).map_err(|_| Disconnect)
}

fn send(cx: &mut TaskContext<'_>, state: &mut SharedState) -> Result<(), Disconnect> {
    if !state.is_writing() {
        // The server also takes a backlog from its queue in chunks.
        let count = state.queue.len().min(cx.limits.output_bytes);
        state.socket.unsent.extend(state.queue.drain(..count));
    }
    state.socket.write(cx.env)?;
    if cx.limits.output_bytes <= state.unsent_bytes() {
        cx.count(CodePath::OutputLimit);
    } else if state.is_writing() {
        cx.count(CodePath::SocketFull);
    }
    Ok(())
}
