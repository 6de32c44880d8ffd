//! Builds the configuration of test servers from test-friendly defaults and the test's overrides.
//!
//! Invariant: every setting that a test passes either takes effect or is named in an error or
//! warning.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::{fs, io};

use ox_config::{Config, ConfigSources, SettingOrigin, SystemProperty};
use ox_proto::properties::{self, escape_value};

use crate::command::COMMAND_SYNTAX_HELP;
use crate::error::fail_with_message;
use crate::fault_search::SearchArgs;

#[derive(clap::Args)]
#[command(after_help = format!("Commands on standard input, one per line: {}.", COMMAND_SYNTAX_HELP))]
pub struct TestServerArgs {
    /// The number of servers, from 1 to 9
    #[arg(long, default_value_t = 1, overrides_with = "servers")]
    servers: usize,
    /// Set a Java system property, such as -Djute.maxbuffer=4194304
    #[arg(short = 'D', value_name = "NAME=VALUE")]
    properties: Vec<String>,
    /// Read zoo.cfg settings from this file, to keep passwords off the command line.
    /// Arguments override them
    #[arg(long, value_name = "FILE")]
    settings_file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) search: SearchArgs,
    /// A zoo.cfg setting, such as tickTime=100
    #[arg(value_name = "KEY=VALUE")]
    lines: Vec<String>,
}

/// The maximum ensemble size. It is limited because the number of TCP relays between members grows
/// quadratically.
const MAX_SERVERS: usize = 9;

/// The default `zoo.cfg` settings. A short `tickTime` allows short session timeouts. The other
/// limits that are measured in ticks are raised, so that their durations are the same as with the
/// usual 2 s tick.
const DEFAULT_SETTINGS: [(&str, &str); 6] = [
    ("tickTime", "200"),
    ("maxSessionTimeout", "40000"),
    ("initLimit", "100"),
    ("syncLimit", "50"),
    ("maxClientCnxns", "0"),
    ("clientPortAddress", "127.0.0.1"),
];

/// The default system properties. They are passed as properties so that a test can override them
/// either in `zoo.cfg` or with its own properties.
const DEFAULT_PROPERTIES: [&str; 5] = [
    "zookeeper.4lw.commands.whitelist=*",
    // Only a power failure would reveal this: a killed server keeps everything it acknowledged.
    "zookeeper.forceSync=no",
    "zookeeper.preAllocSize=1024",
    // Detect a healed partition quickly, however long it lasted.
    "zookeeper.fastleader.minNotificationInterval=50",
    "zookeeper.fastleader.maxNotificationInterval=100",
];

/// The additional default of a fault search, whose runs would otherwise end before the server first
/// looks for empty containers.
const SEARCH_PROPERTY: &str = "znode.container.checkIntervalMs=100";

/// The `zoo.cfg` keys that are allowed only with a single server, because several servers cannot
/// share the same value.
const SINGLE_SERVER_KEYS: [&str; 5] = [
    "clientPort",
    "secureClientPort",
    "dataDir",
    "dataLogDir",
    "dynamicConfigFile",
];

/// The `zoo.cfg` keys that are incompatible with the TCP relays used to simulate partitions. These
/// settings either bypass the relays or are not supported by them.
const RELAY_INCOMPATIBLE_KEYS: [&str; 3] =
    ["reconfigEnabled", "sslQuorum", "quorum.auth.enableSasl"];

#[derive(Clone)]
pub(super) struct TestServerSettings {
    pub(super) servers: usize,
    /// The client port, or 0 for any free port.
    pub(super) client_port: u16,
    /// Properties as `name=value`. The last value for a name wins.
    pub(super) properties: Vec<String>,
    /// The `zoo.cfg` settings passed by the test.
    lines: BTreeMap<String, String>,
}

impl TestServerSettings {
    pub(super) fn new(arguments: &TestServerArgs) -> io::Result<Self> {
        let servers = arguments.servers;
        if !(1..=MAX_SERVERS).contains(&servers) {
            return fail_with_message(format!(
                "invalid server count {servers}; expected 1 to {MAX_SERVERS}"
            ));
        }
        let from_file = arguments.settings_file.as_deref().map(read_settings_file);
        let from_file = from_file.transpose()?.unwrap_or_default();
        let lines = from_file.iter().chain(&arguments.lines);
        let lines = lines.map(|line| parse(line, servers));
        let mut lines: BTreeMap<_, _> = lines.collect::<io::Result<_>>()?;
        let client_port = lines.remove("clientPort").map_or(Ok(0), |text| {
            let number = text.parse();
            number
                .or_else(|_| fail_with_message(format!("clientPort: {text:?} is not a valid port")))
        })?;
        let mut properties = Vec::from(DEFAULT_PROPERTIES.map(str::to_owned));
        for property in &arguments.properties {
            let (name, value) = property.split_once('=').unwrap_or_default();
            check_relay_compatibility(name.trim_start_matches("zookeeper."), value, servers)?;
            properties.push(property.clone());
        }
        Ok(Self {
            servers,
            client_port,
            properties,
            lines,
        })
    }

    /// Returns whether the test supplies its own `server.N` lines, as Curator's `TestingCluster`
    /// does.
    pub(super) fn has_explicit_peers(&self) -> bool {
        let members = self.lines.keys().filter(|key| key.starts_with("server."));
        1 < members.count() || self.lines.contains_key("dynamicConfigFile")
    }

    /// Returns the settings for a run of a fault search. Fails unless new servers with them have
    /// empty data and a free client port.
    pub(super) fn for_search(&self) -> io::Result<Self> {
        let has_dir = ["dataDir", "dataLogDir"]
            .iter()
            .any(|key| self.lines.contains_key(*key));
        if has_dir || self.client_port != 0 {
            return fail_with_message(
                "a scenario cannot set dataDir, dataLogDir or clientPort, because each run starts \
                 new servers",
            );
        }
        let mut settings = self.clone();
        settings.properties.insert(0, SEARCH_PROPERTY.to_owned());
        Ok(settings)
    }

    /// Creates a server's directory and configuration. `members` holds the values of its `server.N`
    /// lines.
    pub(super) fn write_server_config(
        &self,
        server_dir: &Path,
        id: usize,
        client: SocketAddr,
        members: &[String],
    ) -> io::Result<()> {
        let Some(data) = server_dir.to_str() else {
            return fail_with_message(format!("{}: TMPDIR must be UTF-8", server_dir.display()));
        };
        let port = client.port().to_string();
        let mut lines = BTreeMap::from(DEFAULT_SETTINGS);
        lines.extend([("dataDir", data), ("clientPort", &port)]);
        lines.extend(self.lines.iter().map(|(key, value)| (&**key, &**value)));
        let lines = lines
            .iter()
            .map(|(key, value)| format!("{key}={}\n", escape_value(value)));
        let members = (1..)
            .zip(members)
            .map(|(id, member)| format!("server.{id}={member}\n"));
        fs::create_dir(server_dir)?;
        fs::write(server_dir.join("myid"), id.to_string())?;
        fs::write(
            server_dir.join("zoo.cfg"),
            lines.chain(members).collect::<String>(),
        )
    }

    /// Validates the generated configuration and prints its warnings, which would otherwise appear
    /// only in the server's log.
    pub(super) fn validate_config(&self, server_dir: &Path) -> io::Result<()> {
        let flags = self.properties.iter();
        let sources = ConfigSources {
            flags: flags
                .map(|text| SystemProperty::parse(text, SettingOrigin::Arguments))
                .collect(),
            arguments: vec![server_dir.join("zoo.cfg").display().to_string()],
            ..ConfigSources::default()
        };
        let config = Config::load(&sources).or_else(|errors| {
            let problems: Vec<_> = errors.problems.iter().map(ToString::to_string).collect();
            fail_with_message(problems.join("; "))
        })?;
        for warning in config.warnings {
            if self.lines.contains_key(&warning.key) {
                eprintln!("oxkeeper test-server: {warning}");
            }
        }
        Ok(())
    }
}

/// Returns the entries of a properties file as `key=value`. Errors omit the file's content.
fn read_settings_file(path: &Path) -> io::Result<Vec<String>> {
    let name = path.display();
    let bytes = ox_config::read_text_file(path)
        .or_else(|error| fail_with_message(format!("cannot read {name}: {error}")))?;
    let file = properties::parse(&bytes);
    let invalid = file
        .entries
        .iter()
        .filter(|entry| !is_valid_key(&entry.key));
    if let Some(line) = invalid.map(|entry| entry.line).chain(file.malformed).min() {
        return fail_with_message(format!(
            "{name}:{line}: invalid setting; expected key=value"
        ));
    }
    let entries = file.entries.iter();
    Ok(entries
        .map(|entry| format!("{}={}", entry.key, entry.value))
        .collect())
}

fn is_valid_key(key: &str) -> bool {
    !key.is_empty()
        && key
            .chars()
            .all(|c| c.is_alphanumeric() || "._-".contains(c))
}

fn parse(line: &str, server_count: usize) -> io::Result<(String, String)> {
    let (key, value) = line.split_once('=').unwrap_or_default();
    let (key, value) = (key.trim(), value.trim());
    if !is_valid_key(key) {
        return fail_with_message(format!(
            "invalid setting {line:?}; expected key=value or -Dname=value"
        ));
    }
    if key == "clientPortAddress" && !["127.0.0.1", "localhost", "0.0.0.0"].contains(&value) {
        return fail_with_message(format!(
            "{key}: a test server can listen only on 127.0.0.1 or 0.0.0.0"
        ));
    }
    if 1 < server_count && (SINGLE_SERVER_KEYS.contains(&key) || key.starts_with("server.")) {
        return fail_with_message(format!(
            "{key}: supported only for a single server, because members cannot share it"
        ));
    }
    check_relay_compatibility(key, value, server_count)?;
    Ok((key.to_owned(), value.to_owned()))
}

fn check_relay_compatibility(key: &str, value: &str, server_count: usize) -> io::Result<()> {
    if 1 < server_count
        && RELAY_INCOMPATIBLE_KEYS.contains(&key)
        && value.eq_ignore_ascii_case("true")
    {
        return fail_with_message(format!(
            "{key}: not supported in a partitionable ensemble; start single servers with \
             your own server.N lines"
        ));
    }
    Ok(())
}
