//! The command line and the environment variables that a server's configuration comes from.

use crate::client::ClientSources;
use crate::env_files::EnvFiles;
use crate::flags::{self, SystemProperty};
use crate::java_env::EnvironmentVariables;
use crate::keys;
use crate::problem::{ConfigWarning, SettingOrigin};

/// The sources of a server's configuration. Later fields override earlier ones, as in Apache
/// ZooKeeper.
#[derive(Clone, Debug, Default)]
pub struct ConfigSources {
    /// The `ZOO_LOG_DIR` environment variable, which ZooKeeper's scripts pass as
    /// `zookeeper.log.dir`.
    pub log_dir: String,
    /// The `SERVER_JVMFLAGS` environment variable.
    pub server_jvm_flags: String,
    /// The `JVMFLAGS` environment variable.
    pub jvm_flags: String,
    /// The `-Dname=value` options on the command line.
    pub flags: Vec<SystemProperty>,
    /// The positional arguments: none, `zoo.cfg`, or `clientPort dataDir [tickTime]
    /// [maxClientCnxns]`.
    pub arguments: Vec<String>,
}

impl ConfigSources {
    /// Creates the sources from the given command line, this process's environment variables, and
    /// the environment files that belong to the configuration file. Unlike `oxkeeper serve`, this
    /// ignores the JVM's option variables and those of other launchers.
    pub fn from_process(flags: Vec<SystemProperty>, arguments: Vec<String>) -> Self {
        let mut variables = EnvironmentVariables::default();
        EnvFiles::apply(&arguments, &mut variables);
        Self::from_variables(&variables, flags, arguments)
    }

    pub(crate) fn from_variables(
        variables: &EnvironmentVariables,
        mut flags: Vec<SystemProperty>,
        arguments: Vec<String>,
    ) -> Self {
        let variable = "ZOO_DATADIR_AUTOCREATE_DISABLE";
        if variables
            .overrides()
            .get(variable)
            .is_some_and(|it| !it.is_empty())
        {
            let origin = SettingOrigin::Variable(variable);
            let flag = format!("zookeeper.{}=false", keys::DATADIR_AUTOCREATE);
            flags.insert(0, SystemProperty::parse(&flag, origin));
        }
        let mut sources = Self {
            log_dir: variables.value_or_empty("ZOO_LOG_DIR"),
            server_jvm_flags: variables.value_or_empty("SERVER_JVMFLAGS"),
            jvm_flags: variables.value_or_empty("JVMFLAGS"),
            flags,
            arguments,
        };
        let (name, variable) = (keys::ROOT_LOGGER.to_string(), "ZOO_LOG4J_PROP");
        let value = variables.value_or_empty(variable);
        if !value.is_empty() && sources.system_property(&name).is_none() {
            sources.flags.push(SystemProperty {
                name,
                value,
                origin: SettingOrigin::Variable(variable),
            });
        }
        sources
    }

    /// Returns the sources for a tool that connects to this server. As in `zkServer.sh status`, the
    /// server's JVM flags also apply.
    pub fn to_client_sources(&self) -> ClientSources {
        let mut variables = EnvironmentVariables::default();
        EnvFiles::apply(&self.arguments, &mut variables);
        let inherited = self.flags.iter();
        let inherited = inherited.filter(|flag| flag.origin != SettingOrigin::Arguments);
        let mut jvm_flags = vec![self.server_jvm_flags.clone(), self.jvm_flags.clone()];
        jvm_flags.extend(inherited.map(|flag| flags::quote(&flags::to_word(flag))));
        ClientSources {
            client_jvm_flags: variables.value_or_empty("CLIENT_JVMFLAGS"),
            jvm_flags: jvm_flags.join(" "),
            ..ClientSources::default()
        }
    }

    /// Returns the value of the system property `name`. The last definition wins.
    pub fn system_property(&self, name: &str) -> Option<String> {
        let (flags, _) = self.all_flags();
        flags
            .into_iter()
            .rev()
            .find(|flag| flag.name == name)
            .map(|flag| flag.value)
    }

    pub(crate) fn all_flags(&self) -> (Vec<SystemProperty>, Vec<ConfigWarning>) {
        let (server_flags, first) =
            flags::parse_flags_from_env_var("SERVER_JVMFLAGS", &self.server_jvm_flags);
        let mut flags = Vec::new();
        if !self.log_dir.is_empty() {
            flags.push(SystemProperty {
                name: keys::LOG_DIR.to_string(),
                value: self.log_dir.clone(),
                origin: SettingOrigin::Variable("ZOO_LOG_DIR"),
            });
        }
        flags.extend(server_flags);
        let (more, second) = flags::parse_flags_from_env_var("JVMFLAGS", &self.jvm_flags);
        flags.extend(more);
        flags.extend(self.flags.iter().cloned());
        (flags, first.into_iter().chain(second).collect())
    }
}

impl EnvFiles {
    /// Returns what [`ConfigSources::from_process`] finds in the files.
    pub fn inspect(sources: &ConfigSources) -> Self {
        Self::apply(&sources.arguments, &mut EnvironmentVariables::default())
    }
}
