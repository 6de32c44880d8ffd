//! Fuzzes both directions of the stream between a leader and a learner.
//!
//! The first byte selects the direction and how the stream is split into reads. Every split must
//! yield the same packets.

use ox_proto::{EnsembleConfig, LearnerInfo, PacketType, QuorumPacket, TxnRecord};
use ox_tree::image::SnapshotTreeLoader;
use ox_zab_net::parts::{DecodeOutcome, InboundDecoder};
use ox_zab_net::{BoxError, SnapshotSink};

use super::{HASH_SEED, MAX_RECORD_BYTES, TREE_OPTIONS, split_mode_byte};
use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "learner-packets",
    run,
    memory: (2 << 20, 256),
    max_len: 16 << 10,
    dictionary: &[
        b"\0\0\0\x0aBenWasHere",
        b"\0\0\0\x0f",
        b"\0\0\0\x0d",
        b"\0\0\0\x0e",
        b"\0\0\0\x01/",
        b"\xff\xff\xff\xff",
        b"server.1=127.0.0.1:2888:3888\n",
    ],
    short_run_inputs: 3000,
};

/// The packet type of a fragment.
pub(super) const FRAGMENT_TYPE: [u8; 4] = *b"OXfr";

struct SnapshotLoaderSink(Option<SnapshotTreeLoader>);

impl SnapshotSink for SnapshotLoaderSink {
    fn feed(&mut self, window: &[u8]) -> Result<(usize, bool), BoxError> {
        let loader = self.0.as_mut().expect("the snapshot is not finished");
        let fed = loader.feed(window)?;
        if fed.done {
            // The result may be an error.
            let _ = self.0.take().map(SnapshotTreeLoader::finish);
        }
        Ok((fed.consumed, fed.done))
    }
}

/// The packets and errors produced by decoding a byte stream.
#[derive(Debug, Default, PartialEq)]
pub(super) struct DecodedStream {
    pub(super) packets: Vec<QuorumPacket>,
    snapshots: usize,
    pub(super) ended: Option<String>,
}

pub(super) fn run(bytes: &[u8]) {
    let (mode, stream) = split_mode_byte(bytes);
    let of_leader = mode & 1 == 1;
    let unsplit = decode_stream(of_leader, stream, stream.len().max(1));
    let chunked = decode_stream(of_leader, stream, usize::from(mode >> 1) + 1);
    assert!(
        is_same_result(stream, &unsplit, &chunked),
        "the result depends on how the stream is split: {unsplit:?} and {chunked:?}"
    );
    for packet in &unsplit.packets {
        decode_payload(packet);
    }
}

/// Compares two results. An invalid fragment also discards the earlier packets of the same read.
fn is_same_result(stream: &[u8], unsplit: &DecodedStream, chunked: &DecodedStream) -> bool {
    if unsplit.ended.is_some() && stream.windows(4).any(|word| word == FRAGMENT_TYPE) {
        (&chunked.ended, chunked.snapshots) == (&unsplit.ended, unsplit.snapshots)
            && chunked.packets.starts_with(&unsplit.packets)
    } else {
        chunked == unsplit
    }
}

pub(super) fn decode_stream(
    is_from_leader: bool,
    stream: &[u8],
    chunk_size: usize,
) -> DecodedStream {
    let loader = SnapshotTreeLoader::new(HASH_SEED, TREE_OPTIONS).with_max_length(MAX_RECORD_BYTES);
    let mut inbound = if is_from_leader {
        InboundDecoder::from_leader(MAX_RECORD_BYTES, Box::new(SnapshotLoaderSink(Some(loader))))
    } else {
        InboundDecoder::from_learner(MAX_RECORD_BYTES, Vec::new())
    };
    let mut out = DecodedStream::default();
    for chunk_size in stream.chunks(chunk_size) {
        inbound.buffer_mut().extend_from_slice(chunk_size);
        loop {
            match inbound.decode_next() {
                Ok(DecodeOutcome::More) => break,
                Ok(DecodeOutcome::Packets(packets)) => out.packets.extend(packets),
                Ok(DecodeOutcome::Snapshot(_)) => out.snapshots += 1,
                Err(reason) => {
                    out.ended = Some(reason.to_string());
                    return out;
                }
            }
        }
    }
    out
}

/// Decodes a packet's payload in the same way as the receiving server.
fn decode_payload(packet: &QuorumPacket) {
    let data = packet.data.as_deref().unwrap_or_default();
    match packet.r#type {
        PacketType::FollowerInfo | PacketType::ObserverInfo => {
            if let Ok(info) = LearnerInfo::parse(data) {
                let again = LearnerInfo::parse(&info.to_bytes());
                assert_eq!(again, Ok(info));
            }
        }
        PacketType::NewLeader => {
            let _ = EnsembleConfig::parse(&String::from_utf8_lossy(data));
        }
        _ => drop(TxnRecord::decode(data, MAX_RECORD_BYTES)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_packet_is_accepted_only_before_an_invalid_fragment() {
        let accepts_loss = |r#type, data: Option<&[u8]>, tail: &[u8]| {
            let mut stream = Vec::new();
            QuorumPacket::write(PacketType::Ping, ox_proto::Zxid(1), None, &mut stream);
            QuorumPacket::write(r#type, ox_proto::Zxid(1), data, &mut stream);
            stream.extend_from_slice(tail);
            let mut unsplit = decode_stream(false, &stream, stream.len());
            unsplit.packets.clear();
            is_same_result(&stream, &unsplit, &decode_stream(false, &stream, 1))
        };
        let fragment = PacketType::Unknown(i32::from_be_bytes(FRAGMENT_TYPE));
        assert!(accepts_loss(fragment, None, b""));
        assert!(!accepts_loss(fragment, Some(b""), b""));
        assert!(!accepts_loss(PacketType::Ping, None, &[0x7f; 20]));
    }
}
