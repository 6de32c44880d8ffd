//! Reads the host's memory, CPU quota, users, mounts and addresses from `/proc`, cgroups and `/etc/passwd`.

use std::cmp::Reverse;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use procfs::process::{MountInfo, Process};
use procfs::{Current, Meminfo, ProcessCGroup};
use rustix::process::getuid;

use crate::interface::{CpuThrottling, SwapUsage};

/// Returns the host's memory in bytes, or the process's cgroup limit if that is lower.
pub(super) fn memory_limit() -> u64 {
    let host = rustix::system::sysinfo();
    let host = (host.totalram as u64).saturating_mul(host.mem_unit.into());
    let cgroups = Process::myself().and_then(|process| process.cgroups());
    let cgroup =
        (cgroups.ok()).and_then(|cgroups| cgroup_memory_limit(&cgroups.0, cgroup_mounts()?));
    cgroup.map_or(host, |limit| limit.min(host))
}

pub(super) fn available_memory() -> Option<u64> {
    let host = Meminfo::current().ok()?.mem_available?;
    let cgroups = Process::myself().and_then(|process| process.cgroups());
    let cgroup = (cgroups.ok()).and_then(|cgroups| cgroup_headroom(&cgroups.0, cgroup_mounts()?));
    Some(cgroup.map_or(host, |headroom| headroom.min(host)))
}

pub(super) fn cpu_throttling() -> Option<CpuThrottling> {
    let cgroups = Process::myself().ok()?.cgroups().ok()?;
    cgroup_cpu_throttling(&cgroups.0, cgroup_mounts()?)
}

/// The root group cannot be frozen. In a cgroup namespace, another group appears as the root, but
/// it has a state file.
pub(super) fn is_in_v1_freezer_group() -> bool {
    let is_freezable = |group: &ProcessCGroup| {
        group.pathname != "/" && group.controllers.iter().any(|name| name == "freezer")
    };
    let cgroups = Process::myself().and_then(|process| process.cgroups());
    cgroups.is_ok_and(|cgroups| cgroups.0.iter().any(is_freezable))
        || Path::new("/sys/fs/cgroup/freezer/freezer.state").exists()
}

/// Returns the lowest memory limit among the given cgroups and their ancestors.
fn cgroup_memory_limit(cgroups: &[ProcessCGroup], mounts: &[MountInfo]) -> Option<u64> {
    let dirs = memory_cgroup_dirs(cgroups, mounts).into_iter();
    dirs.filter_map(|(dir, files)| read_limit(&dir, files))
        .min()
}

/// Returns the least memory that the given cgroups and their ancestors have left. The page cache
/// counts as free, because the kernel reclaims it.
fn cgroup_headroom(cgroups: &[ProcessCGroup], mounts: &[MountInfo]) -> Option<u64> {
    let headroom = |(dir, files): (PathBuf, &MemoryFiles)| {
        let limit = read_limit(&dir, files)?;
        let stat = fs::read_to_string(dir.join("memory.stat")).unwrap_or_default();
        let pairs = stat.lines().filter_map(|line| line.split_once(' '));
        let used = pairs.filter(|(key, _)| files.usage_keys.contains(key));
        let used: u64 = used
            .filter_map(|(_, bytes)| bytes.parse::<u64>().ok())
            .sum();
        Some(limit.saturating_sub(used))
    };
    let dirs = memory_cgroup_dirs(cgroups, mounts).into_iter();
    dirs.filter_map(headroom).min()
}

/// The names that differ between cgroup v1 and v2.
struct MemoryFiles {
    limits: [&'static str; 2],
    /// The keys in `memory.stat` of the memory that cannot be reclaimed.
    usage_keys: [&'static str; 2],
}

const CGROUP_V1: MemoryFiles = MemoryFiles {
    limits: ["memory.limit_in_bytes", "memory.stat"],
    usage_keys: ["total_rss", "total_shmem"],
};

const CGROUP_V2: MemoryFiles = MemoryFiles {
    // Above `memory.high`, the kernel throttles the process.
    limits: ["memory.max", "memory.high"],
    usage_keys: ["anon", "shmem"],
};

fn memory_cgroup_dirs(
    cgroups: &[ProcessCGroup],
    mounts: &[MountInfo],
) -> Vec<(PathBuf, &'static MemoryFiles)> {
    let dirs = cgroup_dirs("memory", cgroups, mounts).into_iter();
    dirs.map(|(dir, version)| match version {
        CgroupVersion::V1 => (dir, &CGROUP_V1),
        CgroupVersion::V2 => (dir, &CGROUP_V2),
    })
    .collect()
}

#[derive(Clone, Copy)]
enum CgroupVersion {
    V1,
    V2,
}

/// Returns the directories in which `controller` can limit the given cgroups: their own, and then
/// those of their visible ancestors.
fn cgroup_dirs(
    controller: &str,
    cgroups: &[ProcessCGroup],
    mounts: &[MountInfo],
) -> Vec<(PathBuf, CgroupVersion)> {
    let mut dirs = Vec::new();
    for cgroup in cgroups {
        let has_controller = cgroup.controllers.iter().any(|name| name == controller);
        for mount in mounts {
            let version = match mount.fs_type.as_str() {
                "cgroup2" if cgroup.hierarchy == 0 => CgroupVersion::V2,
                "cgroup" if has_controller && mount.super_options.contains_key(controller) => {
                    CgroupVersion::V1
                }
                _ => continue,
            };
            // A container may have only its own cgroup mounted, under a path that it cannot see.
            let own = Path::new(&cgroup.pathname).strip_prefix(&mount.root);
            let ancestors = own.unwrap_or(Path::new("")).ancestors();
            dirs.extend(ancestors.map(|dir| (mount.mount_point.join(dir), version)));
        }
    }
    dirs
}

/// Returns the quota with the most throttled time among the given cgroups and their ancestors. That
/// need not be the lowest quota, because an ancestor's is shared with other processes.
fn cgroup_cpu_throttling(cgroups: &[ProcessCGroup], mounts: &[MountInfo]) -> Option<CpuThrottling> {
    let dirs = cgroup_dirs("cpu", cgroups, mounts).into_iter();
    dirs.filter_map(|(dir, version)| read_cpu_throttling(&dir, version))
        .min_by_key(|found| Reverse(found.throttled))
}

/// Returns `None` for a cgroup without a quota, which is "-1" in v1 and "max" in v2.
fn read_cpu_throttling(dir: &Path, version: CgroupVersion) -> Option<CpuThrottling> {
    let read = |file: &str| fs::read_to_string(dir.join(file)).ok();
    let micros = |text: &str| text.trim().parse().ok().map(Duration::from_micros);
    let statistic = |prefix: &str| {
        let text = read("cpu.stat")?;
        let value = text.lines().find_map(|line| line.strip_prefix(prefix))?;
        value.parse::<u64>().ok()
    };
    match version {
        CgroupVersion::V1 => Some(CpuThrottling {
            quota: micros(&read("cpu.cfs_quota_us")?)?,
            period: micros(&read("cpu.cfs_period_us")?)?,
            throttled: Duration::from_nanos(statistic("throttled_time ")?),
        }),
        CgroupVersion::V2 => {
            let limit = read("cpu.max")?;
            let (quota, period) = limit.split_once(' ')?;
            Some(CpuThrottling {
                quota: micros(quota)?,
                period: micros(period)?,
                throttled: Duration::from_micros(statistic("throttled_usec ")?),
            })
        }
    }
}

fn read_limit(dir: &Path, files: &MemoryFiles) -> Option<u64> {
    let read = |file| parse_limit(&fs::read_to_string(dir.join(file)).ok()?);
    files.limits.into_iter().filter_map(read).min()
}

/// Parses a limit file, or the inherited limit in a v1 `memory.stat`. An unlimited cgroup v2 has the
/// value "max".
fn parse_limit(text: &str) -> Option<u64> {
    let mut lines = text.lines();
    let inherited = lines.find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    inherited.unwrap_or(text).trim().parse().ok()
}

/// Returns the name of the user who runs this process, according to `/etc/passwd`.
pub(super) fn user_name() -> Option<String> {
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

pub(super) fn swap_usage() -> Option<SwapUsage> {
    let memory = Meminfo::current().ok()?;
    Some(SwapUsage {
        used: memory.swap_total.saturating_sub(memory.swap_free),
        total_memory: memory.mem_total,
    })
}

pub(super) fn mount_points() -> Vec<PathBuf> {
    read_mounts().into_iter().map(|it| it.mount_point).collect()
}

/// Returns the cgroup mounts that can limit memory or CPU time, or `None` while there are none. They
/// are cached, because the limits are read periodically, and a host can have thousands of other mounts.
fn cgroup_mounts() -> Option<&'static [MountInfo]> {
    static MOUNTS: OnceLock<Vec<MountInfo>> = OnceLock::new();
    if let Some(mounts) = MOUNTS.get() {
        return Some(mounts);
    }
    let mut mounts = read_mounts();
    mounts.retain(|mount| {
        let options = &mount.super_options;
        let can_limit = options.contains_key("memory") || options.contains_key("cpu");
        mount.fs_type == "cgroup2" || mount.fs_type == "cgroup" && can_limit
    });
    (!mounts.is_empty()).then(|| MOUNTS.get_or_init(|| mounts).as_slice())
}

fn read_mounts() -> Vec<MountInfo> {
    parse_mounts(&fs::read("/proc/self/mountinfo").unwrap_or_default())
}

/// Parses the mount table line by line, so that one mount point that is not UTF-8 does not hide the
/// others.
fn parse_mounts(table: &[u8]) -> Vec<MountInfo> {
    String::from_utf8_lossy(table)
        .lines()
        .filter_map(|line| MountInfo::from_line(line).ok())
        .collect()
}

pub(super) fn local_addresses() -> Vec<IpAddr> {
    // The procfs crate has no parser for these two files.
    let text = |path| fs::read_to_string(path).unwrap_or_default();
    let (ipv4, ipv6) = (text("/proc/net/fib_trie"), text("/proc/net/if_inet6"));
    let ipv6 = parse_ipv6_addresses(&ipv6).map(IpAddr::V6);
    let ipv4 = parse_ipv4_addresses(&ipv4).map(IpAddr::V4);
    ipv4.chain(ipv6).collect()
}

/// Parses the local addresses in `/proc/net/fib_trie`. Each is followed by a `/32 host LOCAL` line.
fn parse_ipv4_addresses(table: &str) -> impl Iterator<Item = Ipv4Addr> {
    let lines = table.lines().zip(table.lines().skip(1));
    let local = lines.filter(|(_, next)| next.contains("/32 host LOCAL"));
    local.filter_map(|(line, _)| line.trim().strip_prefix("|-- ")?.parse().ok())
}

fn parse_ipv6_addresses(table: &str) -> impl Iterator<Item = Ipv6Addr> {
    let first = table.lines().filter_map(|line| line.split(' ').next());
    first.filter_map(|digits| u128::from_str_radix(digits, 16).ok().map(Ipv6Addr::from))
}

#[cfg(test)]
mod tests {
    use procfs::{FromRead as _, ProcessCGroups};

    use super::*;

    /// Calls `read` for a process whose `/proc/self/cgroup` contains the line `cgroup`. Uses a fake
    /// cgroup mount whose root is `root` and that contains `files`.
    fn read_fake_cgroup<T>(
        cgroup: &str,
        kind: &str,
        root: &str,
        files: &[(&str, &str)],
        read: fn(&[ProcessCGroup], &[MountInfo]) -> T,
    ) -> T {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = directory.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let point = directory.path().display();
        let mount = format!("30 25 0:26 {root} {point} rw - {kind} cgroup rw,memory,cpu");
        let cgroups = ProcessCGroups::from_read(cgroup.as_bytes()).unwrap();
        read(&cgroups.0, &[MountInfo::from_line(&mount).unwrap()])
    }

    fn compute_limit_with_fake_cgroup(
        cgroup: &str,
        kind: &str,
        root: &str,
        files: &[(&str, &str)],
    ) -> Option<u64> {
        read_fake_cgroup(cgroup, kind, root, files, cgroup_memory_limit)
    }

    fn throttling(throttled_ms: u64, quota_ms: u64) -> CpuThrottling {
        CpuThrottling {
            throttled: Duration::from_millis(throttled_ms),
            quota: Duration::from_millis(quota_ms),
            period: Duration::from_millis(100),
        }
    }

    #[test]
    fn cgroup_v2_cpu_quota_is_the_one_that_has_throttled_most() {
        let read = |pod: &str, container: &str| {
            let files = [
                ("pod/cpu.max", pod),
                ("pod/cpu.stat", "nr_throttled 7\nthrottled_usec 9000000\n"),
                ("pod/zk/cpu.max", container),
                ("pod/zk/cpu.stat", "nr_throttled 3\nthrottled_usec 2000\n"),
            ];
            read_fake_cgroup("0::/pod/zk", "cgroup2", "/", &files, cgroup_cpu_throttling)
        };
        let [none, low, high] = ["max 100000\n", "20000 100000\n", "50000 100000\n"];
        assert_eq!(read(none, low), Some(throttling(2, 20)));
        assert_eq!(read(high, none), Some(throttling(9000, 50)));
        assert_eq!(read(high, low), Some(throttling(9000, 50)));
        assert_eq!(read(none, none), None);
    }

    #[test]
    fn cgroup_v1_cpu_quota_comes_from_the_cpu_controller() {
        let read = |cgroup: &str, parent_quota: &str| {
            let files = [
                ("a/cpu.cfs_quota_us", parent_quota),
                ("a/cpu.cfs_period_us", "100000\n"),
                ("a/cpu.stat", "nr_throttled 7\nthrottled_time 29000000000\n"),
                ("a/b/cpu.cfs_quota_us", "-1\n"),
                ("a/b/cpu.cfs_period_us", "100000\n"),
                ("a/b/cpu.stat", "nr_throttled 0\nthrottled_time 0\n"),
            ];
            read_fake_cgroup(cgroup, "cgroup", "/", &files, cgroup_cpu_throttling)
        };
        for cgroup in ["4:cpu,cpuacct:/a", "4:cpu,cpuacct:/a/b"] {
            assert_eq!(read(cgroup, "5000\n"), Some(throttling(29_000, 5)));
            assert_eq!(read(cgroup, "-1\n"), None);
        }
        assert_eq!(read("3:cpuset:/a", "5000\n"), None);
    }

    #[test]
    fn cgroup_v1_controller_is_read_only_from_its_own_mount() {
        let cgroups = ProcessCGroups::from_read(b"5:memory:/\n4:cpu:/\n".as_slice()).unwrap();
        let mounts = parse_mounts(
            b"30 25 0:26 / /memory rw - cgroup cgroup rw,memory\n\
              31 25 0:27 / /cpu rw - cgroup cgroup rw,cpu,cpuacct\n",
        );
        let dirs = cgroup_dirs("cpu", &cgroups.0, &mounts);
        let dirs: Vec<_> = dirs.iter().map(|(dir, _)| dir.as_path()).collect();
        assert_eq!(dirs, [Path::new("/cpu")]);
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
    fn throttling_and_inherited_limits_count() {
        let high = [("memory.max", "max\n"), ("memory.high", "8\n")];
        let limit = compute_limit_with_fake_cgroup("0::/", "cgroup2", "/", &high);
        assert_eq!(limit, Some(8));
        let hidden_parent = [
            ("memory.limit_in_bytes", "9223372036854771712\n"),
            (
                "memory.stat",
                "cache 1\nhierarchical_memory_limit 6\nhierarchical_memsw_limit 2\n",
            ),
        ];
        let limit = compute_limit_with_fake_cgroup("5:memory:/a", "cgroup", "/a", &hidden_parent);
        assert_eq!(limit, Some(6));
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
    fn invalid_utf8_does_not_hide_other_mount_points() {
        let table = b"2 1 8:1 / /\xff rw - ext4 /dev/a rw\n\
                      3 1 8:2 /v /data rw,relatime shared:1 - ext4 /dev/b rw\n";
        assert_eq!(parse_mounts(table)[1].mount_point, Path::new("/data"));
    }

    #[test]
    fn only_local_addresses_are_parsed() {
        let table = "  +-- 0.0.0.0/0 3 0 5\n     |-- 10.1.2.3\n        /32 host LOCAL\n     |-- 8.8.0.0\n        /16 \
                     link UNICAST\n     |-- 9.9.9.9\n        /32 host LOCAL\n";
        let found = parse_ipv4_addresses(table).map(|ip| ip.to_string());
        assert_eq!(found.collect::<Vec<_>>(), ["10.1.2.3", "9.9.9.9"]);
        let table = "fe800000000000000000000000000001 02 40 20 80 eth0\n\
                     2a000000000000000000000000000007 02 40 00 80 eth0\n";
        let found = parse_ipv6_addresses(table).map(|ip| ip.to_string());
        assert_eq!(found.collect::<Vec<_>>(), ["fe80::1", "2a00::7"]);
    }
}
