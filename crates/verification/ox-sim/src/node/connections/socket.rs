//! The server's side of a client's socket, with its receive and send buffers.

use std::io::Write as _;
use std::sync::Arc;

use ox_jute::FrameSplitter;
use ox_replica::{ClientMemory, Outbox};

use super::MAX_FRAME_BYTES;
use crate::env::SimEnv;
use crate::net::{ConnId, TcpSegment};
use crate::preset::LOW_SOCKET_BUFFER_BYTES;

/// The connection has ended, and sends nothing more.
pub(super) struct Disconnect;

#[derive(Clone, Copy, PartialEq, Eq)]
enum RemoteState {
    Open,
    Closed,
    Reset,
}

pub(super) struct SimSocket {
    pub(super) conn: ConnId,
    remote: RemoteState,
    /// The bytes that have arrived, and that the server has not read.
    input: Vec<u8>,
    /// The bytes that have arrived since the last complete packet.
    incomplete_packet: Vec<u8>,
    /// Whether the last write has left output that the network has not accepted.
    pub(super) is_writing: bool,
}

impl SimSocket {
    pub(super) fn new(conn: ConnId) -> Self {
        Self {
            conn,
            remote: RemoteState::Open,
            input: Vec::new(),
            incomplete_packet: Vec::new(),
            is_writing: false,
        }
    }

    /// Records that `bytes` have arrived, and returns whether they complete a packet.
    pub(super) fn track_packets(&mut self, bytes: &[u8]) -> bool {
        self.incomplete_packet.extend_from_slice(bytes);
        let mut frames = FrameSplitter::new(&self.incomplete_packet, MAX_FRAME_BYTES);
        while let Ok(Some(_)) = frames.next_frame() {}
        let complete = self.incomplete_packet.len() - frames.remaining().len();
        self.incomplete_packet.drain(..complete);
        complete > 0
    }

    pub(super) fn on_segment(&mut self, segment: TcpSegment) {
        match segment {
            _ if self.remote == RemoteState::Reset => {}
            TcpSegment::Bytes(mut bytes) => self.input.append(&mut bytes),
            TcpSegment::End => self.remote = RemoteState::Closed,
            TcpSegment::Reset => self.remote = RemoteState::Reset,
        }
    }

    pub(super) fn has_client(&self) -> bool {
        self.remote == RemoteState::Open
    }

    pub(super) fn unread_bytes(&self) -> usize {
        self.input.len()
    }

    /// Tells the network how much of the client's buffer the unread bytes take.
    pub(super) fn report_unread_bytes(&self, env: &mut SimEnv) {
        if env.setup.bounded_uploads {
            env.set_unread_bytes(self.conn, 1, self.input.len());
        }
    }

    pub(super) fn is_readable(&self) -> bool {
        !self.input.is_empty() || !self.has_client()
    }

    /// Reads at most `limit` bytes. Only a read reveals that the client has closed the connection.
    pub(super) fn read(&mut self, limit: usize) -> Result<Vec<u8>, Disconnect> {
        if self.input.is_empty() && !self.has_client() {
            return Err(Disconnect);
        }
        Ok(self.input.drain(..limit.min(self.input.len())).collect())
    }

    fn room(&self, env: &SimEnv) -> usize {
        if env.setup.low_limits {
            LOW_SOCKET_BUFFER_BYTES - env.net.bytes_to_client(self.conn)
        } else {
            usize::MAX
        }
    }

    /// Returns whether a write would make progress or fail.
    pub(super) fn is_writable(&self, env: &SimEnv) -> bool {
        self.remote == RemoteState::Reset || 0 < self.room(env)
    }

    /// Sends as much as the network accepts, and returns the number of bytes. If output remains, the
    /// connection is polled once there is room.
    pub(super) fn write(
        &mut self,
        env: &mut SimEnv,
        outbox: &mut Outbox,
        memory: &Arc<ClientMemory>,
    ) -> Result<usize, Disconnect> {
        if outbox.unsent_bytes() > 0 && self.remote == RemoteState::Reset {
            return Err(Disconnect);
        }
        let room = self.room(env);
        let mut sent = Vec::new();
        while sent.len() < room && outbox.unsent_bytes() > 0 {
            let limit = room - sent.len();
            if let Some(tail) = outbox.take_tail() {
                let count = tail.bytes().len().min(limit);
                sent.extend_from_slice(&tail.bytes()[..count]);
                if count < tail.bytes().len() {
                    outbox.put_back(memory, tail, count);
                }
            } else {
                let result = outbox.send_backlog(limit, |parts| sent.write_vectored(parts));
                result.expect("a vector accepts all bytes");
            }
        }
        let count = sent.len();
        if count > 0 {
            env.sessions.on_output(env.now, self.conn);
            env.send(self.conn, 1, sent);
        }
        self.is_writing = outbox.unsent_bytes() > 0;
        if self.is_writing {
            env.net.notify_when_writable(self.conn);
        }
        Ok(count)
    }
}
