//! A server's client connections. The production `ConnectionFlow` makes their decisions, and this module
//! connects it to the simulated sockets and to the core.

mod account_checks;
mod checks;
mod driver;
mod evictions;
mod ledger;
mod memory;
mod socket;
mod state;
mod stepped_read;
mod task;
mod turn_check;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ox_proto::SessionId;
use ox_proto::time::MonotonicMs;
use ox_replica::{
    AdmissionLimits, AdmittedRequests, AuthSettings, ClickHouseExtensions, ClientMemory,
    ConnectionDriver as _, ConnectionState, CoreInput, CoreSettings, Database, EventCache,
    FlowLimits, Intake, Outbox, OutputRoom, PacketLimits, PauseReason, Splice,
};
use ox_session::ClientId;
use slab::Slab;

use self::memory::SimMemory;
use self::socket::SimSocket;
use self::state::{Conditions, SharedState};
use self::stepped_read::SteppedRead;
use self::task::{Task, TaskContext};
use self::turn_check::TurnCheck;
use crate::clock::SimClock;
use crate::env::SimEnv;
use crate::net::{ConnId, TcpSegment};
use crate::paths::CodePath;
use crate::plan::EnsembleSetup;
use crate::preset::{LOW_ADMISSION_LIMITS, LOW_FLOW_LIMITS};
use crate::queue::ProcessId;

/// Maximum frame length in bytes.
pub(crate) const MAX_FRAME_BYTES: usize = 0xfffff;

/// A connection's requests on their way to the core, or `None` for a disconnection that must follow them.
type Message = (ClientId, Option<AdmittedRequests>);

pub(super) fn admission_limits(setup: &EnsembleSetup) -> AdmissionLimits {
    if setup.low_admission_limits {
        return LOW_ADMISSION_LIMITS;
    }
    let sync_limit = Duration::from_millis((setup.tick_ms * setup.sync_limit).unsigned_abs());
    AdmissionLimits::new(1000, u64::MAX, Some(sync_limit))
}

struct ClientConnection {
    state: SharedState,
    task: Task,
}

impl ClientConnection {
    fn stepped_read(&self) -> Option<&SteppedRead> {
        match &self.task {
            Task::Serving(driver) => driver.stepped_read(),
            _ => None,
        }
    }
}

pub(crate) struct ClientConnections {
    /// The connections by client ID. An entry is `None` if the connection is closed but the core
    /// has not released its ID.
    connections: Slab<Option<ClientConnection>>,
    by_conn: BTreeMap<ConnId, ClientId>,
    /// The connections whose tasks must be polled.
    ready: BTreeSet<ClientId>,
    /// The time of each session's last renewal since the core collected them.
    touches: BTreeMap<SessionId, MonotonicMs>,
    has_urgent_activity: bool,
    auth: AuthSettings,
    clickhouse: Option<ClickHouseExtensions>,
    limits: &'static FlowLimits,
    memory: SimMemory,
    intake: Arc<Intake>,
    turn_check: TurnCheck,
    pub(super) messages: VecDeque<Message>,
    process: ProcessId,
    clock: SimClock,
    /// The time until which the memory for clients is exhausted.
    pub(crate) no_memory_until: i64,
    /// The time until which the core takes no requests.
    pub(crate) full_queue_until: i64,
    /// The time until which a rate limit applies.
    pub(crate) rate_limit_until: i64,
}

impl ClientConnections {
    pub(crate) fn new(
        env: &SimEnv,
        process: ProcessId,
        settings: &CoreSettings,
        clock: SimClock,
    ) -> Self {
        let limits = if env.setup.low_limits {
            &LOW_FLOW_LIMITS
        } else {
            &FlowLimits::DEFAULT
        };
        Self {
            connections: Slab::default(),
            by_conn: BTreeMap::new(),
            ready: BTreeSet::new(),
            touches: BTreeMap::new(),
            has_urgent_activity: false,
            auth: settings.auth.clone(),
            clickhouse: settings.clickhouse.clone(),
            limits,
            memory: SimMemory::new(limits, env.setup.account_limits),
            intake: Intake::new(admission_limits(&env.setup)),
            turn_check: TurnCheck::new(admission_limits(&env.setup)),
            messages: VecDeque::new(),
            process,
            clock,
            no_memory_until: 0,
            full_queue_until: 0,
            rate_limit_until: 0,
        }
    }

    /// Drains the session renewals, which bypass the core's queue.
    pub(crate) fn drain_session_activity(&mut self) -> impl Iterator<Item = CoreInput> + use<> {
        self.has_urgent_activity = false;
        let touches = std::mem::take(&mut self.touches).into_iter();
        touches.map(|(session, at_ms)| CoreInput::Touched { session, at_ms })
    }

    /// Returns whether the session activity must be drained at once.
    pub(crate) fn has_urgent_activity(&self) -> bool {
        self.has_urgent_activity
    }

    pub(crate) fn owns_connection(&self, conn: ConnId) -> bool {
        self.by_conn.contains_key(&conn)
    }

    pub(crate) fn on_accept(&mut self, conn: ConnId, machine: usize) {
        let address = format!("10.0.0.{machine}");
        let limits = PacketLimits {
            packet: MAX_FRAME_BYTES,
            record: MAX_FRAME_BYTES,
        };
        let ids = [AuthSettings::address_id(&address)].into();
        let mut protocol = ConnectionState::new(limits, true, ids);
        protocol.set_flow_limits(self.limits);
        if let Some(extensions) = &self.clickhouse {
            protocol.enable_clickhouse_extensions(extensions.clone());
            protocol.mark_as_clickhouse();
        }
        let client = ClientId(
            u32::try_from(self.connections.vacant_key()).expect("the slot index fits in u32"),
        );
        self.connections.insert(Some(ClientConnection {
            state: SharedState::new(
                client,
                SimSocket::new(conn),
                protocol,
                self.memory.waker(client),
            ),
            task: Task::ReadingHandshake,
        }));
        self.by_conn.insert(conn, client);
    }

    fn open_connections(&self) -> impl Iterator<Item = &ClientConnection> {
        self.connections
            .iter()
            .filter_map(|(_, slot)| slot.as_ref())
    }

    /// Schedules a poll of a connection, and returns its state unless it is closed.
    fn notify(&mut self, client: ClientId) -> Option<&mut SharedState> {
        let connection = self
            .connections
            .get_mut(slot_for_client(client))?
            .as_mut()?;
        self.ready.insert(client);
        Some(&mut connection.state)
    }

    /// Like [`Self::notify`], with a wake-up from the core.
    fn wake(&mut self, client: ClientId) -> Option<&mut SharedState> {
        let state = self.notify(client)?;
        state.is_woken = true;
        Some(state)
    }

    /// Schedules a poll of a connection, because of its timer or its socket.
    pub(crate) fn on_ready(&mut self, conn: ConnId) {
        self.ready.extend(self.by_conn.get(&conn));
    }

    pub(crate) fn on_segment(&mut self, env: &mut SimEnv, conn: ConnId, segment: TcpSegment) {
        if let Some(state) = self.notify(self.by_conn[&conn]) {
            // The socket discards bytes that arrive after a reset.
            if let TcpSegment::Bytes(bytes) = &segment
                && state.socket.has_client()
            {
                if state.socket.track_packets(bytes) {
                    env.sessions.on_arrival(env.now, conn);
                } else if let Some(session) = state.session {
                    // A part of a packet may renew the session, but as in Apache ZooKeeper it need not.
                    env.sessions.on_request(env.now, session);
                }
                state.uncounted_since.get_or_insert(env.now);
            } else {
                env.sessions.on_closing(env.now, conn);
            }
            state.socket.on_segment(segment);
            state.socket.report_unread_bytes(env);
        }
    }

    /// Closes a connection whose connect request has not arrived.
    pub(crate) fn on_handshake_timeout(&mut self, env: &mut SimEnv, conn: ConnId) {
        if let Some(&client) = self.by_conn.get(&conn)
            && let Some(ClientConnection {
                task: Task::ReadingHandshake,
                ..
            }) = self.connections[slot_for_client(client)]
        {
            self.remove(env, client);
        }
    }

    /// Runs the tasks that may be able to make progress.
    pub(crate) fn poll_tasks(
        &mut self,
        env: &mut SimEnv,
        database: &mut Database,
        is_core_busy: bool,
        inputs: &mut Vec<CoreInput>,
    ) {
        self.memory.set_pressure(env.now < self.no_memory_until);
        self.poll_memory(env);
        loop {
            self.poll_ready_tasks(env, database, is_core_busy, inputs);
            self.poll_memory(env);
            if self.ready.is_empty() {
                return self.check_accounts(env);
            }
        }
    }

    fn poll_ready_tasks(
        &mut self,
        env: &mut SimEnv,
        database: &mut Database,
        is_core_busy: bool,
        inputs: &mut Vec<CoreInput>,
    ) {
        let mut ready = std::mem::take(&mut self.ready);
        let queued = self.open_connections().filter(|connection| {
            connection
                .stepped_read()
                .is_some_and(SteppedRead::awaits_core)
        });
        ready.extend(queued.map(|connection| connection.state.client));
        for client in ready {
            let Some(Some(ClientConnection { state, task })) =
                self.connections.get_mut(slot_for_client(client))
            else {
                continue;
            };
            let now_ms = self.clock.read_at(env.now).monotonic_ms;
            state.conditions = Conditions {
                now_ms,
                unacknowledged_bytes: env.net.bytes_to_client(state.socket.conn),
            };
            state
                .ledger
                .observe_send_queue(env.now, state.conditions.unacknowledged_bytes);
            let mut cx = TaskContext {
                has_rate_limit: env.now < self.rate_limit_until,
                env,
                process: self.process,
                clock: self.clock,
                database,
                inputs,
                auth: &self.auth,
                limits: self.limits,
                memory: &self.memory.accounts,
                intake: &self.intake,
                turn_check: &mut self.turn_check,
                messages: &mut self.messages,
                connection_count: self.by_conn.len(),
                full_queue_until: self.full_queue_until,
                is_core_busy,
            };
            let result = task.poll(&mut cx, state);
            if result.is_err() || state.is_closing {
                cx.turn_check.end_wait(client);
            }
            state.socket.report_unread_bytes(cx.env);
            if std::mem::take(&mut state.is_renewed)
                && let Some(session) = state.session
            {
                checks::check_renewal(&mut cx, state, session);
                self.touches.insert(session, now_ms);
                self.has_urgent_activity |=
                    state.lease().is_some_and(|lease| lease.is_urgent(now_ms));
            }
            if let Some(eviction) = state.unchecked_eviction.take() {
                self.on_eviction(env, client, eviction);
            }
            self.memory.observe(env, self.process);
            if result.is_err() {
                inputs.extend(self.remove(env, client));
            }
        }
    }

    /// Closes a connection's socket. Returns the core's input, if the core knows the connection.
    fn remove(&mut self, env: &mut SimEnv, client: ClientId) -> Option<CoreInput> {
        let ClientConnection { state, task } = self.connections[slot_for_client(client)].take()?;
        env.sessions.on_closing(env.now, state.socket.conn);
        env.close(state.socket.conn, 1);
        self.by_conn.remove(&state.socket.conn);
        if matches!(task, Task::ReadingHandshake) {
            self.release_client_id(client);
            return None;
        }
        if self.messages.iter().any(|(sender, _)| *sender == client) {
            self.messages.push_back((client, None));
            return None;
        }
        Some(CoreInput::Disconnected { client })
    }

    /// Returns whether a large read is in progress, during which the core gets no input.
    pub(crate) fn blocks_core(&self) -> bool {
        self.open_connections()
            .filter_map(ClientConnection::stepped_read)
            .any(SteppedRead::blocks_core)
    }

    /// Makes all connections retry their reads.
    pub(crate) fn wake_all(&mut self) {
        for client in Vec::from_iter(self.by_conn.values().copied()) {
            self.wake(client);
        }
    }

    pub(crate) fn output_room(&self) -> OutputRoom {
        self.memory.accounts.output_room()
    }

    pub(crate) fn intake(&self) -> Arc<Intake> {
        Arc::clone(&self.intake)
    }

    pub(crate) fn accounts(&self) -> Arc<ClientMemory> {
        Arc::clone(&self.memory.accounts)
    }

    pub(crate) fn send(&mut self, client: ClientId, frames: &[u8], response_count: usize) {
        self.queue_output(client, response_count, |outbox, memory| {
            outbox.write_responses(memory, |out, _| out.extend_from_slice(frames));
        });
    }

    pub(crate) fn send_events(
        &mut self,
        client: ClientId,
        frames: &[u8],
        cache: &mut EventCache<'_>,
    ) {
        self.queue_output(client, 0, |outbox, _| outbox.push_events(frames, cache));
    }

    pub(crate) fn send_shared(
        &mut self,
        env: &mut SimEnv,
        client: ClientId,
        frame: &[u8],
        splice: Splice,
    ) {
        let end = splice.copy.bytes().as_ptr_range().end;
        let mut parts = self
            .open_connections()
            .flat_map(|connection| connection.state.outbox.parts());
        let is_held = parts.any(|part| part.as_ptr_range().end == end);
        drop(parts);
        if is_held {
            env.count_path(self.process.node_index, CodePath::CoreSharedCopy);
        }
        self.queue_output(client, 1, |outbox, memory| {
            outbox.push_shared_response(memory, frame, splice);
        });
    }

    fn queue_output(
        &mut self,
        client: ClientId,
        response_count: usize,
        push: impl FnOnce(&mut Outbox, &Arc<ClientMemory>),
    ) {
        let memory = self.accounts();
        if let Some(state) = self.wake(client) {
            if !state.is_closing {
                push(&mut state.outbox, &memory);
            }
            state.in_core -= response_count;
        }
    }

    /// Returns the time at which the connect request was received, unless the connection is closed.
    pub(crate) fn on_session_established(
        &mut self,
        env: &mut SimEnv,
        client: ClientId,
        session: SessionId,
        timeout_ms: i32,
        frame: &[u8],
    ) -> Option<i64> {
        self.send(client, frame, 0);
        let server = self.process;
        let state = self.wake(client)?;
        env.sessions
            .on_established(env.now, server, state.socket.conn, session, timeout_ms);
        state.timeout_ms = timeout_ms;
        state.session = Some(session);
        state.uncounted_since = None;
        state.requested_at
    }

    pub(crate) fn on_confirmed(&mut self, client: ClientId, at_ms: MonotonicMs) {
        if let Some(state) = self.notify(client) {
            state.confirmed_ms = Some(at_ms);
        }
    }

    pub(crate) fn set_pause_reason(&mut self, client: ClientId, reason: Option<PauseReason>) {
        if let Some(state) = self.wake(client) {
            state.pause_reason = reason;
        }
    }

    pub(crate) fn close(&mut self, client: ClientId) {
        if let Some(state) = self.wake(client) {
            state.is_closing = true;
        }
    }

    pub(crate) fn mark_aborted(&mut self, client: ClientId) {
        if let Some(state) = self.notify(client) {
            state.is_aborted = true;
        }
    }

    pub(crate) fn release_client_id(&mut self, client: ClientId) {
        self.connections.try_remove(slot_for_client(client));
    }
}

fn slot_for_client(client: ClientId) -> usize {
    usize::try_from(client.0).expect("a client ID fits in usize")
}
