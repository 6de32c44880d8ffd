//! Finds the client ports of the members.

use ox_proto::{Endpoint, EnsembleMember};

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

/// Returns the address at which each member can be asked, given its host and its client address.
///
/// An address that several members share, such as loopback, is local to each of them, and is not used.
/// A member without an address is assumed to use `default_port`, unless it shares its host.
pub fn locate_members(
    members: &[(&str, Option<Endpoint>)],
    default_port: Option<u16>,
) -> Vec<Option<Endpoint>> {
    let locate = |(host, address): &(&str, Option<Endpoint>)| {
        if address.is_some() {
            let users = members.iter().filter(|(_, other)| other == address);
            return address.clone().filter(|_| users.count() == 1);
        }
        let neighbours = members.iter().filter(|(other, _)| other == host);
        let guess = Endpoint::new(host.trim_matches(['[', ']']), default_port?);
        (neighbours.count() == 1).then_some(guess)
    };
    members.iter().map(locate).collect()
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
    }
}
