//! Fragments, which carry a batch of packets in pieces so that urgent packets fit between them.
//!
//! They are sent only to a peer that has agreed to overtaking, and for one batch at a time.

use bytes::Bytes;
use ox_jute::{DecodeError, Decoder, Jute};
use ox_proto::{PacketType, QuorumPacket, Zxid};

/// The size at which a batch is complete on real sockets.
pub(super) const BATCH_BYTES: usize = 256 << 10;

pub(super) const FRAGMENT: PacketType = PacketType::Unknown(i32::from_be_bytes(*b"OXfr"));

/// Appends a fragment to `out`. Its zxid is 1 if it completes the batch, and otherwise 0.
pub(super) fn write_fragment(piece: &[u8], is_last: bool, out: &mut Vec<u8>) {
    QuorumPacket::write(FRAGMENT, Zxid(is_last.into()), Some(piece), out);
}

/// The fragments of an incomplete batch.
#[derive(Default)]
pub(super) struct Reassembly(Vec<u8>);

impl Reassembly {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a fragment. If it is the last one, appends the packets of its batch to `packets`.
    #[cold]
    pub(super) fn on_fragment(
        &mut self,
        fragment: &QuorumPacket,
        max_length: usize,
        packets: &mut Vec<QuorumPacket>,
    ) -> Result<(), DecodeError> {
        let piece = fragment.data.as_deref().ok_or(DecodeError::Null)?;
        let length = self.0.len() + piece.len();
        // The last packet's data and its identities can each have the maximum length.
        if max_length.saturating_mul(3) < length.saturating_sub(BATCH_BYTES) {
            return Err(DecodeError::Length(length.try_into().unwrap_or(i32::MAX)));
        }
        self.0.extend_from_slice(piece);
        if fragment.zxid == Zxid::ZERO {
            return Ok(());
        }
        let batch = Bytes::from(std::mem::take(&mut self.0).into_boxed_slice());
        let mut input = Decoder::zero_copy(&batch).with_limit(max_length);
        while !input.remaining().is_empty() {
            let packet = QuorumPacket::decode(&mut input)?;
            if [PacketType::Snap, FRAGMENT].contains(&packet.r#type) {
                return Err(DecodeError::Value(packet.r#type.code()));
            }
            packets.push(packet);
        }
        Ok(())
    }
}
