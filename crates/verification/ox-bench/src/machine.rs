//! Prints the hardware and the command line, as context for the results.

use std::fs;
use std::path::Path;
use std::thread;

use crate::Error;
use crate::report::print_line;

/// Prints a description of the benchmark machine. Fails if `data_dir` is on a tmpfs, because fsync is a
/// no-op there.
pub(crate) fn print_machine_info(data_dir: &Path) -> Result<(), Error> {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let cpu = read_proc_field("/proc/cpuinfo", "model name");
    let memory = read_proc_field("/proc/meminfo", "MemTotal");
    let kernel = read("/proc/sys/kernel/osrelease");
    let file_system = find_file_system(&read("/proc/mounts"), data_dir);
    let words: Vec<_> = std::env::args().collect();
    print_line(format!("command      {}", words.join(" ")));
    print_line(format!("machine      {cores} cores, {cpu}, {memory}"));
    print_line(format!("kernel       Linux {}", kernel.trim()));
    print_line(format!(
        "data         {} on {file_system}",
        data_dir.display()
    ));
    match file_system.as_str() {
        "tmpfs" => Err(Error::Other(format!(
            "{} is on a tmpfs; choose another directory with --data",
            data_dir.display()
        ))),
        _ => Ok(()),
    }
}

fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// Returns the value from the first `name : value` line of a file.
pub(crate) fn read_proc_field(path: &str, name: &str) -> String {
    read(path)
        .lines()
        .filter_map(|line| line.split_once(':'))
        .find(|(key, _)| key.trim() == name)
        .map_or_else(
            || "unknown".to_owned(),
            |(_, value)| value.trim().to_owned(),
        )
}

/// Returns the type of the file system that contains `path`.
fn find_file_system(mounts: &str, path: &Path) -> String {
    mounts
        .lines()
        .filter_map(|line| {
            let mut words = line.split(' ').skip(1);
            Some((words.next()?, words.next()?))
        })
        .filter(|(point, _)| path.starts_with(point))
        .max_by_key(|(point, _)| point.len())
        .map_or_else(|| "unknown".to_owned(), |(_, spec)| spec.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_mount_point_determines_file_system() {
        let mounts = "/dev/a / ext4 rw 0 0\ntmpfs /tmp tmpfs rw 0 0\n/dev/b /tmp/b xfs rw 0 0\n";
        for (path, spec) in [("/x", "ext4"), ("/tmp/c", "tmpfs"), ("/tmp/b/c", "xfs")] {
            assert_eq!(find_file_system(mounts, Path::new(path)), spec);
        }
    }
}
