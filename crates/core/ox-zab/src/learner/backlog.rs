//! Buffers packets from the leader that a learner cannot handle yet.
//!
//! Invariant: packets are handled in arrival order, and their total size is bounded.

use std::collections::VecDeque;

use bytes::Bytes;
use ox_proto::QuorumPacket;

use crate::disconnect_reason::DisconnectReason;

/// The maximum number of bytes buffered while waiting for the disk.
const MAX_BACKLOG_BYTES: usize = 256 << 20;

/// Packets that are waiting for a disk request to complete.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct PacketBacklog {
    packets: VecDeque<QuorumPacket>,
    bytes: usize,
}

impl PacketBacklog {
    pub(super) fn push(&mut self, packet: QuorumPacket) -> Result<(), DisconnectReason> {
        self.bytes += packet.data.as_ref().map_or(0, Bytes::len);
        self.packets.push_back(packet);
        if self.bytes <= MAX_BACKLOG_BYTES {
            Ok(())
        } else {
            Err(DisconnectReason::Protocol(
                "too much data while a disk write was pending".into(),
            ))
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.packets.is_empty()
    }

    pub(super) fn pop(&mut self) -> Option<QuorumPacket> {
        let packet = self.packets.pop_front()?;
        self.bytes -= packet.data.as_ref().map_or(0, Bytes::len);
        Some(packet)
    }
}
