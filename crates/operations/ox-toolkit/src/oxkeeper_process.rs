//! Inspects a running Oxkeeper server. Without `/proc`, none is found.
//!
//! Invariant: the process is identified by its lock on `dataDir`, not by its name.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ox_command::file_type::is_config_file;
use ox_command::layout::LOCK_FILE_NAME;
use ox_proto::properties;

use crate::apache_process::{file_id, find_apache_process, find_config_file};

/// The unit of the times in `/proc/PID/stat`.
const TICK_MS: u64 = 10;

/// A running Oxkeeper server.
pub struct OxkeeperProcess {
    proc_dir: PathBuf,
    working_dir: PathBuf,
    /// The command line, without the program.
    pub arguments: Vec<String>,
    environment: Vec<String>,
}

impl OxkeeperProcess {
    /// Finds the server that has locked the `dataDir` of `config`, if this user may inspect it.
    pub fn find(config: &Path) -> Option<Self> {
        let entries = properties::parse(&ox_config::read_text_file(config).ok()?).entries;
        let data_dir = &entries.iter().rfind(|entry| entry.key == "dataDir")?.value;
        let data_dir = Path::new(data_dir.trim());
        // Each member on a host may have the same relative path.
        Self::list(data_dir)
            .find(|server| data_dir.is_absolute() || server.was_started_with(config))
    }

    /// Finds a server that was started with `config`, whose `dataDir` may have changed since.
    pub fn find_started_with(config: &Path) -> Option<Self> {
        Self::list(Path::new("/")).find(|server| server.was_started_with(config))
    }

    /// Finds the server that has locked `data_dir`, which is relative to this process.
    fn find_on(data_dir: &Path) -> Option<Self> {
        Self::list(&data_dir.canonicalize().ok()?).next()
    }

    fn list(data_dir: &Path) -> impl Iterator<Item = Self> {
        let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
        processes.filter_map(|entry| Self::inspect(entry.path(), data_dir))
    }

    fn inspect(proc_dir: PathBuf, data_dir: &Path) -> Option<Self> {
        let access = ox_platform::current().reveal_process(parse_pid(&proc_dir)?);
        let mut working_dir = proc_dir.join("cwd");
        let data_dir = working_dir.join(data_dir).canonicalize().ok()?;
        let descriptors = fs::read_dir(proc_dir.join("fd")).ok()?.flatten();
        let mut files = descriptors.filter_map(|entry| entry.path().read_link().ok());
        files.find(|file| is_lock_file(file) && file.starts_with(&data_dir))?;
        // A container can have another directory at the same path.
        let own = proc_dir.join("root").join(data_dir.strip_prefix("/").ok()?);
        if file_id(&own).is_some_and(|own| Some(own) != file_id(&data_dir)) {
            return None;
        }
        if access.is_some() {
            // The link cannot be followed once the access has ended.
            working_dir = working_dir.read_link().ok()?;
        }
        let read_words = |name| {
            let bytes = fs::read(proc_dir.join(name)).ok()?;
            let text = String::from_utf8_lossy(&bytes);
            Some(Vec::from_iter(
                text.split_terminator('\0').map(str::to_owned),
            ))
        };
        Some(Self {
            arguments: read_words("cmdline")?.get(1..)?.to_vec(),
            environment: read_words("environ")?,
            proc_dir,
            working_dir,
        })
    }

    pub fn pid(&self) -> Option<u32> {
        parse_pid(&self.proc_dir)
    }

    pub fn working_dir(&self) -> PathBuf {
        self.working_dir.clone()
    }

    pub fn was_started_with(&self, config: &Path) -> bool {
        let resolve = |word| self.working_dir().join(word).canonicalize().ok();
        let mut files = self.arguments.iter().filter_map(resolve);
        config
            .canonicalize()
            .is_ok_and(|config| files.any(|file| file == config))
    }

    /// Returns the configuration file on the server's command line.
    fn config_file(&self) -> Option<PathBuf> {
        let files = self
            .arguments
            .iter()
            .map(|word| self.working_dir().join(word));
        files.rev().find(|file| is_config_file(file))
    }

    pub fn start_time(&self) -> Option<SystemTime> {
        let stat = fs::read_to_string(self.proc_dir.join("stat")).ok()?;
        let ticks: u64 = stat.rsplit_once(") ")?.1.split(' ').nth(19)?.parse().ok()?;
        let system = fs::read_to_string("/proc/stat").ok()?;
        let boot = system
            .lines()
            .find_map(|line| line.strip_prefix("btime "))?;
        // The kernel rounds the boot time down.
        let boot = Duration::from_secs(boot.parse::<u64>().ok()? + 1);
        Some(UNIX_EPOCH + boot + Duration::from_millis(ticks * TICK_MS))
    }

    pub fn variable(&self, name: &str) -> String {
        let mut entries = self.environment.iter();
        let value = entries.find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='));
        value.unwrap_or_default().to_owned()
    }
}

fn parse_pid(proc_dir: &Path) -> Option<u32> {
    proc_dir.file_name()?.to_str()?.parse().ok()
}

/// Returns whether the server that runs on `data_dir` is known to have been started with another file
/// than `config`. That requires permission to inspect its process.
pub fn is_draft_config(config: &Path, data_dir: &Path) -> bool {
    let own = match find_apache_process(config) {
        Some(process) => find_config_file(&process),
        None => OxkeeperProcess::find_on(data_dir).and_then(|server| server.config_file()),
    };
    let own = own.and_then(|own| file_id(&own));
    own.is_some() && own != file_id(config)
}

/// Returns whether the target of a descriptor is a lock file, which a cleaner may have deleted.
fn is_lock_file(target: &Path) -> bool {
    let name = target.file_name().unwrap_or_default().to_string_lossy();
    name.trim_end_matches(" (deleted)") == LOCK_FILE_NAME
}
