//! The life of a connection: its handshake, its session and its last output.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ox_replica::{
    AuthSettings, ClientMemory, ConnectionDriver as _, CoreInput, Database, FlowLimits, Intake,
    Outbox, Splice,
};

use super::driver::FlowDriver;
use super::socket::Disconnect;
use super::state::SharedState;
use super::turn_check::TurnCheck;
use super::{Message, checks};
use crate::clock::SimClock;
use crate::env::SimEnv;
use crate::paths::CodePath;
use crate::queue::{ProcessEvent, ProcessId};

/// What a task borrows from its server while it runs.
pub(super) struct TaskContext<'a> {
    pub(super) env: &'a mut SimEnv,
    pub(super) process: ProcessId,
    pub(super) clock: SimClock,
    pub(super) database: &'a mut Database,
    pub(super) inputs: &'a mut Vec<CoreInput>,
    pub(super) auth: &'a AuthSettings,
    pub(super) limits: &'a FlowLimits,
    pub(super) memory: &'a Arc<ClientMemory>,
    pub(super) intake: &'a Arc<Intake>,
    pub(super) turn_check: &'a mut TurnCheck,
    pub(super) messages: &'a mut VecDeque<Message>,
    pub(super) connection_count: usize,
    /// Whether the core is in a turn or waits for one, so that no large read can begin.
    pub(super) is_core_busy: bool,
    pub(super) has_rate_limit: bool,
    pub(super) full_queue_until: i64,
}

impl TaskContext<'_> {
    pub(super) fn count(&mut self, path: CodePath) {
        self.env.count_path(self.process.node_index, path);
    }

    /// Keeps `splices` for other readers to join, and counts those that an earlier response has used.
    pub(super) fn keep_copies(
        &mut self,
        state: &mut SharedState,
        splices: &[Splice],
        own_references: usize,
    ) {
        for splice in splices {
            if Arc::strong_count(&splice.copy) > own_references {
                self.count(CodePath::SharedCopy);
            }
        }
        if !splices.is_empty() {
            state.splices = splices.to_vec();
        }
    }

    /// Sends as much of the outbox as the network accepts, and returns the number of bytes.
    pub(super) fn write(&mut self, state: &mut SharedState) -> Result<usize, Disconnect> {
        let count = state
            .socket
            .write(self.env, &mut state.outbox, self.memory)?;
        state.conditions.unacknowledged_bytes = self.env.net.bytes_to_client(state.socket.conn);
        let send_queue = state.conditions.unacknowledged_bytes;
        state.ledger.on_write(self.env.now, count, send_queue);
        Ok(count)
    }

    /// Returns the virtual time after `duration`.
    pub(super) fn after(&self, duration: Duration) -> i64 {
        self.env.now
            + self
                .clock
                .to_virtual_micros(i64::try_from(duration.as_millis()).expect("short"))
    }

    /// Polls the connection at `time`, and returns that time.
    pub(super) fn set_timer(&mut self, state: &SharedState, time: i64) -> i64 {
        self.process.schedule(
            &mut self.env.queue,
            time,
            ProcessEvent::Connection(state.socket.conn),
        );
        time
    }
}

pub(super) enum Task {
    ReadingHandshake,
    AwaitingSession,
    Serving(Box<FlowDriver>),
    /// The last output is being sent. A slow client with a lease is reset after `leased_linger`.
    Closing {
        deadline: i64,
        leased_linger: Option<Duration>,
    },
}

impl Task {
    /// Runs until the task must wait. A poll without a reason changes nothing.
    pub(super) fn poll(
        &mut self,
        cx: &mut TaskContext<'_>,
        state: &mut SharedState,
    ) -> Result<(), Disconnect> {
        loop {
            match self {
                _ if state.is_evicted => {
                    cx.env
                        .net
                        .reset_client(cx.env.now, state.socket.conn, &mut cx.env.queue);
                    return Err(Disconnect);
                }
                &mut Self::Closing {
                    deadline,
                    leased_linger,
                } => return send_last_output(cx, state, deadline, leased_linger),
                _ if state.is_closing => {
                    state.outbox.discard_from_gap();
                    state.ledger.on_closing();
                    *self = begin_closing(cx, state)?;
                }
                Self::ReadingHandshake => {
                    buffer_early_input(state)?;
                    let Some(request) = state.protocol.connect_request().map_err(|_| Disconnect)?
                    else {
                        return Ok(());
                    };
                    state.requested_at = Some(cx.env.now);
                    cx.env.sessions.on_request(cx.env.now, request.session_id);
                    cx.inputs.push(CoreInput::Connect {
                        client: state.client,
                        ids: state.protocol.identities().clone(),
                        request,
                    });
                    *self = Self::AwaitingSession;
                }
                Self::AwaitingSession => {
                    let Some(session) = state.session else {
                        return buffer_early_input(state);
                    };
                    *self = Self::Serving(Box::new(FlowDriver::new(cx, state, session)));
                }
                Self::Serving(driver) => {
                    driver.run(cx, state)?;
                    if !state.is_closing {
                        checks::check_waiting_input(cx, state);
                        return Ok(());
                    }
                }
            }
        }
    }
}

fn buffer_early_input(state: &mut SharedState) -> Result<(), Disconnect> {
    let bytes = state.socket.read(usize::MAX)?;
    state.protocol.buffer_bytes_before_session(&bytes);
    Ok(())
}

fn begin_closing(cx: &mut TaskContext<'_>, state: &mut SharedState) -> Result<Task, Disconnect> {
    cx.env.sessions.on_closing(cx.env.now, state.socket.conn);
    if state.is_aborted && state.withholds_output() {
        cx.count(CodePath::DroppedOutput);
        state.outbox = Outbox::default();
    }
    cx.write(state)?;
    let leased_linger = state.session.and_then(|session| {
        cx.limits
            .leased_linger(cx.database, session, state.timeout_ms)
    });
    let deadline = cx.after(leased_linger.unwrap_or(cx.limits.linger()));
    if state.is_writing() {
        cx.set_timer(state, deadline);
    }
    Ok(Task::Closing {
        deadline,
        leased_linger,
    })
}

fn send_last_output(
    cx: &mut TaskContext<'_>,
    state: &mut SharedState,
    deadline: i64,
    leased_linger: Option<Duration>,
) -> Result<(), Disconnect> {
    cx.write(state)?;
    if state.is_writing() && cx.env.now < deadline {
        return Ok(());
    }
    if let Some(linger) = leased_linger
        && 0 < cx.env.net.bytes_to_client(state.socket.conn)
    {
        let at = if state.is_writing() {
            cx.env.now
        } else {
            cx.after(linger)
        };
        cx.process.schedule(
            &mut cx.env.queue,
            at,
            ProcessEvent::Linger(state.socket.conn),
        );
    }
    Err(Disconnect)
}
