//! JSON output of `leader`, `voting_view` and `zabstate`.

use ox_proto::{Endpoint, EnsembleConfig, EnsembleMember, PeerAddress, ServerId, Zxid};
use serde_json::{Value, json};

use super::ResponseFields;

/// Describes the current leader. `own_id` is this server's ID.
pub(crate) fn leader_json(
    leader: ServerId,
    own_id: ServerId,
    members: &EnsembleConfig,
) -> ResponseFields {
    let host =
        |member: &EnsembleMember| member.addresses.first().map(|address| address.host.clone());
    let host = members.members.get(&leader).and_then(host);
    ResponseFields::from([
        ("is_leader", json!(leader == own_id)),
        ("leader_id", json!(leader.0)),
        ("leader_ip", json!(host.unwrap_or_default())),
    ])
}

/// Lists the ensemble members. The list is empty on a standalone server.
pub(crate) fn voting_view_json(members: Option<&EnsembleConfig>) -> ResponseFields {
    let members = members.into_iter().flat_map(|members| &members.members);
    let view = members.map(|(id, member)| (id.0.to_string(), member_json(member)));
    ResponseFields::from([("current_config", Value::from_iter(view))])
}

fn member_json(member: &EnsembleMember) -> Value {
    json!({
        "server_addresses": format_endpoints(member, PeerAddress::quorum_endpoint),
        "election_addresses": format_endpoints(member, PeerAddress::election_endpoint),
        "client_address": client_address(member),
        "learner_type": member.role.to_string(),
    })
}

fn client_address(member: &EnsembleMember) -> String {
    let client = member.client.as_ref();
    client.map_or_else(String::new, |client| {
        format_endpoint(&Endpoint::new(client.host.clone(), client.port))
    })
}

fn format_endpoints(
    member: &EnsembleMember,
    endpoint: impl Fn(&PeerAddress) -> Endpoint,
) -> Vec<String> {
    member
        .addresses
        .iter()
        .map(|address| format_endpoint(&endpoint(address)))
        .collect()
}

fn format_endpoint(endpoint: &Endpoint) -> String {
    if endpoint.host.contains(':') {
        format!("[{}]:{}", endpoint.host, endpoint.port)
    } else {
        format!("{}:{}", endpoint.host, endpoint.port)
    }
}

/// Describes this server's Zab state. `own_membership` is `None` unless it is serving as an ensemble member.
pub(crate) fn zab_state_json(
    own_membership: Option<(ServerId, &EnsembleConfig)>,
    is_leader: bool,
    last_zxid: Zxid,
) -> ResponseFields {
    let member =
        own_membership.and_then(|(id, members)| Some((id, members, members.members.get(&id)?)));
    let Some((id, members, member)) = member else {
        return ResponseFields::from([("voting", json!(false)), ("zabstate", json!(""))]);
    };
    ResponseFields::from([
        ("myid", json!(id.0)),
        ("is_leader", json!(is_leader)),
        (
            "quorum_address",
            format_addresses(member, PeerAddress::quorum_endpoint),
        ),
        (
            "election_address",
            format_addresses(member, PeerAddress::election_endpoint),
        ),
        ("client_address", json!(client_address(member))),
        ("voting", json!(members.is_voter(id))),
        ("last_zxid", json!(last_zxid.to_string())),
        ("zab_epoch", json!(last_zxid.epoch())),
        ("zab_counter", json!(last_zxid.counter())),
        ("zabstate", json!("broadcast")),
    ])
}

/// Formats a member's addresses as JSON. All addresses are reported as reachable.
fn format_addresses(member: &EnsembleMember, endpoint: impl Fn(&PeerAddress) -> Endpoint) -> Value {
    let endpoints: Vec<_> = member.addresses.iter().map(endpoint).collect();
    let all: Vec<_> = endpoints.iter().map(format_endpoint).collect();
    let mut ports: Vec<_> = endpoints.iter().map(|endpoint| endpoint.port).collect();
    ports.sort_unstable();
    ports.dedup();
    let wildcards = ports.iter().map(|port| format!("0.0.0.0:{port}"));
    json!({
        "empty": all.is_empty(),
        "all_addresses": all,
        "all_reachable_addresses": all,
        "one": all.first(),
        "reachable_address": all.first(),
        "wildcard_addresses": Value::from_iter(wildcards),
        "all_ports": ports,
        "all_host_strings": Value::from_iter(endpoints.iter().map(|endpoint| endpoint.host.clone())),
        "all_reachable_addresses_or_all": all,
        "reachable_or_one": all.first(),
    })
}
