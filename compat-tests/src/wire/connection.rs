//! A TCP connection that carries frames.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::{Duration, Instant};

/// The response timeout.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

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

impl ReceiveResult {
    /// Returns the frame, or an error of the kind `ConnectionReset` or `TimedOut`.
    pub fn into_result(self) -> io::Result<Vec<u8>> {
        match self {
            Self::Frame(frame) => Ok(frame),
            Self::Closed => Err(io::ErrorKind::ConnectionReset.into()),
            Self::Timeout => Err(io::ErrorKind::TimedOut.into()),
        }
    }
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

/// Opens a TCP connection to `destination` from the loopback address `source`.
pub fn connect_from(source: Ipv4Addr, destination: SocketAddr) -> io::Result<TcpStream> {
    use rustix::net::{AddressFamily, SocketType, bind, connect, socket};
    let socket = socket(AddressFamily::INET, SocketType::STREAM, None)?;
    bind(&socket, &SocketAddr::from((source, 0)))?;
    connect(&socket, &destination)?;
    Ok(TcpStream::from(socket))
}
