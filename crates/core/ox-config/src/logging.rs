//! The level, format and file of the server log.
//!
//! Invariant: a setting that asks for a log file produces either the file or a warning.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ox_proto::properties;

use super::keys::{self, Key};
use super::problem::{SettingOrigin, WarningKind};
use super::reader::{ConfigReader, RawSetting};
use super::sources::ConfigSources;
use super::{file, flags, text};

/// The least severe level that is logged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogLevel {
    Trace,
    Debug,
    #[default]
    Info,
    Warn,
    Error,
    Off,
}

impl LogLevel {
    /// Parses the name of a log4j level, ignoring case.
    fn parse(text: &str) -> Option<Self> {
        Some(match text.trim().to_ascii_uppercase().as_str() {
            "ALL" | "TRACE" => Self::Trace,
            "DEBUG" => Self::Debug,
            "INFO" => Self::Info,
            "WARN" => Self::Warn,
            "ERROR" | "FATAL" => Self::Error,
            "OFF" => Self::Off,
            _ => return None,
        })
    }
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogFormat {
    /// The layout of Apache ZooKeeper's console appender.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// The settings of the server log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoggingSettings {
    /// `logLevel`, which overrides all other sources of the level.
    pub level: Option<LogLevel>,
    /// The level in `-Dzookeeper.root.logger` or `ZOO_LOG4J_PROP`.
    pub root_logger_level: LogLevel,
    /// `logFormat`.
    pub format: LogFormat,
    /// The file that receives the log.
    pub file: Option<PathBuf>,
}

impl LoggingSettings {
    /// Reads only the log settings, using defaults for invalid ones, so that the errors of
    /// [`Config::load`](crate::Config::load) can be logged.
    pub fn load(sources: &ConfigSources) -> Self {
        let flags = sources.all_flags().0.into_iter();
        let flags = flags.map(flags::to_setting_entry).collect();
        let mut reader = match &sources.arguments[..] {
            // A pipe can be read only once.
            [path] if Path::new(path).is_file() => file::load(Path::new(path), flags),
            _ => ConfigReader::new(SettingOrigin::Arguments, flags),
        };
        Self::read(&mut reader)
    }

    pub(crate) fn read(reader: &mut ConfigReader) -> Self {
        let levels = "TRACE, DEBUG, INFO, WARN, ERROR, OFF";
        let level = reader
            .read_setting(keys::LOG_LEVEL)
            .and_then(|_| read_choice(reader, keys::LOG_LEVEL, levels, LogLevel::parse));
        let format = read_choice(reader, keys::LOG_FORMAT, "text, json", |text| {
            match text.trim().to_ascii_lowercase().as_str() {
                "text" => Some(LogFormat::Text),
                "json" => Some(LogFormat::Json),
                _ => None,
            }
        });
        let root = reader.read_or_default(keys::ROOT_LOGGER);
        let root_level = root.value.split(',').next();
        let file = read_file_path(reader, &root);
        if file.is_none() {
            warn_about_file_appenders(reader);
        }
        Self {
            level,
            root_logger_level: root_level.and_then(LogLevel::parse).unwrap_or_default(),
            format: format.unwrap_or_default(),
            file,
        }
    }
}

/// Returns whether the root logger has the ROLLINGFILE appender, but no console appender.
pub(crate) fn is_file_only(root_logger: &str) -> bool {
    appenders(root_logger).any(|(_, kind)| kind == Some(Appender::RollingFile))
        && !has_console_appender(root_logger)
}

pub(crate) fn has_console_appender(root_logger: &str) -> bool {
    appenders(root_logger).any(|(_, kind)| kind == Some(Appender::Console))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Appender {
    Console,
    RollingFile,
}

/// Returns the name of each appender of a root logger, and its kind if it is supported.
fn appenders(root_logger: &str) -> impl Iterator<Item = (&str, Option<Appender>)> {
    let names = root_logger.split(',').skip(1).map(str::trim);
    names.filter(|name| !name.is_empty()).map(|name| {
        let kind = match name.to_ascii_uppercase().as_str() {
            "CONSOLE" | "STDOUT" => Some(Appender::Console),
            "ROLLINGFILE" => Some(Appender::RollingFile),
            _ => None,
        };
        (name, kind)
    })
}

fn read_choice<T>(
    reader: &mut ConfigReader,
    key: Key,
    allowed: &str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Option<T> {
    let RawSetting { value, origin } = reader.read_or_default(key);
    let choice = parse(&value);
    if choice.is_none() {
        reader.report_error(origin, key, format!("unknown value \"{value}\""), allowed);
    }
    choice
}

/// Returns the path of the log file, if `logFile` or the ROLLINGFILE appender asks for one.
fn read_file_path(reader: &mut ConfigReader, root_logger: &RawSetting) -> Option<PathBuf> {
    let directory = PathBuf::from(reader.read_string(keys::LOG_DIR));
    let rolling_file = reader.read_non_empty(keys::ROLLING_LOG_FILE);
    let rolling_file =
        rolling_file.map_or_else(|| keys::ROLLING_LOG_FILE.default_value(), |it| it.value);
    let mut name = reader.read_non_empty(keys::LOG_FILE).map(|it| it.value);
    let RawSetting { value, origin } = root_logger;
    for (appender, kind) in appenders(value) {
        match kind {
            Some(Appender::Console) => {}
            Some(Appender::RollingFile) => name = name.or_else(|| Some(rolling_file.clone())),
            None => {
                let text = format!(
                    "the appender {appender} is ignored; for a log file, use ROLLINGFILE or \
                         set logFile"
                );
                reader.report_warning(origin.clone(), keys::ROOT_LOGGER, text);
            }
        }
    }
    name.map(|name| directory.join(name))
}

/// Warns about each logback or log4j configuration that would make Apache ZooKeeper write a log
/// file.
fn warn_about_file_appenders(reader: &mut ConfigReader) {
    for (name, property) in [
        ("logback.xml", "logback.configurationFile"),
        ("log4j.properties", "log4j.configuration"),
    ] {
        let path = match (
            reader.system_properties().get(property),
            &reader.default_origin,
        ) {
            (Some(setting), _) => PathBuf::from(setting.value.trim_start_matches("file:")),
            (None, SettingOrigin::File(config)) if !reader.is_inline => config.with_file_name(name),
            (None, _) => continue,
        };
        let Some(Ok(file)) = path.is_file().then(|| text::read(&path)) else {
            continue;
        };
        let asks_for_file = if path.extension().is_some_and(|it| it == "xml") {
            has_xml_file_appender(&String::from_utf8_lossy(&file.bytes))
        } else {
            has_log4j_file_appender(&file.bytes, reader.system_properties())
        };
        if asks_for_file {
            let text = "no effect: the file appender is ignored, and the log goes to standard output; \
                for a log file, set logFile in zoo.cfg";
            reader.report_warning(SettingOrigin::File(path), "", text);
            reader.classify_warning(WarningKind::FileAppender);
        }
    }
}

/// Returns whether an XML configuration uses a file appender other than the audit log's.
fn has_xml_file_appender(xml: &str) -> bool {
    let mut parts = xml.split("<!--");
    let mut active = parts.next().unwrap_or_default().to_owned();
    active.extend(parts.filter_map(|part| Some(part.split_once("-->")?.1)));
    let active = active.replace('\'', "\"");
    let tags = active.split('<').filter(|tag| tag.contains("FileAppender"));
    let names = tags.filter_map(|tag| tag.split_once("name=\"")?.1.split('"').next());
    // The bound keeps the search linear in the size of the file.
    names.take(100).any(|name| {
        !name.to_ascii_uppercase().contains("AUDIT") && active.contains(&format!("ref=\"{name}\""))
    })
}

/// Returns whether the root logger of a log4j configuration uses a file appender. As in log4j,
/// system properties override the file's variables.
fn has_log4j_file_appender(bytes: &[u8], flags: &BTreeMap<String, RawSetting>) -> bool {
    let entries = properties::parse(bytes).entries.into_iter();
    let values: BTreeMap<_, _> = entries.map(|entry| (entry.key, entry.value)).collect();
    let Some(root) = values.get("log4j.rootLogger") else {
        return false;
    };
    let variable = root
        .trim()
        .strip_prefix("${")
        .and_then(|it| it.strip_suffix('}'));
    let look_up = |name| {
        flags
            .get(name)
            .map(|it| &it.value)
            .or_else(|| values.get(name))
    };
    let root = variable.and_then(look_up).unwrap_or(root);
    root.split(',').skip(1).any(|name| {
        let class = values.get(&format!("log4j.appender.{}", name.trim()));
        class.is_some_and(|class| class.contains("FileAppender"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_referenced_xml_file_appenders_count() {
        let appender = "<appender name='F' class='ch.qos.logback.core.FileAppender'/>";
        let root = "<root><appender-ref ref='F'/></root>";
        assert!(has_xml_file_appender(&format!(
            "<!-- a -->{appender}{root}"
        )));
        assert!(!has_xml_file_appender(&format!("{appender}<!--{root}-->")));
        let audit = format!("{appender}{root}").replace("'F'", "'RFAAUDIT'");
        assert!(!has_xml_file_appender(&audit));
    }

    #[test]
    fn only_log4j_file_appenders_of_the_root_logger_count() {
        let has_file = |appenders: &str| {
            let text = format!(
                "zookeeper.root.logger=INFO, {appenders}\n\
                 log4j.rootLogger=${{zookeeper.root.logger}}\n\
                 log4j.appender.C=org.apache.log4j.ConsoleAppender\n\
                 log4j.appender.F=org.apache.log4j.RollingFileAppender\n"
            );
            has_log4j_file_appender(text.as_bytes(), &BTreeMap::new())
        };
        assert_eq!(["C", "C, F"].map(has_file), [false, true]);
    }

    #[test]
    fn root_logger_sets_the_level_and_the_file() {
        for (text, level, file) in [
            ("INFO,CONSOLE", LogLevel::Info, None),
            (
                "debug, CONSOLE, ROLLINGFILE",
                LogLevel::Debug,
                Some("/logs/zookeeper.log"),
            ),
            ("FATAL,CONSOLE", LogLevel::Error, None),
            ("OFF", LogLevel::Off, None),
            ("ALL", LogLevel::Trace, None),
            ("nonsense", LogLevel::Info, None),
        ] {
            let settings = LoggingSettings::load(&ConfigSources {
                log_dir: "/logs".to_owned(),
                jvm_flags: format!("-Dzookeeper.root.logger='{text}'"),
                ..ConfigSources::default()
            });
            let expected = (level, file.map(PathBuf::from));
            assert_eq!(
                (settings.root_logger_level, settings.file),
                expected,
                "{text}"
            );
        }
    }
}
