//! Weak certificates that the JDK accepts: short RSA keys, SHA-1 signatures, and expired
//! certificates in the trust store.
//!
//! Invariant: each weak certificate is either accepted and logged once, or rejected if so
//! configured. Anything the JDK rejects, such as MD5 or RSA keys below 1024 bits, is always
//! rejected. Source: `jdk.certpath.disabledAlgorithms` in the `java.security` of JDK 17; decision
//! 0019.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use x509_parser::oid_registry::{
    OID_PKCS1_RSAENCRYPTION, OID_PKCS1_RSASSAPSS, OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA,
};
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::public_key::RSAPublicKey;
use x509_parser::time::ASN1Time;

use crate::name;

mod sign;
mod verify;

pub(crate) use sign::load_short_signing_key;
pub(crate) use verify::{certificate_algorithms, handshake_algorithms, is_sha1, is_signed_with};

/// The minimum size of an RSA key that is not considered weak, in bits.
const MIN_STRONG_RSA_KEY_BITS: usize = 2048;

/// The minimum accepted size of an RSA key, in bits. Shorter keys are rejected, as in the JDK.
const MIN_RSA_KEY_BITS: usize = 1024;

/// The maximum number of distinct warnings logged about weak certificates. The limit bounds the
/// memory used to deduplicate the warnings.
const MAX_LOGGED_WEAKNESSES: usize = 1000;

/// The OID of `ecdsa-with-SHA1`.
const ECDSA_WITH_SHA1: &str = "1.2.840.10045.4.1";

/// The reason why a certificate is trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TrustBasis {
    /// The certificate is in the trust store, so its signature and dates are ignored.
    Trusted,
    /// The certificate is signed by another certificate.
    Signed,
}

/// Returns a description of the certificate and its cryptographic weaknesses, or `None` if it has
/// no weaknesses.
pub(crate) fn describe_weaknesses(
    certificate: &X509Certificate<'_>,
    basis: TrustBasis,
    now: ASN1Time,
) -> Option<String> {
    let mut found = Vec::new();
    if let Some(bits) = rsa_key_bits(certificate).filter(|&bits| bits < MIN_STRONG_RSA_KEY_BITS) {
        found.push(format!("an RSA key of {bits} bits"));
    }
    if basis == TrustBasis::Signed && has_sha1_signature(certificate) {
        found.push("a SHA-1 signature".to_owned());
    }
    let validity = certificate.validity();
    if validity.not_after < now {
        found.push(format!("expired on {}", validity.not_after));
    } else if now < validity.not_before {
        found.push(format!("not valid before {}", validity.not_before));
    }
    let named = || {
        let (subject, serial) = (
            name::to_printable_string(certificate.subject()),
            &certificate.serial,
        );
        format!("{subject} (serial number {serial:x})")
    };
    (!found.is_empty()).then(|| format!("{}: {}", named(), found.join(", ")))
}

/// Returns the key size in bits, or `None` if the key is not RSA.
pub(crate) fn rsa_key_bits(certificate: &X509Certificate<'_>) -> Option<usize> {
    let info = certificate.public_key();
    if ![OID_PKCS1_RSAENCRYPTION, OID_PKCS1_RSASSAPSS].contains(&info.algorithm.algorithm) {
        return None;
    }
    let (_, key) = RSAPublicKey::from_der(&info.subject_public_key.data).ok()?;
    let leading = key.modulus.iter().position(|&byte| byte != 0)?;
    let modulus = &key.modulus[leading..];
    let unused = modulus.first()?.leading_zeros() as usize;
    Some(modulus.len() * 8 - unused)
}

/// Returns the reason for rejecting an RSA key of this size, or `None` if it is long enough.
pub(crate) fn rsa_key_size_rejection_reason(bits: usize) -> Option<String> {
    (bits < MIN_RSA_KEY_BITS)
        .then(|| format!("an RSA key of {bits} bits (the minimum is {MIN_RSA_KEY_BITS})"))
}

/// Returns whether the certificate is signed with SHA-1.
pub(crate) fn has_sha1_signature(certificate: &X509Certificate<'_>) -> bool {
    let algorithm = certificate.signature_algorithm.oid();
    [&OID_PKCS1_SHA1WITHRSA, &OID_SHA1_WITH_RSA].contains(&algorithm)
        || algorithm.to_id_string() == ECDSA_WITH_SHA1
}

/// Deduplicates warnings about weak certificates.
#[derive(Debug, Default)]
pub(crate) struct WeaknessLog {
    logged: Mutex<BTreeSet<String>>,
    is_muted: bool,
}

impl WeaknessLog {
    /// Returns a log that discards all warnings, for verifying this server's own certificates.
    pub(crate) fn muted() -> Self {
        Self {
            is_muted: true,
            ..Self::default()
        }
    }

    #[cfg(test)]
    pub(crate) fn logged_weaknesses(&self) -> Vec<String> {
        self.logged.lock().iter().cloned().collect()
    }

    /// Logs a warning about a weak certificate, unless the same warning was already logged.
    pub(crate) fn warn_once(&self, weakness: String) {
        if self.is_muted {
            return;
        }
        let mut weakness_log = self.logged.lock();
        if weakness_log.contains(&weakness) || MAX_LOGGED_WEAKNESSES <= weakness_log.len() {
            return;
        }
        tracing::warn!(
            "accepted a weak certificate for compatibility with Apache ZooKeeper: {weakness}"
        );
        weakness_log.insert(weakness);
        if weakness_log.len() == MAX_LOGGED_WEAKNESSES {
            tracing::warn!(
                "logged {MAX_LOGGED_WEAKNESSES} warnings about weak certificates; \
                 suppressing further warnings"
            );
        }
    }
}
