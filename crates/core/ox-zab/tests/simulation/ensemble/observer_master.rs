//! Observers that connect to followers rather than to the leader.

use bytes::Bytes;
use ox_proto::time::MonotonicMs;
use ox_proto::{Id, LearnerInfo, OpCode, PacketType, PeerState, QuorumPacket, ServerId, Zxid};
use ox_zab::{
    CoreAction, NetworkAction, ObserverSettings, PeerInput, PeerOutput, ServingRole, ZabSettings,
};

use super::harness::{FakeLearner, SimulatedEnsemble, new_empty_member};
use super::unfollowed_leader::{deliver_vote, looking_vote};
use crate::simulation::support::{default_settings, ensemble_config};

/// Returns a serving ensemble of three voters and `observers` observers.
fn start_ensemble(observers: i64, configure: impl Fn(&mut ZabSettings)) -> SimulatedEnsemble {
    let config = ensemble_config(3, observers);
    let mut world = SimulatedEnsemble::new((1..=3 + observers).map(|id| {
        let mut settings = default_settings(id);
        settings.observers.master_limit = Some(1 << 20);
        settings.observers.seed = u64::try_from(id).unwrap();
        configure(&mut settings);
        (id, new_empty_member(settings, &config))
    }));
    for server in 1..=3 + observers {
        world.start(server);
    }
    world.run_until(5000, |world| {
        (1..=3 + observers).all(|id| world.server_mut(id).role.is_some())
    });
    assert_eq!(world.leader(), Some(ServerId(3)));
    world
}

fn request_packet(session: i64, cxid: i32, op: OpCode) -> QuorumPacket {
    let data = [
        &session.to_be_bytes()[..],
        &cxid.to_be_bytes(),
        &op.code().to_be_bytes(),
        b"body",
    ];
    QuorumPacket {
        authinfo: Some([Id::new("ip", "127.0.0.1")].into()),
        ..QuorumPacket::with_data(PacketType::Request, QuorumPacket::NO_ZXID, data.concat())
    }
}

fn revalidation_packet(session: i64) -> QuorumPacket {
    let data = [&session.to_be_bytes()[..], &6000_i32.to_be_bytes()].concat();
    QuorumPacket::with_data(PacketType::Revalidate, QuorumPacket::NO_ZXID, data)
}

/// Performs the handshake of an observer whose last zxid is `last_zxid`.
fn register_observer(
    ensemble: &mut SimulatedEnsemble,
    learner: FakeLearner,
    sid: i64,
    last_zxid: Zxid,
) {
    let info = LearnerInfo {
        server: ServerId(sid),
        protocol_version: LearnerInfo::PROTOCOL_VERSION,
        config_version: 0,
    };
    let zxid = Zxid::ZERO;
    let packet = QuorumPacket::with_data(PacketType::ObserverInfo, zxid, info.to_bytes());
    ensemble.send_from_fake_learner(learner, packet);
    let epoch = ensemble.take_received(learner);
    assert_eq!(
        packet_types_and_zxids(&epoch),
        [(PacketType::LeaderInfo, Zxid::new(1, 0))]
    );
    let current = Bytes::from_static(&[0; 4]);
    let packet = QuorumPacket::with_data(PacketType::AckEpoch, last_zxid, current);
    ensemble.send_from_fake_learner(learner, packet);
}

fn packet_types_and_zxids(packets: &[QuorumPacket]) -> Vec<(PacketType, Zxid)> {
    let packets = packets.iter();
    packets.map(|packet| (packet.r#type, packet.zxid)).collect()
}

fn ack_packet(zxid: Zxid) -> QuorumPacket {
    QuorumPacket::without_data(PacketType::Ack, zxid)
}

const EPOCH_START: Zxid = Zxid(1 << 32);

fn zxid_in_epoch_1(counter: u32) -> Zxid {
    Zxid::new(1, counter)
}

#[test]
fn observers_receive_all_commits_through_followers() {
    let mut world = start_ensemble(2, |_| {});
    for observer in [4, 5] {
        let master = world.connected_servers(observer);
        assert!(master == [1] || master == [2], "{master:?}");
        assert_eq!(
            world.server_mut(observer).role,
            Some((ServingRole::Observing, 1))
        );
    }
    for cxid in 0..3 {
        world.propose(7, cxid);
    }
    world.deliver_ready_events();
    for server in 1..=5 {
        let applied = &world.server_mut(server).applied;
        assert_eq!(
            *applied,
            [zxid_in_epoch_1(1), zxid_in_epoch_1(2), zxid_in_epoch_1(3)],
            "{server}"
        );
    }
}

#[test]
fn observer_request_reaches_leader_unchanged() {
    let mut world = start_ensemble(1, |_| {});
    let asked = request_packet(7, 1, OpCode::Create);
    world.forward_to_leader(4, asked.clone());
    world.deliver_ready_events();
    let came = &world.server_mut(3).requests;
    assert_eq!(
        *came,
        [(asked.data.unwrap(), asked.authinfo.unwrap().to_vec())]
    );
    assert_eq!(world.server_mut(4).applied, [zxid_in_epoch_1(1)]);
}

#[test]
fn responses_are_routed_to_their_origin() {
    let mut world = start_ensemble(1, |_| {});
    let master = world.connected_servers(4)[0];
    for first in [master, 4] {
        let second = master + 4 - first;
        for origin in [first, second] {
            world.forward_to_leader(origin, request_packet(7, 1, OpCode::Sync));
            world.deliver_ready_events();
        }
        let before = world.server_mut(first).synced;
        for answered in 1..=2 {
            world.answer_sync();
            assert_eq!(world.server_mut(first).synced, before + 1);
            assert_eq!(world.server_mut(second).synced, before + answered - 1);
        }
    }
    world.forward_to_leader(4, revalidation_packet(7));
    world.forward_to_leader(master, revalidation_packet(8));
    world.forward_to_leader(master, revalidation_packet(9));
    world.deliver_ready_events();
    let answer = |session: i64| Bytes::from([&session.to_be_bytes()[..], &[1]].concat());
    assert_eq!(world.server_mut(4).revalidated, [answer(7)]);
    assert_eq!(world.server_mut(master).revalidated, [answer(8), answer(9)]);
    // A successful revalidation also touches the session.
    assert_eq!(
        world.server_mut(master).touched,
        [&7_i64.to_be_bytes()[..], &6000_i32.to_be_bytes()].concat()
    );
}

#[test]
fn sync_response_follows_earlier_commits() {
    let mut world = start_ensemble(0, |_| {});
    let learner = world.connect_fake_learner(1, true);
    register_observer(&mut world, learner, 4, EPOCH_START);
    world.send_from_fake_learner(learner, ack_packet(EPOCH_START));
    world.take_received(learner);
    world.hang_disk(1);
    world.propose(7, 1);
    world.deliver_ready_events();
    // The transaction is committed, although this follower has not logged it.
    world.send_from_fake_learner(learner, request_packet(7, 2, OpCode::Sync));
    world.answer_sync();
    let mut heard = packet_types_and_zxids(&world.take_received(learner));
    heard.retain(|&(kind, _)| kind != PacketType::Ping);
    assert_eq!(
        heard,
        [
            (PacketType::Inform, zxid_in_epoch_1(1)),
            (PacketType::Sync, Zxid::ZERO)
        ]
    );
}

#[test]
fn observer_session_touches_reach_leader() {
    let mut world = start_ensemble(1, |_| {});
    let touched = [&7_i64.to_be_bytes()[..], &6000_i32.to_be_bytes()].concat();
    world.server_mut(4).touched.clone_from(&touched);
    world.run_for(1500);
    assert_eq!(world.server_mut(3).touched, touched);
}

#[test]
fn observer_fails_over_to_next_follower() {
    let mut world = start_ensemble(1, |_| {});
    world.propose(7, 1);
    world.deliver_ready_events();
    let master = world.connected_servers(4)[0];
    world.kill_server(master);
    assert_eq!(world.server_mut(4).role, None);
    let other = 3 - master;
    world.run_until(1000, |world| world.server_mut(4).role.is_some());
    assert_eq!(world.connected_servers(4), [other]);
    world.propose(7, 2);
    world.deliver_ready_events();
    assert_eq!(
        world.server_mut(4).applied,
        [zxid_in_epoch_1(1), zxid_in_epoch_1(2)]
    );
}

#[test]
fn follower_disconnects_observers_when_leader_is_lost() {
    let mut world = start_ensemble(1, |_| {});
    world.kill_server(3);
    assert_eq!(world.server_mut(4).role, None);
    world.run_until(5000, |world| {
        world.server_mut(4).role == Some((ServingRole::Observing, 2))
    });
}

#[test]
fn observer_is_synchronized_from_follower_history() {
    let mut world = start_ensemble(0, |_| {});
    for cxid in 0..3 {
        world.propose(7, cxid);
    }
    world.deliver_ready_events();
    let learner = world.connect_fake_learner(1, true);
    register_observer(&mut world, learner, 4, zxid_in_epoch_1(1));
    let sent = world.take_received(learner);
    assert_eq!(
        packet_types_and_zxids(&sent),
        [
            (PacketType::Diff, zxid_in_epoch_1(3)),
            (PacketType::Proposal, zxid_in_epoch_1(2)),
            (PacketType::Commit, zxid_in_epoch_1(2)),
            (PacketType::Proposal, zxid_in_epoch_1(3)),
            (PacketType::Commit, zxid_in_epoch_1(3)),
            (PacketType::NewLeader, EPOCH_START),
        ]
    );
    // Commits during synchronization are buffered.
    world.propose(7, 4);
    world.deliver_ready_events();
    assert_eq!(world.take_received(learner), []);
    world.send_from_fake_learner(learner, ack_packet(EPOCH_START));
    let mut sent = packet_types_and_zxids(&world.take_received(learner));
    sent.retain(|&(kind, _)| kind != PacketType::Ping);
    let up_to_date = (PacketType::UpToDate, QuorumPacket::NO_ZXID);
    assert_eq!(sent, [up_to_date, (PacketType::Inform, zxid_in_epoch_1(4))]);
    world.send_from_fake_learner(learner, ack_packet(EPOCH_START));
    world.run_for(1000);
    let mut pings = packet_types_and_zxids(&world.take_received(learner));
    // The joined voters are announced with a negative zxid.
    pings.retain(|&(_, zxid)| zxid >= Zxid::ZERO);
    assert!((2..=3).contains(&pings.len()), "{pings:?}");
    assert!(
        pings
            .iter()
            .all(|ping| *ping == (PacketType::Ping, zxid_in_epoch_1(4)))
    );
}

#[test]
fn observer_ahead_of_follower_is_not_truncated() {
    let mut world = start_ensemble(0, |_| {});
    world.propose(7, 1);
    world.deliver_ready_events();
    let learner = world.connect_fake_learner(1, true);
    register_observer(&mut world, learner, 4, zxid_in_epoch_1(3));
    world.propose(7, 2);
    world.deliver_ready_events();
    assert_eq!(world.take_received(learner), []);
    world.propose(7, 3);
    world.deliver_ready_events();
    let sent = packet_types_and_zxids(&world.take_received(learner));
    assert_eq!(
        sent,
        [
            (PacketType::Diff, zxid_in_epoch_1(3)),
            (PacketType::NewLeader, EPOCH_START)
        ]
    );
}

#[test]
fn lagging_observer_is_disconnected() {
    let mut world = start_ensemble(0, |settings| settings.observers.master_limit = Some(100));
    let learner = world.connect_fake_learner(1, true);
    register_observer(&mut world, learner, 4, EPOCH_START);
    // 36 bytes each.
    world.propose(7, 1);
    world.propose(7, 2);
    world.deliver_ready_events();
    assert!(!world.is_closed(learner));
    world.propose(7, 3);
    world.deliver_ready_events();
    assert!(world.is_closed(learner));
}

#[test]
fn followers_and_unexpected_packets_are_rejected() {
    let mut world = start_ensemble(0, |_| {});
    let info = LearnerInfo {
        server: ServerId(2),
        protocol_version: LearnerInfo::PROTOCOL_VERSION,
        config_version: 0,
    };
    let follower = QuorumPacket::with_data(PacketType::FollowerInfo, EPOCH_START, info.to_bytes());
    for first in [follower, ack_packet(EPOCH_START)] {
        let learner = world.connect_fake_learner(1, true);
        world.send_from_fake_learner(learner, first);
        assert!(world.is_closed(learner));
        assert_eq!(world.take_received(learner), []);
    }
    let learner = world.connect_fake_learner(1, true);
    register_observer(&mut world, learner, 4, EPOCH_START);
    world.send_from_fake_learner(learner, request_packet(7, 1, OpCode::Create));
    assert!(world.is_closed(learner));
    assert!(world.server_mut(3).requests.is_empty());
}

#[test]
fn only_serving_follower_accepts_observers() {
    let mut world = start_ensemble(1, |_| {});
    for server in [3, 4] {
        let learner = world.connect_fake_learner(server, true);
        world.deliver_ready_events();
        assert!(world.is_closed(learner), "{server}");
    }
    let mut off = start_ensemble(1, |settings| settings.observers.master_limit = None);
    assert_eq!(off.connected_servers(4), [3]);
    let learner = off.connect_fake_learner(1, true);
    off.deliver_ready_events();
    assert!(off.is_closed(learner));
}

/// The limit on concurrent synchronizations applies to both the leader and an observer master.
#[test]
fn concurrent_observer_syncs_are_limited() {
    for (server, by_master) in [(1, true), (3, false)] {
        for by_snapshot in [false, true] {
            let mut world = start_ensemble(0, |settings| {
                settings.force_snapshot_sync = by_snapshot;
                let (few, many) = (1, 9);
                let (snaps, diffs) = if by_snapshot {
                    (few, many)
                } else {
                    (many, few)
                };
                settings.leader.max_concurrent_snap_syncs = snaps;
                settings.leader.max_concurrent_diff_syncs = diffs;
            });
            let first = world.connect_fake_learner(server, by_master);
            register_observer(&mut world, first, 4, EPOCH_START);
            let second = world.connect_fake_learner(server, by_master);
            register_observer(&mut world, second, 5, EPOCH_START);
            assert!(!world.is_closed(first) && world.is_closed(second));
            assert_eq!(world.take_received(second), []);
            world.send_from_fake_learner(first, ack_packet(EPOCH_START));
            let third = world.connect_fake_learner(server, by_master);
            register_observer(&mut world, third, 6, EPOCH_START);
            assert!(!world.is_closed(third));
        }
    }
}

#[test]
fn observer_applies_reconnect_and_election_delays() {
    let mut settings = default_settings(4);
    settings.observers = ObserverSettings {
        reconnect_delay_ms: 1000,
        election_delay_ms: 1000,
        ..ObserverSettings::default()
    };
    let mut peer = new_empty_member(settings, &ensemble_config(3, 1));
    peer.start(MonotonicMs(0));
    for voter in [1, 2, 3] {
        let state = Some(match voter {
            3 => PeerState::Leading,
            _ => PeerState::Following,
        });
        deliver_vote(
            &mut peer,
            0,
            voter,
            ox_proto::Notification {
                state,
                ..looking_vote(3, 1)
            },
        );
    }
    assert_eq!(peer.state(), PeerState::Observing);
    let dial = PeerOutput::Network(NetworkAction::Dial {
        server: ServerId(3),
    });
    assert!(!std::iter::from_fn(|| peer.poll_output()).any(|output| output == dial));
    let at = peer.poll_timeout().unwrap();
    assert!((1..1000).contains(&at.0));
    peer.handle_input(at, PeerInput::Timeout { delivered: true });
    assert_eq!(peer.poll_output(), Some(dial));
    let (server, link) = (ServerId(3), None);
    peer.handle_input(at, PeerInput::Dialed { server, link });
    assert!(matches!(
        peer.poll_output(),
        Some(PeerOutput::Core(CoreAction::Report(_)))
    ));
    assert_eq!(peer.poll_output(), None);
    let again = peer.poll_timeout().unwrap();
    assert!((at + 1..at + 1000).contains(&again));
    peer.handle_input(again - 1, PeerInput::Timeout { delivered: true });
    assert_eq!(peer.poll_output(), None);
    peer.handle_input(again, PeerInput::Timeout { delivered: true });
    assert!(matches!(
        peer.poll_output(),
        Some(PeerOutput::Network(NetworkAction::Notify { .. }))
    ));
}

/// The next leader could assign another ID if only the observer had stored this one.
#[test]
fn observer_receives_the_cluster_id_only_after_a_voter_has_stored_it() {
    for uses_masters in [false, true] {
        let mut world = start_ensemble(1, |settings| {
            settings.observers.master_limit.take_if(|_| !uses_masters);
        });
        (1..=3).for_each(|id| world.hang_disk(id));
        world.propose(1, 1);
        world.flush(3);
        let cluster = world.server_mut(3).peer.data_status().lineage.cluster;
        assert!(cluster.is_assigned());
        world.run_for(1000);
        assert!(!world.server_mut(4).cluster.is_assigned());
        (1..=3).for_each(|id| world.heal_disk(id));
        assert_eq!(world.server_mut(4).cluster, cluster);
    }
}
