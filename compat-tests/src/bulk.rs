//! A client for tests with thousands of sessions or requests. Sending and receiving are separate
//! steps, so one thread can keep many clients busy.

use std::collections::VecDeque;
use std::io::{self, Write as _};
use std::net::{Shutdown, SocketAddr};
use std::thread;
use std::time::Duration;

use crate::wire::{
    Connection, JuteReader, ReceiveResult, Request, SET_WATCHES_XID, connect_request,
    encode_request, op, session_password,
};

/// The default response timeout, which allows for a server under a profiler on a busy machine.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(300);
const EVENT_XID: i32 = -1;
const PING_XID: i32 = -2;
/// The type of each result of a failed multi.
const ERROR_RESULT: i32 = -1;

/// One session and its current connection.
#[derive(Debug)]
pub struct BulkClient {
    connection: Connection,
    /// The session ID, or 0 before the first handshake.
    session: i64,
    next_xid: i32,
    /// The operation codes of the requests in flight, oldest first.
    in_flight: VecDeque<i32>,
    /// The number of events that arrived while replies were awaited.
    events: usize,
    /// How long to wait for each frame.
    pub response_timeout: Duration,
}

impl BulkClient {
    /// Opens a connection without sending a handshake.
    pub fn open(address: SocketAddr) -> io::Result<Self> {
        Ok(Self {
            connection: Connection::open(address)?,
            session: 0,
            next_xid: 1,
            in_flight: VecDeque::new(),
            events: 0,
            response_timeout: RESPONSE_TIMEOUT,
        })
    }

    /// Opens a new session. Like a client library, it waits for a response for two thirds of the
    /// session timeout.
    pub fn connect(address: SocketAddr, session_timeout: Duration) -> io::Result<Self> {
        let mut client = Self::open(address)?;
        client.response_timeout = session_timeout * 2 / 3;
        client.send_handshake(session_timeout)?;
        client.receive_handshake()?;
        Ok(client)
    }

    /// Opens another connection for the session, and returns the previous one.
    pub fn reopen(&mut self, address: SocketAddr) -> io::Result<Connection> {
        self.in_flight.clear();
        let connection = Connection::open(address)?;
        Ok(std::mem::replace(&mut self.connection, connection))
    }

    /// Asks to resume the session, or for a new one if there is none yet.
    pub fn send_handshake(&mut self, session_timeout: Duration) -> io::Result<()> {
        let timeout_ms = i32::try_from(session_timeout.as_millis()).expect("the value is in range");
        let password = session_password(self.session);
        let request = connect_request(self.session, &password, timeout_ms, 0);
        self.connection.try_send(&request)
    }

    /// Receives the response to the handshake. Fails if the session has expired.
    pub fn receive_handshake(&mut self) -> io::Result<()> {
        let frame = self.receive_frame()?;
        let mut record = JuteReader(&frame);
        let (_version, timeout_ms) = (record.read_int(), record.read_int());
        if timeout_ms <= 0 {
            return Err(io::Error::other("the session has expired"));
        }
        self.session = record.read_long();
        Ok(())
    }

    /// Sends requests in one write, without waiting for the replies.
    pub fn send(&mut self, requests: &[Request]) -> io::Result<()> {
        let bytes = self.encode(requests);
        self.connection.try_send(&bytes)
    }

    /// Receives the replies to all requests in flight, and returns the body of the last one.
    ///
    /// # Errors
    /// Returns [`io::ErrorKind::InvalidInput`] if the server has rejected a request.
    pub fn receive_replies(&mut self) -> io::Result<Vec<u8>> {
        let mut body = Vec::new();
        while let Some(&opcode) = self.in_flight.front() {
            let frame = self.receive_frame()?;
            let mut record = JuteReader(&frame);
            let (xid, _zxid, error) = (record.read_int(), record.read_long(), record.read_int());
            if xid == EVENT_XID {
                self.events += 1;
                continue;
            }
            self.in_flight.pop_front();
            body = record.0.to_vec();
            let is_multi = [op::MULTI, op::MULTI_READ].contains(&opcode);
            if error != 0 || is_multi && record.read_int() == ERROR_RESULT {
                let message = format!("opcode {opcode} was rejected (error code {error})");
                return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
            }
        }
        Ok(body)
    }

    /// Receives replies up to the first request that the server rejects. Fails if there is none.
    pub fn receive_rejection(&mut self) -> io::Result<()> {
        match self.receive_replies() {
            Ok(_) => Err(io::Error::other("no request was rejected")),
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Sends one request, and returns the body of its reply.
    pub fn call(&mut self, request: Request) -> io::Result<Vec<u8>> {
        self.send(&[request])?;
        self.receive_replies()
    }

    /// Sends any number of requests as fast as the server reads them, and receives the replies.
    pub fn pipeline(&mut self, requests: impl IntoIterator<Item = Request>) -> io::Result<()> {
        let bytes = self.encode(&Vec::from_iter(requests));
        let mut stream = self.connection.stream().try_clone()?;
        stream.set_write_timeout(Some(self.response_timeout))?;
        thread::scope(|scope| {
            let writer = scope.spawn(move || stream.write_all(&bytes));
            self.receive_replies()?;
            writer.join().expect("join the writer")
        })
    }

    /// Consumes `count` watch events. No request may be in flight.
    pub fn receive_events(&mut self, count: usize) -> io::Result<()> {
        while self.events < count {
            let frame = self.receive_frame()?;
            assert_eq!(JuteReader(&frame).read_int(), EVENT_XID, "not an event");
            self.events += 1;
        }
        self.events -= count;
        Ok(())
    }

    /// Ends the connection without closing the session. The socket stays open for
    /// [`Self::wait_for_close`].
    pub fn disconnect(&mut self) -> io::Result<()> {
        self.connection.stream().shutdown(Shutdown::Write)
    }

    /// Discards everything that arrives until the server closes the connection.
    pub fn wait_for_close(&mut self) -> io::Result<()> {
        loop {
            match self.receive_frame() {
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::ConnectionReset => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }

    fn encode(&mut self, requests: &[Request]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (opcode, body) in requests {
            let xid = match *opcode {
                op::PING => PING_XID,
                op::SET_WATCHES | op::SET_WATCHES2 => SET_WATCHES_XID,
                _ => self.next_xid,
            };
            self.next_xid += 1;
            self.in_flight.push_back(*opcode);
            bytes.extend_from_slice(&encode_request(xid, *opcode, body));
        }
        bytes
    }

    fn receive_frame(&mut self) -> io::Result<Vec<u8>> {
        match self.connection.receive_frame(self.response_timeout) {
            ReceiveResult::Frame(frame) => Ok(frame),
            ReceiveResult::Closed => Err(io::ErrorKind::ConnectionReset.into()),
            ReceiveResult::Timeout => Err(io::ErrorKind::TimedOut.into()),
        }
    }
}
