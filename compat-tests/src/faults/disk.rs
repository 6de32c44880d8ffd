//! Simulated disks: a small tmpfs that can fill up, and ext4 on a loop device that can lose power.
//!
//! Power loss is simulated with EXT4_IOC_SHUTDOWN, without flushing the journal. Synced data
//! survives; other data survives only if the kernel happened to write it back.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::{require_root_and_commands, run};
use crate::suite::{SkipReason, print_line};

/// How long to retry unmounting a busy file system.
const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(20);

/// A script that opens each given directory, then shuts down their file systems in quick succession
/// (EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH). It is written in Perl because calling an
/// ioctl from Rust requires unsafe code, and Perl is available wherever `mount` is.
const SHUTDOWN_SCRIPT: &str = r#"
    my @disks = map { open(my $disk, "<", $_) or die "$_: $!"; $disk } @ARGV;
    for my $disk (@disks) {
        my $flag = pack("L", 2);
        ioctl($disk, 0x8004587d, $flag) or die "ioctl: $!";
    }
"#;

/// A mounted tmpfs with a size or inode limit.
#[derive(Debug)]
pub struct Tmpfs {
    at: PathBuf,
}

impl Tmpfs {
    /// Mounts a tmpfs. `limits` are options of `mount`, such as `size=6m` or `nr_inodes=20`.
    pub fn mount(mount_point: &Path, limits: &str) -> Result<Self, SkipReason> {
        require_root_and_commands(&["mount", "umount"])?;
        fs::create_dir_all(mount_point).expect("create the directory");
        let path = path_to_str(mount_point);
        match run(&["mount", "-t", "tmpfs", "-o", limits, "tmpfs", path]) {
            Ok(_) => Ok(Self {
                at: mount_point.to_path_buf(),
            }),
            Err(error) => Err(SkipReason(format!(
                "a tmpfs cannot be mounted here: {error}"
            ))),
        }
    }

    /// Remounts the tmpfs with new size or inode limits.
    #[track_caller]
    pub fn set_limits(&self, limits: &str) {
        self.try_set_limits(limits).expect("remount the tmpfs");
    }

    fn try_set_limits(&self, limits: &str) -> Result<(), String> {
        let options = format!("remount,{limits}");
        run(&["mount", "-o", &options, path_to_str(&self.at)]).map(|_| ())
    }

    /// Limits the free space to this many bytes.
    #[track_caller]
    pub fn limit_free_space(&self, bytes: u64) {
        let deadline = Instant::now() + UNMOUNT_TIMEOUT;
        loop {
            let space = rustix::fs::statvfs(&self.at).expect("stat the file system");
            let used = (space.f_blocks - space.f_bfree) * space.f_frsize;
            match self.try_set_limits(&format!("size={}", used + bytes)) {
                Ok(()) => return,
                // Usage has grown beyond the new limit in the meantime.
                Err(error) => assert!(Instant::now() < deadline, "{error}"),
            }
        }
    }

    pub fn path(&self) -> &Path {
        &self.at
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        unmount(&self.at);
    }
}

/// An ext4 file system in an image file.
#[derive(Debug)]
pub struct Ext4Image {
    image: PathBuf,
    at: PathBuf,
    mounted: bool,
}

impl Ext4Image {
    /// Creates a file system in the sparse file `image`, and mounts it.
    pub fn create(image: &Path, mount_point: &Path, mebibytes: u64) -> Result<Self, SkipReason> {
        require_root_and_commands(&["mount", "umount", "losetup", "mkfs.ext4", "perl"])?;
        fs::create_dir_all(mount_point).expect("create the directory");
        let file = File::create(image).expect("create the file");
        file.set_len(mebibytes << 20).expect("a sparse file");
        // The blocks are as large as the memory pages that hold the image.
        run(&["mkfs.ext4", "-q", "-F", "-b", "4096", path_to_str(image)])
            .expect("a file system in a file");
        let mut disk = Self {
            image: image.to_path_buf(),
            at: mount_point.to_path_buf(),
            mounted: false,
        };
        match disk.try_mount() {
            Ok(()) => Ok(disk),
            Err(error) => Err(SkipReason(format!(
                "no loop device can be mounted here: {error}"
            ))),
        }
    }

    pub fn path(&self) -> &Path {
        &self.at
    }

    /// Remounts the file system, which replays its journal.
    #[track_caller]
    pub fn mount(&mut self) {
        self.try_mount().expect("remount the file system");
    }

    /// Unmounts the file system as soon as it is no longer busy.
    #[track_caller]
    pub fn unmount(&mut self) {
        let deadline = Instant::now() + UNMOUNT_TIMEOUT;
        while let Err(error) = run(&["umount", path_to_str(&self.at)]) {
            assert!(Instant::now() < deadline, "{error}");
            std::thread::sleep(Duration::from_millis(5));
        }
        self.mounted = false;
    }

    /// Limits each write to the loop device to one page. This is needed because a loop device
    /// reports success for a larger write that only partly fits, which would hide the error.
    #[track_caller]
    pub fn limit_writes_to_one_page(&self) -> WriteSizeLimit {
        let device = run(&[
            "losetup",
            "-n",
            "-O",
            "NAME",
            "-j",
            path_to_str(&self.image),
        ]);
        let device = device.expect("find the loop device");
        let device = device.trim().trim_start_matches("/dev/");
        let limit = format!("/sys/block/{device}/queue/max_sectors_kb");
        let previous = fs::read_to_string(&limit).expect("read the limit");
        fs::write(&limit, "4").unwrap_or_else(|error| panic!("{limit}: {error}"));
        WriteSizeLimit {
            path: limit,
            previous,
        }
    }

    /// Syncs the whole file system.
    #[track_caller]
    pub fn sync(&self) {
        let dir = File::open(&self.at).expect("open the file");
        rustix::fs::syncfs(&dir).expect("sync the file system");
    }

    fn try_mount(&mut self) -> Result<(), String> {
        run(&[
            "mount",
            "-o",
            "loop",
            path_to_str(&self.image),
            path_to_str(&self.at),
        ])?;
        self.mounted = true;
        Ok(())
    }
}

impl Drop for Ext4Image {
    fn drop(&mut self) {
        if self.mounted {
            unmount(&self.at);
        }
    }
}

/// Restores a loop device's request size when dropped. The setting would outlast the image, and slow down
/// the device's next user.
#[derive(Debug)]
#[must_use]
pub struct WriteSizeLimit {
    path: String,
    previous: String,
}

impl Drop for WriteSizeLimit {
    fn drop(&mut self) {
        if let Err(error) = fs::write(&self.path, &self.previous) {
            print_line(format!("   cleanup failed: {}: {error}", self.path));
        }
    }
}

/// Simulates simultaneous power loss on several disks. All further I/O on them fails.
#[track_caller]
pub fn simulate_power_failure(disks: &[&Ext4Image]) {
    let mut args = vec!["perl", "-e", SHUTDOWN_SCRIPT];
    args.extend(disks.iter().map(|disk| path_to_str(&disk.at)));
    run(&args).expect("ext4 can be shut down");
}

/// Unmounts lazily at the end of a test, because a server may still have files open.
fn unmount(mount_point: &Path) {
    if let Err(error) = run(&["umount", "-l", path_to_str(mount_point)]) {
        print_line(format!("   cleanup failed: {error}"));
    }
}

fn path_to_str(path: &Path) -> &str {
    path.to_str().expect("the path is valid UTF-8")
}
