use std::any::Any;

use ox_jute::Jute;
use ox_proto::Zxid;
use ox_tree::TreeOptions;
use ox_tree::image::SnapshotTreeLoader;

use super::*;
use crate::golden;

const MAX_PACKET_LENGTH: usize = 2 * 0xf_ffff;

/// A snapshot sink that loads a tree and records the bytes that it consumes.
struct RecordingSink {
    loader: SnapshotTreeLoader,
    bytes: Vec<u8>,
}

impl RecordingSink {
    fn new_boxed() -> Box<dyn SnapshotSink> {
        Box::new(Self {
            loader: SnapshotTreeLoader::new(7, TreeOptions::default()),
            bytes: Vec::new(),
        })
    }

    fn downcast_from(sink: Box<dyn SnapshotSink>) -> Box<Self> {
        let sink: Box<dyn Any> = sink;
        sink.downcast().unwrap()
    }
}

impl SnapshotSink for RecordingSink {
    fn feed(&mut self, window: &[u8]) -> Result<(usize, bool), BoxError> {
        assert!(!window.is_empty(), "fed on a thread that must not block");
        let fed = self.loader.feed(window)?;
        self.bytes.extend_from_slice(&window[..fed.consumed]);
        Ok((fed.consumed, fed.done))
    }
}

/// Decodes all buffered data, re-encodes it, and appends the result to `written`.
fn decode_and_reencode(
    decoder: &mut InboundDecoder,
    written: &mut Vec<u8>,
) -> Result<(), CloseReason> {
    loop {
        match decoder.decode_next()? {
            DecodeOutcome::More => return Ok(()),
            DecodeOutcome::Packets(packets) => {
                assert!(!packets.is_empty());
                for packet in packets {
                    packet.encode(written);
                }
            }
            DecodeOutcome::Snapshot(snapshot) => {
                let image = RecordingSink::downcast_from(snapshot.sink);
                written.extend_from_slice(&image.bytes);
                "BenWasHere".to_owned().encode(written);
                let (tree, _) = image.loader.finish().unwrap();
                assert!(3 <= tree.node_count());
            }
        }
    }
}

fn new_leader_stream_decoder() -> InboundDecoder {
    InboundDecoder::from_leader(MAX_PACKET_LENGTH, RecordingSink::new_boxed())
}

#[test]
fn captured_streams_decode_in_any_chunking() {
    let mut snapshots = 0;
    let streams = golden::load_captured_streams("learner");
    for stream in &streams {
        let bytes = golden::skip_sasl_packets(&stream.bytes);
        for pieces in golden::generate_chunk_splits(bytes) {
            let mut inbound = if stream.from_dialer {
                InboundDecoder::from_learner(MAX_PACKET_LENGTH, Vec::new())
            } else {
                new_leader_stream_decoder()
            };
            let mut written = Vec::new();
            for piece in pieces {
                inbound.buffer_mut().extend_from_slice(piece);
                decode_and_reencode(&mut inbound, &mut written).unwrap();
            }
            assert!(inbound.is_at_packet_boundary(), "{}", stream.name);
            assert!(written == bytes, "{}", stream.name);
            snapshots += usize::from(matches!(inbound.snapshots, SnapPacketPolicy::Taken));
        }
    }
    assert_eq!((streams.len(), snapshots % 7), (80, 0));
    assert!(5 <= snapshots / 7);
}

/// Returns a captured SNAP packet and its snapshot, followed by `trailing_bytes`.
fn captured_snapshot_bytes(trailing_bytes: &[u8]) -> Vec<u8> {
    let stream = golden::load_stream_bytes("basic/057-learner-3-to-2", false);
    // The offsets are those of quorum.md 14.3.
    [&stream[24..631 - 14], trailing_bytes].concat()
}

fn decode_leader_stream(bytes: &[u8]) -> Result<(), CloseReason> {
    let mut inbound = new_leader_stream_decoder();
    inbound.buffer_mut().extend_from_slice(bytes);
    decode_and_reencode(&mut inbound, &mut Vec::new())
}

#[test]
fn snapshot_without_signature_is_rejected() {
    let signed = |text: &str| {
        let mut signature = Vec::new();
        text.to_owned().encode(&mut signature);
        decode_leader_stream(&captured_snapshot_bytes(&signature))
    };
    assert!(signed("BenWasHere").is_ok());
    for other in ["BenWasHer", "BenWasHere!", "BenWasThis", ""] {
        assert!(
            matches!(signed(other), Err(CloseReason::Signature)),
            "{other}"
        );
    }
}

#[test]
fn snapshot_has_zxid_of_snap_packet() {
    let mut inbound = new_leader_stream_decoder();
    let bytes = captured_snapshot_bytes(b"\0\0\0\x0aBenWasHere");
    inbound.buffer_mut().extend_from_slice(&bytes);
    assert!(matches!(
        inbound.decode_next(),
        Ok(DecodeOutcome::Packets(_))
    ));
    let Ok(DecodeOutcome::Snapshot(snapshot)) = inbound.decode_next() else {
        panic!("expected a snapshot");
    };
    assert_eq!(snapshot.zxid, Zxid::new(1, 0));
}

#[test]
fn second_snap_is_rejected_only_by_learner() {
    let mut bytes = captured_snapshot_bytes(b"\0\0\0\x0aBenWasHere");
    QuorumPacket::without_data(PacketType::Snap, Zxid(1)).encode(&mut bytes);
    assert!(matches!(
        decode_leader_stream(&bytes),
        Err(CloseReason::SecondSnapshot)
    ));

    let snap = QuorumPacket::without_data(PacketType::Snap, Zxid(1));
    let mut bytes = Vec::new();
    snap.encode(&mut bytes);
    snap.encode(&mut bytes);
    let mut inbound = InboundDecoder::from_learner(MAX_PACKET_LENGTH, bytes);
    assert!(
        matches!(inbound.decode_next(), Ok(DecodeOutcome::Packets(packets)) if packets == [snap.clone(), snap])
    );
}

/// A snapshot sink that consumes no data, and returns an error if its input starts with 0xff.
struct StubSink;

impl SnapshotSink for StubSink {
    fn feed(&mut self, window: &[u8]) -> Result<(usize, bool), BoxError> {
        match window.first() {
            Some(0xff) => Err("no".into()),
            Some(_) | None => Ok((0, false)),
        }
    }
}

#[test]
fn sink_error_or_oversized_record_closes_stream() {
    let mut inbound = InboundDecoder::from_leader(10, Box::new(StubSink));
    QuorumPacket::without_data(PacketType::Snap, Zxid(1)).encode(inbound.buffer_mut());
    assert!(matches!(
        inbound.decode_next(),
        Ok(DecodeOutcome::Packets(_))
    ));
    assert!(matches!(inbound.decode_next(), Ok(DecodeOutcome::More)));
    inbound.buffer_mut().resize(20 + RECORD_OVERHEAD_BYTES, 0);
    assert!(matches!(inbound.decode_next(), Ok(DecodeOutcome::More)));
    inbound.buffer_mut().push(0);
    assert!(matches!(
        inbound.decode_next(),
        Err(CloseReason::Snapshot(_))
    ));

    let mut inbound = InboundDecoder::from_leader(10, Box::new(StubSink));
    QuorumPacket::without_data(PacketType::Snap, Zxid(1)).encode(inbound.buffer_mut());
    inbound.buffer_mut().push(0xff);
    assert!(matches!(
        inbound.decode_next(),
        Ok(DecodeOutcome::Packets(_))
    ));
    assert!(matches!(
        inbound.decode_next(),
        Err(CloseReason::Snapshot(_))
    ));
}

#[test]
fn oversized_packet_is_rejected_from_its_header() {
    let mut inbound = InboundDecoder::from_learner(100, Vec::new());
    QuorumPacket::write(
        PacketType::Ack,
        Zxid(1),
        Some(&[0; 101]),
        inbound.buffer_mut(),
    );
    inbound.buffer_mut().truncate(16);
    assert!(matches!(
        inbound.decode_next(),
        Err(CloseReason::Malformed(DecodeError::Length(101)))
    ));
}

#[test]
fn packets_from_one_read_share_an_allocation() {
    let mut inbound = InboundDecoder::from_learner(100, Vec::new());
    for zxid in [1, 2] {
        QuorumPacket::write(
            PacketType::Ack,
            Zxid(zxid),
            Some(b"data"),
            inbound.buffer_mut(),
        );
    }
    let Ok(DecodeOutcome::Packets(packets)) = inbound.decode_next() else {
        panic!("expected two complete packets");
    };
    let places: Vec<_> = packets
        .iter()
        .map(|packet| packet.data.as_ref().unwrap().as_ptr() as usize)
        .collect();
    assert_eq!(places[1] - places[0], 24);
    assert!(inbound.buffer_mut().is_empty());
}

#[test]
fn packets_before_an_error_are_delivered() {
    let ack = QuorumPacket::without_data(PacketType::Ack, Zxid(1));
    let mut inbound = InboundDecoder::from_learner(100, Vec::new());
    ack.encode(inbound.buffer_mut());
    QuorumPacket::write(
        PacketType::Ack,
        Zxid(2),
        Some(&[0; 101]),
        inbound.buffer_mut(),
    );
    assert!(
        matches!(inbound.decode_next(), Ok(DecodeOutcome::Packets(packets)) if packets == [ack])
    );
    assert!(matches!(
        inbound.decode_next(),
        Err(CloseReason::Malformed(_))
    ));

    // A complete packet, but the scheme of its only identity is null.
    let mut inbound = InboundDecoder::from_learner(100, Vec::new());
    let ping = QuorumPacket::without_data(PacketType::Ping, Zxid(1));
    ping.encode(inbound.buffer_mut());
    ping.encode(inbound.buffer_mut());
    let end = inbound.buffer_mut().len() - 4;
    inbound.buffer_mut().truncate(end);
    for number in [1, -1, -1] {
        i32::encode(&number, inbound.buffer_mut());
    }
    assert!(
        matches!(inbound.decode_next(), Ok(DecodeOutcome::Packets(packets)) if packets == [ping])
    );
    assert!(matches!(
        inbound.decode_next(),
        Err(CloseReason::Malformed(DecodeError::Null))
    ));

    let mut inbound = new_leader_stream_decoder();
    inbound
        .buffer_mut()
        .extend_from_slice(&captured_snapshot_bytes(b"\0\0\0\x0aBenWasHere"));
    let ping = QuorumPacket::without_data(PacketType::Ping, Zxid(1));
    ping.encode(inbound.buffer_mut());
    QuorumPacket::without_data(PacketType::Snap, Zxid(1)).encode(inbound.buffer_mut());
    assert!(
        matches!(inbound.decode_next(), Ok(DecodeOutcome::Packets(packets)) if packets.len() == 1)
    );
    assert!(matches!(
        inbound.decode_next(),
        Ok(DecodeOutcome::Snapshot(_))
    ));
    assert!(
        matches!(inbound.decode_next(), Ok(DecodeOutcome::Packets(packets)) if packets == [ping])
    );
    assert!(matches!(
        inbound.decode_next(),
        Err(CloseReason::SecondSnapshot)
    ));
}
