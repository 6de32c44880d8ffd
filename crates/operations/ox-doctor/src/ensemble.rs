//! Diagnoses a running ensemble of Oxkeeper or Apache ZooKeeper servers with four-letter words.
//!
//! Invariant: the checks add little load. They use one connection per member at a time, each
//! command times out within seconds, and none iterates over watches or sessions. Commands that the
//! whitelist blocks are reported as skipped checks, unless an Oxkeeper member supplies their reports.
//! Znodes are read only after an oversized packet has been detected, in a bounded search.

mod consistency;
mod discovery;
mod file_settings;
mod load;
mod member;
mod network;
mod packet_size;
mod quorum;
mod quotas;
mod settings;
mod state;
mod transport;

use ox_admin::cluster::ClusterStatus;
use ox_proto::EnsembleConfig;

use crate::finding::Finding;
use crate::id::Id;
use crate::report::DiagnosticReport;
use discovery::DiscoveredEnsemble;

pub(crate) use discovery::NamedServer;
pub(crate) use file_settings::FileSettings;
pub(crate) use member::ReportedState;
pub(crate) use transport::{LargeZnode, Network};

/// Checks the ensemble that `servers` belong to. The membership is read from any server that
/// reveals it, falling back to `configured_members`, the `server.N` entries of a `zoo.cfg`.
///
/// Returns the statuses whose problems remain to be reported.
pub(crate) fn check_ensemble(
    servers: &[NamedServer],
    configured_members: Option<&EnsembleConfig>,
    network: &dyn Network,
    report: &mut DiagnosticReport,
) -> Vec<ClusterStatus> {
    let mut ensemble = DiscoveredEnsemble::discover(servers, configured_members, network);
    // The files of a stopped ensemble can be in order. A hung server still accepts connections.
    let is_stopped =
        |server: &NamedServer| server.is_from_config && network.connect(&server.at).is_err();
    let is_before_start = servers.iter().all(is_stopped);
    if !ensemble
        .members
        .iter()
        .any(member::QueriedMember::is_running)
        && is_before_start
        && !ensemble.has_unqueried_running_member()
    {
        let tried = Vec::from_iter(ensemble.members.iter().map(|member| member.at.to_string()));
        report.notes.push(format!(
            "only the files were checked, because no server responded at {}",
            tried.join(", ")
        ));
        return Vec::new();
    }
    let mut members = ensemble.members.iter();
    report.has_ensemble |=
        ensemble.config.is_some() || members.any(member::QueriedMember::has_leader);
    let earlier_findings = report.findings.len();
    quorum::check_quorum(&ensemble, report);
    state::check_recovery_states(&ensemble.members, ensemble.leader(), report);
    consistency::check_member_consistency(&ensemble, report);
    network::check_network(&ensemble, network, report);
    check_metrics(&mut ensemble, servers, network, report);
    for member in &ensemble.members {
        quorum::report_blocked_commands(member, report);
    }
    state::check_standalone_members(&ensemble, report);
    consistency::check_digests(&ensemble, report);
    settings::check_settings(&ensemble, servers, network, report);
    let quotas = quotas::check_hard_quotas(&ensemble.members);
    report.findings.extend(quotas);
    if is_before_start {
        // The state of the other members must not keep this one from starting.
        let findings = report.findings.drain(earlier_findings..);
        report.notes.extend(findings.map(Finding::into_note));
        for member in ensemble
            .into_statuses()
            .iter()
            .flat_map(|status| &status.members)
        {
            let server = member.address.as_ref().unwrap_or(&member.host);
            let own = member.problems.iter().filter(|_| member.is_serving());
            report
                .notes
                .extend(own.map(|problem| format!("{server}: {problem}")));
        }
        return Vec::new();
    }
    ensemble.into_statuses()
}

/// Checks the whitelisted metrics, and then adds the members' privileged reports to `ensemble`.
///
/// What only those reports reveal is an observation. The counters run from the server's start, so a past fault
/// would otherwise fail the check of a healthy ensemble with default settings.
fn check_metrics(
    ensemble: &mut DiscoveredEnsemble,
    servers: &[NamedServer],
    network: &dyn Network,
    report: &mut DiagnosticReport,
) {
    let mut findings = Vec::from_iter(ensemble.members.iter().flat_map(load::check_member_load));
    findings.extend(packet_size::check_response_sizes(
        &ensemble.members,
        network,
    ));
    ensemble.fetch_reports(servers, network);
    let is_known = |id, server: Option<&str>| {
        findings
            .iter()
            .any(|known| known.id == id && known.server.as_deref() == server)
    };
    let members = ensemble
        .members
        .iter()
        .filter(|member| member.reports.is_some());
    let load = members.clone().flat_map(load::check_member_load);
    let load = load.filter(|found| !is_known(found.id, found.server.as_deref()));
    let unreported = members.filter(|member| !is_known(Id::Jute1, Some(&member.at.to_string())));
    report.observations.extend(load);
    report
        .observations
        .extend(packet_size::check_response_sizes(unreported, network));
    report.findings.extend(findings);
    let large_writes = packet_size::note_large_writes(&ensemble.members, network);
    report.notes.extend(large_writes);
}

#[cfg(test)]
mod tests;
