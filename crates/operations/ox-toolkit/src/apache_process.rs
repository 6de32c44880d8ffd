//! Finds a running Apache ZooKeeper server by its data directory, which it does not lock.
//!
//! Invariant: a process that only reads the directory, or that serves a copy of it, is not reported.
//! Neither is Oxkeeper, although its command line is Apache's under the `java` stand-in.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use ox_command::layout::{LOCK_FILE_NAME, VERSION_DIR_NAME, is_locked};
use ox_platform::JavaProcess;
use ox_platform::java::{HBASE_MAIN_CLASS, is_server_class};
use ox_proto::properties;

const MAX_CONFIG_BYTES: u64 = 1 << 20;

/// Returns the PID of an Apache server that has `dir` as its `dataDir` or `dataLogDir`. Only
/// processes that the current user may inspect are found.
pub fn find_apache_server(dir: &Path) -> Option<u32> {
    let dir = dir.join(VERSION_DIR_NAME);
    let wanted = file_id(&dir)?;
    let platform = ox_platform::current();
    let Some(processes) = list_jvms() else {
        let (pid, _) = platform.find_open_file(&dir, &is_log).ok()??;
        let line = platform.command_line(pid).ok()??;
        return (line.split(' ').any(is_server_class) && !is_locked(&dir)).then_some(pid);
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
    let processes = list_jvms()?;
    processes.into_iter().find(|process| {
        find_config_file(process).and_then(|own| file_id(&own)) == Some(config_id)
            || used_dirs(process).iter().any(|dir| dirs.contains(dir))
            || is_hbase_server_on_client_port(process, config)
    })
}

/// Returns the `version-2` directory in which the Apache server that was started with `config` has a
/// log open.
pub fn find_apache_log_dir(config: &Path) -> Option<PathBuf> {
    let process = find_apache_process(config).filter(|found| was_started_with(found, config))?;
    let log = process.writable_files.iter().find(|file| is_log(file))?;
    let dir = log.parent()?;
    // A container's paths mean nothing here.
    (file_id(dir) == file_id(&process.resolve(dir))).then(|| dir.to_owned())
}

/// Returns whether a JVM is HBase's server, and listens on the `clientPort` in `config`. It has no
/// `zoo.cfg`, and no open log while it is idle.
fn is_hbase_server_on_client_port(process: &JavaProcess, config: &Path) -> bool {
    let listens = || {
        let port = read_values(config, &["clientPort"])?.pop()?;
        let ports = ox_platform::current().listening_ports(process.pid)?;
        Some(ports.contains(&port.trim().parse().ok()?))
    };
    process
        .arguments
        .iter()
        .any(|word| word == HBASE_MAIN_CLASS)
        && listens() == Some(true)
}

/// Lists the JVMs. A copy of Oxkeeper that is named `java` is recognized by its lock.
fn list_jvms() -> Option<Vec<JavaProcess>> {
    let mut processes = ox_platform::current().java_processes()?;
    let is_lock = |file: &PathBuf| file.ends_with(LOCK_FILE_NAME);
    processes.retain(|process| !process.writable_files.iter().any(is_lock));
    Some(processes)
}

/// Returns the configuration file that a server was started with.
pub fn find_config_file(process: &JavaProcess) -> Option<PathBuf> {
    match &server_arguments(process)?[..] {
        [config] => Some(process.resolve(config.as_ref())),
        _ => None,
    }
}

/// Returns whether a server was started with the file `config`.
pub fn was_started_with(process: &JavaProcess, config: &Path) -> bool {
    find_config_file(process).and_then(|own| file_id(&own)) == file_id(config)
}

/// Returns whether a server was started with the file `config`, which has not changed since.
pub fn is_running_with(process: &JavaProcess, config: &Path) -> bool {
    let modified = config.metadata().and_then(|it| it.modified()).ok();
    was_started_with(process, config) && modified.is_some() && modified <= process.started
}

/// Returns whether `version_dirs` contain the logs of the Apache server whose `dataDir` is among
/// them. Returns `None` if no such server is running, or if that cannot be determined.
pub(crate) fn contains_running_server_logs(version_dirs: &[PathBuf]) -> Option<bool> {
    let given: Vec<_> = version_dirs.iter().filter_map(|dir| file_id(dir)).collect();
    let processes = list_jvms()?;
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

/// Returns whether a JVM is known to have `log` open for writing.
pub(crate) fn is_written_by_jvm(log: &Path) -> bool {
    let (Some(id), Some(processes)) = (file_id(log), list_jvms()) else {
        return false;
    };
    processes.iter().any(|process| {
        let mut files = process.writable_files.iter();
        files.any(|file| file_id(&process.resolve(file)) == Some(id))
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
    if open.iter().all(|dir| configured.contains(dir)) {
        configured
    } else {
        open
    }
}

/// Returns the arguments after the server's main class.
fn server_arguments(process: &JavaProcess) -> Option<Vec<String>> {
    let words = &process.arguments;
    if let Some(main) = words.iter().position(|word| is_server_class(word)) {
        return Some(words[main + 1..].to_vec());
    }
    // The main class may be in an `@` file.
    words.iter().find(|word| word.starts_with('@'))?;
    let command = process.command().ok()?;
    command.is_server().then_some(command.arguments)
}

fn configured_dirs(process: &JavaProcess) -> Option<Vec<PathBuf>> {
    match &server_arguments(process)?[..] {
        [] => None,
        [config] => read_dirs(&Some(process.resolve(config.as_ref())).filter(|it| it.is_file())?),
        [_port, data_dir, ..] => Some(vec![data_dir.into()]),
    }
}

/// Returns the `dataDir` and `dataLogDir` in a configuration file.
fn read_dirs(config: &Path) -> Option<Vec<PathBuf>> {
    let values = read_values(config, &["dataDir", "dataLogDir"])?;
    Some(values.into_iter().map(PathBuf::from).collect())
}

/// Returns the values of those `keys` that a configuration file sets.
fn read_values(config: &Path, keys: &[&str]) -> Option<Vec<String>> {
    let mut bytes = Vec::new();
    let file = File::open(config).ok()?;
    file.take(MAX_CONFIG_BYTES).read_to_end(&mut bytes).ok()?;
    let entries = properties::parse(&bytes).entries;
    let last = |key: &&str| entries.iter().rfind(|entry| entry.key == *key);
    let found = keys.iter().filter_map(last);
    Some(found.map(|entry| entry.value.clone()).collect())
}

fn is_log(file: &Path) -> bool {
    file.file_name()
        .and_then(ox_txnlog::parse_log_name)
        .is_some()
}

/// Identifies a file across symbolic links and mount namespaces.
pub(crate) fn file_id(path: &Path) -> Option<(u64, u64)> {
    path.metadata().ok().map(|found| (found.dev(), found.ino()))
}
