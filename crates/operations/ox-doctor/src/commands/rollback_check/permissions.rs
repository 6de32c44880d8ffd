//! Finds files that the server's user cannot use, typically after a start as root.
//!
//! The server is assumed to run as the owner of its directory.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use ox_txnlog::{DataDirs, IoContext, shell_quote};

use super::Obstacle;

const READ: u32 = 0o4;
const READ_WRITE: u32 = 0o6;
const ALL: u32 = 0o7;

/// The access that Apache ZooKeeper needs, by the start of a file's name. It writes to an existing log
/// when a leader tells it to truncate.
const REQUIRED_ACCESS: [(&str, u32); 4] = [
    ("snapshot.", READ),
    ("log.", READ_WRITE),
    ("currentEpoch", READ_WRITE),
    ("acceptedEpoch", READ_WRITE),
];

pub(super) fn check(dirs: &DataDirs) -> Result<(), Obstacle> {
    for dir in dirs.distinct_dirs() {
        // Root may have created `version-2` in the user's `dataDir`.
        let owners = dir.ancestors().take(2).filter_map(|it| it.metadata().ok());
        let Some(owner) = owners.into_iter().find(|it| it.uid() != 0) else {
            continue;
        };
        check_access(dir, ALL, &owner, dir)?;
        for entry in fs::read_dir(dir).io_context("list", dir)? {
            let entry = entry.io_context("list", dir)?;
            let name = entry.file_name();
            for (prefix, access) in REQUIRED_ACCESS {
                if name.as_encoded_bytes().starts_with(prefix.as_bytes()) {
                    check_access(&entry.path(), access, &owner, dir)?;
                }
            }
        }
    }
    Ok(())
}

fn check_access(path: &Path, access: u32, owner: &Metadata, dir: &Path) -> Result<(), Obstacle> {
    let file = path.metadata().io_context("read", path)?;
    let granted = if file.uid() == owner.uid() {
        file.mode() >> 6
    } else if file.gid() == owner.gid() {
        file.mode() >> 3
    } else {
        file.mode()
    };
    if granted & access == access {
        return Ok(());
    }
    let verb = if granted & READ == 0 { "read" } else { "write" };
    let (uid, gid, dir) = (owner.uid(), owner.gid(), shell_quote(dir));
    Err(Obstacle::new(
        format!(
            "user {uid}, who owns the data directory, cannot {verb} {}",
            path.display()
        ),
        format!("chown -R {uid}:{gid} {dir} && chmod -R u+rwX {dir}"),
    ))
}
