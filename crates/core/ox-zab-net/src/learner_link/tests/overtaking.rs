//! Overtaking on a real socket, whose buffer holds several megabytes unless it is limited.

use socket2::SockRef;

use super::*;
use crate::parts::{DecodeOutcome, InboundDecoder};

#[tokio::test]
async fn urgent_packet_waits_for_little_of_a_backlog() {
    let (_transport, mut events, port) = start_leader_transport(test_link_settings()).await;
    let (mut stream, link) = connect_fake_learner(port, &mut events).await;
    SockRef::from(&stream)
        .set_recv_buffer_size(128 << 10)
        .unwrap();
    link.set_overtaking(Some(i64::MAX));
    let proposal = QuorumPacket::with_data(PacketType::Proposal, Zxid(1), vec![0; 100_000]);
    (0..100).for_each(|_| link.send(&proposal));
    link.flush();
    // The runtime has one thread, on which the writer runs until the socket is full.
    with_test_timeout(stream.peek(&mut [0])).await.unwrap();
    let ping = QuorumPacket::without_data(PacketType::Ping, Zxid(1));
    link.send_with_urgency(&ping, true);
    link.flush();

    let mut decoder = InboundDecoder::from_learner(MAX_PACKET_LENGTH, Vec::new());
    let mut received = Vec::new();
    while received.len() <= 100 {
        let read = with_test_timeout(stream.read_buf(decoder.buffer_mut())).await;
        assert_ne!(read.unwrap(), 0);
        while let DecodeOutcome::Packets(packets) = decoder.decode_next().unwrap() {
            received.extend(packets);
        }
    }
    let position = received.iter().position(|packet| *packet == ping).unwrap();
    assert!(position <= 10, "{position} proposals precede the ping");
}

#[tokio::test]
async fn learner_may_send_fragments_only_after_negotiation() {
    let (_transport, mut events, port) = start_leader_transport(test_link_settings()).await;
    for is_negotiated in [false, true] {
        let (mut stream, link) = connect_fake_learner(port, &mut events).await;
        link.set_overtaking(is_negotiated.then_some(1000));
        link.set_overtaking(None);
        let mut bytes = Vec::new();
        fragment::write_fragment(&[0; 10], false, &mut bytes);
        stream.write_all(&bytes).await.unwrap();
        drop(stream);
        let reason = expect_close_event(&mut events, link.id()).await;
        assert_eq!(
            matches!(reason, CloseReason::UnexpectedFragment),
            !is_negotiated,
            "{reason}"
        );
    }
}
