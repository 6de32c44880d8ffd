//! Audit log settings.
//!
//! Source: operations.md 9.2 (`ZKAuditProvider`).

use std::path::PathBuf;

use super::keys;
use super::reader::{ConfigReader, RawSetting};

/// Audit log settings, present if `audit.enable` is set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditSettings {
    /// The log directory: `-Dzookeeper.log.dir` or `ZOO_LOG_DIR`. Defaults to the working
    /// directory, as in ZooKeeper's `logback.xml`.
    pub directory: PathBuf,
}

impl AuditSettings {
    /// The class names of ZooKeeper's audit logger: the current name and the name used before 3.8.
    const AUDIT_LOGGER_CLASSES: [&str; 2] = [
        "org.apache.zookeeper.audit.Slf4jAuditLogger",
        "org.apache.zookeeper.audit.Log4jAuditLogger",
    ];

    pub(crate) fn read(reader: &mut ConfigReader) -> Option<Self> {
        let is_enabled = reader.read_bool(keys::AUDIT_ENABLE);
        let RawSetting { value, origin } = reader.read_or_default(keys::AUDIT_IMPL_CLASS);
        let directory = reader.read_string(keys::LOG_DIR);
        if !is_enabled {
            return None;
        }
        if !Self::AUDIT_LOGGER_CLASSES.contains(&value.as_str()) {
            let reason = format!("Couldn't initialize audit logger {value}");
            reader.report_error(
                origin,
                keys::AUDIT_IMPL_CLASS,
                reason,
                Self::AUDIT_LOGGER_CLASSES[0],
            );
        }
        let directory = if directory.is_empty() {
            keys::LOG_DIR.default_value()
        } else {
            directory.into()
        };
        Some(Self { directory })
    }
}
