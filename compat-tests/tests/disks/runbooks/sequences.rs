//! Applies random sequences of operator actions to real processes, and detects three kinds of
//! failure: acknowledged data that exists in no file, sequences after which Apache serves all
//! acknowledged data and Oxkeeper does not, and states that the standard runbook cannot recover.
//!
//! Data whose last copy the sequence itself removed does not count.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use compat_tests::cache;
use compat_tests::ensemble::ServerId;
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, TestCase, count_from_env, print_line};
use compat_tests::test_cases;

use super::actions::{ActionSequence, OperatorAction};
use super::cluster::{REFUSAL_GRACE_PERIOD, RunbookCluster, ServedZnodes, VOTER_IDS};
use super::files::{DataDirs, ZnodePaths};

/// How long to wait for a member to either start serving or log that it refuses to serve. After
/// this time it is treated as not serving.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The messages that Apache logs when a member cannot follow the leader.
const APACHE_FOLLOWER_SYNC_ERRORS: [&str; 2] = [
    "is less than accepted epoch",
    "Follower is ahead of the leader",
];

/// The state of a cluster to which a sequence of operator actions has been applied.
struct SequenceRun {
    cluster: RunbookCluster,
    backups: Vec<DataDirs>,
    /// The successfully created znodes whose last on-disk copy was removed by an operator action.
    removed: ZnodePaths,
    /// The successfully created znodes whose last on-disk copy was removed by a server.
    destroyed: ZnodePaths,
    /// The znodes that a member created standalone while another member had a later epoch.
    written_after_missed_election: ZnodePaths,
}

/// The result of running a sequence of operator actions on Oxkeeper.
struct SequenceOutcome {
    /// The number of successfully created znodes that are no longer in any snapshot or transaction
    /// log.
    destroyed: usize,
    /// Details of the acknowledged writes that are missing from the served data, or `None` if every
    /// member serves all of them.
    shortfall: Option<MissingDataReport>,
}

struct MissingDataReport {
    /// The data that the members served before the recovery procedure, as formatted by
    /// [`RunbookCluster::describe_served_data`].
    served: String,
    /// The successfully created znodes that were missing on at least one serving member.
    missing: ZnodePaths,
    /// The `zk_data_state_reason` of each member that did not serve.
    refusals: Vec<String>,
    prints_command: bool,
    is_recovered: bool,
    /// See [`SequenceRun::written_after_missed_election`].
    written_after_missed_election: ZnodePaths,
}

impl MissingDataReport {
    /// Returns whether this is the expected failure in `compat-tests/README.md`: member 3
    /// refuses to serve, and the others lack exactly the writes that it accepted standalone.
    fn is_documented(&self, seed: u64) -> bool {
        seed == 181
            && self.served == "ab ab -"
            && self.refusals == ["unreplicated_writes"]
            && self.missing == self.written_after_missed_election
    }
}

fn only_documented_difference_is_expected() -> Result<(), SkipReason> {
    let is_expected = |seed, served: &str, reason: &str, missing: &[&str]| {
        let report = MissingDataReport {
            served: served.into(),
            missing: missing.iter().map(|&path| path.into()).collect(),
            refusals: vec![reason.into()],
            prints_command: true,
            is_recovered: true,
            written_after_missed_election: ["/c".into()].into(),
        };
        report.is_documented(seed)
    };
    let reason = "unreplicated_writes";
    assert!(is_expected(181, "ab ab -", reason, &["/c"]));
    assert!(!is_expected(182, "ab ab -", reason, &["/c"]));
    assert!(!is_expected(181, "abc ab -", reason, &["/c"]));
    assert!(!is_expected(181, "ab ab -", "missing_log", &["/c"]));
    assert!(!is_expected(181, "ab ab -", reason, &["/c", "/e"]));
    Ok(())
}

/// Returns a test for each of the `OX_SEQUENCES` seeds from `OX_SEED` on.
pub(crate) fn tests() -> Vec<TestCase> {
    let first = count_from_env("OX_SEED", 1) as u64;
    let seeds = (first..).take(count_from_env("OX_SEQUENCES", 4));
    let test = |seed| TestCase::new(format!("random_sequences::{seed}"), move || check(seed));
    let mut tests: Vec<_> = seeds.map(test).collect();
    tests.extend(test_cases![only_documented_difference_is_expected]);
    tests
}

fn check(seed: u64) -> Result<(), SkipReason> {
    if ServerKind::under_test() != ServerKind::Oxkeeper {
        return Err(SkipReason(
            "the test needs Oxkeeper as the server under test".into(),
        ));
    }
    cache::reference_class_path()?;
    print_line(format!(
        "   OX_SEED={seed}: {:?}",
        ActionSequence::generate(seed)
    ));
    let outcome = run_sequence(seed)?;
    assert_eq!(outcome.destroyed, 0, "acknowledged znodes exist in no file");
    if let Some(ours) = &outcome.shortfall {
        assert!(ours.is_recovered, "the runbook cannot recover the state");
        assert!(
            ours.prints_command,
            "the refusal does not print the command"
        );
        assert!(
            !apache_serves_more_data(seed, ours)? || ours.is_documented(seed),
            "Apache serves all acknowledged data and Oxkeeper does not"
        );
    }
    Ok(())
}

fn run_sequence(seed: u64) -> Result<SequenceOutcome, SkipReason> {
    let sequence = ActionSequence::generate(seed);
    let mut run = SequenceRun::apply_sequence(ServerKind::Oxkeeper, &sequence)?;
    let served = run.cluster.served_znodes();
    let missing = run.missing_znodes(&served);
    let down: Vec<ServerId> = VOTER_IDS
        .into_iter()
        .filter(|sid| served[sid].is_none())
        .collect();
    let shortfall = (!down.is_empty() || !missing.is_empty()).then(|| MissingDataReport {
        served: run.cluster.describe_served_data(&served),
        missing,
        refusals: down
            .iter()
            .map(|&sid| run.cluster.refusal_reason(sid))
            .collect(),
        prints_command: down.is_empty()
            || down
                .iter()
                .any(|&sid| run.cluster.has_logged_recover_command(sid)),
        is_recovered: matches!(
            catch_unwind(AssertUnwindSafe(|| run.check_recovery_procedure(seed))),
            Ok(Ok(()))
        ),
        written_after_missed_election: run.written_after_missed_election.clone(),
    });
    run.record_destroyed_znodes();
    let is_resolved = |it: &MissingDataReport| it.prints_command && it.is_recovered;
    if !run.destroyed.is_empty() || !shortfall.as_ref().is_none_or(is_resolved) {
        print_line(format!(
            "   OX_SEED={seed} failed, with {:?} in no file; see {}: {sequence:?}",
            run.destroyed,
            run.cluster.ensemble.keep_files().display(),
        ));
    }
    Ok(SequenceOutcome {
        destroyed: run.destroyed.len(),
        shortfall,
    })
}

/// Replays the operator actions generated from `seed` on Apache ZooKeeper. Returns whether Apache
/// serves more data than Oxkeeper did, and also serves every acknowledged write that is still on
/// disk.
///
/// Both conditions are needed because the implementations may keep data in different files. The
/// same actions may therefore delete the last copy of a znode only on Apache.
fn apache_serves_more_data(
    seed: u64,
    oxkeeper_result: &MissingDataReport,
) -> Result<bool, SkipReason> {
    let sequence = ActionSequence::generate(seed);
    let apache = SequenceRun::apply_sequence(ServerKind::reference(), &sequence)?;
    let served = apache.cluster.served_znodes();
    let is_complete =
        served.values().all(Option::is_some) && apache.missing_znodes(&served).is_empty();
    let is_better = is_complete
        && (!oxkeeper_result.refusals.is_empty()
            || !oxkeeper_result.missing.is_subset(&apache.removed));
    print_line(format!(
        "   OX_SEED={seed}: Oxkeeper serves [{}] {:?}, Apache [{}] of {}",
        oxkeeper_result.served,
        oxkeeper_result.refusals,
        apache.cluster.describe_served_data(&served),
        apache.cluster.batch_letters(&apache.expected_znodes()),
    ));
    if is_better {
        let verdict = if oxkeeper_result.is_documented(seed) {
            "is an expected failure"
        } else {
            "failed"
        };
        print_line(format!(
            "   OX_SEED={seed} {verdict}, Apache serves more: {sequence:?}"
        ));
    }
    Ok(is_better)
}

impl SequenceRun {
    fn apply_sequence(kind: ServerKind, sequence: &ActionSequence) -> Result<Self, SkipReason> {
        let mut cluster = RunbookCluster::new(kind, VOTER_IDS.len(), sequence.has_log_dir);
        cluster
            .ensemble
            .set_config_on_all("snapCount", &sequence.snap_count.to_string());
        let mut run = Self {
            cluster,
            backups: Vec::new(),
            removed: ZnodePaths::new(),
            destroyed: ZnodePaths::new(),
            written_after_missed_election: ZnodePaths::new(),
        };
        for action in &sequence.actions {
            run.apply_action(action)?;
        }
        run.cluster
            .poll(REFUSAL_GRACE_PERIOD, |it| it.serving_members() == VOTER_IDS);
        Ok(run)
    }

    fn apply_action(&mut self, action: &OperatorAction) -> Result<(), SkipReason> {
        let cluster = &mut self.cluster;
        match *action {
            OperatorAction::Start(ref members) => {
                cluster.start(members)?;
                self.wait_until_settled();
            }
            OperatorAction::Stop(ref members) => {
                cluster.stop(members);
                self.wait_until_settled();
            }
            OperatorAction::Kill(ref members) => {
                cluster.kill(members);
                self.wait_until_settled();
            }
            OperatorAction::Write(batch, size) => {
                if let Some(&sid) = cluster.serving_members().first() {
                    // Writes acknowledged before a connection loss have already been recorded.
                    let _ = cluster.try_write(sid, batch, size);
                }
            }
            OperatorAction::BackUp => {
                self.backups = VOTER_IDS
                    .map(|sid| cluster.back_up_member(sid, "backup"))
                    .into()
            }
            OperatorAction::Wipe(sid) => {
                self.change_files(|run| run.cluster.data_dirs(sid).remove_all())
            }
            OperatorAction::Copy { from, to } => self.change_files(|Self { cluster, .. }| {
                cluster.data_dirs(to).replace_with(&cluster.data_dirs(from));
            }),
            OperatorAction::Swap(one, other) => self.change_files(|Self { cluster, .. }| {
                let first = cluster.back_up_member(one, "swap");
                cluster
                    .data_dirs(one)
                    .replace_with(&cluster.data_dirs(other));
                cluster.data_dirs(other).replace_with(&first);
            }),
            OperatorAction::Restore { from, to } => self.change_files(|run| {
                run.cluster
                    .data_dirs(to)
                    .replace_with(&run.backups[from - 1]);
            }),
            OperatorAction::Standalone(sid, batch, size) => {
                let epoch = |sid| cluster.data_dirs(sid).current_epoch();
                let has_missed_election = epoch(sid).is_some()
                    && VOTER_IDS.iter().any(|&other| epoch(sid) < epoch(other));
                let before = cluster.acknowledged.clone();
                cluster.set_voters(sid, &[]);
                cluster.start(&[sid])?;
                cluster.poll(SETTLE_TIMEOUT, |it| {
                    !it.ensemble.is_running(sid) || it.is_serving(sid)
                });
                // A server that has refused to start acknowledges nothing.
                let _ = cluster.try_write(sid, batch, size);
                cluster.stop(&[sid]);
                cluster.set_voters(sid, &VOTER_IDS);
                if has_missed_election {
                    self.written_after_missed_election
                        .extend(&cluster.acknowledged - &before);
                }
            }
        }
        Ok(())
    }

    /// Waits until every running member is serving, has refused to serve, or lacks a quorum.
    fn wait_until_settled(&mut self) {
        let started = self.cluster.ensemble.active_members();
        let refusals = |cluster: &RunbookCluster, sid| {
            let log = cluster.ensemble.read_log(sid);
            let counts = APACHE_FOLLOWER_SYNC_ERRORS.map(|text| log.matches(text).count());
            counts.iter().sum::<usize>()
        };
        let before = started
            .iter()
            .map(|&sid| (sid, refusals(&self.cluster, sid)));
        let before: BTreeMap<ServerId, usize> = before.collect();
        let mut blocked_since = None;
        self.cluster.poll(SETTLE_TIMEOUT, |cluster| {
            let mut willing = started.clone();
            willing.retain(|&sid| cluster.ensemble.is_running(sid));
            if willing.len() < 2 {
                return true;
            }
            willing.retain(|&sid| match cluster.kind {
                ServerKind::Oxkeeper => {
                    cluster.is_serving(sid) || !cluster.has_logged_recover_command(sid)
                }
                ServerKind::Apache(_) => {
                    cluster.is_serving(sid) || refusals(cluster, sid) < before[&sid] + 3
                }
            });
            // A member that refuses to vote for the others can still be elected by them.
            match willing.len() {
                0 | 1 => {
                    REFUSAL_GRACE_PERIOD < blocked_since.get_or_insert_with(Instant::now).elapsed()
                }
                _ => cluster.serving_members() == willing,
            }
        });
    }

    /// Records the successfully created znodes that a server has removed from all data files.
    /// Returns those that are still on disk.
    fn record_destroyed_znodes(&mut self) -> ZnodePaths {
        let stored = self.cluster.stored_znodes();
        self.destroyed.extend(&self.expected_znodes() - &stored);
        stored
    }

    /// Applies an operator's change to the data files, and records which znodes lose their last
    /// on-disk copy or regain one.
    fn change_files(&mut self, change: impl FnOnce(&Self)) {
        let before = self.record_destroyed_znodes();
        change(self);
        let after = self.cluster.stored_znodes();
        self.removed = &(&self.removed | &before) - &after;
    }

    /// Returns the paths of the successfully created znodes, except those whose last on-disk copy
    /// was removed by an operator action.
    fn expected_znodes(&self) -> ZnodePaths {
        &self.cluster.acknowledged - &self.removed
    }

    /// Returns the expected znodes that are missing on at least one serving member.
    fn missing_znodes(&self, served: &ServedZnodes) -> ZnodePaths {
        let expected = self.expected_znodes();
        served
            .values()
            .flatten()
            .flat_map(|znodes| &expected - znodes)
            .collect()
    }

    /// Runs the standard recovery procedure, using a member with the most data as the source.
    /// Asserts that all members then serve exactly that data and accept a new write. The data and
    /// the new write must survive a restart.
    fn check_recovery_procedure(&mut self, seed: u64) -> Result<(), SkipReason> {
        let cluster = &mut self.cluster;
        cluster.stop(&VOTER_IDS);
        let held =
            |sid: ServerId| &cluster.data_dirs(sid).loadable_znodes() & &cluster.acknowledged;
        let rank = |&sid: &ServerId| (held(sid).len(), (seed + sid as u64) % 3);
        let keep = VOTER_IDS
            .into_iter()
            .max_by_key(rank)
            .expect("three members");
        let expected = held(keep);
        cluster.recover_from_member(keep, &VOTER_IDS)?;
        let check = |cluster: &RunbookCluster, expected: &ZnodePaths| {
            let all: ServedZnodes = VOTER_IDS.map(|sid| (sid, Some(expected.clone()))).into();
            let served = cluster.describe_served_data(&cluster.served_znodes());
            assert_eq!(
                served,
                cluster.describe_served_data(&all),
                "OX_SEED={seed}, keeping {keep}"
            );
        };
        check(cluster, &expected);
        let before = cluster.acknowledged.clone();
        cluster.write('z');
        cluster.restart(&VOTER_IDS)?;
        check(cluster, &(&expected | &(&cluster.acknowledged - &before)));
        Ok(())
    }
}
