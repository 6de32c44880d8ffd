//! Parses one properties file: `zoo.cfg` or its dynamic configuration file.
//!
//! Source: `QuorumPeerConfig.parse`; operations.md 1.1 and 1.2.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;

use ox_proto::properties;

use super::problem::SettingOrigin;
use super::reader::{ConfigReader, FileSettings, RawSetting};
use super::{keys, lint, redact, text};

pub(crate) fn load(path: &Path, flags: BTreeMap<String, RawSetting>) -> ConfigReader {
    let mut reader = ConfigReader::new(SettingOrigin::File(path.to_owned()), flags);
    let origin = reader.default_origin.clone();
    if let Some(settings) = read(&mut reader, path, origin, "") {
        reader.set_file(settings);
    }
    reader
}

/// Like [`load`], for a file that has already been read.
pub(crate) fn load_text(
    path: &Path,
    text: &text::TextFile,
    flags: BTreeMap<String, RawSetting>,
) -> ConfigReader {
    let mut reader = ConfigReader::new(SettingOrigin::File(path.to_owned()), flags);
    let settings = parse(&mut reader, path, text);
    reader.set_file(settings);
    reader
}

/// Reads the configuration file at `path`. `key` and `origin` identify the setting that refers to
/// the file.
///
/// Reports an error and returns `None` if the file is unreadable.
pub(crate) fn read(
    reader: &mut ConfigReader,
    path: &Path,
    origin: SettingOrigin,
    key: impl Display,
) -> Option<FileSettings> {
    reader.files.record(path);
    let text = match text::read_config(path) {
        Ok(text) => text,
        Err(error) => {
            let reason = format!("Error processing {}: {error}", path.display());
            reader.report_error(origin, key, reason, "a readable file");
            return None;
        }
    };
    Some(parse(reader, path, &text))
}

/// Parses the contents of the file at `path`. The last definition of a key wins.
///
/// Malformed lines are errors, and likely mistakes produce warnings.
pub(crate) fn parse(reader: &mut ConfigReader, path: &Path, text: &text::TextFile) -> FileSettings {
    let at = |line| SettingOrigin::Line(path.to_owned(), line);
    if text.had_bom {
        let text = "the file starts with a byte-order mark, so Apache ZooKeeper would not recognize \
         the first key";
        reader.report_warning(at(1), "", text);
    }
    let parsed = properties::parse(&text.bytes);
    let mut settings = FileSettings {
        shown: redact::redact_secrets(&text.bytes, &parsed.entries),
        ..FileSettings::default()
    };
    let mut utf8 = None;
    for entry in parsed.entries {
        let origin = at(entry.line);
        for warning in lint::check_entry(&entry) {
            reader.report_warning(origin.clone(), &entry.key, warning);
        }
        let properties::PropertyEntry {
            line, key, value, ..
        } = entry;
        match entry.latin1 {
            Some(latin1) => {
                utf8 = utf8.or(Some(line));
                settings.latin1.insert(key.clone(), latin1);
            }
            None => {
                settings.latin1.remove(&key);
            }
        }
        let setting = RawSetting { value, origin };
        if let Some(earlier) = settings.by_key.insert(key.clone(), setting) {
            let mut text = format!("duplicate key; overrides the value at {}", earlier.origin);
            if keys::is_directory_key(&key) {
                text += "; this line names the directory in use, so remove the earlier one";
            }
            reader.report_warning(at(line), &key, text);
        }
    }
    for line in parsed.malformed {
        let reason = "Malformed \\uxxxx encoding.";
        reader.report_error(at(line), "", reason, "four hex digits after \\u");
    }
    if let Some(line) = utf8 {
        let mut text =
            "decoded as UTF-8, but Apache ZooKeeper uses ISO-8859-1; use \\uXXXX escapes to be \
         compatible with both"
                .to_owned();
        if settings
            .latin1
            .keys()
            .any(|key| keys::is_directory_key(key))
        {
            text += ". In dataDir or dataLogDir, that can select another directory, so first stop \
                     the server and give the existing one the intended name";
        }
        reader.report_warning(at(line), "", text);
    }
    settings
}
