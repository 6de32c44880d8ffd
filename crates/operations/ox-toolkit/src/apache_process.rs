//! Finds a running Apache ZooKeeper server by its data directory, which it does not lock.
//!
//! Invariant: a process that only reads the directory, or that serves a copy of it, is not reported.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use ox_platform::JavaProcess;
use ox_proto::properties;

use crate::logs::VERSION_DIR_NAME;

const MAIN_CLASSES: [&str; 2] = [
    "org.apache.zookeeper.server.quorum.QuorumPeerMain",
    "org.apache.zookeeper.server.ZooKeeperServerMain",
];
const MAX_CONFIG_BYTES: u64 = 1 << 20;

/// Returns the PID of an Apache server that has `dir` as its `dataDir` or `dataLogDir`. Only
/// processes that the current user may inspect are found.
pub fn find_apache_server(dir: &Path) -> Option<u32> {
    let dir = dir.join(VERSION_DIR_NAME);
    let wanted = file_id(&dir)?;
    let platform = ox_platform::current();
    let Some(processes) = platform.java_processes() else {
        let (pid, _) = platform.find_open_file(&dir, &is_log).ok()??;
        let line = platform.command_line(pid).ok()??;
        return MAIN_CLASSES
            .iter()
            .any(|it| line.contains(it))
            .then_some(pid);
    };
    let found = processes.iter().find(|it| used_dirs(it).contains(&wanted));
    found.map(|process| process.pid)
}

/// Returns the Apache server that runs with the configuration file `config`, or on its directories.
/// Only processes that the current user may inspect are found.
pub fn find_apache_process(config: &Path) -> Option<JavaProcess> {
    let config_id = file_id(config)?;
    let dirs = read_dirs(config).unwrap_or_default().into_iter();
    let dirs = dirs.filter(|dir| dir.is_absolute());
    let dirs: Vec<_> = dirs
        .filter_map(|dir| file_id(&dir.join(VERSION_DIR_NAME)))
        .collect();
    let processes = ox_platform::current().java_processes()?;
    processes
        .into_iter()
        .find(|process| match server_arguments(process) {
            Some([own]) if file_id(&process.resolve(own.as_ref())) == Some(config_id) => true,
            _ => used_dirs(process).iter().any(|dir| dirs.contains(dir)),
        })
}

/// Returns the configuration file that a server was started with.
pub fn find_config_file(process: &JavaProcess) -> Option<PathBuf> {
    match server_arguments(process)? {
        [config] => Some(process.resolve(config.as_ref())),
        _ => None,
    }
}

/// Returns whether a server was started with the file `config`, which has not changed since.
pub fn is_running_with(process: &JavaProcess, config: &Path) -> bool {
    let own = find_config_file(process).and_then(|own| file_id(&own));
    let modified = config.metadata().and_then(|it| it.modified()).ok();
    own == file_id(config) && modified.is_some() && modified <= process.started
}

/// Returns whether `version_dirs` contain the logs of the Apache server whose `dataDir` is among
/// them. Returns `None` if no such server is running, or if that cannot be determined.
pub(crate) fn contains_running_server_logs(version_dirs: &[PathBuf]) -> Option<bool> {
    let given: Vec<_> = version_dirs.iter().filter_map(|dir| file_id(dir)).collect();
    let processes = ox_platform::current().java_processes()?;
    processes.iter().find_map(|process| {
        let is_given =
            |dir: &Path| file_id(&process.resolve(dir)).is_some_and(|id| given.contains(&id));
        let configured = configured_dirs(process)?.into_iter();
        let configured: Vec<_> = configured
            .map(|dir| is_given(&dir.join(VERSION_DIR_NAME)))
            .collect();
        if configured.first() != Some(&true) {
            return None;
        }
        if let Some(log) = process.writable_files.iter().find(|file| is_log(file)) {
            return Some(log.parent().is_some_and(is_given));
        }
        let is_unchanged = find_config_file(process).is_none_or(|it| is_running_with(process, &it));
        is_unchanged.then_some(!configured.contains(&false))
    })
}

/// Returns the IDs of the `version-2` directories that a JVM uses.
fn used_dirs(process: &JavaProcess) -> Vec<(u64, u64)> {
    let id = |dir: &Path| file_id(&process.resolve(dir));
    let logs = process.writable_files.iter().filter(|file| is_log(file));
    let open: Vec<_> = logs.filter_map(|log| id(log.parent()?)).collect();
    // Apache has no open log until its first write, and after a log roll.
    let configured = configured_dirs(process).unwrap_or_default().into_iter();
    let configured: Vec<_> = configured
        .filter_map(|dir| id(&dir.join(VERSION_DIR_NAME)))
        .collect();
    // A log in another directory shows that the file has been edited since the server started.
    match open.iter().all(|dir| configured.contains(dir)) {
        true => configured,
        false => open,
    }
}

/// Returns the arguments after the server's main class.
fn server_arguments(process: &JavaProcess) -> Option<&[String]> {
    let arguments = &process.arguments;
    let main = arguments
        .iter()
        .position(|it| MAIN_CLASSES.contains(&it.as_str()))?;
    Some(&arguments[main + 1..])
}

fn configured_dirs(process: &JavaProcess) -> Option<Vec<PathBuf>> {
    match server_arguments(process)? {
        [] => None,
        [config] => read_dirs(&Some(process.resolve(config.as_ref())).filter(|it| it.is_file())?),
        [_port, data_dir, ..] => Some(vec![data_dir.into()]),
    }
}

/// Returns the `dataDir` and `dataLogDir` in a configuration file.
fn read_dirs(config: &Path) -> Option<Vec<PathBuf>> {
    let mut bytes = Vec::new();
    let file = File::open(config).ok()?;
    file.take(MAX_CONFIG_BYTES).read_to_end(&mut bytes).ok()?;
    let entries = properties::parse(&bytes).entries;
    let last = |key| entries.iter().rfind(|entry| entry.key == key);
    let found = ["dataDir", "dataLogDir"].into_iter().filter_map(last);
    Some(found.map(|entry| PathBuf::from(&entry.value)).collect())
}

fn is_log(file: &Path) -> bool {
    file.file_name()
        .and_then(ox_txnlog::parse_log_name)
        .is_some()
}

/// Identifies a file across symbolic links and mount namespaces.
fn file_id(path: &Path) -> Option<(u64, u64)> {
    path.metadata().ok().map(|found| (found.dev(), found.ino()))
}
