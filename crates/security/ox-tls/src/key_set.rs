//! Chooses one of a key store's entries for each handshake.
//!
//! Invariant: some entry is always presented, so that the peer reports why it is unsuitable. Source:
//! the JDK's PKIX key manager (`X509KeyManagerImpl.java`), which `X509Util.java` selects.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::CertificateDer;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::time::ASN1Time;

use crate::host::{self, HostVerificationRules};

/// The side of the handshake on which a certificate is presented.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Server,
    Client,
}

/// How well a certificate suits a handshake, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Suitability {
    Suitable,
    /// It does not name the host that the client has asked for.
    OtherHost,
    /// It has expired, or is not valid yet.
    OutOfDate,
    /// Its key usage or extended key usage rules out the role.
    OtherUsage,
}

impl Suitability {
    pub(crate) fn of(chain: &[CertificateDer<'_>], role: Role, host: Option<&str>) -> Self {
        let parsed = chain
            .first()
            .map(|der| (der, X509Certificate::from_der(der)));
        let Some((der, Ok((_, leaf)))) = parsed else {
            return Self::OtherUsage;
        };
        let is_other = |host| !host::matches_certificate(der, host, HostVerificationRules::Jdk);
        if !allows_role(&leaf, role) {
            Self::OtherUsage
        } else if !leaf.validity().is_valid_at(ASN1Time::now()) {
            Self::OutOfDate
        } else if host.is_some_and(is_other) {
            Self::OtherHost
        } else {
            Self::Suitable
        }
    }
}

fn allows_role(leaf: &X509Certificate<'_>, role: Role) -> bool {
    let (Ok(usage), Ok(extended)) = (leaf.key_usage(), leaf.extended_key_usage()) else {
        return false;
    };
    usage.is_none_or(|usage| usage.value.digital_signature())
        && extended.is_none_or(|extended| {
            extended.value.any
                || match role {
                    Role::Server => extended.value.server_auth,
                    Role::Client => extended.value.client_auth,
                }
        })
}

/// The usable entries of a key store, in the order of the file. Never empty.
#[derive(Debug)]
pub(crate) struct KeySet(pub(crate) Vec<Arc<CertifiedKey>>);

/// What a peer accepts.
pub(crate) struct PeerRequest<'a> {
    /// The signature schemes, in order of preference.
    pub(crate) schemes: &'a [SignatureScheme],
    /// The DER-encoded names of the trusted CAs. Empty if the peer has sent none.
    pub(crate) authorities: &'a [&'a [u8]],
    pub(crate) host: Option<&'a str>,
}

impl KeySet {
    /// Returns the best entry, or the first of several that are equally good.
    pub(crate) fn choose(
        &self,
        role: Role,
        request: &PeerRequest<'_>,
    ) -> Option<Arc<CertifiedKey>> {
        if let [only] = &self.0[..] {
            return Some(Arc::clone(only));
        }
        let rank = |entry: &&Arc<CertifiedKey>| {
            let can_sign = |scheme: &_| entry.key.choose_scheme(&[*scheme]).is_some();
            let preference = request.schemes.iter().position(can_sign);
            (
                preference.is_none(),
                !has_issuer_in(&entry.cert, request.authorities),
                Suitability::of(&entry.cert, role, request.host),
                preference,
            )
        };
        self.0.iter().min_by_key(rank).cloned()
    }
}

fn has_issuer_in(chain: &[CertificateDer<'_>], authorities: &[&[u8]]) -> bool {
    let mut parsed = chain.iter().flat_map(|der| X509Certificate::from_der(der));
    parsed.any(|(_, certificate)| authorities.contains(&certificate.issuer().as_raw()))
}

impl ResolvesServerCert for KeySet {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let names = hello.certificate_authorities().unwrap_or_default();
        let authorities: Vec<&[u8]> = names.iter().map(AsRef::as_ref).collect();
        let request = PeerRequest {
            schemes: hello.signature_schemes(),
            authorities: &authorities,
            host: hello.server_name(),
        };
        self.choose(Role::Server, &request)
    }
}

impl ResolvesClientCert for KeySet {
    fn resolve(
        &self,
        authorities: &[&[u8]],
        schemes: &[SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        let request = PeerRequest {
            schemes,
            authorities,
            host: None,
        };
        self.choose(Role::Client, &request)
    }

    fn has_certs(&self) -> bool {
        true
    }
}
