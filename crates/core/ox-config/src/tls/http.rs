//! TLS settings of HTTP listeners.
//!
//! Source: `JettyAdminServer.java`; operations.md 4.5.

use ox_tls::ClientAuth;

use super::context::read_tls_settings;
use super::profile::{
    CLIENT_KEY_NAMES, CLIENT_PROFILE, ListenerRole, ListenerTlsProfile, QUORUM_KEY_NAMES,
    QUORUM_PROFILE, TlsKeyNames, has_x509_identities,
};
use crate::keys::{self, ADMIN_FORCE_HTTPS};
use crate::problem::WarningKind;
use crate::reader::ConfigReader;

/// TLS settings of an HTTP listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpTls {
    /// The key store, trust store and client certificate policy.
    pub settings: ox_tls::TlsContextSettings,
    /// Whether the port also accepts plaintext connections.
    pub accepts_plaintext: bool,
}

const ADMIN_SERVER_PROFILE: ListenerTlsProfile = ListenerTlsProfile {
    role: ListenerRole::Http,
    ..QUORUM_PROFILE
};

/// Reads the AdminServer's TLS settings. As in Apache ZooKeeper, it uses the quorum stores and does
/// not verify client hostnames.
pub(crate) fn read_admin_server_tls(
    reader: &mut ConfigReader,
    is_enabled: bool,
) -> Option<HttpTls> {
    let is_forced = reader.read_bool(ADMIN_FORCE_HTTPS);
    let accepts_plaintext = reader.read_bool(keys::ADMIN_PORT_UNIFICATION) && !is_forced;
    let needs_certificate = reader.read_bool(keys::ADMIN_NEED_CLIENT_AUTH);
    if !is_enabled {
        return None;
    }
    let enabled_by = match (is_forced, accepts_plaintext) {
        (true, _) => ADMIN_FORCE_HTTPS,
        (_, true) => keys::ADMIN_PORT_UNIFICATION,
        (false, false) => {
            if needs_certificate {
                let reason = "client certificates cannot be required, because TLS is not enabled on the \
                 AdminServer";
                let allowed = format!("false, or {ADMIN_FORCE_HTTPS}=true as well");
                reader.reject_key(keys::ADMIN_NEED_CLIENT_AUTH, reason, &allowed);
            }
            return None;
        }
    };
    let client_auth = if needs_certificate {
        ClientAuth::Need
    } else {
        ClientAuth::None
    };
    let refuse_weak = reader.read_strict_bool(keys::REFUSE_WEAK_CERTIFICATES);
    let settings = read_tls_settings(reader, &ADMIN_SERVER_PROFILE, refuse_weak, Some(enabled_by))?;
    if needs_certificate && settings.trust_store.is_none() {
        let text = "not set, so the AdminServer accepts a certificate from any of the system's CAs";
        reader.warn_about_key(QUORUM_KEY_NAMES.trust_store.location, text);
        reader.classify_warning(WarningKind::Certificate);
    }
    Some(HttpTls {
        settings: ox_tls::TlsContextSettings {
            client_auth,
            check_client_host: false,
            ..settings
        },
        accepts_plaintext,
    })
}

/// Reads the TLS settings used to verify the x509 identities of AdminServer clients. The trust
/// store and CRLs are those of the client port. The key store is that of the AdminServer, because
/// the client port may not have one.
pub(super) fn read_x509_trust_settings(
    reader: &mut ConfigReader,
    refuse_weak: bool,
) -> Option<ox_tls::TlsContextSettings> {
    const X509_TRUST_PROFILE: ListenerTlsProfile = ListenerTlsProfile {
        keys: TlsKeyNames {
            key_store: QUORUM_KEY_NAMES.key_store,
            ..CLIENT_KEY_NAMES
        },
        ..CLIENT_PROFILE
    };
    // Startup fails after any error, and reading the keys again would report it twice.
    if !has_x509_identities(reader) || !reader.problems.is_empty() {
        return None;
    }
    let mut is_set = |key| reader.read_non_empty(key).is_some();
    if !is_set(CLIENT_KEY_NAMES.trust_store.location)
        && !is_set(CLIENT_KEY_NAMES.server_trust_store.location)
    {
        let text = "not set, so the AdminServer refuses every x509 identity";
        reader.warn_about_key(CLIENT_KEY_NAMES.trust_store.location, text);
        reader.classify_warning(WarningKind::Certificate);
        return None;
    }
    let enabled_by = Some(keys::ADMIN_NEED_CLIENT_AUTH);
    read_tls_settings(reader, &X509_TRUST_PROFILE, refuse_weak, enabled_by)
}
