//! The sessions that a test has cut off, stored as one empty file each.
//!
//! Invariant: servers check the file at every handshake, so a server that was stopped or paused
//! during a change never acts on an outdated list.

use std::path::{Path, PathBuf};
use std::{fs, io};

use ox_proto::SessionId;

#[derive(Clone)]
pub(super) struct CutOffList(PathBuf);

impl CutOffList {
    pub(super) fn new(scratch_dir: &Path) -> Self {
        Self(scratch_dir.to_owned())
    }

    pub(super) fn contains(&self, session: SessionId) -> bool {
        self.path(session).exists()
    }

    pub(super) fn insert(&self, session: SessionId) -> io::Result<()> {
        self.update(session, |path| fs::write(path, ""))
    }

    pub(super) fn remove(&self, session: SessionId) -> io::Result<()> {
        self.update(session, |path| fs::remove_file(path))
    }

    fn update(&self, session: SessionId, change: fn(&Path) -> io::Result<()>) -> io::Result<()> {
        let path = self.path(session);
        change(&path).map_err(|error| io::Error::other(format!("{}: {error}", path.display())))
    }

    fn path(&self, session: SessionId) -> PathBuf {
        self.0.join(format!("cut-off-{session}"))
    }
}
