//! Fuzzes an ensemble member with arbitrary peer messages in any order.
//!
//! The input is a script: one byte per event, followed by its arguments, which are kept small so
//! that they often coincide. The driver honors its own contract: disk operations complete in order,
//! and a snapshot follows only a SNAP. Regardless of what peers send, the member must commit in
//! order.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use ox_proto::time::MonotonicMs;
use ox_proto::{
    EnsembleConfig, EnsembleMember, ErrorTxn, LearnerInfo, MemberRole, Notification, OpCode,
    PacketType, PeerAddress, PeerState, QuorumPacket, ReconfigRules, ServerId, SessionId, Txn,
    TxnHeader, TxnRecord, Zxid,
};
use ox_zab::{
    CoreAction, DiskCompletion, DiskRequest, ElectionTiming, InitialMembership, LinkId, LogHistory,
    LogSearchResult, NetworkAction, Peer, PeerInput, PeerOutput, PersistedEpochs, ZabSettings,
};

use super::MAX_RECORD_BYTES;
use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "peer",
    run,
    memory: (2 << 20, 4096),
    max_len: 2048,
    dictionary: &[
        // Votes of both other members for this one, or for another; the first packets of a learner
        // and of a leader.
        b"\0\x03\0\x02\0\x01\0\0\x01\0\x02\0\x01\0",
        b"\0\x03\0\x03\0\x01\0\0\x03\0\x03\0\x01\0",
        b"\x01\x02\x0a\0\0\x01\x01",
        b"\x02\x10\x01\x00\0",
        b"\x02\x11\x01\x00\0",
        b"\x02\x0c\x01\x01\0\x02\x09\x01\x00\0\x02\x0b\x01\x00\0",
        b"\x02\x01\x01\x01\x03",
        b"\x02\x02\x01\x01\0",
        b"\x02\x03\x01\x01\0",
        b"\x07\x09",
    ],
    short_run_inputs: 3000,
};

const OWN_ID: i64 = 2;
const VOTER_COUNT: i64 = 3;

/// The quorum packet type codes that the fuzz input can select. The second byte of a packet event
/// is an index into this list.
const PACKET_TYPES: [i32; 20] = [
    1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 99,
];

fn run(bytes: &[u8]) {
    let mut driver = PeerDriver::new(bytes);
    while let Some(what) = driver.read_byte() {
        driver.run_event(what);
    }
}

/// A pending disk operation.
enum PendingDiskOperation {
    Append(Zxid),
    Request(DiskRequest),
}

struct PeerDriver<'a> {
    script: &'a [u8],
    peer: Peer,
    now: MonotonicMs,
    links: Vec<LinkId>,
    /// The outgoing connections on which the peer under test receives packets from a leader.
    dialed: Vec<LinkId>,
    next_link: u64,
    disk: VecDeque<PendingDiskOperation>,
    /// Simulated replies to the peer's outputs. They are delivered after all of its outputs have
    /// been drained.
    replies: VecDeque<PeerInput>,
    /// The connection that has just delivered a SNAP packet and must deliver the snapshot next.
    snapshot_due: Option<LinkId>,
    committed: Zxid,
    is_serving: bool,
}

impl<'a> PeerDriver<'a> {
    fn new(script: &'a [u8]) -> Self {
        let mut driver = Self {
            script,
            peer: new_member(),
            now: MonotonicMs::START,
            links: Vec::new(),
            dialed: Vec::new(),
            next_link: 0,
            disk: VecDeque::new(),
            replies: VecDeque::new(),
            snapshot_due: None,
            committed: Zxid::ZERO,
            is_serving: false,
        };
        driver.peer.start(MonotonicMs::START);
        driver.drain_outputs();
        driver
    }

    fn read_byte(&mut self) -> Option<u8> {
        let (first, rest) = self.script.split_first()?;
        self.script = rest;
        Some(*first)
    }

    fn read_small_number(&mut self) -> i64 {
        i64::from(self.read_byte().unwrap_or_default())
    }

    /// Reads a zxid that is either small or a boundary value.
    fn read_zxid(&mut self) -> Zxid {
        let (epoch, counter) = (self.read_small_number(), self.read_small_number());
        match (epoch, counter) {
            (255, counter) => Zxid(-counter),
            (254, counter) => Zxid(i64::MAX - counter),
            (epoch, 255) => Zxid((epoch << 32) + 0xffff_ffff),
            (epoch, counter) => Zxid((epoch << 32) + counter),
        }
    }

    fn run_event(&mut self, event_kind: u8) {
        if let Some(link) = self.snapshot_due.take() {
            // A SNAP is followed by the snapshot or by a disconnect.
            let input = match event_kind & 1 {
                0 => PeerInput::SnapshotReceived {
                    link,
                    shared: Some(Zxid::ZERO),
                },
                _ => self.close_link(link),
            };
            return self.handle_input(input);
        }
        match event_kind % 10 {
            0 => {
                let input = self.read_vote();
                self.handle_input(input);
            }
            1 => {
                let link = self.new_link();
                self.handle_input(PeerInput::Accepted { link });
            }
            2 => self.deliver_packet(),
            3 => {
                if let Some(link) = self.pick_link() {
                    let input = self.close_link(link);
                    self.handle_input(input);
                }
            }
            4 => {
                if let Some(due) = self.peer.poll_timeout() {
                    self.now = due.max(self.now);
                    let delivered = event_kind < 128;
                    self.handle_input(PeerInput::Timeout { delivered });
                }
            }
            5 => {
                let server = ServerId(self.read_small_number() % 5);
                self.handle_input(PeerInput::PeerDisconnected { server });
            }
            6 => self.complete_disk_operations(1),
            7 => self.complete_disk_operations(usize::MAX),
            8 => {
                let elapsed_ms = self.read_small_number() * 100;
                self.now += elapsed_ms;
            }
            _ => {
                if let Some(zxid) = self.peer.next_zxid().filter(|_| self.is_serving) {
                    // A leader logs its own proposals.
                    self.disk.push_back(PendingDiskOperation::Append(zxid));
                    self.peer.propose(self.now, zxid, encode_noop_txn(zxid));
                    self.drain_outputs();
                }
            }
        }
    }

    fn read_vote(&mut self) -> PeerInput {
        let from = ServerId(self.read_small_number() % 5);
        let state = PeerState::from_code(self.read_byte().map_or(0, |code| i32::from(code % 5)));
        let leader = match self.read_small_number() {
            255 => ServerId(i64::MIN),
            leader => ServerId(leader % 5),
        };
        let extreme = |number: i64| match number {
            255 => -1,
            254 => i64::MIN,
            253 => i64::MAX,
            number => number,
        };
        let (zxid, epoch, round) = (
            self.read_zxid(),
            self.read_small_number(),
            self.read_small_number(),
        );
        let notification = Notification {
            state,
            leader,
            zxid,
            election_epoch: extreme(round),
            peer_epoch: extreme(epoch),
            version: 2,
            config: None,
            data: None,
        };
        PeerInput::Notification {
            from,
            notification: Box::new(notification),
        }
    }

    fn deliver_packet(&mut self) {
        let r#type =
            PACKET_TYPES[usize::from(self.read_byte().unwrap_or_default()) % PACKET_TYPES.len()];
        let r#type = PacketType::from_code(r#type);
        let Some(link) = self.pick_link() else {
            return;
        };
        let zxid = self.read_zxid();
        let data = self.read_packet_data(zxid);
        let mut packet = QuorumPacket::without_data(r#type, zxid);
        packet.data = data;
        let is_state = r#type == PacketType::Snap && self.dialed.contains(&link);
        self.handle_input(PeerInput::Received { link, packet });
        if is_state && self.links.contains(&link) {
            self.snapshot_due = Some(link);
        }
    }

    fn read_packet_data(&mut self, zxid: Zxid) -> Option<Bytes> {
        Some(match self.read_small_number() % 6 {
            0 => return None,
            1 => {
                let info = LearnerInfo {
                    server: ServerId(self.read_small_number() % 5),
                    protocol_version: LearnerInfo::PROTOCOL_VERSION,
                    config_version: 0,
                };
                info.to_bytes().into()
            }
            2 => {
                let epoch = self.read_byte().unwrap_or_default();
                Bytes::copy_from_slice(&[0, 0, 0, epoch])
            }
            3 => encode_noop_txn(zxid),
            4 => Bytes::copy_from_slice(&LearnerInfo::PROTOCOL_VERSION.to_be_bytes()),
            _ => {
                let count = usize::try_from(self.read_small_number() % 64).unwrap_or(0);
                let (data, rest) = self.script.split_at(count.min(self.script.len()));
                self.script = rest;
                Bytes::copy_from_slice(data)
            }
        })
    }

    fn new_link(&mut self) -> LinkId {
        self.next_link += 1;
        let link = LinkId(self.next_link);
        self.links.push(link);
        link
    }

    fn pick_link(&mut self) -> Option<LinkId> {
        let number = usize::try_from(self.read_small_number()).unwrap_or(0);
        let count = self.links.len();
        (0 < count).then(|| self.links[number % count])
    }

    fn close_link(&mut self, link: LinkId) -> PeerInput {
        self.links.retain(|other| *other != link);
        PeerInput::Closed { link }
    }

    fn complete_disk_operations(&mut self, limit: usize) {
        for _ in 0..limit {
            let Some(next) = self.disk.pop_front() else {
                return;
            };
            self.handle_input(match next {
                PendingDiskOperation::Append(zxid) => PeerInput::Flushed(zxid),
                PendingDiskOperation::Request(request) => {
                    PeerInput::Done(make_disk_completion(request, &self.peer))
                }
            });
        }
    }

    fn handle_input(&mut self, input: PeerInput) {
        self.peer.handle_input(self.now, input);
        self.drain_outputs();
        while let Some(answer) = self.replies.pop_front() {
            self.peer.handle_input(self.now, answer);
            self.drain_outputs();
        }
    }

    fn drain_outputs(&mut self) {
        while let Some(output) = self.peer.poll_output() {
            match output {
                PeerOutput::Network(
                    NetworkAction::Dial { server } | NetworkAction::DialMaster { server },
                ) => {
                    let link = self.new_link();
                    self.dialed.push(link);
                    let link = Some(link);
                    self.replies.push_back(PeerInput::Dialed { server, link });
                }
                PeerOutput::Network(NetworkAction::Search { link, .. }) => {
                    let found = LogSearchResult::Unusable;
                    self.replies
                        .push_back(PeerInput::LogSearched { link, found });
                }
                PeerOutput::Network(NetworkAction::Close { link }) => {
                    self.links.retain(|other| *other != link);
                    self.replies.retain(|answer| {
                        !matches!(answer, PeerInput::LogSearched { link: other, .. } if *other == link)
                    });
                }
                PeerOutput::Core(CoreAction::Append { record, .. }) => {
                    self.disk
                        .push_back(PendingDiskOperation::Append(record.header.zxid));
                }
                PeerOutput::Disk(request) => {
                    if !matches!(
                        *request,
                        DiskRequest::AcceptEpoch(_)
                            | DiskRequest::AnnounceEpoch(_)
                            | DiskRequest::StoreCurrentEpoch(_)
                            | DiskRequest::StorePendingConfig(_)
                            | DiskRequest::StoreActiveConfig(_)
                            | DiskRequest::StoreMetadata(_)
                            | DiskRequest::StoreTermHistory(_)
                            | DiskRequest::ResetEpoch
                    ) {
                        // The database has been replaced.
                        self.committed = Zxid::ZERO;
                    }
                    self.disk.push_back(PendingDiskOperation::Request(*request));
                }
                PeerOutput::Core(CoreAction::Commit(zxid)) => {
                    assert!(self.committed < zxid, "{zxid} after {}", self.committed);
                    self.committed = zxid;
                }
                PeerOutput::Core(CoreAction::Serve { role, .. }) => {
                    self.is_serving = role == ox_zab::ServingRole::Leading;
                }
                PeerOutput::Core(CoreAction::StopServing { .. }) => self.is_serving = false,
                _ => {}
            }
        }
    }
}

fn make_disk_completion(request: DiskRequest, peer: &Peer) -> DiskCompletion {
    match request {
        DiskRequest::AcceptEpoch(epoch) => DiskCompletion::EpochAccepted(epoch),
        DiskRequest::AnnounceEpoch(epoch) => DiskCompletion::EpochAnnounced(epoch),
        DiskRequest::StoreCurrentEpoch(epoch) => DiskCompletion::CurrentEpochStored(epoch),
        DiskRequest::Truncate { to, .. } => DiskCompletion::Truncated { last: to },
        DiskRequest::StorePendingConfig(_) | DiskRequest::StoreActiveConfig(_) => {
            DiskCompletion::ConfigStored
        }
        DiskRequest::StoreMetadata(_) | DiskRequest::StoreTermHistory(_) => {
            DiskCompletion::MetadataStored
        }
        DiskRequest::ResetEpoch => DiskCompletion::EpochReset,
        DiskRequest::Quarantine { is_foreign, .. } => DiskCompletion::Quarantined { is_foreign },
        DiskRequest::Install(_) => DiskCompletion::Installed {
            last: peer.history().last_zxid(),
        },
        DiskRequest::Reload => DiskCompletion::Reloaded {
            last: peer.history().last_zxid(),
        },
    }
}

fn new_member() -> Peer {
    let member = |id: i64| EnsembleMember {
        role: if id <= VOTER_COUNT {
            MemberRole::Participant
        } else {
            MemberRole::Observer
        },
        addresses: vec![PeerAddress {
            host: "127.0.0.1".to_owned(),
            quorum_port: 1,
            election_port: 2,
        }],
        client: None,
        secure_client: None,
    };
    let members = (1..=VOTER_COUNT + 1).map(|id| (ServerId(id), member(id)));
    let config = Arc::new(EnsembleConfig {
        members: members.collect(),
        ..EnsembleConfig::default()
    });
    let settings = ZabSettings {
        reconfig: Some(ReconfigRules {
            standalone_enabled: false,
            multi_address: false,
        }),
        max_record: MAX_RECORD_BYTES,
        ..ZabSettings::with_tick_ms(ServerId(OWN_ID), 1000)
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
    Peer::new_member(settings, membership, LogHistory::new(Zxid::ZERO, 500))
}

/// Encodes a no-op transaction.
fn encode_noop_txn(zxid: Zxid) -> Bytes {
    let record = TxnRecord {
        header: TxnHeader {
            client_id: SessionId(1),
            cxid: 0,
            zxid,
            time: 0,
            op: OpCode::Error,
        },
        txn: Txn::Error(ErrorTxn { err: -101 }),
        digest: None,
    };
    let mut payload = Vec::new();
    record.encode(&mut payload);
    payload.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `script`, a fuzz input that encodes a sequence of events, and asserts the last
    /// committed zxid and the peer state.
    #[track_caller]
    fn assert_script_result(script: &[u8], committed: i64, state: PeerState) {
        let mut driver = PeerDriver::new(script);
        while let Some(what) = driver.read_byte() {
            driver.run_event(what);
        }
        let found = (driver.committed.0, driver.peer.state());
        assert_eq!(found, (committed, state));
    }

    #[test]
    fn corpus_reaches_commits() {
        let leads = include_bytes!("../../corpus/peer/leads");
        assert_script_result(leads, (1 << 32) + 2, PeerState::Leading);
        let follows = include_bytes!("../../corpus/peer/follows");
        assert_script_result(follows, (1 << 32) + 2, PeerState::Following);
    }
}
