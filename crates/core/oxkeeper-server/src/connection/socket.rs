//! A non-blocking client socket, plaintext or TLS.
//!
//! It is an enum so that a plaintext read costs a single system call. Invariant: a TLS socket
//! buffers at most one partial record, the plaintext from one call, and one record of output.

use std::io::{self, ErrorKind, IoSlice, Read as _, Write as _};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use rustix::net::RecvFlags;
use rustls::{ServerConfig, ServerConnection};
use socket2::SockRef;
use tokio::io::{AsyncWriteExt as _, Interest};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::coop;
use tokio::time::timeout;

/// The maximum number of socket reads in one attempt to read from a TLS connection, even if they
/// produce little or no plaintext.
const MAX_READS_PER_CALL: usize = 8;

/// The plaintext of one TLS record, which is the most output that a connection buffers.
const MAX_UNSENT_BYTES: usize = 16 << 10;

/// The socket of a client connection.
pub(crate) enum ClientSocket {
    Plain(TcpStream),
    Tls(Box<TlsSocket>),
}

impl ClientSocket {
    /// Waits until the socket may be readable.
    pub(crate) async fn readable(&self) -> io::Result<()> {
        match self {
            Self::Plain(tcp) => tcp.readable().await,
            Self::Tls(socket) if socket.has_more => {
                // Yield, so that a client that sends continuously cannot starve other tasks.
                tokio::task::yield_now().await;
                Ok(())
            }
            Self::Tls(socket) => socket.tcp.readable().await,
        }
    }

    /// Polls like [`readable`](Self::readable), without registering a waiter for each wait.
    pub(crate) fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Plain(tcp) => tcp.poll_read_ready(cx),
            // The budget keeps a client that sends continuously from starving other tasks.
            Self::Tls(socket) if socket.has_more => coop::poll_proceed(cx).map(|budget| {
                budget.made_progress();
                Ok(())
            }),
            Self::Tls(socket) => socket.tcp.poll_read_ready(cx),
        }
    }

    /// Waits until the socket may be writable.
    pub(crate) async fn writable(&self) -> io::Result<()> {
        match self {
            Self::Plain(tcp) => tcp.writable().await,
            Self::Tls(socket) => socket.tcp.writable().await,
        }
    }

    /// Reads available bytes. Returns 0 at the end of the stream, or `WouldBlock` if there are
    /// none.
    pub(crate) fn read_available(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(tcp) => read_available(tcp, buffer),
            Self::Tls(socket) => socket.read_plaintext(buffer),
        }
    }

    /// Writes as many bytes as possible. Returns `WouldBlock` if the send buffer is full.
    pub(crate) fn send(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Self::Plain(tcp) => SocketWriter(tcp).write_vectored(parts),
            Self::Tls(socket) => socket.send(parts),
        }
    }

    /// Returns whether the socket's readiness state shows that the client has closed its write
    /// side. Does not read from the socket.
    pub(crate) async fn has_hung_up(&self) -> bool {
        let ready = timeout(Duration::ZERO, self.tcp().ready(Interest::READABLE)).await;
        matches!(ready, Ok(Ok(ready)) if ready.is_read_closed())
    }

    pub(crate) fn tcp(&self) -> &TcpStream {
        match self {
            Self::Plain(tcp) => tcp,
            Self::Tls(socket) => &socket.tcp,
        }
    }

    /// Returns whether the last read has stopped before the socket was empty.
    pub(crate) fn has_more_input(&self) -> bool {
        matches!(self, Self::Tls(socket) if socket.has_more)
    }

    /// Returns whether buffered output remains unsent.
    pub(crate) fn has_unsent_data(&self) -> bool {
        match self {
            Self::Plain(_) => false,
            Self::Tls(socket) => socket.tls.wants_write(),
        }
    }

    /// Sends as much buffered output as possible.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(_) => Ok(()),
            Self::Tls(socket) => socket.flush(),
        }
    }

    /// Shuts down the write side. All buffered output must have been sent.
    pub(crate) async fn shut_down(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(tcp) => tcp.shutdown().await,
            Self::Tls(socket) => {
                socket.tls.send_close_notify();
                socket.flush_all().await?;
                socket.tcp.shutdown().await
            }
        }
    }
}

/// Reads available bytes. A short read clears the runtime's readiness flag, which saves a system
/// call that would return `WouldBlock`.
fn read_available(stream: &TcpStream, buffer: &mut [u8]) -> io::Result<usize> {
    let room = buffer.len();
    let mut received = 0;
    let outcome = stream.try_io(Interest::READABLE, || {
        // Unlike `read`, `recv` bypasses the kernel's file layer.
        (received, _) = rustix::net::recv(stream, buffer, RecvFlags::empty())?;
        match received {
            0 => Ok(()),
            all if all == room => Ok(()),
            _ => Err(ErrorKind::WouldBlock.into()),
        }
    });
    match outcome {
        Err(error) if received == 0 => Err(error),
        Ok(()) | Err(_) => Ok(received),
    }
}

/// Sends as many bytes as fit. Unlike the C library's `send`, the system call is no cancellation point,
/// which saves two atomic operations.
#[cfg(target_os = "linux")]
fn send_available(stream: &TcpStream, bytes: &[u8]) -> io::Result<usize> {
    stream.try_io(Interest::WRITABLE, || {
        Ok(rustix::net::send(
            stream,
            bytes,
            rustix::net::SendFlags::NOSIGNAL,
        )?)
    })
}

#[cfg(not(target_os = "linux"))]
fn send_available(stream: &TcpStream, bytes: &[u8]) -> io::Result<usize> {
    stream.try_write(bytes)
}

/// A TLS session over a TCP socket.
pub(crate) struct TlsSocket {
    tcp: TcpStream,
    tls: ServerConnection,
    /// Whether decrypted bytes or an error may be pending.
    has_more: bool,
    is_broken: bool,
}

impl TlsSocket {
    /// Creates the server side of a connection, before the handshake.
    pub(crate) fn new(tcp: TcpStream, config: Arc<ServerConfig>) -> Result<Self, rustls::Error> {
        let mut tls = ServerConnection::new(config)?;
        tls.set_buffer_limit(Some(MAX_UNSENT_BYTES));
        Ok(Self {
            tcp,
            tls,
            has_more: false,
            is_broken: false,
        })
    }

    /// Performs the TLS handshake, holding a permit from `cpu_permits` during CPU-bound work. On
    /// failure, sends the corresponding TLS alert.
    ///
    /// # Errors
    /// Returns an I/O error, which wraps a [`rustls::Error`] if the failure was in TLS.
    pub(crate) async fn perform_handshake(&mut self, cpu_permits: &Semaphore) -> io::Result<()> {
        while self.tls.is_handshaking() || self.tls.wants_write() {
            self.flush_all().await?;
            if !self.tls.is_handshaking() {
                return Ok(());
            }
            self.tcp.readable().await?;
            let turn = cpu_permits.acquire().await;
            let arrived = self.read_records();
            drop(turn);
            match arrived {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        // Requests may have arrived together with the end of the handshake.
        self.has_more = true;
        Ok(())
    }

    /// Returns the client's certificate chain, leaf first. It is empty if the client sent none.
    pub(crate) fn peer_certificates(&self) -> &[rustls::pki_types::CertificateDer<'static>] {
        self.tls.peer_certificates().unwrap_or_default()
    }

    fn read_plaintext(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (mut filled, mut arrivals) = (0, 0);
        let outcome = loop {
            match self.tls.reader().read(&mut buffer[filled..]) {
                Ok(0) => break Ok(0), // End of stream, or the buffer is full.
                Ok(count) => filled += count,
                Err(error)
                    if error.kind() == ErrorKind::WouldBlock && arrivals == MAX_READS_PER_CALL =>
                {
                    break Err(error);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => match self.read_records() {
                    // The client closed the connection without `close_notify`.
                    Ok(0) => break Err(ErrorKind::UnexpectedEof.into()),
                    Ok(_) => arrivals += 1,
                    Err(error) => break Err(error),
                },
                Err(error) => break Err(error),
            }
        };
        self.has_more = self.is_broken || outcome.is_ok() || arrivals == MAX_READS_PER_CALL;
        // TLS may need to send a key update or an alert.
        self.flush()?;
        match outcome {
            // Return the valid bytes first. The next call reports the error.
            _ if filled > 0 => Ok(filled),
            outcome => outcome,
        }
    }

    /// Reads and decrypts available records. Returns 0 at the end of the stream.
    fn read_records(&mut self) -> io::Result<usize> {
        let count = if self.is_broken {
            0
        } else {
            self.tls.read_tls(&mut SocketReader(&self.tcp))?
        };
        if let Err(error) = self.tls.process_new_packets() {
            // Send the alert if possible. The connection closes either way.
            let _ = self.flush();
            self.is_broken = true;
            return Err(io::Error::new(ErrorKind::InvalidData, error));
        }
        Ok(count)
    }

    fn send(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        self.flush()?;
        if self.tls.wants_write() {
            return Err(ErrorKind::WouldBlock.into());
        }
        let taken = self.tls.writer().write_vectored(parts)?;
        if taken < parts.iter().map(|part| part.len()).sum() {
            // An error recurs in the flush below.
            let _ = self.tls.write_tls(&mut CoalescingWriter(&self.tcp));
        }
        self.flush()?;
        match taken {
            0 => Err(ErrorKind::WouldBlock.into()),
            taken => Ok(taken),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        while self.tls.wants_write() {
            match self.tls.write_tls(&mut SocketWriter(&self.tcp)) {
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn flush_all(&mut self) -> io::Result<()> {
        loop {
            self.flush()?;
            if !self.tls.wants_write() {
                return Ok(());
            }
            self.tcp.writable().await?;
        }
    }
}

struct SocketReader<'a>(&'a TcpStream);

impl io::Read for SocketReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        read_available(self.0, buffer)
    }
}

/// Writes a record that others follow at once. The kernel then fills its segments, as it would with one
/// large write.
struct CoalescingWriter<'a>(&'a TcpStream);

impl io::Write for CoalescingWriter<'_> {
    #[cfg(target_os = "linux")]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let flags = rustix::net::SendFlags::NOSIGNAL | rustix::net::SendFlags::MORE;
        self.0.try_io(Interest::WRITABLE, || {
            Ok(rustix::net::send(self.0, bytes, flags)?)
        })
    }

    #[cfg(not(target_os = "linux"))]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        send_available(self.0, bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct SocketWriter<'a>(&'a TcpStream);

impl io::Write for SocketWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        send_available(self.0, bytes)
    }

    #[inline]
    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        match parts {
            // Unlike `writev`, `send` bypasses the kernel's file layer.
            [part] => send_available(self.0, part),
            _ => self.0.try_write_vectored(parts),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Makes a connection close with a TCP reset, so that no socket state remains in the kernel. Apache
/// ZooKeeper does this when it rejects a connection.
pub(super) fn enable_reset_on_close(stream: &TcpStream) {
    let _ = SockRef::from(stream).set_linger(Some(Duration::ZERO));
}
