//! Lists a server's ports, and finds two that cannot both be bound.
//!
//! Invariant: no host name is resolved, so two different names are assumed to be different addresses.

use std::net::IpAddr;

use ox_config::Config;

use crate::restart_alarm::RestartObstacle;

const ADMIN_PORT: &str = "AdminServer port";

/// Returns the name, bind address and number of each port, in the order in which a start binds them.
pub fn list_ports(config: &Config) -> Vec<(&'static str, Option<String>, u16)> {
    let secure = config
        .tls
        .client
        .as_ref()
        .and_then(|tls| tls.listen.as_ref());
    let listeners = [
        ("client port", config.client.as_ref()),
        ("secure client port", secure),
        (
            ADMIN_PORT,
            config.admin_server.as_ref().map(|it| &it.listen),
        ),
    ];
    let metrics = config.metrics.iter().flat_map(|metrics| &metrics.ports);
    let listeners = listeners
        .into_iter()
        .filter_map(|(name, listen)| Some((name, listen?)))
        .chain(metrics.map(|it| ("metrics port", &it.listen)));
    let mut ports: Vec<_> = listeners
        .map(|(name, listen)| (name, listen.address.clone(), listen.port))
        .collect();
    if let Some(ensemble) = &config.ensemble {
        let own = ensemble.members.members.get(&ensemble.id);
        // A member with several addresses starts if it can bind any of them.
        if let Some([address]) = own.map(|member| &member.addresses[..]) {
            let host = (!ensemble.settings.listen_on_all_addresses).then(|| address.host.clone());
            ports.push(("quorum port", host.clone(), address.quorum_endpoint().port));
            ports.push(("election port", host, address.election_endpoint().port));
        }
    }
    ports
}

/// Returns the first port that a start would fail to bind, because it has already bound it.
pub fn find_port_clash(config: &Config) -> Option<RestartObstacle> {
    let mut bound: Vec<(&str, Option<String>, u16)> = Vec::new();
    for (name, host, port) in list_ports(config) {
        let earlier = bound.iter().find(|(_, other_host, other_port)| {
            port != 0 && port == *other_port && overlap(host.as_deref(), other_host.as_deref())
        });
        match earlier {
            None => bound.push((name, host, port)),
            // A member starts without its AdminServer.
            Some(_) if name == ADMIN_PORT && config.ensemble.is_some() => {}
            Some((first, ..)) => {
                return Some(RestartObstacle::PortClash {
                    port,
                    first: (*first).to_owned(),
                    second: name.to_owned(),
                });
            }
        }
    }
    None
}

fn overlap(first: Option<&str>, second: Option<&str>) -> bool {
    let is_wildcard = |host: &str| {
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        address.is_ok_and(|address| address.is_unspecified())
    };
    first == second || first.is_none_or(is_wildcard) || second.is_none_or(is_wildcard)
}
