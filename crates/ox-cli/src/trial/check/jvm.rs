//! Checks the options of the JVM that Oxkeeper would replace.
//!
//! Invariant: no value of a property or agent option is printed, because it may be a password.

use std::collections::BTreeSet;

use ox_config::{ConfigSources, ConfigWarning, SettingOrigin, SystemProperty};
use ox_platform::JavaProcess;

use super::report::Report;

const ORIGIN: SettingOrigin = SettingOrigin::Variable("the running JVM");

const MONITORING_REMEDY: &str = "move dashboards and alerts to the Prometheus endpoint \
    (metricsProvider.className) or to the four-letter word mntr";

pub(super) struct JvmOptions {
    /// The options of the running JVM.
    running: Vec<String>,
    /// The options in the environment and its files.
    configured: Vec<String>,
}

impl JvmOptions {
    pub(super) fn collect(process: Option<&JavaProcess>, sources: &ConfigSources) -> Self {
        let running = process.into_iter();
        let running = running.flat_map(|it| it.environment_options.iter().chain(&it.arguments));
        let configured = [&sources.server_jvm_flags, &sources.jvm_flags].into_iter();
        let configured = configured.flat_map(|flags| flags.split_whitespace());
        Self {
            running: running.cloned().collect(),
            configured: configured
                .map(|word| word.trim_matches(['\'', '"']).to_owned())
                .collect(),
        }
    }

    /// Reports agents and remote JMX, which Oxkeeper lacks.
    pub(super) fn check(&self, report: &mut Report) {
        let options = self.running.iter().chain(&self.configured);
        let names: BTreeSet<&str> = options.filter_map(|it| it.split('=').next()).collect();
        for name in names {
            if name == "-Dcom.sun.management.jmxremote.port" {
                report.add_warning(
                    "remote JMX is enabled, but Oxkeeper has no JMX",
                    MONITORING_REMEDY,
                );
            } else if ["-javaagent:", "-agentlib:", "-agentpath:"]
                .iter()
                .any(|it| name.starts_with(it))
            {
                let remedy = match name.contains("jmx") || name.contains("jolokia") {
                    true => MONITORING_REMEDY,
                    false => "check that neither monitoring nor security depends on this agent",
                };
                report.add_warning(format!("Oxkeeper cannot load the agent {name}"), remedy);
            } else if name.starts_with('@') {
                report.add_blocker(
                    format!("the running JVM has options in {name}, which were not checked"),
                    "move the system properties to SERVER_JVMFLAGS in java.env, and restart the server",
                );
            }
        }
    }

    pub(super) fn running_properties(&self) -> impl Iterator<Item = SystemProperty> {
        let properties = self.running.iter().filter_map(|it| it.strip_prefix("-D"));
        properties.map(|text| SystemProperty::parse(text, ORIGIN))
    }

    /// Returns whether the running JVM has every provider property in `sources`, with its value.
    pub(super) fn has_same_auth_providers(&self, sources: &ConfigSources) -> bool {
        let configured = self
            .configured
            .iter()
            .filter_map(|it| it.strip_prefix("-D"));
        let configured = configured.map(|text| SystemProperty::parse(text, ORIGIN));
        let mut properties = configured.chain(sources.flags.iter().cloned());
        properties.all(|property| {
            let is_same =
                |it: SystemProperty| it.name == property.name && it.value == property.value;
            !property.name.contains("Provider") || self.running_properties().any(is_same)
        })
    }
}

/// Returns whether a warning only says that an option of the JVM or of its launcher has no effect.
pub(super) fn is_jvm_warning(warning: &ConfigWarning) -> bool {
    match &warning.origin {
        SettingOrigin::Variable(_) if warning.key.is_empty() => true,
        origin => *origin == ORIGIN && !warning.key.starts_with("zookeeper."),
    }
}
