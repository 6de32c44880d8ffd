//! Checks that a server's `/zookeeper/config` lists its own ensemble.
//!
//! The znode is copied with the data. An Oxkeeper member overwrites it before serving, but a
//! standalone server keeps the original's members, and an Apache ZooKeeper member may.

use std::net::{IpAddr, UdpSocket};

use ox_proto::{Endpoint, EnsembleConfig};

use crate::srvr::SrvrResponse;

/// Returns whether the members in `znode`, which was read from `server`, may be contacted. `srvr`
/// is that server's response to the four-letter word.
pub(super) async fn is_own_membership(
    znode: &str,
    server: &Endpoint,
    srvr: &str,
    uses_tls: bool,
) -> bool {
    let srvr = SrvrResponse::parse(srvr);
    if srvr.is_standalone() {
        return false;
    }
    if srvr.is_oxkeeper() {
        return true;
    }
    let named = resolve(&server.host).await;
    let is_named = |ip: &IpAddr| named.contains(ip) || is_local(ip) && named.iter().any(is_local);
    let config = EnsembleConfig::parse(znode).unwrap_or_default();
    for member in config.members.values() {
        let client = if uses_tls {
            member.secure_client.as_ref()
        } else {
            member.client.as_ref()
        };
        if client.is_some_and(|client| client.port != server.port) {
            continue;
        }
        let client = client.map(|client| Endpoint::new(client.host.clone(), client.port));
        if let Some(client) = client.filter(|client| !client.is_wildcard()) {
            // The member accepts clients only at this address.
            if resolve(&client.host)
                .await
                .iter()
                .any(|ip| named.contains(ip))
            {
                return true;
            }
            continue;
        }
        for address in &member.addresses {
            // A wildcard is how a member lists itself.
            if address.quorum_endpoint().is_wildcard()
                || resolve(&address.host).await.iter().any(is_named)
            {
                return true;
            }
        }
    }
    false
}

async fn resolve(host: &str) -> Vec<IpAddr> {
    let found = tokio::net::lookup_host((host, 0)).await;
    found.into_iter().flatten().map(|it| it.ip()).collect()
}

fn is_local(address: &IpAddr) -> bool {
    UdpSocket::bind((*address, 0)).is_ok()
}
