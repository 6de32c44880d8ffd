//! Fuzzes both directions of the stream between a leader and a learner.
//!
//! The first byte selects the direction and how the stream is split into reads. Every split must
//! yield the same packets.

use ox_proto::{EnsembleConfig, LearnerInfo, PacketType, QuorumPacket, TxnRecord};
use ox_tree::image::SnapshotTreeLoader;
use ox_zab_net::parts::{DecodeOutcome, InboundDecoder};
use ox_zab_net::{BoxError, SnapshotSink};

use super::{HASH_SEED, MAX_RECORD_BYTES, TREE_OPTIONS, split_mode_byte};
use crate::engine::FuzzTarget;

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
struct DecodedStream {
    packets: Vec<QuorumPacket>,
    snapshots: usize,
    ended: Option<String>,
}

fn run(bytes: &[u8]) {
    let (mode, stream) = split_mode_byte(bytes);
    let of_leader = mode & 1 == 1;
    let unsplit = decode_stream(of_leader, stream, stream.len().max(1));
    let chunked = decode_stream(of_leader, stream, usize::from(mode >> 1) + 1);
    assert_eq!(
        chunked, unsplit,
        "the result depends on how the stream is split"
    );
    for packet in &unsplit.packets {
        decode_payload(packet);
    }
}

fn decode_stream(is_from_leader: bool, stream: &[u8], chunk_size: usize) -> DecodedStream {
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
