//! Validates peer certificates according to the JDK's rules.
//!
//! Invariant: only a CA can issue certificates. Any other certificate in the trust store is trusted
//! only directly, regardless of its dates and extensions. Host names are not checked here. Source:
//! `sun.security.validator.PKIXValidator`; decision 0019.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use x509_parser::oid_registry::OID_PKCS1_RSASSAPSS;
use x509_parser::prelude::X509Version;
use x509_parser::time::ASN1Time;

use crate::ClientAuth;
use crate::key_set::Role;
use crate::name::{self, CanonicalName};
use crate::weak::{self, TrustBasis, WeaknessLog, describe_weaknesses};

mod constraints;
mod crl;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzz;
mod parsed_certificate;
mod path;
mod policy;
mod signature;

pub(crate) use crl::CrlSet;
pub(crate) use parsed_certificate::ParsedCertificate;
use parsed_certificate::certificate_error;
use path::{MAX_CHAIN_LEN, PathSearch};
use signature::PSS_KEY_SCHEMES;

/// The policy for cryptographically weak certificates, such as those with short RSA keys or SHA-1
/// signatures.
#[derive(Clone, Debug)]
pub(crate) enum WeakCertificatePolicy {
    /// Weak certificates are accepted, and a warning is logged.
    Accepted(Arc<WeaknessLog>),
    Refused,
}

/// A certificate verifier backed by a set of trusted certificates.
#[derive(Clone, Debug)]
pub(crate) struct TrustVerifier {
    /// The trusted CA certificates and their subjects, sorted with the latest expiry first so that
    /// a renewed CA certificate is preferred.
    anchors: Arc<[(CanonicalName, CertificateDer<'static>)]>,
    /// The certificate revocation lists, or `None` if revocation is not checked.
    crls: Option<Arc<CrlSet>>,
    /// All trusted certificates. A peer that presents one of these as its own certificate is
    /// accepted without path validation.
    certificates: BTreeSet<Vec<u8>>,
    /// Whether the trusted certificates were loaded from the system CA store.
    uses_system_cas: bool,
    subjects: Vec<DistinguishedName>,
    handshakes: WebPkiSupportedAlgorithms,
    weak: WeakCertificatePolicy,
    client_auth: ClientAuth,
}

/// The error returned when a trust store has no usable certificate.
#[derive(Debug, thiserror::Error)]
#[error("unusable trust store: {0}")]
pub struct TrustError(String);

impl TrustVerifier {
    /// Returns the certificates of the trust store, and none if the system CAs are used.
    pub(crate) fn configured_certificates(&self) -> BTreeSet<Vec<u8>> {
        if self.uses_system_cas {
            BTreeSet::new()
        } else {
            self.certificates.clone()
        }
    }

    /// Creates a verifier that trusts the given certificates. Handshake signatures may use the
    /// algorithms in `strong`, and also weak algorithms if weak certificates are accepted.
    pub(crate) fn new(
        certificates: Vec<CertificateDer<'static>>,
        uses_system_cas: bool,
        crls: Option<Arc<CrlSet>>,
        client_auth: ClientAuth,
        weak: WeakCertificatePolicy,
        strong: WebPkiSupportedAlgorithms,
    ) -> Result<Self, TrustError> {
        let (mut anchors, mut subjects) = (Vec::new(), Vec::new());
        for certificate in &certificates {
            let Ok(parsed) = ParsedCertificate::new(certificate) else {
                tracing::warn!("ignoring an unparsable certificate in the trust store");
                continue;
            };
            subjects.push(parsed.x509.subject().as_raw().to_vec().into());
            // A certificate without extensions cannot state that it is a CA.
            if parsed.x509.version() != X509Version::V3 || parsed.check_ca().is_ok() {
                let until = parsed.x509.validity().not_after;
                anchors.push((until, (parsed.subject, certificate.clone())));
            }
        }
        if subjects.is_empty() {
            return Err(TrustError("no certificate could be parsed".to_owned()));
        }
        anchors.sort_by_key(|(until, _)| Reverse(*until));
        Ok(Self {
            subjects,
            anchors: anchors.into_iter().map(|(_, anchor)| anchor).collect(),
            crls,
            certificates: certificates.iter().map(|c| c.to_vec()).collect(),
            uses_system_cas,
            handshakes: match weak {
                WeakCertificatePolicy::Accepted(_) => weak::handshake_algorithms(),
                WeakCertificatePolicy::Refused => strong,
            },
            weak,
            client_auth,
        })
    }

    /// Returns a copy that checks `crls`, and logs the weak certificates that it accepts to `log`.
    pub(crate) fn with_crls_and_log(
        &self,
        crls: Option<Arc<CrlSet>>,
        log: &Arc<WeaknessLog>,
    ) -> Self {
        let mut verifier = self.clone();
        verifier.crls = crls;
        if let WeakCertificatePolicy::Accepted(previous) = &mut verifier.weak {
            *previous = Arc::clone(log);
        }
        verifier
    }

    pub(crate) fn verify_chain(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediate_ders: &[CertificateDer<'_>],
        now: UnixTime,
        usage: Role,
    ) -> Result<(), Error> {
        if MAX_CHAIN_LEN <= intermediate_ders.len() {
            let why = format!("the chain has more than {MAX_CHAIN_LEN} certificates");
            return Err(certificate_error(why));
        }
        let leaf = ParsedCertificate::new(end_entity)?;
        leaf.check_key_size()?;
        if self.certificates.contains(end_entity.as_ref()) {
            return self.check_strength(&[&leaf], now, usage);
        }
        let intermediates = intermediate_ders
            .iter()
            .map(|der| ParsedCertificate::new(der));
        let intermediates = intermediates.collect::<Result<Vec<_>, _>>()?;
        let sent = || intermediates.iter().chain([&leaf]);
        let anchors = self.anchors.iter();
        let anchors = anchors.filter(|(subject, _)| sent().any(|one| one.issuer == *subject));
        let anchors = anchors.map(|(_, der)| ParsedCertificate::new(der));
        let anchors = anchors.collect::<Result<Vec<_>, _>>()?;
        let search = PathSearch::new(&anchors, &intermediates, self.crls.as_deref(), now, usage);
        self.check_strength(&search.run(&leaf)?, now, usage)
    }

    /// Checks a validated certificate path for weak certificates, and logs or rejects them
    /// according to the policy. The path ends with the trust anchor.
    fn check_strength(
        &self,
        path: &[&ParsedCertificate<'_>],
        now: UnixTime,
        usage: Role,
    ) -> Result<(), Error> {
        let now = i64::try_from(now.as_secs()).ok();
        let now = now.and_then(|now| ASN1Time::from_timestamp(now).ok());
        let now = now.ok_or(Error::FailedToGetCurrentTime)?;
        for (position, certificate) in path.iter().enumerate() {
            let basis = if position + 1 == path.len() {
                TrustBasis::Trusted
            } else {
                TrustBasis::Signed
            };
            let Some(weakness) = describe_weaknesses(&certificate.x509, basis, now) else {
                continue;
            };
            // Rejected as in the JDK: public CAs stopped issuing such signatures years ago.
            let is_distrusted = self.uses_system_cas
                && usage == Role::Server
                && basis == TrustBasis::Signed
                && weak::has_sha1_signature(&certificate.x509);
            match &self.weak {
                WeakCertificatePolicy::Accepted(weakness_log) if !is_distrusted => {
                    weakness_log.warn_once(weakness)
                }
                WeakCertificatePolicy::Accepted(_) | WeakCertificatePolicy::Refused => {
                    return Err(certificate_error(format!(
                        "weak certificate rejected: {weakness}"
                    )));
                }
            }
        }
        Ok(())
    }

    fn verify_tls12(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let signer = ParsedCertificate::new(certificate)?;
        if let Some(verified) = verify_with_pss_key(message, &signer, signature) {
            return verified;
        }
        if let WeakCertificatePolicy::Accepted(weakness_log) = &self.weak
            && weak::is_sha1(signature.scheme)
        {
            let subject = name::to_printable_string(signer.x509.subject());
            weakness_log.warn_once(format!("{subject}: handshake signed with SHA-1"));
        }
        let mut schemes = self.handshakes.mapping.iter();
        let scheme = schemes.find(|(scheme, _)| *scheme == signature.scheme);
        to_signature_verification_result(scheme.is_some_and(|(_, algorithms)| {
            weak::is_signed_with(algorithms, &signer.x509, message, signature.signature())
        }))
    }

    fn verify_tls13(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let signer = ParsedCertificate::new(certificate)?;
        verify_with_pss_key(message, &signer, signature).unwrap_or_else(|| {
            let key = SubjectPublicKeyInfoDer::from(signer.x509.public_key().raw);
            verify_tls13_signature_with_raw_key(message, &key, signature, &self.handshakes)
        })
    }

    pub(crate) fn signature_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = self.handshakes.supported_schemes();
        schemes.extend(PSS_KEY_SCHEMES.map(|(scheme, ..)| scheme));
        schemes
    }
}

/// Verifies a handshake signature made with an RSASSA-PSS key. Returns `None` if the signature
/// scheme is for another key type.
fn verify_with_pss_key(
    message: &[u8],
    signer: &ParsedCertificate<'_>,
    signature: &DigitallySignedStruct,
) -> Option<Result<HandshakeSignatureValid, Error>> {
    let mut schemes = PSS_KEY_SCHEMES.into_iter();
    let (_, hash, salt) = schemes.find(|(scheme, ..)| *scheme == signature.scheme)?;
    Some(to_signature_verification_result(
        signer.x509.public_key().algorithm.algorithm == OID_PKCS1_RSASSAPSS
            && signature::verify_pss(signer, &hash, salt, message, signature.signature())
                == Some(true),
    ))
}

fn to_signature_verification_result(is_valid: bool) -> Result<HandshakeSignatureValid, Error> {
    if is_valid {
        Ok(HandshakeSignatureValid::assertion())
    } else {
        Err(CertificateError::BadSignature.into())
    }
}

impl ClientCertVerifier for TrustVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn offer_client_auth(&self) -> bool {
        self.client_auth != ClientAuth::None
    }

    fn client_auth_mandatory(&self) -> bool {
        self.client_auth == ClientAuth::Need
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        above: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify_chain(own, above, now, Role::Client)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signature_schemes()
    }
}

impl ServerCertVerifier for TrustVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        above: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify_chain(own, above, now, Role::Server)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signature_schemes()
    }
}
