//! One client connection of the load generator.
//!
//! Invariant: an error response or a response out of order fails the benchmark, so that a server
//! cannot score by failing requests. The socket is blocking, and is read only when it is ready.

use std::collections::VecDeque;
use std::io::{self, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ox_jute::{Decoder, Jute, end_frame, start_frame};
use ox_proto::{
    ConnectRequest, ConnectResponse, ErrorCode, MultiHeader, OpCode, ReplyHeader, RequestHeader,
    SessionId, Xid, Zxid,
};
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};
use rustls::ClientConfig;

use crate::frames::FrameReader;
use crate::tls::TlsCodec;

/// How long a server may leave the load generator waiting.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);
/// The size from which discarding a frame's body in the kernel is worth another system call.
const LARGE_FRAME_BYTES: usize = 16 << 10;
/// The size of a read that is expected to return the start of a large frame.
const SHORT_READ_BYTES: usize = 1024;
const WATCH_EVENT_XID: Xid = Xid(-1);

/// The credentials that resume a session on a new connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Session {
    id: SessionId,
    password: [u8; 16],
}

impl Session {
    /// Requests a new session.
    pub(crate) const NEW: Self = Self {
        id: SessionId::NONE,
        password: [0; 16],
    };
}

/// What a connection received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Message {
    /// The server established the session.
    Connected,
    /// A successful response, and its latency.
    Response(Duration),
    WatchEvent,
    /// The server closed the connection after [`Connection::close_session`].
    Closed,
    /// The server dropped the connection of a pool that allows disconnects.
    Disconnected {
        unanswered: usize,
    },
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Connecting,
    Open,
    Closing,
}

/// The buffers that all connections of a thread read into.
pub(crate) struct ReadBuffers {
    received: Vec<u8>,
    plaintext: Vec<u8>,
}

impl ReadBuffers {
    pub(crate) fn new() -> Self {
        Self {
            received: vec![0; 256 << 10],
            plaintext: Vec::new(),
        }
    }
}

/// A session that sends no pings, and relies on a long session timeout instead.
pub(crate) struct Connection {
    pub(crate) stream: TcpStream,
    tls: Option<TlsCodec>,
    state: State,
    pub(crate) session: Session,
    /// Whether reads may fail with NoNode.
    pub(crate) allows_missing_znodes: bool,
    /// The zxid in the last response.
    pub(crate) last_zxid: Zxid,
    frames: FrameReader,
    /// Whether the last response was large, which predicts the size of the next one.
    expects_large_frame: bool,
    output: Vec<u8>,
    /// The header and start time of each request in flight, oldest first.
    in_flight: VecDeque<(RequestHeader, Instant)>,
    last_xid: i32,
}

impl Connection {
    /// Connects and sends the connect request.
    pub(crate) fn open(
        address: SocketAddr,
        tls: Option<&Arc<ClientConfig>>,
        session: Session,
    ) -> io::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_write_timeout(Some(RESPONSE_TIMEOUT))?;
        // Closing with a reset frees the local port immediately.
        rustix::net::sockopt::set_socket_linger(&stream, Some(Duration::ZERO))?;
        let mut output = Vec::new();
        start_frame(&mut output);
        ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: i32::MAX,
            session_id: session.id,
            password: Some(session.password.to_vec().into()),
            read_only: Some(false),
        }
        .encode(&mut output);
        end_frame(&mut output, 0);
        let mut connection = Self {
            stream,
            tls: tls.map(TlsCodec::client).transpose()?,
            state: State::Connecting,
            session,
            allows_missing_znodes: false,
            last_zxid: Zxid::ZERO,
            frames: FrameReader::new(),
            expects_large_frame: false,
            output,
            in_flight: VecDeque::new(),
            last_xid: 0,
        };
        connection.flush()?;
        Ok(connection)
    }

    /// Queues the request frame that `write` appends, and measures its latency from `started`.
    /// Returns `false` if `write` appends nothing.
    pub(crate) fn queue(&mut self, started: Instant, write: impl FnOnce(&mut Vec<u8>)) -> bool {
        let start = self.output.len();
        write(&mut self.output);
        let Some([_, _, _, _, xid @ .., a, b, c, d]) = self.output[start..].first_chunk_mut::<12>()
        else {
            return false;
        };
        self.last_xid += 1;
        *xid = self.last_xid.to_be_bytes();
        let header = RequestHeader {
            xid: Xid(self.last_xid),
            r#type: i32::from_be_bytes([*a, *b, *c, *d]),
        };
        self.in_flight.push_back((header, started));
        true
    }

    /// Queues a closeSession request, which results in [`Message::Closed`].
    pub(crate) fn close_session(&mut self) {
        self.state = State::Closing;
        self.queue(Instant::now(), |out| {
            write_request(OpCode::CloseSession, out, |_| {});
        });
    }

    pub(crate) fn requests_in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Sends the queued requests.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        if let Some(tls) = &mut self.tls {
            tls.encrypt(&mut self.output)?;
        }
        self.stream.write_all(&self.output)?;
        self.output.clear();
        Ok(())
    }

    /// Reads once, or to the end of a large frame if it has arrived. Passes each message to
    /// `on_message`, and sends the requests that it queues. Returns `false` if the connection is
    /// closed.
    pub(crate) fn on_readable(
        &mut self,
        buffers: &mut ReadBuffers,
        mut on_message: impl FnMut(&mut Self, Message, Instant),
    ) -> io::Result<bool> {
        loop {
            let mut input = match self.read(&mut buffers.received) {
                Err(Errno::AGAIN) => break,
                Ok(0) | Err(_) if self.state == State::Closing => {
                    on_message(self, Message::Closed, Instant::now());
                    return Ok(false);
                }
                Ok(0) => {
                    let reason = "the server closed the connection";
                    return Err(io::Error::new(io::ErrorKind::ConnectionAborted, reason));
                }
                count => &buffers.received[..count?],
            };
            if self.state == State::Closing {
                return Ok(true);
            }
            if let Some(tls) = &mut self.tls {
                buffers.plaintext.clear();
                tls.decrypt(input, &mut buffers.plaintext)?;
                input = &buffers.plaintext;
            }
            let now = Instant::now();
            while let Some(frame) = self.frames.next_frame(&mut input)? {
                let message = self.on_frame(frame.payload(), now)?;
                if let Message::Response(_) = message {
                    self.expects_large_frame = frame.length >= LARGE_FRAME_BYTES;
                }
                on_message(self, message, now);
            }
            if !self.can_discard_input() {
                break;
            }
        }
        self.flush()?;
        Ok(true)
    }

    fn can_discard_input(&self) -> bool {
        self.tls.is_none() && self.frames.ignored_bytes() >= LARGE_FRAME_BYTES
    }

    /// Reads without blocking. The body of a large frame is counted, but not copied to `buffer`.
    fn read(&self, buffer: &mut [u8]) -> Result<usize, Errno> {
        let (limit, flags) = if self.can_discard_input() {
            (self.frames.ignored_bytes(), RecvFlags::TRUNC)
        } else if self.tls.is_none() && self.expects_large_frame && self.frames.ignored_bytes() == 0
        {
            (SHORT_READ_BYTES, RecvFlags::empty())
        } else {
            (buffer.len(), RecvFlags::empty())
        };
        let limit = limit.min(buffer.len());
        let flags = flags | RecvFlags::DONTWAIT;
        recv(&self.stream, &mut buffer[..limit], flags).map(|(_, count)| count)
    }

    fn on_frame(&mut self, frame: &[u8], now: Instant) -> io::Result<Message> {
        let mut input = Decoder::new(frame);
        if self.state == State::Connecting {
            let response = ConnectResponse::decode(&mut input).map_err(io::Error::other)?;
            if response.timeout_ms <= 0 {
                return Err(io::Error::other("the server rejected the session"));
            }
            self.state = State::Open;
            self.session = Session {
                id: response.session_id,
                password: response.password,
            };
            return Ok(Message::Connected);
        }
        let reply = ReplyHeader::decode(&mut input).map_err(io::Error::other)?;
        if reply.xid == WATCH_EVENT_XID {
            return Ok(Message::WatchEvent);
        }
        let oldest = self.in_flight.pop_front();
        let (request, started) = oldest
            .filter(|(request, _)| request.xid == reply.xid)
            .ok_or_else(|| io::Error::other(format!("unexpected xid {}", reply.xid.0)))?;
        let op = request.r#type;
        let is_allowed = self.allows_missing_znodes
            && op == OpCode::GetData.code()
            && reply.err == ErrorCode::NoNode.code();
        if reply.err != 0 && !is_allowed {
            return Err(io::Error::other(format!(
                "a request with opcode {op} failed with error code {}",
                reply.err
            )));
        }
        // A multi reports failure in its results, each of which then has the type -1.
        if op == OpCode::Multi.code()
            && MultiHeader::decode(&mut input).is_ok_and(|first| first.r#type == -1)
        {
            return Err(io::Error::other("a multi request failed"));
        }
        self.last_zxid = reply.zxid;
        Ok(Message::Response(now.saturating_duration_since(started)))
    }
}

/// Appends a request frame. [`Connection::queue`] assigns its xid.
pub(crate) fn write_request(op: OpCode, out: &mut Vec<u8>, encode_body: impl FnOnce(&mut Vec<u8>)) {
    let start = start_frame(out);
    let header = RequestHeader {
        xid: Xid(0),
        r#type: op.code(),
    };
    header.encode(out);
    encode_body(out);
    end_frame(out, start);
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    /// Returns whether a connection accepts the reply to its first request.
    fn accepts(op: OpCode, xid: i32, err: i32, body: &[u8], allows_missing_znodes: bool) -> bool {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let mut connection = Connection::open(address, None, Session::NEW).unwrap();
        connection.state = State::Open;
        connection.allows_missing_znodes = allows_missing_znodes;
        assert!(connection.queue(Instant::now(), |out| write_request(op, out, |_| {})));
        let (xid, zxid, mut frame) = (Xid(xid), Zxid::ZERO, Vec::new());
        ReplyHeader { xid, zxid, err }.encode(&mut frame);
        frame.extend_from_slice(body);
        connection.on_frame(&frame, Instant::now()).is_ok()
    }

    #[test]
    fn failed_or_reordered_responses_are_errors() {
        assert!(accepts(OpCode::GetData, 1, 0, &[], false));
        assert!(!accepts(OpCode::GetData, 2, 0, &[], false));
        assert!(!accepts(OpCode::GetData, 1, -101, &[], false));
        assert!(accepts(OpCode::GetData, 1, -101, &[], true));
        assert!(!accepts(OpCode::Delete, 1, -101, &[], true));
        assert!(accepts(OpCode::Multi, 1, 0, &[0; 9], false));
        let failed = [0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0];
        assert!(!accepts(OpCode::Multi, 1, 0, &failed, false));
    }
}
