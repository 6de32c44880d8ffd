//! Checks the options of the JVM that Oxkeeper would replace.
//!
//! Invariant: no value of a property or agent option is printed, because it may be a password.

use std::collections::BTreeSet;

use indicatif::HumanBytes;
use ox_config::{Config, ConfigWarning, Launch, SettingOrigin, SystemProperty, WarningKind};
use ox_exporter::Agent;
use ox_platform::JavaProcess;
use ox_platform::java::{JavaCommand, JvmOption, OptionError};

use super::report::{Finding, Report};

const ORIGIN: SettingOrigin = SettingOrigin::Variable("the running JVM");

const MONITORING_REMEDY: &str = "move dashboards and alerts to the Prometheus endpoint, on a port of \
    its own, or to the four-letter word mntr; see docs/operating/monitoring.md. Only the Prometheus \
    JMX exporter keeps working, under the java stand-in or with its -javaagent option in SERVER_JVMFLAGS";

/// The command of the running JVM, if there is one and its options can be read.
pub(super) struct RunningJvm(Option<JavaCommand>);

impl RunningJvm {
    pub(super) fn inspect(process: Option<&JavaProcess>, report: &mut Report) -> Self {
        Self::from_command(process.map(JavaProcess::command).transpose(), report)
    }

    pub(super) fn from_command(
        command: Result<Option<JavaCommand>, OptionError>,
        report: &mut Report,
    ) -> Self {
        Self(command.unwrap_or_else(|error| {
            report.add_unknown(
                format!(
                    "the options of the running JVM are unknown: {}",
                    Launch::describe_error(error)
                ),
                "restore that file, or run this check as a user who can read it",
            );
            None
        }))
    }

    /// Returns what the stand-in would get from this JVM's launcher, with `flags` added.
    pub(super) fn to_stand_in(
        &self,
        flags: Vec<SystemProperty>,
        config: String,
        report: &mut Report,
    ) -> Launch {
        let Some(command) = self.0.clone().filter(JavaCommand::is_server) else {
            if self.0.is_some() {
                report.add_blocker(
                    "the stand-in would not replace this server, because another program runs it",
                    "run this check without --stand-in, and start Oxkeeper with zkServer.sh",
                );
            } else {
                report.add_unknown(
                    "the settings that the launcher passes to the stand-in are unknown",
                    "run this check on the server's host, as its user or root, while it is running",
                );
            }
            return Launch::direct(flags, vec![config]);
        };
        let mut launch = Launch::from_java(JavaCommand {
            arguments: vec![config],
            ..command
        });
        launch.sources.flags = self.properties().chain(flags).collect();
        launch
    }

    /// Reports remote JMX and the agents other than `exporter`, which Oxkeeper lacks.
    pub(super) fn check_monitoring(
        &self,
        launch: &Launch,
        exporter: Option<&Agent>,
        report: &mut Report,
    ) {
        let options = launch.options.iter().chain(self.options());
        // The JVM's launcher may spell the exporter's paths differently than java.env does.
        let is_served = |option: &JvmOption| {
            exporter.is_some_and(|served| {
                Agent::find(std::slice::from_ref(option))
                    .is_some_and(|agent| agent.listen.port == served.listen.port)
            })
        };
        let options = options.filter(|option| !is_served(option));
        for name in BTreeSet::from_iter(options.filter_map(|option| option.text.split('=').next()))
        {
            let mut agents = ["-javaagent:", "-agentlib:", "-agentpath:"].into_iter();
            let is_exporter = ["jmx", "jolokia", "prometheus"].map(|word| name.contains(word));
            if name == "-Dcom.sun.management.jmxremote.port" {
                report.add_stop(
                    "remote JMX is enabled, but Oxkeeper has no JMX, so monitoring that uses it will stop",
                    MONITORING_REMEDY,
                );
            } else if !agents.any(|prefix| name.starts_with(prefix)) {
                continue;
            } else if is_exporter.contains(&true) {
                report.add_stop(
                    format!("monitoring will stop, because Oxkeeper cannot load the agent {name}"),
                    MONITORING_REMEDY,
                );
            } else {
                report.add_stop(
                    format!("Oxkeeper cannot load the agent {name}"),
                    "check that neither monitoring nor security depends on this agent",
                );
            }
        }
    }

    /// Reports that the JVM's heap limit stops applying, and which limit takes its place.
    pub(super) fn check_heap_limit(&self, config: &Config, launch: &Launch, report: &mut Report) {
        let options = launch.options.iter().chain(self.options());
        let old = match options
            .map(|option| &option.text)
            .rfind(|text| text.starts_with("-Xmx"))
        {
            Some(option) => format!("the JVM's heap limit, {option},"),
            None => "the JVM's heap limit (-Xmx)".to_owned(),
        };
        let new = match ox_server::tree_memory_limit(&config.overload) {
            Some(bytes) => format!("limits the tree to {}", HumanBytes(bytes as u64)),
            None => "does not limit the tree".to_owned(),
        };
        report.add_change(Finding::new(
            format!("{old} stops applying, and Oxkeeper {new}"),
            "if other programs share this host's memory, set memoryLimitInMb, or run the server in a \
             cgroup with a memory limit; see docs/operating/overload.md#memory-limit",
        ));
    }

    pub(super) fn properties(&self) -> impl Iterator<Item = SystemProperty> {
        let texts = self.options().iter().map(|option| &option.text);
        let properties = texts.filter_map(|text| text.strip_prefix("-D"));
        properties.map(|text| SystemProperty::parse(text, ORIGIN))
    }

    /// Returns whether the running JVM has every provider property in `flags`, with its value.
    pub(super) fn has_same_auth_providers(&self, flags: &[SystemProperty]) -> bool {
        let own = BTreeSet::from_iter(self.properties().map(|own| (own.name, own.value)));
        let mut providers = flags.iter().filter(|flag| is_provider(flag));
        providers.all(|flag| own.contains(&(flag.name.clone(), flag.value.clone())))
    }

    pub(super) fn options(&self) -> &[JvmOption] {
        self.0.as_ref().map_or(&[], |command| &command.options)
    }
}

/// Returns whether a property may affect the authentication providers.
pub(super) fn is_provider(flag: &SystemProperty) -> bool {
    flag.name.contains("Provider")
}

/// Returns the value of a key in `zoo.cfg`, or else of its system property.
pub(super) fn find_setting<'a>(config: &'a Config, key: &str) -> Option<&'a str> {
    let property = config.redacted.properties.get(&format!("zookeeper.{key}"));
    config
        .redacted
        .file_value(key)
        .or(property.map(String::as_str))
}

pub(super) fn is_unset(config: &Config, key: &str) -> bool {
    find_setting(config, key).is_none()
}

/// Returns whether a warning only says that an option of the JVM or of its launcher has no effect.
pub(super) fn is_jvm_warning(warning: &ConfigWarning) -> bool {
    warning.kind == WarningKind::JvmOptions
        || warning.origin == ORIGIN && !warning.key.starts_with("zookeeper.")
}
