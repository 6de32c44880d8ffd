//! What the key table states about each key.

use std::fmt;
use std::str::FromStr;

/// A group of related configuration keys, which forms one section of the configuration reference.
#[cfg_attr(not(test), expect(dead_code, reason = "used by the reference page"))]
pub(super) struct KeySection {
    pub(super) title: &'static str,
    pub(super) introduction: &'static str,
    /// The key name prefixes for this section. Every key in the section exists once with each
    /// prefix.
    pub(super) prefixes: &'static [&'static str],
    /// Whether only clients read these keys.
    pub(super) client_only: bool,
}

/// A configuration key, or a family of keys if the name ends with `*`. It prints as its full name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Key {
    /// One of the prefixes of the key's section.
    prefix: &'static str,
    name: &'static str,
    pub(crate) place: KeySource,
    pub(crate) kind: ValueType,
    pub(crate) default: DefaultValue,
    pub(crate) support: SupportLevel,
    pub(crate) reload: Reload,
    /// The description of the key. For an ignored or rejected key, it is also the reason given in
    /// the warning or error.
    pub(crate) description: &'static str,
}

/// Declares a key that takes effect at the next restart.
pub(super) const fn key(
    name: &'static str,
    place: KeySource,
    kind: ValueType,
    default: DefaultValue,
    support: SupportLevel,
    description: &'static str,
) -> Key {
    Key {
        prefix: "",
        name,
        place,
        kind,
        default,
        support,
        reload: Reload::Restart,
        description,
    }
}

impl Key {
    pub(super) const fn on_reload(self, reload: Reload) -> Self {
        Self { reload, ..self }
    }

    pub(crate) const fn with_prefix(self, prefix: &'static str) -> Self {
        Self { prefix, ..self }
    }

    pub(crate) fn has_name(&self, name: &str) -> bool {
        name.strip_prefix(self.prefix) == Some(self.name)
    }

    /// Returns whether `name` equals this key's name or matches its wildcard pattern.
    pub(crate) fn matches_name(&self, name: &str) -> bool {
        match self.name.strip_suffix('*') {
            Some(start) => name.starts_with(start),
            None => self.has_name(name),
        }
    }

    pub(crate) fn is_wildcard_pattern(&self) -> bool {
        self.name.ends_with('*')
    }

    /// Returns the default value.
    ///
    /// # Panics
    /// Panics if the key has no literal default of type `T`, which user input cannot cause.
    pub(crate) fn default_value<T: FromStr>(&self) -> T {
        let value = match self.default {
            DefaultValue::Value(text) => text.parse().ok(),
            _ => None,
        };
        value.unwrap_or_else(|| panic!("the key table has no valid default for {self}"))
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.prefix, self.name)
    }
}

/// The sources from which a key is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeySource {
    /// The key is read only from the configuration file.
    File,
    /// The key is read from the configuration file, which takes precedence, or from
    /// `-Dzookeeper.key`.
    Property,
    /// The key is read only from the system property `-Dkey`.
    Flag,
}

/// The type of a configuration value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ValueType {
    Bool,
    Int,
    Float,
    Port,
    Path,
    Text,
    List,
}

impl ValueType {
    pub(crate) fn is_integer(self) -> bool {
        matches!(self, Self::Int | Self::Port)
    }
}

/// The default value of a configuration key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum DefaultValue {
    /// There is no default.
    Unset,
    /// A literal, written as in `zoo.cfg`.
    Value(&'static str),
    /// A description of a default that depends on other settings.
    Derived(&'static str),
}

/// How a running server treats a change to a key when it reloads its configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reload {
    /// The change takes effect at the next restart.
    Restart,
    /// The change is applied.
    Live,
    /// The change is applied unless `tickTime` has changed, from which the key's default derives.
    LiveWithSameTick,
    /// Like `Restart`, but a server with reconfiguration enabled rewrites the key itself.
    Rewritten,
}

/// Whether a configuration key is supported, ignored or rejected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SupportLevel {
    /// The key is supported: the configuration parser reads and applies it.
    Supported,
    /// The parser reads the key only in some configurations. In all others, the key is ignored with
    /// a warning that gives this reason.
    Conditional(&'static str),
    /// The key is a wildcard pattern, and the parser scans all settings for matching keys.
    Family,
    /// The parser reads the key, but it has no effect and produces no warning.
    Accepted,
    /// The key is ignored with a warning.
    Ignored,
    /// The key is ignored, with a warning unless it is empty or false.
    Unimplemented,
    /// The key is ignored, with a warning only in an ensemble. It never applies to a standalone server.
    IgnoredInEnsemble,
    /// Setting the key causes a startup error unless its value is empty or false, because ignoring
    /// the key would weaken security.
    Rejected,
    /// The parser reads the key, and rejects it if the TLS listener it belongs to is enabled.
    RejectedWithTls,
}

impl SupportLevel {
    /// Returns whether the parser looks up keys with this support level by name.
    pub(crate) fn is_read_by_parser(self) -> bool {
        use SupportLevel::{Accepted, Conditional, RejectedWithTls, Supported};
        matches!(
            self,
            Supported | Conditional(_) | Accepted | RejectedWithTls
        )
    }
}
