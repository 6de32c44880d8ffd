//! Diagnoses a running ensemble of Oxkeeper or Apache ZooKeeper servers with four-letter words.
//!
//! Invariant: the checks add little load. They use one connection per member at a time, each
//! command times out within seconds, and none iterates over watches or sessions. Commands that the
//! whitelist blocks are reported as skipped checks. Znodes are read only after an oversized packet
//! has been detected, in one bounded search.

mod consistency;
mod discovery;
mod load;
mod member;
mod network;
mod packet_size;
mod quorum;
mod state;
mod transport;

use ox_proto::EnsembleConfig;

use crate::report::DiagnosticReport;
use discovery::DiscoveredEnsemble;
pub use discovery::NamedServer;
pub use member::ReportedState;
pub use transport::{EnsembleView, LargeZnode, MemberView, Network};

/// Checks the ensemble that `servers` belong to. The membership is read from any server that
/// reveals it, falling back to `configured_members`, the `server.N` entries of a `zoo.cfg`. `now_ms` is Unix time in
/// milliseconds.
pub fn check_ensemble(
    servers: &[NamedServer],
    configured_members: Option<&EnsembleConfig>,
    network: &dyn Network,
    now_ms: i64,
    report: &mut DiagnosticReport,
) {
    let ensemble = DiscoveredEnsemble::discover(servers, configured_members, network);
    // The files of a stopped ensemble can be in order. A hung server still accepts connections.
    let is_stopped =
        |server: &NamedServer| server.is_from_config && network.connect(&server.at).is_err();
    let is_before_start = servers.iter().all(is_stopped);
    if !ensemble
        .members
        .iter()
        .any(member::QueriedMember::is_running)
        && is_before_start
        && !ensemble.has_unqueried_running_member(network)
    {
        let tried = Vec::from_iter(ensemble.members.iter().map(|member| member.at.to_string()));
        report.notes.push(format!(
            "only the files were checked, because no server responded at {}",
            tried.join(", ")
        ));
        return;
    }
    let earlier_findings = report.findings.len();
    quorum::check_quorum(&ensemble, network, report);
    state::check_recovery_states(&ensemble.members, ensemble.leader(), report);
    consistency::check_member_consistency(&ensemble, report);
    network::check_network(&ensemble, network, now_ms, report);
    for member in &ensemble.members {
        load::check_member_load(member, report);
    }
    packet_size::check_packet_sizes(&ensemble.members, network, report);
    if is_before_start {
        // The state of the other members must not keep this one from starting.
        report
            .notes
            .extend(report.findings.drain(earlier_findings..).map(|found| {
                let server = found.server.map(|server| format!("{server}: "));
                format!("{}: {}{}", found.id, server.unwrap_or_default(), found.what)
            }));
    }
}

#[cfg(test)]
mod tests;
