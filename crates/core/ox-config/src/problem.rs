//! Configuration errors and warnings, and their locations.
//!
//! Invariant: each prints as one line. Control characters and invisible or lookalike characters are
//! escaped as `\uXXXX`.

use std::fmt::{self, Write as _};
use std::io;
use std::path::PathBuf;

use super::{keys, lint};

/// Where a setting was defined.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SettingOrigin {
    /// The command line.
    Arguments,
    /// A `-Dname=value` option in the named environment variable.
    Variable(&'static str),
    /// A configuration file, without a specific line.
    File(PathBuf),
    /// A line of a configuration file, counted from 1.
    Line(PathBuf, usize),
}

impl fmt::Display for SettingOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Variable(name) => f.write_str(name),
            Self::Arguments => f.write_str("command line"),
            Self::File(path) => write!(f, "{}", path.display()),
            Self::Line(path, line) => write!(f, "{}:{line}", path.display()),
        }
    }
}

/// The subject of a [`ConfigWarning`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum WarningKind {
    /// The contents of the `myid` file.
    MyId,
    /// A weak or rejected certificate, an expired CRL or a missing trust store.
    Certificate,
    /// A quorum certificate that does not name the host in this member's `server.N` line.
    WrongHost,
    /// This member's `server.N` line has no address of this host.
    ForeignAddress,
    /// The setting is valid, but must be the same on the other servers.
    MustMatch,
    /// The Java logging configuration has a file appender.
    FileAppender,
    /// `dataDir` or `dataLogDir` is a relative path.
    RelativePath,
    /// JVM options that have no effect.
    JvmOptions,
    Other,
}

/// The subject of a [`ConfigProblem`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ProblemKind {
    /// The `myid` file is unreadable, or its ID is invalid.
    MyId,
    /// The `myid` file at this path does not exist.
    MissingMyId(PathBuf),
    /// A TLS setting.
    Tls,
    Other,
}

/// An error that prevents startup. Prints as `file:line: key: reason (allowed: ...)`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct ConfigProblem {
    /// Where the setting was defined or, for a missing setting, the file in which it was expected.
    pub origin: SettingOrigin,
    /// The key as it was written; empty for a file that cannot be read.
    pub key: String,
    /// The error message. It matches Apache ZooKeeper's message for the same error, if there is
    /// one, because operators search for that text.
    pub reason: String,
    /// A description of the allowed values, or an empty string if `reason` needs no further
    /// explanation.
    pub allowed: String,
    /// The exit code that Apache ZooKeeper uses for this error, usually 2.
    pub exit_code: u8,
    /// The subject, for tools that react to it.
    pub kind: ProblemKind,
}

impl ConfigProblem {
    /// Creates an error that concerns no single key.
    pub fn new(origin: SettingOrigin, reason: impl Into<String>) -> Self {
        Self {
            origin,
            key: String::new(),
            reason: reason.into(),
            allowed: String::new(),
            exit_code: 2,
            kind: ProblemKind::Other,
        }
    }

    /// Returns whether changing or removing the setting can select other data or another ensemble.
    pub fn affects_data_or_membership(&self) -> bool {
        matches!(self.kind, ProblemKind::MyId | ProblemKind::MissingMyId(_))
            || is_data_or_membership_key(&self.key)
    }

    /// Returns whether the setting selects an authentication provider.
    pub fn is_about_auth_provider(&self) -> bool {
        let key = self.key.strip_prefix("zookeeper.").unwrap_or(&self.key);
        key.starts_with("authProvider") || keys::SSL_AUTH_PROVIDER.matches_name(key)
    }

    /// Returns whether the operating system denied access to a file. The errors of ox-kerberos
    /// carry their cause only as text.
    pub fn is_permission_denied(&self) -> bool {
        const EACCES: i32 = 13;
        let denied = io::Error::from_raw_os_error(EACCES).to_string();
        self.reason.contains(&denied)
    }
}

fn is_data_or_membership_key(key: &str) -> bool {
    keys::is_directory_key(key)
        || keys::DYNAMIC_CONFIG_FILE.matches_name(key)
        || ["server.", "group.", "weight."]
            .iter()
            .any(|prefix| key.starts_with(prefix))
}

/// A writer that escapes control characters and invisible or lookalike characters.
struct EscapingWriter<'a, 'b>(&'a mut fmt::Formatter<'b>);

impl fmt::Write for EscapingWriter<'_, '_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for c in text.chars() {
            if c.is_control() || lint::describe_lookalike_char(c).is_some() {
                write!(self.0, "\\u{:04X}", u32::from(c))?
            } else {
                self.0.write_char(c)?
            }
        }
        Ok(())
    }
}

impl fmt::Display for ConfigProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut f = EscapingWriter(f);
        write!(f, "{}: ", self.origin)?;
        if !self.key.is_empty() {
            write!(f, "{}: ", self.key)?;
        }
        f.write_str(&self.reason)?;
        if self.allowed.is_empty() {
            Ok(())
        } else {
            write!(f, " (allowed: {})", self.allowed)
        }
    }
}

/// A warning about an ineffective or suspicious setting. It does not prevent startup.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct ConfigWarning {
    /// The location of the setting.
    pub origin: SettingOrigin,
    /// The key as it was written; empty if the warning is about the file itself.
    pub key: String,
    /// The warning message.
    pub text: String,
    /// Whether to log the warning at ERROR level, as Apache ZooKeeper does.
    pub severe: bool,
    /// The subject, for tools that react to it.
    pub kind: WarningKind,
}

impl ConfigWarning {
    /// Returns whether changing or removing the setting can select other data or another ensemble.
    pub fn affects_data_or_membership(&self) -> bool {
        self.kind == WarningKind::MyId || is_data_or_membership_key(&self.key)
    }
}

impl fmt::Display for ConfigWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut f = EscapingWriter(f);
        write!(f, "{}: ", self.origin)?;
        if !self.key.is_empty() {
            write!(f, "{}: ", self.key)?;
        }
        f.write_str(&self.text)
    }
}

/// The errors that prevent startup, and any warnings.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}", problems.iter().map(ConfigProblem::to_string).collect::<Vec<_>>().join("\n"))]
pub struct ConfigErrors {
    /// The errors in file order; never empty.
    pub problems: Vec<ConfigProblem>,
    /// The warnings in file order.
    pub warnings: Vec<ConfigWarning>,
}

impl ConfigErrors {
    /// Returns the process exit code. It is 2, the code for an invalid configuration, unless every
    /// error is one that Apache ZooKeeper detects only after parsing the configuration.
    pub fn exit_code(&self) -> u8 {
        self.problems
            .iter()
            .map(|problem| problem.exit_code)
            .max()
            .unwrap_or(2)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;
    use crate::{Config, ConfigSources};

    fn load(dir: &Path, lines: &str) -> Result<Config, ConfigErrors> {
        let file = dir.join("myid-ssl.properties");
        let text = format!("dataDir={}\nclientPort=2181\n{lines}", dir.display());
        fs::write(&file, text).unwrap();
        Config::load(&ConfigSources {
            arguments: vec![file.display().to_string()],
            ..ConfigSources::default()
        })
    }

    #[test]
    fn kind_of_a_problem_does_not_depend_on_the_file_name() {
        let dir = tempfile::tempdir().unwrap();
        let members = "initLimit=5\nsyncLimit=2\nserver.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4";
        let my_id = dir.path().join("myid");
        let first = |lines| load(dir.path(), lines).unwrap_err().problems.remove(0);
        assert_eq!(first("tickTime=2s").kind, ProblemKind::Other);
        assert_eq!(first(members).kind, ProblemKind::MissingMyId(my_id.clone()));
        assert!(first("authProvider.1=com.example.Plugin").is_about_auth_provider());
        let tls = first("secureClientPort=2281\nssl.keyStore.location=/missing.pem");
        assert_eq!(tls.kind, ProblemKind::Tls);
        assert!(!tls.is_permission_denied());
        fs::write(&my_id, "one").unwrap();
        assert_eq!(first(members).kind, ProblemKind::MyId);
        fs::write(&my_id, "9").unwrap();
        assert_eq!(first(members).kind, ProblemKind::MyId);
    }

    #[test]
    fn kind_of_a_warning_does_not_depend_on_a_quoted_value() {
        let dir = tempfile::tempdir().unwrap();
        let lines = "snapCount=5000 # certificate, not an address of this host";
        let warnings = load(dir.path(), lines).unwrap().warnings;
        assert!(!warnings.is_empty());
        for warning in warnings {
            assert_eq!(warning.kind, WarningKind::Other, "{warning}");
        }
    }
}
