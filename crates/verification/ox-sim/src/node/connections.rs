//! A server's client connections. The protocol logic is [`ConnectionState`], as in oxkeeper-server; this
//! module connects it to the simulated sockets and to the core.

use std::collections::{BTreeMap, BTreeSet};

use ox_proto::SessionId;
use ox_proto::time::MonotonicMs;
use ox_replica::{
    AuthDecision, AuthSettings, ClickHouseExtensions, ConnectionState, CoreInput, CoreSettings,
    Database, DatabaseAccess, PacketLimits, ProtocolError, ReadContext, ReadStopReason,
    SessionLease,
};
use ox_session::ClientId;
use slab::Slab;

use crate::clock::SimClock;
use crate::env::SimEnv;
use crate::net::ConnId;

/// Maximum frame length in bytes.
pub(crate) const MAX_FRAME_BYTES: usize = 0xfffff;

struct ClientConnection {
    conn: ConnId,
    protocol: ConnectionState,
    has_connect_request: bool,
    session: Option<SessionId>,
    in_core: usize,
    /// Received bytes that have not been parsed yet.
    arrived: Vec<u8>,
    out: Vec<u8>,
    is_closing: bool,
    /// Whether withheld output is dropped when the connection closes.
    is_aborted: bool,
    awaits_predecessor: bool,
    /// When the server last processed a request from the client, and the longest interval between
    /// two requests, in virtual microseconds.
    last_active: i64,
    longest_silence: i64,
    timeout_ms: i32,
    /// The latest activity that a quorum has confirmed, if the session needs a lease.
    confirmed_ms: Option<MonotonicMs>,
    /// The time of the last request on the server's monotonic clock, in milliseconds.
    active_ms: MonotonicMs,
}

impl ClientConnection {
    fn lease(&self) -> Option<SessionLease> {
        Some(SessionLease {
            confirmed_ms: self.confirmed_ms?,
            timeout_ms: self.timeout_ms,
        })
    }
}

pub(crate) struct ClientConnections {
    /// The connections by client ID. An entry is `None` if the connection is closed but the core
    /// has not released its ID.
    connections: Slab<Option<ClientConnection>>,
    by_conn: BTreeMap<ConnId, ClientId>,
    woken: BTreeSet<ClientId>,
    /// The time of each session's last read since the core collected them.
    touches: BTreeMap<SessionId, MonotonicMs>,
    has_urgent_activity: bool,
    auth: AuthSettings,
    clickhouse: Option<ClickHouseExtensions>,
    clock: SimClock,
}

impl ClientConnections {
    pub(crate) fn new(settings: &CoreSettings, clock: SimClock) -> Self {
        Self {
            connections: Slab::default(),
            by_conn: BTreeMap::new(),
            woken: BTreeSet::new(),
            touches: BTreeMap::new(),
            has_urgent_activity: false,
            auth: settings.auth.clone(),
            clickhouse: settings.clickhouse.clone(),
            clock,
        }
    }

    /// Drains the pending activity notifications of sessions that have sent only reads. This
    /// activity is tracked separately because reads bypass the core.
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
        if let Some(extensions) = &self.clickhouse {
            protocol.enable_clickhouse_extensions(extensions.clone());
            protocol.mark_as_clickhouse();
        }
        let connection = ClientConnection {
            conn,
            protocol,
            has_connect_request: false,
            session: None,
            in_core: 0,
            arrived: Vec::new(),
            out: Vec::new(),
            is_closing: false,
            is_aborted: false,
            awaits_predecessor: false,
            last_active: 0,
            longest_silence: 0,
            timeout_ms: 0,
            confirmed_ms: None,
            active_ms: MonotonicMs::START,
        };
        let client = client_for_slot(self.connections.insert(Some(connection)));
        self.by_conn.insert(conn, client);
    }

    fn get(&mut self, client: ClientId) -> Option<&mut ClientConnection> {
        let connection = self.connections.get_mut(slot_for_client(client));
        connection.and_then(Option::as_mut)
    }

    /// Returns whether a connection has no session yet.
    pub(crate) fn is_sessionless(&mut self, conn: ConnId) -> bool {
        let client = self.by_conn.get(&conn).copied();
        let connection = client.and_then(|client| self.get(client));
        connection.is_some_and(|connection| !connection.has_connect_request)
    }

    /// Handles bytes received on a client connection.
    pub(crate) fn on_receive(
        &mut self,
        env: &mut SimEnv,
        conn: ConnId,
        bytes: &[u8],
        database: &mut Database,
        inputs: &mut Vec<CoreInput>,
    ) {
        let Some(&client) = self.by_conn.get(&conn) else {
            return;
        };
        if let Some(connection) = self.get(client) {
            connection.arrived.extend_from_slice(bytes);
            self.process_input_and_send_responses(env, client, database, inputs);
        }
    }

    /// Processes a connection's pending input and sends its responses.
    fn process_input_and_send_responses(
        &mut self,
        env: &mut SimEnv,
        client: ClientId,
        database: &mut Database,
        inputs: &mut Vec<CoreInput>,
    ) {
        let now_ms = self.clock.read_at(env.now).monotonic_ms;
        let connection = self.connections.get_mut(slot_for_client(client));
        let Some(connection) = connection.and_then(Option::as_mut) else {
            return;
        };
        let went_well = match connection.session {
            None => {
                if !connection.has_connect_request {
                    connection.last_active = env.now;
                }
                connection.handle_connect_request(client, inputs)
            }
            Some(_) if connection.awaits_predecessor => Ok(()),
            Some(session) => {
                let reader = ReadContext {
                    client,
                    session,
                    auth: &self.auth,
                    max_response_size: usize::MAX,
                };
                let result = connection.process_input(env.now, reader, database, inputs);
                result.map(|is_alive| {
                    if is_alive {
                        let silence =
                            env.now - std::mem::replace(&mut connection.last_active, env.now);
                        connection.longest_silence = connection.longest_silence.max(silence);
                        self.touches.insert(session, now_ms);
                        self.has_urgent_activity |= connection
                            .lease()
                            .is_some_and(|lease| lease.is_urgent(now_ms));
                        connection.active_ms = now_ms;
                    }
                })
            }
        };
        let (conn, is_closing) = (connection.conn, connection.is_closing);
        let is_withheld = connection
            .lease()
            .is_some_and(|lease| lease.withholds_output(connection.active_ms, || now_ms));
        let is_final = is_closing && !connection.is_aborted;
        if !connection.out.is_empty() && went_well.is_ok() && (is_final || !is_withheld) {
            env.send(conn, 1, std::mem::take(&mut connection.out));
        }
        if is_closing || went_well.is_err() {
            self.on_connection_closed(env, conn, inputs);
        }
    }

    /// Cleans up after a client connection has been closed.
    pub(crate) fn on_connection_closed(
        &mut self,
        env: &mut SimEnv,
        conn: ConnId,
        inputs: &mut Vec<CoreInput>,
    ) {
        env.close(conn, 1);
        let Some(client) = self.by_conn.remove(&conn) else {
            return;
        };
        let connection = self.connections.get_mut(slot_for_client(client));
        let connection = connection.and_then(Option::take);
        if connection.is_some_and(|connection| connection.has_connect_request) {
            inputs.push(CoreInput::Disconnected { client });
        } else {
            self.connections.remove(slot_for_client(client));
        }
    }

    /// Resumes the connections that have received output from the core.
    pub(crate) fn process_woken_connections(
        &mut self,
        env: &mut SimEnv,
        database: &mut Database,
        inputs: &mut Vec<CoreInput>,
    ) {
        for client in std::mem::take(&mut self.woken) {
            self.process_input_and_send_responses(env, client, database, inputs);
        }
    }

    /// Makes all connections retry their reads.
    pub(crate) fn wake_all(&mut self) {
        self.woken.extend(self.by_conn.values());
    }

    /// Returns whether `session` has an open connection whose client was never silent for half of
    /// its timeout.
    pub(crate) fn has_active_client(&self, session: SessionId, now: i64) -> bool {
        let mut open = self.connections.iter().filter_map(|(_, it)| it.as_ref());
        open.any(|it| {
            let silence = it.longest_silence.max(now - it.last_active);
            it.session == Some(session) && silence < i64::from(it.timeout_ms) * 1000 / 2
        })
    }

    pub(crate) fn send(&mut self, client: ClientId, frames: &[u8], response_count: usize) {
        if let Some(connection) = self.get(client) {
            if !connection.is_closing {
                connection.out.extend_from_slice(frames);
            }
            connection.in_core -= response_count;
            self.woken.insert(client);
        }
    }

    /// Returns the time at which the connect request was received, unless the connection is closed.
    pub(crate) fn on_session_established(
        &mut self,
        client: ClientId,
        session: SessionId,
        timeout_ms: i32,
        frame: &[u8],
    ) -> Option<i64> {
        let connection = self.get(client)?;
        connection.timeout_ms = timeout_ms;
        connection.out.extend_from_slice(frame);
        connection.session = Some(session);
        let requested_at = connection.last_active;
        self.woken.insert(client);
        Some(requested_at)
    }

    pub(crate) fn on_confirmed(&mut self, client: ClientId, at_ms: MonotonicMs) {
        if let Some(connection) = self.get(client) {
            connection.confirmed_ms = Some(at_ms);
            if !connection.out.is_empty() {
                self.woken.insert(client);
            }
        }
    }

    pub(crate) fn set_awaits_predecessor(&mut self, client: ClientId, awaits_predecessor: bool) {
        if let Some(connection) = self.get(client) {
            connection.awaits_predecessor = awaits_predecessor;
            self.woken.insert(client);
        }
    }

    pub(crate) fn close(&mut self, client: ClientId) {
        if let Some(connection) = self.get(client) {
            connection.is_closing = true;
            self.woken.insert(client);
        }
    }

    pub(crate) fn mark_aborted(&mut self, client: ClientId) {
        if let Some(connection) = self.get(client) {
            connection.is_aborted = true;
        }
    }

    pub(crate) fn release_client_id(&mut self, client: ClientId) {
        if self.connections.contains(slot_for_client(client)) {
            self.connections.remove(slot_for_client(client));
        }
    }
}

impl ClientConnection {
    /// Handles the connect request once it has been fully received.
    fn handle_connect_request(
        &mut self,
        client: ClientId,
        inputs: &mut Vec<CoreInput>,
    ) -> Result<(), ProtocolError> {
        if !self.has_connect_request {
            self.protocol
                .buffer_bytes_before_session(&std::mem::take(&mut self.arrived));
            if let Some(request) = self.protocol.connect_request()? {
                self.has_connect_request = true;
                inputs.push(CoreInput::Connect {
                    client,
                    ids: self.protocol.identities().clone(),
                    request,
                });
            }
        }
        Ok(())
    }

    /// Parses received bytes, serves reads and forwards other requests until the connection must
    /// wait for the core or the client. Returns whether any request was received.
    fn process_input(
        &mut self,
        receive_time: i64,
        reader: ReadContext<'_>,
        database: &mut Database,
        inputs: &mut Vec<CoreInput>,
    ) -> Result<bool, ProtocolError> {
        let mut has_worked = self.serve_requests(reader, database, inputs);
        if !self.is_closing && self.protocol.wants_input(self.in_core, 0) {
            let arrived = std::mem::take(&mut self.arrived);
            let identify = &mut |_, _, _: &_| Ok(AuthDecision::Unchanged);
            self.protocol
                .decode_received_bytes(&arrived, receive_time, reader.auth, identify)?;
            has_worked |= self.serve_requests(reader, database, inputs);
        }
        Ok(has_worked)
    }

    fn serve_requests(
        &mut self,
        reader: ReadContext<'_>,
        database: &mut Database,
        inputs: &mut Vec<CoreInput>,
    ) -> bool {
        let mut has_worked = false;
        while !self.is_closing
            && let Some(reads) = self.protocol.next_read_batch(self.in_core)
        {
            let access = if reads.change_watches {
                DatabaseAccess::Exclusive(database)
            } else {
                DatabaseAccess::Shared(database)
            };
            let mut out = Vec::new();
            let all = &mut |_: &_, _: &_| true;
            let pause = self
                .protocol
                .serve_reads(reads, access, reader, &mut out, all);
            if pause == ReadStopReason::Blocked {
                break;
            }
            has_worked = true;
            self.out.append(&mut out);
            self.is_closing = pause == ReadStopReason::Close;
        }
        let requests = self.protocol.take_requests_for_core(self.in_core, true);
        if !requests.is_empty() {
            has_worked = true;
            self.in_core += requests.len();
            let client = reader.client;
            inputs.push(CoreInput::Requests { client, requests });
        }
        has_worked
    }
}

fn slot_for_client(client: ClientId) -> usize {
    usize::try_from(client.0).expect("a client ID fits in usize")
}

fn client_for_slot(slot: usize) -> ClientId {
    ClientId(u32::try_from(slot).expect("the slot index fits in u32"))
}
