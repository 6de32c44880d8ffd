//! Resource usage of this process. A value that cannot be read is `None`.

use std::fs;
use std::path::Path;

use procfs::ProcessCGroup;
use procfs::process::{MountInfo, Process};
use rustix::process::{Resource, getrlimit, getuid};

use crate::instruments::Counter;

/// The number of log lines that this process could not write.
pub static DROPPED_LOG_LINES: Counter = Counter::new();

/// A snapshot of the process's resource usage. Memory is in bytes.
#[derive(Clone, Debug)]
pub struct ProcessUsage {
    /// The user and system CPU time of all threads.
    pub cpu_seconds: Option<f64>,
    /// The start time, in seconds since the Unix epoch.
    pub start_seconds: Option<f64>,
    pub open_files: Option<f64>,
    pub max_open_files: Option<f64>,
    pub virtual_memory: Option<f64>,
    pub resident_memory: Option<f64>,
    pub memory_limit: f64,
    pub threads: Option<f64>,
    /// The number of threads that are runnable or waiting for I/O.
    pub running: f64,
    /// The total size of the pages mapped by minor page faults.
    pub paged_in: Option<f64>,
}

impl ProcessUsage {
    pub fn current() -> Self {
        let stat = Process::myself().and_then(|process| process.stat()).ok();
        let stat = stat.as_ref();
        let seconds = |ticks: u64| ticks as f64 / procfs::ticks_per_second() as f64;
        let boot = procfs::boot_time_secs().ok();
        Self {
            cpu_seconds: stat.map(|stat| seconds(stat.utime + stat.stime)),
            start_seconds: stat.and_then(|stat| Some(boot? as f64 + seconds(stat.starttime))),
            open_files: open_file_count().map(|files| files as f64),
            max_open_files: max_open_files().map(|files| files as f64),
            virtual_memory: stat.map(|stat| stat.vsize as f64),
            resident_memory: memory_used().map(|bytes| bytes as f64),
            memory_limit: memory_limit() as f64,
            threads: stat.map(|stat| stat.num_threads as f64),
            running: count_running_threads().unwrap_or(0) as f64,
            paged_in: stat.map(|stat| stat.minflt as f64 * procfs::page_size() as f64),
        }
    }
}

/// Returns the number of open file descriptors.
pub fn open_file_count() -> Option<u64> {
    let files = fs::read_dir("/proc/self/fd").ok()?.count() as u64;
    // The listing itself used one.
    files.checked_sub(1)
}

/// Returns the soft limit on open file descriptors.
pub fn max_open_files() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Returns the resident set size in bytes.
pub fn memory_used() -> Option<u64> {
    let status = Process::myself().ok()?.status().ok()?;
    status.vmrss?.checked_mul(1024)
}

fn count_running_threads() -> Option<usize> {
    let threads = Process::myself().ok()?.tasks().ok()?;
    let stats = threads.filter_map(|thread| thread.ok()?.stat().ok());
    Some(stats.filter(|stat| matches!(stat.state, 'R' | 'D')).count())
}

/// Returns the host's memory in bytes, or the process's cgroup limit if that is lower.
pub fn memory_limit() -> u64 {
    let host = rustix::system::sysinfo();
    let host = (host.totalram as u64).saturating_mul(host.mem_unit.into());
    let cgroup = Process::myself().ok().and_then(|process| {
        cgroup_memory_limit(&process.cgroups().ok()?.0, &process.mountinfo().ok()?.0)
    });
    cgroup.map_or(host, |limit| limit.min(host))
}

/// Returns the lowest memory limit among the given cgroups and their visible ancestors. Supports
/// both cgroup v1 and cgroup v2.
fn cgroup_memory_limit(cgroups: &[ProcessCGroup], mounts: &[MountInfo]) -> Option<u64> {
    let limit = |cgroup: &ProcessCGroup, mount: &MountInfo| {
        let has_memory = || cgroup.controllers.iter().any(|name| name == "memory");
        let file = match mount.fs_type.as_str() {
            "cgroup2" if cgroup.hierarchy == 0 => "memory.max",
            "cgroup" if has_memory() => "memory.limit_in_bytes",
            _ => return None,
        };
        // A container may have only its own cgroup mounted, under a path that it cannot see.
        let own = Path::new(&cgroup.pathname).strip_prefix(&mount.root);
        let ancestors = own.unwrap_or(Path::new("")).ancestors();
        let files = ancestors.map(|directory| mount.mount_point.join(directory).join(file));
        // An unlimited cgroup v2 has the value "max".
        files
            .filter_map(|file| fs::read_to_string(file).ok()?.trim().parse::<u64>().ok())
            .min()
    };
    let limits = |cgroup| mounts.iter().filter_map(move |mount| limit(cgroup, mount));
    cgroups.iter().flat_map(limits).min()
}

/// Returns the name of the user who runs this process, according to `/etc/passwd`.
pub fn user_name() -> Option<String> {
    find_user_name_in_passwd(&fs::read_to_string("/etc/passwd").ok()?, getuid().as_raw())
}

fn find_user_name_in_passwd(passwd: &str, uid: u32) -> Option<String> {
    passwd.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        let matches = fields.nth(1)?.parse() == Ok(uid);
        matches.then(|| name.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use procfs::{FromRead as _, ProcessCGroups};

    use super::*;

    /// Computes the memory limit for a process whose `/proc/self/cgroup` contains the line
    /// `cgroup`. Uses a fake cgroup mount whose root is `root` and that contains `files`.
    fn compute_limit_with_fake_cgroup(
        cgroup: &str,
        kind: &str,
        root: &str,
        files: &[(&str, &str)],
    ) -> Option<u64> {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = directory.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let point = directory.path().display();
        let mount = format!("30 25 0:26 {root} {point} rw - {kind} cgroup rw");
        let cgroups = ProcessCGroups::from_read(cgroup.as_bytes()).unwrap();
        cgroup_memory_limit(&cgroups.0, &[MountInfo::from_line(&mount).unwrap()])
    }

    #[test]
    fn cgroup_v2_limit_is_the_lowest_of_the_unit_and_its_ancestors() {
        let unit = "0::/system.slice/zk.service";
        let files = |slice, service| {
            [
                ("system.slice/memory.max", slice),
                ("system.slice/zk.service/memory.max", service),
                ("system.slice/other.service/memory.max", "1\n"),
            ]
        };
        assert_eq!(
            compute_limit_with_fake_cgroup(unit, "cgroup2", "/", &files("max\n", "7\n")),
            Some(7)
        );
        assert_eq!(
            compute_limit_with_fake_cgroup(unit, "cgroup2", "/", &files("5\n", "7\n")),
            Some(5)
        );
        assert_eq!(
            compute_limit_with_fake_cgroup(unit, "cgroup2", "/", &files("max\n", "max\n")),
            None
        );
        let container = [("memory.max", "9\n")];
        assert_eq!(
            compute_limit_with_fake_cgroup("0::/", "cgroup2", "/", &container),
            Some(9)
        );
    }

    #[test]
    fn cgroup_v1_limit_comes_from_the_memory_controller() {
        let files = [
            ("memory.limit_in_bytes", "9\n"),
            ("a/memory.limit_in_bytes", "4\n"),
        ];
        assert_eq!(
            compute_limit_with_fake_cgroup("5:memory:/a", "cgroup", "/", &files),
            Some(4)
        );
        assert_eq!(
            compute_limit_with_fake_cgroup("5:memory:/a", "cgroup", "/a", &files),
            Some(9)
        );
        assert_eq!(
            compute_limit_with_fake_cgroup("4:cpu:/a", "cgroup", "/", &files),
            None
        );
    }

    #[test]
    fn user_name_is_found_by_uid() {
        let passwd = "root:x:0:0:root:/root:/bin/sh\nodd line\nzk:x:1000:100::/home/zk:/bin/sh\n";
        assert_eq!(
            find_user_name_in_passwd(passwd, 1000),
            Some("zk".to_owned())
        );
        assert_eq!(find_user_name_in_passwd(passwd, 100), None);
    }

    #[test]
    fn usage_of_this_process_is_plausible() {
        let usage = ProcessUsage::current();
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
        let age = now - usage.start_seconds.unwrap();
        assert!((-2.0..3600.0).contains(&age), "{age} s");
        assert!(usage.cpu_seconds.unwrap() < 3600.0 && 1.0 <= usage.threads.unwrap());
        assert!(usage.resident_memory < usage.virtual_memory);
        assert!(1.0 <= usage.running);
        let paged_in = usage.paged_in.unwrap();
        assert!((1e5..1e12).contains(&paged_in), "{paged_in}");
        assert!(open_file_count().unwrap() <= max_open_files().unwrap_or(u64::MAX));
        assert!((1 << 20) < memory_used().unwrap() && memory_used() < Some(memory_limit()));
    }
}
