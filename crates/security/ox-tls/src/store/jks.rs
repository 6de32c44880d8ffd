//! Reads the Java KeyStore (JKS) format.
//!
//! ```text
//! u32 0xfeedfeed | u32 version (1, 2) | u32 count | entries | SHA-1
//! key:     u32 1 | utf alias | u64 date | u32 length, protected key | u32 count, certificates
//! trusted: u32 2 | utf alias | u64 date | certificate
//! certificate: (version 2: utf type) | u32 length | DER
//! ```
//!
//! The hash at the end covers the password, a fixed phrase, and everything before it. A key is
//! encrypted with a stream of hashes of the password. Source: `sun.security.provider.JavaKeyStore`,
//! `KeyProtector`; operations.md 7.9.

use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use sha1::{Digest, Sha1};
use subtle::ConstantTimeEq;
use x509_parser::asn1_rs::{Any, FromDer};
use zeroize::Zeroizing;

use super::entry::{KeyEntry, StoreEntries, StoreErrorKind};
use crate::Secret;

const JKS_INTEGRITY_HASH_SALT: &[u8] = b"Mighty Aphrodite";

/// The length of a SHA-1 hash.
const SHA1_LEN: usize = 20;

pub(super) fn read(bytes: &[u8], password: &Secret) -> Result<StoreEntries, StoreErrorKind> {
    let password = encode_password_as_utf16(password);
    let Some((body, seal)) = bytes.split_last_chunk::<SHA1_LEN>() else {
        return Err(malformed_jks_error("unexpected end of file"));
    };
    let mut hash = Sha1::new();
    for part in [&password[..], JKS_INTEGRITY_HASH_SALT, body] {
        hash.update(part);
    }
    if !bool::from(hash.finalize().as_slice().ct_eq(seal)) {
        return Err(StoreErrorKind::Password);
    }
    let mut input = JksReader(body);
    input.read_u32()?; // The magic number.
    let version = input.read_u32()?;
    if version != 1 && version != 2 {
        return Err(malformed_jks_error("unsupported version (expected 1 or 2)"));
    }
    let mut entries = StoreEntries::default();
    let mut has_locked_key = false;
    for _ in 0..input.read_u32()? {
        let tag = input.read_u32()?;
        input.read_utf()?; // The alias.
        input.read_bytes(8)?; // The date.
        match tag {
            1 => {
                let protected = input.read_length_prefixed()?;
                let mut chain = Vec::new();
                for _ in 0..input.read_u32()? {
                    chain.push(input.read_certificate(version)?);
                }
                match decrypt_key(protected, &password) {
                    Ok(key) => entries.keys.push(KeyEntry { key, chain }),
                    // A store that applications share can have keys with other passwords.
                    Err(StoreErrorKind::Password) => {
                        has_locked_key = true;
                        entries.trusted.extend(chain.into_iter().next());
                    }
                    Err(error) => return Err(error),
                }
            }
            2 => entries.trusted.push(input.read_certificate(version)?),
            _ => return Err(malformed_jks_error("unknown entry type")),
        }
    }
    if has_locked_key && entries.keys.is_empty() {
        return Err(StoreErrorKind::Password);
    }
    Ok(entries)
}

/// Decrypts a JKS private key. The encrypted form consists of a salt, the key XORed with a
/// keystream, and a hash of the password and the key.
fn decrypt_key(
    protected: &[u8],
    password: &[u8],
) -> Result<PrivateKeyDer<'static>, StoreErrorKind> {
    let bytes = extract_encrypted_data(protected)
        .ok_or_else(|| malformed_jks_error("invalid encrypted key"))?;
    let parts = bytes
        .split_first_chunk::<SHA1_LEN>()
        .and_then(|(salt, rest)| Some((salt, rest.split_last_chunk::<SHA1_LEN>()?)));
    let Some((salt, (encrypted, check))) = parts else {
        return Err(malformed_jks_error("truncated key"));
    };
    let mut key = Zeroizing::new(encrypted.to_vec());
    let mut stream = *salt;
    for block in key.chunks_mut(SHA1_LEN) {
        let hash = Sha1::new().chain_update(password).chain_update(stream);
        stream = hash.finalize().into();
        for (byte, mask) in block.iter_mut().zip(stream) {
            *byte ^= mask;
        }
    }
    let hash = Sha1::new().chain_update(password).chain_update(&*key);
    if bool::from(hash.finalize().as_slice().ct_eq(check)) {
        Ok(PrivatePkcs8KeyDer::from(key.to_vec()).into())
    } else {
        Err(StoreErrorKind::Password)
    }
}

/// Extracts the octet string from `SEQUENCE { SEQUENCE { OID, NULL }, OCTET STRING }`.
fn extract_encrypted_data(der: &[u8]) -> Option<&[u8]> {
    let (_, whole) = Any::from_der(der).ok()?;
    let (rest, _algorithm) = Any::from_der(whole.data).ok()?;
    let (_, data) = Any::from_der(rest).ok()?;
    Some(data.data)
}

fn encode_password_as_utf16(password: &Secret) -> Zeroizing<Vec<u8>> {
    let units = password.reveal().encode_utf16();
    Zeroizing::new(units.flat_map(u16::to_be_bytes).collect())
}

fn malformed_jks_error(reason: &str) -> StoreErrorKind {
    StoreErrorKind::malformed("JKS", reason)
}

struct JksReader<'a>(&'a [u8]);

impl<'a> JksReader<'a> {
    fn read_bytes(&mut self, length: usize) -> Result<&'a [u8], StoreErrorKind> {
        let split = self.0.split_at_checked(length);
        let (taken, rest) = split.ok_or_else(|| malformed_jks_error("unexpected end of file"))?;
        self.0 = rest;
        Ok(taken)
    }

    fn read_u32(&mut self) -> Result<u32, StoreErrorKind> {
        let bytes = self.read_bytes(4)?.first_chunk().expect("four bytes");
        Ok(u32::from_be_bytes(*bytes))
    }

    fn read_length_prefixed(&mut self) -> Result<&'a [u8], StoreErrorKind> {
        let length = self.read_u32()?;
        self.read_bytes(usize::try_from(length).unwrap_or(usize::MAX))
    }

    fn read_utf(&mut self) -> Result<&'a [u8], StoreErrorKind> {
        let bytes = self.read_bytes(2)?.first_chunk().expect("two bytes");
        self.read_bytes(usize::from(u16::from_be_bytes(*bytes)))
    }

    fn read_certificate(
        &mut self,
        version: u32,
    ) -> Result<CertificateDer<'static>, StoreErrorKind> {
        if version == 2 && self.read_utf()? != b"X.509" {
            return Err(malformed_jks_error("certificate type is not X.509"));
        }
        Ok(self.read_length_prefixed()?.to_vec().into())
    }
}
