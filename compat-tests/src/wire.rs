//! A minimal client: it sends and reads bytes without any code of the crates under test.
//!
//! Field orders are those of `zookeeper.jute`; integers are big-endian, lengths come first.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::{Duration, Instant};

pub use ox_check::Stat;

/// The response timeout.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// Operation codes.
pub mod op {
    #![expect(missing_docs, reason = "the names are ZooKeeper's")]
    pub const CREATE: i32 = 1;
    pub const DELETE: i32 = 2;
    pub const EXISTS: i32 = 3;
    pub const GET_DATA: i32 = 4;
    pub const SET_DATA: i32 = 5;
    pub const GET_ACL: i32 = 6;
    pub const SET_ACL: i32 = 7;
    pub const GET_CHILDREN: i32 = 8;
    pub const SYNC: i32 = 9;
    pub const PING: i32 = 11;
    pub const GET_CHILDREN2: i32 = 12;
    pub const CHECK: i32 = 13;
    pub const MULTI: i32 = 14;
    pub const CREATE2: i32 = 15;
    pub const RECONFIG: i32 = 16;
    pub const CHECK_WATCHES: i32 = 17;
    pub const REMOVE_WATCHES: i32 = 18;
    pub const CREATE_CONTAINER: i32 = 19;
    pub const DELETE_CONTAINER: i32 = 20;
    pub const CREATE_TTL: i32 = 21;
    pub const MULTI_READ: i32 = 22;
    pub const AUTH: i32 = 100;
    pub const SET_WATCHES: i32 = 101;
    pub const SASL: i32 = 102;
    pub const GET_EPHEMERALS: i32 = 103;
    pub const GET_ALL_CHILDREN_NUMBER: i32 = 104;
    pub const SET_WATCHES2: i32 = 105;
    pub const ADD_WATCH: i32 = 106;
    pub const WHO_AM_I: i32 = 107;
    pub const CREATE_SESSION: i32 = -10;
    pub const CLOSE_SESSION: i32 = -11;
}

/// A builder that encodes fields in the Jute wire format.
#[derive(Clone, Debug, Default)]
pub struct JuteWriter(pub Vec<u8>);

impl JuteWriter {
    /// Creates an empty writer.
    pub fn new() -> Self {
        Self::default()
    }

    #[must_use]
    pub fn write_int(mut self, value: i32) -> Self {
        self.0.extend(value.to_be_bytes());
        self
    }

    #[must_use]
    pub fn write_long(mut self, value: i64) -> Self {
        self.0.extend(value.to_be_bytes());
        self
    }

    #[must_use]
    pub fn write_bool(mut self, value: bool) -> Self {
        self.0.push(u8::from(value));
        self
    }

    /// Appends a length-prefixed buffer. `None` is encoded as null.
    #[must_use]
    pub fn write_buffer(self, value: Option<&[u8]>) -> Self {
        let Some(bytes) = value else {
            return self.write_int(-1);
        };
        let mut fields = self.write_int(i32::try_from(bytes.len()).expect("the value is in range"));
        fields.0.extend(bytes);
        fields
    }

    #[must_use]
    pub fn write_string(self, value: &str) -> Self {
        self.write_buffer(Some(value.as_bytes()))
    }

    /// Appends a vector of strings.
    #[must_use]
    pub fn write_strings(self, values: &[&str]) -> Self {
        let count = i32::try_from(values.len()).expect("the value is in range");
        values.iter().fold(self.write_int(count), |fields, value| {
            fields.write_string(value)
        })
    }

    /// Appends an ACL, given as (perms, scheme, id) entries.
    #[must_use]
    pub fn write_acl(self, entries: &[AclEntry<'_>]) -> Self {
        let count = i32::try_from(entries.len()).expect("the value is in range");
        entries
            .iter()
            .fold(self.write_int(count), |fields, (perms, scheme, id)| {
                fields
                    .write_int(*perms)
                    .write_string(scheme)
                    .write_string(id)
            })
    }

    /// Appends raw bytes.
    #[must_use]
    pub fn write_raw(mut self, bytes: &[u8]) -> Self {
        self.0.extend(bytes);
        self
    }

    /// Appends the header of an operation in a multi request.
    #[must_use]
    pub fn write_multi_header(self, opcode: i32) -> Self {
        self.write_int(opcode).write_bool(false).write_int(-1)
    }

    /// Appends the header that ends a multi request.
    #[must_use]
    pub fn write_multi_end(self) -> Self {
        self.write_int(-1).write_bool(true).write_int(-1)
    }

    /// Returns the encoded bytes with a length prefix.
    pub fn into_frame(self) -> Vec<u8> {
        Self::new().write_buffer(Some(&self.0)).0
    }
}

/// Encodes a request header and body as a length-prefixed frame.
pub fn encode_request(xid: i32, opcode: i32, body: &JuteWriter) -> Vec<u8> {
    JuteWriter::new()
        .write_int(xid)
        .write_int(opcode)
        .write_raw(&body.0)
        .into_frame()
}

/// Returns a framed ConnectRequest.
pub fn connect_request(session: i64, password: &[u8], timeout_ms: i32, last_zxid: i64) -> Vec<u8> {
    JuteWriter::new()
        .write_int(0)
        .write_long(last_zxid)
        .write_int(timeout_ms)
        .write_long(session)
        .write_buffer(Some(password))
        .write_bool(false)
        .into_frame()
}

/// An ACL entry: (perms, scheme, id).
pub type AclEntry<'a> = (i32, &'a str, &'a str);

/// The ACL that grants all permissions to `world:anyone`.
pub const OPEN_ACL: &[AclEntry<'_>] = &[(31, "world", "anyone")];

/// The digest identity of `ann:secret`.
pub const ANN_DIGEST: &str = "ann:7RJfAeIvrl4zdj6sS2fXrQHDvHM=";

/// A reader that decodes fields in the Jute wire format. Its methods panic if the input is
/// truncated.
#[derive(Clone, Debug)]
pub struct JuteReader<'a>(pub &'a [u8]);

impl<'a> JuteReader<'a> {
    /// Takes the next `count` bytes.
    #[track_caller]
    pub fn read_bytes(&mut self, count: usize) -> &'a [u8] {
        assert!(
            count <= self.0.len(),
            "truncated record: need {count} bytes, have {}",
            hex::encode(self.0)
        );
        let (head, tail) = self.0.split_at(count);
        self.0 = tail;
        head
    }

    #[track_caller]
    pub fn read_int(&mut self) -> i32 {
        i32::from_be_bytes(self.read_bytes(4).try_into().expect("four bytes"))
    }

    #[track_caller]
    pub fn read_bool(&mut self) -> bool {
        self.read_bytes(1) != [0]
    }

    #[track_caller]
    pub fn read_long(&mut self) -> i64 {
        i64::from_be_bytes(self.read_bytes(8).try_into().expect("eight bytes"))
    }

    /// Reads a length-prefixed buffer. Returns `None` for a null buffer.
    #[track_caller]
    pub fn read_buffer(&mut self) -> Option<&'a [u8]> {
        let length = self.read_int();
        (length != -1)
            .then(|| self.read_bytes(usize::try_from(length).expect("the value is in range")))
    }

    /// Reads a string. A null string is returned as an empty one.
    #[track_caller]
    pub fn read_string(&mut self) -> String {
        String::from_utf8_lossy(self.read_buffer().unwrap_or_default()).into_owned()
    }

    /// Reads a vector of strings.
    #[track_caller]
    pub fn read_strings(&mut self) -> Vec<String> {
        let count = self.read_int();
        (0..count).map(|_| self.read_string()).collect()
    }

    #[track_caller]
    pub fn read_stat(&mut self) -> Stat {
        Stat {
            czxid: self.read_long(),
            mzxid: self.read_long(),
            ctime: self.read_long(),
            mtime: self.read_long(),
            version: self.read_int(),
            cversion: self.read_int(),
            aversion: self.read_int(),
            ephemeral_owner: self.read_long(),
            data_length: self.read_int(),
            num_children: self.read_int(),
            pzxid: self.read_long(),
        }
    }

    /// Reads an ACL as a list of (perms, scheme, id) entries.
    #[track_caller]
    pub fn read_acl(&mut self) -> Vec<(i32, String, String)> {
        let count = self.read_int();
        (0..count)
            .map(|_| (self.read_int(), self.read_string(), self.read_string()))
            .collect()
    }
}

/// Computes the password of a session. It is derived from the session ID, so every server in an
/// ensemble can verify it.
pub fn session_password(session: i64) -> [u8; 16] {
    const JAVA_RANDOM_MULTIPLIER: u64 = 0x5_DEEC_E66D;
    const JAVA_RANDOM_MASK: u64 = (1 << 48) - 1;
    let seed = u64::from_be_bytes(session.to_be_bytes()) ^ 0xB341_5C00;
    let mut state = (seed ^ JAVA_RANDOM_MULTIPLIER) & JAVA_RANDOM_MASK;
    let mut bytes = [0; 16];
    for word in bytes.chunks_exact_mut(4) {
        state = state.wrapping_mul(JAVA_RANDOM_MULTIPLIER).wrapping_add(0xB) & JAVA_RANDOM_MASK;
        word.copy_from_slice(&(state >> 16).to_le_bytes()[..4]);
    }
    bytes
}

/// The result of reading from a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReceiveResult {
    /// A frame, without its length prefix.
    Frame(Vec<u8>),
    /// The server has closed the connection.
    Closed,
    /// The read timed out.
    Timeout,
}

/// A TCP connection that receives length-prefixed frames.
#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
    received: Vec<u8>,
    closed: bool,
}

impl Connection {
    /// Opens a connection to the address.
    pub fn open(address: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(address)?;
        // If the server has closed the connection, the next read shows it.
        let _ = stream.set_nodelay(true);
        stream.set_write_timeout(Some(WAIT_TIMEOUT))?;
        Ok(Self::from_stream(stream))
    }

    /// Wraps a socket that is already connected.
    pub fn from_stream(stream: TcpStream) -> Self {
        Self {
            stream,
            received: Vec::new(),
            closed: false,
        }
    }

    /// Sends bytes, ignoring write errors on a closed connection.
    pub fn send(&mut self, bytes: &[u8]) {
        // The server may close the connection during the write; the next read shows that.
        let _ = self.stream.write_all(bytes);
    }

    pub fn try_send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)
    }

    /// Receives the next frame, waiting up to `time_limit`.
    pub fn receive_frame(&mut self, time_limit: Duration) -> ReceiveResult {
        let deadline = Instant::now() + time_limit;
        loop {
            if let Some(frame) = self.take_buffered_frame() {
                return ReceiveResult::Frame(frame);
            }
            if self.closed {
                return ReceiveResult::Closed;
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return ReceiveResult::Timeout;
            }
            self.stream
                .set_read_timeout(Some(left))
                .expect("set the socket timeout");
            let mut chunk = [0; 64 * 1024];
            match self.stream.read(&mut chunk) {
                Ok(0) => self.closed = true,
                Ok(count) => self.received.extend(&chunk[..count]),
                Err(error) if is_timeout(&error) => return ReceiveResult::Timeout,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => self.closed = true,
            }
        }
    }

    /// Returns the underlying socket.
    pub fn stream(&self) -> &TcpStream {
        &self.stream
    }

    /// Removes a complete frame from the buffer and returns it. If the length prefix is invalid,
    /// returns all buffered bytes as one frame and marks the connection as closed.
    fn take_buffered_frame(&mut self) -> Option<Vec<u8>> {
        let prefix: [u8; 4] = self.received.get(..4)?.try_into().expect("four bytes");
        let Ok(length) = usize::try_from(i32::from_be_bytes(prefix)) else {
            self.closed = true;
            return Some(std::mem::take(&mut self.received));
        };
        let frame = self.received.get(4..4 + length)?.to_vec();
        self.received.drain(..4 + length);
        Some(frame)
    }
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut
    )
}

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
    connection: Connection,
    /// Session ID.
    pub session: i64,
    /// The negotiated session timeout in milliseconds, or 0 if the server refused the session.
    pub timeout_ms: i32,
    /// Events received while waiting for replies.
    pub events: VecDeque<WatchEvent>,
    next_xid: i32,
}

impl Client {
    /// Opens a new session; panics if the server refuses.
    #[track_caller]
    pub fn connect(address: SocketAddr) -> Self {
        let client = Self::handshake(address, 0, &[0; 16], 30_000).expect("a handshake");
        assert_ne!(client.timeout_ms, 0, "the server refused a new session");
        client
    }

    /// Resumes a session, using the password derived from its ID. The returned client's
    /// `timeout_ms` is 0 if the server refuses the session.
    pub fn resume_session(address: SocketAddr, session: i64, timeout_ms: i32) -> io::Result<Self> {
        Self::handshake(address, session, &session_password(session), timeout_ms)
    }

    /// Sends a ConnectRequest with the given fields.
    pub fn handshake(
        address: SocketAddr,
        session: i64,
        password: &[u8],
        timeout_ms: i32,
    ) -> io::Result<Self> {
        let request = connect_request(session, password, timeout_ms, 0);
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
        let request = connect_request(0, &[0; 16], 30_000, 0);
        Self::start_session(connection, &request, WAIT_TIMEOUT)
    }

    fn start_session(
        mut connection: Connection,
        request: &[u8],
        time_limit: Duration,
    ) -> io::Result<Self> {
        connection.send(request);
        let ReceiveResult::Frame(frame) = connection.receive_frame(time_limit) else {
            return Err(io::Error::other("no ConnectResponse"));
        };
        let mut record = JuteReader(&frame);
        record.read_int();
        let timeout_ms = record.read_int();
        let session = record.read_long();
        Ok(Self {
            connection,
            session,
            timeout_ms,
            events: VecDeque::new(),
            next_xid: 1,
        })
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
        self.connection.send(&encode_request(xid, opcode, body));
        xid
    }

    /// Returns the next reply, queuing any events before it. Fails if the connection closes or
    /// times out.
    pub fn receive_reply(&mut self) -> io::Result<Reply> {
        self.receive_reply_with_timeout(WAIT_TIMEOUT)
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

    /// Returns the next event. Panics on timeout, or if a reply arrives first.
    #[track_caller]
    pub fn receive_event(&mut self) -> WatchEvent {
        loop {
            if let Some(event) = self.events.pop_front() {
                return event;
            }
            match self.receive_reply_or_event(WAIT_TIMEOUT) {
                Ok(None) => {}
                Ok(Some(reply)) => panic!("expected an event, got {reply:?}"),
                Err(error) => panic!("no event: {error}"),
            }
        }
    }

    /// Receives one frame. Returns it if it is a reply, or queues it if it is a watch event.
    fn receive_reply_or_event(&mut self, time_limit: Duration) -> io::Result<Option<Reply>> {
        let frame = match self.connection.receive_frame(time_limit) {
            ReceiveResult::Frame(frame) => frame,
            ReceiveResult::Closed => return Err(io::ErrorKind::ConnectionReset.into()),
            ReceiveResult::Timeout => return Err(io::ErrorKind::TimedOut.into()),
        };
        let mut record = JuteReader(&frame);
        let (xid, zxid, error) = (record.read_int(), record.read_long(), record.read_int());
        if xid != -1 {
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
                let expected = if opcode == op::PING { -2 } else { xid };
                assert_eq!(reply.xid, expected, "replies out of order");
                reply
            }
            Err(error) => panic!("no reply to opcode {opcode}: {error}"),
        }
    }

    /// Sends a request with a special xid, such as -4 for auth, and waits for its reply.
    #[track_caller]
    pub fn call_with_xid(&mut self, xid: i32, opcode: i32, body: &JuteWriter) -> Reply {
        self.connection.send(&encode_request(xid, opcode, body));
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

    /// Returns the data and stat of a znode, or `None` if it does not exist.
    #[track_caller]
    pub fn get(&mut self, path: &str) -> Option<(Option<Vec<u8>>, Stat)> {
        let reply = self.call(
            op::GET_DATA,
            &JuteWriter::new().write_string(path).write_bool(false),
        );
        if reply.error == -101 {
            return None;
        }
        assert_eq!(reply.error, 0, "getData {path}");
        let mut record = JuteReader(&reply.body);
        Some((record.read_buffer().map(<[u8]>::to_vec), record.read_stat()))
    }

    /// Returns the sorted children of a znode.
    #[track_caller]
    pub fn get_children(&mut self, path: &str) -> Vec<String> {
        let reply = self.call_expecting_success(
            op::GET_CHILDREN,
            &JuteWriter::new().write_string(path).write_bool(false),
        );
        let mut names = JuteReader(&reply.body).read_strings();
        names.sort();
        names
    }

    /// Sends a setWatches request for data watches, as a client does after reconnecting. A watch
    /// fires immediately, before the response, if its znode has changed since the request's
    /// relative zxid.
    pub fn set_data_watches(&mut self, body: &JuteWriter) {
        self.connection
            .send(&encode_request(SET_WATCHES_XID, op::SET_WATCHES, body));
    }

    /// Sends a ping and does not wait for its response, which has the xid -2.
    pub fn send_ping(&mut self) {
        self.connection
            .send(&encode_request(-2, op::PING, &JuteWriter::new()));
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

/// The xid of setWatches requests.
pub const SET_WATCHES_XID: i32 = -8;

/// Returns the body of a setWatches request that restores data watches on `paths`. `relative_zxid`
/// is the last zxid that the client has seen.
pub fn set_watches_request_body(relative_zxid: i64, paths: &[&str]) -> JuteWriter {
    let none: &[&str] = &[];
    JuteWriter::new()
        .write_long(relative_zxid)
        .write_strings(paths)
        .write_strings(none)
        .write_strings(none)
}

/// Returns the body of a create request with an open ACL.
pub fn create_request_body(path: &str, data: &[u8], flags: i32) -> JuteWriter {
    JuteWriter::new()
        .write_string(path)
        .write_buffer(Some(data))
        .write_acl(OPEN_ACL)
        .write_int(flags)
}

/// Returns the body of a setData request.
pub fn set_data_body(path: &str, data: &[u8], version: i32) -> JuteWriter {
    let body = JuteWriter::new().write_string(path);
    body.write_buffer(Some(data)).write_int(version)
}

/// Returns the body of a setACL request.
pub fn set_acl_body(path: &str, acl: &[AclEntry<'_>], version: i32) -> JuteWriter {
    let body = JuteWriter::new().write_string(path);
    body.write_acl(acl).write_int(version)
}

/// Opens a TCP connection to `destination` from the loopback address `source`.
pub fn connect_from(source: Ipv4Addr, destination: SocketAddr) -> io::Result<TcpStream> {
    use rustix::net::{AddressFamily, SocketType, bind, connect, socket};
    let socket = socket(AddressFamily::INET, SocketType::STREAM, None)?;
    bind(&socket, &SocketAddr::from((source, 0)))?;
    connect(&socket, &destination)?;
    Ok(TcpStream::from(socket))
}
