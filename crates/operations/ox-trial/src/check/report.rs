//! The findings and the verdict of a readiness check.

use std::fmt::Display;
use std::io::{self, Write};
use std::path::PathBuf;

use indicatif::HumanBytes;
use ox_command::output::write_json_line;
use ox_command::srvr::Mode;
use ox_command::text::{escape_message, format_count};
use ox_config::{ConfigProblem, ConfigWarning, SettingOrigin};
use ox_proto::Zxid;
use serde_json::json;

/// A major, minor and patch version.
pub(super) type Release = (u32, u32, u32);

pub(crate) const SETTINGS_ADVICE: &str = "Put these lines in zoo.cfg before you switch, in place of any line with the same key. Apache \
     ZooKeeper also starts with them.";

#[derive(Default)]
pub(crate) struct Report {
    /// The process whose JVM flags were read.
    pub(crate) pid: Option<u32>,
    /// The version of the running server.
    pub(crate) version: Option<String>,
    /// The Java home of the running JVM, for the stand-in to record.
    pub(super) java_home: Option<PathBuf>,
    pub(super) release: Option<Release>,
    /// The running server's role, as in `srvr`.
    pub(super) mode: Option<Mode>,
    pub(super) runs_oxkeeper: bool,
    /// The lines for `zoo.cfg` that keep the JVM's data, logs, ports and behaviour.
    pub(crate) settings: Vec<String>,
    /// The files that the settings come from.
    pub(super) files: Vec<PathBuf>,
    /// The data, if it was loaded.
    pub(crate) data: Option<DataSummary>,
    /// Whether a server was found to be running.
    pub(super) is_running: bool,
    /// Whether the running server has answered `srvr` with its state.
    pub(super) is_serving: bool,
    /// Whether the quorum during this member's restart depends on voters that did not respond.
    pub(super) is_quorum_unknown: bool,
    blockers: Vec<(Finding, Topic)>,
    warnings: Vec<(Finding, Topic)>,
}

pub(crate) struct DataSummary {
    pub(crate) znodes: usize,
    pub(super) zxid: Zxid,
    pub(crate) tree_bytes: u64,
    /// The memory to provision for the server.
    pub(crate) recommended_bytes: u64,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(crate) what: String,
    pub(crate) remedy: String,
}

impl Finding {
    pub(crate) fn new(what: impl Display, remedy: impl Display) -> Self {
        let (what, remedy) = (what.to_string(), remedy.to_string());
        Self { what, remedy }
    }

    pub(crate) fn to_json(&self) -> serde_json::Value {
        json!({"what": self.what, "remedy": self.remedy})
    }
}

enum Topic {
    General,
    /// A port, log or metric that stops or moves.
    Stop,
    /// Behaviour that differs from the running release.
    Change,
    /// A message of the configuration parser, with the setting's location. It may quote a value,
    /// and a mistake in the file can put a password into any value or key.
    Setting(String),
    /// Something that could not be inspected, described without text from the configuration.
    Unknown(String),
}

impl Topic {
    fn setting(origin: &SettingOrigin, key: &str) -> Self {
        let name = key.trim_start_matches("-D");
        let names = [name, name.trim_start_matches("zookeeper.")];
        Self::Setting(if names.into_iter().any(ox_config::keys::is_known) {
            format!("{key} ({origin})")
        } else {
            format!("a setting ({origin})")
        })
    }
}

impl Report {
    /// Adds a reason why the server would not start, or would not serve its clients.
    pub(super) fn add_blocker(&mut self, what: impl Display, remedy: impl Display) {
        self.blockers
            .push((Finding::new(what, remedy), Topic::General));
    }

    /// Adds a blocker that is not a fault of the server, but something that could not be inspected.
    pub(super) fn add_unknown(&mut self, what: impl Display, remedy: impl Display) {
        let topic = Topic::Unknown(what.to_string());
        self.blockers.push((Finding::new(what, remedy), topic));
    }

    pub(super) fn add_unknown_setting(&mut self, problem: &ConfigProblem, remedy: &str) {
        let topic = Topic::Unknown(format!("the flags in {} are unknown", problem.origin));
        self.blockers.push((Finding::new(problem, remedy), topic));
    }

    pub(super) fn add_warning(&mut self, what: impl Display, remedy: impl Display) {
        self.warnings
            .push((Finding::new(what, remedy), Topic::General));
    }

    /// Adds a warning about something that stops or moves. These precede the other warnings.
    pub(super) fn add_stop(&mut self, what: impl Display, remedy: impl Display) {
        let position = self.stops().count();
        self.warnings
            .insert(position, (Finding::new(what, remedy), Topic::Stop));
    }

    /// Suggests a line for `zoo.cfg`. The value is escaped as in a Java properties file.
    pub(super) fn suggest_setting(&mut self, key: &str, value: impl Display) {
        let mut line = format!("{key}=");
        for unit in value.to_string().encode_utf16() {
            match u8::try_from(unit) {
                Ok(byte @ b' '..=b'~') if byte != b'\\' => line.push(byte.into()),
                _ => line += &format!("\\u{unit:04x}"),
            }
        }
        self.settings.push(line);
    }

    pub(crate) fn stops(&self) -> impl Iterator<Item = &Finding> {
        let warnings = self.warnings.iter();
        warnings.filter_map(|(finding, topic)| matches!(topic, Topic::Stop).then_some(finding))
    }

    pub(super) fn add_change(&mut self, change: Finding) {
        self.warnings.push((change, Topic::Change));
    }

    pub(super) fn add_setting_blocker(&mut self, problem: &ConfigProblem, remedy: &str) {
        let topic = Topic::setting(&problem.origin, &problem.key);
        self.blockers.push((Finding::new(problem, remedy), topic));
    }

    /// Adds a blocker for a setting with which the server starts, but would not serve.
    pub(super) fn add_warning_as_blocker(&mut self, warning: &ConfigWarning, remedy: &str) {
        let topic = Topic::setting(&warning.origin, &warning.key);
        self.blockers.push((Finding::new(warning, remedy), topic));
    }

    pub(super) fn add_setting_warning(
        &mut self,
        origin: &SettingOrigin,
        key: &str,
        finding: Finding,
    ) {
        self.warnings.push((finding, Topic::setting(origin, key)));
    }

    pub(crate) fn changes(&self) -> impl Iterator<Item = &Finding> {
        let warnings = self.warnings.iter();
        warnings.filter_map(|(finding, topic)| matches!(topic, Topic::Change).then_some(finding))
    }

    /// Returns what could not be inspected.
    pub(crate) fn unknowns(&self) -> impl Iterator<Item = Finding> {
        self.blockers
            .iter()
            .filter_map(|(finding, topic)| match topic {
                Topic::Unknown(what) => Some(Finding::new(what, &finding.remedy)),
                _ => None,
            })
    }

    /// Returns the other blockers, without text that is quoted from the configuration.
    pub(crate) fn shareable_blockers(&self) -> Vec<Finding> {
        to_shareable(&self.blockers, "cannot start because of")
    }

    /// Like [`Self::shareable_blockers`], for the warnings other than changes and stops.
    pub(crate) fn shareable_warnings(&self) -> Vec<Finding> {
        to_shareable(&self.warnings, "warns about")
    }

    pub(crate) fn print_blockers(&self, out: &mut impl Write) -> io::Result<()> {
        self.blockers.iter().try_for_each(|(finding, topic)| {
            let result = match topic {
                Topic::Unknown(_) => "is incomplete",
                _ => "found a blocker",
            };
            writeln!(out, "the check {result}: {}", escape_message(&finding.what))
        })
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.blockers.is_empty()
    }

    pub(super) fn print(&self, json: bool, out: &mut impl Write) -> io::Result<()> {
        let verdict = if self.is_ready() { "ready" } else { "blocked" };
        let files = self.files.iter().map(|file| file.display().to_string());
        let files: Vec<String> = files.collect();
        if json {
            return write_json_line(out, &self.to_json(verdict, &files));
        }
        let mut text = format!("Settings: {}", files.join(", "));
        text += &match self.pid {
            Some(pid) => format!(", and the JVM flags of process {pid}\n"),
            None => "\n".to_owned(),
        };
        if let Some(version) = &self.version {
            text += &format!("Running:  {version}\n");
        }
        if let Some(home) = &self.java_home {
            text += &format!("Java:     {}\n", home.display());
        }
        text += &match &self.data {
            Some(data) => format!(
                "Data:     {} at zxid {}\nMemory:   {} for the tree; provision {}\n",
                format_count(data.znodes, "znode"),
                data.zxid,
                HumanBytes(data.tree_bytes),
                HumanBytes(data.recommended_bytes)
            ),
            None => "Data:     not checked\n".to_owned(),
        };
        for (label, findings) in [("warning", &self.warnings), ("blocker", &self.blockers)] {
            for (Finding { what, remedy }, _) in findings {
                text += &format!("\n{label}: {what}\n remedy: {remedy}\n");
            }
        }
        writeln!(out, "{}", escape_message(&text))?;
        if !self.settings.is_empty() {
            writeln!(out, "# {SETTINGS_ADVICE}\n{}\n", self.settings.join("\n"))?;
        }
        let blockers = format_count(self.blockers.len(), "blocker");
        let warnings = format_count(self.warnings.len(), "warning");
        write!(out, "{verdict}: {blockers}, {warnings}")?;
        if let stops @ 1.. = self.stops().count() {
            write!(out, ", {stops} about what will stop")?;
        }
        if self.is_quorum_unknown {
            write!(out, "; check the other voters first")?;
        }
        writeln!(out)
    }

    fn to_json(&self, verdict: &str, files: &[String]) -> serde_json::Value {
        let list = |findings: &[(Finding, Topic)]| {
            Vec::from_iter(findings.iter().map(|(finding, _)| finding.to_json()))
        };
        let data = self.data.as_ref().map(|data| {
            json!({
                "znodes": data.znodes,
                "zxid": data.zxid.to_string(),
                "treeBytes": data.tree_bytes,
                "recommendedMemoryBytes": data.recommended_bytes,
            })
        });
        json!({
            "verdict": verdict,
            "files": files,
            "pid": self.pid,
            "version": self.version,
            "data": data,
            "blockers": list(&self.blockers),
            "warnings": list(&self.warnings),
            "settings": self.settings,
            "javaHome": self.java_home.as_ref().map(|home| home.to_string_lossy()),
        })
    }
}

fn to_shareable(findings: &[(Finding, Topic)], verb: &str) -> Vec<Finding> {
    let shareable = findings.iter().filter_map(|(finding, topic)| match topic {
        Topic::General => Some(finding.clone()),
        Topic::Change | Topic::Stop | Topic::Unknown(_) => None,
        Topic::Setting(setting) => Some(Finding::new(
            format!(
                "Oxkeeper {verb} {setting}. 'oxkeeper trial check' prints the reason, which is \
                 omitted here because it may quote a secret"
            ),
            &finding.remedy,
        )),
    });
    shareable.collect()
}
