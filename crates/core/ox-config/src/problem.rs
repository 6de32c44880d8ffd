//! Configuration errors and warnings, and their locations.
//!
//! Invariant: each prints as one line. Control characters and invisible or lookalike characters are
//! escaped as `\uXXXX`.

use std::fmt::{self, Write as _};
use std::path::PathBuf;

use super::lint;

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

/// An error that prevents startup. Prints as `file:line: key: reason (allowed: ...)`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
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
pub struct ConfigWarning {
    /// The location of the setting.
    pub origin: SettingOrigin,
    /// The key as it was written; empty if the warning is about the file itself.
    pub key: String,
    /// The warning message.
    pub text: String,
    /// Whether to log the warning at ERROR level, as Apache ZooKeeper does.
    pub severe: bool,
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
