//! Settings for ClickHouse Keeper's protocol extensions, and Keeper's four-letter words.

use std::collections::BTreeSet;

use crate::keys::{self, CLICKHOUSE_EXTENSIONS, Key};
use crate::reader::ConfigReader;

/// The settings of the ClickHouse extensions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClickHouseSettings {
    /// `clickhouse.extensions`.
    pub extensions: bool,
    /// `clickhouse.availabilityZone`.
    pub availability_zone: Option<String>,
    /// The Keeper commands that `4lw.commands.whitelist` enables.
    pub whitelist: BTreeSet<KeeperCommand>,
}

impl ClickHouseSettings {
    pub(crate) fn read(reader: &mut ConfigReader) -> Self {
        let extensions = reader.read_strict_bool(CLICKHOUSE_EXTENSIONS);
        let zone = reader.read_setting(keys::CLICKHOUSE_AVAILABILITY_ZONE);
        let zone = zone.map(|zone| zone.value.trim().to_owned());
        let availability_zone = zone.filter(|zone| !zone.is_empty());
        let words = reader.read_list(keys::WHITELIST);
        let is_named = |command: &KeeperCommand| words.contains(command.name());
        if !extensions {
            let ignored = format!("is ignored without {CLICKHOUSE_EXTENSIONS}=true");
            if availability_zone.is_some() {
                reader.warn_about_key(
                    keys::CLICKHOUSE_AVAILABILITY_ZONE,
                    format!("the zone {ignored}"),
                );
            }
            for command in KeeperCommand::ALL.into_iter().filter(is_named) {
                let text = format!("\"{}\" {ignored}", command.name());
                reader.warn_about_key(keys::WHITELIST, text);
            }
        }
        let has_wildcard = words.contains("*");
        let whitelist = KeeperCommand::ALL
            .into_iter()
            .filter(|command| is_named(command) || has_wildcard && !command.changes_state());
        Self {
            extensions,
            availability_zone,
            whitelist: whitelist.collect(),
        }
    }
}

/// Reads `clickhouse.maxReadBytes`. Returns `None` if the default applies.
pub(crate) fn read_max_read_bytes(reader: &mut ConfigReader, key: Key) -> Option<usize> {
    let setting = reader.read_setting(key)?;
    let bytes = setting.value.trim().parse().ok().filter(|&bytes| bytes > 0);
    if bytes.is_none() {
        let text = format!(
            "\"{}\" is not a positive number of bytes; using the default",
            setting.value
        );
        reader.report_warning(setting.origin, key, text);
    }
    bytes
}

/// A four-letter word of ClickHouse Keeper that Apache ZooKeeper does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeeperCommand {
    /// Schedules a snapshot.
    Csnp,
    /// Lists the feature flags.
    Ftfl,
    /// Prints the positions of the log and the latest snapshot.
    Lgif,
    /// Requests leadership for this server.
    Rqld,
    /// Yields leadership to another server.
    Ydld,
}

impl KeeperCommand {
    const ALL: [Self; 5] = [Self::Csnp, Self::Ftfl, Self::Lgif, Self::Rqld, Self::Ydld];

    /// Parses a command from the first four bytes of a connection.
    pub fn from_bytes(first: [u8; 4]) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|command| command.name().as_bytes() == first)
    }

    /// Returns the name used in the whitelist.
    pub fn name(self) -> &'static str {
        match self {
            Self::Csnp => "csnp",
            Self::Ftfl => "ftfl",
            Self::Lgif => "lgif",
            Self::Rqld => "rqld",
            Self::Ydld => "ydld",
        }
    }

    /// Returns whether the command changes state, in which case `*` does not whitelist it.
    fn changes_state(self) -> bool {
        matches!(self, Self::Csnp | Self::Rqld | Self::Ydld)
    }
}

#[cfg(test)]
mod tests {
    use super::KeeperCommand::{Csnp, Ftfl, Lgif, Rqld, Ydld};
    use crate::Config;

    fn parse(lines: &str) -> Config {
        let dir = tempfile::tempdir().unwrap();
        let text = format!("dataDir={}\nclientPort=2181\n{lines}", dir.path().display());
        Config::from_text(&text).unwrap_or_else(|errors| panic!("{errors}"))
    }

    fn count_warnings(config: &Config, text: &str) -> usize {
        let warnings = config.warnings.iter();
        warnings.filter(|it| it.to_string().contains(text)).count()
    }

    #[test]
    fn wildcard_excludes_commands_that_change_state() {
        for (list, expected) in [
            ("ruok", &[][..]),
            ("*", &[Ftfl, Lgif]),
            ("*, rqld", &[Ftfl, Lgif, Rqld]),
            ("csnp,ydld,lgif", &[Csnp, Lgif, Ydld]),
        ] {
            let config = parse(&format!(
                "clickhouse.extensions=true\n4lw.commands.whitelist={list}"
            ));
            assert_eq!(count_warnings(&config, "ignored"), 0, "{list}");
            assert_eq!(Vec::from_iter(config.clickhouse.whitelist), expected);
        }
    }

    #[test]
    fn invalid_read_limit_falls_back_to_the_default() {
        for (value, expected) in [("5000", Some(5000)), ("0", None), ("1G", None)] {
            let config = parse(&format!("clickhouse.maxReadBytes={value}"));
            assert_eq!(config.extensions().clickhouse_max_read_bytes, expected);
            let warnings = count_warnings(&config, "not a positive number of bytes");
            assert_eq!(warnings, usize::from(expected.is_none()));
        }
    }

    #[test]
    fn settings_without_the_extensions_produce_warnings() {
        let lines = "clickhouse.availabilityZone=eu-1a\n4lw.commands.whitelist=*,csnp\n";
        let text = "is ignored without clickhouse.extensions=true";
        assert_eq!(count_warnings(&parse(lines), text), 2);
        let enabled = parse(&format!("{lines}clickhouse.extensions=true"));
        assert_eq!(count_warnings(&enabled, text), 0);
        assert_eq!(enabled.clickhouse.availability_zone.unwrap(), "eu-1a");
    }
}
