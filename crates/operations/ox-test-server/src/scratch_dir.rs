//! The temporary directory of a test's servers.
//!
//! Invariant: it is removed by its owner or, if that was killed, by the next test server to start.
//! Nothing else is removed: a directory counts as abandoned only if it belongs to this user, its
//! marker file is unlocked, and the marker contains the directory's own name, which rules out saved
//! copies.

use std::fs::{self, DirEntry, File, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use rustix::process::geteuid;
use tempfile::TempDir;

use crate::error::fail_with_message;

const DIR_NAME_PREFIX: &str = "oxkeeper-test-";
const MARKER_FILE: &str = "in-use";

pub(super) struct ScratchDir {
    dir: TempDir,
    _locked: File,
}

impl ScratchDir {
    pub(super) fn new() -> io::Result<Self> {
        let parent = std::env::temp_dir();
        for entry in fs::read_dir(&parent).into_iter().flatten().flatten() {
            if is_abandoned(&entry).unwrap_or(false) {
                // Another test server may be removing it concurrently.
                let _ = fs::remove_dir_all(entry.path());
            }
        }
        Self::create_in(&parent).or_else(|error| {
            fail_with_message(format!("cannot create a directory in TMPDIR: {error}"))
        })
    }

    fn create_in(parent: &Path) -> io::Result<Self> {
        let dir = tempfile::Builder::new()
            .prefix(DIR_NAME_PREFIX)
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent)?;
        let mut mark = File::create(dir.path().join(MARKER_FILE))?;
        mark.lock()?;
        mark.write_all(dir.path().file_name().unwrap_or_default().as_bytes())?;
        Ok(Self { dir, _locked: mark })
    }

    pub(super) fn path(&self) -> &Path {
        self.dir.path()
    }
}

fn is_abandoned(entry: &DirEntry) -> io::Result<bool> {
    let name = entry.file_name();
    if !name.as_bytes().starts_with(DIR_NAME_PREFIX.as_bytes()) {
        return Ok(false);
    }
    let metadata = entry.metadata()?;
    if !metadata.is_dir() || metadata.uid() != geteuid().as_raw() {
        return Ok(false);
    }
    let mark = File::open(entry.path().join(MARKER_FILE))?;
    mark.try_lock()?;
    let mut marked = Vec::new();
    mark.take(name.len() as u64 + 1).read_to_end(&mut marked)?;
    Ok(marked == name.as_bytes())
}
