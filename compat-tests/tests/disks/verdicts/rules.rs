//! Compares the verdicts with the outcome of the restart.
//!
//! Invariant: whether a restart is good or bad follows only from its outcome. The changes decide only
//! which tools can know about a bad one, and which objections to a good one are justified.

use std::collections::BTreeSet;

use compat_tests::suite::SkipReason;

use super::changes::{Change, Subject};
use super::launcher::Caller;
use super::outcome::Outcome;
use super::plan::Plan;
use super::tools::{Alarms, Problem, Verdicts};

/// The faults with which the doctor predicts that a start fails.
const START_FAULTS: [&str; 4] = ["START-1", "CFG-2", "DIR-2", "PORT-1"];

/// The exit codes of the doctor and `trial check` for a problem, and for an incomplete check.
const PROBLEM: Option<i32> = Some(3);
const INCOMPLETE: Option<i32> = Some(1);

/// What `zkServer.sh restart` has done with the running server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Proceeded,
    Refused,
}

/// Everything that a seed has done and seen.
pub(super) struct Evidence {
    pub(super) plan: Plan,
    pub(super) changes: Vec<Change>,
    /// Whether nothing was left in `version-2`.
    pub(super) was_emptied: bool,
    /// Whether the tree has a TTL node, and `zoo.cfg` no longer allows clients to create one.
    pub(super) has_disabled_ttl: bool,
    pub(super) alarms: Alarms,
    /// Empty if the restart was immediate.
    pub(super) verdicts: Vec<Verdicts>,
    /// `None` after a crash.
    pub(super) decision: Option<Decision>,
    pub(super) outcome: Outcome,
}

impl Evidence {
    /// Returns a sentence for each wrong verdict.
    pub(super) fn find_wrong_verdicts(&self) -> BTreeSet<String> {
        let mut wrong = BTreeSet::from_iter(self.judge_script().map(str::to_owned));
        if !self.plan.is_immediate {
            wrong.extend(self.judge_alarms().map(str::to_owned));
        }
        for verdicts in &self.verdicts {
            let mut found = find_omissions(verdicts);
            match self.outcome {
                Outcome::Bad(_) => found.extend(self.find_misses(verdicts)),
                Outcome::Good { has_moved } if self.restarts_as_same_user() => {
                    found.extend(self.find_false_objections(verdicts, has_moved));
                }
                Outcome::Good { .. } => {}
            }
            let caller = verdicts.caller;
            wrong.extend(found.iter().map(|text| format!("{text} (as {caller:?})")));
        }
        wrong
    }

    fn judge_script(&self) -> Option<&'static str> {
        match (self.decision?, &self.outcome) {
            (Decision::Proceeded, Outcome::Bad(_)) => Some("the script proceeds to a bad restart"),
            (Decision::Refused, &Outcome::Good { has_moved }) if !self.may_refuse(has_moved) => {
                Some("the script refuses a good restart")
            }
            _ => None,
        }
    }

    /// Returns whether the script may refuse a restart that has turned out to be good.
    fn may_refuse(&self, has_moved: bool) -> bool {
        let has_healthy_peers = self.plan.layout.is_ensemble
            && self.plan.stopped_peer.is_none()
            && !self.changes.iter().any(|change| change.is_on_all_members);
        if self.has_changed(&[Subject::Repair]) {
            false
        } else if has_moved || self.was_emptied {
            !has_healthy_peers
        } else {
            self.has_lost_files()
        }
    }

    fn judge_alarms(&self) -> Option<&'static str> {
        use Subject::{Launcher, Options, Trust};
        match self.outcome {
            Outcome::Bad(_) => {
                let is_due = !self.has_changed(&[Options, Launcher, Trust]);
                (is_due && !self.alarms.has_any()).then_some("no alarm precedes a bad restart")
            }
            Outcome::Good { has_moved } => {
                // The server checks with the options and the user that it was started with.
                let is_justified =
                    has_moved || self.has_changed(&[Options]) || !self.restarts_as_same_user();
                (self.alarms.restart && !is_justified)
                    .then_some("the restart alarm precedes a good restart")
            }
        }
    }

    fn find_misses(&self, verdicts: &Verdicts) -> Vec<String> {
        use Subject::{Launcher, Options, Trust};
        let objects = |code| code == PROBLEM || code == INCOMPLETE;
        // Each tool has the subjects that it need not judge.
        let tools: [(&str, bool, &[Subject]); 4] = [
            ("the status", !verdicts.is_healthy(), &[Launcher, Options]),
            ("the doctor", objects(verdicts.doctor.code()), &[Launcher]),
            (
                "trial check",
                objects(verdicts.trial.code()),
                &[Launcher, Trust],
            ),
            (
                "--check-config",
                !verdicts.check.status.success(),
                &[Launcher, Trust],
            ),
        ];
        let misses = tools.into_iter();
        let misses = misses.filter(|(_, objects, unknown)| !objects && !self.has_changed(unknown));
        Vec::from_iter(misses.map(|(tool, ..)| format!("{tool} passes before a bad restart")))
    }

    fn find_false_objections(&self, verdicts: &Verdicts, has_moved: bool) -> Vec<String> {
        if has_moved || self.has_lost_files() {
            return Vec::new();
        }
        let mut tools = Vec::new();
        if !verdicts.check.status.success() {
            tools.push("--check-config");
        }
        // These two also report damaged files that a start can do without, and any member's problems.
        if !self.has_changed(&[Subject::Data]) && verdicts.is_all_healthy() {
            let mut problems = verdicts
                .findings()
                .filter(|found| found["severity"] == "problem");
            if problems.any(|found| START_FAULTS.iter().any(|id| found["id"] == *id)) {
                tools.push("the doctor");
            }
            if verdicts.trial.code() == PROBLEM
                && !blocks_only_ttl_clients(&verdicts.trial.stdout, self.has_disabled_ttl)
            {
                tools.push("trial check");
            }
        }
        Vec::from_iter(
            tools
                .iter()
                .map(|tool| format!("{tool} objects to a good restart")),
        )
    }

    /// Returns whether the server's files alarm reports a change to its data. The server cannot know
    /// whether older files or its peers make up for the loss.
    fn has_lost_files(&self) -> bool {
        self.alarms.files && self.has_changed(&[Subject::Data])
    }

    /// The tools predict a start by the server's user, which can fail where root's works.
    fn restarts_as_same_user(&self) -> bool {
        self.plan.restart.caller() == Caller::ServerUser
    }

    fn has_changed(&self, subjects: &[Subject]) -> bool {
        let mut changes = self.changes.iter();
        changes.any(|change| subjects.contains(&change.subject))
    }
}

/// Returns whether the only blocker of `trial check` is true although the restart works: a member loads
/// TTL nodes without the setting, but rejects new ones whenever it leads.
fn blocks_only_ttl_clients(report: &str, has_disabled_ttl: bool) -> bool {
    let blockers = Vec::from_iter(report.lines().filter(|line| line.starts_with("blocker: ")));
    has_disabled_ttl && matches!(blockers[..], [only] if only.contains("there are TTL nodes"))
}

pub(super) fn other_blockers_are_false_objections() -> Result<(), SkipReason> {
    let ttl = "blocker: there are TTL nodes, such as /ttl\n";
    let other = "blocker: the data is fenced\n";
    assert!(blocks_only_ttl_clients(ttl, true));
    assert!(!blocks_only_ttl_clients(ttl, false));
    for report in ["", other, &format!("{ttl}{other}")] {
        assert!(!blocks_only_ttl_clients(report, true), "{report}");
    }
    Ok(())
}

/// Describes the problems of the status that the doctor does not report.
fn find_omissions(verdicts: &Verdicts) -> Vec<String> {
    let is_omitted = |problem: &&Problem| match problem {
        Problem::Text(_) => verdicts.doctor.status.success(),
        Problem::Fault { id, .. } => {
            verdicts.doctor.status.success() || !verdicts.findings().any(|found| found["id"] == *id)
        }
    };
    let problems = verdicts.lasting_problems.iter().map(|(_, problem)| problem);
    let describe = |problem: &Problem| match problem {
        Problem::Text(text) => format!("the doctor passes despite \"{text}\""),
        Problem::Fault { id, kind } => format!("the doctor omits {id} ({kind})"),
    };
    Vec::from_iter(problems.filter(is_omitted).map(describe))
}
