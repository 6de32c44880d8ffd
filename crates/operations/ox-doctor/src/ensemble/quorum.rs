//! Checks that there is a leader, and that the ensemble can tolerate another failure.

use ox_proto::ServerId;

use super::discovery::DiscoveredEnsemble;
use super::member::{QueriedMember, QueryError};
use crate::finding::Finding;
use crate::id::Id;
use crate::report::DiagnosticReport;

pub(super) fn check_quorum(ensemble: &DiscoveredEnsemble, report: &mut DiagnosticReport) {
    for member in &ensemble.members {
        report_blocked_commands(member, report);
    }
    let Some(config) = &ensemble.config else {
        for member in &ensemble.members {
            if member.srvr == Err(QueryError::NotServing) {
                let text = "the server is running but not serving; it is still loading its data or has \
                 no leader";
                let found = Finding::new_problem(Id::Quorum1, text);
                report
                    .findings
                    .push(found.with_server(member.at.to_string()));
            }
        }
        return;
    };
    let voters: Vec<ServerId> = config.voters().collect();
    let state = |wanted: fn(&QueriedMember) -> bool| {
        let members = ensemble.members.iter().filter(|member| wanted(member));
        let ids = members.filter_map(|member| member.id);
        ids.filter(|id| voters.contains(id)).collect::<Vec<_>>()
    };
    let serving = state(|member| member.mode().is_some()).len();
    let serving = serving.max(ensemble.voters_in_sync());
    let running = state(|member| matches!(member.srvr, Ok(_) | Err(QueryError::NotServing)));
    let missing: Vec<String> = voters
        .iter()
        .filter(|id| !running.contains(id))
        .map(|id| format!("server.{}", id.0))
        .collect();
    let missing = missing.join(", ");
    // This does not hold for hierarchical quorums, for which only the presence of a leader is
    // checked.
    let needed = voters.len() / 2 + 1;
    let follows = |member: &QueriedMember| matches!(member.mode(), Some("follower" | "observer"));
    if ensemble.leader().is_none() && ensemble.members.iter().any(follows) {
        report.unchecked.push(format!(
            "there are followers, but the leader cannot be queried from this host: its \
             server.N line has no client port, or it is unreachable. Not queried: {missing}"
        ));
    } else if ensemble.leader().is_none() {
        let text = match missing.as_str() {
            "" => format!(
                "no leader, although all {} voters are running; they cannot reach each \
                 other or are still starting",
                voters.len()
            ),
            missing => format!(
                "no leader: {} of {} voters are running, but {needed} are needed. Missing: \
                 {missing}",
                running.len(),
                voters.len()
            ),
        };
        report
            .findings
            .push(Finding::new_problem(Id::Quorum1, text));
    } else if config.groups.is_empty() && serving <= needed && serving < voters.len() {
        let text = format!(
            "{} of {} voters are serving; one more failure will lose the quorum",
            serving,
            voters.len()
        );
        report
            .findings
            .push(Finding::new_warning(Id::Quorum1, text));
    } else {
        report_idle_members(ensemble, report);
    }
}

/// Reports the members that are not serving and do not reveal whether they are fenced.
fn report_idle_members(ensemble: &DiscoveredEnsemble, report: &mut DiagnosticReport) {
    for member in &ensemble.members {
        if member.srvr == Err(QueryError::NotServing) && member.data.is_none() {
            let text = "the server is not serving, although the ensemble has a leader; it does \
                        not report its data state, so check its log";
            let found = Finding::new_warning(Id::Quorum1, text);
            report
                .findings
                .push(found.with_server(member.at.to_string()));
        }
    }
}

/// Reports the four-letter word commands that the server's whitelist blocks. Unreachable servers
/// are reported by a separate check.
fn report_blocked_commands(member: &QueriedMember, report: &mut DiagnosticReport) {
    let words = [
        ("conf", &member.conf),
        ("mntr", &member.mntr),
        ("cons", &member.cons),
        ("hash", &member.hash),
    ];
    let forbidden = words
        .iter()
        .filter(|(_, response)| **response == Err(QueryError::NotWhitelisted));
    let forbidden: Vec<&str> = forbidden.map(|(word, _)| *word).collect();
    if !forbidden.is_empty() {
        report.unchecked.push(format!(
            "{}: 4lw.commands.whitelist does not allow {}, so some checks were skipped",
            member.at,
            forbidden.join(", ")
        ));
    }
}
