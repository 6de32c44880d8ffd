//! Redacts the settings that the AdminServer reports.
//!
//! Invariant: no secret is included, regardless of how its line is written.

use std::collections::{BTreeMap, BTreeSet};

use ox_proto::properties::PropertyEntry;
use ox_secret::Secret;

use super::reader::{ConfigReader, RawSetting};

/// The placeholder for a redacted value.
const REDACTED_PLACEHOLDER: &str = "***";

/// The unparsed settings with secrets redacted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RedactedSettings {
    /// The text of the configuration file, if there is one.
    pub file: Option<String>,
    /// The system properties from the command line and the environment.
    pub properties: BTreeMap<String, String>,
    /// The values in the configuration file, kept only to detect changes.
    values: BTreeMap<String, Secret>,
}

impl RedactedSettings {
    pub(crate) fn read(reader: &mut ConfigReader) -> Self {
        let values = reader.file_settings().iter();
        let values = values.map(|(key, setting)| (key.clone(), Secret::new(&*setting.value)));
        Self {
            values: values.collect(),
            properties: Self::redact_properties(reader.system_properties()),
            file: reader.redacted_file.take(),
        }
    }

    /// Returns the keys whose values in the configuration file differ from those in `other`.
    pub fn changed_keys<'a>(&'a self, other: &'a Self) -> BTreeSet<&'a str> {
        let keys = self.values.keys().chain(other.values.keys());
        let changed = keys.filter(|key| self.values.get(*key) != other.values.get(*key));
        changed.map(String::as_str).collect()
    }

    /// Returns the value of `key` in the configuration file, redacted if it is a secret.
    pub fn file_value(&self, key: &str) -> Option<&str> {
        let value = self.values.get(key)?;
        Some(if is_secret(key) {
            REDACTED_PLACEHOLDER
        } else {
            value.reveal()
        })
    }

    fn redact_properties(flags: &BTreeMap<String, RawSetting>) -> BTreeMap<String, String> {
        let shown = |(name, setting): (&String, &RawSetting)| {
            let value = if is_secret(name) {
                REDACTED_PLACEHOLDER
            } else {
                &setting.value
            };
            (name.clone(), value.to_owned())
        };
        flags.iter().map(shown).collect()
    }
}

/// Returns the text of a file with secret values masked, along with any comment that mentions a
/// secret.
pub(crate) fn redact_secrets(bytes: &[u8], entries: &[PropertyEntry]) -> String {
    let secrets = entries.iter().filter(|entry| is_secret(&entry.key));
    let secrets: BTreeMap<_, _> = secrets.map(|entry| (entry.line, &entry.key)).collect();
    let text = String::from_utf8_lossy(bytes);
    let mut shown = String::with_capacity(text.len());
    let mut continues_secret = false;
    for (number, line) in (1..).zip(text.lines()) {
        if continues_secret {
            continues_secret = line.ends_with('\\');
            continue;
        }
        match secrets.get(&number) {
            Some(key) => {
                continues_secret = line.ends_with('\\');
                shown.push_str(&format!("{key}={REDACTED_PLACEHOLDER}"));
            }
            None if is_secret(line) => shown.push_str(&format!("# {REDACTED_PLACEHOLDER}")),
            None => shown.push_str(line),
        }
        shown.push('\n');
    }
    shown
}

/// Returns whether `text` may name a setting that holds a secret, even if the name is misspelled.
/// False positives are preferred over false negatives.
fn is_secret(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    let text = text.replace("keystore", "");
    [
        "pas",
        "auth",
        "digest",
        "secret",
        "credential",
        "token",
        "key",
    ]
    .iter()
    .any(|word| text.contains(word))
}

#[cfg(test)]
mod tests {
    use ox_proto::properties;

    use super::*;

    #[test]
    fn secrets_are_redacted() {
        let text = b"tickTime=2000\n\
            ssl.keyStore.password=hun\\\nter2\n\
            # old password: hunter1\n\
            \\u0073uperDigest : s:hunter3\n\
            DigestAuthenticationProvider.superDigest = super:hunter4\n\
            dataDir=/a\\\n/b\n";
        let shown = redact_secrets(text, &properties::parse(text).entries);
        let expected = "tickTime=2000\nssl.keyStore.password=***\n# ***\nsuperDigest=***\n\
            DigestAuthenticationProvider.superDigest=***\ndataDir=/a\\\n/b\n";
        assert_eq!(shown, expected);
    }
}
