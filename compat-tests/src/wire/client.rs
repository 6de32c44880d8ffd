//! A session on one connection.

use std::collections::VecDeque;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use crate::wire::{
    AUTH_XID, AclEntry, EVENT_XID, NO_NODE, PERSISTENT, PING_XID, auth_body, create_body_with_acl,
    new_session_request, path_body, read_body, set_acl_body, set_data_body, version_body,
};

use super::{
    Connection, JuteReader, JuteWriter, ReceiveResult, SET_WATCHES_XID, Stat, WAIT_TIMEOUT,
    connect_from, connect_request, create_request_body, encode_request, op, session_password,
};

/// A server's reply to a request, as opposed to a connect response or a watch event.
#[derive(Clone, Debug)]
pub struct Reply {
    /// The xid in the reply header.
    pub xid: i32,
    /// The zxid in the reply header.
    pub zxid: i64,
    /// The error code in the reply header.
    pub error: i32,
    /// The bytes after the header.
    pub body: Vec<u8>,
}

/// A watch event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchEvent {
    /// The zxid in the header.
    pub zxid: i64,
    /// The event type: 1 for created, 2 for deleted, 3 for data changed, and 4 for children
    /// changed.
    pub kind: i32,
    /// The path of the affected znode.
    pub path: String,
}

/// A minimal ZooKeeper client that holds one session on one connection.
#[derive(Debug)]
pub struct Client {
    pub(super) connection: Connection,
    /// The session ID, or 0 before the first handshake.
    pub session: i64,
    /// The negotiated session timeout in milliseconds, or 0 if the server refused the session.
    pub timeout_ms: i32,
    /// Events received while waiting for replies.
    pub events: VecDeque<WatchEvent>,
    /// How long to wait for each frame.
    pub(super) response_timeout: Duration,
    pub(super) next_xid: i32,
    /// The xid of each awaited reply and the operation code of its request, oldest first.
    pub(super) in_flight: VecDeque<(i32, i32)>,
}

impl Client {
    /// Opens a new session; panics if the server refuses.
    #[track_caller]
    pub fn connect(address: SocketAddr) -> Self {
        let client = Self::open_session(address, 30_000).expect("a handshake");
        assert_ne!(client.timeout_ms, 0, "the server refused a new session");
        client
    }

    /// Asks for a new session. The client's `timeout_ms` is 0 if the server refuses it.
    pub fn open_session(address: SocketAddr, timeout_ms: i32) -> io::Result<Self> {
        let request = new_session_request(timeout_ms);
        Self::connect_with_request(address, &request, WAIT_TIMEOUT)
    }

    /// Resumes a session, using the password derived from its ID. The returned client's
    /// `timeout_ms` is 0 if the server refuses the session.
    pub fn resume_session(address: SocketAddr, session: i64, timeout_ms: i32) -> io::Result<Self> {
        let request = connect_request(session, &session_password(session), timeout_ms, 0);
        Self::connect_with_request(address, &request, WAIT_TIMEOUT)
    }

    /// Connects and sends a framed ConnectRequest. Fails if the response times out.
    pub fn connect_with_request(
        address: SocketAddr,
        request: &[u8],
        time_limit: Duration,
    ) -> io::Result<Self> {
        Self::start_session(Connection::open(address)?, request, time_limit)
    }

    /// Opens a session from another loopback address.
    pub fn connect_from(source: Ipv4Addr, address: SocketAddr) -> io::Result<Self> {
        let connection = Connection::from_stream(connect_from(source, address)?);
        let request = new_session_request(30_000);
        Self::start_session(connection, &request, WAIT_TIMEOUT)
    }

    fn start_session(
        connection: Connection,
        request: &[u8],
        time_limit: Duration,
    ) -> io::Result<Self> {
        let mut client = Self::new(connection, WAIT_TIMEOUT);
        client.connection.send(request);
        let ReceiveResult::Frame(frame) = client.connection.receive_frame(time_limit) else {
            return Err(io::Error::other("no ConnectResponse"));
        };
        client.on_connect_response(&frame);
        Ok(client)
    }

    pub(super) fn new(connection: Connection, response_timeout: Duration) -> Self {
        Self {
            connection,
            session: 0,
            timeout_ms: 0,
            events: VecDeque::new(),
            response_timeout,
            next_xid: 1,
            in_flight: VecDeque::new(),
        }
    }

    pub(super) fn on_connect_response(&mut self, frame: &[u8]) {
        let mut record = JuteReader(frame);
        let _protocol_version = record.read_int();
        self.timeout_ms = record.read_int();
        self.session = record.read_long();
    }

    /// Returns the xid of the next request.
    pub fn next_xid(&self) -> i32 {
        self.next_xid
    }

    /// Sets the next xid so that it continues the sequence of the session's previous connection, as
    /// client libraries do. This matters because a server uses the xid to match commits to
    /// requests, including delayed requests from the previous connection.
    pub fn continue_xids_from(&mut self, xid: i32) {
        self.next_xid = xid;
    }

    /// Sends a request and returns its xid.
    pub fn send(&mut self, opcode: i32, body: &JuteWriter) -> i32 {
        let xid = self.next_xid;
        self.next_xid += 1;
        self.send_with_xid(xid, opcode, body);
        xid
    }

    fn send_with_xid(&mut self, xid: i32, opcode: i32, body: &JuteWriter) {
        let frame = self.encode(xid, opcode, body);
        self.connection.send(&frame);
    }

    /// Returns the frame of a request, which from then on counts as in flight.
    pub(super) fn encode(&mut self, xid: i32, opcode: i32, body: &JuteWriter) -> Vec<u8> {
        let expected = if opcode == op::PING { PING_XID } else { xid };
        self.in_flight.push_back((expected, opcode));
        encode_request(xid, opcode, body)
    }

    /// Returns the number of unanswered requests, without any sent as bytes on [`Self::connection`].
    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Returns the next reply, queuing any events before it. Fails if the connection closes or
    /// times out.
    pub fn receive_reply(&mut self) -> io::Result<Reply> {
        self.receive_reply_with_timeout(self.response_timeout)
    }

    /// Returns the next reply, queuing any watch events before it. Waits up to `time_limit` for
    /// each frame.
    pub fn receive_reply_with_timeout(&mut self, time_limit: Duration) -> io::Result<Reply> {
        loop {
            if let Some(reply) = self.receive_reply_or_event(time_limit)? {
                return Ok(reply);
            }
        }
    }

    /// Receives the reply to the oldest request in flight, and returns it with that request's
    /// operation code.
    ///
    /// # Panics
    /// Panics if another reply arrives first.
    #[track_caller]
    pub fn receive_in_order(&mut self, time_limit: Duration) -> io::Result<(i32, Reply)> {
        let oldest = self.in_flight.front().copied();
        let reply = self.receive_reply_with_timeout(time_limit)?;
        let (xid, opcode) = oldest.expect("a request is in flight");
        assert_eq!(reply.xid, xid, "replies are missing or out of order");
        Ok((opcode, reply))
    }

    /// Receives `count` replies, and asserts that they indicate success.
    #[track_caller]
    pub fn expect_replies(&mut self, count: usize) {
        for index in 0..count {
            let reply = self.receive_reply().expect("receive a reply");
            assert_eq!(reply.error, 0, "reply {index} of {count}");
        }
    }

    /// Returns the next event. Panics on timeout, or if a reply arrives first.
    #[track_caller]
    pub fn receive_event(&mut self) -> WatchEvent {
        loop {
            if let Some(event) = self.events.pop_front() {
                return event;
            }
            match self.receive_reply_or_event(self.response_timeout) {
                Ok(None) => {}
                Ok(Some(reply)) => panic!("expected an event, got {reply:?}"),
                Err(error) => panic!("no event: {error}"),
            }
        }
    }

    /// Receives one frame. Returns it if it is a reply, or queues it if it is a watch event.
    pub(super) fn receive_reply_or_event(
        &mut self,
        time_limit: Duration,
    ) -> io::Result<Option<Reply>> {
        let frame = self.connection.receive_frame(time_limit).into_result()?;
        let mut record = JuteReader(&frame);
        let (xid, zxid, error) = (record.read_int(), record.read_long(), record.read_int());
        if xid != EVENT_XID {
            self.in_flight.pop_front();
            return Ok(Some(Reply {
                xid,
                zxid,
                error,
                body: record.0.to_vec(),
            }));
        }
        let (kind, _state) = (record.read_int(), record.read_int());
        self.events.push_back(WatchEvent {
            zxid,
            kind,
            path: record.read_string(),
        });
        Ok(None)
    }

    /// Sends a request and waits for its reply. Panics if no reply arrives.
    #[track_caller]
    pub fn call(&mut self, opcode: i32, body: &JuteWriter) -> Reply {
        let xid = self.send(opcode, body);
        match self.receive_reply() {
            Ok(reply) => {
                let expected = if opcode == op::PING { PING_XID } else { xid };
                assert_eq!(reply.xid, expected, "replies out of order");
                reply
            }
            Err(error) => panic!("no reply to opcode {opcode}: {error}"),
        }
    }

    /// Sends a request with a special xid, such as [`AUTH_XID`], and waits for its reply.
    #[track_caller]
    pub fn call_with_xid(&mut self, xid: i32, opcode: i32, body: &JuteWriter) -> Reply {
        self.send_with_xid(xid, opcode, body);
        let reply = self.receive_reply();
        let reply = reply.unwrap_or_else(|error| panic!("no reply to opcode {opcode}: {error}"));
        assert_eq!(reply.xid, xid, "replies out of order");
        reply
    }

    /// Sends a request like `call`, and asserts that the reply indicates success.
    #[track_caller]
    pub fn call_expecting_success(&mut self, opcode: i32, body: &JuteWriter) -> Reply {
        let reply = self.call(opcode, body);
        assert_eq!(reply.error, 0, "opcode {opcode}");
        reply
    }

    /// Creates a znode and returns its path.
    #[track_caller]
    pub fn create(&mut self, path: &str, data: &[u8], flags: i32) -> String {
        let reply =
            self.call_expecting_success(op::CREATE, &create_request_body(path, data, flags));
        JuteReader(&reply.body).read_string()
    }

    /// Creates a persistent znode with this ACL.
    #[track_caller]
    pub fn create_with_acl(&mut self, path: &str, data: &[u8], acl: &[AclEntry<'_>]) -> Reply {
        let body = create_body_with_acl(path, Some(data), acl, PERSISTENT);
        self.call_expecting_success(op::CREATE, &body)
    }

    /// Sets the data of any version of a znode.
    #[track_caller]
    pub fn set_data(&mut self, path: &str, data: &[u8]) -> Reply {
        self.call_expecting_success(op::SET_DATA, &set_data_body(path, data, -1))
    }

    /// Sets the ACL of any version of a znode.
    #[track_caller]
    pub fn set_acl(&mut self, path: &str, acl: &[AclEntry<'_>]) -> Reply {
        self.call_expecting_success(op::SET_ACL, &set_acl_body(path, acl, -1))
    }

    /// Deletes any version of a znode.
    #[track_caller]
    pub fn delete(&mut self, path: &str) -> Reply {
        self.call_expecting_success(op::DELETE, &version_body(path, -1))
    }

    /// Waits until the server has caught up with the leader.
    #[track_caller]
    pub fn sync(&mut self, path: &str) -> Reply {
        self.call_expecting_success(op::SYNC, &path_body(path))
    }

    /// Sets a one-shot watch with an exists, getData or getChildren request on an existing znode.
    #[track_caller]
    pub fn watch(&mut self, opcode: i32, path: &str) -> Reply {
        self.call_expecting_success(opcode, &read_body(path, true))
    }

    /// Adds a digest identity. `credentials` has the form `user:password`.
    #[track_caller]
    pub fn authenticate(&mut self, credentials: &str) {
        let reply = self.call_with_xid(AUTH_XID, op::AUTH, &auth_body("digest", credentials));
        assert_eq!(reply.error, 0, "authentication as {credentials}");
    }

    /// Returns the data and stat of a znode, or `None` if it does not exist.
    #[track_caller]
    pub fn get(&mut self, path: &str) -> Option<(Option<Vec<u8>>, Stat)> {
        let reply = self.call(op::GET_DATA, &read_body(path, false));
        if reply.error == NO_NODE {
            return None;
        }
        assert_eq!(reply.error, 0, "getData {path}");
        let mut record = JuteReader(&reply.body);
        Some((record.read_buffer().map(<[u8]>::to_vec), record.read_stat()))
    }

    /// Returns the sorted children of a znode.
    #[track_caller]
    pub fn get_children(&mut self, path: &str) -> Vec<String> {
        let reply = self.call_expecting_success(op::GET_CHILDREN, &read_body(path, false));
        let mut names = JuteReader(&reply.body).read_strings();
        names.sort();
        names
    }

    /// Sends a setWatches request for data watches, as a client does after reconnecting. A watch
    /// fires immediately, before the response, if its znode has changed since the request's
    /// relative zxid.
    pub fn set_data_watches(&mut self, body: &JuteWriter) {
        self.send_with_xid(SET_WATCHES_XID, op::SET_WATCHES, body);
    }

    /// Sends a ping and does not wait for its response.
    pub fn send_ping(&mut self) {
        self.send_with_xid(PING_XID, op::PING, &JuteWriter::new());
    }

    /// Closes the session.
    pub fn close(mut self) {
        self.send(op::CLOSE_SESSION, &JuteWriter::new());
        // Errors are ignored, because the server may already be down.
        let _ = self.receive_reply();
    }

    /// Returns the underlying connection.
    pub fn connection(&mut self) -> &mut Connection {
        &mut self.connection
    }
}
