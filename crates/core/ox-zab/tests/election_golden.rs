//! Replays captured Apache ZooKeeper elections with one server replaced by Oxkeeper, which must
//! send identical bytes and elect the same leader.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;
use std::sync::Arc;

use ox_proto::time::MonotonicMs;
use ox_proto::{DataStatus, EnsembleConfig, MemberRole, Notification, PeerState, ServerId, Zxid};
use ox_zab::{Election, ElectionOutput, ElectionSettings, ElectionTiming};

/// Returns the messages of one direction of a captured connection.
fn read_captured_messages(stream: &str) -> Vec<Vec<u8>> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    let text = std::fs::read_to_string(directory.join(format!("{stream}.hex"))).unwrap();
    let mut bytes = &hex::decode(text.replace('\n', "")).unwrap()[..];
    if stream.ends_with("c2s") {
        // Skip the initial message: protocol version, server ID and length-prefixed address.
        let length = u32::from_be_bytes(bytes[16..20].try_into().unwrap());
        bytes = &bytes[20 + usize::try_from(length).unwrap()..];
    }
    let mut messages = Vec::new();
    while let Some((length, rest)) = bytes.split_first_chunk() {
        let length = usize::try_from(u32::from_be_bytes(*length)).unwrap();
        messages.push(rest[..length].to_vec());
        bytes = &rest[length..];
    }
    messages
}

/// An Oxkeeper election state machine that takes the place of one server when captured election
/// traffic is replayed.
struct ReplayedServer {
    election: Election,
    now_ms: MonotonicMs,
    sent: Vec<(ServerId, Vec<u8>)>,
}

impl ReplayedServer {
    /// Creates the election state machine for `server`, with the configuration that was used to
    /// capture the traffic.
    fn new(server: i64) -> Self {
        let notification =
            Notification::parse(&read_captured_messages("026-election-2-to-1.c2s")[0]).unwrap();
        let text = String::from_utf8(notification.config.unwrap().to_vec()).unwrap();
        let config = Arc::new(EnsembleConfig::parse(&text).unwrap());
        let settings = ElectionSettings {
            server: ServerId(server),
            role: MemberRole::Participant,
            committed: Arc::clone(&config),
            last_seen: config,
            reconfig_enabled: false,
            timing: ElectionTiming::default(),
        };
        Self {
            election: Election::new(settings),
            now_ms: MonotonicMs::START,
            sent: Vec::new(),
        }
    }

    fn start_round(&mut self, last_zxid: Zxid, current_epoch: i64) {
        self.election
            .start_round(self.now_ms, last_zxid, current_epoch);
        self.collect_outputs();
    }

    fn receive_message(&mut self, from: i64, message: &[u8]) {
        let notification = Notification::parse(message).unwrap();
        self.election
            .on_notification(self.now_ms, ServerId(from), &notification);
        self.collect_outputs();
    }

    /// Advances time past any wait for a better vote, and asserts the election result.
    #[track_caller]
    fn assert_elected(&mut self, leader: i64, state: PeerState) {
        if let Some(at) = self.election.poll_timeout() {
            self.now_ms = at;
            self.election.on_timeout(at, true);
            self.collect_outputs();
        }
        let vote = self.election.current_vote().unwrap();
        assert_eq!(
            (vote.leader, self.election.state()),
            (ServerId(leader), state)
        );
    }

    fn collect_outputs(&mut self) {
        while let Some(output) = self.election.poll_output() {
            match output {
                ElectionOutput::Send { to, notification } => {
                    // Strip the data status trailer, which Apache ZooKeeper ignores.
                    assert_eq!(notification.data, Some(DataStatus::default()));
                    let data = None;
                    let read = Notification {
                        data,
                        ..notification
                    };
                    self.sent.push((to, read.to_bytes()));
                }
                ElectionOutput::Elected { .. } => {}
                ElectionOutput::DialAll
                | ElectionOutput::AdoptConfig(_)
                | ElectionOutput::Excluded { .. } => panic!("{output:?}"),
            }
        }
    }

    /// Takes the messages sent to `server`.
    fn take_messages_to(&mut self, server: i64) -> Vec<Vec<u8>> {
        let mine = self.sent.extract_if(.., |(to, _)| *to == ServerId(server));
        mine.map(|(_, message)| message).collect()
    }
}

#[test]
fn cold_start_and_late_joiners_match_capture() {
    let (mut one, mut two) = (ReplayedServer::new(1), ReplayedServer::new(2));
    let from_two = read_captured_messages("026-election-2-to-1.c2s");
    let from_one = read_captured_messages("026-election-2-to-1.s2c");
    one.start_round(Zxid::ZERO, 0);
    two.start_round(Zxid::ZERO, 0);
    from_two
        .iter()
        .for_each(|message| one.receive_message(2, message));
    from_one
        .iter()
        .for_each(|message| two.receive_message(1, message));
    one.assert_elected(2, PeerState::Following);
    two.assert_elected(2, PeerState::Leading);
    assert_eq!(one.take_messages_to(2), from_one);
    assert_eq!(two.take_messages_to(1), from_two);

    one.election.on_epoch_established(1);
    two.election.on_epoch_established(1);
    for (server, late, observer) in [
        (&mut one, "053-election-3-to-1", "071-election-4-to-1"),
        (&mut two, "054-election-3-to-2", "073-election-4-to-2"),
    ] {
        // Server 3 first receives the last message that was queued while it was down.
        let mut expected = read_captured_messages(&format!("{late}.s2c"));
        assert_eq!(server.take_messages_to(3).pop(), Some(expected.remove(0)));
        for message in read_captured_messages(&format!("{late}.c2s")) {
            server.receive_message(3, &message);
        }
        assert_eq!(server.take_messages_to(3), expected);
        for message in read_captured_messages(&format!("{observer}.c2s")) {
            server.receive_message(4, &message);
        }
        assert_eq!(
            server.take_messages_to(4),
            read_captured_messages(&format!("{observer}.s2c"))
        );
    }
}

#[test]
fn follower_elections_after_two_failovers_match_capture() {
    let last = Zxid::new(1, 0x1c);
    let mut one = ReplayedServer::new(1);
    one.start_round(last, 1);
    for message in read_captured_messages("124-election-3-to-1.c2s") {
        one.receive_message(3, &message);
    }
    one.assert_elected(3, PeerState::Following);
    one.election.on_epoch_established(2);
    assert_eq!(
        one.take_messages_to(3),
        read_captured_messages("124-election-3-to-1.s2c")
    );

    let mut expected = read_captured_messages("137-election-2-to-1.s2c");
    assert_eq!(one.take_messages_to(2).pop(), Some(expected.remove(0)));
    let from_two = read_captured_messages("137-election-2-to-1.c2s");
    one.receive_message(2, &from_two[0]);
    one.start_round(last, 2);
    one.receive_message(2, &from_two[1]);
    one.assert_elected(2, PeerState::Following);
    one.election.on_epoch_established(3);
    assert_eq!(one.take_messages_to(2), expected);

    let mut expected = read_captured_messages("157-election-3-to-1.s2c");
    assert_eq!(one.take_messages_to(3).pop(), Some(expected.remove(0)));
    let from_three = read_captured_messages("157-election-3-to-1.c2s");
    one.receive_message(3, &from_three[0]);
    one.receive_message(3, &from_three[1]);
    one.start_round(last, 3);
    one.receive_message(3, &from_three[2]);
    one.receive_message(3, &from_three[3]);
    one.assert_elected(3, PeerState::Following);
    assert_eq!(one.take_messages_to(3), expected);
}

#[test]
fn reelection_of_former_leader_matches_capture() {
    let mut two = ReplayedServer::new(2);
    let from_one = read_captured_messages("137-election-2-to-1.s2c");
    let from_three = read_captured_messages("139-election-3-to-2.c2s");
    two.start_round(Zxid::new(1, 0x1d), 1);
    two.receive_message(1, &from_one[0]);
    two.receive_message(3, &from_three[0]);
    two.receive_message(1, &from_one[1]);
    two.receive_message(3, &from_three[1]);
    two.assert_elected(3, PeerState::Following);
    two.election.on_epoch_established(2);
    assert_eq!(
        two.take_messages_to(3),
        read_captured_messages("139-election-3-to-2.s2c")
    );

    two.start_round(Zxid::new(1, 0x1c), 2);
    two.receive_message(1, &from_one[2]);
    two.receive_message(1, &from_one[3]);
    two.assert_elected(2, PeerState::Leading);
    two.election.on_epoch_established(3);
    assert_eq!(
        two.take_messages_to(1),
        read_captured_messages("137-election-2-to-1.c2s")
    );

    let mut expected = read_captured_messages("156-election-3-to-2.s2c");
    assert_eq!(two.take_messages_to(3).pop(), Some(expected.remove(0)));
    for message in read_captured_messages("156-election-3-to-2.c2s") {
        two.receive_message(3, &message);
    }
    assert_eq!(two.take_messages_to(3), expected);
}

#[test]
fn late_server_finds_leader() {
    let mut three = ReplayedServer::new(3);
    three.start_round(Zxid::ZERO, 0);
    for (from, stream) in [(2, "054-election-3-to-2"), (1, "053-election-3-to-1")] {
        for message in read_captured_messages(&format!("{stream}.s2c")) {
            three.receive_message(from, &message);
        }
        assert_eq!(
            three.take_messages_to(from),
            read_captured_messages(&format!("{stream}.c2s"))
        );
    }
    three.assert_elected(2, PeerState::Following);
}
