//! Hostname verification settings.
//!
//! Source: `SSLContextAndOptions.java` of 3.9.6.

use std::net::IpAddr;

use ox_tls::{CertificateInfo, HostVerificationRules, StoreFile, TlsContextSettings};

use super::profile::{ListenerRole, ListenerTlsProfile, QUORUM_KEY_NAMES};
use crate::ensemble::EnsembleSettings;
use crate::keys;
use crate::problem::WarningKind;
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

/// Enables quorum hostname verification unless it is turned off, as Apache ZooKeeper 3.9.6 does, and
/// warns if this member's own certificates would fail it.
pub(super) fn apply_default_quorum_hostname_verification(
    reader: &mut ConfigReader,
    ensemble: &EnsembleSettings,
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
    let hosts = own_hosts(ensemble);
    for (store, key) in [
        (Some(&settings.key_store), names.key_store.location),
        (
            settings.client_key_store.as_ref(),
            names.client_key_store.location,
        ),
    ] {
        if let Some(mismatch) =
            store.and_then(|store| hostname_mismatch_warning(store, &hosts, settings.host_rules))
        {
            let text = format!(
                "{mismatch}: other members may reject it; reissue the certificate, or set \
                 {}=false on every member",
                names.host
            );
            reader.warn_about_key(key, text);
            reader.classify_warning(WarningKind::WrongHost);
        }
    }
}

/// Returns the hosts in this member's `server.N` line. Returns an empty list if any of them is a
/// wildcard address, because the host name by which other members reach this one is then unknown.
fn own_hosts(ensemble: &EnsembleSettings) -> Vec<&str> {
    let line = ensemble.members.members.get(&ensemble.id);
    let addresses = line.into_iter().flat_map(|line| &line.addresses);
    let hosts: Vec<_> = addresses.map(|address| address.host.as_str()).collect();
    if hosts.iter().any(|host| is_wildcard(host)) {
        Vec::new()
    } else {
        hosts
    }
}

/// Returns whether `host` is a wildcard address, including short forms such as `0` that the
/// resolver accepts.
fn is_wildcard(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    address.is_ok_and(|address| address.to_canonical().is_unspecified())
        || host.chars().all(|c| matches!(c, '0' | '.'))
}

/// Returns a warning if the certificate in `store` matches none of the `hosts`.
fn hostname_mismatch_warning(
    store: &StoreFile,
    hosts: &[&str],
    rules: HostVerificationRules,
) -> Option<String> {
    let own = CertificateInfo::load_chain(store)
        .ok()?
        .into_iter()
        .next()?;
    let is_named = hosts.is_empty() || hosts.iter().any(|host| own.matches_host(host, rules));
    let (subject, hosts) = (&own.subject, hosts.join(", "));
    (!is_named)
        .then(|| format!("the certificate {subject} is not for {hosts}, the name in server.N"))
}
