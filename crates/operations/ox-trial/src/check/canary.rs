//! Reads the options of a member that already runs Oxkeeper.

use std::path::{Path, PathBuf};

use ox_config::{Launch, SystemProperty};
use ox_toolkit::oxkeeper_process::OxkeeperProcess;

use super::jvm::RunningJvm;
use super::report::{Finding, Report};

/// A running Oxkeeper server.
pub(super) struct Canary {
    pub(super) process: OxkeeperProcess,
}

impl Canary {
    /// Returns the settings for a restart, with `flags` added. Where `java.env` can be read, it
    /// overrides what the launcher has passed, so that an edit of it is checked.
    pub(super) fn to_launch(
        &self,
        flags: Vec<SystemProperty>,
        config: String,
        stand_in: bool,
        report: &mut Report,
    ) -> Launch {
        let mut launch = if let Some(command) = self.process.read_java_command() {
            let running = RunningJvm::from_command(command.map(Some), report);
            if stand_in {
                return running.to_stand_in(flags, config, report);
            }
            report.add_warning(
                "the server runs through the java stand-in, so this check assumes the properties \
                 that its launcher passes",
                "add --stand-in, or move those properties to java.env before you change the launcher",
            );
            let mut launch = Launch::direct(flags, vec![config]);
            launch.sources.flags.splice(..0, running.properties());
            launch
        } else {
            self.process.to_serve_launch(flags, config)
        };
        for problem in std::mem::take(&mut launch.env_files.unresolved) {
            let finding = Finding::new(
                format!("{problem}. This check uses the running server's flags instead"),
                "none, if the server's launcher runs this file, and it has not changed since",
            );
            report.add_setting_warning(&problem.origin, &problem.key, finding);
        }
        launch
    }

    /// Returns whether the server was started with `config`, and no settings file has changed since.
    pub(super) fn is_running_with(&self, config: &Path, launch: &Launch) -> bool {
        let started = self.process.start_time();
        let files = launch.env_files.applied.iter().map(PathBuf::as_path);
        self.process.was_started_with(config)
            && files.chain([config]).all(|file| {
                let modified = file.metadata().and_then(|found| found.modified());
                modified.is_ok_and(|time| Some(time) <= started)
            })
    }
}
