//! Resolves a command-line argument to a data directory, a configuration, servers or a server log.
//!
//! Users often pass `version-2` itself, the parent of `dataDir`, or `dataLogDir`. An unambiguous
//! path is corrected, and any other produces an error that suggests the right one.

use std::fmt;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use ox_config::{
    Config, ConfigErrors, ConfigSources, EnvironmentVariables, Launch, SystemProperty, keys,
    read_text_file,
};
use ox_proto::{Endpoint, properties};
use ox_txnlog::{DataDirs, IoContext, IoFailure, parse_log_name, parse_snapshot_name, shell_quote};

use crate::file_type::{FileKind, PathError};
use crate::layout::VERSION_DIR_NAME;
use crate::log_content::{LogContent, identify};

/// The data and transaction log directories of one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerDirs {
    pub data_dir: PathBuf,
    /// The transaction log directory. Equal to `data_dir` unless a separate log directory is
    /// configured.
    pub data_log_dir: PathBuf,
    /// Whether the log directory was specified explicitly rather than defaulting to `data_dir`.
    pub is_log_dir_known: bool,
}

#[derive(Clone, Debug)]
pub enum CheckTarget {
    Directory(ServerDirs),
    /// A valid `zoo.cfg`.
    Config(PathBuf, Box<Config>),
    /// An invalid `zoo.cfg`.
    InvalidConfig(PathBuf, ConfigErrors),
    /// The client addresses of running servers.
    Servers(Vec<Endpoint>),
    /// A server's log output, in a file or a pipe.
    ServerLog(PathBuf),
}

impl CheckTarget {
    /// Determines what a command-line argument refers to.
    ///
    /// # Errors
    /// Returns a message for the user if it is not a valid target.
    pub fn from_argument(argument: &str, data_log_dir: Option<&Path>) -> Result<Self, String> {
        Self::from_argument_with_flags(argument, data_log_dir, Vec::new())
    }

    /// Like [`Self::from_argument`], with system properties that apply to a `zoo.cfg`.
    ///
    /// # Errors
    /// Returns a message for the user if it is not a valid target.
    pub fn from_argument_with_flags(
        argument: &str,
        data_log_dir: Option<&Path>,
        flags: Vec<SystemProperty>,
    ) -> Result<Self, String> {
        let path = Path::new(argument);
        match path.metadata() {
            Ok(found) if found.is_dir() => {
                ServerDirs::from_paths(path, data_log_dir).map(Self::Directory)
            }
            // A pipe can be read only once, and only a log needs no more than that.
            Ok(found) if found.file_type().is_fifo() => Ok(Self::ServerLog(path.to_path_buf())),
            Ok(_) => Self::from_config_file(path, flags),
            Err(error) => {
                let servers = argument
                    .split(',')
                    .map(|server| Endpoint::parse(server.trim()));
                let servers = servers.collect::<Option<_>>().map(Self::Servers);
                servers.ok_or_else(|| {
                    format!("{argument}: {error}; to check a server, pass host:port")
                })
            }
        }
    }

    /// For a command that needs only the directories and addresses: reloads an invalid
    /// configuration without `java.env`, which may name files that only the server can read. Also
    /// returns the errors that this avoids.
    pub(crate) fn without_invalid_env_files(self) -> (Self, Option<ConfigErrors>) {
        let Self::InvalidConfig(path, errors) = self else {
            return (self, None);
        };
        let inherited = EnvironmentVariables::default();
        let sources = ConfigSources {
            server_jvm_flags: inherited.value_or_empty("SERVER_JVMFLAGS"),
            jvm_flags: inherited.value_or_empty("JVMFLAGS"),
            arguments: vec![path.to_string_lossy().into_owned()],
            ..ConfigSources::default()
        };
        match Config::load(&sources) {
            Ok(config) => (Self::Config(path, Box::new(config)), Some(errors)),
            Err(_) => (Self::InvalidConfig(path, errors), None),
        }
    }

    fn from_config_file(path: &Path, flags: Vec<SystemProperty>) -> Result<Self, String> {
        let name = path.file_name().unwrap_or_default();
        let is_snapshot = name
            .to_str()
            .is_some_and(|name| name.starts_with("snapshot."));
        if is_snapshot || parse_log_name(name).is_some() {
            return Err(format!(
                "{} is a file in a data directory; pass the directory instead",
                path.display()
            ));
        }
        let shown = path.display();
        match FileKind::detect(path).map_err(|error| error.to_string())? {
            // The toolkit classifies a backup archive as a directory.
            FileKind::Directory => {
                return Err(format!(
                    "{shown} is a backup. To verify it, run: oxkeeper backup verify {argument}; \
                     to restore it, run: oxkeeper restore {argument} --to DATADIR",
                    argument = shell_quote(path)
                ));
            }
            found @ (FileKind::Log | FileKind::Snapshot(_)) => {
                return Err(PathError::Kind {
                    path: path.to_path_buf(),
                    found,
                    wanted: "a data directory or a configuration",
                }
                .to_string());
            }
            FileKind::Empty | FileKind::Zeros | FileKind::Other => {}
        }
        let why_not_a_log = match identify(path) {
            Ok(LogContent::Log) => return Ok(Self::ServerLog(path.to_path_buf())),
            Ok(LogContent::Empty) => format!("{shown} is empty"),
            Ok(LogContent::OtherText) => format!(
                "{shown} is not a zoo.cfg or a server log: it has no known setting, and no line with \
                 a time and a log level"
            ),
            Err(error) => format!("cannot read {shown}: {error}"),
        };
        let arguments = vec![path.to_string_lossy().into_owned()];
        match Config::load(&Launch::direct(flags, arguments).sources) {
            Ok(config) => Ok(Self::Config(path.to_path_buf(), Box::new(config))),
            Err(errors) if is_meant_as_config(path) => {
                Ok(Self::InvalidConfig(path.to_path_buf(), errors))
            }
            Err(_) => Err(why_not_a_log),
        }
    }
}

impl ServerDirs {
    /// Resolves the given `dataDir` and `dataLogDir`, either of which may be a `version-2`
    /// directory.
    ///
    /// # Errors
    /// Returns a message for the user if a path is not a data directory.
    pub fn from_paths(path: &Path, data_log_dir: Option<&Path>) -> Result<Self, String> {
        let data_dir = find_data_dir(path, describe_empty_data_dir)?;
        let is_log_dir_known = data_log_dir.is_some();
        let data_log_dir = match data_log_dir {
            Some(path) if !path.exists() => return Err(describe_empty_log_dir(path)),
            Some(path) => find_data_dir(path, describe_empty_log_dir)?,
            None => data_dir.clone(),
        };
        Ok(Self {
            data_dir,
            data_log_dir,
            is_log_dir_known,
        })
    }

    /// Returns the directories that `config` uses.
    pub fn from_config(config: &Config) -> Self {
        Self {
            data_dir: config.data_dir.clone(),
            data_log_dir: config.data_log_dir.clone(),
            is_log_dir_known: true,
        }
    }

    /// Returns a hint that the snapshots and logs may be stored in separate directories. The hint
    /// applies only if the user gave a single directory and it contains just one of the two file
    /// types.
    pub fn separate_log_dir_hint(&self, dirs: &DataDirs) -> Result<Option<String>, IoFailure> {
        if self.is_log_dir_known {
            return Ok(None);
        }
        let names = dirs
            .disk()
            .list(&dirs.snap)
            .io_context("list", &dirs.snap)?;
        let has = |parse: fn(&str) -> bool| names.iter().any(|name| parse(&name.to_string_lossy()));
        let directory = dirs.snap.display();
        Ok(match (has(is_snapshot), has(is_log)) {
            (true, false) => Some(format!(
                "{directory} has snapshots but no transaction logs; if zoo.cfg sets \
                 dataLogDir, add --data-log-dir or pass zoo.cfg instead"
            )),
            (false, true) => Some(format!(
                "{directory} has transaction logs but no snapshots; if this is the dataLogDir \
                 of zoo.cfg, pass zoo.cfg instead"
            )),
            _ => None,
        })
    }

    /// Returns the data directory and, if it is different, the log directory.
    pub fn distinct_dirs(&self) -> impl Iterator<Item = &Path> {
        let log = (self.data_log_dir != self.data_dir).then_some(&*self.data_log_dir);
        [&*self.data_dir].into_iter().chain(log)
    }
}

impl fmt::Display for ServerDirs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.data_dir.display())
    }
}

/// Returns whether a file that failed to load has the name of a configuration, or one of its keys.
fn is_meant_as_config(path: &Path) -> bool {
    const MAX_INSPECTED_KEYS: usize = 1000;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let mut extensions = name.split('.').skip(1);
    extensions.any(|extension| ["cfg", "conf", "properties"].contains(&extension))
        || read_text_file(path).is_ok_and(|bytes| {
            let entries = properties::parse(&bytes).entries;
            let mut inspected = entries.iter().take(MAX_INSPECTED_KEYS);
            inspected.any(|entry| keys::is_known(&entry.key))
        })
}

/// Resolves `path` to the data directory, which is the directory that contains `version-2`.
fn find_data_dir(path: &Path, describe_empty: fn(&Path) -> String) -> Result<PathBuf, String> {
    if path.join(VERSION_DIR_NAME).is_dir() {
        return Ok(path.to_path_buf());
    }
    let shown = path.display();
    let canonical = path.canonicalize();
    let canonical = canonical.map_err(|error| format!("{shown}: {error}"))?;
    if canonical.ends_with(VERSION_DIR_NAME)
        && let Some(parent) = canonical.parent()
    {
        return Ok(parent.to_path_buf());
    }
    let names = list_file_names(path).map_err(|error| format!("cannot list {shown}: {error}"))?;
    if names.iter().any(|name| is_log(name) || is_snapshot(name)) {
        return Err(format!(
            "{shown} contains logs or snapshots, but the server expects them in a {VERSION_DIR_NAME} \
             subdirectory; move them there"
        ));
    }
    let candidates: Vec<_> = names
        .iter()
        .filter(|name| path.join(name).join(VERSION_DIR_NAME).is_dir())
        .map(|name| path.join(name).display().to_string())
        .collect();
    Err(match &candidates[..] {
        [] if path.join("zoo.cfg").is_file() => {
            format!("{shown} is not a data directory; pass {shown}/zoo.cfg or its dataDir instead")
        }
        [] => describe_empty(path),
        candidates => format!(
            "{shown} is not a data directory; did you mean {}?",
            candidates.join(" or ")
        ),
    })
}

fn describe_empty_data_dir(path: &Path) -> String {
    format!(
        "{} is not a data directory; check dataDir in zoo.cfg",
        path.display()
    )
}

/// Describes a `dataLogDir` without `version-2`, whose volume may be either unmounted or lost.
pub fn describe_empty_log_dir(path: &Path) -> String {
    let logs = if path.ends_with(VERSION_DIR_NAME) {
        path.to_path_buf()
    } else {
        path.join(VERSION_DIR_NAME)
    };
    format!(
        "{} does not exist. First check that the log volume is mounted and that dataLogDir is \
         correct. Only if the logs are lost, run: mkdir -p {} ; then repeat this command. This \
         server has then lost all writes after its newest snapshot",
        logs.display(),
        shell_quote(&logs)
    )
}

fn list_file_names(directory: &Path) -> std::io::Result<Vec<String>> {
    let entries = directory.read_dir()?;
    let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    names.collect()
}

fn is_log(name: &str) -> bool {
    parse_log_name(name.as_ref()).is_some()
}

fn is_snapshot(name: &str) -> bool {
    parse_snapshot_name(name.as_ref()).is_some()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn version_2_directory_resolves_to_its_parent() {
        let root = tempfile::tempdir().unwrap();
        let data = root.path().join("data");
        fs::create_dir_all(data.join(VERSION_DIR_NAME)).unwrap();
        let found = |path: &Path| ServerDirs::from_paths(path, None);
        assert_eq!(found(&data).unwrap().data_dir, data);
        let canonical = data.canonicalize().unwrap();
        assert_eq!(
            found(&data.join(VERSION_DIR_NAME)).unwrap().data_dir,
            canonical
        );
        let refused = found(root.path()).unwrap_err();
        assert!(refused.ends_with(&format!("did you mean {}?", data.display())));
    }

    #[test]
    fn invalid_targets_get_helpful_errors() {
        let root = tempfile::tempdir().unwrap();
        let refused = |path: &Path| {
            let argument = path.to_string_lossy();
            CheckTarget::from_argument(&argument, None).unwrap_err()
        };
        assert!(refused(&root.path().join("none")).contains("No such file"));
        assert!(refused(root.path()).contains("check dataDir in zoo.cfg"));
        fs::write(root.path().join("zoo.cfg"), "dataDir=/data\n").unwrap();
        assert!(refused(root.path()).contains("or its dataDir"));
        let log = root.path().join("log.1");
        fs::write(&log, "").unwrap();
        assert!(refused(&log).contains("pass the directory"));
        assert!(refused(root.path()).contains("in a version-2 subdirectory"));
        // The file type is detected from the contents, not the name.
        let file = root.path().join("server1");
        fs::write(&file, "ZKLG\0\0\0\x02").unwrap();
        assert!(refused(&file).contains("oxkeeper log dump"));
        fs::write(&file, "\tat a.B.run(B.java:1)\n".repeat(20)).unwrap();
        assert!(refused(&file).contains("is not a zoo.cfg or a server log"));
        let mut tar = vec![0; 1024];
        tar[257..262].copy_from_slice(b"ustar");
        fs::write(&file, tar).unwrap();
        assert!(refused(&file).contains("is a backup"));
    }
}
