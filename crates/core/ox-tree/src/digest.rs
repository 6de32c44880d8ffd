//! The digest of a znode, version 2.
//!
//! It is the CRC-32 of the path, the data and the stored stat. The digest of a tree is the wrapping
//! sum of its znodes' digests. Source: `org.apache.zookeeper.server.DigestCalculator`; storage.md
//! 9.

use std::sync::LazyLock;

use crc32fast::Hasher;
use ox_proto::StatPersisted;
use ox_proto::path;

/// A hasher without input. Cloning it avoids detecting the CPU's features for each digest.
static EMPTY_HASHER: LazyLock<Hasher> = LazyLock::new(Hasher::new);

/// Computes the digest of one znode. The digest is 0 for znodes below `/zookeeper/`, because their
/// content differs between servers.
pub fn node_digest(path: &str, data: Option<&[u8]>, stat: &StatPersisted) -> i64 {
    if is_excluded_from_digest(path) {
        0
    } else {
        compute_digest(path, data, stat).into()
    }
}

/// Computes the digest of a znode that is not excluded from the tree digest.
pub fn compute_digest(path: &str, data: Option<&[u8]>, stat: &StatPersisted) -> u32 {
    let path = if path == path::ROOT_PATH { "" } else { path };
    compute_crc32(&[path.as_bytes(), data.unwrap_or_default(), &stat_bytes(stat)])
}

/// Returns the value to XOR into a znode's digest when its `cversion` and `pzxid` change.
///
/// A CRC is linear: flipping a bit of the input flips a set of digest bits that depends only on the
/// distance from the end. A change of the stat therefore needs neither the path nor the data.
#[inline]
pub fn child_change_delta(before: (i32, i64), after: (i32, i64)) -> u32 {
    let cversion = u32::from_le_bytes((before.0 ^ after.0).to_be_bytes());
    let pzxid = u64::from_le_bytes((before.1 ^ after.1).to_be_bytes());
    flip_stat_bits(CVERSION_OFFSET, cversion.into()) ^ flip_stat_bits(PZXID_OFFSET, pzxid)
}

/// Like [`child_change_delta`], for a change of the `aversion`.
pub fn aversion_delta(before: i32, after: i32) -> u32 {
    let bits = u32::from_le_bytes((before ^ after).to_be_bytes());
    flip_stat_bits(AVERSION_OFFSET, bits.into())
}

/// The length of [`stat_bytes`], and the offsets of three fields in it.
const STAT_BYTES: usize = 60;
const PZXID_OFFSET: usize = 16;
const CVERSION_OFFSET: usize = 44;
const AVERSION_OFFSET: usize = 48;

/// The digest bits that each bit of [`stat_bytes`] flips, counting from the lowest bit of each byte.
static STAT_BIT_DELTAS: [u32; 8 * STAT_BYTES] = {
    const POLYNOMIAL: u32 = 0xedb8_8320;
    let mut deltas = [0; 8 * STAT_BYTES];
    let (mut bit, mut delta) = (deltas.len(), 1);
    while 0 < bit {
        bit -= 1;
        delta = (delta >> 1) ^ ((delta & 1) * POLYNOMIAL);
        deltas[bit] = delta;
    }
    deltas
};

#[inline]
fn flip_stat_bits(offset: usize, mut bits: u64) -> u32 {
    let mut delta = 0;
    while bits != 0 {
        delta ^= STAT_BIT_DELTAS[8 * offset + bits.trailing_zeros() as usize];
        bits &= bits - 1;
    }
    delta
}

/// Computes the digest of a znode. The znode must not be the root or be excluded from the tree
/// digest.
pub(crate) fn compute_leaf_digest(parent: &str, name_and_data: &[u8], stat: &StatPersisted) -> u32 {
    compute_crc32(&[parent.as_bytes(), b"/", name_and_data, &stat_bytes(stat)])
}

/// Computes the CRC-32 of several slices. Short slices are concatenated first, because the overhead
/// of each CRC call exceeds the cost of hashing a hundred bytes.
#[inline]
fn compute_crc32<const N: usize>(parts: &[&[u8]; N]) -> u32 {
    const MAX_CONCATENATED_BYTES: usize = 256;
    let mut hasher = EMPTY_HASHER.clone();
    if MAX_CONCATENATED_BYTES < parts.iter().map(|part| part.len()).sum() {
        parts.iter().for_each(|part| hasher.update(part));
    } else {
        let (mut together, mut length) = ([0; MAX_CONCATENATED_BYTES], 0);
        for part in parts {
            together[length..length + part.len()].copy_from_slice(part);
            length += part.len();
        }
        hasher.update(&together[..length]);
    }
    hasher.finalize()
}

/// Returns whether the path is excluded from the digest.
#[inline]
pub(crate) fn is_excluded_from_digest(path: &str) -> bool {
    path.starts_with("/zookeeper/")
}

#[inline]
pub(crate) fn stat_bytes(stat: &StatPersisted) -> [u8; STAT_BYTES] {
    let mut bytes = [0; STAT_BYTES];
    let fields = [
        &stat.czxid.to_be_bytes()[..],
        &stat.mzxid.to_be_bytes(),
        &stat.pzxid.to_be_bytes(),
        &stat.ctime.to_be_bytes(),
        &stat.mtime.to_be_bytes(),
        &stat.version.to_be_bytes(),
        &stat.cversion.to_be_bytes(),
        &stat.aversion.to_be_bytes(),
        &stat.ephemeral_owner.to_be_bytes(),
    ];
    let mut rest = &mut bytes[..];
    for field in fields {
        let (head, tail) = rest.split_at_mut(field.len());
        head.copy_from_slice(field);
        rest = tail;
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn deltas_match_recomputed_digests(before: (i32, i64, i32), after: (i32, i64, i32), data: Vec<u8>) {
            let digest = |(cversion, pzxid, aversion)| {
                let stat = StatPersisted { cversion, pzxid, aversion, ctime: 7, ..StatPersisted::default() };
                compute_digest("/a", Some(&data), &stat)
            };
            let delta = child_change_delta((before.0, before.1), (after.0, after.1));
            assert_eq!(digest(before) ^ delta ^ aversion_delta(before.2, after.2), digest(after));
        }
    }

    #[test]
    fn znode_digests_match_known_values() {
        // storage.md 9.3, from the directory d-torn-base.
        let zero = StatPersisted::default();
        assert_eq!(node_digest("/", Some(b""), &zero), 68_323_592);
        assert_eq!(node_digest("", None, &zero), 68_323_592);
        assert_eq!(node_digest("/zookeeper", Some(b""), &zero), 1_303_661_912);
        assert_eq!(node_digest("/zookeeper/quota", Some(b""), &zero), 0);
        let time = 1_795_341_857_838;
        let stat = StatPersisted {
            czxid: 2,
            mzxid: 2,
            ctime: time,
            mtime: time,
            pzxid: 2,
            ..zero.clone()
        };
        assert_eq!(
            node_digest("/t", Some(b"root of torn"), &stat),
            1_646_243_157
        );
        let root = StatPersisted {
            pzxid: 2,
            cversion: 1,
            ..zero
        };
        assert_eq!(node_digest("/", Some(b""), &root), 51_738_866);
    }
}
