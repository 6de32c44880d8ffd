//! The configuration of a test's servers: defaults that suit tests, and what the test asks for.
//!
//! Invariant: a line that the test gives has its effect, or is refused or warned of by name.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::Path;

use ox_proto::properties::escaped;
use ox_server::config::{Config, Flag, Origin, Sources};

use super::{Arguments, fail};

/// The relays grow with the square of this.
const MOST_SERVERS: usize = 9;

/// Sessions may be short, and what else counts in ticks is as long as with the usual tick of 2 s.
const LINES: [(&str, &str); 6] = [
    ("tickTime", "200"),
    ("maxSessionTimeout", "40000"),
    ("initLimit", "100"),
    ("syncLimit", "50"),
    ("maxClientCnxns", "0"),
    ("clientPortAddress", "127.0.0.1"),
];

/// As properties, they give way to a test's lines and to its properties alike.
const PROPERTIES: [&str; 5] = [
    "zookeeper.4lw.commands.whitelist=*",
    // Only a power cut could tell: a killed server keeps what it has acknowledged.
    "zookeeper.forceSync=no",
    "zookeeper.preAllocSize=1024",
    // However long a partition has lasted, its end is noticed soon.
    "zookeeper.fastleader.minNotificationInterval=50",
    "zookeeper.fastleader.maxNotificationInterval=100",
];

/// What several servers cannot share.
const OF_ONE_SERVER: [&str; 5] = [
    "clientPort",
    "secureClientPort",
    "dataDir",
    "dataLogDir",
    "dynamicConfigFile",
];

/// Switches with which members would go around their relays, or not understand them.
const NOT_RELAYED: [&str; 3] = ["reconfigEnabled", "sslQuorum", "quorum.auth.enableSasl"];

pub(super) struct Settings {
    pub(super) servers: usize,
    /// 0 for any.
    pub(super) client_port: u16,
    /// `name=value`; the last of a name counts.
    pub(super) properties: Vec<String>,
    /// The test's own lines.
    lines: BTreeMap<String, String>,
}

impl Settings {
    pub(super) fn new(arguments: &Arguments) -> io::Result<Self> {
        let servers = arguments.servers;
        if !(1..=MOST_SERVERS).contains(&servers) {
            return fail(format!(
                "{servers} servers: there can be 1 to {MOST_SERVERS}"
            ));
        }
        let lines = arguments.lines.iter().map(|line| parse(line, servers));
        let mut lines: BTreeMap<_, _> = lines.collect::<io::Result<_>>()?;
        let client_port = lines.remove("clientPort").map_or(Ok(0), |text| {
            let number = text.parse();
            number.or_else(|_| fail(format!("clientPort: {text:?} is no port")))
        })?;
        let mut properties = Vec::from(PROPERTIES.map(str::to_owned));
        for property in &arguments.properties {
            let (name, value) = property.split_once('=').unwrap_or_default();
            check_relayed(name.trim_start_matches("zookeeper."), value, servers)?;
            properties.push(property.clone());
        }
        Ok(Self {
            servers,
            client_port,
            properties,
            lines,
        })
    }

    /// Whether the test puts an ensemble together by itself, as Curator's `TestingCluster` does.
    pub(super) fn names_peers(&self) -> bool {
        let members = self.lines.keys().filter(|key| key.starts_with("server."));
        1 < members.count() || self.lines.contains_key("dynamicConfigFile")
    }

    /// Makes the folder of a server. `members` are the values of its `server.N` lines.
    pub(super) fn write(
        &self,
        home: &Path,
        id: usize,
        client: SocketAddr,
        members: &[String],
    ) -> io::Result<()> {
        let Some(data) = home.to_str() else {
            return fail(format!("{}: TMPDIR must be UTF-8", home.display()));
        };
        let port = client.port().to_string();
        let mut lines = BTreeMap::from(LINES);
        lines.extend([("dataDir", data), ("clientPort", &port)]);
        lines.extend(self.lines.iter().map(|(key, value)| (&**key, &**value)));
        let lines = lines
            .iter()
            .map(|(key, value)| format!("{key}={}\n", escaped(value)));
        let members = (1..)
            .zip(members)
            .map(|(id, member)| format!("server.{id}={member}\n"));
        fs::create_dir(home)?;
        fs::write(home.join("myid"), id.to_string())?;
        fs::write(
            home.join("zoo.cfg"),
            lines.chain(members).collect::<String>(),
        )
    }

    /// Judges a written configuration as its server will, whose log nobody reads while tests pass.
    pub(super) fn check(&self, home: &Path) -> io::Result<()> {
        let flags = self.properties.iter();
        let sources = Sources {
            flags: flags
                .map(|text| Flag::parse(text, Origin::Arguments))
                .collect(),
            arguments: vec![home.join("zoo.cfg").display().to_string()],
            ..Sources::default()
        };
        let config = Config::load(&sources).or_else(|errors| {
            let problems: Vec<_> = errors.problems.iter().map(ToString::to_string).collect();
            fail(problems.join("; "))
        })?;
        for warning in config.warnings {
            if self.lines.contains_key(&warning.key) {
                eprintln!("oxkeeper test-server: {warning}");
            }
        }
        Ok(())
    }
}

fn parse(line: &str, servers: usize) -> io::Result<(String, String)> {
    let (key, value) = line.split_once('=').unwrap_or_default();
    let (key, value) = (key.trim(), value.trim());
    if key.is_empty()
        || !key
            .chars()
            .all(|c| c.is_alphanumeric() || "._-".contains(c))
    {
        return fail(format!(
            "{line:?} is no setting: write key=value or -Dname=value"
        ));
    }
    if key == "clientPortAddress" && !["127.0.0.1", "localhost", "0.0.0.0"].contains(&value) {
        return fail(format!(
            "{key}: a test server listens at 127.0.0.1 or 0.0.0.0"
        ));
    }
    if 1 < servers && (OF_ONE_SERVER.contains(&key) || key.starts_with("server.")) {
        return fail(format!(
            "{key}: only for a single server, because members cannot share it"
        ));
    }
    check_relayed(key, value, servers)?;
    Ok((key.to_owned(), value.to_owned()))
}

fn check_relayed(key: &str, value: &str, servers: usize) -> io::Result<()> {
    if 1 < servers && NOT_RELAYED.contains(&key) && value.eq_ignore_ascii_case("true") {
        return fail(format!(
            "{key}: not in an ensemble that can be partitioned; \
             start single servers with server.N lines of your own"
        ));
    }
    Ok(())
}
