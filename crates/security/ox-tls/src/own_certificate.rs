//! Checks a server's own certificates as a peer with the same settings would.
//!
//! Invariant: every verdict comes from the code that a handshake runs. Checks are recorded
//! separately, so that a certificate's known failure does not hide a new one in its successor.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier as _;
use rustls::{CertificateError, ClientConnection, Connection, Error, ServerConnection};
use x509_parser::time::ASN1Time;

use crate::context::{Stores, TlsConfigs};
use crate::handshake::HandshakeError;
use crate::key_set::{PeerRequest, Role};
use crate::name;
use crate::quorum::QuorumTls;
use crate::settings::{ClientAuth, TlsContextSettings};
use crate::trust::{ParsedCertificate, TrustVerifier};
use crate::weak::WeaknessLog;

/// An aspect of a server's own certificate that is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateCheck {
    Dates,
    /// The key usage and the extended key usage.
    Usage,
    /// The path to a trusted certificate.
    Chain,
    Revocation,
    Host,
    /// A complete handshake, which also requires a cipher suite for the key's type.
    Handshake,
}

/// A check that one of the server's own certificates has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {reason}", store.display())]
pub struct CertificateFailure {
    pub check: CertificateCheck,
    /// The key store that holds the certificate.
    pub store: PathBuf,
    /// Names the certificate and the cause. The text does not depend on the current time.
    pub reason: String,
}

/// The results of the checks. One that is disabled, or depends on a failed one, is in neither list.
#[derive(Default)]
pub(crate) struct CheckResults {
    passed: Vec<(Role, CertificateCheck)>,
    failed: Vec<(Role, CertificateFailure)>,
}

/// The certificate chain that a server presents in a role.
struct Presented<'a> {
    role: Role,
    store: &'a Path,
    leaf: CertificateDer<'static>,
    issuers: Vec<CertificateDer<'static>>,
}

impl CheckResults {
    /// Checks the dates of the certificate on a port whose clients' rules are unknown.
    pub(crate) fn of_port(settings: &TlsContextSettings, stores: &Stores) -> Self {
        let mut results = Self::default();
        if let Some(own) = Presented::choose(settings, stores, Role::Server, None) {
            let dates = own.check_dates(UnixTime::now());
            results.record(&own, CertificateCheck::Dates, dates);
        }
        results
    }

    /// Checks a member's certificates in each role in which they are verified. `addresses` are those
    /// of its own hosts, as far as they are known.
    pub(crate) fn of_member(tls: &QuorumTls, stores: &Stores, addresses: &[IpAddr]) -> Self {
        let settings = tls.context.settings();
        let hosts = tls.own_hosts.current_hosts();
        let is_verified_client = tls.connects_with_tls && settings.client_auth != ClientAuth::None;
        let roles = [Role::Server].into_iter();
        let roles = roles.chain(is_verified_client.then_some(Role::Client));
        let name = hosts
            .iter()
            .find_map(|host| ServerName::try_from(host.clone()).ok());
        let requested_host = match &name {
            Some(ServerName::DnsName(name)) => Some(name.as_ref()),
            _ => None,
        };
        let presented: Vec<_> = roles
            .filter_map(|role| Presented::choose(settings, stores, role, requested_host))
            .collect();
        let mut results = Self::default();
        for own in &presented {
            results.check_chain(own, stores);
        }
        if let Some(own) = presented.first()
            && results.failed.is_empty()
            && tls.connects_with_tls
        {
            let outcome = shake_hands(settings, stores, name).map_err(|error| {
                format!(
                    "cannot complete a handshake: {}",
                    HandshakeError::Tls(error)
                )
            });
            results.record(own, CertificateCheck::Handshake, outcome);
        }
        for own in &presented {
            results.check_host(own, tls, &hosts, addresses);
        }
        results
    }

    pub(crate) fn has_failed(&self, check: CertificateCheck) -> bool {
        self.failed
            .iter()
            .any(|(_, failure)| failure.check == check)
    }

    /// Returns the first failure of a check that `previous` has passed.
    pub(crate) fn find_regression(self, previous: &Self) -> Option<CertificateFailure> {
        self.failed.into_iter().find_map(|(role, failure)| {
            let had_passed = previous.passed.contains(&(role, failure.check));
            had_passed.then_some(failure)
        })
    }

    fn check_chain(&mut self, own: &Presented<'_>, stores: &Stores) {
        use CertificateCheck::{Chain, Dates, Revocation, Usage};
        let now = UnixTime::now();
        let verify = |verifier: &TrustVerifier| {
            verifier.verify_chain(&own.leaf, &own.issuers, now, own.role)
        };
        let Err(error) = verify(stores.trust.for_role(own.role)) else {
            // This includes a directly trusted certificate, whatever its dates and usage.
            self.passed
                .extend([Dates, Usage, Chain].map(|check| (own.role, check)));
            let with_crls = stores.verifier(own.role, &Arc::new(WeaknessLog::muted()));
            let revocation = verify(&with_crls).map_err(|error| describe_rejection(&error));
            return self.record(own, Revocation, revocation);
        };
        let dates = own.check_dates(now).and_then(|()| {
            describe_dates(&error)
                .map_or(Ok(()), |state| Err(format!("has an issuer that {state}")))
        });
        self.record(own, Dates, dates);
        let usage = ParsedCertificate::new(&own.leaf).and_then(|leaf| leaf.check_usage(own.role));
        self.record(
            own,
            Usage,
            usage.map_err(|error| describe_rejection(&error)),
        );
        self.record(own, Chain, Err(describe_rejection(&error)));
    }

    fn check_host(
        &mut self,
        own: &Presented<'_>,
        tls: &QuorumTls,
        hosts: &[String],
        addresses: &[IpAddr],
    ) {
        let settings = tls.context.settings();
        let is_enabled = match own.role {
            Role::Server => settings.check_server_host,
            Role::Client => settings.check_client_host,
        };
        // With a wildcard address, the name by which the peers know this member is unknown.
        if !is_enabled || hosts.is_empty() || hosts.iter().any(|host| is_wildcard(host)) {
            return;
        }
        let is_accepted_at = |ip| {
            let mismatch = match own.role {
                Role::Server => tls.find_server_host_mismatch(&own.leaf, hosts, ip),
                Role::Client => tls.find_client_host_mismatch(&own.leaf, ip),
            };
            // A peer's lookup of this member's host returns this member's address.
            mismatch.is_none_or(|found| hosts.iter().any(|own| found.unless_resolved.contains(own)))
        };
        let outcome =
            if is_accepted_at(None) || addresses.iter().any(|&ip| is_accepted_at(Some(ip))) {
                Ok(())
            } else {
                Err(format!(
                    "is not for {}, the name in server.N",
                    hosts.join(", ")
                ))
            };
        self.record(own, CertificateCheck::Host, outcome);
    }

    /// Records an outcome, whose error continues a sentence that begins with the certificate.
    fn record(
        &mut self,
        own: &Presented<'_>,
        check: CertificateCheck,
        outcome: Result<(), String>,
    ) {
        let Err(state) = outcome else {
            return self.passed.push((own.role, check));
        };
        let subject = name::printable_subject(&own.leaf);
        let failure = CertificateFailure {
            check,
            store: own.store.to_owned(),
            reason: format!("the certificate {subject} {state}"),
        };
        self.failed.push((own.role, failure));
    }
}

impl QuorumTls {
    /// Returns the distinct reasons for which this member would reject the certificates that it uses.
    /// It resolves no host, so a certificate that names only an address fails for a host name.
    pub fn check_own_certificates(&self) -> Vec<CertificateFailure> {
        let mut failures: Vec<CertificateFailure> = Vec::new();
        for (_, new) in CheckResults::of_member(self, &self.context.stores(), &[]).failed {
            let is_known =
                |old: &CertificateFailure| old.store == new.store && old.reason == new.reason;
            if !failures.iter().any(is_known) {
                failures.push(new);
            }
        }
        failures
    }
}

impl<'a> Presented<'a> {
    /// Returns the chain that is presented to a peer with the same stores, which connects to `host`.
    fn choose(
        settings: &'a TlsContextSettings,
        stores: &Stores,
        role: Role,
        host: Option<&str>,
    ) -> Option<Self> {
        let verifier = stores.trust.for_role(role);
        let (store, authorities, host) = match role {
            Role::Server => (None, &[][..], host),
            Role::Client => (
                settings.client_key_store.as_ref(),
                verifier.root_hint_subjects(),
                None,
            ),
        };
        let request = PeerRequest {
            schemes: &verifier.signature_schemes(),
            authorities: &authorities.iter().map(AsRef::as_ref).collect::<Vec<_>>(),
            host,
        };
        let key = stores.keys.for_role(role).choose(role, &request)?;
        let (leaf, issuers) = key.cert.split_first()?;
        Some(Self {
            role,
            store: &store.unwrap_or(&settings.key_store).path,
            leaf: leaf.clone(),
            issuers: issuers.to_vec(),
        })
    }

    fn check_dates(&self, now: UnixTime) -> Result<(), String> {
        let leaf = ParsedCertificate::new(&self.leaf);
        leaf.and_then(|leaf| leaf.check_validity_period(now))
            .map_err(|error| describe_rejection(&error))
    }
}

/// Runs a handshake in memory between two servers that use `stores`.
fn shake_hands(
    settings: &TlsContextSettings,
    stores: &Stores,
    name: Option<ServerName<'static>>,
) -> Result<(), Error> {
    let configs = TlsConfigs::build(settings, stores.clone(), &Arc::new(WeaknessLog::muted()))
        .map_err(|error| Error::General(error.to_string()))?;
    let name = name.unwrap_or_else(|| IpAddr::from([0; 4]).into());
    let mut client = Connection::from(ClientConnection::new(configs.client, name)?);
    let mut server = Connection::from(ServerConnection::new(configs.server)?);
    while client.wants_write() || server.wants_write() {
        transfer(&mut client, &mut server)?;
        transfer(&mut server, &mut client)?;
    }
    Ok(())
}

fn transfer(from: &mut Connection, to: &mut Connection) -> Result<(), Error> {
    let to_tls_error = |error: std::io::Error| Error::General(error.to_string());
    let mut records = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut records).map_err(to_tls_error)?;
    }
    let mut unread = &records[..];
    while !unread.is_empty() {
        to.read_tls(&mut unread).map_err(to_tls_error)?;
        to.process_new_packets()?;
    }
    Ok(())
}

fn describe_rejection(error: &Error) -> String {
    describe_dates(error).unwrap_or_else(|| match error {
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            "has no path to the trust store: an intermediate or the CA is missing".to_owned()
        }
        Error::InvalidCertificate(CertificateError::BadSignature) => {
            "is not signed with the key of the CA that has its issuer's name".to_owned()
        }
        Error::InvalidCertificate(CertificateError::Other(why)) => format!("is invalid: {why}"),
        _ => format!("is invalid: {error}"),
    })
}

/// Describes an error about a validity period. Unlike the error's own text, this omits the current time.
fn describe_dates(error: &Error) -> Option<String> {
    let (state, time) = match error {
        Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. }) => {
            ("expired on", not_after)
        }
        Error::InvalidCertificate(CertificateError::NotValidYetContext { not_before, .. }) => {
            ("is not valid before", not_before)
        }
        _ => return None,
    };
    let time = ASN1Time::from_timestamp(i64::try_from(time.as_secs()).ok()?).ok()?;
    Some(format!("{state} {time}"))
}

/// Returns whether `host` is a wildcard address, including short forms such as `0` that the
/// resolver accepts.
fn is_wildcard(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    address.is_ok_and(|address| address.to_canonical().is_unspecified())
        || host.chars().all(|c| matches!(c, '0' | '.'))
}
