//! Validates scrypt parameters before a key is derived.
//!
//! The pkcs5 crate panics if the cost is zero, and allocates any amount of memory that a file asks
//! for. Source: RFC 7914 section 7.

use der::asn1::OctetString;
use der::{Decode as _, Sequence, SliceReader};

use super::entry::StoreErrorKind;

/// The DER encoding of 1.3.6.1.4.1.11591.4.11.
const SCRYPT_OID: &[u8] = b"\x06\x09\x2b\x06\x01\x04\x01\xda\x47\x04\x0b";

/// The limit of each buffer in blocks of 128 bytes, which is 1 GiB as in the p12-keystore crate.
const MAX_BLOCKS: u64 = 1 << 23;

/// The limit of `N * r * p`, which bounds the time.
const MAX_WORK: u64 = 16 * MAX_BLOCKS;

#[derive(Sequence)]
struct Parameters {
    salt: OctetString,
    cost: u64,
    block_size: u64,
    parallelism: u64,
    key_len: Option<u64>,
}

/// Checks every use of scrypt in the unencrypted parts of `der`.
pub(super) fn check_parameters(der: &[u8]) -> Result<(), StoreErrorKind> {
    let uses = (0..der.len()).filter_map(|at| {
        let rest = der[at..].strip_prefix(SCRYPT_OID)?;
        Parameters::decode(&mut SliceReader::new(rest).ok()?).ok()
    });
    for parameters in uses {
        let (n, r, p) = (
            parameters.cost,
            parameters.block_size,
            parameters.parallelism,
        );
        let work = n.saturating_mul(r).saturating_mul(p);
        if !(1..=MAX_WORK).contains(&work) || n.max(p) * r > MAX_BLOCKS {
            return Err(StoreErrorKind::Unusable(format!(
                "the scrypt parameters N={n}, r={r}, p={p} are invalid or too costly"
            )));
        }
    }
    Ok(())
}
