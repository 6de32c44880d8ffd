//! Learners that connect before the leader has finished its election. An Apache ZooKeeper server
//! may finish its finalize wait first, and makes few connection attempts.

use ox_proto::time::MonotonicMs;
use ox_proto::{LearnerInfo, PacketType, PeerState, QuorumPacket, ServerId, Zxid};
use ox_zab::{DiskRequest, LinkId, NetworkAction, PeerInput, PeerOutput};

use super::harness::new_empty_member;
use super::unfollowed_leader::{deliver_vote, looking_vote};
use crate::simulation::support::{default_settings, ensemble_config};

pub(crate) fn follower_info(server: i64) -> QuorumPacket {
    let info = LearnerInfo {
        server: ServerId(server),
        protocol_version: LearnerInfo::PROTOCOL_VERSION,
        config_version: 0,
    };
    QuorumPacket::with_data(PacketType::FollowerInfo, Zxid::ZERO, info.to_bytes())
}

#[test]
fn learner_connecting_during_election_is_served_by_leader() {
    let mut peer = new_empty_member(default_settings(3), &ensemble_config(3, 0));
    peer.start(MonotonicMs(0));
    let (link, ended) = (LinkId(7), LinkId(8));
    for link in [link, ended] {
        peer.handle_input(MonotonicMs(0), PeerInput::Accepted { link });
        let packet = follower_info(2);
        peer.handle_input(MonotonicMs(0), PeerInput::Received { link, packet });
    }
    peer.handle_input(MonotonicMs(0), PeerInput::Closed { link: ended });
    deliver_vote(&mut peer, 0, 2, looking_vote(3, 1));
    assert_eq!(peer.state(), PeerState::Looking);
    let at = peer.poll_timeout().unwrap();
    peer.handle_input(at, PeerInput::Timeout { delivered: true });
    assert_eq!(peer.state(), PeerState::Leading);
    let outputs: Vec<_> = std::iter::from_fn(|| peer.poll_output()).collect();
    assert!(outputs.contains(&PeerOutput::from(DiskRequest::AcceptEpoch(1))));
    assert!(!outputs.contains(&NetworkAction::Close { link }.into()));
    let mut sent = Vec::new();
    for output in outputs {
        if let PeerOutput::Network(NetworkAction::Send { link, packet }) = output {
            sent.push((link, packet.r#type, packet.zxid));
        }
    }
    assert_eq!(sent, [(link, PacketType::LeaderInfo, Zxid::new(1, 0))]);
}

#[test]
fn second_packet_during_election_closes_link() {
    let mut peer = new_empty_member(default_settings(3), &ensemble_config(3, 0));
    peer.start(MonotonicMs(0));
    let link = LinkId(7);
    peer.handle_input(MonotonicMs(0), PeerInput::Accepted { link });
    for _ in 0..2 {
        let packet = follower_info(2);
        peer.handle_input(MonotonicMs(0), PeerInput::Received { link, packet });
    }
    let close = PeerOutput::Network(NetworkAction::Close { link });
    assert!(std::iter::from_fn(|| peer.poll_output()).any(|output| output == close));
}

#[test]
fn learner_connecting_during_election_is_closed_by_follower() {
    let mut peer = new_empty_member(default_settings(2), &ensemble_config(3, 0));
    peer.start(MonotonicMs(0));
    let link = LinkId(7);
    peer.handle_input(MonotonicMs(0), PeerInput::Accepted { link });
    let packet = follower_info(1);
    peer.handle_input(MonotonicMs(0), PeerInput::Received { link, packet });
    deliver_vote(&mut peer, 0, 3, looking_vote(3, 1));
    let at = peer.poll_timeout().unwrap();
    peer.handle_input(at, PeerInput::Timeout { delivered: true });
    assert_eq!(peer.state(), PeerState::Following);
    let close = PeerOutput::Network(NetworkAction::Close { link });
    assert!(std::iter::from_fn(|| peer.poll_output()).any(|output| output == close));
}
