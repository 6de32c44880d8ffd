//! Resolves the target of a command that reads a server's files.

use std::path::{Path, PathBuf};

use ox_command::access::TargetKind;
use ox_command::file_type::FileKind;
use ox_command::server_config::resolve_server_dirs;
use ox_txnlog::CallerError;
use ox_txnlog::quarantine::QUARANTINE_DIR_NAME;

use crate::directory::{DataDirListing, DirectoryError};
use crate::missing_logs::describe_missing_logs;
use crate::state::RebuiltState;

/// The location of a server's data.
pub struct DataFiles {
    /// A `dataDir`, a backup, or a single snapshot or log.
    pub data: PathBuf,
    /// The `dataLogDir`, if it is known. It may equal `data`.
    pub logs: Option<PathBuf>,
}

impl DataFiles {
    /// Resolves a target. `data_log_dir` overrides the directory in a `zoo.cfg`.
    pub fn resolve(target: &Path, data_log_dir: Option<&Path>) -> Result<Self, String> {
        let logs = data_log_dir.map(Path::to_path_buf);
        match TargetKind::of(target) {
            TargetKind::Config => {
                let dirs = resolve_server_dirs(&target.to_string_lossy(), None)?;
                Ok(Self {
                    data: dirs.data_dir,
                    logs: logs.or(Some(dirs.data_log_dir)),
                })
            }
            TargetKind::Files => Ok(Self {
                data: target.to_path_buf(),
                logs,
            }),
            TargetKind::Servers => Err(format!(
                "{}: no such file or directory. This command reads a server's files; run it on the \
                 server's host, and pass its zoo.cfg or dataDir",
                target.display()
            )),
        }
    }

    /// Returns the path at which the transaction logs are found.
    pub fn log_path(&self) -> &Path {
        self.logs.as_deref().unwrap_or(&self.data)
    }

    pub fn list(&self) -> Result<DataDirListing, DirectoryError> {
        DataDirListing::open(&self.data, self.logs.as_deref())
    }

    /// Lists the files, and fails if the logs may be in a directory that was not named.
    pub(crate) fn list_complete(&self) -> Result<DataDirListing, DirectoryError> {
        let directory = self.list()?;
        if self.logs.is_none() && self.data.is_dir() {
            directory.require_latest_state()?;
        }
        Ok(directory)
    }

    /// Loads the latest state. Missing or corrupt data is reported in its warnings.
    pub fn load_latest(&self) -> Result<RebuiltState, CallerError> {
        match FileKind::detect(&self.data)? {
            FileKind::Directory => Ok(RebuiltState::load_directory_best_effort(
                &self.list_complete()?,
            )?),
            _ => RebuiltState::load_best_effort(&self.data),
        }
    }

    /// Loads the latest state for a comparison, which must not mistake an old
    /// snapshot for that state. Logs that may be elsewhere are reported in the warnings.
    pub fn load_for_comparison(&self) -> Result<RebuiltState, CallerError> {
        let mut state = self
            .load_latest()
            .map_err(|error| match error.downcast_ref() {
                Some(DirectoryError::NoLogs(dir)) if dir.iter().any(|name| name == QUARANTINE_DIR_NAME) => format!(
                    "{} contains no transaction logs. With a separate dataLogDir, they are in the \
                     quarantine entry of the same name there; pass that to 'oxkeeper compare' with \
                     --data-log-dir",
                    dir.display()
                )
                .into(),
                Some(DirectoryError::NoLogs(dir)) => format!(
                    "{} contains snapshots but no transaction logs, which may be in a separate \
                 dataLogDir; pass the server's zoo.cfg instead",
                    dir.display()
                )
                .into(),
                _ => error,
            })?;
        self.warn_about_missing_logs(&mut state)?;
        Ok(state)
    }

    /// Adds a warning to `state` if the server's current logs may be in another directory.
    pub fn warn_about_missing_logs(&self, state: &mut RebuiltState) -> Result<(), CallerError> {
        if self.data.is_dir()
            && let Some(why) = describe_missing_logs(&self.list()?, self.log_path())?
        {
            state.warnings.push(format!(
                "{why}, so changes after zxid {} may be missing; pass a zoo.cfg with the server's \
                 dataLogDir, and check that its volume is mounted",
                state.tree.last_zxid()
            ));
        }
        Ok(())
    }
}
