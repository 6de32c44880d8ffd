//! The credentials of the `digest`, `ensemble` and `reconfig` authentication schemes.
//!
//! Source: `DigestAuthenticationProvider.java`, `EnsembleAuthenticationProvider.java`.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha1::Sha1;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};
use sha3::{Sha3_224, Sha3_256, Sha3_384, Sha3_512};

/// The scheme of the identity that the password of `reconfigDigest` grants.
pub const RECONFIG_SCHEME: &str = "reconfig";

/// A hash algorithm for the `digest` scheme.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant is named after its algorithm")]
pub enum DigestAlgorithm {
    Sha1,
    Sha224,
    Sha256,
    Sha384,
    Sha512,
    Sha3_224,
    Sha3_256,
    Sha3_384,
    Sha3_512,
}

impl DigestAlgorithm {
    /// The names that [`from_name`](Self::from_name) accepts.
    pub const SUPPORTED_NAMES: &'static str = "SHA1, SHA-1, SHA-224, SHA-256, SHA-384, SHA-512, SHA3-224, \
                                     SHA3-256, SHA3-384, SHA3-512";

    /// Parses a Java algorithm name, ignoring case.
    pub fn from_name(name: &str) -> Option<Self> {
        Some(match name.to_ascii_uppercase().as_str() {
            "SHA" | "SHA1" | "SHA-1" => Self::Sha1,
            "SHA-224" => Self::Sha224,
            "SHA-256" => Self::Sha256,
            "SHA-384" => Self::Sha384,
            "SHA-512" => Self::Sha512,
            "SHA3-224" => Self::Sha3_224,
            "SHA3-256" => Self::Sha3_256,
            "SHA3-384" => Self::Sha3_384,
            "SHA3-512" => Self::Sha3_512,
            _ => return None,
        })
    }

    /// Returns the Base64-encoded hash of `credentials`.
    pub fn hash_credentials(self, credentials: &[u8]) -> String {
        match self {
            Self::Sha1 => STANDARD.encode(Sha1::digest(credentials)),
            Self::Sha224 => STANDARD.encode(Sha224::digest(credentials)),
            Self::Sha256 => STANDARD.encode(Sha256::digest(credentials)),
            Self::Sha384 => STANDARD.encode(Sha384::digest(credentials)),
            Self::Sha512 => STANDARD.encode(Sha512::digest(credentials)),
            Self::Sha3_224 => STANDARD.encode(Sha3_224::digest(credentials)),
            Self::Sha3_256 => STANDARD.encode(Sha3_256::digest(credentials)),
            Self::Sha3_384 => STANDARD.encode(Sha3_384::digest(credentials)),
            Self::Sha3_512 => STANDARD.encode(Sha3_512::digest(credentials)),
        }
    }

    /// Returns whether `text` has the format of [`hash_credentials`](Self::hash_credentials).
    pub fn is_valid_hash(self, text: &str) -> bool {
        let decoded_len = |text: &str| STANDARD.decode(text).ok().map(|hash| hash.len());
        decoded_len(text) == decoded_len(&self.hash_credentials(b""))
    }
}

/// The accepted ensemble names (`ensembleAuthName`). If none are configured, every name is
/// accepted.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct EnsembleNames(Option<BTreeSet<String>>);

/// Formats the value without the ensemble names, because they act as credentials.
impl std::fmt::Debug for EnsembleNames {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let count = self.0.as_ref().map(BTreeSet::len);
        f.debug_tuple("EnsembleNames").field(&count).finish()
    }
}

/// The result of checking the ensemble name sent by a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EnsembleNameCheck {
    /// The client sent one of the accepted ensemble names.
    Ours,
    /// The check was skipped, because there was no ensemble name to compare.
    Skipped,
    /// The client sent the name of a different ensemble.
    Foreign,
}

impl EnsembleNames {
    /// Parses a comma-separated list of names.
    pub fn new(names: Option<&str>) -> Self {
        let split = |names: &str| {
            let names = names.split(',').map(|name| name.trim().to_owned());
            names.collect()
        };
        Self(names.map(split))
    }

    /// Compares the ensemble name sent by a client with the accepted names.
    pub fn check_name(&self, client_ensemble_name: Option<&[u8]>) -> EnsembleNameCheck {
        match (&self.0, client_ensemble_name.unwrap_or_default()) {
            (None, _) | (Some(_), []) => EnsembleNameCheck::Skipped,
            (Some(names), client_ensemble_name) => {
                let is_ours = std::str::from_utf8(client_ensemble_name)
                    .is_ok_and(|client_ensemble_name| names.contains(client_ensemble_name));
                if is_ours {
                    EnsembleNameCheck::Ours
                } else {
                    EnsembleNameCheck::Foreign
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ensemble_provider_accepts_configured_names_or_any_if_unset() {
        let names = EnsembleNames::new(Some("alpha, beta,"));
        for (sent, expected) in [
            (Some("alpha"), EnsembleNameCheck::Ours),
            (Some("beta"), EnsembleNameCheck::Ours),
            (Some(" beta"), EnsembleNameCheck::Foreign),
            (Some("ALPHA"), EnsembleNameCheck::Foreign),
            (Some(""), EnsembleNameCheck::Skipped),
            (None, EnsembleNameCheck::Skipped),
        ] {
            assert_eq!(
                names.check_name(sent.map(str::as_bytes)),
                expected,
                "{sent:?}"
            );
        }
        let nameless = EnsembleNames::new(None);
        assert_eq!(
            nameless.check_name(Some(b"gamma")),
            EnsembleNameCheck::Skipped
        );
    }
}
