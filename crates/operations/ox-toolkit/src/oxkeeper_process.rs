//! Inspects a running Oxkeeper server. Without `/proc`, none is found.
//!
//! Invariant: the process is identified by its lock on `dataDir`, not by its name.

mod launch;

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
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
    environment: BTreeMap<String, String>,
    /// The paths of the open files, in the order of their descriptors.
    open_files: Vec<PathBuf>,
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
    pub fn find_on(data_dir: &Path) -> Option<Self> {
        let data_dir = data_dir.canonicalize().ok()?;
        Self::list(&data_dir).find(|server| {
            let mut locked = server.locked_dirs();
            locked.any(|dir| dir.parent() == Some(&data_dir))
        })
    }

    /// Returns whether a process that this user may not inspect has `serve` and the absolute path of
    /// `config` on its command line.
    pub fn is_hidden(config: &Path) -> bool {
        let is_config = |word: &String| {
            word.starts_with('/')
                && file_id(word.as_ref()).is_some_and(|id| Some(id) == file_id(config))
        };
        let mut processes = fs::read_dir("/proc").into_iter().flatten().flatten();
        processes.any(|entry| {
            let words = read_words(&entry.path().join("cmdline")).unwrap_or_default();
            words.get(1).is_some_and(|word| word == "serve")
                && words.iter().all(|word| word != "--check-config")
                && words.iter().any(is_config)
                && fs::read_dir(entry.path().join("fd"))
                    .is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
        })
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
        let open_files =
            Vec::from_iter(descriptors.filter_map(|entry| entry.path().read_link().ok()));
        let mut files = open_files.iter();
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
        let variables = read_words(&proc_dir.join("environ"))?;
        let variables = variables.iter().filter_map(|entry| entry.split_once('='));
        Some(Self {
            arguments: read_words(&proc_dir.join("cmdline"))?.get(1..)?.to_vec(),
            environment: variables
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
            open_files,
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
        self.config_argument(config).is_some()
    }

    /// Returns the word on the server's command line that leads to the file `config`.
    pub fn config_argument(&self, config: &Path) -> Option<&str> {
        let config = config.canonicalize().ok()?;
        let mut words = self.arguments.iter().map(String::as_str);
        words.find(|word| {
            self.working_dir
                .join(word)
                .canonicalize()
                .is_ok_and(|file| file == config)
        })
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

    /// Returns the `version-2` directories that the server has locked: that of `dataDir`, and then any
    /// other one of `dataLogDir`. They may have been deleted since.
    pub fn locked_dirs(&self) -> impl Iterator<Item = &Path> {
        let locks = self.open_files.iter().filter(|file| is_lock_file(file));
        locks.filter_map(|file| file.parent())
    }

    /// Returns the paths that may be the server's `dataDir`, whatever its configuration says by now.
    pub fn data_dir_candidates(&self) -> Vec<PathBuf> {
        let parent = self.locked_dirs().next().and_then(Path::parent);
        // `version-2` may be a symbolic link. The server also keeps `dataDir` itself open.
        let open = self
            .open_files
            .iter()
            .filter(|file| file.is_absolute() && file.is_dir());
        let dirs = parent.into_iter().chain(open.map(PathBuf::as_path));
        dirs.map(Path::to_owned).collect()
    }

    /// Returns whether the server's loopback and wildcard addresses are not this process's.
    pub fn has_other_network(&self) -> bool {
        let _access = self
            .pid()
            .and_then(|pid| ox_platform::current().reveal_process(pid));
        let network = |proc_dir: &Path| proc_dir.join("ns/net").read_link().ok();
        let networks = network(&self.proc_dir).zip(network("/proc/self".as_ref()));
        networks.is_some_and(|(other, own)| other != own)
    }
}

fn read_words(path: &Path) -> Option<Vec<String>> {
    let bytes = fs::read(path).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    Some(text.split_terminator('\0').map(str::to_owned).collect())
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
