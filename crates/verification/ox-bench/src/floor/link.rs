//! A connection between two members of the replicated floor.
//!
//! Invariant: sending never blocks, because both ends may be sending a large batch.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;

use ox_jute::{Decoder, FrameSplitter, Jute as _, end_frame, start_frame};
use ox_proto::{PacketType, Zxid};

/// A quorum packet. Its header has the length of a real one.
#[derive(Clone, Copy)]
pub(super) struct Packet<'a> {
    pub(super) kind: PacketType,
    pub(super) zxid: Zxid,
    /// The ID of the member that received the write from its client.
    pub(super) origin: i32,
    pub(super) data: &'a [u8],
}

impl<'a> Packet<'a> {
    const HEADER_LEN: usize = 16;

    pub(super) fn without_data(kind: PacketType, zxid: Zxid) -> Self {
        Self {
            kind,
            zxid,
            origin: 0,
            data: &[],
        }
    }

    pub(super) fn write(self, out: &mut Vec<u8>) {
        let start = start_frame(out);
        self.kind.code().encode(out);
        self.zxid.encode(out);
        self.origin.encode(out);
        out.extend_from_slice(self.data);
        end_frame(out, start);
    }

    fn parse(frame: &'a [u8]) -> io::Result<Self> {
        let mut input = Decoder::new(frame);
        Ok(Self {
            kind: PacketType::from_code(i32::decode(&mut input).map_err(io::Error::other)?),
            zxid: Zxid::decode(&mut input).map_err(io::Error::other)?,
            origin: i32::decode(&mut input).map_err(io::Error::other)?,
            data: &frame[Self::HEADER_LEN..],
        })
    }
}

/// Passes each complete packet in `input` to `on_packet`, and removes it.
pub(super) fn drain_packets(
    input: &mut Vec<u8>,
    mut on_packet: impl FnMut(Packet<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let mut frames = FrameSplitter::new(input, Packet::HEADER_LEN + super::READ_SIZE);
    while let Some(frame) = frames.next_frame().map_err(io::Error::other)? {
        on_packet(Packet::parse(frame)?)?;
    }
    input.drain(..input.len() - frames.remaining().len());
    Ok(())
}

pub(super) struct Link {
    pub(super) stream: TcpStream,
    pub(super) input: Vec<u8>,
    output: Vec<u8>,
}

impl Link {
    pub(super) fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        Ok(Self {
            stream,
            input: Vec::new(),
            output: Vec::new(),
        })
    }

    /// Reads once from the socket, which must be readable.
    pub(super) fn receive(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        match self.stream.read(buffer)? {
            0 => return Err(io::Error::other("a member closed its connection")),
            count => self.input.extend_from_slice(&buffer[..count]),
        }
        Ok(())
    }

    /// Queues `packets`, and sends as much as the socket accepts.
    pub(super) fn send(&mut self, packets: &[u8]) -> io::Result<()> {
        self.output.extend_from_slice(packets);
        if self.has_backlog() {
            match self.stream.write(&self.output) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                count => drop(self.output.drain(..count?)),
            }
        }
        Ok(())
    }

    pub(super) fn has_backlog(&self) -> bool {
        !self.output.is_empty()
    }
}
