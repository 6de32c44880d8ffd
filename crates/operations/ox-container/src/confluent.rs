//! Emulates the environment variables and volumes of Confluent's `cp-zookeeper` 7 image.
//!
//! Invariant: existing data is used in place, and new data is stored on a volume. As in that image,
//! the configuration and `myid` are regenerated at every start.

mod config;

use std::fs;
use std::path::{Path, PathBuf};

use ox_command::layout::LOCK_FILE_NAME;

use super::environment::Environment;
use super::failure::{StartupError, io_error_context};
use super::files::{self, PRIVATE_FILE_MODE, PUBLIC_FILE_MODE, has_data};
use super::ignored_variables::{IgnoredVariables, SettingsInEffect};
use super::process::UnixUser;

pub(super) use config::has_client_port;

pub(super) const VOLUME_ROOT: &str = "/var/lib/zookeeper";

/// The subdirectory of `ZOO_CONF_DIR` for the generated files. Files in `ZOO_CONF_DIR` itself select the
/// official image.
pub(super) const CONF_DIR_NAME: &str = "confluent";

/// Marks a directory from `oxkeeper restore`, whose snapshot is complete without a log.
const RESTORE_MARKER_FILE: &str = "oxkeeper.restored";

/// Tells a new data directory from the empty mount point that Confluent's image leaves in a parent
/// volume. The image has this file too, because Docker copies its directories into a new volume.
const NEW_DIRECTORY_MARKER_FILE: &str = ".oxkeeper";

/// Some deployments edit this file to set keys that have no variable, such as those of quorum SASL.
const TEMPLATE_FILE: &str = "/etc/confluent/docker/zookeeper.properties.template";

/// A data directory of Confluent's image, and its counterpart in the official image.
pub(super) struct DataDirectory {
    confluent: PathBuf,
    official: PathBuf,
    pub(super) is_mounted: bool,
    /// Whether a volume is mounted at the directory itself, rather than at a parent.
    has_own_mount: bool,
}

impl DataDirectory {
    /// Returns the directory to use. Only the official image's are volumes unless the user mounts
    /// others.
    fn selected(&self) -> &Path {
        if has_data(&self.confluent) || (self.is_mounted && !has_data(&self.official)) {
            &self.confluent
        } else {
            &self.official
        }
    }

    /// Returns whether the directory to use is Confluent's, inside a volume at a parent.
    fn is_in_parent_volume(&self) -> bool {
        self.selected() == self.confluent && self.is_mounted && !self.has_own_mount
    }

    fn is_empty_in_parent_volume(&self) -> bool {
        self.is_in_parent_volume()
            && fs::read_dir(&self.confluent).is_ok_and(|mut entries| entries.next().is_none())
    }
}

/// The directories of a server.
pub(super) struct ConfluentPaths {
    pub(super) data: DataDirectory,
    data_log: DataDirectory,
    pub(super) conf: PathBuf,
    /// Whether a file is mounted over the generated `zoo.cfg`.
    has_mounted_config: bool,
    log: PathBuf,
}

impl ConfluentPaths {
    pub(super) fn new(environment: &Environment, root: &Path, mount_points: &[PathBuf]) -> Self {
        let directory = |name, variable, default| DataDirectory {
            confluent: root.join(name),
            official: environment.directory(variable, default),
            is_mounted: files::is_on_volume(&root.join(name), mount_points),
            has_own_mount: mount_points
                .iter()
                .any(|it| it.starts_with(root.join(name))),
        };
        let conf = environment
            .directory("ZOO_CONF_DIR", "/conf")
            .join(CONF_DIR_NAME);
        Self {
            data: directory("data", "ZOO_DATA_DIR", "/data"),
            data_log: directory("log", "ZOO_DATA_LOG_DIR", "/datalog"),
            has_mounted_config: mount_points.contains(&conf.join("zoo.cfg")),
            conf,
            log: environment.directory("ZOO_LOG_DIR", "/logs"),
        }
    }

    pub(super) fn from_process(environment: &Environment) -> Self {
        let mount_points = ox_platform::current().mount_points();
        Self::new(environment, VOLUME_ROOT.as_ref(), &mount_points)
    }

    /// Returns whether Confluent's directories contain data that `ZOO_DATA_DIR` and
    /// `ZOO_DATA_LOG_DIR` do not lead to.
    pub(super) fn has_separate_data(&self) -> bool {
        let has_separate =
            |it: &DataDirectory| it.confluent != it.official && has_data(&it.confluent);
        has_separate(&self.data) || has_separate(&self.data_log)
    }

    /// Returns the `dataLogDir`, which is the `dataDir` if only that contains logs.
    fn selected_log_dir(&self) -> &Path {
        let (data, data_log) = (self.data.selected(), self.data_log.selected());
        if files::has_logs(data) && !has_data(data_log) {
            data
        } else {
            data_log
        }
    }

    /// Rejects volumes with which the server would lose acknowledged writes. `member_id` is `None` for
    /// a standalone server.
    fn check_volumes(&self, member_id: Option<u64>) -> Result<(), StartupError> {
        for DataDirectory {
            confluent,
            official,
            ..
        } in [&self.data, &self.data_log]
        {
            if confluent != official && has_data(confluent) && has_data(official) {
                return Err(StartupError::Invalid(format!(
                    "both {} and {} contain data; detach the volume with the outdated copy. Compose's \
                     --renew-anon-volumes replaces every anonymous volume with an empty one, so use \
                     it only if the current data and logs are on named volumes or bind mounts",
                    confluent.display(),
                    official.display()
                )));
            }
        }
        if self.data.is_empty_in_parent_volume() && self.data_log.is_empty_in_parent_volume() {
            return Err(StartupError::Invalid(format!(
                "{} and {} are empty, and only their parent is mounted. Confluent's image kept its \
                 data in anonymous volumes at these paths. To keep that data, mount those volumes \
                 there (docker volume ls -f dangling=true). To start a new, empty server, delete \
                 the two empty directories",
                self.data.confluent.display(),
                self.data_log.confluent.display()
            )));
        }
        let data = self.data.selected();
        // The server detects missing logs only in a directory that it has used before.
        let is_migrated = has_data(&self.data.confluent)
            && ![LOCK_FILE_NAME, RESTORE_MARKER_FILE]
                .iter()
                .any(|name| data.join("version-2").join(name).exists());
        // Apache ZooKeeper creates `version-2` at startup, even if it never writes a log.
        let log = &self.data_log.confluent;
        if is_migrated && !has_data(self.selected_log_dir()) && !log.join("version-2").is_dir() {
            return Err(StartupError::Invalid(format!(
                "{} contains snapshots, but the transaction log with the later writes is missing \
                 from {log}. Mount the previous container's volume there; it may be anonymous \
                 (docker volume ls -f dangling=true). To discard those writes, mount an empty \
                 volume there and run mkdir version-2 in it",
                data.display(),
                log = log.display()
            )));
        }
        // Oxkeeper 0.2 ignored these variables, and ran every member as standalone server 1 in /data.
        if let Some(id) = member_id.filter(|_| data != self.data.confluent && has_data(data))
            && let Some(found) = files::read_if_exists(&data.join("myid"))?
            && found.trim() != id.to_string()
        {
            return Err(StartupError::Invalid(format!(
                "{} contains the data of server {}, but ZOOKEEPER_SERVER_ID is {id}; correct the \
                 variable if this is that server. Otherwise use an empty volume, but start the \
                 members that have the data first, and only one empty member at a time",
                data.display(),
                found.trim().escape_debug()
            )));
        }
        Ok(())
    }

    /// Keeps the directories that this start creates from being rejected at the next one.
    fn mark_new_data_dir(&self) -> Result<(), StartupError> {
        let dir = &self.data.confluent;
        let is_missing = self.data.is_in_parent_volume() && !dir.exists();
        if is_missing || self.data.is_empty_in_parent_volume() {
            fs::create_dir_all(dir).map_err(io_error_context("create", dir))?;
            let marker = dir.join(NEW_DIRECTORY_MARKER_FILE);
            fs::write(&marker, "").map_err(io_error_context("write", &marker))?;
        }
        Ok(())
    }

    /// Describes the choices of directories that the user may not expect.
    fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        let selected = [self.data.selected(), self.selected_log_dir()];
        for (dir, selected) in [&self.data, &self.data_log].into_iter().zip(selected) {
            let confluent = dir.confluent.display();
            if selected != dir.confluent {
                warnings.push(format!(
                    "using {} instead of Confluent's {confluent}, which has no data",
                    selected.display()
                ));
            }
        }
        warnings
    }

    fn find_ignored_variables(&self, environment: &Environment) -> IgnoredVariables {
        let value = |name| environment.setting(name).unwrap_or_default().to_owned();
        let (data, data_log) = (&self.data, &self.data_log);
        let directories = [
            data.selected(),
            data_log.selected(),
            &data.confluent,
            &data_log.confluent,
        ];
        let in_effect = SettingsInEffect {
            id: environment
                .setting("ZOOKEEPER_SERVER_ID")
                .unwrap_or("1")
                .to_owned(),
            members: value("ZOOKEEPER_SERVERS"),
            directories: directories.map(Path::to_owned).into(),
            has_run: directories.into_iter().any(has_data),
        };
        let variables = environment.settings().filter(|&(name, value)| {
            let is_candidate = name.starts_with("ZOOKEEPER_") || name.starts_with("ZOO_");
            is_candidate && !config::is_applied(environment, name) && !is_preset(name, value)
        });
        IgnoredVariables::classify(variables, &in_effect)
    }
}

/// Returns whether `directories` have data from a server that ignored Confluent's variables. Data
/// under Confluent's `root` counts only once Oxkeeper has used it.
pub(super) fn has_run_without_variables(directories: &[PathBuf], root: &Path) -> bool {
    let is_used = |dir: &PathBuf| dir.join("version-2").join(LOCK_FILE_NAME).exists();
    let mut with_data = directories.iter().filter(|dir| has_data(dir));
    with_data.any(|dir| !dir.starts_with(root) || directories.iter().any(is_used))
}

/// Returns whether a variable has its value from the image, or applies whichever image is emulated.
fn is_preset(name: &str, value: &str) -> bool {
    matches!(
        (name, value),
        ("ZOO_DATA_DIR", "/data")
            | ("ZOO_DATA_LOG_DIR", "/datalog")
            | (
                "ZOO_CONF_DIR"
                    | "ZOO_LOG_DIR"
                    | "ZOO_LOG4J_PROP"
                    | "ZOO_DATADIR_AUTOCREATE_DISABLE",
                _
            )
    )
}

/// A validated configuration that has not been written yet.
pub(super) struct ConfluentSettings<'a> {
    paths: &'a ConfluentPaths,
    id: Option<u64>,
    zoo_cfg: String,
    java_env: String,
    ignored: IgnoredVariables,
    warnings: Vec<String>,
}

impl<'a> ConfluentSettings<'a> {
    /// Checks the variables and the volumes, without changing anything.
    pub(super) fn new(
        environment: &Environment,
        paths: &'a ConfluentPaths,
    ) -> Result<Self, StartupError> {
        if Path::new(TEMPLATE_FILE).exists() {
            return Err(StartupError::Invalid(format!(
                "{TEMPLATE_FILE} is not supported; mount a complete configuration and run \
                 zookeeper-server-start with it"
            )));
        }
        if paths.has_mounted_config {
            return Err(StartupError::Invalid(format!(
                "cannot generate {}: a file is mounted there or at its link, \
                 /etc/kafka/zookeeper.properties. To use that file, set the command to \
                 zookeeper-server-start /etc/kafka/zookeeper.properties",
                paths.conf.join("zoo.cfg").display()
            )));
        }
        let ignored = paths.find_ignored_variables(environment);
        ignored.reject_critical(
            "Confluent's image",
            "Remove it. To apply the setting, use a system property in KAFKA_OPTS, or run \
             zookeeper-server-start with your own configuration",
        )?;
        let id = config::server_id(environment)?;
        let is_ensemble = !config::members(environment)?.is_empty();
        paths.check_volumes(id.filter(|_| is_ensemble))?;
        // A standalone server needs no ID, and the official image's configuration relies on its `myid`.
        let id = id.filter(|_| is_ensemble || !has_data(&paths.data.official));
        let mut warnings = paths.warnings();
        if !is_ensemble && environment.setting("ZOOKEEPER_SERVERS").is_some() {
            warnings.push(
                "ZOOKEEPER_SERVERS has fewer than two entries, so the server runs standalone"
                    .to_owned(),
            );
        }
        Ok(Self {
            paths,
            id,
            zoo_cfg: config::render_zoo_cfg(
                environment,
                paths.data.selected(),
                paths.selected_log_dir(),
            )?,
            java_env: config::render_java_env(environment),
            ignored,
            warnings,
        })
    }

    /// Switches to user 1000, which is also Confluent's. Returns only if not running as root, or on
    /// error.
    pub(super) fn drop_root_privileges(&self) -> Result<(), StartupError> {
        let ConfluentPaths {
            data,
            data_log,
            conf,
            log,
            ..
        } = self.paths;
        // The volumes are checked again after the switch.
        self.paths.mark_new_data_dir()?;
        UnixUser::OFFICIAL_IMAGE_USER.drop_privileges(&[
            data.selected(),
            data_log.selected(),
            conf,
            log,
        ])
    }

    /// Creates the directories, and writes `myid`, `java.env` and `zoo.cfg`.
    pub(super) fn write(&self) -> Result<(), StartupError> {
        self.ignored.warn("Confluent's image");
        let ConfluentPaths {
            data,
            data_log,
            conf,
            ..
        } = self.paths;
        self.paths.mark_new_data_dir()?;
        for dir in [data.selected(), data_log.selected(), conf] {
            fs::create_dir_all(dir).map_err(io_error_context("create", dir))?;
        }
        for warning in &self.warnings {
            eprintln!("{warning}");
        }
        if let Some(id) = self.id {
            let file = data.selected().join("myid");
            let found = files::read_if_exists(&file)?;
            // The file may be a read-only mount.
            if found.is_none_or(|text| text.trim() != id.to_string()) {
                files::write_atomic(&file, &format!("{id}\n"), PUBLIC_FILE_MODE)?;
            }
        }
        files::write_atomic(&conf.join("java.env"), &self.java_env, PRIVATE_FILE_MODE)?;
        files::write_atomic(&conf.join("zoo.cfg"), &self.zoo_cfg, PRIVATE_FILE_MODE)
    }
}

#[cfg(test)]
mod tests;
