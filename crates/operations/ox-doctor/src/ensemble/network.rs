//! Checks name resolution and port reachability from this host.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ox_cluster::survey::MemberState;
use ox_proto::{Endpoint, EnsembleMember as MemberEntry, MemberRole, ServerId};

use super::discovery::DiscoveredEnsemble;
use super::member::{QueriedMember, QueryError};
use super::transport::Network;
use crate::finding::Finding;
use crate::id::Id;
use crate::report::DiagnosticReport;

pub(super) fn check_network(
    ensemble: &DiscoveredEnsemble,
    network: &dyn Network,
    report: &mut DiagnosticReport,
) {
    let unreachable = find_unreachable_ports(ensemble, network, report);
    let voters = ensemble.config.iter().flat_map(|config| config.voters());
    if ensemble.voters_in_sync() < voters.count().max(1) {
        report.findings.extend(unreachable);
    } else {
        // The members can reach each other.
        let texts = unreachable.into_iter().map(|found| {
            let server = found.server.map(|server| format!("{server}: "));
            let text = format!("{}{}", server.unwrap_or_default(), found.what);
            format!(
                "{text}. All voters are following the leader, so this may affect this \
                 machine only"
            )
        });
        report.unchecked.extend(texts);
    }
    for (id, line) in ensemble.config.iter().flat_map(|config| &config.members) {
        check_ambiguous_host_names(*id, line, network, report);
    }
    check_duplicate_addresses(ensemble, network, report);
    for member in &ensemble.members {
        check_server_id(ensemble, member, report);
        note_unchecked_certificate(member, report);
    }
}

/// Returns a finding for each port that is unreachable from this host.
fn find_unreachable_ports(
    ensemble: &DiscoveredEnsemble,
    network: &dyn Network,
    report: &mut DiagnosticReport,
) -> Vec<Finding> {
    let mut unreachable = Vec::new();
    for member in &ensemble.members {
        let why = match &member.srvr {
            // The user probably gave the wrong port.
            Err(QueryError::NotZooKeeper(why)) if ensemble.config.is_none() => {
                report.unchecked.push(format!("{}: {why}", member.at));
                continue;
            }
            Err(error @ QueryError::Closed) => {
                let text = format!(
                    "{error}. The server has probably reached maxClientCnxns for this host, or \
                     maxCnxns. Otherwise, the port uses another protocol, or is a proxy without a backend"
                );
                if member.is_guess {
                    report.unchecked.push(format!("{}: {text}", member.name()));
                } else {
                    let found = Finding::new_problem(Id::Conn1, text);
                    unreachable.push(found.with_server(member.at.to_string()));
                }
                continue;
            }
            Err(QueryError::Unreachable(why) | QueryError::NotZooKeeper(why)) => why,
            _ => continue,
        };
        let text = if member.is_guess {
            // The member may use a different client port.
            let text = "the server.N line has no client port, and the guessed port is unreachable";
            report
                .unchecked
                .push(format!("{}: {text}: {why}", member.name()));
            continue;
        } else if report.has_leader && is_behind_firewall(member, ensemble, network) {
            let text = "the member is running, but its client port is closed to this machine";
            report
                .unchecked
                .push(format!("{}: {text}: {why}", member.name()));
            continue;
        } else {
            format!("the client port is unreachable: {why}")
        };
        let found = Finding::new_problem(Id::Net1, text);
        unreachable.push(found.with_server(member.at.to_string()));
    }
    let leader = ensemble.leader().and_then(|leader| leader.id);
    for (id, line) in ensemble.config.iter().flat_map(|config| &config.members) {
        // Its ports are closed for a reason that is reported separately.
        if !ensemble.runs_standalone(*id) {
            unreachable.extend(check_server_ports(*id, line, leader, network));
        }
    }
    unreachable
}

/// Returns whether only the client port of a member is closed. A hung member accepts connections.
fn is_behind_firewall(
    member: &QueriedMember,
    ensemble: &DiscoveredEnsemble,
    network: &dyn Network,
) -> bool {
    let Some(id) = member.id else { return false };
    let seems_healthy = match ensemble.survey.states.get(&id) {
        Some(MemberState::Serving) => true,
        // If the leader has responded, its count of followers decides instead.
        Some(MemberState::Unknown(_)) if ensemble.voters_in_sync() == 0 => {
            let line = ensemble
                .config
                .as_ref()
                .and_then(|config| config.members.get(&id));
            let mut addresses = line.iter().flat_map(|line| &line.addresses);
            addresses.any(|address| network.connect(&address.election_endpoint()).is_ok())
        }
        _ => false,
    };
    seems_healthy && network.connect(&member.at).is_err()
}

/// Warns if a host name resolves to several IP addresses of the same family, because Apache
/// ZooKeeper uses only the first address.
fn check_ambiguous_host_names(
    id: ServerId,
    entry: &MemberEntry,
    network: &dyn Network,
    report: &mut DiagnosticReport,
) {
    for address in &entry.addresses {
        let host = &address.host;
        let found = network.resolve_host(host).unwrap_or_default();
        let of_family = |is_ipv4| found.iter().filter(|ip| ip.is_ipv4() == is_ipv4).count();
        if of_family(true).max(of_family(false)) > 1 {
            let found: Vec<String> = found.iter().map(ToString::to_string).collect();
            let text = format!(
                "server.{}: {host} resolves to several addresses, but Apache ZooKeeper uses \
                 only one: {}",
                id.0,
                found.join(", ")
            );
            report.findings.push(Finding::new_warning(Id::Net2, text));
        }
    }
}

/// Checks the election port of a participant, and the quorum port of the leader.
fn check_server_ports(
    id: ServerId,
    entry: &MemberEntry,
    leader: Option<ServerId>,
    network: &dyn Network,
) -> Vec<Finding> {
    let mut closed = Vec::new();
    // A wildcard is how a member lists itself, and would lead to this host.
    for address in entry
        .addresses
        .iter()
        .filter(|address| !address.quorum_endpoint().is_wildcard())
    {
        if let Err(error) = network.resolve_host(&address.host) {
            let host = &address.host;
            let text = format!("server.{}: cannot resolve {host}: {error}", id.0);
            closed.push(Finding::new_problem(Id::Net2, text));
            continue;
        }
        let votes = (entry.role == MemberRole::Participant)
            .then(|| (address.election_endpoint(), "election"));
        let learners = (leader == Some(id)).then(|| (address.quorum_endpoint(), "quorum"));
        for (port, port_name) in [votes, learners].into_iter().flatten() {
            if let Err(error) = network.connect(&port) {
                let text = format!(
                    "server.{}: cannot connect to the {port_name} port at {port}: {error}",
                    id.0
                );
                closed.push(Finding::new_problem(Id::Net1, text));
            }
        }
    }
    closed
}

/// Reports two members whose election addresses resolve to the same endpoint.
fn check_duplicate_addresses(
    ensemble: &DiscoveredEnsemble,
    network: &dyn Network,
    report: &mut DiagnosticReport,
) {
    let mut places: BTreeMap<(IpAddr, u16), ServerId> = BTreeMap::new();
    for (id, line) in ensemble.config.iter().flat_map(|config| &config.members) {
        for address in &line.addresses {
            for ip in network.resolve_host(&address.host).unwrap_or_default() {
                let other = *places.entry((ip, address.election_port)).or_insert(*id);
                if other != *id {
                    let text = format!(
                        "server.{} and server.{} resolve to the same address: {}",
                        other.0,
                        id.0,
                        address.election_endpoint()
                    );
                    report.findings.push(Finding::new_problem(Id::Net2, text));
                    return;
                }
            }
        }
    }
}

/// Reports a `server.N` line that points to a server with a different ID.
fn check_server_id(
    ensemble: &DiscoveredEnsemble,
    member: &QueriedMember,
    report: &mut DiagnosticReport,
) {
    let (Some(config), Some(id)) = (&ensemble.config, member.id) else {
        return;
    };
    let client = |line: &MemberEntry| {
        let client = line.client.as_ref()?;
        let at = Endpoint::new(client.host.clone(), client.port);
        let host = line.addresses.first()?.host.clone();
        Some(if at.is_wildcard() {
            Endpoint::new(host, at.port)
        } else {
            at
        })
    };
    let mut lines = config.members.iter();
    if let Some((wanted, _)) = lines.find(|(_, line)| client(line).as_ref() == Some(&member.at))
        && config.members.get(&id).and_then(client).as_ref() != Some(&member.at)
    {
        let text = format!(
            "the address of server.{} belongs to a server whose myid is {}",
            wanted.0, id.0
        );
        let found = Finding::new_problem(Id::Net2, text);
        report
            .findings
            .push(found.with_server(member.at.to_string()));
    }
}

/// Says where an Apache server's certificate can be checked. A TLS handshake would reveal it, but a
/// server that requires client certificates logs that as a failure.
fn note_unchecked_certificate(member: &QueriedMember, report: &mut DiagnosticReport) {
    let port = member.integer_setting("secureClientPort");
    if port.is_some_and(|port| port > 0) && !member.is_from_config && !member.may_be_oxkeeper {
        report.notes.push(format!(
            "{}: its certificate was not checked; run this check on its host, with its zoo.cfg",
            member.at
        ));
    }
}
