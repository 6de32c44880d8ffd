//! Derives the verdict of a trial, and what it has and has not verified, from its evidence.
//!
//! Invariant: a claim is made only by the function that has the evidence for it.

use std::process::ExitCode;

use ox_cluster::survey::{MemberState, UnknownReason};
use ox_command::text::format_count;

use super::comparison::Comparison;
use super::evidence::Evidence;
use crate::check::{self, Finding, TreeAgreement};
use crate::members::{FAILED_LOGINS, LOGINS, Member, READS, WATCH_EVENTS};
use crate::shadow;

pub(super) const ATTRACT_CLIENTS: &str = "clients leave a member when it restarts, and do not return \
    on their own. While all members are serving, restart another follower, or point some clients \
    only at this member. Check the CONNS column of 'oxkeeper cluster status', and run the trial again";

#[derive(Clone, Copy)]
pub(super) enum Verdict {
    Ready,
    Inconclusive,
    Blocked,
    Different,
}

impl Verdict {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Inconclusive => "inconclusive",
            Self::Blocked => "blocked",
            Self::Different => "different",
        }
    }

    pub(super) fn meaning(self) -> &'static str {
        match self {
            Self::Ready => {
                "Oxkeeper accepts this member's settings and data, and computed the same tree as \
                 the leader. This verdict covers one member, and only what is listed as verified."
            }
            Self::Inconclusive => {
                "No fault was found, but there is too little evidence to approve a change."
            }
            Self::Blocked => "Do not migrate until the blockers are resolved.",
            Self::Different => {
                "Two copies of the data differ. Do not migrate until the cause is known."
            }
        }
    }

    pub(super) fn exit_code(self) -> ExitCode {
        ExitCode::from(match self {
            Self::Ready => 0,
            Self::Blocked | Self::Different => 3,
            Self::Inconclusive => 4,
        })
    }
}

#[derive(Default)]
pub(super) struct Assessment {
    pub(super) differences: Vec<Finding>,
    pub(super) blockers: Vec<Finding>,
    /// The reasons why the evidence does not suffice for a positive verdict.
    pub(super) missing_evidence: Vec<Finding>,
    pub(super) verified: Vec<String>,
    pub(super) not_verified: Vec<Finding>,
    /// The warnings about ports, logs and metrics that stop or move.
    pub(super) stops: Vec<Finding>,
    pub(super) warnings: Vec<Finding>,
    /// The suggested lines for `zoo.cfg`.
    pub(super) settings: Vec<String>,
    /// The number of changes in behaviour, which `trial check` counts as warnings.
    change_count: usize,
}

impl Assessment {
    pub(super) fn of(evidence: &Evidence) -> Self {
        let mut this = Self {
            blockers: Vec::from_iter(evidence.rejection.clone()),
            missing_evidence: evidence.failures.clone(),
            change_count: evidence.changes.len(),
            ..Self::default()
        };
        if evidence.finished.is_none() {
            this.missing_evidence.push(Finding::new(
                "the trial is still running, or was killed",
                "wait for it to finish, or run it again",
            ));
        }
        match &evidence.check {
            Some(check) => this.assess_check(check),
            None => this.add_skipped("whether Oxkeeper accepts the member's settings and data"),
        }
        match &evidence.shadow {
            Some(shadow) => this.assess_shadow(shadow),
            None => this.add_skipped("whether Oxkeeper can follow the leader"),
        }
        match &evidence.comparison {
            Some(comparison) => this.assess_comparison(comparison),
            None => this.add_skipped("whether the member's files contain the leader's tree"),
        }
        match evidence.trees.clone() {
            Some(TreeAgreement::Equal) => this
                .verified
                .push("all members report the same recent digest of their trees".into()),
            Some(TreeAgreement::Different(finding)) => this.differences.push(finding),
            Some(TreeAgreement::Unknown(finding)) => this.not_verified.push(finding),
            None => {}
        }
        this.assess_members(&evidence.members);
        this.not_verified.extend([
            Finding::new("the settings and files of the other members", "run 'oxkeeper trial check' on each member before you replace it"),
            Finding::new("write throughput and latency on your disks, because the shadow stores nothing", "measure them with 'oxkeeper trial replay'"),
            Finding::new("failover and rollback", "rehearse both on a staging ensemble, and run 'oxkeeper rollback-check' before a rollback"),
        ]);
        let quoting = [
            &mut this.blockers,
            &mut this.stops,
            &mut this.warnings,
            &mut this.missing_evidence,
        ];
        for finding in quoting.into_iter().flatten() {
            *finding = Finding::new(
                mask_passwords(&finding.what),
                mask_passwords(&finding.remedy),
            );
        }
        this
    }

    pub(super) fn verdict(&self) -> Verdict {
        if !self.differences.is_empty() {
            Verdict::Different
        } else if !self.blockers.is_empty() {
            Verdict::Blocked
        } else if !self.missing_evidence.is_empty() {
            Verdict::Inconclusive
        } else {
            Verdict::Ready
        }
    }

    /// Returns a text such as `3 warnings, 1 about what will stop, and 5 behaviour changes`.
    pub(super) fn count_warnings(&self) -> String {
        let mut text = format_count(self.stops.len() + self.warnings.len(), "warning");
        if !self.stops.is_empty() {
            text += &format!(", {} about what will stop", self.stops.len());
        }
        if self.change_count > 0 {
            text += &format!(
                ", and {}",
                format_count(self.change_count, "behaviour change")
            );
        }
        text
    }

    fn add_skipped(&mut self, what: &str) {
        self.not_verified.push(Finding::new(
            what,
            "resolve the findings above, and run the trial again",
        ));
    }

    fn assess_check(&mut self, check: &check::Report) {
        self.blockers.extend(check.shareable_blockers());
        self.missing_evidence.extend(check.unknowns());
        self.stops.extend(check.stops().cloned());
        self.settings
            .extend(check.settings.iter().map(|line| mask_passwords(line)));
        self.warnings.extend(check.shareable_warnings());
        if let Some(data) = check.data.as_ref().filter(|_| check.is_ready()) {
            let flags = if check.pid.is_some() {
                " and its JVM's flags"
            } else {
                ""
            };
            self.verified.push(format!(
                "Oxkeeper's startup code accepted the member's settings{flags}, and loaded {} from its files",
                format_count(data.znodes, "znode")
            ));
        }
    }

    fn assess_shadow(&mut self, shadow: &shadow::Report) {
        if let Some(zxid) = shadow.stats.first_mismatch {
            self.differences.push(Finding::new(
                format!(
                    "Oxkeeper's tree did not match the leader's digest after {}, starting at zxid {zxid}",
                    format_count(shadow.stats.mismatches, "transaction")
                ),
                "run 'oxkeeper trial shadow', and compare its directory with each member's zoo.cfg",
            ));
        } else {
            self.missing_evidence.extend(shadow.find_missing_evidence());
        }
        if shadow.stats.verified > 0 {
            self.verified.push(format!(
                "Oxkeeper's tree matched the leader's digest after {}, including {} to znodes",
                format_count(shadow.stats.verified, "transaction"),
                format_count(shadow.stats.verified_writes, "write")
            ));
        }
        if let count @ 1.. =
            shadow.stats.transactions - shadow.stats.verified - shadow.stats.mismatches
        {
            self.not_verified.push(Finding::new(
                format!("the digests of {}", format_count(count, "transaction")),
                "none, if they are few. No digest can be compared during the initial \
                 synchronization, for a failed request, or after a known Apache ZooKeeper digest bug",
            ));
        }
        if shadow.stats.disconnects > 0 {
            self.warnings.push(Finding::new(
                format!(
                    "the shadow lost the leader {}, and saw {}",
                    format_count(shadow.stats.disconnects, "time"),
                    format_count(shadow.stats.leader_changes, "leader change")
                ),
                "look for the cause in the leader's log, unless you restarted members",
            ));
        }
    }

    fn assess_comparison(&mut self, comparison: &Comparison) {
        let zxid = comparison.zxid;
        if comparison.differences == 0 {
            self.verified.push(format!(
                "at zxid {zxid}, the tree replicated from the leader ({}) and the member's files \
                 have the same data, ACLs and stats. That excludes /zookeeper/config and quota \
                 usage, which each server writes itself",
                format_count(comparison.znodes, "znode")
            ));
        } else {
            self.differences.push(Finding::new(
                format!(
                    "at zxid {zxid}, the tree replicated from the leader and the member's files have {}, starting with:\n{}",
                    format_count(comparison.differences, "difference"),
                    comparison.examples.join("\n")
                ),
                "compare the members with 'oxkeeper compare HOST1:PORT HOST2:PORT', which shows the values",
            ));
        }
        if let Some(mismatch) = &comparison.mismatch {
            self.differences.push(Finding::new(
                format!("the member's files have a {mismatch}"),
                "compare that transaction on each member with 'oxkeeper log dump'. If no znode \
                 differs, run the trial again after the member's next snapshot",
            ));
        }
        let remedy = "check the member's files with 'oxkeeper doctor check'. A snapshot that was still being written is harmless";
        self.warnings.extend(
            comparison
                .warnings
                .iter()
                .map(|what| Finding::new(what, remedy)),
        );
    }

    fn assess_members(&mut self, members: &[Member]) {
        for member in members {
            let (list, what, remedy) = match member.state {
                MemberState::Serving if member.software().is_some() => continue,
                MemberState::Down(_) => (
                    &mut self.blockers,
                    "is not serving",
                    "bring it back first, because a migration stops another member. Run 'oxkeeper doctor check' on its host",
                ),
                MemberState::Unknown(
                    UnknownReason::ClientPortTimedOut | UnknownReason::Unreachable(_),
                ) => (
                    &mut self.missing_evidence,
                    "may not be serving",
                    "check that it is running and reachable from this host",
                ),
                MemberState::Serving | MemberState::Unknown(UnknownReason::NotQueried) => (
                    &mut self.not_verified,
                    "could not be asked for its version, role and clients",
                    "run the trial with that member's zoo.cfg",
                ),
            };
            let finding = Finding::new(
                format!("{} {what}: {}", member.name(), member.status),
                remedy,
            );
            if member.is_voter {
                list.push(finding);
            } else {
                self.warnings.push(finding);
            }
        }
        if !members.iter().any(Member::runs_oxkeeper) {
            self.not_verified.push(Finding::new(
                "client sessions, logins, ACL enforcement, reads and watches, because the shadow \
                 serves no clients and no member was found to run Oxkeeper",
                "migrate one follower as a canary, and run the trial again before you migrate the others",
            ));
        }
        for canary in members.iter().filter(|member| member.runs_oxkeeper()) {
            self.assess_canary(canary);
        }
    }

    fn assess_canary(&mut self, canary: &Member) {
        let name = canary.name();
        match canary.during_trial(&READS) {
            None => {
                return self.missing_evidence.push(Finding::new(
                    format!("{name} runs Oxkeeper, but its traffic is unknown, because mntr was not read at both the start and the end of the trial"),
                    "make sure that its 4lw.commands.whitelist includes mntr, and run the trial again",
                ));
            }
            Some(0) => self.missing_evidence.push(Finding::new(
                format!("{name} runs Oxkeeper, but served no reads during the trial"),
                if canary.clients() == Some(0) {
                    ATTRACT_CLIENTS
                } else {
                    "run the trial while its clients are active"
                },
            )),
            Some(reads) => self.verified.push(format!(
                "{name} runs Oxkeeper, and served {} during the trial",
                format_count(reads, "read")
            )),
        }
        for (counter, verb, noun) in [
            (LOGINS, "accepted", "login"),
            (WATCH_EVENTS, "triggered", "watch event"),
        ] {
            match canary.total(&counter) {
                Some(count @ 1..) => self.verified.push(format!(
                    "{name} has {verb} {} since it started",
                    format_count(count, noun)
                )),
                _ => self.not_verified.push(Finding::new(
                    format!("{noun}s on {name}, which reports none"),
                    "if your applications use them, move such a client to this member",
                )),
            }
        }
        if let Some(count @ 1..) = canary.total(&FAILED_LOGINS) {
            let finding = Finding::new(
                format!(
                    "{name} has rejected {} since it started",
                    format_count(count, "login")
                ),
                "find the clients in its log, and check whether Apache ZooKeeper accepts them",
            );
            if canary.total(&LOGINS) == Some(0) {
                self.missing_evidence.push(finding);
            } else {
                self.warnings.push(finding);
            }
        }
        self.not_verified.push(Finding::new(
            format!("whether the responses of {name}, including its ACL decisions, were those that its clients expect"),
            "check the logs and error rates of the applications that use it",
        ));
        if canary.is_leader() {
            self.not_verified.push(Finding::new(
                format!("agreement with an Apache ZooKeeper leader, because the leader, {name}, runs Oxkeeper"),
                "to verify it, run the trial while an Apache ZooKeeper member leads",
            ));
        }
    }
}

/// Masks the rest of each word after the name of a secret. A missing `=` makes a password part of
/// its key, and a stray backslash appends its whole line to a path.
fn mask_passwords(text: &str) -> String {
    let words = text.split(' ').map(|word| {
        let lowercase = word.to_ascii_lowercase();
        let mut names = ["password", "superdigest"].into_iter();
        let end = names.find_map(|name| Some(lowercase.find(name)? + name.len()));
        let (name, rest) = word.split_at(end.unwrap_or(word.len()));
        match rest.trim_end_matches([',', '.', ':', ';']) {
            "" | "s" | "Path" => word.to_owned(),
            _ => format!("{name}***"),
        }
    });
    Vec::from_iter(words).join(" ")
}
