//! Reads the options of a member that already runs Oxkeeper. Without `/proc`, none is found.
//!
//! Invariant: the process is identified by its lock on `dataDir`, not by its name.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ox_command::file_type::is_config_file;
use ox_command::layout::LOCK_FILE_NAME;
use ox_config::{Launch, SettingOrigin, SystemProperty};
use ox_platform::java::{
    JavaCommand, JvmOption, OptionError, OptionReader, OptionSource, is_option_file,
};
use ox_proto::properties;

use super::jvm::RunningJvm;
use super::report::{Finding, Report};

/// The unit of the times in `/proc/PID/stat`.
const TICK_MS: u64 = 10;

/// A running Oxkeeper server.
pub(super) struct Canary {
    proc_dir: PathBuf,
    /// The command line, without the program.
    arguments: Vec<String>,
    environment: Vec<String>,
}

impl Canary {
    /// Finds the server that has locked the `dataDir` of `config`, if this user may inspect it.
    pub(super) fn find(config: &Path) -> Option<Self> {
        let entries = properties::parse(&fs::read(config).ok()?).entries;
        let data_dir = &entries.iter().rfind(|entry| entry.key == "dataDir")?.value;
        let data_dir = Path::new(data_dir.trim());
        // Each member on a host may have the same relative path.
        Self::list(data_dir)
            .find(|server| data_dir.is_absolute() || server.was_started_with(config))
    }

    /// Finds the server that has locked `data_dir`, which is relative to this process.
    pub(super) fn find_on(data_dir: &Path) -> Option<Self> {
        Self::list(&data_dir.canonicalize().ok()?).next()
    }

    fn list(data_dir: &Path) -> impl Iterator<Item = Self> {
        let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
        processes.filter_map(|entry| Self::inspect(entry.path(), data_dir))
    }

    fn inspect(proc_dir: PathBuf, data_dir: &Path) -> Option<Self> {
        let data_dir = proc_dir.join("cwd").join(data_dir).canonicalize().ok()?;
        let descriptors = fs::read_dir(proc_dir.join("fd")).ok()?.flatten();
        let mut files = descriptors.filter_map(|entry| entry.path().read_link().ok());
        files.find(|file| file.ends_with(LOCK_FILE_NAME) && file.starts_with(&data_dir))?;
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
        })
    }

    pub(super) fn pid(&self) -> Option<u32> {
        self.proc_dir.file_name()?.to_str()?.parse().ok()
    }

    pub(super) fn working_dir(&self) -> PathBuf {
        self.proc_dir.join("cwd")
    }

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
            launch.sources.server_jvm_flags = self.variable("SERVER_JVMFLAGS");
            launch.sources.jvm_flags = self.variable("JVMFLAGS");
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
        let started = self.start_time();
        let files = launch.env_files.applied.iter().map(PathBuf::as_path);
        self.was_started_with(config)
            && files.chain([config]).all(|file| {
                let modified = file.metadata().and_then(|found| found.modified());
                modified.is_ok_and(|time| Some(time) <= started)
            })
    }

    pub(super) fn was_started_with(&self, config: &Path) -> bool {
        let resolve = |word| self.working_dir().join(word).canonicalize().ok();
        let mut files = self.arguments.iter().filter_map(resolve);
        config
            .canonicalize()
            .is_ok_and(|config| files.any(|file| file == config))
    }

    /// Returns the configuration file on the server's command line.
    pub(super) fn config_file(&self) -> Option<PathBuf> {
        let files = self
            .arguments
            .iter()
            .map(|word| self.working_dir().join(word));
        files.rev().find(|file| is_config_file(file))
    }

    fn start_time(&self) -> Option<SystemTime> {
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

    /// Returns whether the command line is a JVM's. Any other starts with a subcommand.
    fn is_stand_in(&self) -> bool {
        let first = self.arguments.first();
        first.is_some_and(|word| word.starts_with(['-', '@']) || word.contains('.'))
    }

    /// Returns the `-D` options of `oxkeeper serve`.
    fn serve_flags(&self) -> Vec<SystemProperty> {
        let mut flags = Vec::new();
        if self.is_stand_in() {
            return flags;
        }
        let mut words = self.arguments.iter().map(String::as_str);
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
        let variable = |name: &str| self.variable(name);
        let resolve = |path: &Path| self.working_dir().join(path);
        let reader = OptionReader::new(&variable, &resolve);
        if self.is_stand_in() {
            return reader.read_command(&self.arguments);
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

    fn variable(&self, name: &str) -> String {
        let mut entries = self.environment.iter();
        let value = entries.find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='));
        value.unwrap_or_default().to_owned()
    }
}
