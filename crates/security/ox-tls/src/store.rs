//! Loads key stores (private keys and their certificate chains) and trust stores.
//!
//! Invariant: a store is loaded completely or not at all, and errors never contain a password.
//! Source: `FileKeyStoreLoader.java`, `StandardTypeFileKeyStoreLoader.java`, `PEMFileLoader.java`;
//! operations.md 1.8 and 7.9.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use rustls::pki_types::CertificateDer;

use crate::Secret;

mod encrypted_key;
mod entry;
mod jks;
mod pem;
mod pkcs12;
mod scrypt;

pub(crate) use entry::KeyEntry;
pub use entry::StoreErrorKind;
use entry::{MAX_STORE_FILE_BYTES, StoreEntries};

/// The marker at the start of each PEM section. It does not occur in the other supported file
/// formats.
const PEM_BEGIN_MARKER: &[u8] = b"-----BEGIN ";

/// The file format of a key store or trust store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreKind {
    /// PEM text.
    Pem,
    /// PKCS #12 or JKS. As in JDK 9 and later, the actual format is detected from the first bytes
    /// of the file, regardless of the configured store type.
    Binary,
}

/// The password of a key store or trust store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StorePassword {
    /// A literal password, which may be empty.
    Text(Secret),
    /// A file that contains the password. The file is read again whenever the store is reloaded.
    /// One trailing newline is ignored.
    File(PathBuf),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreFile {
    pub path: PathBuf,
    pub kind: StoreKind,
    /// The password of the store and of the keys in it.
    pub password: StorePassword,
}

/// An error that occurred while loading a key store or trust store.
#[derive(Debug, thiserror::Error)]
#[error("{}: {reason}", path.display())]
pub struct StoreError {
    pub path: PathBuf,
    pub reason: StoreErrorKind,
}

impl StoreFile {
    /// Returns at least one private key with its certificate chain. A PEM file has exactly one.
    pub(crate) fn load_keys(&self) -> Result<Vec<KeyEntry>, StoreError> {
        self.read(|bytes, password| {
            let keys = match self.kind {
                StoreKind::Pem => vec![pem::parse_key_entry(bytes, password)?],
                StoreKind::Binary => parse_binary_store(bytes, password)?.keys,
            };
            if keys.is_empty() {
                return Err(StoreErrorKind::Missing("private key with a certificate"));
            }
            Ok(keys)
        })
    }

    /// Returns the certificate chain in this PEM file, with the private key in `key_file`.
    pub(crate) fn load_key_from(&self, key_file: &Path) -> Result<KeyEntry, StoreError> {
        let chain = self.read(|bytes, _| match pem::parse_certificates(bytes)? {
            chain if chain.is_empty() => Err(StoreErrorKind::Missing("certificate")),
            chain => Ok(chain),
        })?;
        let key_store = Self {
            path: key_file.to_owned(),
            ..self.clone()
        };
        let key = key_store.read(pem::parse_private_key)?;
        Ok(KeyEntry { key, chain })
    }

    /// Loads the trusted certificates. If the file is a key store, the leaf certificate of each
    /// private key is trusted.
    pub(crate) fn load_trusted_certificates(
        &self,
    ) -> Result<Vec<CertificateDer<'static>>, StoreError> {
        self.read(|bytes, password| {
            let trusted = match self.kind {
                StoreKind::Pem => pem::parse_certificates(bytes)?,
                StoreKind::Binary => {
                    let StoreEntries { keys, trusted } = parse_binary_store(bytes, password)?;
                    let own = keys
                        .into_iter()
                        .filter_map(|entry| entry.chain.into_iter().next());
                    trusted.into_iter().chain(own).collect()
                }
            };
            if trusted.is_empty() {
                Err(StoreErrorKind::Missing("trusted certificate"))
            } else {
                Ok(trusted)
            }
        })
    }

    /// Returns the paths of the store and of its password file, if any.
    pub(crate) fn file_paths(&self) -> impl Iterator<Item = &Path> {
        let password = match &self.password {
            StorePassword::Text(_) => None,
            StorePassword::File(path) => Some(path.as_path()),
        };
        [self.path.as_path()].into_iter().chain(password)
    }

    fn read<T>(
        &self,
        parse: impl FnOnce(&[u8], &Secret) -> Result<T, StoreErrorKind>,
    ) -> Result<T, StoreError> {
        let password = match &self.password {
            StorePassword::Text(text) => text.clone(),
            StorePassword::File(path) => read_password_file(path)?,
        };
        parse_file(&self.path, |bytes| parse(bytes, &password))
    }
}

/// Reads the file at `path` and parses it.
pub(crate) fn parse_file<T>(
    path: &Path,
    parse: impl FnOnce(&[u8]) -> Result<T, StoreErrorKind>,
) -> Result<T, StoreError> {
    let parsed = read_size_limited_file(path).and_then(|bytes| parse(&bytes));
    parsed.map_err(|reason| store_error(path, reason))
}

/// Returns the CRLs in a file that contains either one in DER or any number in PEM.
pub(crate) fn split_crls(bytes: &[u8]) -> Result<Vec<Vec<u8>>, StoreErrorKind> {
    let lists = match bytes {
        [0x30, ..] => vec![bytes.to_vec()],
        text => pem::sections_with_labels(text, &["X509 CRL"])?,
    };
    if lists.is_empty() {
        Err(StoreErrorKind::Missing("CRL"))
    } else {
        Ok(lists)
    }
}

fn store_error(path: &Path, reason: StoreErrorKind) -> StoreError {
    StoreError {
        path: path.to_owned(),
        reason,
    }
}

fn read_size_limited_file(path: &Path) -> Result<zeroize::Zeroizing<Vec<u8>>, StoreErrorKind> {
    let file = File::open(path).map_err(StoreErrorKind::Read)?;
    let mut bytes = zeroize::Zeroizing::new(Vec::new());
    let read = file.take(MAX_STORE_FILE_BYTES + 1).read_to_end(&mut bytes);
    match read.map_err(StoreErrorKind::Read)? as u64 {
        MAX_STORE_FILE_BYTES.. => Err(StoreErrorKind::Size),
        _ => Ok(bytes),
    }
}

fn read_password_file(path: &Path) -> Result<Secret, StoreError> {
    let bytes = read_size_limited_file(path).map_err(|reason| store_error(path, reason))?;
    let Ok(text) = std::str::from_utf8(&bytes) else {
        return Err(store_error(
            path,
            StoreErrorKind::Unusable("the password is not valid UTF-8".into()),
        ));
    };
    let text = text.strip_suffix('\n').unwrap_or(text);
    Ok(Secret::new(text.strip_suffix('\r').unwrap_or(text)))
}

fn parse_binary_store(bytes: &[u8], password: &Secret) -> Result<StoreEntries, StoreErrorKind> {
    match bytes {
        [0xfe, 0xed, 0xfe, 0xed, ..] => jks::read(bytes, password),
        [0xce, 0xce, 0xce, 0xce, ..] => Err(StoreErrorKind::Unusable(
            "JCEKS is not supported; convert the file with keytool -importkeystore \
             -srckeystore FILE -destkeystore FILE.p12 -deststoretype PKCS12"
                .into(),
        )),
        [0x30, ..] => pkcs12::read(bytes, password),
        [] => Err(StoreErrorKind::malformed(
            "JKS or PKCS12",
            "the file is empty",
        )),
        text if text
            .windows(PEM_BEGIN_MARKER.len())
            .any(|part| part == PEM_BEGIN_MARKER) =>
        {
            Err(StoreErrorKind::malformed(
                "JKS or PKCS12",
                "the file is in PEM format",
            ))
        }
        [first, ..] => Err(StoreErrorKind::malformed(
            "JKS or PKCS12",
            format!("unexpected first byte {first:#04x}"),
        )),
    }
}

#[cfg(test)]
mod tests;
