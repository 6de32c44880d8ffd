//! Fuzzes key stores and trust stores.
//!
//! The first byte selects a binary store, a JKS store whose integrity hash is then appended, a PEM
//! file, or an encrypted PKCS #8 key that is then wrapped in PEM.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ox_tls::{CertificateInfo, Secret, StoreFile, StoreKind, StorePassword};
use sha1::{Digest as _, Sha1};

use super::{split_mode_byte, write_temp_file};
use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "key-stores",
    run: |bytes| _ = load(bytes),
    memory: (1 << 20, 256),
    max_len: 4096,
    dictionary: &[
        b"\xfe\xed\xfe\xed",
        b"\0\x05X.509",
        b"\x02\x01\0",
        b"\x30\x80",
        b"\n-----BEGIN ",
        b"\n-----END ",
        b"ENCRYPTED ",
        b"PRIVATE KEY-----\n",
    ],
    short_run_inputs: 1000,
};

const PASSWORD: &str = "changeit";

/// Returns whether the store has a key and a certificate.
fn load(bytes: &[u8]) -> bool {
    let (mode, rest) = split_mode_byte(bytes);
    if has_slow_key_derivation(rest) {
        return false;
    }
    let (kind, content) = match mode % 4 {
        0 => (StoreKind::Binary, rest.to_vec()),
        1 => (StoreKind::Binary, append_jks_hash(rest)),
        2 => (StoreKind::Pem, rest.to_vec()),
        _ => (StoreKind::Pem, wrap_encrypted_key(rest)),
    };
    let file = write_temp_file(&content);
    let store = StoreFile {
        path: file.path().to_owned(),
        kind,
        password: StorePassword::Text(Secret::new(PASSWORD)),
    };
    let has_certificate = CertificateInfo::load_trusted(&store).is_ok();
    CertificateInfo::load_chain(&store).is_ok() && has_certificate
}

fn append_jks_hash(body: &[u8]) -> Vec<u8> {
    let password: Vec<_> = PASSWORD.encode_utf16().flat_map(u16::to_be_bytes).collect();
    let hash = Sha1::digest([&password[..], b"Mighty Aphrodite", body].concat());
    [body, &hash[..]].concat()
}

fn wrap_encrypted_key(der: &[u8]) -> Vec<u8> {
    let (label, key) = ("ENCRYPTED PRIVATE KEY", STANDARD.encode(der));
    let section = format!("-----BEGIN {label}-----\n{key}\n-----END {label}-----\n");
    // Only the first key is read, so this seed contributes just its certificate.
    let (_, certificate) = split_mode_byte(include_bytes!("../../corpus/key-stores/pem"));
    [section.as_bytes(), certificate].concat()
}

/// Returns whether a salt is followed by cost parameters with which a valid store may exceed the
/// target's limits. Even higher costs are not skipped, because the parsers must reject them.
fn has_slow_key_derivation(der: &[u8]) -> bool {
    const OCTET_STRING: u8 = 4;
    const INTEGER: u8 = 2;
    let mut salts = (0..der.len()).filter_map(|at| split_value(OCTET_STRING, &der[at..]));
    salts.any(|(_, mut rest)| {
        let mut factors = Vec::new();
        while let Some((digits, after)) = split_value(INTEGER, rest) {
            let factor = digits
                .iter()
                .fold(0, |n, digit| (n << 8) | u64::from(*digit));
            factors.push(factor);
            rest = after;
        }
        // The iteration count, or the three parameters of scrypt, may be followed by a key length.
        factors.truncate(if factors.len() < 3 { 1 } else { 3 });
        let cost = factors.into_iter().fold(1, u64::saturating_mul);
        (1 << 10..1 << 32).contains(&cost)
    })
}

/// Splits off the content of a DER value that has the given tag and a one-byte length.
fn split_value(tag: u8, der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = der.strip_prefix(&[tag])?.split_first()?;
    rest.split_at_checked(usize::from(*length))
}

#[cfg(test)]
mod tests {
    #[test]
    fn seeds_are_valid() {
        crate::targets::assert_seeds_are_accepted(&super::FUZZ_TARGET, super::load);
    }
}
