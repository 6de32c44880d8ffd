//! Certificate inspection for diagnostics: subject and validity period.
//!
//! Invariant: nothing is validated here, so expired certificates can be displayed too.

use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::key_set::{Role, Suitability};
use crate::name;
use crate::store::{StoreError, StoreFile};

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;

/// The longest time before its expiry at which a certificate is reported.
const MAX_WARNING_MS: i64 = 14 * DAY_MS;

/// A short-lived certificate is reported only in the last tenth of its lifetime.
const LIFETIME_PER_WARNING: i64 = 10;

/// A summary of an X.509 certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateInfo {
    /// The subject in the form used in ACLs, such as `CN=zk1,O=example`.
    pub subject: String,
    /// The start of the validity period (`notBefore`), in milliseconds since the Unix epoch.
    pub from: i64,
    /// The end of the validity period (`notAfter`), in milliseconds since the Unix epoch.
    pub until: i64,
}

/// The certificates that a server has loaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreCertificates {
    /// The chains that the server presents, each with its leaf first.
    pub own: Vec<CertificateInfo>,
    /// The trusted certificates. Empty if the system CAs are used.
    pub trusted: Vec<CertificateInfo>,
}

impl CertificateInfo {
    /// Reads the certificate chain from a key store, leaf first. Of several, it is the one that a
    /// server currently prefers.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    pub fn load_chain(store: &StoreFile) -> Result<Vec<Self>, StoreError> {
        let entries = store.load_keys()?;
        let chains = entries.iter().map(|entry| &entry.chain[..]);
        Ok(Self::from_preferred_chain(chains, Role::Server))
    }

    pub(crate) fn from_preferred_chain<'a>(
        chains: impl Iterator<Item = &'a [CertificateDer<'static>]>,
        role: Role,
    ) -> Vec<Self> {
        let preferred = chains.min_by_key(|chain| Suitability::of(chain, role, None));
        let chain = preferred.into_iter().flatten();
        chain.filter_map(Self::from_der).collect()
    }

    /// Reads the certificates in a trust store.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    pub fn load_trusted(store: &StoreFile) -> Result<Vec<Self>, StoreError> {
        Ok(store
            .load_trusted_certificates()?
            .iter()
            .filter_map(Self::from_der)
            .collect())
    }

    pub(crate) fn from_der(der: &CertificateDer<'_>) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let validity = certificate.validity();
        Some(Self {
            subject: name::to_rfc2253(certificate.subject()),
            from: validity.not_before.timestamp() * 1000,
            until: validity.not_after.timestamp() * 1000,
        })
    }

    /// Returns how long before its expiry the certificate is reported, in milliseconds.
    pub fn warning_period_ms(&self) -> i64 {
        ((self.until - self.from) / LIFETIME_PER_WARNING).clamp(0, MAX_WARNING_MS)
    }

    /// Returns a phrase such as `expires in 3 days`, if the warning period has begun at `now_ms`
    /// (Unix time in milliseconds).
    pub fn describe_expiry(&self, now_ms: i64) -> Option<String> {
        let left_ms = self.until - now_ms;
        if left_ms >= self.warning_period_ms() {
            return None;
        }
        Some(match left_ms / HOUR_MS {
            _ if left_ms < 0 => "has expired".to_owned(),
            hours @ ..48 => format!("expires in {hours} h"),
            _ => format!("expires in {} days", left_ms / DAY_MS),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_begins_at_14_days_or_a_tenth_of_the_lifetime() {
        for (lifetime, left, expected) in [
            (365 * DAY_MS, 14 * DAY_MS, None),
            (365 * DAY_MS, 14 * DAY_MS - 1, Some("expires in 13 days")),
            (90 * DAY_MS, 9 * DAY_MS, None),
            (90 * DAY_MS, 9 * DAY_MS - 1, Some("expires in 8 days")),
            (DAY_MS, 3 * HOUR_MS, None),
            (DAY_MS, 2 * HOUR_MS, Some("expires in 2 h")),
            (DAY_MS, -1, Some("has expired")),
        ] {
            let certificate = CertificateInfo {
                subject: String::new(),
                from: 0,
                until: lifetime,
            };
            let found = certificate.describe_expiry(lifetime - left);
            assert_eq!(found.as_deref(), expected, "{lifetime} {left}");
        }
    }
}
