//! Replays a captured Apache ZooKeeper observer master with Oxkeeper in its place, which must send
//! identical packets to the leader and the observer. Pings are excluded, because they depend on
//! timing and on session state outside this crate.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use ox_jute::Jute;
use ox_proto::time::MonotonicMs;
use ox_proto::{
    EnsembleConfig, MemberRole, Notification, PacketType, PeerState, QuorumPacket, ServerId, Zxid,
};
use ox_zab::{
    CoreAction, DiskCompletion, DiskRequest, ElectionTiming, InitialMembership, LinkId, LogHistory,
    NetworkAction, ObserverSettings, Peer, PeerInput, PeerOutput, PersistedEpochs, ZabSettings,
};

const FOLLOWER_ID: ServerId = ServerId(1);
const LEADER_ID: ServerId = ServerId(2);

/// The ID of the follower's connection to the leader.
const LEADER_LINK: LinkId = LinkId(1);
const OBSERVER_LINK: LinkId = LinkId(2);

/// The captured bytes of one direction of a connection.
struct CapturedStream {
    bytes: Vec<u8>,
    /// The offset of the next byte to replay.
    at: usize,
}

impl CapturedStream {
    fn read(name: &str) -> Self {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
        let text = std::fs::read_to_string(directory.join(format!("{name}.hex"))).unwrap();
        let bytes = hex::decode(text.replace('\n', "")).unwrap();
        Self { bytes, at: 0 }
    }

    /// Returns the packets from the current offset up to `end`.
    fn packets_up_to(&mut self, end: usize) -> Vec<QuorumPacket> {
        let packets = parse_packets(&self.bytes[self.at..end]);
        self.at = end;
        packets
    }
}

fn parse_packets(mut bytes: &[u8]) -> Vec<QuorumPacket> {
    let mut packets = Vec::new();
    while !bytes.is_empty() {
        let (packet, length) = QuorumPacket::parse(bytes, 1 << 20).unwrap().unwrap();
        packets.push(packet);
        bytes = &bytes[length..];
    }
    packets
}

fn encode_without_pings(packets: &[QuorumPacket]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for packet in packets {
        if packet.r#type != PacketType::Ping {
            packet.encode(&mut bytes);
        }
    }
    bytes
}

/// The Oxkeeper peer that takes the place of the follower when captured traffic is replayed.
struct ReplayedFollower {
    peer: Peer,
    /// The captured traffic that the follower received from the leader.
    leader: CapturedStream,
    observer: CapturedStream,
    /// The packets that the follower has sent to the leader.
    sent_to_leader: Vec<QuorumPacket>,
    sent_to_observer: Vec<QuorumPacket>,
    states: usize,
}

impl ReplayedFollower {
    /// Creates a follower that has elected the leader and connected to it.
    fn new_connected() -> Self {
        let leader = CapturedStream::read("008-learner-1-to-2.s2c");
        let text = parse_packets(&leader.bytes[44..199])[0]
            .data
            .clone()
            .unwrap();
        let config = EnsembleConfig::parse(std::str::from_utf8(&text).unwrap()).unwrap();
        let config = Arc::new(config);
        let settings = ZabSettings {
            // The captured follower sent a snapshot, because its log did not go back far enough.
            force_snapshot_sync: true,
            observers: ObserverSettings {
                master_limit: Some(1 << 20),
                ..ObserverSettings::default()
            },
            ..ZabSettings::with_tick_ms(FOLLOWER_ID, 1000)
        };
        let membership = InitialMembership {
            proposed: None,
            role: MemberRole::Participant,
            config,
            epochs: PersistedEpochs {
                accepted: 0,
                current: Some(0),
            },
            timing: ElectionTiming::default(),
        };
        let mut follower = Self {
            peer: Peer::new_member(settings, membership, LogHistory::new(Zxid::ZERO, 500)),
            leader,
            observer: CapturedStream::read("016-learner-4-to-om.c2s"),
            sent_to_leader: Vec::new(),
            sent_to_observer: Vec::new(),
            states: 0,
        };
        follower.peer.start(MonotonicMs(0));
        let notification = Notification {
            state: Some(PeerState::Looking),
            leader: LEADER_ID,
            zxid: Zxid::ZERO,
            election_epoch: 1,
            peer_epoch: 0,
            version: Notification::FORMAT_VERSION,
            config: None,
            data: None,
        };
        let from = LEADER_ID;
        follower.handle_input(PeerInput::Notification {
            from,
            notification: Box::new(notification),
        });
        let (server, link) = (LEADER_ID, Some(LEADER_LINK));
        follower.handle_input(PeerInput::Dialed { server, link });
        follower
    }

    fn handle_input(&mut self, input: PeerInput) {
        self.peer.handle_input(MonotonicMs(0), input);
        self.process_outputs();
    }

    fn process_outputs(&mut self) {
        while let Some(output) = self.peer.poll_output() {
            match output {
                PeerOutput::Network(NetworkAction::Send {
                    link: LEADER_LINK,
                    packet,
                }) => self.sent_to_leader.push(packet),
                PeerOutput::Network(NetworkAction::Send {
                    link: OBSERVER_LINK,
                    packet,
                }) => self.sent_to_observer.push(packet),
                PeerOutput::Core(CoreAction::SendSnapshot {
                    link: OBSERVER_LINK,
                }) => self.states += 1,
                PeerOutput::Core(CoreAction::Append { record, .. }) => {
                    self.peer
                        .handle_input(MonotonicMs(0), PeerInput::Flushed(record.header.zxid));
                }
                PeerOutput::Disk(request) => {
                    let done = match *request {
                        DiskRequest::AcceptEpoch(epoch) => DiskCompletion::EpochAccepted(epoch),
                        DiskRequest::AnnounceEpoch(epoch) => DiskCompletion::EpochAnnounced(epoch),
                        DiskRequest::StoreCurrentEpoch(epoch) => {
                            DiskCompletion::CurrentEpochStored(epoch)
                        }
                        other => panic!("unexpected {other:?}"),
                    };
                    self.peer
                        .handle_input(MonotonicMs(0), PeerInput::Done(done));
                }
                _ => {}
            }
        }
    }

    /// Replays the leader's stream up to offset `end`.
    fn replay_leader(&mut self, end: usize) {
        for packet in self.leader.packets_up_to(end) {
            self.handle_input(PeerInput::Received {
                link: LEADER_LINK,
                packet,
            });
        }
    }

    /// Replays the observer's stream up to offset `end`.
    fn replay_observer(&mut self, end: usize) {
        for packet in self.observer.packets_up_to(end) {
            self.handle_input(PeerInput::Received {
                link: OBSERVER_LINK,
                packet,
            });
        }
    }

    /// Replays the requests of the follower's own clients: reads them from the given byte range of
    /// the captured traffic, and forwards them to the leader.
    fn replay_client_requests(&mut self, byte_range: Range<usize>) {
        let stream = CapturedStream::read("008-learner-1-to-2.c2s");
        for packet in parse_packets(&stream.bytes[byte_range]) {
            self.peer.send_to_leader(MonotonicMs(0), packet);
        }
        self.process_outputs();
    }
}

#[test]
fn observer_master_traffic_matches_capture() {
    let mut follower = ReplayedFollower::new_connected();
    follower.replay_leader(219);
    follower.replay_client_requests(124..164);
    follower.replay_leader(327);
    follower.replay_client_requests(184..281);
    follower.replay_leader(454);

    follower.handle_input(PeerInput::AcceptedObserver {
        link: OBSERVER_LINK,
    });
    follower.replay_observer(104);
    assert_eq!(follower.states, 1);

    // The observer forwards a new session, a write and a sync.
    follower.replay_observer(184);
    follower.replay_leader(602);
    follower.replay_observer(281);
    follower.replay_leader(749);
    follower.replay_observer(341);
    follower.replay_leader(769);
    // A local client writes.
    follower.replay_client_requests(642..739);
    follower.replay_leader(896);
    // The session of that client moves to the observer.
    follower.replay_observer(445);
    follower.replay_leader(965);

    follower.handle_input(PeerInput::Closed {
        link: OBSERVER_LINK,
    });
    follower.replay_leader(1373);

    let up = CapturedStream::read("008-learner-1-to-2.c2s").packets_up_to(1299);
    assert_eq!(
        hex::encode(encode_without_pings(&follower.sent_to_leader)),
        hex::encode(encode_without_pings(&up))
    );
    let mut down = CapturedStream::read("016-learner-4-to-om.s2c");
    let mut expected = down.packets_up_to(44);
    // Skip the snapshot, which has no packet framing.
    down.at = 714;
    expected.extend(down.packets_up_to(1360));
    assert_eq!(
        hex::encode(encode_without_pings(&follower.sent_to_observer)),
        hex::encode(encode_without_pings(&expected))
    );
}
