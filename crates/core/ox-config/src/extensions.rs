//! The settings that have no field in [`Config`](crate::Config), whose released structs are frozen.
//!
//! Invariant: each key is parsed once, and the key table decides whether a reload replaces it.

use crate::clickhouse::read_max_read_bytes;
use crate::keys::{self, Reload};
use crate::problem::SettingOrigin;
use crate::reader::ConfigReader;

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
            pub(crate) fn reload(&mut self, new: Self) {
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
}

impl Default for Extensions {
    /// Returns the values of a configuration that sets none of the keys.
    fn default() -> Self {
        let mut empty = ConfigReader::new(SettingOrigin::Arguments, [].into());
        Self::read(&mut empty)
    }
}

#[cfg(test)]
mod tests {
    use crate::{Config, RedactedSettings};

    fn parse(lines: &str) -> Config {
        let text = format!("dataDir=/nonexistent\nclientPort=2181\n{lines}");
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
    fn reload_changes_only_reloadable_keys() {
        let mut config = parse("clickhouse.maxReadBytes=1");
        let new = parse("clickhouse.maxReadBytes=2\n4lw.mntr.dataState=false");
        config.redacted.reload(new.redacted);
        assert!(!config.extensions().mntr_data_state);
        assert_eq!(config.extensions().clickhouse_max_read_bytes, Some(1));
    }

    #[test]
    fn replacing_the_redacted_settings_restores_the_defaults() {
        let config = Config {
            redacted: RedactedSettings::default(),
            ..parse("admin.consolePublicDetails=true\n4lw.mntr.dataState=false")
        };
        assert_eq!(config.extensions(), parse("").extensions());
    }
}
