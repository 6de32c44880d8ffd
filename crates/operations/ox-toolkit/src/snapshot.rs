//! Streams the sessions, znodes and trailer of a snapshot.
//!
//! Invariant: only one znode and the ACL table are held in memory. Everything before a corrupt
//! region is delivered, and the error gives its position. Checksums are verified at the end, so
//! delivered items are trustworthy only if the read succeeds. Source: storage.md 7.

use std::borrow::Cow;
use std::collections::HashMap;
use std::path::{Path, PathBuf};

use ox_command::file_type::{FileKind, PathError};
use ox_command::files::ArchiveAwareFs;
use ox_command::layout::VERSION_DIR_NAME;
use ox_jute::{DecodeError, Decoder, Jute};
use ox_proto::{Acl, SessionId, Stat, StatPersisted, TxnRecord, Zxid};
use ox_tree::{TreeOptions, owner_kind};
use ox_txnlog::{
    CallerError, Disk, ImageSink, IoContext, SnapshotCompression, SnapshotError, SnapshotFile,
    SnapshotTail, load_snapshot, parse_snapshot_name,
};

pub use ox_tree::OwnerKind;

/// A znode as stored in a snapshot.
#[derive(Clone, Debug, PartialEq)]
pub struct SnapshotZnode<'a> {
    /// The absolute path; `/` for the root.
    pub path: Cow<'a, str>,
    pub data: Option<&'a [u8]>,
    /// The znode's ACL, or `None` if it is missing from the snapshot and must be recovered from the
    /// transaction log.
    pub acl: Option<&'a [Acl]>,
    pub stat: StatPersisted,
}

impl SnapshotZnode<'_> {
    /// Decodes the stored `ephemeralOwner` with extended types enabled. Without extended types, a
    /// TTL node would look like an ephemeral znode owned by a nonexistent session.
    pub fn decode_owner_kind(&self) -> OwnerKind {
        decode_owner_kind(self.stat.ephemeral_owner)
    }
}

/// A session or znode read from a snapshot.
#[derive(Clone, Debug, PartialEq)]
pub enum SnapshotItem<'a> {
    Session { id: SessionId, timeout_ms: i32 },
    Znode(SnapshotZnode<'a>),
}

/// Returns the snapshot at `path`, regardless of its file name. If `path` is a `dataDir` or its
/// `version-2` subdirectory, returns the newest snapshot in it.
pub(crate) fn find_snapshot(path: &Path) -> Result<SnapshotFile, PathError> {
    match FileKind::detect(path)? {
        FileKind::Snapshot(compression) => {
            let named = path.file_name().and_then(parse_snapshot_name);
            Ok(SnapshotFile {
                path: path.to_path_buf(),
                zxid: named.map_or(Zxid::ZERO, |(zxid, _)| zxid),
                compression,
            })
        }
        FileKind::Directory => {
            let (dir, found) = list_snapshot_files(path)?;
            found.into_iter().next().ok_or(PathError::NoFiles {
                path: dir,
                wanted: "snapshot",
            })
        }
        found => Err(PathError::Kind {
            path: path.to_path_buf(),
            found,
            wanted: "a snapshot",
        }),
    }
}

/// Lists the snapshots in a `dataDir` or its `version-2`, newest first by the zxid in their names.
pub fn list_snapshot_files(path: &Path) -> Result<(PathBuf, Vec<SnapshotFile>), PathError> {
    let dir = match path.join(VERSION_DIR_NAME) {
        version if ArchiveAwareFs.is_dir(&version) => version,
        _ => path.to_path_buf(),
    };
    let names = ArchiveAwareFs.list(&dir).io_context("list", &dir)?;
    let file = |name: &std::ffi::OsString| {
        let (zxid, compression) = parse_snapshot_name(name)?;
        Some(SnapshotFile {
            path: dir.join(name),
            zxid,
            compression,
        })
    };
    let mut found: Vec<SnapshotFile> = names.iter().filter_map(file).collect();
    found.sort_by(|a, b| (b.zxid, &a.path).cmp(&(a.zxid, &b.path)));
    Ok((dir, found))
}

/// Reads a snapshot and passes each session and znode to the caller in file order.
pub fn read(
    file: &SnapshotFile,
    visit: &mut dyn FnMut(SnapshotItem<'_>) -> Result<(), CallerError>,
) -> Result<SnapshotTail, SnapshotError> {
    load_snapshot(&ArchiveAwareFs, file, &mut SnapshotItemParser::new(visit))
}

/// Parses the zxid and the compression format from a snapshot's file name.
pub(crate) fn parse_snapshot_path(path: &Path) -> Option<(Zxid, SnapshotCompression)> {
    path.file_name().and_then(parse_snapshot_name)
}

/// The snapshot section to parse next, with the number of items remaining in it.
enum SnapshotSection {
    SessionCount,
    Sessions(i32),
    AclCount,
    Acls(i32),
    Znodes,
    End,
}

/// A consumer of the sessions and znodes read from a snapshot.
pub trait PartSink {
    fn on_item(&mut self, part: SnapshotItem<'_>) -> Result<(), CallerError>;
}

impl<F: FnMut(SnapshotItem<'_>) -> Result<(), CallerError>> PartSink for F {
    fn on_item(&mut self, part: SnapshotItem<'_>) -> Result<(), CallerError> {
        self(part)
    }
}

/// Parses a serialized snapshot and passes each session and znode to a sink.
pub struct SnapshotItemParser<S> {
    pub sink: S,
    section: SnapshotSection,
    acls: HashMap<i64, Vec<Acl>>,
}

impl<S: PartSink> ImageSink for SnapshotItemParser<S> {
    fn feed(&mut self, window: &[u8]) -> Result<(usize, bool), CallerError> {
        let mut input = Decoder::new(window).with_limit(TxnRecord::MAX_LEN);
        let mut used = 0;
        while !matches!(self.section, SnapshotSection::End) {
            match self.parse_next_item(&mut input) {
                Err(error) if matches!(error.downcast_ref(), Some(DecodeError::End)) => {
                    break;
                }
                taken => taken?,
            }
            used = window.len() - input.remaining().len();
        }
        Ok((used, matches!(self.section, SnapshotSection::End)))
    }
}

impl<S: PartSink> SnapshotItemParser<S> {
    pub fn new(sink: S) -> Self {
        Self {
            sink,
            section: SnapshotSection::SessionCount,
            acls: HashMap::new(),
        }
    }

    /// Parses the next element of the snapshot: an item count, a session, an ACL or a znode.
    fn parse_next_item(&mut self, input: &mut Decoder<'_>) -> Result<(), CallerError> {
        self.section = match self.section {
            SnapshotSection::SessionCount => SnapshotSection::Sessions(input.read_int()?),
            SnapshotSection::Sessions(left) if left > 0 => {
                let (id, timeout_ms) = (Jute::decode(input)?, input.read_int()?);
                self.sink
                    .on_item(SnapshotItem::Session { id, timeout_ms })?;
                SnapshotSection::Sessions(left - 1)
            }
            SnapshotSection::Sessions(_) => SnapshotSection::AclCount,
            SnapshotSection::AclCount => SnapshotSection::Acls(input.read_int()?),
            SnapshotSection::Acls(left) if left > 0 => {
                let (number, list) = (input.read_long()?, Jute::decode(input)?);
                self.acls.insert(number, list);
                SnapshotSection::Acls(left - 1)
            }
            SnapshotSection::Acls(_) => {
                /// The reserved ACL ID of the open ACL, which is not stored in the snapshot's ACL
                /// table.
                const OPEN_ACL_REFERENCE: i64 = -1;
                self.acls
                    .insert(OPEN_ACL_REFERENCE, vec![Acl::world(Acl::ALL)]);
                SnapshotSection::Znodes
            }
            SnapshotSection::Znodes => self.parse_znode(input)?,
            SnapshotSection::End => SnapshotSection::End,
        };
        Ok(())
    }

    fn parse_znode(&mut self, input: &mut Decoder<'_>) -> Result<SnapshotSection, CallerError> {
        let path = input.read_slice()?.ok_or(DecodeError::Null)?;
        if path == b"/" {
            return Ok(SnapshotSection::End);
        }
        let (data, acl) = (input.read_slice()?, input.read_long()?);
        let stat = StatPersisted::decode(input)?;
        self.sink.on_item(SnapshotItem::Znode(SnapshotZnode {
            path: match path {
                [] => "/".into(),
                _ => String::from_utf8_lossy(path),
            },
            data,
            acl: self.acls.get(&acl).map(Vec::as_slice),
            stat,
        }))?;
        Ok(SnapshotSection::Znodes)
    }
}

/// Decodes `ephemeralOwner` with extended types enabled.
pub fn decode_owner_kind(ephemeral_owner: i64) -> OwnerKind {
    let options = TreeOptions {
        extended_types: true,
        ..TreeOptions::default()
    };
    owner_kind(ephemeral_owner, &options)
}

/// Returns whether the stat that a client received is that of an ephemeral znode.
///
/// ClickHouse Keeper reveals the marker of a container in `ephemeralOwner`, and a server without
/// extended types reveals a TTL. A TTL can look like a session ID, but no ephemeral has children.
pub fn is_ephemeral(stat: &Stat) -> bool {
    let kind = decode_owner_kind(stat.ephemeral_owner);
    !matches!(kind, OwnerKind::Persistent | OwnerKind::Container) && stat.num_children <= 0
}
