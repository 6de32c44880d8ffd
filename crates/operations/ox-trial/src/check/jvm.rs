//! Checks the options of the JVM that Oxkeeper would replace.
//!
//! Invariant: no value of a property or agent option is printed, because it may be a password. The
//! exception is the address of a metrics exporter.

use std::collections::{BTreeMap, BTreeSet};

use ox_config::{ConfigWarning, Launch, SettingOrigin, SystemProperty};
use ox_platform::JavaProcess;
use ox_platform::java::{JavaCommand, JvmOption, OptionError};

use super::report::Report;

const ORIGIN: SettingOrigin = SettingOrigin::Variable("the running JVM");

const PROMETHEUS_PROVIDER: &str =
    "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
const DEFAULT_METRICS_PORT: u16 = 7000;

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

    /// Reports agents and remote JMX, which Oxkeeper lacks.
    pub(super) fn check_monitoring(&self, launch: &Launch, report: &mut Report) {
        let options = launch.options.iter().chain(self.options());
        let options =
            options.map(|JvmOption { text, .. }| text.split_once('=').unwrap_or((text, "")));
        for (name, value) in options.collect::<BTreeMap<_, _>>() {
            let mut agents = ["-javaagent:", "-agentlib:", "-agentpath:"].into_iter();
            let is_exporter = ["jmx", "jolokia", "prometheus"].map(|word| name.contains(word));
            if name == "-Dcom.sun.management.jmxremote.port" {
                report.add_warning(
                    "remote JMX is enabled, but Oxkeeper has no JMX, so monitoring that uses it will stop",
                    format_monitoring_remedy(""),
                );
            } else if !agents.any(|prefix| name.starts_with(prefix)) {
                continue;
            } else if is_exporter.contains(&true) {
                report.add_warning(
                    format!("monitoring will stop, because Oxkeeper cannot load the agent {name}"),
                    format_monitoring_remedy(value),
                );
            } else {
                report.add_warning(
                    format!("Oxkeeper cannot load the agent {name}"),
                    "check that neither monitoring nor security depends on this agent",
                );
            }
        }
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

    fn options(&self) -> &[JvmOption] {
        self.0.as_ref().map_or(&[], |command| &command.options)
    }
}

/// Returns whether a property may affect the authentication providers.
pub(super) fn is_provider(flag: &SystemProperty) -> bool {
    flag.name.contains("Provider")
}

/// Returns the settings for the Prometheus endpoint. It takes over the address from the argument of
/// the JMX exporter, `[host:]port:file`.
fn format_monitoring_remedy(exporter_argument: &str) -> String {
    let parse = |address: &str| match address.rsplit_once(':') {
        Some((host, port)) => Some((Some(host.to_owned()), port.parse::<u16>().ok()?)),
        None => Some((None, address.parse().ok()?)),
    };
    let address = exporter_argument.rsplit_once(':');
    let address = address.and_then(|(address, _)| parse(address));
    let (host, port) = address.unwrap_or((None, DEFAULT_METRICS_PORT));
    let host = host.map(|host| format!(" metricsProvider.httpHost={host}"));
    format!(
        "move dashboards and alerts to the Prometheus endpoint, whose metrics have other names, or \
         to the four-letter word mntr. Add these lines to zoo.cfg when you switch, and remove them \
         for a rollback: metricsProvider.className={PROMETHEUS_PROVIDER} \
         metricsProvider.httpPort={port}{}",
        host.unwrap_or_default()
    )
}

/// Returns whether a warning only says that an option of the JVM or of its launcher has no effect.
pub(super) fn is_jvm_warning(warning: &ConfigWarning) -> bool {
    Launch::is_about_jvm_options(warning)
        || warning.origin == ORIGIN && !warning.key.starts_with("zookeeper.")
}
