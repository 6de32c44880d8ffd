//! Buffers packets from the leader that a learner cannot handle yet.
//!
//! Invariant: packets are handled in arrival order, and their total size is bounded.

use std::collections::VecDeque;

use bytes::Bytes;
use ox_proto::QuorumPacket;

use crate::disconnect_reason::DisconnectReason;
use crate::history::LogHistory;

/// Twice the limit for the unflushed log may be buffered while waiting for the disk, within these bounds. From
/// 512 MiB of memory on, that holds the largest DIFF of any leader.
const MIN_BACKLOG_BYTES: usize = 64 << 20;
const MAX_BACKLOG_BYTES: usize = 256 << 20;

/// Packets that are waiting for a disk request to complete.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct PacketBacklog {
    packets: VecDeque<QuorumPacket>,
    bytes: usize,
}

impl PacketBacklog {
    pub(super) fn push(
        &mut self,
        packet: QuorumPacket,
        history: &LogHistory,
    ) -> Result<(), DisconnectReason> {
        self.bytes += packet.data.as_ref().map_or(0, Bytes::len);
        self.packets.push_back(packet);
        let limit = 2 * history.max_unflushed_bytes();
        if self.bytes <= limit.clamp(MIN_BACKLOG_BYTES, MAX_BACKLOG_BYTES) {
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
