//! Explores every sequence of elections and operator actions on three members, up to a given
//! length.
//!
//! An election, its synchronization and one write are a single step here; `model/search.rs`
//! explores their interleavings. All decisions are made by the production functions.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hasher as _};

use ox_proto::{
    ClusterId, DataDirMetadata, DataState, DataStatus, FenceReason, LastZxidAndDigest,
    RecoveryCommand, Zxid,
};
use ox_zab::recovery::{
    AllowedSyncModes, DataDirObservations, PeerElectionStatus, RecoveryEvent, check_admission,
    classify_data_dir, min_candidate_rank, next_metadata,
};

const OUR_CLUSTER: ClusterId = ClusterId::new(1);

/// A zxid, and an ID that distinguishes transactions with the same zxid.
type Txn = (Zxid, i64);

#[derive(Clone, Debug, Default, Hash, PartialEq, Eq)]
struct SimulatedMember {
    history: Vec<Txn>,
    epoch: u32,
    metadata: DataDirMetadata,
    acked_up_to: Option<Zxid>,
}

impl SimulatedMember {
    fn data_status(&self) -> DataStatus {
        let DataDirMetadata { lineage, state } = self.metadata;
        let (zxid, digest) = self.history.last().copied().unwrap_or_default();
        let tip = LastZxidAndDigest { zxid, digest };
        DataStatus {
            lineage,
            state,
            tip,
        }
    }

    fn election_rank(&self) -> Option<(i64, Zxid)> {
        min_candidate_rank(&self.data_status(), self.epoch, self.acked_up_to, 3)
    }

    fn apply_event(&mut self, event: RecoveryEvent) {
        self.metadata = next_metadata(self.metadata, event);
    }

    fn restart(&mut self, missing_log: Option<Zxid>) {
        self.metadata = classify_data_dir(&DataDirObservations {
            stored: self.metadata,
            stored_epoch: self.epoch,
            stopped_at: self.acked_up_to,
            current_epoch: self.epoch,
            has_pending_epoch: false,
            missing_log,
            tip: self.data_status().tip,
            digest_mismatch: false,
        });
    }

    fn write(&mut self, zxid: Zxid, id: i64) -> Txn {
        self.history.push((zxid, id));
        (zxid, id)
    }
}

#[derive(Clone, Copy, Debug)]
enum ModelAction {
    /// An election in which the first member wins with the second member's vote. The third member,
    /// if given, then joins the leader.
    Elect(usize, usize, Option<usize>),
    LoseLog {
        member: usize,
        clean: bool,
    },
    CorruptMetadata(usize),
    Foreign(usize),
    Standalone(usize),
    Wipe(usize),
    Copy(usize, usize),
    Runbook(usize),
}

#[derive(Clone, Debug, Hash)]
struct ModelState {
    members: [SimulatedMember; 3],
    /// The transactions that a quorum of the original cluster has acknowledged.
    acked: Vec<Txn>,
    /// Whether every fault injected so far can be detected from the data on disk. Wiping a member's
    /// data or rolling it back to an older copy cannot be detected.
    is_detectable: bool,
    ids: i64,
}

impl ModelState {
    fn new() -> Self {
        let mut member = SimulatedMember {
            epoch: 1,
            ..SimulatedMember::default()
        };
        member.metadata.lineage.cluster = OUR_CLUSTER;
        let acked = vec![member.write(Zxid::new(1, 1), 1)];
        Self {
            members: [member.clone(), member.clone(), member],
            acked,
            is_detectable: true,
            ids: 1,
        }
    }

    fn next_unique_id(&mut self) -> i64 {
        self.ids += 1;
        self.ids
    }

    fn would_vote_for(&self, voter: usize, leader: usize) -> bool {
        let (voter, leader) = (&self.members[voter], &self.members[leader]);
        let is_admitted = check_admission(
            &voter.data_status(),
            Some(&leader.data_status()),
            PeerElectionStatus::Candidate,
        )
        .is_ok();
        // An empty member resets its epoch, and a repairing one votes as an empty one if at all.
        let rank = voter
            .election_rank()
            .filter(|_| !voter.data_status().is_empty());
        is_admitted && leader.metadata.state.is_complete() && rank <= leader.election_rank()
    }

    /// Runs an election, a synchronization and one write. Returns `false` if `voter` does not vote
    /// for `leader`.
    fn run_election(&mut self, leader: usize, voter: usize, third: Option<usize>) -> bool {
        if !self.would_vote_for(voter, leader) {
            return false;
        }
        let was = self.members[leader].clone();
        let epoch = was.epoch.max(self.members[voter].epoch) + 1;
        let id = self.next_unique_id();
        let elected = &mut self.members[leader];
        elected.apply_event(RecoveryEvent::Established { now_ms: id });
        if epoch == 1 && !elected.metadata.lineage.cluster.is_assigned() {
            elected.metadata.lineage.cluster = ClusterId::new(id.cast_unsigned());
        }
        elected.epoch = epoch;
        let txn = elected.write(Zxid::new(epoch, 1), id);
        let elected = elected.clone();
        if elected.metadata.lineage.cluster == OUR_CLUSTER && self.is_detectable {
            let lost = self.acked.iter().find(|txn| !was.history.contains(txn));
            assert_eq!(lost, None, "the leader lacks an acknowledged write");
            self.acked.push(txn);
        }
        self.synchronize_learner(voter, &was, &elected, PeerElectionStatus::Candidate);
        if let Some(third) = third.filter(|&third| self.members[third].epoch <= epoch) {
            self.synchronize_learner(third, &elected, &elected, PeerElectionStatus::Elected);
        }
        true
    }

    fn synchronize_learner(
        &mut self,
        learner: usize,
        observed_leader: &SimulatedMember,
        leader: &SimulatedMember,
        election_status: PeerElectionStatus,
    ) {
        let member = &mut self.members[learner];
        let Ok(transfer) = check_admission(
            &member.data_status(),
            Some(&observed_leader.data_status()),
            election_status,
        ) else {
            return;
        };
        let is_kept = |txn| leader.history.contains(txn);
        assert!(
            member.history.is_empty() || !observed_leader.data_status().is_empty(),
            "an empty leader replaces data"
        );
        if member.metadata.state == DataState::Forked {
            assert!(
                member.history.iter().all(is_kept),
                "standalone writes are replaced"
            );
        }
        if transfer == AllowedSyncModes::Any && self.is_detectable {
            let collides = |txn: &Txn| leader.history.iter().any(|it| it.0 == txn.0 && it != txn);
            assert!(!member.history.iter().any(collides), "a DIFF hides a fork");
        }
        member.apply_event(RecoveryEvent::Synchronized(leader.metadata.lineage));
        assert_eq!(member.metadata.state, DataState::Healthy);
        (member.epoch, member.acked_up_to) = (leader.epoch, None);
        member.history.clone_from(&leader.history);
    }

    /// Applies `action` to the members. Returns `false` if it is not possible in the current state.
    fn apply_action(&mut self, action: ModelAction) -> bool {
        let id = self.next_unique_id();
        match action {
            ModelAction::Elect(leader, voter, third) => {
                return self.run_election(leader, voter, third);
            }
            ModelAction::LoseLog { member, clean } => {
                let member = &mut self.members[member];
                let Some((last, _)) = member.history.pop() else {
                    return false;
                };
                if member.metadata.state.is_complete() {
                    member.acked_up_to = clean.then_some(last);
                }
                member.restart(Some(last));
            }
            ModelAction::CorruptMetadata(member) => {
                self.members[member].metadata = DataDirMetadata {
                    state: DataState::Fenced(FenceReason::CorruptMetadata),
                    ..DataDirMetadata::default()
                };
            }
            ModelAction::Foreign(member) => {
                let mut foreign = SimulatedMember {
                    epoch: 90,
                    ..SimulatedMember::default()
                };
                foreign.metadata.lineage.cluster = ClusterId::new(u64::MAX);
                foreign.write(Zxid::new(90, 1), -1);
                self.members[member] = foreign;
            }
            ModelAction::Standalone(member) => {
                let member = &mut self.members[member];
                if !member.metadata.state.is_complete() {
                    return false;
                }
                let tip = member.data_status().tip;
                member.apply_event(RecoveryEvent::Standalone(tip));
                member.write(Zxid(tip.zxid.0 + 1), id);
                member.restart(None);
            }
            ModelAction::Wipe(member) => {
                self.is_detectable = false;
                self.members[member] = SimulatedMember::default();
            }
            ModelAction::Copy(from, to) => {
                self.is_detectable = false;
                self.members[to] = self.members[from].clone();
            }
            ModelAction::Runbook(keep) => self.run_recovery_procedure(keep, id),
        }
        true
    }

    /// Runs `recover` on one member and repairs the others. All three members must then have the
    /// recovered member's history.
    fn run_recovery_procedure(&mut self, recovered_member: usize, id: i64) {
        self.is_detectable = false;
        let kept = self.members[recovered_member].history.clone();
        for (place, member) in self.members.iter_mut().enumerate() {
            if place == recovered_member {
                member.metadata = DataDirMetadata::default();
                member.metadata.state = DataState::Authoritative(RecoveryCommand::Recover);
                member.metadata.lineage.cluster = ClusterId::new(id.cast_unsigned());
                member.metadata.lineage.restored_at = id;
                member.epoch = 100 * u32::try_from(id).unwrap();
            } else {
                member.apply_event(RecoveryEvent::Quarantined);
                (member.history, member.epoch) = (Vec::new(), 0);
            }
        }
        let (voter, third) = ((recovered_member + 1) % 3, (recovered_member + 2) % 3);
        assert!(
            !self.would_vote_for(third, voter),
            "repairing members elect each other"
        );
        assert!(
            self.run_election(recovered_member, voter, Some(third)),
            "the runbook does not elect a leader"
        );
        for member in &self.members {
            assert_eq!(member.metadata.state, DataState::Healthy);
            assert!(member.history.starts_with(&kept));
        }
    }

    /// Checks that members can form a quorum if they all start from copies of one intact data
    /// directory. Also checks that a member with another copy can join later.
    fn check_copied_dirs_form_a_quorum(&self) {
        for member in self
            .members
            .iter()
            .filter(|it| it.metadata.state.is_complete())
        {
            let mut copies = self.clone();
            copies.is_detectable = false;
            copies.members = [member.clone(), member.clone(), member.clone()];
            assert!(
                copies.run_election(2, 1, Some(0)),
                "identical copies do not elect a leader"
            );
            assert_eq!(copies.members[0].history, copies.members[2].history);
        }
    }
}

fn all_actions() -> Vec<ModelAction> {
    let mut actions = Vec::new();
    for member in 0..3 {
        for other in (0..3).filter(|&other| other != member) {
            actions.extend([
                ModelAction::Elect(member, other, None),
                ModelAction::Elect(member, other, Some(3 - member - other)),
                ModelAction::Copy(member, other),
            ]);
        }
        actions.extend([true, false].map(|clean| ModelAction::LoseLog { member, clean }));
        actions.extend([
            ModelAction::CorruptMetadata(member),
            ModelAction::Foreign(member),
            ModelAction::Standalone(member),
            ModelAction::Wipe(member),
            ModelAction::Runbook(member),
        ]);
    }
    actions
}

/// Explores all states reachable within `depth` actions, and returns the number of distinct states.
fn explore_states(depth: usize) -> usize {
    let actions = all_actions();
    let mut seen = BTreeSet::new();
    let mut level = vec![(ModelState::new(), Vec::new())];
    for remaining in (0..depth).rev() {
        let mut reached = Vec::new();
        for (world, path) in &level {
            for &action in &actions {
                let (mut world, mut path): (ModelState, Vec<ModelAction>) =
                    (world.clone(), path.clone());
                path.push(action);
                let step = std::panic::AssertUnwindSafe(|| {
                    let is_possible = world.apply_action(action);
                    world.check_copied_dirs_form_a_quorum();
                    is_possible
                });
                let is_possible = std::panic::catch_unwind(step);
                let is_possible = is_possible.unwrap_or_else(|_| panic!("after {path:?}"));
                // The members are interchangeable.
                let mut hashes = world.members.each_ref().map(compute_hash);
                hashes.sort_unstable();
                let state = compute_hash(&(hashes, &world.acked, world.is_detectable));
                if is_possible && seen.insert(state) && remaining > 0 {
                    reached.push((world, path));
                }
            }
        }
        level = reached;
    }
    seen.len()
}

fn compute_hash(value: &impl std::hash::Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[test]
fn short_sequences_of_operator_actions_are_safe() {
    assert!(explore_states(4) > 1000);
}

#[test]
#[ignore = "part of make model; slow without optimization"]
fn recovery_is_safe_within_larger_bounds() {
    println!(
        "recovery model: {} states within 6 actions",
        explore_states(6)
    );
}
