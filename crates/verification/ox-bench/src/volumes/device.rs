//! A journaled file system on a loop device in memory, with limits on its writes.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::{major, minor};
use tempfile::{NamedTempFile, TempDir};

const VOLUME_BYTES: u64 = 3 << 30;

/// The write limits of a volume.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) iops: u64,
    pub(super) megabytes_per_second: u64,
}

/// What a device has completed since it was created.
#[derive(Clone, Copy, Debug)]
pub(super) struct DeviceCounters {
    pub(super) written_bytes: u64,
    pub(super) flushes: u64,
}

/// A mounted volume, and the cgroup of the processes to which its limits apply.
pub(super) struct Volume {
    mount_point: TempDir,
    cgroup: PathBuf,
}

impl Volume {
    pub(super) fn create(file_system: &str, limits: Limits, parent: &Path) -> io::Result<Self> {
        let own = fs::read_to_string("/proc/self/cgroup")?;
        let own = own.lines().find_map(|line| line.split_once(":blkio:/"));
        let (_, own) = own.ok_or_else(|| io::Error::other("no cgroup v1 blkio controller"))?;
        let mount_point = TempDir::with_prefix_in("ox-bench-", parent)?;
        let name = mount_point.path().file_name().expect("it has a name");
        let cgroup = Path::new("/sys/fs/cgroup/blkio").join(own).join(name);
        fs::create_dir(&cgroup)?;
        let volume = Self {
            mount_point,
            cgroup,
        };

        // The loop device keeps the deleted image until it is unmounted.
        let image = NamedTempFile::new_in("/dev/shm")?;
        image.as_file().set_len(VOLUME_BYTES)?;
        let mut format = Command::new(format!("mkfs.{file_system}"));
        if file_system == "ext4" {
            format.args(["-E", "lazy_itable_init=0,lazy_journal_init=0"]);
        }
        run(format.arg("-q").arg(image.path()))?;
        run(Command::new("mount")
            .arg("-oloop")
            .args([image.path(), volume.path()]))?;
        for (unit, limit) in [
            ("iops", limits.iops),
            ("bps", limits.megabytes_per_second * 1_000_000),
        ] {
            let file = volume
                .cgroup
                .join(format!("blkio.throttle.write_{unit}_device"));
            fs::write(file, format!("{} {limit}", volume.device_number()?))?;
        }
        Ok(volume)
    }

    pub(super) fn path(&self) -> &Path {
        self.mount_point.path()
    }

    /// Applies the limits to a process.
    pub(super) fn throttle(&self, pid: u32) -> io::Result<()> {
        fs::write(self.cgroup.join("cgroup.procs"), pid.to_string())
    }

    pub(super) fn counters(&self) -> io::Result<DeviceCounters> {
        let text = fs::read_to_string(format!("/sys/dev/block/{}/stat", self.device_number()?))?;
        let field = |index| -> io::Result<u64> {
            let word = text.split_whitespace().nth(index).unwrap_or_default();
            word.parse().map_err(io::Error::other)
        };
        Ok(DeviceCounters {
            written_bytes: field(6)? * 512,
            flushes: field(15)?,
        })
    }

    fn device_number(&self) -> io::Result<String> {
        let device = self.path().metadata()?.dev();
        Ok(format!("{}:{}", major(device), minor(device)))
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // The volume is not mounted if its creation has failed.
        let _ = run(Command::new("umount").arg("--lazy").arg(self.path()));
        let _ = fs::remove_dir(&self.cgroup);
    }
}

fn run(command: &mut Command) -> io::Result<()> {
    let reason = match command.output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    Err(io::Error::other(format!(
        "{}: {reason}",
        command.get_program().display()
    )))
}
