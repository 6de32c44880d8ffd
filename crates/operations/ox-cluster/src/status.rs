//! Determines the status of all members.
//!
//! An Oxkeeper member reports on all members that it can reach. Every member that did not report
//! for itself is then contacted on its client port, with four-letter words if necessary.

use std::collections::BTreeMap;
use std::time::Duration;

use ox_admin::cluster::{
    ClusterStatus, Command, Health, MemberStatus, Role, Source, compare_digests,
};
use ox_client::{ConnectOptions, Servers};
use ox_command::access::ClientSecurity;
use ox_command::srvr::{Mode, SrvrResponse};
use ox_command::survey::{
    MemberReport, MemberState, conf_value, fetch_own_config, locate_members, membership_in_conf,
    parse_digests, parse_membership, probe_port, survey_members,
};
use ox_proto::{Endpoint, EnsembleConfig, ServerId};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::target::{CallFailure, Target};

/// The time limit for reading `/zookeeper/config`.
const SESSION_TIMEOUT: Duration = Duration::from_secs(5);

/// The time limit for connecting to an election port.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The maximum number of members that are contacted directly.
const MAX_PROBES: usize = 256;

/// The response of one member.
enum Probe {
    /// The member's view of the whole ensemble.
    View(ClusterStatus),
    /// What `srvr` reveals, and why an Oxkeeper member provided no view.
    Words(Box<MemberStatus>, Option<CallFailure>),
    Failed(String),
}

/// Returns the status of the target's ensemble, and warnings about missing information.
pub(super) async fn collect_status(target: Target) -> Result<(ClusterStatus, Vec<String>), String> {
    let mut warnings = Vec::new();
    let first = probe(&target).await;
    let (own_id, mut status) = match (&first, &target.membership) {
        (Probe::View(view), _) => (view.reported_by, view.clone()),
        (Probe::Failed(reason), None) => return Err(reason.clone()),
        (Probe::Failed(_), Some((id, config))) => (Some(id.0), list_members(config)),
        (Probe::Words(member, failure), _) => {
            let reason = failure.as_ref().map(|it| &it.message);
            warnings.extend(reason.map(|reason| format!("using four-letter words: {reason}")));
            let is_standalone = member.role == Some(Role::Standalone);
            let membership = if is_standalone {
                None
            } else {
                discover_membership(&target, member).await
            };
            let Some((id, config)) = membership else {
                let mut status = ClusterStatus::default();
                status.members.push(*member.clone());
                status.assess();
                let is_denied = failure.as_ref().is_some_and(|it| it.is_denial);
                if member.role == Some(Role::Looking) {
                    if !is_denied {
                        let text = "this server has no leader, and does not list the other \
                                    members: pass its zoo.cfg, or another member's address";
                        warnings.push(text.to_owned());
                    }
                } else if !is_standalone {
                    let text = "cannot list the members: pass a zoo.cfg, or add conf to \
                                4lw.commands.whitelist";
                    warnings.push(text.to_owned());
                }
                return Ok((status, warnings));
            };
            (id.map(|id| id.0), list_members(&config))
        }
    };

    let mut probes = probe_others(&target, &status, own_id).await;
    if let Probe::Failed(reason) = &first
        && probes.values().all(|it| matches!(it, Probe::Failed(_)))
    {
        return Err(format!(
            "{reason}{}",
            describe_silent_peers(&status, own_id, &probes)
        ));
    }
    // A member that is cut off knows less than one that has a leader.
    for probe in probes.values() {
        if let Probe::View(view) = probe
            && (status.reported_by.is_none() || status.leader.is_none() && view.leader.is_some())
        {
            status = view.clone();
        }
    }
    // An observer may be missing from the configuration that it received from the others.
    if let Some(id) = own_id.filter(|_| status.members.iter().all(|it| it.id != own_id)) {
        let srvr = target.send_word("srvr").await.ok();
        let status_of = |text: String| to_member_status(&SrvrResponse::parse(&text));
        let mut member = srvr.map(status_of).unwrap_or_default();
        (member.id, member.voter) = (Some(id), false);
        member.address = Some(target.endpoint.to_string());
        status.members.push(member);
    }
    probes.insert(own_id, first);
    for member in &mut status.members {
        match probes.remove(&member.id) {
            _ if member.source == Source::Member => {}
            Some(probe) => merge_probe(member, probe),
            None if member.health == Health::Unknown && member.problems.is_empty() => {
                let problem = "its server.N line has no usable client address; query it directly";
                member.problems.push(problem.to_owned());
            }
            None => {}
        }
    }
    if status
        .members
        .iter()
        .any(|it| it.source == Source::FourLetterWords)
    {
        compare_digests_by_word(&target, &mut status).await;
    }
    status.assess();
    if status.failures_tolerated.is_none() {
        check_silent_members(&mut status);
        status.assess();
    }
    Ok((status, warnings))
}

/// Marks each voter without a role as unavailable if it is known to be down, and else as unknown.
fn check_silent_members(status: &mut ClusterStatus) {
    let config = status.parsed_config().unwrap_or_default();
    let members = status.members.iter().take(MAX_PROBES);
    let silent = members.filter(|member| member.voter && member.role.is_none());
    let reports = silent.filter_map(|member| Some((ServerId(member.id?), MemberReport::Missing)));
    let states = survey_members(&config, reports, |port| probe_port(port, CONNECT_TIMEOUT));
    for member in &mut status.members {
        match member.id.and_then(|id| states.get(&ServerId(id))) {
            Some(MemberState::Down(_)) => member.health = Health::Unavailable,
            Some(MemberState::Unknown(_)) => member.health = Health::Unknown,
            Some(MemberState::Serving) | None => {}
        }
    }
}

/// Returns the address at which each member can be asked.
fn locate(status: &ClusterStatus, default_port: Option<u16>) -> Vec<Option<Endpoint>> {
    let members: Vec<_> = status
        .members
        .iter()
        .map(|member| {
            (
                member.host.as_str(),
                member.address.as_deref().and_then(Endpoint::parse),
            )
        })
        .collect();
    locate_members(&members, default_port)
}

/// Compares the digests of the members that allow the four-letter word `hash`, which is the only
/// source for Apache ZooKeeper.
async fn compare_digests_by_word(target: &Target, status: &mut ClusterStatus) {
    let mut tasks = JoinSet::new();
    let members = status.members.iter().zip(locate(status, None));
    for (index, (member, endpoint)) in members.enumerate().take(MAX_PROBES) {
        let has_leader = matches!(
            member.role,
            Some(Role::Leader | Role::Follower | Role::Observer)
        );
        if has_leader && let Some(endpoint) = endpoint {
            let peer = target.for_peer(endpoint);
            tasks.spawn(async move { (index, peer.send_word("hash").await) });
        }
    }
    let mut samples = vec![Vec::new(); status.members.len()];
    for (index, response) in tasks.join_all().await {
        let digests = parse_digests(&response.unwrap_or_default());
        samples[index] = digests
            .into_iter()
            .map(|(zxid, digest)| (zxid.0, digest))
            .collect();
    }
    for (member, agrees) in status.members.iter_mut().zip(compare_digests(&samples)) {
        if member.digest_agrees != Some(false) {
            member.digest_agrees = agrees.or(member.digest_agrees);
        }
    }
}

/// Explains why none of the other members provided a status.
fn describe_silent_peers(
    status: &ClusterStatus,
    own_id: Option<i64>,
    probes: &BTreeMap<Option<i64>, Probe>,
) -> String {
    let ids = status.members.iter().map(|member| member.id);
    let skipped = ids.filter(|id| *id != own_id && !probes.contains_key(id));
    let skipped: Vec<_> = skipped.flatten().map(|id| format!("server.{id}")).collect();
    let mut text = String::new();
    if !probes.is_empty() {
        text += "; no other member responded";
    }
    if !skipped.is_empty() {
        text += &format!(
            "; the client ports of these members are unknown, so they were not contacted: {}. \
             Name one of them instead, or append ;PORT to their server.N lines",
            skipped.join(", ")
        );
    }
    text
}

async fn probe(target: &Target) -> Probe {
    // Apache ZooKeeper would log a control connection as an error, so ask for the version first.
    let response = match target.send_word("srvr").await {
        Ok(response) => response,
        Err(error) => {
            let cause = target.suggest_cause(&error);
            return Probe::Failed(format!("{}: {error}{cause}", target.endpoint));
        }
    };
    let srvr = SrvrResponse::parse(&response);
    let mut member = to_member_status(&srvr);
    member.address = Some(target.endpoint.to_string());
    if srvr.is_apache() && member.role.is_some() {
        return Probe::Words(Box::new(member), None);
    }
    match target.call::<ClusterStatus>(&Command::Status).await {
        Ok(mut view) => {
            // A member that reaches no other may know itself only by a wildcard address.
            if let Some(own) = view.members.iter_mut().find(|it| it.id == view.reported_by) {
                own.replace_wildcard_host(&target.endpoint.host);
            }
            Probe::View(view)
        }
        Err(failure) if member.role.is_none() => Probe::Failed(failure.message),
        Err(failure) => {
            // A server that is not serving reveals no version, but only Oxkeeper sends a denial.
            let is_oxkeeper = srvr.is_oxkeeper() || failure.is_denial;
            Probe::Words(Box::new(member), is_oxkeeper.then_some(failure))
        }
    }
}

/// Contacts the members, other than the target, that have not reported for themselves.
async fn probe_others(
    target: &Target,
    status: &ClusterStatus,
    own_id: Option<i64>,
) -> BTreeMap<Option<i64>, Probe> {
    let mut tasks = JoinSet::new();
    let members = status
        .members
        .iter()
        .zip(locate(status, Some(target.endpoint.port)));
    for (member, endpoint) in members.take(MAX_PROBES) {
        if member.source != Source::Member
            && member.id != own_id
            && let Some(endpoint) = endpoint
        {
            let (id, peer) = (member.id, target.for_peer(endpoint));
            tasks.spawn(async move { (id, probe(&peer).await) });
        }
    }
    tasks.join_all().await.into_iter().collect()
}

/// Adds what a member said on its client port to what its peers said about it.
fn merge_probe(member: &mut MemberStatus, probe: Probe) {
    // A member that its peers cannot reach needs attention even if it is serving.
    let peer_problems = match member.health {
        Health::Unavailable => member.problems.clone(),
        Health::Healthy | Health::Degraded | Health::Unknown => Vec::new(),
    };
    match probe {
        Probe::View(view) => {
            let mut members = view.members.into_iter();
            let own = members.find(|it| it.id == member.id && it.id == view.reported_by);
            if let Some(own) = own {
                *member = own;
                member.problems.extend(peer_problems);
            }
        }
        Probe::Words(own, _) => {
            *member = MemberStatus {
                id: member.id,
                host: member.host.clone(),
                voter: member.voter,
                lag: member.lag,
                problems: peer_problems,
                notes: std::mem::take(&mut member.notes),
                ..*own
            };
        }
        // The client port of a member with an inferred address may be a different one.
        Probe::Failed(_) if member.source == Source::Peers && member.address.is_none() => {}
        Probe::Failed(reason) => {
            if member.source == Source::None {
                member.health = Health::Unavailable;
            }
            if peer_problems.is_empty() {
                member.problems = vec![reason];
            }
        }
    }
}

fn list_members(config: &EnsembleConfig) -> ClusterStatus {
    let ids = config.members.keys();
    ClusterStatus {
        config: Some(config.to_string()),
        members: ids
            .map(|id| MemberStatus::from_config(*id, config))
            .collect(),
        ..ClusterStatus::default()
    }
}

/// Returns the ID and the ensemble of a member that offers only ZooKeeper's interfaces.
async fn discover_membership(
    target: &Target,
    member: &MemberStatus,
) -> Option<(Option<ServerId>, EnsembleConfig)> {
    if let Some((id, config)) = &target.membership {
        return Some((Some(*id), config.clone()));
    }
    let conf = target.send_word("conf").await.unwrap_or_default();
    let text = match membership_in_conf(&conf) {
        Some(text) => text.to_owned(),
        None if member.role == Some(Role::Looking) => return None,
        None => timeout(SESSION_TIMEOUT, read_config_znode(target))
            .await
            .ok()??,
    };
    let id = conf_value(&conf, "serverId").and_then(|id| id.parse().ok());
    Some((id.map(ServerId), parse_membership(&text)?))
}

async fn read_config_znode(target: &Target) -> Option<String> {
    let srvr = target.send_word("srvr").await.ok()?;
    let Ok(servers) = target.endpoint.to_string().parse::<Servers>();
    let access = ClientSecurity::from(target.client.clone());
    let options = ConnectOptions::default();
    let (client, _, _) = access.connect(&servers, &options).await.ok()?;
    fetch_own_config(client, &target.endpoint, &srvr, target.client.tls.is_some())
        .await
        .ok()
}

fn to_member_status(srvr: &SrvrResponse) -> MemberStatus {
    let role = match srvr.mode {
        Some(Mode::Leader) => Some(Role::Leader),
        Some(Mode::Follower) => Some(Role::Follower),
        Some(Mode::Observer) => Some(Role::Observer),
        Some(Mode::Standalone) => Some(Role::Standalone),
        Some(Mode::ReadOnly) => Some(Role::ReadOnly),
        None => srvr.is_not_serving.then_some(Role::Looking),
    };
    // Apache ZooKeeper appends a commit hash.
    let version = srvr.version.as_deref().map(|text| {
        if srvr.is_oxkeeper() {
            text
        } else {
            text.split('-').next().unwrap_or(text)
        }
    });
    MemberStatus {
        source: Source::FourLetterWords,
        voter: role != Some(Role::Observer),
        role,
        version: version.map(str::to_owned),
        zxid: srvr.zxid.map(|zxid| zxid.to_string()),
        // The count includes the connection that asked for it.
        connections: srvr.connections.map(|count| count.saturating_sub(1)),
        ..MemberStatus::default()
    }
}
