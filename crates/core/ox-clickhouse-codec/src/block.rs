//! ClickHouse's compressed blocks.
//!
//! A block consists of a CityHash128 (version 1.0.2) of the remaining bytes, the method byte, the
//! compressed size without the checksum, the uncompressed size and the LZ4 data. Both sizes are
//! little-endian. Invariant: the sizes are validated before anything is allocated for a block.

use lz4_flex::block::{compress_into, decompress_into, get_maximum_output_size};

use crate::CodecError;

const CHECKSUM_BYTES: usize = 16;
const HEADER_BYTES: usize = CHECKSUM_BYTES + 9;
const METHOD_LZ4: u8 = 0x82;

/// The maximum uncompressed size of a block. ClickHouse splits longer requests at this size.
const MAX_PLAIN_BYTES: usize = 1 << 20;

/// The validated sizes of a block.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BlockHeader {
    /// The size of the whole block, including its checksum and header.
    pub(crate) total: usize,
    pub(crate) plain: usize,
}

impl BlockHeader {
    /// Parses the header at the start of `input`. Returns `None` if it is incomplete.
    pub(crate) fn parse(input: &[u8]) -> Result<Option<Self>, CodecError> {
        let Some(&[.., method, a, b, c, d, e, f, g, h]) = input.first_chunk::<HEADER_BYTES>()
        else {
            return Ok(None);
        };
        if method != METHOD_LZ4 {
            return Err(CodecError::BlockMethod(method));
        }
        let size = |bytes| usize::try_from(u32::from_le_bytes(bytes)).unwrap_or(usize::MAX);
        let (compressed, plain) = (size([a, b, c, d]), size([e, f, g, h]));
        let total = compressed.saturating_add(CHECKSUM_BYTES);
        let is_valid = plain <= MAX_PLAIN_BYTES
            && (HEADER_BYTES..=HEADER_BYTES + get_maximum_output_size(plain)).contains(&total);
        if is_valid {
            Ok(Some(Self { total, plain }))
        } else {
            Err(CodecError::BlockSize { compressed, plain })
        }
    }

    /// Verifies and decompresses the complete block that has this header.
    pub(crate) fn decompress(self, block: &[u8]) -> Result<Vec<u8>, CodecError> {
        if block[..CHECKSUM_BYTES] != checksum(&block[CHECKSUM_BYTES..]) {
            return Err(CodecError::BlockChecksum);
        }
        let mut plain = vec![0; self.plain];
        match decompress_into(&block[HEADER_BYTES..], &mut plain) {
            Ok(length) if length == self.plain => Ok(plain),
            _ => Err(CodecError::BlockData),
        }
    }
}

/// Appends `plain` to `out` as one compressed block.
///
/// # Panics
/// Panics if the block would exceed 4 GiB.
pub fn compress_block(plain: &[u8], out: &mut Vec<u8>) {
    let size = |length| u32::try_from(length).expect("blocks are smaller than 4 GiB");
    let start = out.len();
    let data = start + HEADER_BYTES;
    out.resize(data + get_maximum_output_size(plain.len()), 0);
    let length = compress_into(plain, &mut out[data..]).expect("the buffer has the maximum size");
    out.truncate(data + length);
    let (hash, rest) = out[start..].split_at_mut(CHECKSUM_BYTES);
    let compressed = size(rest.len());
    rest[0] = METHOD_LZ4;
    rest[1..5].copy_from_slice(&compressed.to_le_bytes());
    rest[5..9].copy_from_slice(&size(plain.len()).to_le_bytes());
    hash.copy_from_slice(&checksum(rest));
}

fn checksum(bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    // ClickHouse writes the two 64-bit halves in the opposite order.
    cityhash_rs::cityhash_102_128(bytes)
        .rotate_left(64)
        .to_le_bytes()
}
