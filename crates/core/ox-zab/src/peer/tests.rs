//! Tests of a single-voter ensemble.

use bytes::Bytes;
use ox_proto::ServerId;
use ox_proto::time::MonotonicMs;

use super::*;
use crate::output::NetworkAction;
use crate::testing::config_with_voters;

/// The only voter of an ensemble, with a disk that completes requests immediately.
struct SingleVoterEnsemble {
    peer: Peer,
    seen: Vec<PeerOutput>,
}

impl SingleVoterEnsemble {
    fn start() -> Self {
        let settings = ZabSettings::with_tick_ms(ServerId(1), 1000);
        let membership = InitialMembership {
            role: MemberRole::Participant,
            config: Arc::new(config_with_voters(1)),
            proposed: None,
            epochs: PersistedEpochs {
                accepted: 0,
                current: Some(0),
            },
            timing: ElectionTiming::default(),
        };
        let peer = Peer::new_member(settings, membership, LogHistory::new(Zxid::ZERO, 10));
        let mut only = Self {
            peer,
            seen: Vec::new(),
        };
        only.peer.start(MonotonicMs(0));
        only.process_outputs();
        only
    }

    fn process_outputs(&mut self) {
        while let Some(output) = self.peer.poll_output() {
            let done = match output {
                PeerOutput::Core(CoreAction::Report(_)) => continue,
                PeerOutput::Disk(request) if let DiskRequest::AcceptEpoch(epoch) = *request => {
                    DiskCompletion::EpochAccepted(epoch)
                }
                PeerOutput::Disk(request)
                    if let DiskRequest::StoreCurrentEpoch(epoch) = *request =>
                {
                    DiskCompletion::CurrentEpochStored(epoch)
                }
                PeerOutput::Disk(request)
                    if matches!(
                        *request,
                        DiskRequest::StoreMetadata(_) | DiskRequest::StoreTermHistory(_)
                    ) =>
                {
                    DiskCompletion::MetadataStored
                }
                output => {
                    self.seen.push(output);
                    continue;
                }
            };
            self.peer
                .handle_input(MonotonicMs(0), PeerInput::Done(done));
        }
    }

    fn propose_and_commit(&mut self) -> Zxid {
        let zxid = self.peer.next_zxid().unwrap();
        self.peer
            .propose(MonotonicMs(0), zxid, Bytes::from_static(b"txn"));
        self.peer
            .handle_input(MonotonicMs(0), PeerInput::Flushed(zxid));
        self.process_outputs();
        assert_eq!(self.seen.pop(), Some(CoreAction::Commit(zxid).into()));
        zxid
    }
}

/// Regression test for ZOOKEEPER-1277, in which the zxid counter overflowed into the epoch bits.
#[test]
fn zk1277_counter_rollover_starts_new_epoch() {
    let mut only = SingleVoterEnsemble::start();
    assert_eq!(only.propose_and_commit(), Zxid::new(1, 1));
    let nearly = Zxid::new(1, 0xffff_fffd);
    only.peer.history.reset_to_snapshot(nearly);
    let RoleState::Leading(leader) = &mut only.peer.state else {
        panic!("the peer is not leading");
    };
    leader.skip_to_zxid(nearly);
    assert_eq!(only.propose_and_commit(), Zxid::new(1, 0xffff_fffe));
    assert_eq!(only.peer.next_zxid(), None);
    only.seen.clear();
    only.peer.step_down_for_zxid_rollover(MonotonicMs(0));
    only.process_outputs();
    let serve = CoreAction::Serve {
        resumes: false,
        role: ServingRole::Leading,
        epoch: 2,
    };
    assert_eq!(
        only.seen,
        [
            CoreAction::StopServing { may_resume: false }.into(),
            serve.into()
        ]
    );
    assert_eq!(only.propose_and_commit(), Zxid::new(2, 1));
}

#[test]
fn cluster_id_is_withheld_only_from_non_voters_until_it_is_stored() {
    let announced = |only: &mut SingleVoterEnsemble, to| {
        only.peer.election.send_status(ServerId(to));
        only.peer.drain_election_outputs(MonotonicMs(0));
        match only.peer.outputs.pop_back() {
            Some(PeerOutput::Network(NetworkAction::Notify { notification, .. })) => {
                notification.data.unwrap().lineage.cluster
            }
            other => panic!("expected a notification: {other:?}"),
        }
    };
    let mut only = SingleVoterEnsemble::start();
    let zxid = only.peer.next_zxid().unwrap();
    only.peer
        .propose(MonotonicMs(0), zxid, Bytes::from_static(b"txn"));
    only.peer
        .handle_input(MonotonicMs(0), PeerInput::Flushed(zxid));
    let assigned = announced(&mut only, 1);
    assert!(assigned.is_assigned());
    assert!(!announced(&mut only, 2).is_assigned());
    only.process_outputs();
    assert_eq!(announced(&mut only, 2), assigned);
}

#[test]
fn standalone_zxid_never_becomes_negative() {
    let next_after = |epoch| {
        let settings = ZabSettings::with_tick_ms(ServerId(1), 1000);
        Peer::new_standalone(settings, Zxid::new(epoch, u32::MAX)).next_zxid()
    };
    let highest = PersistedEpochs::MAX_EPOCH;
    assert_eq!(next_after(highest - 1), Some(Zxid::new(highest, 1)));
    assert_eq!(next_after(highest), None);
}
