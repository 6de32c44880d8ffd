//! A client socket that applies ClickHouse's stream encodings, if the handshake has selected one.
//!
//! The methods mirror those of [`ClientSocket`], and always carry standard frames. Invariant: the
//! codec buffers the output of at most one call to [`ClientStream::send`].

use std::io::{self, ErrorKind, IoSlice};
use std::os::fd::AsFd as _;
use std::task::{Context, Poll};

use ox_clickhouse_codec::{Codec, CodecError};
use tokio::io::Interest;
use tokio::task::coop;

use super::socket::{ClientSocket, enable_reset_on_close};

/// The maximum number of response bytes that are encoded at a time.
const ENCODE_CHUNK_BYTES: usize = 32 << 10;

/// The input that wakes the runtime even during a hold. A larger value would enlarge the kernel's buffer.
const MUTED_INPUT_BYTES: u16 = 32 << 10;

/// The byte stream of a client connection.
pub(super) struct ClientStream {
    socket: ClientSocket,
    codec: Option<Box<Codec>>,
    /// The number of bytes that the codec has received since [`Self::take_encoded_count`].
    encoded_count: usize,
    is_muted: bool,
}

impl ClientStream {
    pub(super) fn new(socket: ClientSocket) -> Self {
        Self {
            socket,
            codec: None,
            encoded_count: 0,
            is_muted: false,
        }
    }

    /// Applies `codec` to all further input and output.
    pub(super) fn set_codec(&mut self, codec: Codec) {
        self.codec = Some(Box::new(codec));
    }

    /// Returns the memory that a large compressed block needs, or 0. Returns `None` without a codec.
    pub(super) fn large_block_bytes(&self) -> Option<usize> {
        self.codec.as_deref().map(Codec::large_block_bytes)
    }

    /// Returns whether the codec holds input that has not been read.
    fn has_buffered_requests(&self) -> bool {
        self.codec.as_deref().is_some_and(Codec::has_requests)
    }

    /// Returns whether the last read may have left input behind, although its buffer had room.
    pub(super) fn has_more_input(&self) -> bool {
        self.has_buffered_requests() || self.socket.has_more_input()
    }

    /// Returns how many bytes the codec has received since the last call. A read returns nothing
    /// while a block is incomplete, although the client is not stalled.
    pub(super) fn take_encoded_count(&mut self) -> usize {
        std::mem::take(&mut self.encoded_count)
    }

    pub(super) async fn readable(&self) -> io::Result<()> {
        if self.has_buffered_requests() {
            // Yield, so that a client that sends continuously cannot starve other tasks.
            tokio::task::yield_now().await;
            return Ok(());
        }
        self.socket.readable().await
    }

    pub(super) fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &self.codec {
            // The budget keeps a client that sends continuously from starving other tasks.
            Some(codec) if codec.has_requests() => coop::poll_proceed(cx).map(|budget| {
                budget.made_progress();
                Ok(())
            }),
            _ => self.socket.poll_readable(cx),
        }
    }

    pub(super) async fn writable(&self) -> io::Result<()> {
        self.socket.writable().await
    }

    pub(super) fn poll_writable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket.tcp().poll_write_ready(cx)
    }

    /// Returns false if the socket has been full since the last write. Makes no system call.
    pub(super) fn may_be_writable(&self) -> bool {
        let tcp = self.socket.tcp();
        tcp.try_io(Interest::WRITABLE, || Ok(())).is_ok()
    }

    /// Reads available bytes. Malformed input yields an error that wraps a [`CodecError`].
    pub(super) fn read_available(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(codec) = &mut self.codec else {
            return self.socket.read_available(buffer);
        };
        let invalid = |error: CodecError| io::Error::new(ErrorKind::InvalidData, error);
        if !codec.has_requests() {
            match self.socket.read_available(buffer)? {
                0 => return Ok(0),
                count => {
                    codec.receive(&buffer[..count]).map_err(invalid)?;
                    self.encoded_count += count;
                }
            }
        }
        match codec.read_requests(buffer).map_err(invalid)? {
            0 => Err(ErrorKind::WouldBlock.into()),
            count => Ok(count),
        }
    }

    pub(super) fn send(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        let Some(codec) = &mut self.codec else {
            return self.socket.send(parts);
        };
        send_output(codec, &mut self.socket)?;
        let mut encoded = 0;
        for part in parts {
            let chunk = &part[..part.len().min(ENCODE_CHUNK_BYTES - encoded)];
            codec.write_responses(chunk);
            encoded += chunk.len();
        }
        Ok(encoded)
    }

    /// Returns the size of the kernel's receive queue, or 0 if the socket has failed.
    pub(super) fn unread_bytes(&self) -> usize {
        let bytes = rustix::io::ioctl_fionread(self.socket.tcp()).unwrap_or(0);
        usize::try_from(bytes).unwrap_or(usize::MAX)
    }

    /// Returns how many bytes of a small request may have arrived without being in the receive queue.
    pub(super) fn max_buffered_bytes(&self) -> usize {
        /// The largest record that TLS permits, with its header.
        const MAX_TLS_RECORD_BYTES: usize = (16 << 10) + 2048 + 5;
        match (&self.codec, &self.socket) {
            // Compressed input can be of any size.
            (Some(_), _) => super::READ_BUFFER_SIZE,
            (None, ClientSocket::Tls(_)) => MAX_TLS_RECORD_BYTES,
            (None, ClientSocket::Plain(_)) => 0,
        }
    }

    pub(super) async fn has_hung_up(&self) -> bool {
        self.socket.has_hung_up().await
    }

    pub(super) fn is_fin_acknowledged(&self) -> Option<bool> {
        ox_platform::is_fin_acknowledged(self.socket.tcp().as_fd())
    }

    pub(super) fn enable_reset_on_close(&self) {
        enable_reset_on_close(self.socket.tcp());
    }

    /// Makes the socket writable as soon as less than `bytes` are unsent, where the platform allows it.
    pub(super) fn limit_unsent_bytes(&self, bytes: u32) {
        let socket = self.socket.tcp().as_fd();
        let _ = ox_platform::current().limit_unsent_bytes(socket, bytes);
    }

    /// Keeps arriving requests from waking the runtime, until [`Self::unmute_input`].
    pub(super) fn mute_input(&mut self) -> io::Result<()> {
        self.is_muted = true;
        ox_platform::set_readable_threshold(self.socket.tcp().as_fd(), MUTED_INPUT_BYTES)
    }

    pub(super) fn unmute_input(&mut self) -> io::Result<()> {
        if std::mem::take(&mut self.is_muted) {
            ox_platform::set_readable_threshold(self.socket.tcp().as_fd(), 1)?;
        }
        Ok(())
    }

    pub(super) fn unacknowledged_bytes(&self) -> Option<usize> {
        ox_platform::unacknowledged_bytes(self.socket.tcp().as_fd())
    }

    pub(super) fn has_unsent_data(&self) -> bool {
        let codec = self.codec.as_ref();
        self.socket.has_unsent_data() || codec.is_some_and(|codec| !codec.output().is_empty())
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        if let Some(codec) = &mut self.codec
            && let Err(error) = send_output(codec, &mut self.socket)
            && error.kind() != ErrorKind::WouldBlock
        {
            return Err(error);
        }
        self.socket.flush()
    }

    /// Shuts down the write side. Later input is not decoded, because it is only discarded.
    pub(super) async fn shut_down(&mut self) -> io::Result<()> {
        self.codec = None;
        self.socket.shut_down().await
    }
}

/// Sends all of the codec's output. Returns `WouldBlock` if some remains.
fn send_output(codec: &mut Codec, socket: &mut ClientSocket) -> io::Result<()> {
    while !codec.output().is_empty() {
        let count = socket.send(&[IoSlice::new(codec.output())])?;
        codec.consume_output(count);
    }
    Ok(())
}
