//! Collects a server's settings from everything that its launcher passes to it.
//!
//! Invariant: the server gets every system property that a JVM would have received, with the JVM's
//! precedence, or it does not start. Embedded servers do not use this module.

mod running;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use ox_platform::java::{
    JavaCommand, JvmOption, OPTION_VARIABLES, OptionError, OptionReader, OptionSource,
    STANDALONE_MAIN_CLASS,
};

use crate::config::{BaseSettings, Config};
use crate::env_files::{EnvFiles, find_unquoted_security_properties};
use crate::file_stamps::FileStamps;
use crate::flags::{self, SystemProperty};
use crate::java_env::EnvironmentVariables;
use crate::problem::{ConfigErrors, ConfigProblem, ConfigWarning, SettingOrigin};
use crate::reader::ConfigReader;
use crate::sources::ConfigSources;
use crate::text::{self, TextFile};
use crate::{keys, launcher_variables};
use running::RunningLaunch;

/// The prefixes of the properties that configure features of the JVM itself.
const JVM_FEATURE_PREFIXES: [&str; 5] = [
    "-Dcom.sun.management.",
    "-Djava.rmi.",
    "-Djava.security.manager",
    "-Djava.security.policy",
    "-Djava.security.properties",
];

/// Whether loading a configuration may use the network. Not part of the stable API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostLookups {
    Enabled,
    /// Host names are assumed to be correct.
    Disabled,
}

/// The settings that a server process is started with. Not part of the stable API.
#[derive(Clone, Debug)]
pub struct Launch {
    /// The sources, with all system properties in `flags`.
    pub sources: ConfigSources,
    /// The environment files that were parsed instead of being run by a script.
    pub env_files: EnvFiles,
    /// The JVM options from all sources, including the system properties.
    pub options: Vec<JvmOption>,
    /// The main class, if Oxkeeper stands in for `java`.
    main_class: Option<String>,
    /// The `-D` options of `oxkeeper serve`, unless Oxkeeper stands in for `java`.
    direct_flags: Option<Vec<SystemProperty>>,
    launcher_properties: Vec<SystemProperty>,
    error: Option<OptionError>,
    /// The contents of the configuration file, if it was read in advance.
    config_text: Option<TextFile>,
    /// Present if the settings are those of another process.
    running: Option<RunningLaunch>,
}

impl Launch {
    /// Collects the settings of `oxkeeper serve` from its arguments, this process's variables, and
    /// the environment files that belong to the configuration file.
    pub fn direct(flags: Vec<SystemProperty>, arguments: Vec<String>) -> Self {
        Self::with_variables(EnvironmentVariables::default(), flags, arguments)
    }

    fn with_variables(
        mut variables: EnvironmentVariables,
        flags: Vec<SystemProperty>,
        arguments: Vec<String>,
    ) -> Self {
        let mut env_files = EnvFiles::apply(&arguments, &mut variables);
        env_files.is_for_server = true;
        (env_files.unquoted).extend(find_unquoted_security_properties(&variables));
        let sources = ConfigSources::from_variables(&variables, flags.clone(), arguments);
        let variable = |name: &str| variables.value_or_empty(name);
        let reader = OptionReader::new(&variable, &Path::to_path_buf);
        let (sources, options, error) = match reader.read_options(script_words(&sources)) {
            Ok(options) => (to_sources(&options, sources.arguments), options, None),
            Err(error) => (sources, Vec::new(), Some(error)),
        };
        Self {
            sources,
            env_files,
            options,
            main_class: None,
            direct_flags: Some(flags),
            launcher_properties: launcher_variables::read(&variables),
            error,
            config_text: None,
            running: None,
        }
    }

    /// Collects the settings of a `java` command. Its launcher has applied any environment files.
    pub fn from_java(command: JavaCommand) -> Self {
        Self {
            sources: to_sources(&command.options, command.arguments),
            env_files: EnvFiles::default(),
            options: command.options,
            main_class: command.main_class,
            direct_flags: None,
            launcher_properties: launcher_variables::read(&EnvironmentVariables::default()),
            error: None,
            config_text: None,
            running: None,
        }
    }

    /// Returns the settings of another start with the same command line and environment, which reads
    /// the environment files again.
    pub fn repeat(&self) -> Self {
        let Some(flags) = &self.direct_flags else {
            return self.clone();
        };
        let (flags, arguments) = (flags.clone(), self.sources.arguments.clone());
        let mut next = match &self.running {
            Some(running) => Self::of_running_server(running.environment.clone(), flags, arguments),
            None => Self::direct(flags, arguments),
        };
        next.env_files.is_for_server = self.env_files.is_for_server;
        next.config_text.clone_from(&self.config_text);
        next
    }

    /// Returns the environment files that this process or its launcher has looked for.
    pub fn env_file_candidates(&self) -> Vec<PathBuf> {
        match &self.sources.arguments[..] {
            [config] => EnvFiles::list_candidates(Path::new(config)),
            _ => Vec::new(),
        }
    }

    /// Returns whether an option or a variable is involved in `problem`, as the faulty setting or as
    /// the password of a store.
    pub fn has_option_for(&self, problem: &ConfigProblem) -> bool {
        let store = problem.key.strip_suffix("location");
        let mut flags = self.sources.flags.iter();
        matches!(
            problem.origin,
            SettingOrigin::Arguments | SettingOrigin::Variable(_)
        ) || store.is_some_and(|store| flags.any(|flag| flag.name.contains(store)))
    }

    /// Returns the names of the variables that hold options for a JVM or for another launcher.
    pub fn option_variables() -> impl Iterator<Item = &'static str> {
        OPTION_VARIABLES
            .into_iter()
            .chain(launcher_variables::NAMES)
    }

    /// Returns the main class, if Oxkeeper stands in for `java`.
    pub fn main_class(&self) -> Option<&str> {
        self.main_class.as_deref()
    }

    /// Returns the reason why options could not be read, in which case `sources` is incomplete.
    pub fn problem(&self) -> Option<ConfigProblem> {
        self.error.clone().map(Self::describe_error)
    }

    /// Converts an error in JVM options to a configuration error.
    pub fn describe_error(error: OptionError) -> ConfigProblem {
        ConfigProblem::new(to_origin(&error.source), error.reason)
    }

    /// Reads the configuration file now, so that [`Self::load`] does not need access to it. If that
    /// fails, `load` tries again and reports the error.
    pub fn preload_config_file(&mut self) {
        if let [path] = &self.sources.arguments[..] {
            self.config_text = text::read_config(Path::new(path)).ok();
        }
    }

    /// Reads and validates the configuration.
    ///
    /// # Errors
    /// Returns every invalid setting with its location.
    pub fn load(&self) -> Result<Config, ConfigErrors> {
        self.load_with_stamps(HostLookups::Enabled).0
    }

    /// Like [`Self::load`], and also returns the files on which the result depends.
    pub fn load_with_stamps(
        &self,
        lookups: HostLookups,
    ) -> (Result<Config, ConfigErrors>, FileStamps) {
        let mut reader = Config::open(&self.sources, &self.env_files, self.config_text.as_ref());
        reader.resolves_hosts = lookups == HostLookups::Enabled;
        for path in &self.env_files.candidates {
            reader.files.record(path);
        }
        let base = BaseSettings::read(&mut reader, &self.sources.arguments);
        reader.problems.extend(self.problem());
        reader.warnings.extend(self.describe_ignored_options());
        launcher_variables::check(
            &mut reader,
            &self.launcher_properties,
            self.main_class.is_none(),
        );
        self.warn_about_quotes(&mut reader);
        self.check_arguments(&mut reader);
        let loaded = Config::read_and_validate(&mut reader, base);
        let loaded = loaded.and_then(|config| self.check_main_class(config));
        (loaded, reader.files)
    }

    fn check_main_class(&self, config: Config) -> Result<Config, ConfigErrors> {
        if config.ensemble.is_some() && self.main_class() == Some(STANDALONE_MAIN_CLASS) {
            let reason = "the main class ZooKeeperServerMain runs a standalone server, but the \
                          configuration describes an ensemble. Remove the server.N lines to stay \
                          standalone, or start QuorumPeerMain to join the ensemble";
            return Err(ConfigErrors {
                problems: vec![ConfigProblem::new(
                    SettingOrigin::Arguments,
                    reason.to_owned(),
                )],
                warnings: config.warnings,
            });
        }
        Ok(config)
    }

    fn warn_about_quotes(&self, reader: &mut ConfigReader) {
        for name in &self.env_files.unquoted {
            if let Some(setting) = reader.system_properties().get(name) {
                let text = "the quotes around the value were removed, but Apache ZooKeeper's \
                            scripts keep them; remove them so that both servers use the same value";
                reader.report_warning(setting.origin.clone(), name, text);
            }
        }
    }

    /// Rejects a main class without arguments, for which `serve` would use an empty `./data`.
    fn check_arguments(&self, reader: &mut ConfigReader) {
        if self.main_class.is_some() && self.sources.arguments.is_empty() {
            let allowed = "configfile, or port datadir [ticktime] [maxcnxns]";
            let reason = "Invalid number of arguments:[]";
            reader.report_error(SettingOrigin::Arguments, "", reason, allowed);
        }
    }

    /// Returns one warning for each source of options without effect. Each option is named once.
    fn describe_ignored_options(&self) -> Vec<ConfigWarning> {
        let (mut named, mut by_origin) = (BTreeSet::new(), BTreeMap::<_, Vec<_>>::new());
        for JvmOption { text, source } in &self.options {
            let is_for_jvm = !text.starts_with("-D")
                || (JVM_FEATURE_PREFIXES.iter()).any(|prefix| text.starts_with(prefix));
            if is_for_jvm && named.insert(flags::option_name(text)) {
                by_origin.entry(to_origin(source)).or_default().push(text);
            }
        }
        let sources = by_origin.into_iter();
        sources
            .filter_map(|(origin, words)| flags::describe_ignored_options(origin, words))
            .collect()
    }
}

/// Returns the options that Apache ZooKeeper's scripts would put on the command line.
fn script_words(sources: &ConfigSources) -> Vec<JvmOption> {
    let mut words = Vec::new();
    let mut add = |texts: Vec<String>, source: OptionSource| {
        words.extend(JvmOption::from_words(texts, &source));
    };
    if !sources.log_dir.is_empty() {
        let flag = format!("-D{}={}", keys::LOG_DIR, sources.log_dir);
        add(vec![flag], OptionSource::Variable("ZOO_LOG_DIR"));
    }
    for (name, text) in [
        ("SERVER_JVMFLAGS", &sources.server_jvm_flags),
        ("JVMFLAGS", &sources.jvm_flags),
    ] {
        add(flags::split_flags(text), OptionSource::Variable(name));
    }
    for flag in &sources.flags {
        let source = match flag.origin {
            SettingOrigin::Variable(name) => OptionSource::Variable(name),
            _ => OptionSource::CommandLine,
        };
        add(vec![flags::to_word(flag)], source);
    }
    words
}

fn to_sources(options: &[JvmOption], arguments: Vec<String>) -> ConfigSources {
    let to_property = |option: &JvmOption| {
        let text = option.text.strip_prefix("-D")?;
        Some(SystemProperty::parse(text, to_origin(&option.source)))
    };
    ConfigSources {
        flags: options.iter().filter_map(to_property).collect(),
        arguments,
        ..ConfigSources::default()
    }
}

fn to_origin(source: &OptionSource) -> SettingOrigin {
    match source {
        OptionSource::CommandLine => SettingOrigin::Arguments,
        OptionSource::Variable(name) => SettingOrigin::Variable(name),
        OptionSource::File(path) => SettingOrigin::File(path.clone()),
    }
}
