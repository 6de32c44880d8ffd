//! Reads keys and certificates from PEM files.
//!
//! Text outside the sections and sections of other types are ignored. Legacy key formats that
//! Apache ZooKeeper rejects are accepted too. Source: `PemReader.java`.

use std::io::Cursor;

use rustls::pki_types::{
    CertificateDer, PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer,
};
use x509_parser::pem::Pem;

use super::encrypted_key;
use super::entry::{KeyEntry, StoreErrorKind};
use crate::Secret;

/// Returns the first private key and all certificates.
pub(super) fn parse_key_entry(bytes: &[u8], password: &Secret) -> Result<KeyEntry, StoreErrorKind> {
    let key = parse_private_key(bytes, password)?;
    let chain = parse_certificates(bytes)?;
    if chain.is_empty() {
        Err(StoreErrorKind::Missing("certificate for its key"))
    } else {
        Ok(KeyEntry { key, chain })
    }
}

/// Returns the first private key.
pub(super) fn parse_private_key(
    bytes: &[u8],
    password: &Secret,
) -> Result<PrivateKeyDer<'static>, StoreErrorKind> {
    let mut key = None;
    for section in parse_sections(bytes) {
        let Pem { label, contents } = section?;
        let contents = zeroize::Zeroizing::new(contents);
        key = match label.as_str() {
            // Apache ZooKeeper decrypts a key regardless of its label.
            label if label.ends_with("PRIVATE KEY") && encrypted_key::is_encrypted(&contents) => {
                Some(encrypted_key::decrypt(&contents, password)?)
            }
            "PRIVATE KEY" => Some(PrivatePkcs8KeyDer::from(contents.to_vec()).into()),
            "RSA PRIVATE KEY" => Some(PrivatePkcs1KeyDer::from(contents.to_vec()).into()),
            "EC PRIVATE KEY" => Some(PrivateSec1KeyDer::from(contents.to_vec()).into()),
            "ENCRYPTED PRIVATE KEY" => Some(encrypted_key::decrypt(&contents, password)?),
            _ => continue,
        };
        break;
    }
    key.ok_or(StoreErrorKind::Missing("private key"))
}

pub(super) fn parse_certificates(
    bytes: &[u8],
) -> Result<Vec<CertificateDer<'static>>, StoreErrorKind> {
    let found = sections_with_labels(bytes, &["CERTIFICATE", "X509 CERTIFICATE"])?;
    Ok(found.into_iter().map(CertificateDer::from).collect())
}

/// Returns the decoded contents of the PEM sections whose label is in `labels`.
pub(super) fn sections_with_labels(
    bytes: &[u8],
    labels: &[&str],
) -> Result<Vec<Vec<u8>>, StoreErrorKind> {
    let mut found = Vec::new();
    for section in parse_sections(bytes) {
        let Pem { label, contents } = section?;
        if labels.contains(&label.as_str()) {
            found.push(contents);
        }
    }
    Ok(found)
}

fn parse_sections(bytes: &[u8]) -> impl Iterator<Item = Result<Pem, StoreErrorKind>> {
    let binary = bytes.iter().take(4).any(|byte| !byte.is_ascii());
    let binary_error = binary.then(|| {
        Err(StoreErrorKind::malformed(
            "PEM",
            "the file starts with binary data",
        ))
    });
    let mut cursor = Cursor::new(bytes);
    let mut ended = binary;
    let sections = std::iter::from_fn(move || {
        if ended {
            return None;
        }
        match Pem::read(&mut cursor) {
            Ok((pem, _)) => Some(Ok(pem)),
            Err(x509_parser::error::PEMError::MissingHeader) => None,
            Err(error) => {
                ended = true;
                Some(Err(StoreErrorKind::malformed("PEM", error)))
            }
        }
    });
    binary_error.into_iter().chain(sections)
}
