//! A learner that never finishes synchronizing.

use bytes::Bytes;
use ox_proto::time::MonotonicMs;
use ox_proto::{PacketType, QuorumPacket, Zxid};
use ox_zab::{DiskCompletion, LinkId, NetworkAction, Peer, PeerInput, PeerOutput};

use super::harness::new_empty_member;
use super::pending_links::follower_info;
use super::unfollowed_leader::{deliver_vote, looking_vote};
use crate::simulation::support::{default_settings, ensemble_config};

const FOLLOWER_LINK: LinkId = LinkId(1);
const SLOW_FOLLOWER_LINK: LinkId = LinkId(2);
const EPOCH_START: Zxid = Zxid(1 << 32);

fn deliver_packet(peer: &mut Peer, link: LinkId, packet: QuorumPacket) {
    peer.handle_input(MonotonicMs(0), PeerInput::Received { link, packet });
}

/// Returns a leader that is serving with server 2, while server 1 has not acknowledged NEWLEADER.
fn leader_with_slow_follower() -> Peer {
    let mut peer = new_empty_member(default_settings(3), &ensemble_config(3, 0));
    peer.start(MonotonicMs(0));
    for elector in [1, 2] {
        deliver_vote(&mut peer, 0, elector, looking_vote(3, 1));
    }
    for (link, server) in [(FOLLOWER_LINK, 2), (SLOW_FOLLOWER_LINK, 1)] {
        peer.handle_input(MonotonicMs(0), PeerInput::Accepted { link });
        deliver_packet(&mut peer, link, follower_info(server));
    }
    peer.handle_input(
        MonotonicMs(0),
        PeerInput::Done(DiskCompletion::EpochAccepted(1)),
    );
    for link in [FOLLOWER_LINK, SLOW_FOLLOWER_LINK] {
        let epoch = Bytes::from_static(&[0; 4]);
        let packet = QuorumPacket::with_data(PacketType::AckEpoch, Zxid::ZERO, epoch);
        deliver_packet(&mut peer, link, packet);
    }
    peer.handle_input(
        MonotonicMs(0),
        PeerInput::Done(DiskCompletion::CurrentEpochStored(1)),
    );
    deliver_packet(
        &mut peer,
        FOLLOWER_LINK,
        QuorumPacket::without_data(PacketType::Ack, EPOCH_START),
    );
    assert_eq!(peer.next_zxid(), Some(Zxid::new(1, 1)));
    while peer.poll_output().is_some() {}
    peer
}

#[test]
fn buffer_is_bounded_when_newleader_is_never_acknowledged() {
    let mut peer = leader_with_slow_follower();
    let payload = Bytes::from(vec![0; 1 << 20]);
    let close = |link| PeerOutput::Network(NetworkAction::Close { link });
    let mut kept = 0;
    let mut is_closed = false;
    while !is_closed {
        let zxid = peer.next_zxid().unwrap();
        peer.propose(MonotonicMs(0), zxid, payload.clone());
        // Keep the learner from timing out.
        deliver_packet(
            &mut peer,
            SLOW_FOLLOWER_LINK,
            QuorumPacket::without_data(PacketType::Ack, zxid),
        );
        while let Some(output) = peer.poll_output() {
            is_closed |= output == close(SLOW_FOLLOWER_LINK);
            assert_ne!(output, close(FOLLOWER_LINK));
        }
        kept += 1;
        assert!(kept <= 256, "{kept} MiB");
    }
    assert!(200 < kept, "{kept} MiB");
}
