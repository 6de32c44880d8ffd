//! Reads the transaction logs on a server's disk for `ox-check`. A file ends before the first
//! incomplete record, because the server may still be writing it.
//!
//! Source: storage.md 3 and 4.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ox_check::{AclEntry, NodeKind, ServerLog, Txn, TxnChange, compute_fingerprint};

use crate::ensemble::wait_for;
use crate::wire::JuteReader;

const TXN_LOG_MAGIC: &[u8] = b"ZKLG\0\0\0\x02";

/// The length of the database ID in the file header.
const DBID_LEN: usize = 8;

/// The transaction type of a failed request, and of a failed operation in a multi.
const ERROR_TXN_TYPE: i32 = -1;

/// The contents of a server's transaction logs.
#[derive(Clone, Debug, Default)]
pub struct LogContents {
    /// The transactions by zxid.
    pub txns: BTreeMap<i64, Txn>,
    /// The log in the format that the `ox-check` consistency checker expects, including the zxid
    /// range that is covered only by snapshots.
    pub log: ServerLog,
}

/// Reads all transaction logs in a directory. `server` is the server's ID, and `last_applied_zxid` is the
/// last zxid that it has applied.
#[track_caller]
pub fn read(dir: &Path, server: u64, last_applied_zxid: i64) -> LogContents {
    read_from(dir, server, 0, last_applied_zxid)
}

/// Like [`read`], but skips the files that precede the one with `first_zxid`.
#[track_caller]
pub(crate) fn read_from(
    dir: &Path,
    server: u64,
    first_zxid: i64,
    last_applied_zxid: i64,
) -> LogContents {
    let mut logged = LogContents::default();
    let files = files_by_zxid(dir, "log.");
    let first = files.iter().rposition(|(zxid, _)| *zxid <= first_zxid);
    for (_, file) in &files[first.unwrap_or(0)..] {
        for payload in read_record_payloads(file) {
            let txn = decode(&payload);
            logged.log.entries.push((txn.zxid, txn.fingerprint));
            logged.txns.insert(txn.zxid, txn);
        }
    }
    logged.log.server = server;
    logged.log.applied = last_applied_zxid;
    logged.log.covered = oldest_snapshot_zxid(dir);
    logged
}

/// Waits until the newest log in `dir` has reached `zxid`. A member applies a transaction
/// once a quorum has logged it, which need not include that member.
#[track_caller]
pub fn wait_until_logged(dir: &Path, zxid: i64) {
    wait_for(&format!("{zxid:#x} in {}", dir.display()), || {
        let newest = files_by_zxid(dir, "log.").pop();
        let last = newest.and_then(|(_, file)| read_record_payloads(&file).pop());
        last.filter(|payload| zxid <= decode(payload).zxid)
    });
}

/// Returns the zxid of the oldest snapshot in `dir`. That snapshot contains the initial empty tree,
/// unless the server has received a SNAP sync.
fn oldest_snapshot_zxid(dir: &Path) -> i64 {
    let snapshots = files_by_zxid(dir, "snapshot.");
    snapshots.first().map_or(0, |(zxid, _)| *zxid)
}

/// Returns the zxid of the newest snapshot.
pub fn newest_snapshot_zxid(dir: &Path) -> i64 {
    let snapshots = files_by_zxid(dir, "snapshot.");
    snapshots.last().map_or(0, |(zxid, _)| *zxid)
}

/// Appends the start of a record to the newest log of a killed server.
pub fn tear_newest_log(dir: &Path) {
    let (_, log) = files_by_zxid(dir, "log.").pop().expect("a log");
    let bytes = fs::read(&log).expect("read the file");
    let end = bytes.iter().rposition(|&byte| byte != 0).expect("a record") + 1;
    let file = File::options()
        .write(true)
        .open(log)
        .expect("open the file");
    let partial = b"\0\0\0\0\x01\x02\x03\x04\0\0\0\x40torn";
    file.write_all_at(partial, end as u64)
        .expect("write the file");
}

/// Returns the files whose names start with `prefix`, sorted by name.
pub fn files_with_prefix(dir: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("list the directory");
    let paths = entries.map(|entry| entry.expect("a directory entry").path());
    let mut files: Vec<_> = paths
        .filter(|path| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            name.starts_with(prefix)
        })
        .collect();
    files.sort();
    files
}

/// Returns the files named `prefix` followed by a zxid, sorted by zxid.
pub fn files_by_zxid(dir: &Path, prefix: &str) -> Vec<(i64, PathBuf)> {
    let files = fs::read_dir(dir).expect("list the directory").flatten();
    let mut files: Vec<_> = files
        .filter_map(|entry| {
            let name = entry.file_name().to_string_lossy().into_owned();
            let zxid = i64::from_str_radix(name.strip_prefix(prefix)?, 16).ok()?;
            Some((zxid, entry.path()))
        })
        .collect();
    files.sort();
    files
}

/// Returns the record payloads in a transaction log, stopping at the zero padding after the last
/// record. Returns an empty list if the file no longer exists, or if Apache ZooKeeper has not
/// written its header yet.
fn read_record_payloads(path: &Path) -> Vec<Vec<u8>> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Vec::new(),
        Ok(bytes) if bytes.is_empty() => return Vec::new(),
        read => read.expect("a log"),
    };
    let mut rest = bytes
        .strip_prefix(TXN_LOG_MAGIC)
        .and_then(|rest| rest.get(DBID_LEN..))
        .unwrap_or_else(|| panic!("{}: not a log", path.display()));
    let mut payloads = Vec::new();
    while rest.len() > 12 {
        let mut head = JuteReader(rest);
        let checksum = head.read_long();
        let length = usize::try_from(head.read_int()).unwrap_or_default();
        if length == 0 || head.0.len() <= length {
            break;
        }
        let payload = head.read_bytes(length);
        if head.read_bytes(1) != b"B" || checksum != i64::from(adler32(payload)) {
            break;
        }
        payloads.push(payload.to_vec());
        rest = head.0;
    }
    payloads
}

pub fn adler32(bytes: &[u8]) -> u32 {
    const ADLER32_MODULUS: u32 = 65_521;
    let (low, high) = bytes.iter().fold((1, 0), |(low, high), byte| {
        let low = (low + u32::from(*byte)) % ADLER32_MODULUS;
        (low, (high + low) % ADLER32_MODULUS)
    });
    high << 16 | low
}

fn decode(payload: &[u8]) -> Txn {
    let mut record = JuteReader(payload);
    let (session, cxid) = (record.read_long(), record.read_int());
    let (zxid, time, kind) = (record.read_long(), record.read_long(), record.read_int());
    Txn {
        zxid,
        session,
        cxid,
        time,
        at: None,
        fingerprint: compute_fingerprint(payload),
        change: decode_change(kind, &mut record),
    }
}

fn decode_change(kind: i32, record: &mut JuteReader<'_>) -> TxnChange {
    match kind {
        1 | 15 | 19 | 21 => {
            let path: Arc<str> = record.read_string().into();
            let data = record.read_buffer().map(Into::into);
            let acl = decode_acl(record);
            let (node, parent_cversion) = match kind {
                19 => (NodeKind::Container, record.read_int()),
                21 => {
                    let parent_cversion = record.read_int();
                    (NodeKind::Ttl(record.read_long()), parent_cversion)
                }
                _ if record.read_bool() => (NodeKind::Ephemeral, record.read_int()),
                _ => (NodeKind::Persistent, record.read_int()),
            };
            TxnChange::Create {
                path,
                data,
                acl,
                kind: node,
                parent_cversion,
            }
        }
        2 | 20 => TxnChange::Delete {
            path: record.read_string().into(),
        },
        5 | 16 => TxnChange::SetData {
            path: record.read_string().into(),
            data: record.read_buffer().map(Into::into),
            version: record.read_int(),
        },
        7 => TxnChange::SetAcl {
            path: record.read_string().into(),
            acl: decode_acl(record),
            version: record.read_int(),
        },
        13 => TxnChange::Check {
            path: record.read_string().into(),
        },
        14 => {
            let count = record.read_int();
            let part = |_| {
                let kind = record.read_int();
                let bytes = record.read_buffer().unwrap_or_default();
                decode_change(kind, &mut JuteReader(bytes))
            };
            TxnChange::Multi((0..count).map(part).collect())
        }
        -10 => TxnChange::CreateSession {
            timeout_ms: record.read_int(),
        },
        -11 => TxnChange::CloseSession {
            // The list is missing before 3.6.
            paths: (!record.0.is_empty())
                .then(|| record.read_strings().into_iter().map(Into::into).collect()),
        },
        ERROR_TXN_TYPE => TxnChange::Error(record.read_int()),
        other => panic!("unexpected transaction type {other}"),
    }
}

fn decode_acl(record: &mut JuteReader<'_>) -> Arc<[AclEntry]> {
    let entries = record.read_acl();
    let entry = |(perms, scheme, id): &(i32, String, String)| AclEntry::new(*perms, scheme, id);
    entries.iter().map(entry).collect()
}
