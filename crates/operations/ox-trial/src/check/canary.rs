//! Reads the options of a member that already runs Oxkeeper.

use std::path::{Path, PathBuf};

use ox_config::{Launch, SettingOrigin, SystemProperty};
use ox_platform::java::{
    JavaCommand, JvmOption, OptionError, OptionReader, OptionSource, is_option_file,
};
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
        let running = RunningJvm::from_command(self.read_command().map(Some), report);
        if self.is_stand_in() {
            if stand_in {
                return running.to_stand_in(flags, config, report);
            }
            report.add_warning(
                "the server runs through the java stand-in, so this check assumes the properties \
                 that its launcher passes",
                "add --stand-in, or move those properties to java.env before you change the launcher",
            );
        }
        let mut launch = Launch::direct([self.serve_flags(), flags].concat(), vec![config]);
        launch.sources.flags.splice(..0, running.properties());
        if !self.is_stand_in() {
            launch.sources.server_jvm_flags = self.process.variable("SERVER_JVMFLAGS");
            launch.sources.jvm_flags = self.process.variable("JVMFLAGS");
        }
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

    /// Returns whether the command line is a JVM's. Any other starts with a subcommand.
    fn is_stand_in(&self) -> bool {
        let first = self.process.arguments.first();
        first.is_some_and(|word| word.starts_with(['-', '@']) || word.contains('.'))
    }

    /// Returns the `-D` options of `oxkeeper serve`.
    fn serve_flags(&self) -> Vec<SystemProperty> {
        let mut flags = Vec::new();
        if self.is_stand_in() {
            return flags;
        }
        let mut words = self.process.arguments.iter().map(String::as_str);
        while let Some(word) = words.next() {
            let text = match word.strip_prefix("-D") {
                Some("") => words.next(),
                text => text,
            };
            flags.extend(text.map(|text| SystemProperty::parse(text, SettingOrigin::Arguments)));
        }
        flags
    }

    /// Returns the stand-in's command, or else the options in the JVM's variables and option files.
    fn read_command(&self) -> Result<JavaCommand, OptionError> {
        let variable = |name: &str| self.process.variable(name);
        let resolve = |path: &Path| self.process.working_dir().join(path);
        let reader = OptionReader::new(&variable, &resolve);
        if self.is_stand_in() {
            return reader.read_command(&self.process.arguments);
        }
        let text = ["SERVER_JVMFLAGS", "JVMFLAGS"].map(variable).join(" ");
        let files = text.split_whitespace().filter(|word| is_option_file(word));
        let files = JvmOption::from_words(files.map(str::to_owned), &OptionSource::CommandLine);
        Ok(JavaCommand {
            options: reader.read_options(files)?,
            main_class: None,
            arguments: Vec::new(),
        })
    }
}
