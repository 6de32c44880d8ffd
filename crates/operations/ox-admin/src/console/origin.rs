//! Protects the console API against cross-site requests and DNS rebinding.
//!
//! The console uses no cookies, so a cross-site request is anonymous. That is still dangerous: the
//! browser may be inside a private network, and ACLs are often open. An attacker can also point a
//! domain at this server to appear same-origin, so the `Host` header is checked too.

use std::net::IpAddr;

use hyper::StatusCode;
use hyper::header::{HOST, HeaderMap, ORIGIN};
use ox_server::service::ServerContext;

use super::api::ApiError;

/// Returns an error if the request may have come from another site.
pub(super) fn require_same_origin(
    context: &ServerContext,
    headers: &HeaderMap,
) -> Result<(), ApiError> {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let cross_origin_error = || {
        ApiError::new(
            StatusCode::FORBIDDEN,
            "Cross-origin requests are not allowed",
        )
    };
    if !matches!(text("sec-fetch-site"), None | Some("same-origin" | "none")) {
        return Err(cross_origin_error());
    }
    let host = text(HOST.as_str()).unwrap_or_default();
    if let Some(origin) = text(ORIGIN.as_str())
        && origin.split_once("://").map(|(_, authority)| authority) != Some(host)
    {
        return Err(cross_origin_error());
    }
    let name = strip_port(host);
    if is_trusted_host(name, &known_hosts(context)) {
        Ok(())
    } else {
        Err(ApiError::new(
            StatusCode::FORBIDDEN,
            format!(
                "Host \"{name}\" is not a known name of this server. Open the console by IP \
                 address or by the host name in zoo.cfg"
            ),
        ))
    }
}

/// Strips the port from a `Host` header.
fn strip_port(host: &str) -> &str {
    match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default(),
        None => host.split(':').next().unwrap_or_default(),
    }
}

/// Returns whether a host is safe from DNS rebinding, because it is an IP address, a local host
/// name or one of the `trusted_hosts` host names.
fn is_trusted_host(name: &str, trusted_hosts: &[String]) -> bool {
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    let is_local = !name.is_empty() && !name.contains('.') || name.ends_with(".localhost");
    is_local || name.parse::<IpAddr>().is_ok() || trusted_hosts.contains(&name)
}

/// Returns the host names of this machine and of the ensemble members.
fn known_hosts(context: &ServerContext) -> Vec<String> {
    let machine = rustix::system::uname();
    let machine = machine.nodename().to_string_lossy().into_owned();
    let members = context.status.lock().members.clone();
    let members = members
        .iter()
        .flat_map(|(members, _)| members.members.values());
    let hosts = members.flat_map(|member| {
        let client = member.client.iter().map(|client| client.host.clone());
        let peers = member.addresses.iter().map(|address| address.host.clone());
        client.chain(peers)
    });
    let own = [machine].into_iter().chain(hosts);
    own.map(|name| name.to_ascii_lowercase()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_host_trust(host: &str, expected_trusted: bool) {
        let known = ["zk1.example.org".to_owned()];
        assert_eq!(
            is_trusted_host(strip_port(host), &known),
            expected_trusted,
            "{host}"
        );
    }

    #[test]
    fn only_hosts_safe_from_dns_rebinding_are_trusted() {
        for host in [
            "127.0.0.1:8080",
            "[::1]:8080",
            "localhost:8080",
            "console.localhost",
            "zk1",
            "ZK1.example.org:8080",
            "zk1.example.org.:8080",
        ] {
            assert_host_trust(host, true);
        }
        for host in [
            "",
            ":8080",
            "evil.example",
            "zk1.example.org.evil.example",
            "1.2.3.4.evil.example",
        ] {
            assert_host_trust(host, false);
        }
    }
}
