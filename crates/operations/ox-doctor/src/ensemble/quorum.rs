//! Checks that there is a leader, and that the ensemble can tolerate another failure.
//!
//! Invariant: the quorum is reported as lost only if the voters whose state is unknown could not
//! form one.

use std::collections::BTreeSet;

use ox_admin::cluster::ClusterStatus;
use ox_cluster::survey::{DownReason, MemberState};
use ox_proto::{EnsembleConfig, ServerId};
use ox_server::health::Problem;
use ox_zab::{contains_quorum, failures_tolerated};

use super::discovery::DiscoveredEnsemble;
use super::member::{QueriedMember, QueryError, ReportedState};
use crate::finding::Finding;
use crate::id::Id;
use crate::report::DiagnosticReport;

/// The voters, by what is known about them.
#[derive(Default)]
struct Voters {
    serving: BTreeSet<ServerId>,
    leaderless: BTreeSet<ServerId>,
    /// The leaderless ones that `db.autocreate=false` keeps from voting.
    uninitialized: BTreeSet<ServerId>,
    /// Their election ports refuse connections.
    stopped: BTreeSet<ServerId>,
    unknown: BTreeSet<ServerId>,
}

impl Voters {
    fn classify(ensemble: &DiscoveredEnsemble, config: &EnsembleConfig) -> Self {
        let mut voters = Self::default();
        for id in config.voters() {
            let group = match ensemble.survey.states.get(&id) {
                Some(MemberState::Serving) => &mut voters.serving,
                Some(MemberState::Down(DownReason::NoLeader)) => &mut voters.leaderless,
                Some(MemberState::Down(DownReason::Stopped)) => &mut voters.stopped,
                Some(MemberState::Unknown(_)) | None => &mut voters.unknown,
            };
            group.insert(id);
            let member = ensemble.survey.member(id);
            if member.is_some_and(|member| member.problems.contains(&Problem::Uninitialized)) {
                voters.uninitialized.insert(id);
            }
        }
        voters
    }
}

pub(super) fn check_quorum(ensemble: &DiscoveredEnsemble, report: &mut DiagnosticReport) {
    report.has_leader = ensemble.members.iter().any(QueriedMember::has_leader);
    let status = ensemble.survey.ensemble.as_ref();
    let Some((status, config)) = status.and_then(|status| Some((status, status.parsed_config()?)))
    else {
        if report.has_leader || ensemble.members.iter().any(QueriedMember::is_leaderless) {
            let text = "cannot list the members, so only the named servers were asked; pass a member's zoo.cfg too";
            report.unchecked.push(text.to_owned());
        }
        return report_leaderless_members(ensemble, report);
    };
    let voters = Voters::classify(ensemble, &config);
    report.has_leader |= !voters.serving.is_empty();
    let unasked = voters
        .unknown
        .iter()
        .chain(&voters.serving)
        .chain(&voters.leaderless);
    let unasked = list(unasked.filter(|id| ensemble.member(**id).is_none()));
    if !unasked.is_empty() {
        report.unchecked.push(format!(
            "not queried, because their client addresses are unknown: {unasked}. Pass each one's HOST:PORT too"
        ));
    }
    if report.has_leader {
        check_tolerance(status, &config, &voters, ensemble.voters_in_sync(), report);
    } else if contains_quorum(&config, &voters.unknown) {
        report.unchecked.push(format!(
            "cannot tell whether the ensemble has a quorum, because the state of these voters is \
             unknown: {}. Run this check on one of their hosts",
            list(&voters.unknown)
        ));
    } else {
        let mut problems = status.members.iter().flat_map(|member| &member.problems);
        let text = match problems.find(|problem| matches!(problem, Problem::ElectionWait { .. })) {
            Some(wait) => format!("no leader: {wait}"),
            None => describe_lost_quorum(&config, &voters),
        };
        return report
            .findings
            .push(Finding::new_problem(Id::Quorum1, text));
    }
    report_leaderless_members(ensemble, report);
}

/// Warns if the ensemble tolerates no failure, although it would with all its voters. `in_sync` is the
/// leader's own count, which includes the voters that this host cannot reach.
fn check_tolerance(
    status: &ClusterStatus,
    config: &EnsembleConfig,
    voters: &Voters,
    in_sync: usize,
    report: &mut DiagnosticReport,
) {
    let all = BTreeSet::from_iter(config.voters());
    let unseen = in_sync.saturating_sub(voters.serving.len());
    let mut serving = voters.serving.clone();
    serving.extend(
        voters
            .unknown
            .iter()
            .chain(&voters.stopped)
            .chain(&voters.leaderless)
            .take(unseen),
    );
    let tolerated = if unseen == 0 {
        status.failures_tolerated
    } else {
        failures_tolerated(config, &serving)
    };
    let is_reduced = serving != all || tolerated < failures_tolerated(config, &all);
    if in_sync == 0 && !voters.unknown.is_empty() {
        report.unchecked.push(format!(
            "the ensemble has a leader, but the state of these voters is unknown: {}",
            list(&voters.unknown)
        ));
    } else if is_reduced && tolerated.is_none_or(|count| count == 0) {
        let text = format!(
            "{} of {} voters are serving; one more failure will lose the quorum",
            serving.len(),
            all.len()
        );
        report
            .findings
            .push(Finding::new_warning(Id::Quorum1, text));
    }
}

fn describe_lost_quorum(config: &EnsembleConfig, voters: &Voters) -> String {
    let (running, total) = (voters.leaderless.len(), config.voters().count());
    let mut text = if !contains_quorum(config, &voters.leaderless) {
        format!("no leader: {running} of {total} voters are running, and they are not a quorum")
    } else if !contains_quorum(config, &(&voters.leaderless - &voters.uninitialized)) {
        format!("no leader: {running} of {total} voters are running, but too few of them can vote")
    } else {
        format!(
            "no leader, although {running} of {total} voters are running; they cannot reach each \
             other, are fenced, or are still starting"
        )
    };
    for (label, ids) in [
        ("Missing", &voters.stopped),
        ("State unknown", &voters.unknown),
    ] {
        if !ids.is_empty() {
            text += &format!(". {label}: {}", list(ids));
        }
    }
    if !voters.uninitialized.is_empty() {
        text += &format!(
            ". No data, and no vote because db.autocreate is false: {}. Check their volumes. Only \
             for a new ensemble, create the file \"initialize\" in each dataDir and restart the \
             members; it needs no recovery",
            list(&voters.uninitialized)
        );
    }
    text
}

fn list<'a>(ids: impl IntoIterator<Item = &'a ServerId>) -> String {
    Vec::from_iter(ids.into_iter().map(|id| format!("server.{}", id.0))).join(", ")
}

/// Reports the members that have no leader, unless their data state is the reason.
fn report_leaderless_members(ensemble: &DiscoveredEnsemble, report: &mut DiagnosticReport) {
    let others = if report.has_leader {
        "although the ensemble has a leader"
    } else {
        "and it is unknown whether the others have a leader"
    };
    for member in ensemble
        .members
        .iter()
        .filter(|member| member.is_leaderless())
    {
        let causes = match member.data.as_ref().map(ReportedState::fault_id) {
            Some(Some(_)) => continue,
            None if member.may_be_oxkeeper => "starting, fenced or cut off",
            _ => "starting or cut off",
        };
        let state = if member.srvr.is_ok() {
            "read-only"
        } else {
            "not serving"
        };
        let text = format!(
            "the server is running but {state}, {others}. It may be {causes}; check its log"
        );
        let found = Finding::new_problem(Id::Net1, text);
        report
            .findings
            .push(found.with_server(member.at.to_string()));
    }
}

/// Reports the four-letter word commands that the server's whitelist blocks. Unreachable servers
/// are reported by a separate check.
pub(super) fn report_blocked_commands(member: &QueriedMember, report: &mut DiagnosticReport) {
    let words = [
        ("srvr", member.srvr.as_ref().err()),
        ("conf", member.conf.as_ref().err()),
        ("mntr", member.mntr.as_ref().err()),
        ("cons", member.cons.as_ref().err()),
        ("hash", member.hash.as_ref().err()),
    ];
    let forbidden = words
        .iter()
        .filter(|(_, error)| *error == Some(&QueryError::NotWhitelisted));
    let forbidden: Vec<&str> = forbidden.map(|(word, _)| *word).collect();
    if !forbidden.is_empty() {
        report.unchecked.push(format!(
            "{}: 4lw.commands.whitelist does not allow {}, so some checks were skipped",
            member.at,
            forbidden.join(", ")
        ));
    }
}
