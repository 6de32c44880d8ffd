//! Resource usage of this process. A value that cannot be read is `None`.

use rustix::process::{Resource, getrlimit};

use crate::instruments::Counter;

pub use ox_platform::CpuThrottling;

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
        let stats = ox_platform::current().process_stats();
        Self {
            cpu_seconds: stats.cpu_seconds,
            start_seconds: stats.start_seconds,
            open_files: open_file_count().map(|files| files as f64),
            max_open_files: max_open_files().map(|files| files as f64),
            virtual_memory: stats.virtual_memory,
            resident_memory: memory_used().map(|bytes| bytes as f64),
            memory_limit: memory_limit() as f64,
            threads: stats.threads,
            running: stats.running_threads.unwrap_or(0.0),
            paged_in: stats.paged_in,
        }
    }
}

/// Returns the number of open file descriptors.
pub fn open_file_count() -> Option<u64> {
    ox_platform::current().open_file_count()
}

/// Returns the soft limit on open file descriptors.
pub fn max_open_files() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Returns the resident set size in bytes.
pub fn memory_used() -> Option<u64> {
    ox_platform::current().resident_memory()
}

/// Returns the host's memory in bytes, or the process's cgroup limit if that is lower.
pub fn memory_limit() -> u64 {
    ox_platform::current().memory_limit()
}

/// Returns the CPU quota of the process's cgroup or of an ancestor, or `None` if there is none. Of several
/// quotas, it returns the one with the most throttled time.
pub fn cpu_throttling() -> Option<CpuThrottling> {
    ox_platform::current().cpu_throttling()
}

/// Returns the name of the user who runs this process.
pub fn user_name() -> Option<String> {
    ox_platform::current().user_name()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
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
