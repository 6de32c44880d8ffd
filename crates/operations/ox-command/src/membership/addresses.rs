//! Finds the client ports of the members.

use ox_proto::{Endpoint, EnsembleConfig, EnsembleMember};

/// Returns a member's client address. Without one in its line, it is assumed to use `default_port`.
pub fn client_address(member: &EnsembleMember, default_port: Option<u16>) -> Option<Endpoint> {
    let host = &member.addresses.first()?.host;
    let Some(client) = &member.client else {
        return Some(Endpoint::new(host, default_port?));
    };
    let listen = Endpoint::new(&client.host, client.port);
    Some(if listen.is_wildcard() {
        Endpoint::new(host, client.port)
    } else {
        listen
    })
}

/// Returns a warning if lines without a client port could mislead clients after a reconfiguration.
pub fn describe_missing_client_ports(config: &EnsembleConfig) -> Option<String> {
    let members = config.members.iter();
    let lacking =
        members.filter(|(_, member)| member.client.is_none() && member.secure_client.is_none());
    let lines = Vec::from_iter(lacking.map(|(id, _)| format!("server.{}", id.0)));
    (!lines.is_empty()).then(|| {
        format!(
            "reconfiguration is enabled, but these lines have no client port: {}. A client that follows \
             /zookeeper/config, such as Curator, connects only to the servers whose lines have one. See \
             'Adding client ports' in docs/operating/reconfiguration.md",
            lines.join(", ")
        )
    })
}

/// Returns the address at which each member can be asked, given its host and its client address.
///
/// A member without an address is assumed to use `default_port`. An address that several members share,
/// such as loopback, identifies none of them, and is not used.
pub fn locate_members(
    members: &[(&str, Option<Endpoint>)],
    default_port: Option<u16>,
) -> Vec<Option<Endpoint>> {
    let guess = |host: &str| Some(Endpoint::new(host.trim_matches(['[', ']']), default_port?));
    let candidates: Vec<_> = members
        .iter()
        .map(|(host, address)| address.clone().or_else(|| guess(host)))
        .collect();
    let locate = |(member, candidate): (&(&str, Option<Endpoint>), &Option<Endpoint>)| {
        // A guess does not cast doubt on a configured address.
        let users = match &member.1 {
            Some(_) => members.iter().filter(|other| other.1 == *candidate).count(),
            None => candidates
                .iter()
                .filter(|other| *other == candidate)
                .count(),
        };
        candidate.clone().filter(|_| users == 1)
    };
    members.iter().zip(&candidates).map(locate).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_addresses_and_hosts_are_not_used() {
        let at = Endpoint::parse;
        let members = [
            ("a", at("a:1")),
            ("b", None),
            ("c", at("127.0.0.1:1")),
            ("d", at("127.0.0.1:1")),
            ("e", None),
            ("e", None),
        ];
        let expected = [at("a:1"), at("b:7"), None, None, None, None];
        assert_eq!(locate_members(&members, Some(7)), expected);
        assert_eq!(locate_members(&members, None)[1], None);
        let neighbours = [("f", at("f:1")), ("f", None)];
        assert_eq!(locate_members(&neighbours, Some(7)), [at("f:1"), at("f:7")]);
        assert_eq!(locate_members(&neighbours, Some(1)), [at("f:1"), None]);
    }
}
