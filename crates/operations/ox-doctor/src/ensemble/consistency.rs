//! Checks that all members have the same membership and data.

use std::collections::BTreeMap;

use ox_command::srvr::Mode;
use ox_proto::{EnsembleMember, Zxid};

use super::discovery::DiscoveredEnsemble;
use super::member::QueriedMember;
use crate::finding::{Cause, Finding};
use crate::id::Id;
use crate::report::DiagnosticReport;

pub(super) fn check_member_consistency(
    ensemble: &DiscoveredEnsemble,
    report: &mut DiagnosticReport,
) {
    check_configurations(ensemble, report);
    check_epochs_against_leader(ensemble, report);
}

fn check_configurations(ensemble: &DiscoveredEnsemble, report: &mut DiagnosticReport) {
    let leaders = ensemble.members.iter();
    let leaders = leaders.filter(|member| member.mode() == Some(Mode::Leader));
    let leaders: Vec<String> = leaders.map(QueriedMember::name).collect();
    if leaders.len() > 1 {
        let text = format!(
            "split brain: {} each claim to be the leader, so their membership \
             configurations differ",
            leaders.join(" and ")
        );
        let found = Finding::new_problem(Id::Cfg1, text);
        report
            .findings
            .push(found.with_cause(Cause::DifferentMembers));
    }
    if let Some(config) = &ensemble.config {
        for member in &ensemble.members {
            // A lagging member may not have the latest version yet.
            let other = member.config.as_ref();
            let Some(other) = other.filter(|other| other.version == config.version) else {
                continue;
            };
            let ids = config.members.keys().chain(other.members.keys());
            let mut differing: Vec<String> = ids
                .filter(|id| {
                    let lines = config.members.get(id).zip(other.members.get(id));
                    !lines.is_some_and(|(left, right)| is_same_member(left, right))
                })
                .map(|id| format!("server.{}", id.0))
                .collect();
            differing.sort();
            differing.dedup();
            if !differing.is_empty() {
                let text = format!(
                    "the membership differs from that of the other servers in: {}",
                    differing.join(", ")
                );
                let found = Finding::new_problem(Id::Cfg1, text).with_server(member.at.to_string());
                report
                    .findings
                    .push(found.with_cause(Cause::DifferentMembers));
            }
        }
    }
}

/// Compares two `server.N` lines. A member may list itself with a wildcard host.
fn is_same_member(left: &EnsembleMember, right: &EnsembleMember) -> bool {
    left.role == right.role
        && left.addresses.len() == right.addresses.len()
        && left
            .addresses
            .iter()
            .zip(&right.addresses)
            .all(|(left, right)| {
                let (ours, theirs) = (left.quorum_endpoint(), right.quorum_endpoint());
                (ours.port, left.election_port) == (theirs.port, right.election_port)
                    && (ours.host == theirs.host || ours.is_wildcard() || theirs.is_wildcard())
            })
}

pub(super) fn check_digests(ensemble: &DiscoveredEnsemble, report: &mut DiagnosticReport) {
    let members: Vec<_> = ensemble
        .members
        .iter()
        .map(|member| (member, member.digests()))
        .collect();
    // Report the earliest zxid at which two members differ.
    let mut zxids: Vec<Zxid> = members
        .iter()
        .flat_map(|(_, digests)| digests.keys().copied())
        .collect();
    zxids.sort_unstable();
    zxids.dedup();
    for zxid in zxids {
        let mut digests: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (member, known) in &members {
            if let Some(digest) = known.get(&zxid) {
                digests
                    .entry(digest.to_string())
                    .or_default()
                    .push(member.name());
            }
        }
        if digests.len() > 1 {
            let sides = digests.into_values().map(|names| names.join(" and "));
            let sides = sides.collect::<Vec<_>>().join(" versus ");
            let text = format!("the tree digests differ at {zxid}: {sides}");
            report
                .findings
                .push(Finding::new_problem(Id::Div1, text).with_zxid(zxid));
            return;
        }
    }
}

/// Reports members whose epoch is later than the leader's. This should never happen, because a
/// follower applies only transactions that its leader has committed.
fn check_epochs_against_leader(ensemble: &DiscoveredEnsemble, report: &mut DiagnosticReport) {
    let Some(leader) = ensemble.leader().and_then(QueriedMember::last_applied_zxid) else {
        return;
    };
    for member in &ensemble.members {
        if let Some(zxid) = member
            .last_applied_zxid()
            .filter(|zxid| zxid.epoch() > leader.epoch())
        {
            let text = format!("zxid {zxid} is from a later epoch than the leader's zxid {leader}");
            let found = Finding::new_problem(Id::Ahead1, text).with_server(member.at.to_string());
            report.findings.push(found.with_zxid(zxid));
        }
    }
}
