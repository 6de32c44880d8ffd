//! Recognizes the exporter among a JVM's options.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use ox_config::{Config, ListenConfig, read_text_file};
use ox_platform::java::JvmOption;

use crate::rules::Rules;
use crate::series::Naming;

const MAX_RULE_FILE_BYTES: u64 = 256 << 10;

/// How much of a jar's end is searched for the names of its entries, which are not compressed.
const JAR_DIRECTORY_BYTES: u64 = 4 << 20;

/// The option `-javaagent:JAR=[HOST:]PORT:FILE` of a JMX exporter.
#[derive(Clone, Debug)]
pub struct Agent {
    /// The text of the option.
    pub option: String,
    pub listen: ListenConfig,
    pub rule_file: PathBuf,
    naming: Naming,
}

impl Agent {
    /// Returns the first exporter in `options`.
    pub fn find(options: &[JvmOption]) -> Option<Self> {
        options.iter().find_map(|option| Self::parse(&option.text))
    }

    pub(crate) fn parse(option: &str) -> Option<Self> {
        let (jar, argument) = option.strip_prefix("-javaagent:")?.split_once('=')?;
        let syntax = regex_lite::Regex::new(r"^(?:([\w.-]+):|\[(.+)\]:)?(\d+):(.+)$");
        let parts = syntax.expect("the pattern is valid").captures(argument)?;
        let host = parts.get(1).or(parts.get(2));
        Some(Self {
            option: option.to_owned(),
            listen: ListenConfig {
                address: host.map(|host| host.as_str().to_owned()),
                port: parts[3].parse().ok()?,
                backlog: None,
            },
            rule_file: parts[4].into(),
            naming: identify_jar(jar.as_ref())?,
        })
    }

    /// Returns whether `config` gives the agent's port to Oxkeeper's own Prometheus endpoint.
    pub fn is_replaced_in(&self, config: &Config) -> bool {
        let mut ports = config.metrics.iter().flat_map(|metrics| &metrics.ports);
        ports.any(|port| port.listen.port == self.listen.port)
    }

    /// Reads the rule file.
    ///
    /// # Errors
    /// Names the file, and why it cannot be applied.
    pub fn load_rules(&self) -> Result<Rules, String> {
        let path = &self.rule_file;
        let load = || {
            let found = path.metadata().map_err(|error| error.to_string())?;
            if !found.is_file() {
                return Err("not a regular file".to_owned());
            }
            if found.len() > MAX_RULE_FILE_BYTES {
                return Err(format!(
                    "the file is larger than {MAX_RULE_FILE_BYTES} bytes"
                ));
            }
            let bytes = read_text_file(path).map_err(|error| error.to_string())?;
            Rules::parse(&String::from_utf8_lossy(&bytes), self.naming)
        };
        load().map_err(|reason| format!("{}: {reason}", path.display()))
    }
}

/// Returns the naming of the exporter in `jar`, or `None` for another agent. Deployments often
/// rename the jar, so its name counts only if it cannot be read.
fn identify_jar(jar: &Path) -> Option<Naming> {
    let (is_exporter, is_v1) = if let Some(entries) = read_jar_directory(jar) {
        (
            entries.contains("io/prometheus/jmx/"),
            entries.contains("io/prometheus/metrics/model/"),
        )
    } else {
        let name = jar.file_name()?.to_string_lossy();
        let is_exporter =
            name.contains("jmx") && (name.contains("prometheus") || name.contains("exporter"));
        (is_exporter, !name.contains("-0."))
    };
    is_exporter.then_some(if is_v1 { Naming::V1 } else { Naming::V0 })
}

fn read_jar_directory(jar: &Path) -> Option<String> {
    let length = jar.metadata().ok().filter(|found| found.is_file())?.len();
    let (mut file, mut bytes) = (File::open(jar).ok()?, Vec::new());
    file.seek(SeekFrom::Start(length.saturating_sub(JAR_DIRECTORY_BYTES)))
        .ok()?;
    file.take(JAR_DIRECTORY_BYTES)
        .read_to_end(&mut bytes)
        .ok()?;
    bytes.retain(u8::is_ascii);
    String::from_utf8(bytes).ok()
}
