//! Checks that there is a leader, and that the ensemble can tolerate another failure.
//!
//! Invariant: the quorum is reported as lost only if the voters whose state is unknown could not
//! form one.

use ox_command::survey::{DownReason, MemberReport, MemberState, survey_members};
use ox_proto::{EnsembleConfig, ServerId};

use super::discovery::DiscoveredEnsemble;
use super::member::{QueriedMember, QueryError, ReportedState};
use super::transport::Network;
use crate::finding::Finding;
use crate::id::Id;
use crate::report::DiagnosticReport;

/// The voters, by what is known about them.
#[derive(Default)]
struct Voters {
    serving: Vec<ServerId>,
    leaderless: Vec<ServerId>,
    /// The leaderless ones that `db.autocreate=false` keeps from voting.
    uninitialized: Vec<ServerId>,
    /// Their election ports refuse connections.
    stopped: Vec<ServerId>,
    unknown: Vec<ServerId>,
}

impl Voters {
    fn classify(
        ensemble: &DiscoveredEnsemble,
        config: &EnsembleConfig,
        network: &dyn Network,
    ) -> Self {
        let reports = config.voters().map(|id| {
            let report = match (ensemble.member(id), ensemble.views.get(&id)) {
                (Some(member), _) if member.has_leader() => MemberReport::HasLeader,
                (Some(member), _) if member.is_leaderless() => MemberReport::NoLeader,
                (_, Some(view)) if view.is_serving() => MemberReport::HasLeader,
                (_, Some(_)) => MemberReport::NoLeader,
                _ => MemberReport::Missing,
            };
            (id, report)
        });
        let mut voters = Self::default();
        for (id, state) in survey_members(config, reports, |port| network.connect(port)) {
            let group = match state {
                MemberState::Serving => &mut voters.serving,
                MemberState::Down(DownReason::NoLeader) => &mut voters.leaderless,
                MemberState::Down(DownReason::Stopped) => &mut voters.stopped,
                MemberState::Unknown(_) => &mut voters.unknown,
            };
            group.push(id);
            if ensemble
                .views
                .get(&id)
                .is_some_and(|view| view.uninitialized)
            {
                voters.uninitialized.push(id);
            }
        }
        voters
    }
}

pub(super) fn check_quorum(
    ensemble: &DiscoveredEnsemble,
    network: &dyn Network,
    report: &mut DiagnosticReport,
) {
    report.has_leader = ensemble.members.iter().any(QueriedMember::has_leader);
    let Some(config) = &ensemble.config else {
        if report.has_leader || ensemble.members.iter().any(QueriedMember::is_leaderless) {
            let text = "cannot list the members, so only the named servers were asked; pass a member's zoo.cfg too";
            report.unchecked.push(text.to_owned());
        }
        return report_leaderless_members(ensemble, report);
    };
    let voters = Voters::classify(ensemble, config, network);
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
    let total = config.voters().count();
    let needed = total / 2 + 1;
    // A hierarchical quorum can be smaller than a majority.
    let is_majority = config.groups.is_empty();
    if report.has_leader {
        let in_sync = ensemble.voters_in_sync();
        let serving = voters.serving.len().max(in_sync);
        if in_sync == 0 && !voters.unknown.is_empty() {
            report.unchecked.push(format!(
                "the ensemble has a leader, but the state of these voters is unknown: {}",
                list(&voters.unknown)
            ));
        } else if is_majority && serving <= needed && serving < total {
            let text = format!(
                "{serving} of {total} voters are serving; one more failure will lose the quorum"
            );
            report
                .findings
                .push(Finding::new_warning(Id::Quorum1, text));
        }
    } else if voters.unknown.len() >= if is_majority { needed } else { 1 } {
        report.unchecked.push(format!(
            "cannot tell whether the ensemble has a quorum, because the state of these voters is \
             unknown: {}. Run this check on one of their hosts",
            list(&voters.unknown)
        ));
    } else {
        let mut views = ensemble.views.values();
        let text = match views.find_map(|view| view.election_wait.as_ref()) {
            Some(wait) => format!("no leader: {wait}"),
            None => describe_lost_quorum(&voters, total),
        };
        return report
            .findings
            .push(Finding::new_problem(Id::Quorum1, text));
    }
    report_leaderless_members(ensemble, report);
}

fn describe_lost_quorum(voters: &Voters, total: usize) -> String {
    let (running, needed) = (voters.leaderless.len(), total / 2 + 1);
    let mut text = if running < needed {
        format!("no leader: {running} of {total} voters are running, but {needed} are needed")
    } else if running < needed + voters.uninitialized.len() {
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
