//! Single settings that belong to none of the groups in [`Config`](crate::Config).
//!
//! Invariant: each key is parsed once, and the key table decides whether a reload replaces it.

use std::path::PathBuf;

use crate::clickhouse::read_max_read_bytes;
use crate::keys::{self, Key, Reload};
use crate::reader::{ConfigReader, RawSetting};
use crate::value::decode_java_long;

macro_rules! extensions {
    ($($(#[doc = $doc:literal])+ $name:ident: $kind:ty = $parse:path[$key:ident],)*) => {
        /// The settings that [`Config::extensions`](crate::Config::extensions) returns. Later
        /// releases add fields.
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct Extensions {
            $($(#[doc = $doc])+ pub $name: $kind,)*
        }

        impl Extensions {
            pub(crate) fn read(reader: &mut ConfigReader) -> Self {
                Self { $($name: $parse(reader, keys::$key),)* }
            }

            /// Takes the values of the reloadable keys from `new`.
            pub fn reload(&mut self, new: Self) {
                $(if keys::$key.reload == Reload::Live {
                    self.$name = new.$name;
                })*
            }
        }
    };
}

// Each row is `field: type = parser[KEY]`. A parser is a `fn(&mut ConfigReader, Key) -> type`.
extensions! {
    /// `4lw.mntr.dataState`: whether `mntr` includes the data state and the cluster ID.
    mntr_data_state: bool = ConfigReader::read_bool[MNTR_DATA_STATE],
    /// `admin.consolePublicDetails`: whether every console user sees sessions and the full status.
    public_console_details: bool = ConfigReader::read_bool[ADMIN_CONSOLE_PUBLIC_DETAILS],
    /// `clickhouse.maxReadBytes`, or `None` if it is derived from the available memory.
    clickhouse_max_read_bytes: Option<usize> = read_max_read_bytes[CLICKHOUSE_MAX_READ_BYTES],
    /// `leader.preferred`: whether a leader without this mark hands over to this member.
    is_preferred_leader: bool = ConfigReader::read_bool[LEADER_PREFERRED],
    /// `multiRead.maxOps`, or `None` if unlimited.
    multi_read_max_ops: Option<usize> = read_max_ops[MULTI_READ_MAX_OPS],
    /// `multiRead.maxResponseBytes`, or `None` if the default applies. Unlimited is `usize::MAX`.
    multi_read_max_bytes: Option<usize> = read_max_bytes[MULTI_READ_MAX_RESPONSE_BYTES],
    /// Whether `snapSizeLimitInKb` is set, which turns off early snapshots on a small volume.
    has_snapshot_size_limit: bool = read_is_set[SNAP_SIZE_LIMIT_IN_KB],
    /// `auditLogFile`, relative to [`AuditSettings::directory`](crate::AuditSettings::directory).
    audit_log_file: PathBuf = read_path[AUDIT_LOG_FILE],
}

fn read_path(reader: &mut ConfigReader, key: Key) -> PathBuf {
    let setting = reader.read_non_empty(key);
    setting.map_or_else(|| key.default_value(), |setting| setting.value.into())
}

fn read_is_set(reader: &mut ConfigReader, key: Key) -> bool {
    reader.read_non_empty(key).is_some()
}

/// As in Apache ZooKeeper, a number that is not positive removes a multiRead limit.
fn to_limit(number: i64) -> Option<usize> {
    usize::try_from(number).ok().filter(|&limit| limit > 0)
}

fn read_max_ops(reader: &mut ConfigReader, key: Key) -> Option<usize> {
    to_limit(reader.read_number(key))
}

fn read_max_bytes(reader: &mut ConfigReader, key: Key) -> Option<usize> {
    let RawSetting { value, origin } = reader.read_setting(key)?;
    let number = decode_java_long(&value);
    if number.is_none() {
        let text = format!("\"{value}\" is not a number; using the default");
        reader.report_warning(origin, key, text);
    }
    number.map(|number| to_limit(number).unwrap_or(usize::MAX))
}

#[cfg(test)]
mod tests {
    use crate::Config;

    fn parse(lines: &str) -> Config {
        let dir = tempfile::tempdir().unwrap();
        let text = format!("dataDir={}\nclientPort=2181\n{lines}", dir.path().display());
        Config::from_text(&text).unwrap_or_else(|errors| panic!("{errors}"))
    }

    #[test]
    fn key_is_parsed_by_its_declaration() {
        for (line, expected, warnings) in [
            ("", true, 0),
            ("4lw.mntr.dataState=FALSE", false, 0),
            ("4lw.mntr.dataState=yes", false, 1),
        ] {
            let config = parse(line);
            assert_eq!(config.extensions().mntr_data_state, expected);
            assert_eq!(config.warnings.len(), warnings, "{line}");
        }
    }

    #[test]
    fn multi_read_limits_are_parsed_as_in_apache() {
        for (value, ops, bytes, warnings) in [
            ("0x10", Some(16), Some(16), 0),
            ("0", None, Some(usize::MAX), 0),
            ("-1", None, Some(usize::MAX), 0),
            ("64M", None, None, 2),
        ] {
            let lines = format!("multiRead.maxOps={value}\nmultiRead.maxResponseBytes={value}");
            let config = parse(&lines);
            assert_eq!(config.extensions().multi_read_max_ops, ops, "{value}");
            assert_eq!(config.extensions().multi_read_max_bytes, bytes, "{value}");
            assert_eq!(config.warnings.len(), warnings, "{value}");
        }
    }

    #[test]
    fn reload_changes_only_reloadable_keys() {
        let mut config = parse("clickhouse.maxReadBytes=1");
        let new = parse("clickhouse.maxReadBytes=2\n4lw.mntr.dataState=false");
        config.extensions.reload(new.extensions);
        assert!(!config.extensions().mntr_data_state);
        assert_eq!(config.extensions().clickhouse_max_read_bytes, Some(1));
    }
}
