//! Shows a server a memory limit that the kernel does not enforce. Unlike a real limit, this needs
//! no delegated memory controller.

use std::fs;

use tempfile::TempDir;

use super::{require_root_and_commands, run};
use crate::server::ServerSetup;
use crate::suite::SkipReason;

/// Mounts the directory `$1` over every cgroup hierarchy, and runs the remaining arguments.
const MOUNT_SCRIPT: &str = r#"set -e
hierarchies=$(findmnt --list --noheadings --types cgroup,cgroup2 --output TARGET)
for target in $hierarchies; do mount --bind "$1" "$target"; done
shift
exec "$@""#;

/// The limit files that a server reads instead of its cgroup's. It must outlive the server.
#[derive(Debug)]
pub struct MockCgroup(TempDir);

impl MockCgroup {
    pub fn new(limit_mib: u64) -> Result<Self, SkipReason> {
        require_root_and_commands(&["unshare", "mount", "findmnt"])?;
        let cgroup = Self(tempfile::tempdir().expect("create a temporary directory"));
        run(&[&cgroup.wrapper()[..], &["true"]].concat())
            .map_err(|error| SkipReason(format!("cannot override the cgroup files: {error}")))?;
        cgroup.set_limit(limit_mib);
        Ok(cgroup)
    }

    /// Replaces the limit files of both cgroup versions atomically.
    pub fn set_limit(&self, mib: u64) {
        let new = self.0.path().join("new");
        for name in ["memory.max", "memory.limit_in_bytes"] {
            fs::write(&new, (mib << 20).to_string()).expect("write the file");
            fs::rename(&new, self.0.path().join(name)).expect("rename the file");
        }
    }

    /// Returns a setup whose server sees this limit as its available memory.
    pub fn confine(&self, setup: ServerSetup) -> ServerSetup {
        setup.with_outer_wrapper(&self.wrapper())
    }

    /// Returns the words that precede a command which is to see this limit.
    pub fn wrapper(&self) -> Vec<&str> {
        let dir = self.0.path().to_str().expect("the path is UTF-8");
        let unshare = ["unshare", "--mount", "--propagation", "private"];
        [&unshare[..], &["sh", "-c", MOUNT_SCRIPT, "sh", dir]].concat()
    }
}
