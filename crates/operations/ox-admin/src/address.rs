//! The addresses at which other hosts reach a member's ports and its console.

use ox_config::AdminServerSettings;
use ox_proto::Endpoint;

/// The URL path of the console.
pub(crate) const CONSOLE_PATH: &str = "/console/";

pub(crate) fn is_wildcard(host: &str) -> bool {
    Endpoint::new(host.trim_matches(['[', ']']), 0).is_wildcard()
}

/// Returns `host:port` for a listening address, with `member_host` in place of a wildcard.
pub(crate) fn reachable_address(host: &str, port: u16, member_host: &str) -> String {
    let endpoint = |host: &str| Endpoint::new(host.trim_matches(['[', ']']), port);
    if host.is_empty() || is_wildcard(host) {
        endpoint(member_host).to_string()
    } else {
        endpoint(host).to_string()
    }
}

/// Returns the URL of the console. `host` is used if the AdminServer listens on all addresses.
pub(crate) fn console_url(settings: &AdminServerSettings, port: u16, host: &str) -> String {
    let scheme = settings.tls.as_ref().map_or("http", |_| "https");
    let listen = settings.listen.address.as_deref().unwrap_or_default();
    format!(
        "{scheme}://{}{CONSOLE_PATH}",
        reachable_address(listen, port, host)
    )
}
