//! Explores every sequence of runs and operator actions up to a given length.
//!
//! A state consists of the directories of stopped members. A run starts some members as production
//! peers, so their recovery state machine, election and barriers make every decision. All members
//! can crash after any disk operation. `model/search.rs` explores other orders of events.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use ox_proto::{
    ClusterId, DataDirMetadata, DataState, EnsembleConfig, FenceReason, RecoveryCommand, ServerId,
    Zxid,
};
use ox_zab::contains_quorum;
use ox_zab::recovery::{RecoveryEvent, next_metadata};

use super::directory::{Directory, History, Software, build_write, hash_of};
use super::run::Run;
use crate::simulation::support::ensemble_config;

const FOREIGN_EPOCH: u32 = 90;

type Members = &'static [i64];

#[derive(Clone, Copy, Debug)]
enum Action {
    /// The members start, and commit a write if they can.
    Write(Members),
    /// Three members start, and one is stopped before a write.
    WriteWithout(ServerId),
    /// The first members start, and make the second ones the only voters.
    Reconfigure(Members, Members),
    /// Three members start, and stop during a leadership transfer.
    HandOver,
    /// Obsolete votes make the first member lead the second.
    StaleVotes(ServerId, ServerId),
    /// Runs `recover` on a member, and repairs the others.
    Runbook(ServerId),
    /// Starts all members from copies of one directory.
    CopyToAll(ServerId),
    Change(ServerId, Change),
}

/// A change to the directory of a stopped member.
#[derive(Clone, Copy, Debug)]
enum Change {
    LoseLog {
        was_stopped: bool,
    },
    /// The tree does not match the digests in the log, so the member needs a snapshot.
    DigestMismatch,
    /// Apache ZooKeeper has changed the tree without a transaction, before any cluster ID existed.
    /// Its later digests may contradict the tree.
    AlterTree {
        change: i64,
        is_noticed: bool,
    },
    CorruptMetadata,
    DeleteMetadata,
    Foreign {
        has_id: bool,
    },
    Standalone,
    Wipe,
    CopyOf(ServerId),
    Install(Software),
}

#[derive(Clone, Debug, Default, Hash)]
pub(super) struct ModelState {
    pub(super) dirs: BTreeMap<ServerId, Directory>,
    pub(super) is_reconfig_enabled: bool,
    /// The number of crashes that may still occur.
    pub(super) crashes: u8,
    /// The number of actions that wrote data. It makes writes and random numbers unique.
    pub(super) step: i64,
    /// The latest history that a leader has served.
    pub(super) served: History,
    /// Whether the operator has replaced data in a way that cannot be detected.
    pub(super) is_rolled_back: bool,
    /// Whether the operator has done anything that justifies fencing a member.
    pub(super) is_damaged: bool,
    /// The members that have not served since their disks were lost.
    pub(super) wiped: BTreeSet<ServerId>,
    /// Whether a directory was changed in any other way.
    pub(super) has_other_damage: bool,
}

impl ModelState {
    /// Returns three empty voters and the given number of observers.
    fn new(observers: i64) -> Self {
        Self::with_config(ensemble_config(3, observers))
    }

    fn with_config(config: Arc<EnsembleConfig>) -> Self {
        let dir = Directory {
            config: Arc::clone(&config),
            ..Directory::default()
        };
        Self {
            dirs: config.members.keys().map(|&id| (id, dir.clone())).collect(),
            ..Self::default()
        }
    }

    pub(super) fn dir_mut(&mut self, id: ServerId) -> &mut Directory {
        self.dirs.get_mut(&id).unwrap()
    }

    /// Returns a time in 2027 that advances by an hour with each step.
    pub(super) fn wall_ms(&self) -> i64 {
        1_800_000_000_000 + 3_600_000 * self.step
    }

    pub(super) fn on_served_by_leader(&mut self, history: &History) {
        let is_foreign = history
            .entries
            .first()
            .is_some_and(|it| it.zxid.epoch() == FOREIGN_EPOCH);
        if !self.is_rolled_back && !is_foreign {
            assert!(
                history.includes(&self.served),
                "the leader lacks an acknowledged write"
            );
            self.served.entries.clone_from(&history.entries);
        }
    }

    /// Returns the states that `action` can lead to.
    fn successors(&self, action: Action) -> Vec<Self> {
        if let Action::Change(id, change) = action {
            return self.clone().with_change(id, change).into_iter().collect();
        }
        let mut run = Run::new(Self {
            step: self.step + 1,
            ..self.clone()
        });
        let start = |run: &mut Run, members: Members| {
            members
                .iter()
                .for_each(|&id| run.start(ServerId(id), false));
            run.settle();
        };
        match action {
            Action::Write(members) => {
                start(&mut run, members);
                self.check_tree_choice(&run, members);
                run.propose(None);
                run.await_heartbeat();
                if members.len() == self.dirs.len() {
                    self.check_availability(&run);
                }
            }
            Action::Reconfigure(members, voters) => {
                start(&mut run, members);
                let mut config = EnsembleConfig::clone(&ensemble_config(4, 0));
                config.members.retain(|id, _| voters.contains(&id.0));
                run.propose(Some(config));
            }
            Action::WriteWithout(id) => {
                start(&mut run, &[1, 2, 3]);
                run.stop(id);
                run.propose(None);
            }
            Action::HandOver => {
                start(&mut run, &[1, 2, 3]);
                run.hand_over();
            }
            Action::StaleVotes(leader, follower) => {
                run.start_with_stale_votes(leader, follower);
                run.settle();
                run.propose(None);
            }
            Action::Runbook(kept) | Action::CopyToAll(kept) => {
                return self.recover_from(kept, run, action).into_iter().collect();
            }
            Action::Change(..) => unreachable!("handled above"),
        }
        self.check_run(&run);
        if hash_of(&run.state.dirs) == hash_of(&self.dirs) {
            return Vec::new();
        }
        run.crash_states.push(run.state);
        run.crash_states
    }

    /// Checks that either procedure makes all members serve the history of `kept`.
    fn recover_from(&self, kept: ServerId, mut run: Run, action: Action) -> Option<Self> {
        let (source, is_runbook) = (&self.dirs[&kept], matches!(action, Action::Runbook(_)));
        run.state.is_rolled_back = true;
        run.state.served = History::default();
        if is_runbook {
            let mut metadata = with_state(DataState::Authoritative(RecoveryCommand::Recover));
            metadata.lineage.cluster = ClusterId::new(run.state.step.cast_unsigned());
            metadata.lineage.restored_at = run.state.wall_ms();
            run.state.dir_mut(kept).metadata = metadata;
        } else if source.metadata.state.is_complete() {
            run.state
                .dirs
                .values_mut()
                .for_each(|dir| dir.clone_from(source));
        } else {
            return None;
        }
        for &id in self.dirs.keys() {
            run.start(id, is_runbook && id != kept);
        }
        run.settle();
        assert_all_serve(&run, &source.history, "the members did not recover");
        Some(run.state)
    }

    /// Checks the election among `members`, if the trees differ.
    fn check_tree_choice(&self, run: &Run, members: Members) {
        let change_of = |id: i64| self.dirs[&ServerId(id)].history.unlogged_change;
        if self.dirs.keys().all(|id| change_of(id.0) == 0) {
            return;
        }
        let leader = run.leader().expect("differing trees leave no leader");
        let served = |id| run.served_history(id).map(|it| it.unlogged_change);
        for &id in members {
            assert_eq!(
                served(ServerId(id)),
                served(leader),
                "server {id} serves another tree"
            );
        }
        // A member that needs a snapshot cannot replay its tree up to the leader's zxid.
        let running = || members.iter().copied().filter(|&id| id <= 3);
        let history_of = |id| &self.dirs[&ServerId(id)].history;
        let is_comparable = running().all(|id| {
            running().all(|other| {
                let (ours, theirs) = (history_of(id), history_of(other));
                theirs.snapshot <= ours.last_zxid()
                    && (theirs.includes(ours) || ours.includes(theirs))
            })
        });
        let is_unverified = |id| self.dirs[&ServerId(id)].metadata.state == DataState::Unverified;
        let is_level =
            running().all(|id| history_of(id).last_zxid() == history_of(leader.0).last_zxid());
        if is_level || is_comparable && !running().any(is_unverified) {
            let holders = |id| {
                running()
                    .filter(|&other| change_of(other) == change_of(id))
                    .count()
            };
            if let Some(id) = running().find(|&id| holders(id) >= 2) {
                assert_eq!(
                    served(leader),
                    Some(change_of(id)),
                    "the majority's tree is replaced"
                );
            }
        }
    }

    /// Checks a run of all members that started from this state.
    fn check_availability(&self, run: &Run) {
        // As in Apache ZooKeeper, an interrupted reconfiguration can leave no server electable.
        let may_stall = self.is_reconfig_enabled && run.leader().is_none();
        let has_only_lost_disks = !self.has_other_damage && !self.is_rolled_back;
        if (!self.is_damaged || has_only_lost_disks) && !may_stall {
            assert_all_serve(run, &self.served, "a healthy member does not serve");
        }
        for (id, forked) in &self.dirs {
            let is_behind = |dir: &Directory| {
                dir.metadata.state == DataState::Healthy
                    && dir.current_epoch <= forked.current_epoch
                    && forked.history.includes(&dir.history)
            };
            let is_only_fork = forked.metadata.state == DataState::Forked
                && self
                    .dirs
                    .iter()
                    .all(|(other, dir)| other == id || is_behind(dir));
            if is_only_fork && !self.is_rolled_back {
                assert_all_serve(run, &forked.history, "standalone writes are not served");
            }
        }
    }

    /// Checks a run without repairs that started from this state.
    fn check_run(&self, run: &Run) {
        let led = run.leader().and_then(|id| run.served_history(id));
        for (&id, before) in &self.dirs {
            let after = &run.state.dirs[&id];
            let [old, new] = [before, after].map(|dir| dir.metadata.lineage.cluster);
            // Data without a cluster ID is trusted, and can win an election.
            let is_leader_trusted = self.dirs.values().any(|dir| {
                !dir.metadata.lineage.cluster.is_assigned()
                    && !dir.history.entries.is_empty()
                    && after.history.includes(&dir.history)
            });
            assert!(
                !old.conflicts_with(new)
                    || before.history.entries.is_empty()
                    || self.is_rolled_back && is_leader_trusted,
                "a member with data joined another cluster"
            );
            assert!(
                self.is_damaged
                    || run.state.dirs.values().all(|it| !it
                        .metadata
                        .lineage
                        .cluster
                        .conflicts_with(new)),
                "the cluster has two IDs"
            );
            assert!(
                before.metadata.state != DataState::Forked
                    || after.history.includes(&before.history),
                "standalone writes are replaced"
            );
            if let (Some(led), Some(served)) = (led, run.served_history(id)) {
                assert!(
                    self.is_rolled_back || led.includes(served),
                    "a DIFF hides a fork"
                );
                let leader = &self.dirs[&run.leader().unwrap()];
                let may_be_undetected = leader.software.min(before.software) == Software::Apache;
                assert!(
                    may_be_undetected
                        || before.history.entries.is_empty()
                        || leader.history.last_zxid() != Zxid::ZERO
                        || led.includes(&before.history),
                    "an empty leader replaces data"
                );
            }
        }
    }

    fn with_change(mut self, id: ServerId, change: Change) -> Option<Self> {
        let mut dir = self.dirs[&id].clone();
        let empty = Directory {
            config: Arc::clone(&dir.config),
            ..Directory::default()
        };
        match change {
            Change::LoseLog { was_stopped } => {
                let last = dir
                    .history
                    .entries
                    .pop_if(|it| dir.history.snapshot < it.zxid)?
                    .zxid;
                if dir.metadata.state.is_complete() {
                    dir.acked_up_to = was_stopped.then_some(last);
                }
                dir.classify(Some(last));
            }
            Change::CorruptMetadata => {
                dir.metadata = with_state(DataState::Fenced(FenceReason::CorruptMetadata))
            }
            Change::DigestMismatch => {
                dir.metadata = next_metadata(dir.metadata, RecoveryEvent::DataSuspect)
            }
            Change::AlterTree { change, is_noticed } => {
                let mut dirs = self.dirs.values();
                if dirs.any(|it| it.metadata.lineage.cluster.is_assigned()) {
                    return None;
                }
                dir.history.unlogged_change = change;
                if is_noticed {
                    dir.metadata = next_metadata(dir.metadata, RecoveryEvent::DataSuspect);
                }
            }
            Change::DeleteMetadata => dir.metadata = DataDirMetadata::default(),
            Change::Foreign { has_id } => {
                dir = empty;
                dir.history
                    .entries
                    .push(build_write(Zxid::new(FOREIGN_EPOCH, 1), -1));
                dir.history.snapshot = dir.history.last_zxid();
                (dir.accepted_epoch, dir.current_epoch) = (FOREIGN_EPOCH, FOREIGN_EPOCH);
                dir.metadata.lineage.cluster = ClusterId::new(if has_id { u64::MAX } else { 0 });
            }
            Change::Standalone if !dir.metadata.state.is_complete() => return None,
            Change::Standalone => {
                let tip = dir.history.tip();
                self.step += 1;
                dir.metadata = next_metadata(dir.metadata, RecoveryEvent::Standalone(tip));
                dir.history
                    .entries
                    .push(build_write(tip.zxid.next()?, self.step));
                dir.classify(None);
            }
            Change::Wipe => {
                self.is_rolled_back |= !self.tolerates_wipe(id);
                self.wiped.insert(id);
                dir = empty;
            }
            Change::CopyOf(source) => dir = self.dirs[&source].clone(),
            Change::Install(software) => dir.software = software,
        }
        self.is_damaged |= !matches!(
            change,
            Change::AlterTree { .. } | Change::DeleteMetadata | Change::Install(_)
        );
        self.is_rolled_back |= matches!(
            change,
            Change::CopyOf(_) | Change::Foreign { has_id: false }
        );
        self.is_rolled_back |= !matches!(change, Change::Wipe) && !self.wiped.is_empty();
        self.has_other_damage |= !matches!(change, Change::Wipe);
        self.dirs.insert(id, dir);
        Some(self)
    }

    /// Returns whether a quorum of disks survives the loss of `id`'s, and each has recorded that
    /// `id` has joined.
    fn tolerates_wipe(&self, id: ServerId) -> bool {
        let survivors = self
            .dirs
            .iter()
            .filter(|(other, _)| **other != id && !self.wiped.contains(other));
        let quorum = survivors.clone().map(|(other, _)| *other).collect();
        !self.has_other_damage
            && survivors.into_iter().all(|(_, dir)| {
                let mut configs = dir.pending_config.iter().chain([&*dir.config]);
                dir.metadata.joined_voters.contains(id)
                    && configs.all(|config| contains_quorum(config, &quorum))
            })
    }
}

fn with_state(state: DataState) -> DataDirMetadata {
    DataDirMetadata {
        state,
        ..DataDirMetadata::default()
    }
}

fn assert_all_serve(run: &Run, history: &History, message: &str) {
    let leader = run.leader().expect(message);
    for &id in run.state.dirs[&leader].config.members.keys() {
        assert!(
            run.served_history(id)
                .is_some_and(|it| it.includes(history)),
            "{message}: {id:?}"
        );
    }
}

/// An initial state, and the actions that are explored from it.
type Scenario = (ModelState, Vec<Action>);

fn voters() -> impl Iterator<Item = ServerId> {
    (1..=3).map(ServerId)
}

fn pairs() -> impl Iterator<Item = (ServerId, ServerId)> {
    voters().flat_map(|one| {
        voters()
            .filter(move |&other| other != one)
            .map(move |other| (one, other))
    })
}

/// Returns the runs of each quorum, with ordinary and with obsolete votes.
fn elections() -> Vec<Action> {
    let writes = [&[1, 2][..], &[1, 3], &[2, 3], &[1, 2, 3]].map(Action::Write);
    let stale = pairs().map(|(leader, follower)| Action::StaleVotes(leader, follower));
    writes
        .into_iter()
        .chain(stale)
        .chain([1, 2].map(ServerId).map(Action::WriteWithout))
        .collect()
}

fn after_first_write(state: &ModelState, members: Members) -> ModelState {
    state.successors(Action::Write(members)).pop().unwrap()
}

fn operator_errors() -> Scenario {
    let mut actions = elections();
    actions.push(Action::HandOver);
    actions.extend(pairs().map(|(id, source)| Action::Change(id, Change::CopyOf(source))));
    for id in voters() {
        let changes = [
            Change::LoseLog { was_stopped: true },
            Change::LoseLog { was_stopped: false },
            Change::CorruptMetadata,
            Change::Foreign { has_id: true },
            Change::Foreign { has_id: false },
            Change::Standalone,
            Change::Wipe,
        ];
        actions.extend(changes.map(|change| Action::Change(id, change)));
        actions.extend([Action::Runbook(id), Action::CopyToAll(id)]);
    }
    (after_first_write(&ModelState::new(0), &[1, 2, 3]), actions)
}

/// Members lose logs or need snapshots.
fn lost_logs() -> Scenario {
    let mut actions = elections();
    for id in voters() {
        let changes = [
            Change::LoseLog { was_stopped: true },
            Change::LoseLog { was_stopped: false },
            Change::DigestMismatch,
        ];
        actions.extend(changes.map(|change| Action::Change(id, change)));
    }
    let state = after_first_write(&ModelState::new(0), &[1, 2, 3]);
    (
        ModelState {
            crashes: 1,
            ..state
        },
        actions,
    )
}

/// One of three members loses its disk.
fn lost_disk() -> Scenario {
    let mut actions = elections();
    actions.extend(voters().map(|id| Action::Change(id, Change::Wipe)));
    let mut state = after_first_write(&ModelState::new(0), &[1, 2, 3]);
    state.crashes = 1;
    (state, actions)
}

/// Two of five members lose their disks, after a write that the last two have missed.
fn two_lost_disks() -> Scenario {
    let state = ModelState::with_config(ensemble_config(5, 0));
    let state = after_first_write(&after_first_write(&state, &[1, 2, 3, 4, 5]), &[1, 2, 3]);
    let writes = [
        &[1, 4, 5][..],
        &[1, 2, 4],
        &[2, 3, 4],
        &[1, 2, 4, 5],
        &[2, 3, 4, 5],
        &[1, 2, 3, 4, 5],
    ];
    let wipes = [1, 2, 4].map(|id| Action::Change(ServerId(id), Change::Wipe));
    (state, [&writes.map(Action::Write)[..], &wipes].concat())
}

/// Apache ZooKeeper has written the data, and members are migrated, rolled back or lose metadata.
fn migration() -> Scenario {
    let mut state = ModelState::new(1);
    state
        .dirs
        .values_mut()
        .for_each(|dir| dir.software = Software::Apache);
    let mut state = after_first_write(&state, &[1, 2, 3, 4]);
    state
        .dirs
        .values_mut()
        .for_each(|dir| dir.software = Software::Current);
    let mut actions = elections();
    actions.push(Action::Write(&[1, 2, 3, 4]));
    for id in voters() {
        let installs = [Software::Apache, Software::Current].map(Change::Install);
        actions.extend(installs.map(|change| Action::Change(id, change)));
        actions.push(Action::Change(id, Change::DeleteMetadata));
    }
    (
        ModelState {
            crashes: 1,
            ..state
        },
        actions,
    )
}

/// The members are migrated with different trees, and one may be behind.
fn differing_trees() -> Scenario {
    let (state, _) = migration();
    let writes = [&[1, 2][..], &[1, 3], &[2, 3], &[3, 2, 1], &[1, 2, 3, 4]];
    let mut actions = Vec::from(writes.map(Action::Write));
    for id in (1..=4).map(ServerId) {
        let changes = [(1, false), (2, false), (1, true)];
        actions.extend(changes.map(|(change, is_noticed)| {
            Action::Change(id, Change::AlterTree { change, is_noticed })
        }));
    }
    (state, actions)
}

/// Like [`differing_trees`], but the first member has missed a write that is only in snapshots.
fn lagging_tree() -> Scenario {
    let (mut state, actions) = differing_trees();
    state = after_first_write(&state, &[2, 3]);
    for id in [2, 3].map(ServerId) {
        let history = &mut state.dir_mut(id).history;
        history.snapshot = history.last_zxid();
    }
    (state, actions)
}

#[test]
fn tree_of_a_member_that_needs_a_snapshot_is_kept() {
    assert!(explore_states(lagging_tree(), 2) > 100);
}

#[test]
#[should_panic(expected = "the majority's tree is replaced")]
fn replaced_tree_of_a_lagging_majority_is_reported() {
    let (mut state, _) = differing_trees();
    let ahead = &mut state.dir_mut(ServerId(3)).history;
    let write = build_write(ahead.last_zxid().next().unwrap(), -1);
    ahead.entries.push(write);
    let mut run = Run::new(state.clone());
    voters().for_each(|id| run.start(id, false));
    run.settle();
    for id in [1, 2].map(ServerId) {
        state.dir_mut(id).history.unlogged_change = 1;
    }
    state.check_tree_choice(&run, &[1, 2, 3]);
}

/// Only the observer has kept its metadata.
fn lost_cluster_id() -> Scenario {
    let (mut state, actions) = migration();
    state = after_first_write(&state, &[1, 2, 3, 4]);
    assert!(
        state.dirs[&ServerId(4)]
            .metadata
            .lineage
            .cluster
            .is_assigned()
    );
    voters().for_each(|id| state.dir_mut(id).metadata = DataDirMetadata::default());
    (state, actions)
}

/// A new ensemble removes its first leader, or promotes an observer that has no log.
fn reconfiguration() -> Scenario {
    let writes = [&[1, 2][..], &[1, 3], &[2, 4], &[1, 3, 4], &[1, 2, 3, 4]].map(Action::Write);
    let reconfigurations = [
        Action::Reconfigure(&[1, 2], &[1, 2]),
        Action::Reconfigure(&[1, 3, 4], &[2, 3, 4]),
        Action::Reconfigure(&[1, 2, 3, 4], &[1, 2, 4]),
    ];
    let state = ModelState {
        is_reconfig_enabled: true,
        crashes: 1,
        ..ModelState::new(1)
    };
    (state, [&writes[..], &reconfigurations].concat())
}

/// Explores all states reachable within `depth` actions, and returns their number.
fn explore_states((initial, actions): Scenario, depth: usize) -> usize {
    let mut seen = BTreeSet::new();
    let mut level = vec![(initial, Vec::new())];
    for remaining in (0..depth).rev() {
        for (state, path) in std::mem::take(&mut level) {
            for &action in &actions {
                let step = AssertUnwindSafe(|| state.successors(action));
                let successors = catch_unwind(step)
                    .unwrap_or_else(|_| panic!("{action:?} failed after {path:?}"));
                // The index is the number of the disk operation after which the members stopped.
                for (index, next) in successors.into_iter().enumerate() {
                    if seen.insert(hash_of(&next)) && remaining > 0 {
                        level.push((next, [&path[..], &[(action, index)]].concat()));
                    }
                }
            }
        }
    }
    seen.len()
}

/// Declares a test for each scenario, with its depth in CI and in `make model`.
macro_rules! scenarios {
    ($($name:ident: $short:literal, $long:literal;)*) => {$(
        mod $name {
            #[test]
            fn short_sequences_are_safe() {
                assert!(super::explore_states(super::$name(), $short) > 100);
            }

            #[test]
            #[ignore = "part of make model; slow without optimization"]
            fn is_safe_within_larger_bounds() {
                let states = super::explore_states(super::$name(), $long);
                println!("{states} states within {} actions", $long);
            }
        }
    )*};
}

scenarios! {
    operator_errors: 3, 4;
    lost_logs: 3, 4;
    lost_disk: 3, 4;
    two_lost_disks: 3, 5;
    migration: 2, 4;
    differing_trees: 3, 4;
    lost_cluster_id: 2, 3;
    reconfiguration: 3, 4;
}
