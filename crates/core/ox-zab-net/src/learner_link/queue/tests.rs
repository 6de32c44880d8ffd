use ox_proto::{PacketType, Zxid};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::CloseReason;
use crate::parts::{DecodeOutcome, InboundDecoder};

const MAX_LEAD_MS: i64 = 20_000;
const LARGE: usize = 1000;

/// A queue that is connected to a decoder. Packets are numbered from 0 as they are queued.
struct TestLink {
    queue: LinkQueue<()>,
    decoder: InboundDecoder,
    now: MonotonicMs,
    sent: Vec<QuorumPacket>,
    received: Vec<usize>,
}

impl TestLink {
    fn new(max_lead_ms: Option<i64>) -> Self {
        let mut queue = LinkQueue::new(QueueSizes {
            batch_bytes: 400,
            backlog_bytes: 100,
            fragment_bytes: 100,
            socket_bytes: 0,
        });
        queue.set_overtaking(max_lead_ms);
        Self {
            queue,
            decoder: InboundDecoder::from_learner(LARGE, Vec::new()),
            now: MonotonicMs(0),
            sent: Vec::new(),
            received: Vec::new(),
        }
    }

    fn push(&mut self, r#type: PacketType, length: usize) {
        let zxid = Zxid(self.sent.len().try_into().unwrap());
        let packet = QuorumPacket::with_data(r#type, zxid, vec![7; length]);
        self.queue.push_packet(&packet, r#type == PacketType::Ping);
        self.sent.push(packet);
    }

    /// Queues an urgent packet for each `u`, a small one for each `s`, one that fills a batch for each `M`,
    /// and a large one for each `L`.
    fn push_all(&mut self, kinds: &str) {
        for kind in kinds.chars() {
            match kind {
                'u' => self.push(PacketType::Ping, 0),
                's' => self.push(PacketType::Commit, 0),
                'M' => self.push(PacketType::Proposal, 400),
                _ => self.push(PacketType::Proposal, LARGE),
            }
        }
    }

    /// Performs the next write in `duration_ms`. Returns whether there was one.
    fn write(&mut self, duration_ms: i64) -> bool {
        let Some(LinkWrite::Chunk(chunk)) = self.queue.poll_write(|| self.now) else {
            return false;
        };
        self.decoder.buffer_mut().extend_from_slice(&chunk.bytes);
        self.now += duration_ms;
        self.queue.on_written(chunk, || self.now);
        while let DecodeOutcome::Packets(packets) = self.decoder.decode_next().unwrap() {
            for packet in packets {
                let number = usize::try_from(packet.zxid.0).unwrap();
                assert_eq!(packet, self.sent[number]);
                self.received.push(number);
            }
        }
        true
    }

    fn drain(&mut self) -> Vec<usize> {
        while self.write(0) {}
        assert_eq!((self.queue.bytes, self.queue.packets), (0, 0));
        assert!(self.decoder.is_at_packet_boundary());
        std::mem::take(&mut self.received)
    }
}

#[test]
fn urgent_packets_overtake_only_a_backlog() {
    let mut link = TestLink::new(Some(MAX_LEAD_MS));
    link.push_all("suLsuLu");
    assert_eq!(link.drain(), [0, 1, 4, 6, 2, 3, 5]);
}

#[test]
fn slow_link_without_overtaking_gets_whole_packets_in_order() {
    let mut link = TestLink::new(None);
    link.push_all("LLLu");
    for count in 1..=4 {
        link.write(1000);
        assert_eq!(link.received, Vec::from_iter(0..count));
    }
}

#[test]
fn packets_queued_before_overtaking_was_on_are_not_overtaken() {
    let mut link = TestLink::new(None);
    link.push_all("LuL");
    link.queue.set_overtaking(Some(MAX_LEAD_MS));
    link.push_all("Lu");
    assert_eq!(link.drain(), [0, 1, 2, 4, 3]);
}

#[test]
fn large_packet_is_interrupted_before_the_link_has_been_slow() {
    let mut link = TestLink::new(Some(MAX_LEAD_MS));
    link.push_all("L");
    link.write(0);
    link.push_all("u");
    assert_eq!(link.drain(), [1, 0]);
}

#[test]
fn full_batch_is_interrupted_only_on_a_slow_link() {
    for (duration_ms, expected) in [(1, [0, 1, 2]), (SLOW_WRITE_MS, [0, 2, 1])] {
        let mut link = TestLink::new(Some(MAX_LEAD_MS));
        link.push_all("MM");
        link.write(duration_ms);
        link.write(0);
        link.push_all("u");
        assert_eq!(link.drain(), expected);
    }
}

#[test]
fn packet_is_not_overtaken_after_the_maximum_lead() {
    let mut link = TestLink::new(Some(MAX_LEAD_MS));
    link.push_all("LLL");
    link.write(MAX_LEAD_MS);
    link.push_all("L");
    link.write(0);
    link.push_all("u");
    assert_eq!(link.drain(), [0, 1, 2, 4, 3]);
}

#[test]
fn every_packet_arrives_and_only_urgent_ones_overtake_ordinary_ones() {
    for seed in 0..200 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut link = TestLink::new(Some(500));
        for _ in 0..100 {
            let length = LARGE >> random.random_range(0..10);
            match random.random_range(0..40) {
                0 => link
                    .queue
                    .set_overtaking(random.random_bool(0.7).then_some(500)),
                1..8 => link.push(PacketType::Ping, length),
                8..20 => link.push(PacketType::Proposal, length),
                _ => _ = link.write(random.random_range(0..70)),
            }
        }
        let received = link.drain();
        assert_eq!(received.len(), link.sent.len(), "seed {seed}");
        for (position, &first) in received.iter().enumerate() {
            for &overtaken in received[position + 1..]
                .iter()
                .filter(|&&later| later <= first)
            {
                let types = [first, overtaken].map(|number| link.sent[number].r#type);
                assert_eq!(
                    types,
                    [PacketType::Ping, PacketType::Proposal],
                    "seed {seed}"
                );
            }
        }
    }
}

#[test]
fn endless_truncated_and_nested_fragments_are_rejected() {
    let (mut nested, mut snap) = (Vec::new(), Vec::new());
    write_fragment(&[], true, &mut nested);
    QuorumPacket::write(PacketType::Snap, Zxid::ZERO, None, &mut snap);
    for (piece, is_last, count) in [
        (&[0; LARGE][..], false, 300),
        (&snap[..10], true, 1),
        (&snap[..], true, 1),
        (&nested[..], true, 1),
    ] {
        let mut bytes = Vec::new();
        write_fragment(piece, is_last, &mut bytes);
        let mut decoder = InboundDecoder::from_learner(LARGE, bytes.repeat(count));
        assert!(matches!(
            decoder.decode_next(),
            Err(CloseReason::Malformed(_))
        ));
    }
}
