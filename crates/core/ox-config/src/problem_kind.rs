//! Classifies errors and warnings for the tools that react to them.
//!
//! [`ConfigProblem`] and [`ConfigWarning`] are released types, and cannot gain a field. The
//! messages that a tool must recognize are therefore built from the constants here.
//!
//! Invariant: a path or a value that a message quotes does not affect its kind.

use std::io;
use std::path::Path;

use crate::keys;
use crate::problem::{ConfigProblem, ConfigWarning, SettingOrigin};

pub(crate) const MUST_MATCH: &str = "set the same value on every server and client of the ensemble";
pub(crate) const FILE_APPENDER: &str = "no effect: the file appender is ignored, and the log goes \
    to standard output; for a log file, set logFile in zoo.cfg";
pub(crate) const FOREIGN_ADDRESS_SUFFIX: &str = " is not an address of this host, so the server \
    cannot listen on it; correct the address or myid, or if it is a NAT or service address, set \
    quorumListenOnAllIPs=true";
pub(crate) const RELATIVE_PATH_SUFFIX: &str =
    " is relative. Prepend ./ to indicate that you're sure!";
pub(crate) const MY_ID_FILE_PREFIX: &str = "a number in ";
pub(crate) const WEAK_CERTIFICATE_PREFIX: &str = "this server's certificate is weak: ";
pub(crate) const WRONG_HOST_PREFIX: &str = "the certificate ";
pub(crate) const NO_TRUST_STORE_PREFIX: &str = "not set, so ";
pub(crate) const EXPIRED_CRL_SUFFIX: &str = ", so certificates from that CA are refused";

/// The subject of a [`ConfigWarning`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WarningKind {
    /// The contents of the `myid` file.
    MyId,
    /// A weak certificate, an expired CRL or a missing trust store.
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
    Other,
}

/// The subject of a [`ConfigProblem`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProblemKind<'a> {
    /// The `myid` file is unreadable, or its ID is invalid.
    MyId,
    /// The `myid` file at this path does not exist.
    MissingMyId(&'a Path),
    /// A TLS setting.
    Tls,
    Other,
}

impl ConfigWarning {
    pub fn kind(&self) -> WarningKind {
        let text = self.text.as_str();
        let is_about_certificate = text.ends_with(EXPIRED_CRL_SUFFIX)
            || [WEAK_CERTIFICATE_PREFIX, NO_TRUST_STORE_PREFIX]
                .iter()
                .any(|prefix| text.starts_with(prefix));
        if is_my_id_file(&self.origin) {
            WarningKind::MyId
        } else if is_tls_key(&self.key) && is_about_certificate {
            WarningKind::Certificate
        } else if is_tls_key(&self.key) && text.starts_with(WRONG_HOST_PREFIX) {
            WarningKind::WrongHost
        } else if text.ends_with(FOREIGN_ADDRESS_SUFFIX) {
            WarningKind::ForeignAddress
        } else if text == MUST_MATCH {
            WarningKind::MustMatch
        } else if text == FILE_APPENDER {
            WarningKind::FileAppender
        } else if text.ends_with(RELATIVE_PATH_SUFFIX) {
            WarningKind::RelativePath
        } else {
            WarningKind::Other
        }
    }

    /// Returns whether changing or removing the setting can select other data or another ensemble.
    pub fn affects_data_or_membership(&self) -> bool {
        is_my_id_file(&self.origin) || is_data_or_membership_key(&self.key)
    }
}

impl ConfigProblem {
    pub fn kind(&self) -> ProblemKind<'_> {
        if is_my_id_file(&self.origin) {
            ProblemKind::MyId
        } else if let Some(path) = self.allowed.strip_prefix(MY_ID_FILE_PREFIX) {
            ProblemKind::MissingMyId(Path::new(path))
        } else if is_tls_key(&self.key) {
            ProblemKind::Tls
        } else {
            ProblemKind::Other
        }
    }

    /// Returns whether changing or removing the setting can select other data or another ensemble.
    pub fn affects_data_or_membership(&self) -> bool {
        matches!(self.kind(), ProblemKind::MyId | ProblemKind::MissingMyId(_))
            || is_data_or_membership_key(&self.key)
    }

    /// Returns whether the setting selects an authentication provider.
    pub fn is_about_auth_provider(&self) -> bool {
        let key = self.key.strip_prefix("zookeeper.").unwrap_or(&self.key);
        key.starts_with("authProvider") || keys::SSL_AUTH_PROVIDER.matches_name(key)
    }

    /// Returns whether the operating system denied access to a file.
    pub fn is_permission_denied(&self) -> bool {
        const EACCES: i32 = 13;
        let denied = io::Error::from_raw_os_error(EACCES).to_string();
        self.reason.contains(&denied)
    }
}

fn is_my_id_file(origin: &SettingOrigin) -> bool {
    matches!(origin, SettingOrigin::File(path) if path.ends_with("myid"))
}

fn is_data_or_membership_key(key: &str) -> bool {
    keys::is_directory_key(key)
        || keys::DYNAMIC_CONFIG_FILE.matches_name(key)
        || ["server.", "group.", "weight."]
            .iter()
            .any(|prefix| key.starts_with(prefix))
}

fn is_tls_key(key: &str) -> bool {
    key.starts_with("ssl.") || key.contains(".ssl.")
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::{Config, ConfigErrors, ConfigSources};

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
        assert_eq!(first("tickTime=2s").kind(), ProblemKind::Other);
        assert_eq!(first(members).kind(), ProblemKind::MissingMyId(&my_id));
        assert!(first("authProvider.1=com.example.Plugin").is_about_auth_provider());
        let tls = first("secureClientPort=2281\nssl.keyStore.location=/missing.pem");
        assert_eq!(tls.kind(), ProblemKind::Tls);
        assert!(!tls.is_permission_denied());
        fs::write(&my_id, "one").unwrap();
        assert_eq!(first(members).kind(), ProblemKind::MyId);
    }

    #[test]
    fn kind_of_a_warning_does_not_depend_on_a_quoted_value() {
        let dir = tempfile::tempdir().unwrap();
        let lines = "snapCount=5000 # certificate, not an address of this host";
        let warnings = load(dir.path(), lines).unwrap().warnings;
        assert!(!warnings.is_empty());
        for warning in warnings {
            assert_eq!(warning.kind(), WarningKind::Other, "{warning}");
        }
    }
}
