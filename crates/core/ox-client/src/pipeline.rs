//! A pipelined connection for load generators.
//!
//! There are no per-request allocations: frames are written to one buffer and read from another,
//! and the clock is read once per batch.

use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};

use bytes::{Buf, BytesMut};
use ox_jute::{Decoder, FrameSplitter, Jute};
use ox_proto::{ReplyHeader, Xid};
use tokio::io::Interest;
use tokio::net::TcpStream;

use crate::connection::MAX_RESPONSE_SIZE;
use crate::{ConnectOptions, Error, Servers, handshake};

/// Read buffer capacity reserved before each socket read.
const READ_BUFFER_SIZE: usize = 64 << 10;

/// A connection that keeps many requests in flight. It assumes constant load and sends no pings.
#[derive(Debug)]
pub struct Pipeline {
    stream: TcpStream,
    input: BytesMut,
    output: BytesMut,
    /// The send times of the in-flight requests, oldest first.
    sent: VecDeque<Instant>,
    last_xid: i32,
    oldest_xid: i32,
}

impl Pipeline {
    /// Connects and opens a session.
    pub async fn connect(servers: &Servers, options: &ConnectOptions) -> Result<Self, Error> {
        let (_, (stream, _, input)) =
            handshake::connect(servers, options, &handshake::TcpConnector).await?;
        Ok(Self {
            stream,
            input,
            output: BytesMut::new(),
            sent: VecDeque::new(),
            last_xid: 0,
            oldest_xid: 1,
        })
    }

    /// Keeps `outstanding` requests in flight until all requests have completed.
    ///
    /// `write_next_request` appends a complete frame with the given xid, or returns `false` if there are no more
    /// requests. `on_response` receives the error code (0 for success) and latency of each response.
    pub async fn run(
        &mut self,
        outstanding: usize,
        mut write_next_request: impl FnMut(Xid, &mut BytesMut) -> bool,
        mut on_response: impl FnMut(i32, Duration),
    ) -> Result<(), Error> {
        let mut more = true;
        loop {
            let mut now = None;
            while more && self.sent.len() < outstanding {
                more = write_next_request(Xid(self.last_xid + 1), &mut self.output);
                if more {
                    self.last_xid += 1;
                    self.sent.push_back(*now.get_or_insert_with(Instant::now));
                }
            }
            if self.sent.is_empty() {
                return Ok(());
            }
            self.write_and_read()
                .await
                .map_err(|_| Error::ConnectionLoss)?;
            self.process_responses(&mut on_response)?;
        }
    }

    /// Writes as much output as the socket accepts, and returns once some input has been read.
    async fn write_and_read(&mut self) -> io::Result<()> {
        loop {
            if !self.output.is_empty() {
                match self.stream.try_write(&self.output) {
                    Ok(written) => self.output.advance(written),
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    Err(error) => return Err(error),
                }
            }
            let interest = if self.output.is_empty() {
                Interest::READABLE
            } else {
                Interest::READABLE | Interest::WRITABLE
            };
            if self.stream.ready(interest).await?.is_readable() {
                self.input.reserve(READ_BUFFER_SIZE);
                match self.stream.try_read_buf(&mut self.input) {
                    Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                    Ok(_) => return Ok(()),
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    Err(error) => return Err(error),
                }
            }
        }
    }

    fn process_responses(
        &mut self,
        on_response: &mut impl FnMut(i32, Duration),
    ) -> Result<(), Error> {
        let now = Instant::now();
        let mut frames = FrameSplitter::new(&self.input, MAX_RESPONSE_SIZE);
        while let Some(frame) = frames.next_frame().map_err(|_| Error::ConnectionLoss)? {
            let header = ReplyHeader::decode(&mut Decoder::new(frame))?;
            if header.xid.0 != self.oldest_xid {
                return Err(Error::ConnectionLoss);
            }
            self.oldest_xid += 1;
            let sent = self.sent.pop_front().ok_or(Error::ConnectionLoss)?;
            on_response(header.err, now.duration_since(sent));
        }
        let used = self.input.len() - frames.remaining().len();
        self.input.advance(used);
        Ok(())
    }
}
