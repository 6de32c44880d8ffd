//! The client's methods for tests with thousands of sessions or requests. Sending and receiving are
//! separate steps, so one thread can keep many clients busy. Failures are errors, not panics.

use std::io::{self, Write as _};
use std::net::{Shutdown, SocketAddr};
use std::thread;
use std::time::Duration;

use super::{
    Client, Connection, JuteReader, PING_XID, Request, SET_WATCHES_XID, connect_request, op,
    session_password,
};

/// The response timeout of [`Client::open`], which allows for a profiled server on a busy machine.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(300);
/// The type of each result of a failed multi.
const ERROR_RESULT: i32 = -1;

impl Client {
    /// Opens a connection without sending a handshake.
    pub fn open(address: SocketAddr) -> io::Result<Self> {
        Ok(Self::new(Connection::open(address)?, RESPONSE_TIMEOUT))
    }

    /// Opens a new session. Like a client library, it waits for each response for two thirds of the
    /// session timeout.
    pub fn try_connect(address: SocketAddr, session_timeout: Duration) -> io::Result<Self> {
        let mut client = Self::new(Connection::open(address)?, session_timeout * 2 / 3);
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
        self.on_connect_response(&frame);
        if self.timeout_ms <= 0 {
            return Err(io::Error::other("the session has expired"));
        }
        Ok(())
    }

    /// Sends requests in one write, without waiting for the replies.
    pub fn send_all(&mut self, requests: &[Request]) -> io::Result<()> {
        let bytes = self.encode_all(requests);
        self.connection.try_send(&bytes)
    }

    /// Receives the replies to all requests in flight, and returns the body of the last one.
    ///
    /// # Errors
    /// Returns [`io::ErrorKind::InvalidInput`] if the server has rejected a request.
    pub fn receive_replies(&mut self) -> io::Result<Vec<u8>> {
        let mut body = Vec::new();
        while let Some(&(_, opcode)) = self.in_flight.front() {
            let reply = self.receive_reply()?;
            let is_multi = [op::MULTI, op::MULTI_READ].contains(&opcode);
            if reply.error != 0 || is_multi && JuteReader(&reply.body).read_int() == ERROR_RESULT {
                let message = format!("opcode {opcode} was rejected (error code {})", reply.error);
                return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
            }
            body = reply.body;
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

    /// Sends one request that must succeed, and returns the body of its reply.
    pub fn try_call(&mut self, request: Request) -> io::Result<Vec<u8>> {
        self.send_all(&[request])?;
        self.receive_replies()
    }

    /// Sends any number of requests as fast as the server reads them, and receives the replies.
    pub fn pipeline(&mut self, requests: impl IntoIterator<Item = Request>) -> io::Result<()> {
        let bytes = self.encode_all(&Vec::from_iter(requests));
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
        while self.events.len() < count {
            let reply = self.receive_reply_or_event(self.response_timeout)?;
            assert!(reply.is_none(), "not an event: {reply:?}");
        }
        self.events.drain(..count);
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

    fn encode_all(&mut self, requests: &[Request]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (opcode, body) in requests {
            let xid = match *opcode {
                op::PING => PING_XID,
                op::SET_WATCHES | op::SET_WATCHES2 => SET_WATCHES_XID,
                _ => self.next_xid,
            };
            self.next_xid += 1;
            bytes.extend_from_slice(&self.encode(xid, *opcode, body));
        }
        bytes
    }

    fn receive_frame(&mut self) -> io::Result<Vec<u8>> {
        let received = self.connection.receive_frame(self.response_timeout);
        received.into_result()
    }
}
