//! On-disk formats: headers, log entries and names.
//!
//! ```text
//! header     int magic | int version 2 | long dbid
//! log entry  long crc | int length | payload | byte 0x42
//! ```
//!
//! A log is a header, entries, and zeros to the end of the file. `crc` is the Adler-32 of the
//! payload alone, zero extended. Everything is big endian. Source: storage.md 2, 3 and 7.

use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};

use ox_jute::Jute;
use ox_proto::{FileHeader, Zxid};

use crate::disk::Disk;

/// The magic number of a transaction log, "ZKLG" in ASCII.
pub(crate) const LOG_MAGIC: i32 = 0x5A4B_4C47;
/// The database ID in the header of logs written by Oxkeeper ("oxkeeper" in ASCII). Apache
/// ZooKeeper writes 0 and never reads the field. A log with this ID is always truncated to its last
/// complete record before the next log is created.
pub(crate) const LOG_DBID: i64 = 0x6f78_6b65_6570_6572;
/// The magic number of a snapshot, "ZKSN" in ASCII.
pub(crate) const SNAPSHOT_MAGIC: i32 = 0x5A4B_534E;
/// The length of a file header in bytes.
pub(crate) const HEADER_LENGTH: usize = 16;
/// The offset of the length field within a transaction log entry.
pub(crate) const LENGTH_OFFSET: usize = 8;
/// The number of bytes that precede an entry's payload.
pub(crate) const PREFIX_LENGTH: usize = 12;
/// The size of an entry in bytes, excluding its payload.
pub const ENTRY_OVERHEAD: usize = PREFIX_LENGTH + 1;
/// The end-of-record marker, which is the last byte of every transaction log entry.
pub(crate) const END_OF_RECORD: u8 = 0x42;
/// The length of a transaction header, and thus the minimum payload length.
pub(crate) const TXN_HEADER_LENGTH: usize = 32;
/// The offset of the zxid within the payload of a transaction log entry.
const ZXID_OFFSET: usize = 12;

/// The maximum number of bytes written to a log between two syncs, unless a single record is
/// longer.
///
/// Recovery relies on this limit. If a valid record follows an invalid record by more than this
/// distance, the invalid record must have been synced, so it indicates corruption and not a torn
/// write (storage.md 5.4).
pub const MAX_BATCH_BYTES: usize = 4 << 20;

/// A snapshot's compression format, which is indicated by the file extension.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SnapshotCompression {
    #[default]
    None,
    Gz,
    /// The stream format of snappy-java.
    Snappy,
}

impl SnapshotCompression {
    pub(crate) const ALL_FORMATS: [Self; 3] = [Self::None, Self::Gz, Self::Snappy];

    fn file_extension(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Gz => ".gz",
            Self::Snappy => ".snappy",
        }
    }
}

pub(crate) fn encode_file_header(magic: i32, dbid: i64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER_LENGTH);
    FileHeader {
        magic,
        version: 2,
        dbid,
    }
    .encode(&mut bytes);
    bytes
}

/// Appends a log entry that contains `payload`.
///
/// # Panics
///
/// Panics if the payload is longer than 4 GiB.
pub fn push_entry(payload: &[u8], out: &mut Vec<u8>) {
    let length = u32::try_from(payload.len()).expect("the log validates record lengths");
    out.extend_from_slice(&u64::from(compute_checksum(payload)).to_be_bytes());
    out.extend_from_slice(&length.to_be_bytes());
    out.extend_from_slice(payload);
    out.push(END_OF_RECORD);
}

/// Computes the Adler-32 checksum of `bytes`.
pub(crate) fn compute_checksum(bytes: &[u8]) -> u32 {
    simd_adler32::adler32(&bytes)
}

/// Returns the zxid in a payload, or `None` if it is shorter than a transaction header.
pub(crate) fn parse_payload_zxid(payload: &[u8]) -> Option<Zxid> {
    let header = payload.get(..TXN_HEADER_LENGTH)?;
    Some(Zxid(read_i64_at(header, ZXID_OFFSET)))
}

/// Reads a big-endian `i64` at offset `offset`, which must be in bounds.
pub(crate) fn read_i64_at(bytes: &[u8], offset: usize) -> i64 {
    i64::from_be_bytes(bytes[offset..offset + 8].try_into().expect("eight bytes"))
}

/// Reads a big-endian `i32` at offset `offset`, which must be in bounds.
pub(crate) fn read_i32_at(bytes: &[u8], offset: usize) -> i32 {
    i32::from_be_bytes(bytes[offset..offset + 4].try_into().expect("four bytes"))
}

/// Returns the file name of the log that starts at `zxid`.
pub fn log_name(zxid: Zxid) -> String {
    format!("log.{:x}", zxid.0)
}

/// Parses the zxid from a log file name. Returns `None` for any other name.
pub fn parse_log_name(name: &OsStr) -> Option<Zxid> {
    parse_hex(name.to_str()?.strip_prefix("log.")?)
}

/// Returns the file name of the snapshot that started at `zxid`.
pub fn snapshot_name(zxid: Zxid, compression: SnapshotCompression) -> String {
    format!("snapshot.{:x}{}", zxid.0, compression.file_extension())
}

/// Parses the zxid and compression from a snapshot file name. Returns `None` for any other name.
pub fn parse_snapshot_name(name: &OsStr) -> Option<(Zxid, SnapshotCompression)> {
    let rest = name.to_str()?.strip_prefix("snapshot.")?;
    let (digits, extension) = rest.split_at(rest.find('.').unwrap_or(rest.len()));
    let compression = SnapshotCompression::ALL_FORMATS
        .into_iter()
        .find(|compression| compression.file_extension() == extension)?;
    Some((parse_hex(digits)?, compression))
}

/// Parses a zxid in lowercase hexadecimal. Only values that Apache ZooKeeper also accepts are
/// valid: they have no sign and are at most `i64::MAX`.
pub(crate) fn parse_hex(digits: &str) -> Option<Zxid> {
    let hex = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let parsed = || i64::from_str_radix(digits, 16).ok();
    digits.bytes().all(hex).then(parsed).flatten().map(Zxid)
}

/// Lists the files in a directory whose names `parse` accepts, in unspecified order.
pub(crate) fn list_matching_files<T>(
    disk: &dyn Disk,
    dir: &Path,
    parse: impl Fn(&OsStr) -> Option<T>,
) -> io::Result<Vec<(PathBuf, T)>> {
    let mut found = Vec::new();
    for name in disk.list(dir)? {
        if let Some(meaning) = parse(&name) {
            found.push((dir.join(name), meaning));
        }
    }
    Ok(found)
}

/// Lists the logs in a directory, oldest first.
pub fn list_log_files(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<(PathBuf, Zxid)>> {
    let mut logs = list_matching_files(disk, dir, parse_log_name)?;
    logs.sort_by(|(path, zxid), (other_path, other)| {
        zxid.cmp(other).then_with(|| path.cmp(other_path))
    });
    Ok(logs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exact_lowercase_hex_names_are_recognized() {
        let log = |name: &str| parse_log_name(OsStr::new(name)).map(|zxid| zxid.0);
        assert_eq!(log("log.1f"), Some(0x1f));
        assert_eq!(log("log.200000011"), Some(0x2_0000_0011));
        for other in [
            "log.",
            "log.1F",
            "log.+1",
            "log.-1",
            "log.1.fixed",
            "log.old",
            "tmp.log.1",
            "log.8000000000000000",
            "LOG.1",
        ] {
            assert_eq!(log(other), None, "{other}");
        }
        let snapshot = |name: &str| parse_snapshot_name(OsStr::new(name));
        assert_eq!(
            snapshot("snapshot.0"),
            Some((Zxid(0), SnapshotCompression::None))
        );
        assert_eq!(
            snapshot("snapshot.b8.gz"),
            Some((Zxid(0xb8), SnapshotCompression::Gz))
        );
        assert_eq!(
            snapshot("snapshot.b8.snappy"),
            Some((Zxid(0xb8), SnapshotCompression::Snappy))
        );
        for other in [
            "snapshot.81.tmp",
            "snapshot.1.gz.gz",
            "snapshot..gz",
            "snapshot",
        ] {
            assert_eq!(snapshot(other), None, "{other}");
        }
    }

    #[test]
    fn file_names_round_trip() {
        for compression in SnapshotCompression::ALL_FORMATS {
            let name = snapshot_name(Zxid(0xabc), compression);
            let read = parse_snapshot_name(OsStr::new(&name));
            assert_eq!(read, Some((Zxid(0xabc), compression)));
        }
        let name = log_name(Zxid(0x2_0000_0011));
        assert_eq!(parse_log_name(OsStr::new(&name)), Some(Zxid(0x2_0000_0011)));
    }

    /// The expected bytes are the first record of a log written by Apache ZooKeeper.
    #[test]
    fn entry_has_checksum_length_payload_and_end_byte() {
        let payload = [
            0x01, 0, 0, 0x14, 0x04, 0x28, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0x01,
            0xa2, 0x02, 0xb6, 0xb4, 0x1c, 0xff, 0xff, 0xff, 0xf6, 0, 0, 0xea, 0x60, 0, 0, 0, 2, 0,
            0, 0, 0, 0x51, 0xc6, 0xd6, 0x60,
        ];
        let mut entry = Vec::new();
        push_entry(&payload, &mut entry);
        assert_eq!(
            entry[..12],
            [0, 0, 0, 0, 0x9e, 0x20, 0x09, 0xfa, 0, 0, 0, 48]
        );
        assert_eq!(entry[12..60], payload);
        assert_eq!(entry[60..], [0x42]);
        assert_eq!(parse_payload_zxid(&payload), Some(Zxid(1)));
        assert_eq!(
            encode_file_header(LOG_MAGIC, 0),
            b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0"
        );
    }
}
