//! Runs servers under a memory limit that the kernel enforces.

use std::fs;
use std::path::{Path, PathBuf};

use crate::server::{ServerSetup, budget_binary};
use crate::suite::SkipReason;

/// Moves the shell into the cgroup `$1`, and runs the remaining arguments.
const ENTER_SCRIPT: &str = r#"echo $$ >"$1/cgroup.procs" && shift && exec "$@""#;

const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;

/// A child of this process's memory cgroup. It must outlive its servers, and is then removed.
pub struct MemoryCgroup(PathBuf);

impl MemoryCgroup {
    pub fn new(limit_mib: u64) -> Result<Self, SkipReason> {
        let skip = |why: &str| SkipReason(format!("cannot create a memory cgroup: {why}"));
        let volume = rustix::fs::statfs(std::env::temp_dir());
        if volume.is_ok_and(|volume| volume.f_type == TMPFS_MAGIC) {
            return Err(skip("the data would be on tmpfs, and count as memory"));
        }
        let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let find = |marker| {
            own.lines()
                .find_map(|line| Some(line.split_once(marker)?.1))
        };
        let (mount, parent, limit_file) = match (find(":memory:/"), find("0::/")) {
            (Some(parent), _) => ("/sys/fs/cgroup/memory", parent, "memory.limit_in_bytes"),
            (None, Some(parent)) => ("/sys/fs/cgroup", parent, "memory.max"),
            (None, None) => return Err(skip("there is no memory controller")),
        };
        // A process ID is not unique among tests in PID namespaces.
        let name = format!("oxkeeper-test-{:x}", rand::random::<u64>());
        let dir = Path::new(mount).join(parent).join(name);
        fs::create_dir(&dir).map_err(|error| skip(&error.to_string()))?;
        let cgroup = Self(dir);
        fs::write(cgroup.0.join(limit_file), (limit_mib << 20).to_string())
            .map_err(|error| skip(&format!("{limit_file}: {error}")))?;
        Ok(cgroup)
    }

    /// Returns a setup that runs the optimized build in this cgroup.
    pub fn confine(&self, setup: ServerSetup) -> Result<ServerSetup, SkipReason> {
        let dir = self.0.to_string_lossy();
        let setup = setup.with_outer_wrapper(&["sh", "-c", ENTER_SCRIPT, "sh", &dir]);
        Ok(setup.with_binary(&budget_binary()?))
    }

    /// Returns whether the usage, including the page cache, has ever reached the limit.
    pub fn has_been_full(&self) -> bool {
        let events = self.read("memory.events");
        let count = events.lines().find_map(|line| line.strip_prefix("max "));
        count.unwrap_or(self.read("memory.failcnt").trim()) != "0"
    }

    /// Returns whether the OOM killer has ever killed a process in this cgroup.
    pub fn has_oom_kill(&self) -> bool {
        let events = self.read("memory.events") + self.read("memory.oom_control").as_str();
        let count = events
            .lines()
            .find_map(|line| line.strip_prefix("oom_kill "));
        count.expect("the kernel counts OOM kills") != "0"
    }

    /// Returns an empty string for a file of the other cgroup version.
    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.join(name)).unwrap_or_default()
    }
}

impl Drop for MemoryCgroup {
    fn drop(&mut self) {
        // A leftover directory is harmless, and a panic here would hide the test's own failure.
        let _ = fs::remove_dir(&self.0);
    }
}
