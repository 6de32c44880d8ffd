//! Hostname verification settings.
//!
//! Source: `SSLContextAndOptions.java` of 3.9.6.

use ox_tls::{HostVerificationRules, TlsContextSettings};

use super::profile::{ListenerRole, ListenerTlsProfile, QUORUM_KEY_NAMES};
use crate::keys;
use crate::reader::ConfigReader;

/// Returns whether outgoing and incoming connections verify the peer's host name. As in Apache
/// ZooKeeper 3.9.5, FIPS mode (the default) disables verification unless it is explicitly enabled.
pub(super) fn read_hostname_verification(
    reader: &mut ConfigReader,
    profile: &ListenerTlsProfile,
    is_tls_enabled: bool,
) -> (bool, bool) {
    let keys = &profile.keys;
    let fips = reader.read_bool(keys::FIPS_MODE);
    let server = reader.read_explicit_bool(keys.host);
    let client = reader.read_explicit_bool(keys.client_host);
    if reader.is_true(keys.reverse_lookup) && is_tls_enabled {
        let text = "no effect: reverse DNS lookups are not supported";
        reader.warn_about_key(keys.reverse_lookup, text);
    }
    if (server, client) == (Some(false), Some(true))
        && is_tls_enabled
        && profile.role != ListenerRole::Http
    {
        let text = format!("no effect with {}=false", keys.host);
        reader.warn_about_key(keys.client_host, text);
    }
    let outgoing = server.unwrap_or(!fips);
    let incoming = server != Some(false) && client.unwrap_or(profile.is_quorum && outgoing);
    (outgoing, incoming)
}

/// Enables quorum hostname verification unless it is turned off, as Apache ZooKeeper 3.9.6 does.
pub(super) fn apply_default_quorum_hostname_verification(
    reader: &mut ConfigReader,
    settings: &mut TlsContextSettings,
) {
    let names = &QUORUM_KEY_NAMES;
    if reader.read_explicit_bool(names.host) == Some(false) {
        return;
    }
    settings.check_server_host = true;
    settings.check_client_host = reader.read_explicit_bool(names.client_host).unwrap_or(true);
    if reader.read_bool(keys::FIPS_MODE) {
        settings.host_rules = HostVerificationRules::Jdk;
    }
}
