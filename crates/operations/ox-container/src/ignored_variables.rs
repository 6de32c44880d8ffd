//! Reports the variables that have no effect in the emulated image.
//!
//! Invariant: messages contain names but no values, which may be passwords.

use std::path::{Path, PathBuf};

use super::environment::JVM_FLAG_VARS;
use super::failure::StartupError;

/// Parts of the names of variables and system properties that set membership, storage or security.
const CRITICAL_KEYWORDS: &[&str] = &[
    "GROUPS",
    "WEIGHTS",
    "PEER_TYPE",
    "RECONFIG",
    "ZOOKEEPER_SERVER.",
    "DATA_DIR",
    "DATADIR",
    "DATA_LOG",
    "DATALOG",
    "ACL",
    "AUTH",
    "JAAS_CONF",
    "KERBEROS",
    "PASSWORD",
    "PORT_ADDRESS",
    "SASL",
    "SECURE",
    "SECURITY_",
    "SSL",
    "SUPER",
    "TLS",
    "UNIFICATION",
    "USERS",
    "ZOO_CFG_",
];

/// The settings of Kafka and other clients, without `ZOOKEEPER_`. They mean nothing to a server, and
/// reach it through a shared `env_file`.
const CLIENT_SETTINGS: &[&str] = &[
    "CLIENT_SECURE",
    "SASL_CLIENT",
    "SASL_CLIENTCONFIG",
    "SASL_CLIENT_CANONICALIZE_HOSTNAME",
    "SASL_CLIENT_USERNAME",
    "SASL_ENABLED",
    "SECURITY_PROTOCOL",
    "SERVER_PRINCIPAL",
    "SERVER_REALM",
    "SET_ACL",
    "SSL_CLIENT_ENABLE",
    "SSL_CRL_ENABLE",
    "SSL_ENDPOINT_IDENTIFICATION_ALGORITHM",
    "SSL_OCSP_ENABLE",
];

/// The settings that the server gets anyway. A variable that repeats one is harmless.
pub(super) struct SettingsInEffect {
    pub(super) id: String,
    /// Any text that contains the members' addresses.
    pub(super) members: String,
    pub(super) directories: Vec<PathBuf>,
    /// Whether the server has already run with these settings, and must therefore keep starting.
    pub(super) has_run: bool,
}

/// The names of variables that have no effect.
pub(super) struct IgnoredVariables {
    /// Those that would change the membership, storage or security of a new server.
    critical: Vec<String>,
    other: Vec<String>,
}

impl IgnoredVariables {
    pub(super) fn classify<'a>(
        variables: impl Iterator<Item = (&'a str, &'a str)>,
        in_effect: &SettingsInEffect,
    ) -> Self {
        let (mut critical, mut other) = (Vec::new(), Vec::new());
        for (name, value) in variables {
            if !in_effect.has_run && in_effect.is_changed_by(name, value.trim()) {
                critical.push(name.escape_debug().to_string())
            } else {
                other.push(name.escape_debug().to_string())
            }
        }
        Self { critical, other }
    }

    /// Creates a list that only produces a warning.
    pub(super) fn from_names<'a>(names: impl Iterator<Item = &'a str>) -> Self {
        Self {
            critical: Vec::new(),
            other: names.map(|name| name.escape_debug().to_string()).collect(),
        }
    }

    pub(super) fn reject_critical(&self, image: &str, advice: &str) -> Result<(), StartupError> {
        if self.critical.is_empty() {
            Ok(())
        } else {
            Err(StartupError::Invalid(format!(
                "cannot ignore a membership, storage or security setting that has no effect in \
                 {image}: {}. {advice}",
                self.critical.join(", ")
            )))
        }
    }

    pub(super) fn warn(&self, image: &str) {
        let names = [&self.critical[..], &self.other].concat().join(", ");
        if !names.is_empty() {
            eprintln!("ignoring variables that have no effect in {image}: {names}");
        }
    }
}

impl SettingsInEffect {
    fn is_changed_by(&self, name: &str, value: &str) -> bool {
        if JVM_FLAG_VARS.contains(&name) || name.ends_with("_OPTS") || name.ends_with("FLAGS") {
            let mut flags = value
                .split_whitespace()
                .filter_map(|it| it.strip_prefix("-D"));
            return flags.any(|flag| {
                let (name, value) = flag.split_once('=').unwrap_or((flag, ""));
                !name.starts_with("com.sun.management.") && is_critical(name, value)
            });
        }
        if ["SERVER_ID", "MY_ID", "MYID", "ZOOKEEPER_ID"]
            .iter()
            .any(|it| name.ends_with(it))
        {
            return value != self.id.trim();
        }
        if name.ends_with("_SERVERS") {
            // A client's connect string has only one port per server.
            let members: Vec<_> = value
                .split(|c: char| matches!(c, ';' | ',' | '=') || c.is_whitespace())
                .filter(|word| word.matches(':').count() >= 2)
                .collect();
            return members.len() > 1 && !members.iter().all(|it| self.members.contains(it));
        }
        is_critical(name, value) && !self.directories.iter().any(|it| it == Path::new(value))
    }
}

fn is_critical(name: &str, value: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let is_off = ["false", "no"]
        .iter()
        .any(|it| value.eq_ignore_ascii_case(it));
    let is_for_client = name
        .replace('.', "_")
        .strip_prefix("ZOOKEEPER_")
        .is_some_and(|it| CLIENT_SETTINGS.contains(&it));
    !is_off && !is_for_client && CRITICAL_KEYWORDS.iter().any(|it| name.contains(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_to_membership_storage_or_security_is_critical() {
        let in_effect = SettingsInEffect {
            id: "1\n".to_owned(),
            members: "server.1=a:1:2;3 server.2=b:1:2;3".to_owned(),
            directories: vec!["/data".into()],
            has_run: false,
        };
        for (variable, expected) in [
            ("ZOOKEEPER_SERVER_ID=2", true),
            ("ZOOKEEPER_SERVER_ID=1", false),
            ("ZOOKEEPER_SERVERS=a:1:2;c:1:2", true),
            ("ZOOKEEPER_SERVERS=a:1:2;b:1:2", false),
            ("ZOOKEEPER_SERVERS=server.1=c:1:2", false),
            ("ZOOKEEPER_SERVERS=c:2181,d:2181", false),
            ("ZOO_SERVERS=server.1=c:1:2;3 server.2=d:1:2;3", true),
            ("ZOOKEEPER_DATA_DIR=/other", true),
            ("ZOOKEEPER_DATA_DIR=/data/", false),
            ("ZOOKEEPER_SECURE_CLIENT_PORT=2182", true),
            ("ZOOKEEPER_CLIENT_PORT_ADDRESS=127.0.0.1", true),
            ("ZOOKEEPER_SSL_QUORUM=true", true),
            ("ZOOKEEPER_SSL_ENABLED=False", false),
            ("ZOO_ENABLE_AUTH=1", true),
            ("ZOOKEEPER_SET_ACL=true", false),
            ("ZOOKEEPER_SKIP_ACL=yes", true),
            ("ZOOKEEPER_SECURITY_PROTOCOL=PLAINTEXT", false),
            ("ZOOKEEPER_SSL_CLIENT_ENABLE=true", false),
            ("ZOOKEEPER_SSL_CLIENT_AUTH=need", true),
            ("KAFKA_OPTS=-Dzookeeper.sasl.client.username=zk", false),
            ("ZOOKEEPER_TICK_TIME=2000", false),
            ("ZOOKEEPER_ADMIN_SERVER_PORT=8081", false),
            ("ZOOKEEPER_SERVER_CNXN_FACTORY=Netty", false),
            ("ZOOKEEPER_ADMIN_IDLE_TIMEOUT=5", false),
            ("ZOOKEEPER_JAAS_LOGIN_RENEW=3600000", false),
            (
                "KAFKA_OPTS=-Xmx1g -Djava.security.auth.login.config=/a",
                true,
            ),
            (
                "KAFKA_OPTS=-Dzookeeper.4lw.commands.whitelist=* -Djava.security.egd=a",
                false,
            ),
            (
                "KAFKA_JMX_OPTS=-Dcom.sun.management.jmxremote.ssl=true",
                false,
            ),
        ] {
            let (name, value) = variable.split_once('=').unwrap();
            assert_eq!(in_effect.is_changed_by(name, value), expected, "{variable}");
        }
    }
}
