//! Reads PKCS #12 files written by keytool and OpenSSL.
//!
//! A key is matched to its certificate by local key ID, and the rest of the chain is built from
//! issuer names. keytool marks trusted certificates but OpenSSL does not, so all certificates are
//! trusted in a store that has neither keys nor marks.

use der::Decode as _;
use p12_keystore::error::Error;
use p12_keystore::{Certificate, CertificateBag, Pkcs12Archive, PrivateKeyBag};
use pkcs12::AuthenticatedSafe;
use pkcs12::cms::encrypted_data::EncryptedData;
use pkcs12::pfx::Pfx;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use zeroize::Zeroizing;

use super::encrypted_key::{Algorithm, decrypt_data};
use super::entry::{KeyEntry, StoreEntries, StoreErrorKind};
use crate::Secret;

/// The maximum chain length. A longer chain is assumed to contain a cycle.
const MAX_CHAIN_LEN: usize = 16;

pub(super) fn read(bytes: &[u8], password: &Secret) -> Result<StoreEntries, StoreErrorKind> {
    super::scrypt::check_parameters(bytes)?;
    for safe in decrypt_safes(bytes, password) {
        super::scrypt::check_parameters(&safe)?;
    }
    let archive =
        Pkcs12Archive::from_pkcs12(bytes, password.reveal()).map_err(convert_pkcs12_error)?;
    let Pkcs12Archive { keys, certs, .. } = archive;
    let marked = certs.iter().filter(|bag| bag.trusted);
    let mut trusted: Vec<_> = marked.map(|bag| to_certificate_der(&bag.cert)).collect();
    if keys.is_empty() && trusted.is_empty() {
        trusted = certs
            .iter()
            .map(|bag| to_certificate_der(&bag.cert))
            .collect();
    }
    let keys = keys
        .iter()
        .filter_map(|key| build_key_entry(key, &certs))
        .collect();
    Ok(StoreEntries { keys, trusted })
}

/// Returns the encrypted parts of a store, which can contain keys that are encrypted again. Invalid
/// parts are left for the parser to report.
fn decrypt_safes(bytes: &[u8], password: &Secret) -> impl Iterator<Item = Zeroizing<Vec<u8>>> {
    let safes = Pfx::from_der(bytes)
        .and_then(|pfx| AuthenticatedSafe::from_der(pfx.auth_safe.content.value()));
    safes.into_iter().flatten().filter_map(|safe| {
        let info = safe
            .content
            .decode_as::<EncryptedData>()
            .ok()?
            .enc_content_info;
        let scheme = Algorithm {
            id: info.content_enc_alg.oid,
            parameters: info.content_enc_alg.parameters,
        };
        decrypt_data(
            &scheme,
            password.reveal(),
            info.encrypted_content?.as_bytes(),
        )
        .ok()?
    })
}

/// Builds the certificate chain for a private key. Returns `None` if the key's leaf certificate is
/// missing.
fn build_key_entry(key: &PrivateKeyBag, certs: &[CertificateBag]) -> Option<KeyEntry> {
    let own = match &key.local_key_id {
        Some(id) => certs
            .iter()
            .find(|bag| bag.local_key_id.as_deref() == Some(id.as_ref()))?,
        None => certs.first()?,
    };
    let mut chain = vec![&own.cert];
    while chain.len() < MAX_CHAIN_LEN
        && let Some(last) = chain.last()
        && last.issuer() != last.subject()
        && let Some(above) = certs.iter().find(|bag| bag.cert.subject() == last.issuer())
    {
        chain.push(&above.cert);
    }
    Some(KeyEntry {
        key: PrivatePkcs8KeyDer::from(key.key.as_der().to_vec()).into(),
        chain: chain.into_iter().map(to_certificate_der).collect(),
    })
}

fn to_certificate_der(certificate: &Certificate) -> CertificateDer<'static> {
    certificate.as_der().to_vec().into()
}

fn convert_pkcs12_error(error: Error) -> StoreErrorKind {
    match error {
        Error::MacError(_) | Error::Pkcs5Error(_) | Error::UnpadError => StoreErrorKind::Password,
        error @ (Error::UnsupportedEncryptionScheme | Error::UnsupportedMacAlgorithm) => {
            StoreErrorKind::Unusable(format!(
                "{error}; recreate the file with the default algorithms of keytool or openssl"
            ))
        }
        error => StoreErrorKind::malformed("PKCS12", error),
    }
}
