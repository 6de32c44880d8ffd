//! Fuzzes the reassembly of fragmented quorum packets.
//!
//! After an even first byte, the input is a stream that contains fragments. After an odd one, it is
//! a batch, which is sent in fragments with pings between them, and must arrive whole or not at all.

use ox_jute::{Decoder, Jute as _};
use ox_proto::{PacketType, QuorumPacket, Zxid};

use super::learner_packets::{self, FRAGMENT_TYPE, decode_stream};
use super::{MAX_RECORD_BYTES, split_mode_byte};
use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "fragments",
    run: |bytes| _ = reassemble(bytes),
    memory: (2 << 20, 1024),
    max_len: 4096,
    dictionary: &[&FRAGMENT_TYPE, b"\0\0\0\x0f", b"\xff\xff\xff\xff"],
    short_run_inputs: 2000,
};

const FRAGMENT: PacketType = PacketType::Unknown(i32::from_be_bytes(FRAGMENT_TYPE));

/// Returns whether packets arrived without an error.
fn reassemble(bytes: &[u8]) -> bool {
    let (mode, rest) = split_mode_byte(bytes);
    if mode & 1 == 1 {
        return send_batch(rest, usize::from(mode >> 1) + 1);
    }
    learner_packets::run(bytes);
    let received = decode_stream(false, rest, usize::MAX);
    assert!(
        received
            .packets
            .iter()
            .all(|packet| packet.r#type != FRAGMENT)
    );
    received.ended.is_none() && !received.packets.is_empty()
}

fn send_batch(batch: &[u8], fragment_len: usize) -> bool {
    let mut stream = Vec::new();
    let count = batch.len().div_ceil(fragment_len);
    for (index, piece) in batch.chunks(fragment_len).enumerate() {
        let is_last = index + 1 == count;
        QuorumPacket::write(PacketType::Ping, Zxid::ZERO, None, &mut stream);
        QuorumPacket::write(FRAGMENT, Zxid(is_last.into()), Some(piece), &mut stream);
    }
    let received = decode_stream(true, &stream, 100);
    let (pings, packets) = received.packets.split_at(count.min(received.packets.len()));
    assert!(pings.iter().all(|ping| ping.r#type == PacketType::Ping));
    let expected = decode_batch(batch);
    assert_eq!(received.ended.is_none(), expected.is_some(), "{received:?}");
    assert_eq!(packets, expected.unwrap_or_default());
    !packets.is_empty()
}

/// Returns the packets of a batch, unless one is malformed or must not be fragmented.
fn decode_batch(batch: &[u8]) -> Option<Vec<QuorumPacket>> {
    let mut input = Decoder::new(batch).with_limit(MAX_RECORD_BYTES);
    let mut packets = Vec::new();
    while !input.remaining().is_empty() {
        let packet = QuorumPacket::decode(&mut input).ok();
        packets
            .push(packet.filter(|packet| ![PacketType::Snap, FRAGMENT].contains(&packet.r#type))?);
    }
    Some(packets)
}

#[cfg(test)]
mod tests {
    #[test]
    fn seeds_are_valid() {
        crate::targets::assert_seeds_are_accepted(&super::FUZZ_TARGET, super::reassemble);
    }
}
