//! Builds a data directory from znodes that are read over the client protocol.
//!
//! A snapshot lists its ACLs before its znodes, so the znodes are spooled to an unnamed file.
//! Invariant: until [`ZnodeSpool::write_to`], only the distinct ACLs are held in memory, and the
//! destination is not touched.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, ErrorKind, Read, Seek, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use ox_command::files::record_bytes_written;
use ox_command::text::escape_for_display;
use ox_jute::Jute;
use ox_proto::{Acl, Stat, StatPersisted, TxnRecord, Zxid, path};
use ox_toolkit::snapshot;
use ox_toolkit::state::RebuiltState;
use ox_tree::digest::node_digest;
use ox_txnlog::{CallerError, IoContext, IoFailure, SnapshotFile};

use crate::new_data_dir::{RestoreTarget, TargetError};
use crate::plan::CurrentZnode;

/// The number under which a snapshot refers to `world:anyone:cdrwa`.
const OPEN_ACL_NUMBER: i64 = -1;

/// An upper estimate of the memory that a loaded znode needs beyond its size in the snapshot.
const ZNODE_OVERHEAD_BYTES: u64 = 128;

/// How a copy is checked before it appears in the destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CopyCheck {
    /// Loads the tree as a server does, and compares its digest with that of the znodes read.
    Load,
    /// Only parses the snapshot and verifies its checksum, which needs little memory.
    Parse,
}

impl CopyCheck {
    fn run(self, file: &SnapshotFile, digest: i64) -> Result<(), CallerError> {
        if self == Self::Parse {
            snapshot::read(file, &mut |_| Ok(()))?;
            return Ok(());
        }
        let mut state = RebuiltState::from_snapshot(file)?;
        if let Some(warning) = state.warnings.pop() {
            return Err(warning.into());
        }
        if state.tree.digest() != digest {
            return Err("its digest differs from that of the source's znodes".into());
        }
        Ok(())
    }
}

/// The implementation that serves the znodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SourceKind {
    /// Apache ZooKeeper or Oxkeeper.
    ZooKeeper,
    ClickHouseKeeper,
}

/// A persistent znode in the form that a snapshot stores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredZnode {
    pub path: String,
    pub data: Option<Bytes>,
    acl: Vec<Acl>,
    stat: StatPersisted,
}

impl StoredZnode {
    /// Converts a znode as a client sees it.
    ///
    /// # Errors
    /// Fails if ZooKeeper cannot represent its path, data or sequence counter.
    pub(crate) fn new(
        znode: CurrentZnode,
        stat: &Stat,
        source: SourceKind,
    ) -> Result<Self, CallerError> {
        let (sequence, acl) = match source {
            SourceKind::ZooKeeper => (znode.sequence, znode.acl),
            // Keeper does not reveal its counter. Its cversion is an upper bound, also for data that
            // was converted from ZooKeeper, where ZooKeeper's formula would be too low.
            SourceKind::ClickHouseKeeper => {
                if znode.acl.is_empty() {
                    (stat.cversion, vec![Acl::world(Acl::ALL)])
                } else {
                    (stat.cversion, znode.acl)
                }
            }
        };
        let problem = if !path::is_valid(&znode.path) {
            "ZooKeeper does not allow this name; rename or delete the znode"
        } else if sequence < 0 {
            "its sequence counter may exceed ZooKeeper's 31 bits"
        } else if znode.data.as_ref().map_or(0, Bytes::len) > TxnRecord::MAX_LEN {
            "its data exceeds the maximum znode size"
        } else {
            return Ok(Self {
                path: znode.path,
                data: znode.data,
                acl,
                stat: StatPersisted {
                    czxid: stat.czxid,
                    mzxid: stat.mzxid,
                    ctime: stat.ctime,
                    mtime: stat.mtime,
                    version: stat.version,
                    cversion: sequence,
                    aversion: stat.aversion,
                    ephemeral_owner: 0,
                    pzxid: stat.pzxid,
                },
            });
        };
        Err(format!("{}: {problem}", escape_for_display(&znode.path)).into())
    }

    /// Returns `/zookeeper` or one of its children, as a new server has it.
    pub(crate) fn built_in(path: &str) -> Self {
        let (perms, aversion) = if path == path::CONFIG_PATH {
            (Acl::READ, -1)
        } else {
            (Acl::ALL, 0)
        };
        Self {
            path: path.to_owned(),
            data: Some(Bytes::new()),
            acl: vec![Acl::world(perms)],
            stat: StatPersisted {
                aversion,
                ..StatPersisted::default()
            },
        }
    }

    fn encode(&self, acl_number: i64) -> Vec<u8> {
        let mut record = Vec::new();
        if self.path == path::ROOT_PATH {
            String::new().encode(&mut record)
        } else {
            self.path.encode(&mut record)
        }
        self.data.encode(&mut record);
        acl_number.encode(&mut record);
        self.stat.encode(&mut record);
        record
    }
}

/// The znodes of a copy in progress. Parents must precede their children.
pub(crate) struct ZnodeSpool {
    /// The directory that holds the unnamed file.
    dir: PathBuf,
    file: BufWriter<File>,
    acls: HashMap<Vec<Acl>, i64>,
    digest: i64,
    tree_bytes: u64,
}

impl ZnodeSpool {
    /// Creates an empty spool on the file system of `destination`, which need not exist.
    pub(crate) fn create(destination: &Path) -> Result<Self, IoFailure> {
        let absolute = std::path::absolute(destination).io_context("find", destination)?;
        let dir = absolute.ancestors().find(|dir| dir.exists());
        let dir = dir.unwrap_or(&absolute).to_path_buf();
        let file = tempfile::tempfile_in(&dir).io_context("create a file in", &dir)?;
        Ok(Self {
            dir,
            file: BufWriter::with_capacity(256 << 10, file),
            acls: HashMap::new(),
            digest: 0,
            tree_bytes: 0,
        })
    }

    pub(crate) fn push(&mut self, znode: &StoredZnode) -> Result<(), IoFailure> {
        let number = acl_number(&self.acls, &znode.acl).unwrap_or_else(|| {
            let number = i64::try_from(self.acls.len() + 1).unwrap_or(i64::MAX);
            self.acls.insert(znode.acl.clone(), number);
            number
        });
        let digest = node_digest(&znode.path, znode.data.as_deref(), &znode.stat);
        self.digest = self.digest.wrapping_add(digest);
        let record = znode.encode(number);
        self.tree_bytes += record.len() as u64 + ZNODE_OVERHEAD_BYTES;
        record_bytes_written(record.len());
        (self.file.write_all(&record)).io_context("write a file in", &self.dir)
    }

    /// Returns approximately how much memory [`CopyCheck::Load`] needs.
    pub(crate) fn estimated_tree_bytes(&self) -> u64 {
        self.tree_bytes
    }

    /// Returns a reader of the znodes. No more may be pushed afterwards.
    pub(crate) fn reader(&mut self) -> Result<SpoolReader<'_>, IoFailure> {
        (self.file.rewind()).io_context("write a file in", &self.dir)?;
        Ok(SpoolReader {
            spool: self,
            input: BufReader::with_capacity(256 << 10, self.file.get_ref()),
        })
    }

    /// Writes the znodes to `target` as the state at `zxid`, and returns the snapshot.
    pub(crate) fn write_to(
        mut self,
        target: &RestoreTarget,
        zxid: Zxid,
        check: CopyCheck,
    ) -> Result<SnapshotFile, TargetError> {
        let mut acls: Vec<_> = self.acls.iter().collect();
        acls.sort_unstable_by_key(|(_, number)| **number);
        let mut tables = Vec::new();
        let session_count = 0_i32;
        session_count.encode(&mut tables);
        (i32::try_from(acls.len()).unwrap_or(i32::MAX)).encode(&mut tables);
        for (acl, number) in acls {
            number.encode(&mut tables);
            acl.encode(&mut tables);
        }
        let SpoolReader { spool, mut input } = self.reader()?;
        let verify = |file: &SnapshotFile| check.run(file, spool.digest);
        target.write_image(zxid, spool.digest, verify, |file| {
            file.write(&tables)?;
            while let chunk @ [_, ..] = input.fill_buf().io_context("read a file in", &spool.dir)? {
                file.write(chunk)?;
                let length = chunk.len();
                record_bytes_written(length);
                input.consume(length);
            }
            let mut terminator = Vec::new();
            path::ROOT_PATH.to_owned().encode(&mut terminator);
            Ok(file.write(&terminator)?)
        })
    }
}

fn acl_number(acls: &HashMap<Vec<Acl>, i64>, acl: &[Acl]) -> Option<i64> {
    if acl == [Acl::world(Acl::ALL)] {
        Some(OPEN_ACL_NUMBER)
    } else {
        acls.get(acl).copied()
    }
}

/// Compares the znodes of a spool with a second reading of the source.
pub(crate) struct SpoolReader<'a> {
    spool: &'a ZnodeSpool,
    input: BufReader<&'a File>,
}

impl SpoolReader<'_> {
    /// Returns whether the next spooled znode equals `znode`.
    pub(crate) fn next_equals(&mut self, znode: &StoredZnode) -> io::Result<bool> {
        let Some(number) = acl_number(&self.spool.acls, &znode.acl) else {
            return Ok(false);
        };
        let expected = znode.encode(number);
        let mut spooled = vec![0; expected.len()];
        match self.input.read_exact(&mut spooled) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(false),
            read => read.map(|()| spooled == expected),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn convert(path: &str, cversion: i32, acl: &[Acl]) -> Result<StoredZnode, CallerError> {
        let znode = CurrentZnode {
            path: path.into(),
            data: Some("data".into()),
            acl: acl.to_vec(),
            version: 0,
            aversion: 0,
            sequence: cversion / 2,
            is_ephemeral: false,
        };
        let stat = Stat {
            cversion,
            ..Stat::default()
        };
        StoredZnode::new(znode, &stat, SourceKind::ClickHouseKeeper)
    }

    #[test]
    fn keeper_znodes_become_a_loadable_snapshot() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("new/data");
        let znodes = [
            convert("/", 1, &[]).unwrap(),
            StoredZnode::built_in(path::ZOOKEEPER_PATH),
            StoredZnode::built_in(path::CONFIG_PATH),
            convert("/a", 40, &[Acl::world(Acl::WRITE)]).unwrap(),
        ];
        let mut spool = ZnodeSpool::create(&dir).unwrap();
        znodes.iter().for_each(|znode| spool.push(znode).unwrap());
        let mut reader = spool.reader().unwrap();
        assert!(reader.next_equals(&znodes[0]).unwrap());
        assert!(!reader.next_equals(&znodes[3]).unwrap());
        assert_eq!(std::fs::read_dir(home.path()).unwrap().count(), 0);

        let (target, digest) = (RestoreTarget::validate_empty_dir(&dir), spool.digest);
        let file = spool
            .write_to(&target.unwrap(), Zxid(7), CopyCheck::Load)
            .unwrap();
        let state = RebuiltState::from_snapshot(&file).unwrap();
        assert_eq!((state.tree.digest(), state.warnings.len()), (digest, 0));
        let node = |path| state.tree.get_node(path).unwrap();
        assert_eq!(node("/").acl()[..], [Acl::world(Acl::ALL)]);
        assert_eq!(node("/a").acl()[..], [Acl::world(Acl::WRITE)]);
        assert_eq!(node("/a").stat_persisted().cversion, 40);
    }

    #[test]
    fn copy_that_does_not_load_is_discarded() {
        let dir = tempfile::tempdir().unwrap();
        let mut spool = ZnodeSpool::create(dir.path()).unwrap();
        for path in ["/", "/missing/child"] {
            spool.push(&convert(path, 0, &[]).unwrap()).unwrap();
        }
        let target = RestoreTarget::validate_empty_dir(dir.path()).unwrap();
        let written = spool.write_to(&target, Zxid(7), CopyCheck::Load);
        let error = written.unwrap_err().to_string();
        assert!(error.contains("/missing"), "{error}");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn znodes_that_zookeeper_cannot_hold_are_refused() {
        let error = |path, cversion| convert(path, cversion, &[]).unwrap_err().to_string();
        assert!(error("/\u{1f600}", 0).contains("does not allow this name"));
        assert!(error("/a", i32::MIN).starts_with("/a: its sequence counter"));
    }
}
