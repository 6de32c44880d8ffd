//! TLS settings for client and quorum connections, and the `x509` scheme.
//!
//! Invariant: the stores are loaded here, so that a wrong password is reported at startup, not when
//! the first client connects. An unsupported security setting is a startup error. Source:
//! `X509Util.java`, `QuorumPeerConfig.configureSSLAuth`; operations.md 1.8 and 7.7, quorum.md 13.1.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ox_proto::EnsembleMember;
use ox_tls::{CertificateCheck, ClientAuth, HostVerificationRules, MemberHostNames, TlsContext};

use super::ensemble::{EnsembleSettings, KnownHosts};
use super::keys;
use super::listen::{ListenConfig, read_secure_listener};
use super::reader::{ConfigReader, RawSetting};
use crate::problem::WarningKind;

mod connector;
mod context;
mod hosts;
mod http;
mod jvm;
mod metrics;
mod profile;

pub use connector::ConnectionPurpose;
pub(crate) use connector::build_tls_connector;
use context::{load_stores, parse_tls_settings, read_tls_settings};
pub use http::HttpTls;
pub(crate) use http::read_admin_server_tls;
pub(crate) use jvm::warn_about_ignored_flags;
pub(crate) use metrics::read_metrics_tls;
pub(crate) use profile::is_x509_scheme_available;
use profile::{CLIENT_KEY_NAMES, CLIENT_PROFILE, QUORUM_KEY_NAMES, QUORUM_PROFILE};

/// TLS settings of the client ports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientTls {
    /// `secureClientPort`: the TLS-only port.
    pub listen: Option<ListenConfig>,
    /// `client.portUnification`: `clientPort` also accepts TLS.
    pub on_client_port: bool,
    /// The TLS settings from the `ssl.*` keys.
    pub settings: ox_tls::TlsContextSettings,
    /// `netty.server.outstandingHandshake.limit`: the maximum number of concurrent handshakes, or
    /// `None` for no limit.
    pub handshakes: Option<usize>,
    /// `netty.server.earlyDropSecureConnectionHandshakes`: drop TLS connections while the server is
    /// not serving.
    pub early_drop: bool,
}

/// TLS settings of quorum connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumTls {
    /// `sslQuorum`: use TLS for outgoing connections, and require it for incoming ones.
    pub connects_with_tls: bool,
    /// `portUnification`: also accept plaintext connections, regardless of `sslQuorum`.
    pub accepts_plaintext: bool,
    /// The TLS settings from the `ssl.quorum.*` keys.
    pub settings: ox_tls::TlsContextSettings,
    /// `ssl.quorum.handshakeDetectionTimeoutMillis`: a connection that stays silent this long is
    /// treated as plaintext.
    pub detection: Duration,
    /// Whether a server that is not yet a member may connect if its certificate matches its own
    /// address.
    pub accepts_joiners: bool,
    /// Whether a member must connect from an address that matches its certificate.
    pub checks_source: bool,
}

impl QuorumTls {
    /// Combines these settings with the loaded stores and the members' hosts. Not part of the stable
    /// API.
    pub fn to_policy(&self, context: TlsContext, ensemble: &EnsembleSettings) -> ox_tls::QuorumTls {
        let reconfig = ensemble.reconfig.as_ref();
        let proposed = reconfig.and_then(|reconfig| reconfig.proposed.as_ref());
        let listed = KnownHosts::read(ensemble).resolve(&ensemble.members);
        let configs = [&listed].into_iter().chain(proposed);
        let members = configs.flat_map(|config| config.members.values());
        ox_tls::QuorumTls {
            context: Arc::new(context),
            connects_with_tls: self.connects_with_tls,
            accepts_plaintext: self.accepts_plaintext,
            detection: self.detection,
            accepts_joiners: self.accepts_joiners,
            checks_source: self.checks_source,
            hosts: MemberHostNames::new(member_hosts(members)),
            own_hosts: MemberHostNames::new(member_hosts(listed.members.get(&ensemble.id))),
        }
    }
}

/// Returns the distinct hosts of `members`. Not part of the stable API.
pub fn member_hosts<'a>(members: impl IntoIterator<Item = &'a EnsembleMember>) -> BTreeSet<String> {
    let addresses = members.into_iter().flat_map(|member| &member.addresses);
    addresses.map(|address| address.host.clone()).collect()
}

/// TLS and `x509` authentication settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsSettings {
    /// TLS on the client ports, if enabled.
    pub client: Option<ClientTls>,
    /// TLS on quorum connections, if enabled.
    pub quorum: Option<QuorumTls>,
    /// Whether the `x509` scheme is available.
    pub x509: bool,
    /// The TLS settings used to verify x509 identities on the AdminServer if no client port has
    /// TLS.
    pub admin_x509: Option<ox_tls::TlsContextSettings>,
    /// `X509AuthenticationProvider.superUser`: a client with this certificate subject is a
    /// superuser.
    pub x509_super_user: Option<String>,
}

impl TlsSettings {
    pub(crate) fn read(reader: &mut ConfigReader, ensemble: Option<&EnsembleSettings>) -> Self {
        reader.read_bool(keys::FIPS_MODE);
        let refuse_weak = reader.read_strict_bool(keys::REFUSE_WEAK_CERTIFICATES);
        let client = read_client_tls(reader, refuse_weak);
        let quorum = read_quorum_tls(reader, ensemble, refuse_weak);
        let x509 = is_x509_scheme_available(reader);
        let super_user = reader.read_setting(keys::X509_SUPER_USER);
        if !x509 {
            let text = "no effect: TLS is not enabled, so clients have no certificates";
            reader.warn_if_set(keys::X509_SUPER_USER, text);
        }
        let admin_x509 = match client {
            Some(_) => None,
            None => http::read_x509_trust_settings(reader, refuse_weak),
        };
        Self {
            admin_x509,
            client,
            quorum,
            x509,
            x509_super_user: super_user.map(|setting| setting.value),
        }
    }
}

fn read_client_tls(reader: &mut ConfigReader, refuse_weak: bool) -> Option<ClientTls> {
    let listen = read_secure_listener(reader);
    let on_client_port = reader.read_bool(keys::CLIENT_PORT_UNIFICATION);
    let handshakes: i64 = reader.read_number(keys::OUTSTANDING_HANDSHAKE_LIMIT);
    let early_drop = reader.read_bool(keys::EARLY_DROP_HANDSHAKES);
    check_auth_provider(reader);
    let by_port = listen.as_ref().map(|_| keys::SECURE_CLIENT_PORT);
    let by_unification = on_client_port.then_some(keys::CLIENT_PORT_UNIFICATION);
    let enabled_by = by_port.or(by_unification);
    let mut settings = read_tls_settings(reader, &CLIENT_PROFILE, refuse_weak, enabled_by)?;
    if reader.read_bool(keys::FIPS_MODE) {
        settings.host_rules = HostVerificationRules::Jdk;
    }
    if settings.trust_store.is_none() && settings.client_auth != ClientAuth::None {
        let text = "not set, so every client certificate is refused; configure a trust store, or \
            set ssl.clientAuth=none";
        reader.warn_about_key(CLIENT_KEY_NAMES.trust_store.location, text);
        reader.classify_warning(WarningKind::Certificate);
    }
    Some(ClientTls {
        listen,
        on_client_port,
        settings,
        handshakes: usize::try_from(handshakes).ok().filter(|&limit| limit > 0),
        early_drop,
    })
}

fn read_quorum_tls(
    reader: &mut ConfigReader,
    ensemble: Option<&EnsembleSettings>,
    refuse_weak: bool,
) -> Option<QuorumTls> {
    let connects_with_tls = reader.read_bool(keys::SSL_QUORUM);
    let accepts_plaintext = reader.read_bool(keys::PORT_UNIFICATION);
    let detection: i64 = reader.read_number(QUORUM_KEY_NAMES.detection);
    let by_tls = connects_with_tls.then_some(keys::SSL_QUORUM);
    let by_unification = accepts_plaintext.then_some(keys::PORT_UNIFICATION);
    let enabled_by = by_tls.or(by_unification).filter(|_| reader.in_ensemble);
    let mut settings = parse_tls_settings(reader, &QUORUM_PROFILE, refuse_weak, enabled_by)?;
    let is_requested = settings.check_client_host;
    hosts::apply_default_quorum_hostname_verification(reader, &mut settings);
    let context = load_stores(reader, &QUORUM_KEY_NAMES, &settings)?;
    let ensemble = ensemble?;
    let millis = u64::try_from(detection).ok().filter(|&millis| millis > 0);
    let tls = QuorumTls {
        connects_with_tls,
        accepts_plaintext,
        settings,
        detection: Duration::from_millis(
            millis.unwrap_or_else(|| QUORUM_KEY_NAMES.detection.default_value()),
        ),
        accepts_joiners: !is_requested && reader.read_bool(keys::RECONFIG_ENABLED),
        checks_source: reader.read_explicit_bool(QUORUM_KEY_NAMES.client_host) == Some(true),
    };
    warn_about_own_certificates(reader, &tls.to_policy(context, ensemble));
    Some(tls)
}

/// Warns about each certificate of this member that it would reject from a peer. That is no error,
/// because the peers may have other trust stores, or know the member by another name.
fn warn_about_own_certificates(reader: &mut ConfigReader, tls: &ox_tls::QuorumTls) {
    let names = &QUORUM_KEY_NAMES;
    for failure in tls.check_own_certificates() {
        let (kind, remedy) = match failure.check {
            // It has been reported as a weakness.
            CertificateCheck::Dates => continue,
            CertificateCheck::Host => (
                WarningKind::WrongHost,
                format!(
                    "; reissue the certificate, or set {}=false on every member",
                    names.host
                ),
            ),
            _ => (WarningKind::Certificate, String::new()),
        };
        let store = if failure.store == tls.context.settings().key_store.path {
            &names.key_store
        } else {
            &names.client_key_store
        };
        let text = format!("{}: other members may reject it{remedy}", failure.reason);
        reader.warn_about_key(store.location, text);
        reader.classify_warning(kind);
    }
}

/// Rejects any `ssl.authProvider` other than `x509`, which would need a custom Java class.
fn check_auth_provider(reader: &mut ConfigReader) {
    let key = keys::SSL_AUTH_PROVIDER;
    let RawSetting { value, origin } = reader.read_or_default(key);
    if value != "x509" {
        let reason =
            format!("No auth provider configured for the SSL authentication scheme '{value}'.");
        reader.report_error(origin, key, reason, "x509");
    }
}
