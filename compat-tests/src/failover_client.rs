//! A client with failover. When its connection breaks, it resumes the session on the next server
//! and restores its data watches, as client libraries do.
//!
//! Invariant: everything that it sends and receives is recorded.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ox_check::{ConnectionId, OpId};

use crate::ensemble::ENSEMBLE_TIMEOUT;
use crate::history::HistoryRecorder;
use crate::wire::{
    Client, JuteWriter, Reply, SESSION_EXPIRED, SESSION_MOVED, SET_WATCHES_XID, WatchEvent,
    connect_request, op, session_password, set_watches_request_body,
};

/// The handshake timeout, after which the client tries the next server. A starting server may
/// accept a connection and never respond.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(1);

/// A client that resumes its session on another server when its connection fails.
#[derive(Debug)]
pub struct FailoverClient {
    servers: Vec<SocketAddr>,
    /// The index of the server that the client is, or was last, connected to.
    at: usize,
    client: Option<Client>,
    recording: RecordingState,
    /// The xid of the session's next request, on any connection.
    next_xid: i32,
    /// The session ID, or 0 before a session is established.
    pub session: i64,
    /// The negotiated session timeout, in milliseconds.
    pub timeout_ms: i32,
    /// The highest zxid seen in any response.
    pub last_zxid: i64,
    /// When the last response arrived.
    last_response: Instant,
    watched: BTreeSet<String>,
}

/// The result of a request.
#[derive(Clone, Debug)]
pub enum CallResult {
    /// The server responded, possibly with an error.
    Reply(Reply),
    /// The connection closed before a response arrived, so the request may or may not have been
    /// applied. Holds the number of unconsumed watch events on that connection.
    Unknown(usize),
    /// The session has expired. Holds the time since the last response from any server.
    Expired(Duration),
}

impl FailoverClient {
    /// Opens a new session on the server at index `first_server_index`, or on the next server that is serving.
    #[track_caller]
    pub fn open(
        servers: &[SocketAddr],
        first_server_index: usize,
        timeout_ms: i32,
        recorder: &Arc<HistoryRecorder>,
    ) -> Self {
        let mut failover_client = Self {
            servers: servers.to_vec(),
            at: first_server_index,
            client: None,
            recording: RecordingState::new(recorder),
            next_xid: 1,
            session: 0,
            timeout_ms,
            last_zxid: 0,
            last_response: Instant::now(),
            watched: BTreeSet::new(),
        };
        assert!(
            failover_client.connect().is_ok(),
            "a new session cannot have expired"
        );
        failover_client
    }

    /// Returns the index of the current server.
    pub fn server_index(&self) -> usize {
        self.at
    }

    /// Sends a request and waits for its result. Connects first if necessary.
    #[track_caller]
    pub fn call(&mut self, opcode: i32, body: &JuteWriter) -> CallResult {
        self.call_pipelined(&[(opcode, body.clone())]).remove(0)
    }

    /// Sends all requests before it reads a response. The results end with the first one that is not
    /// a [`CallResult::Reply`].
    #[track_caller]
    pub fn call_pipelined(&mut self, requests: &[(i32, JuteWriter)]) -> Vec<CallResult> {
        if let Err(silence) = self.connect() {
            return vec![CallResult::Expired(silence)];
        }
        let client = self.client.as_mut().expect("just connected");
        let mut sent = Vec::new();
        for (opcode, body) in requests {
            let operation = self
                .recording
                .record_request(client.next_xid(), *opcode, body);
            sent.push((operation, *opcode, client.send(*opcode, body)));
        }
        self.next_xid = client.next_xid();
        let mut results = Vec::new();
        for (operation, opcode, xid) in sent {
            results.push(self.receive_result(operation, opcode, xid));
            if !matches!(results.last(), Some(CallResult::Reply(_))) {
                break;
            }
        }
        results
    }

    fn receive_result(&mut self, operation: OpId, opcode: i32, xid: i32) -> CallResult {
        let reply = self.receive_reply(xid);
        if let Ok(reply) = &reply {
            self.recording
                .recorder
                .on_response(operation, opcode, reply);
        }
        match reply {
            Err(_) => self.on_connection_lost(),
            Ok(reply) if reply.error == SESSION_MOVED => self.on_connection_lost(),
            Ok(reply) if reply.error == SESSION_EXPIRED => {
                CallResult::Expired(self.last_response.elapsed())
            }
            Ok(reply) => {
                self.last_zxid = self.last_zxid.max(reply.zxid);
                CallResult::Reply(reply)
            }
        }
    }

    /// Sends a request like `call`, but retries until a response arrives. Use it only for
    /// idempotent requests.
    #[track_caller]
    pub fn call_with_retry(&mut self, opcode: i32, body: &JuteWriter) -> Reply {
        loop {
            match self.call(opcode, body) {
                CallResult::Reply(reply) => return reply,
                CallResult::Unknown(_) => {}
                CallResult::Expired(silence) => panic!("the session has expired after {silence:?}"),
            }
        }
    }

    /// Removes and returns the watch events received so far. All of them arrived before the last
    /// response.
    pub fn take_events(&mut self) -> Vec<WatchEvent> {
        self.recording.events = 0;
        let events = self.client.as_mut().map(|client| client.events.drain(..));
        events.into_iter().flatten().collect()
    }

    /// Registers a data watch to restore after reconnecting.
    pub fn register_watch(&mut self, path: &str) {
        self.watched.insert(path.to_owned());
    }

    /// Records that the data watch on `path` has fired.
    pub fn on_watch_fired(&mut self, path: &str) {
        self.watched.remove(path);
    }

    /// Closes the connection, and resumes the session on the next server.
    pub fn move_to_next_server(&mut self) {
        self.move_to_server((self.at + 1) % self.servers.len());
    }

    /// Closes the connection, so that the session resumes on the server at `index`.
    pub fn move_to_server(&mut self, index: usize) {
        self.client = None;
        self.recording.record_disconnect();
        self.at = index;
    }

    /// Closes the session.
    #[track_caller]
    pub fn close(mut self) {
        // If the first attempt was performed, the second one finds the session expired, which is
        // fine.
        while matches!(
            self.call(op::CLOSE_SESSION, &JuteWriter::new()),
            CallResult::Unknown(_)
        ) {}
    }

    /// Connects to a server unless already connected.
    ///
    /// # Errors
    /// If the session has expired, returns the time since the last response.
    #[track_caller]
    fn connect(&mut self) -> Result<(), Duration> {
        let deadline = Instant::now() + ENSEMBLE_TIMEOUT;
        let mut tried = 0;
        while self.client.is_none() {
            assert!(
                Instant::now() < deadline,
                "none of {:?} accepted session {:#x} (zxid {:#x}) within {ENSEMBLE_TIMEOUT:?}",
                self.servers,
                self.session,
                self.last_zxid
            );
            match self.open_connection() {
                Ok(client) if client.timeout_ms <= 0 || client.session == 0 => {
                    return Err(self.last_response.elapsed());
                }
                Ok(client) => self.resume_session(client),
                Err(_) => {
                    self.move_to_next_server();
                    tried += 1;
                    if tried % self.servers.len() == 0 {
                        std::thread::sleep(ox_launch::POLL_INTERVAL);
                    }
                }
            }
        }
        Ok(())
    }

    fn on_connection_lost(&mut self) -> CallResult {
        let events = self.take_events().len();
        self.move_to_next_server();
        CallResult::Unknown(events)
    }

    fn open_connection(&self) -> io::Result<Client> {
        let secret = if self.session == 0 {
            [0; 16]
        } else {
            session_password(self.session)
        };
        let request = connect_request(self.session, &secret, self.timeout_ms, self.last_zxid);
        Client::connect_with_request(self.servers[self.at], &request, HANDSHAKE_TIMEOUT)
    }

    fn resume_session(&mut self, mut client: Client) {
        self.last_response = Instant::now();
        self.session = client.session;
        self.timeout_ms = client.timeout_ms;
        client.continue_xids_from(self.next_xid);
        self.recording
            .record_connect(client.session, self.servers[self.at], client.timeout_ms);
        if !self.watched.is_empty() {
            let paths: Vec<&str> = self.watched.iter().map(String::as_str).collect();
            let body = set_watches_request_body(self.last_zxid, &paths);
            let operation = self
                .recording
                .record_request(SET_WATCHES_XID, op::SET_WATCHES, &body);
            self.recording.set_watches = Some(operation);
            client.set_data_watches(&body);
        }
        self.client = Some(client);
    }

    /// Waits for the reply with this xid, skipping any earlier replies to setWatches.
    fn receive_reply(&mut self, xid: i32) -> io::Result<Reply> {
        let time_limit = Duration::from_millis(u64::from(self.timeout_ms.unsigned_abs()) / 3);
        let client = self.client.as_mut().expect("the caller has connected");
        loop {
            let reply = client.receive_reply_with_timeout(time_limit);
            self.recording.record_new_events(&client.events);
            let reply = reply?;
            self.last_response = Instant::now();
            if reply.xid == xid {
                return Ok(reply);
            }
            assert_eq!(reply.xid, SET_WATCHES_XID, "unexpected xid");
            let operation = self.recording.set_watches.take().expect("sent once");
            self.recording
                .recorder
                .on_response(operation, op::SET_WATCHES, &reply);
        }
    }
}

impl Drop for RecordingState {
    fn drop(&mut self) {
        self.record_disconnect();
    }
}

/// The state needed to record the client's current connection in the operation history.
#[derive(Debug)]
struct RecordingState {
    recorder: Arc<HistoryRecorder>,
    /// The ID of the current or most recent connection.
    connection: Option<ConnectionId>,
    /// The outstanding setWatches request.
    set_watches: Option<OpId>,
    /// The number of watch events in the client's queue that have already been recorded in the
    /// operation history.
    events: usize,
}

impl RecordingState {
    fn new(recorder: &Arc<HistoryRecorder>) -> Self {
        Self {
            recorder: Arc::clone(recorder),
            connection: None,
            set_watches: None,
            events: 0,
        }
    }

    fn record_connect(&mut self, session: i64, server: SocketAddr, timeout_ms: i32) {
        let connection = self.recorder.record_connect(session, server, timeout_ms);
        self.connection = Some(connection);
    }

    fn record_disconnect(&mut self) {
        self.set_watches = None;
        self.events = 0;
        if let Some(connection) = self.connection.take() {
            self.recorder.record_disconnect(connection);
        }
    }

    fn record_request(&self, xid: i32, opcode: i32, body: &JuteWriter) -> OpId {
        let connection = self.connection.expect("there is a connection");
        self.recorder.record_request(connection, xid, opcode, body)
    }

    fn record_new_events(&mut self, pending_events: &std::collections::VecDeque<WatchEvent>) {
        let connection = self.connection.expect("there is a connection");
        for event in pending_events.iter().skip(self.events) {
            self.recorder.record_event(connection, event);
        }
        self.events = pending_events.len();
    }
}
