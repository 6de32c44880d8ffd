//! Reports members that are fenced or recovering, or that run standalone.

use super::discovery::DiscoveredEnsemble;
use super::member::QueriedMember;
use crate::finding::{Cause, Finding};
use crate::id::Id;
use crate::report::DiagnosticReport;

pub(super) fn check_recovery_states(
    members: &[QueriedMember],
    leader: Option<&QueriedMember>,
    report: &mut DiagnosticReport,
) {
    let cluster = leader.and_then(|leader| Some(&leader.data.as_ref()?.cluster));
    for member in members {
        let Some((data, id)) = member
            .data
            .as_ref()
            .and_then(|it| Some((it, it.fault_id()?)))
        else {
            continue;
        };
        let mut what = data.to_string();
        if let Some(cluster) = cluster.filter(|cluster| **cluster != data.cluster) {
            what += &format!(" (the leader's: {cluster})");
        }
        if ["other_cluster", "unreplicated_writes"].contains(&data.reason.as_str()) {
            what += ". This member may have the only real data, because empty members can form a \
                     majority. Before any repair, compare the members' directories: oxkeeper doctor \
                     check CFG1 CFG2";
        }
        let found = Finding::new_problem(id, what);
        report
            .findings
            .push(found.with_server(member.at.to_string()));
    }
}

/// Reports the standalone servers that an ensemble lists.
pub(super) fn check_standalone_members(
    ensemble: &DiscoveredEnsemble,
    report: &mut DiagnosticReport,
) {
    for member in &ensemble.members {
        if let Some(id) = member.id.filter(|id| ensemble.runs_standalone(*id)) {
            let text = format!(
                "server.{} is a member of the ensemble, but runs standalone",
                id.0
            );
            let found = Finding::new_problem(Id::Cfg1, text).with_cause(Cause::FormerMember);
            report
                .findings
                .push(found.with_server(member.at.to_string()));
        }
    }
}
