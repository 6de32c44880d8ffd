//! A parsed certificate and the checks that do not depend on the rest of the path.
//!
//! Invariant: an extension that restricts a certificate is either enforced or causes rejection.
//! Source: RFC 5280 4.2; `EndEntityChecker.java`, `KeyChecker.java`.

use std::collections::HashSet;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::UnixTime;
use rustls::{CertificateError, Error, OtherError};
use x509_parser::extensions::{GeneralName, ParsedExtension, X509Extension};
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, X509Certificate, X509Version};
use x509_parser::time::ASN1Time;

use crate::key_set::Role;
use crate::name::{self, CanonicalName};
use crate::weak;

/// The OIDs of the extensions that path validation supports. A certificate with any other critical
/// extension is rejected.
const SUPPORTED_EXTENSION_OIDS: [&str; 9] = [
    "2.5.29.15", // keyUsage
    "2.5.29.17", // subjectAltName
    "2.5.29.19", // basicConstraints
    "2.5.29.30", // nameConstraints
    "2.5.29.32", // certificatePolicies
    "2.5.29.33", // policyMappings
    "2.5.29.36", // policyConstraints
    "2.5.29.37", // extKeyUsage
    "2.5.29.54", // inhibitAnyPolicy
];

const NETSCAPE_CERT_TYPE_OID: &str = "2.16.840.1.113730.1.1";

/// The extended key usage OIDs for Microsoft's and Netscape's "server gated cryptography", which
/// the JDK treats as `serverAuth`.
const SERVER_GATED_CRYPTO_OIDS: [&str; 2] = ["1.3.6.1.4.1.311.10.3.3", "2.16.840.1.113730.4.1"];

/// The maximum length of an object identifier in bytes, as in the JDK. It is limited because
/// formatting one takes quadratic time.
const MAX_OID_LEN: usize = 4096;

/// A certificate rejection reason for which rustls has no error variant.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct CertificateRejection(String);

pub(super) fn certificate_error(reason: String) -> Error {
    CertificateError::Other(OtherError(Arc::new(CertificateRejection(reason)))).into()
}

pub(crate) struct ParsedCertificate<'a> {
    pub(super) x509: X509Certificate<'a>,
    pub(super) subject: CanonicalName,
    pub(super) issuer: CanonicalName,
}

impl<'a> ParsedCertificate<'a> {
    pub(crate) fn new(der: &'a [u8]) -> Result<Self, Error> {
        let Ok(([], x509)) = X509Certificate::from_der(der) else {
            return Err(CertificateError::BadEncoding.into());
        };
        let names = x509
            .subject()
            .iter_attributes()
            .chain(x509.issuer().iter_attributes());
        let is_oversized = names
            .map(AttributeTypeAndValue::attr_type)
            .chain(x509.extensions().iter().map(|extension| &extension.oid))
            .chain([x509.signature_algorithm.oid()])
            .any(|id| MAX_OID_LEN < id.as_bytes().len());
        if is_oversized {
            let why =
                format!("the certificate has an object identifier longer than {MAX_OID_LEN} bytes");
            return Err(certificate_error(why));
        }
        Ok(Self {
            subject: CanonicalName::from_x509_name(x509.subject()),
            issuer: CanonicalName::from_x509_name(x509.issuer()),
            x509,
        })
    }

    /// Returns a validation error whose message includes this certificate's subject.
    pub(super) fn rejection_error(&self, reason: impl Display) -> Error {
        certificate_error(format!(
            "{} {reason}",
            name::to_printable_string(self.x509.subject())
        ))
    }

    pub(super) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    pub(super) fn parsed_extensions(&self) -> impl Iterator<Item = &ParsedExtension<'a>> {
        let all = self.x509.extensions().iter();
        all.map(X509Extension::parsed_extension)
    }

    /// Returns the subject alternative names, or `None` if the certificate has no such extension.
    pub(super) fn alternative_names(&self) -> Option<&[GeneralName<'a>]> {
        self.parsed_extensions()
            .find_map(|extension| match extension {
                ParsedExtension::SubjectAlternativeName(names) => Some(&names.general_names[..]),
                _ => None,
            })
    }

    /// Performs the basic validity checks that apply to every certificate in a path except the
    /// trust anchor.
    pub(super) fn check_validity(&self, now: UnixTime) -> Result<(), Error> {
        let x509 = &self.x509;
        if x509.signature_algorithm != x509.tbs_certificate.signature {
            return Err(self.rejection_error("has mismatched signature algorithms"));
        }
        if x509.version() != X509Version::V3 && !x509.extensions().is_empty() {
            return Err(self.rejection_error("has extensions but is not a version 3 certificate"));
        }
        let mut seen = HashSet::new();
        for extension in x509.extensions() {
            let id = extension.oid.to_id_string();
            let is_processed = SUPPORTED_EXTENSION_OIDS.contains(&id.as_str());
            let is_malformed = extension.parsed_extension().error().is_some();
            let fault = if !seen.insert(&extension.oid) {
                "a duplicate"
            } else if extension.critical && !is_processed {
                "an unsupported critical"
            } else if is_malformed && (is_processed || id == NETSCAPE_CERT_TYPE_OID) {
                "a malformed"
            } else {
                continue;
            };
            return Err(self.rejection_error(format_args!("has {fault} extension: {id}")));
        }
        let names = x509.subject_alternative_name().ok().flatten();
        if self.subject.is_empty() && !names.is_some_and(|names| names.critical) {
            let why = "the certificate has neither a subject nor critical alternative names";
            return Err(certificate_error(why.to_owned()));
        }
        self.check_validity_period(now)
    }

    pub(super) fn check_key_size(&self) -> Result<(), Error> {
        match weak::rsa_key_bits(&self.x509).and_then(weak::rsa_key_size_rejection_reason) {
            Some(why) => Err(self.rejection_error(format_args!("has {why}"))),
            None => Ok(()),
        }
    }

    pub(crate) fn check_validity_period(&self, time: UnixTime) -> Result<(), Error> {
        let validity = self.x509.validity();
        let (not_before, not_after) = (
            to_unix_time(validity.not_before),
            to_unix_time(validity.not_after),
        );
        if time < not_before {
            return Err(CertificateError::NotValidYetContext { time, not_before }.into());
        }
        if not_after < time {
            return Err(CertificateError::ExpiredContext { time, not_after }.into());
        }
        Ok(())
    }

    /// Checks that the certificate is allowed to sign other certificates, and returns its path
    /// length constraint.
    pub(super) fn check_ca(&self) -> Result<Option<u32>, Error> {
        let constraints = self.x509.basic_constraints().ok().flatten();
        let Some(constraints) = constraints.filter(|found| found.value.ca) else {
            return Err(self.rejection_error("has signed a certificate but is not a CA"));
        };
        let usage = self.x509.key_usage();
        if !usage.is_ok_and(|found| found.is_none_or(|found| found.value.key_cert_sign())) {
            return Err(
                self.rejection_error("has signed a certificate without the key usage keyCertSign")
            );
        }
        Ok(constraints.value.path_len_constraint)
    }

    /// Checks that the peer's leaf certificate may be used in the TLS role (client or server) given
    /// by `usage`.
    pub(crate) fn check_usage(&self, usage: Role) -> Result<(), Error> {
        for extension in self.parsed_extensions() {
            let missing = match (extension, usage) {
                // Every supported key exchange authenticates by a signature.
                (ParsedExtension::KeyUsage(key), _) if !key.digital_signature() => {
                    "key usage digitalSignature"
                }
                (ParsedExtension::ExtendedKeyUsage(key), Role::Client)
                    if !(key.any || key.client_auth) =>
                {
                    "extended key usage clientAuth"
                }
                (ParsedExtension::ExtendedKeyUsage(key), Role::Server) => {
                    let mut other = key.other.iter().map(|id| id.to_id_string());
                    if key.any
                        || key.server_auth
                        || other.any(|id| SERVER_GATED_CRYPTO_OIDS.contains(&&*id))
                    {
                        continue;
                    }
                    "extended key usage serverAuth"
                }
                (ParsedExtension::NSCertType(kind), Role::Client) if !kind.ssl_client() => {
                    "nsCertType client"
                }
                (ParsedExtension::NSCertType(kind), Role::Server) if !kind.ssl_server() => {
                    "nsCertType server"
                }
                _ => continue,
            };
            return Err(self.rejection_error(format_args!("does not allow {missing}")));
        }
        Ok(())
    }
}

pub(super) fn to_unix_time(time: ASN1Time) -> UnixTime {
    let seconds = u64::try_from(time.timestamp()).unwrap_or(0);
    UnixTime::since_unix_epoch(Duration::from_secs(seconds))
}
