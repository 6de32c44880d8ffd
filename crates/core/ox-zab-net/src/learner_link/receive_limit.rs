//! Stops reading a link while its owner has no room for more packets.
//!
//! Invariant: packets that wait for the owner count as received, so the room is exceeded by at most one read.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use bytes::Bytes;
use ox_proto::QuorumPacket;
use tokio::sync::Notify;

/// About the memory that a received packet takes in addition to its data.
const PACKET_OVERHEAD_BYTES: usize = 128;

/// Returns the room that `packets` take.
#[inline]
pub fn packet_memory(packets: &[QuorumPacket]) -> usize {
    let data = packets.iter().filter_map(|packet| packet.data.as_ref());
    data.map(Bytes::len).sum::<usize>() + packets.len() * PACKET_OVERHEAD_BYTES
}

/// The total [`packet_memory`] up to which a link is read.
#[derive(Debug)]
pub(super) struct ReceiveLimit {
    total_bytes: AtomicU64,
    raised: Notify,
}

impl ReceiveLimit {
    pub(super) fn unlimited() -> Self {
        Self {
            total_bytes: AtomicU64::new(u64::MAX),
            raised: Notify::new(),
        }
    }

    #[inline]
    pub(super) fn set(&self, total_bytes: u64) {
        if self.total_bytes.swap(total_bytes, SeqCst) < total_bytes {
            self.raised.notify_one();
        }
    }

    /// Waits until the limit exceeds `received_bytes`.
    pub(super) async fn wait_for_room(&self, received_bytes: u64) {
        while self.total_bytes.load(SeqCst) <= received_bytes {
            self.raised.notified().await;
        }
    }
}
