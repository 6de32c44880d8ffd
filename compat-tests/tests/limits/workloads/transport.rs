//! A non-blocking connection, with optional TLS, that sends and receives at limited rates.

use std::collections::VecDeque;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{AddressFamily, SocketType, connect, socket, sockopt};
use rustls::{ClientConfig, ClientConnection};

use super::plan::Reading;

/// The most that a paced transfer moves at once.
const PACED_CHUNK_BYTES: usize = 16 << 10;
const CHUNK_BYTES: usize = 64 << 10;
/// How much lateness a paced transfer makes up for, so that a busy machine keeps its rate.
const MAX_CATCH_UP: Duration = Duration::from_millis(100);
const LENGTH_BYTES: usize = 4;

/// Limits the rate of one direction.
struct Pace {
    bytes_per_second: Option<usize>,
    next: Instant,
}

impl Pace {
    fn new(bytes_per_second: Option<usize>) -> Self {
        Self {
            bytes_per_second,
            next: Instant::now(),
        }
    }

    fn chunk_bytes(&self) -> usize {
        self.bytes_per_second
            .map_or(CHUNK_BYTES, |_| PACED_CHUNK_BYTES)
    }

    fn on_transfer(&mut self, bytes: usize) {
        if let Some(rate) = self.bytes_per_second {
            let duration = Duration::from_secs_f64(bytes as f64 / rate as f64);
            self.next = self.next.max(Instant::now() - MAX_CATCH_UP) + duration;
        }
    }
}

pub(super) struct Transport {
    socket: TcpStream,
    tls: Option<ClientConnection>,
    /// The bytes for the socket, after encryption.
    output: VecDeque<u8>,
    /// The received bytes, after decryption, of which the first `consumed` have been returned.
    input: Vec<u8>,
    consumed: usize,
    chunk: Vec<u8>,
    sending: Pace,
    receiving: Pace,
    reads_while_sending: bool,
    last_received: Instant,
}

impl Transport {
    pub(super) fn connect(
        address: SocketAddr,
        tls: Option<&Arc<ClientConfig>>,
        buffer_bytes: Option<usize>,
    ) -> io::Result<Self> {
        let socket = socket(AddressFamily::INET, SocketType::STREAM, None)?;
        if let Some(bytes) = buffer_bytes {
            // Linux doubles the values.
            sockopt::set_socket_recv_buffer_size(&socket, bytes / 2)?;
            sockopt::set_socket_send_buffer_size(&socket, bytes / 2)?;
        }
        // The reset discards what is left of a run.
        sockopt::set_socket_linger(&socket, Some(Duration::ZERO))?;
        connect(&socket, &address)?;
        let socket = TcpStream::from(socket);
        socket.set_nodelay(true)?;
        socket.set_nonblocking(true)?;
        let tls = tls.map(|config| {
            // This is the name in the certificate.
            let tls = ClientConnection::new(Arc::clone(config), Ipv4Addr::LOCALHOST.into());
            let mut tls = tls.expect("a valid configuration");
            tls.set_buffer_limit(None);
            tls
        });
        Ok(Self {
            socket,
            tls,
            output: VecDeque::new(),
            input: Vec::new(),
            consumed: 0,
            chunk: vec![0; CHUNK_BYTES],
            sending: Pace::new(None),
            receiving: Pace::new(None),
            reads_while_sending: true,
            last_received: Instant::now(),
        })
    }

    pub(super) fn set_behavior(&mut self, reading: Reading, upload_rate: Option<usize>) {
        self.sending = Pace::new(upload_rate);
        match reading {
            Reading::Eager => {}
            Reading::AfterSending => self.reads_while_sending = false,
            Reading::BytesPerSecond(rate) => self.receiving = Pace::new(Some(rate)),
        }
    }

    /// Returns when bytes last arrived.
    pub(super) fn last_received(&self) -> Instant {
        self.last_received
    }

    pub(super) fn enqueue(&mut self, bytes: &[u8]) -> io::Result<()> {
        match &mut self.tls {
            Some(tls) => tls.writer().write_all(bytes),
            None => self.output.write_all(bytes),
        }
    }

    /// Returns the next complete packet, without its length.
    pub(super) fn take_packet(&mut self) -> Option<&[u8]> {
        let (length, rest) = self.input[self.consumed..].split_first_chunk::<LENGTH_BYTES>()?;
        let packet = rest.get(..u32::from_be_bytes(*length) as usize)?;
        self.consumed += LENGTH_BYTES + packet.len();
        Some(packet)
    }

    /// Sends what it can, and then waits until there is input, more can be sent, or `deadline`.
    pub(super) fn exchange(&mut self, mut deadline: Instant) -> io::Result<()> {
        self.send()?;
        let now = Instant::now();
        let may_read = self.reads_while_sending || self.output.is_empty();
        let mut interest = PollFlags::empty();
        for (is_wanted, pace, flag) in [
            (may_read, &self.receiving, PollFlags::IN),
            (!self.output.is_empty(), &self.sending, PollFlags::OUT),
        ] {
            if is_wanted && pace.next > now {
                deadline = deadline.min(pace.next);
            } else if is_wanted {
                interest |= flag;
            }
        }
        let timeout = Timespec::try_from(deadline.saturating_duration_since(now));
        let mut polled = [PollFd::new(&self.socket, interest)];
        rustix::io::retry_on_intr(|| poll(&mut polled, timeout.as_ref().ok()))?;
        let ready = polled[0].revents();
        if ready.intersects(PollFlags::ERR | PollFlags::HUP) {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        if ready.contains(PollFlags::IN) {
            self.receive()?;
        }
        Ok(())
    }

    fn send(&mut self) -> io::Result<()> {
        if let Some(tls) = &mut self.tls {
            while tls.wants_write() {
                tls.write_tls(&mut self.output)?;
            }
        }
        while !self.output.is_empty() && self.sending.next <= Instant::now() {
            let (bytes, _) = self.output.as_slices();
            let length = bytes.len().min(self.sending.chunk_bytes());
            match self.socket.write(&bytes[..length]) {
                Ok(count) => {
                    self.output.drain(..count);
                    self.sending.on_transfer(count);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn receive(&mut self) -> io::Result<()> {
        let limit = self.receiving.chunk_bytes();
        let count = self.socket.read(&mut self.chunk[..limit])?;
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.receiving.on_transfer(count);
        self.last_received = Instant::now();
        self.input.drain(..std::mem::take(&mut self.consumed));
        let mut bytes = &self.chunk[..count];
        let Some(tls) = &mut self.tls else {
            return self.input.write_all(bytes);
        };
        while !bytes.is_empty() {
            if tls.read_tls(&mut bytes)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let state = tls.process_new_packets().map_err(io::Error::other)?;
            let mut plaintext = vec![0; state.plaintext_bytes_to_read()];
            tls.reader().read_exact(&mut plaintext)?;
            self.input.append(&mut plaintext);
        }
        Ok(())
    }
}
