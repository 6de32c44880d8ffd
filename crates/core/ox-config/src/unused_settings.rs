//! Reports the settings that no component has read: ignored, rejected, misplaced and unknown keys.
//!
//! Invariant: if ignoring a setting would weaken security, it is a startup error. Any other unread
//! setting that could have had an effect produces a warning. Source: operations.md 1.12.

use std::collections::BTreeMap;

use crate::keys::{self, Key, KeySource, SupportLevel, ValueType};
use crate::problem::SettingOrigin;
use crate::reader::{ConfigReader, RawSetting};
use crate::value::is_empty_or_false;
use crate::{lint, providers};

const UNKNOWN_KEY_WARNING: &str = "unknown key, no effect";

/// Bounds the searches for a similar key, each of which scans the whole key table.
const MAX_WARNINGS_WITH_SUGGESTIONS: usize = 200;

const REQUIRE_SASL_HINT: &str =
    "to reject clients without SASL, set sessionRequireClientSASLAuth=true";

/// Keys that look like security settings but that no ZooKeeper server reads, each with advice on
/// what to use instead.
const INEFFECTIVE_SECURITY_KEYS: &[(&str, &str)] = &[
    (
        "requireClientAuthScheme",
        "to reject unauthenticated clients, set sessionRequireClientSASLAuth=true, or for other \
         schemes enforce.auth.enabled=true and enforce.auth.schemes",
    ),
    ("sasl.client", REQUIRE_SASL_HINT),
    (
        "maintain_connection_despite_sasl_failure",
        REQUIRE_SASL_HINT,
    ),
    (
        "client.secure",
        "to accept only TLS clients, set secureClientPort and remove clientPort",
    ),
    (
        "set.acl",
        "set it in Kafka's configuration, or restrict znodes with setAcl",
    ),
];

/// The configuration keys that control access or ensemble membership. Misspelling one of them
/// causes a startup error.
const SECURITY_KEYS: &[Key] = &[
    keys::ANY_SERVER,
    keys::SECURE_CLIENT_PORT,
    keys::SSL_QUORUM,
    keys::SESSION_REQUIRE_CLIENT_SASL_AUTH,
    keys::ENFORCE_AUTH_ENABLED,
    keys::ENFORCE_AUTH_SCHEMES,
    keys::ENSEMBLE_AUTH_NAME,
    keys::ANY_SSL,
    keys::ANY_QUORUM_AUTH,
    keys::ANY_AUTH_PROVIDER,
    keys::ANY_X509,
];

/// Prefixes of the properties of the JVM, of logging and of launchers, which are not reported as unknown.
const JVM_PREFIXES: &[&str] = &[
    "com.sun.",
    "file.encoding",
    "java.",
    "javax.",
    "jdk.",
    "kafka.logs.dir",
    "log4j.",
    "log4j2.",
    "logback.",
    "org.",
    "sun.",
    "user.",
    "zookeeper.audit.log",
    "zookeeper.auditlog.",
    "zookeeper.console.threshold",
    "zookeeper.jmx.",
    "zookeeper.log.",
    "zookeeper.tracelog.",
];

/// Reports every setting that no component has read. Must be called after all components have read
/// their settings.
pub(crate) fn check_unread_settings(reader: &mut ConfigReader) {
    // Apache ZooKeeper's parser rejects invalid values of these keys, so they are validated here too.
    for key in keys::all_keys().filter(is_ignored_file_key) {
        if key.kind == ValueType::Bool {
            reader.read_bool(key);
        } else {
            reader.read_int(key, "a number");
        }
    }
    check_connection_factory(reader);
    for (key, setting) in reader.file_settings().clone() {
        check_file_key(reader, &key, &setting);
    }
    let first_flag_warning = reader.warnings.len();
    for (name, setting) in reader.system_properties().clone() {
        check_flag(reader, &name, &setting);
    }
    merge_foreign_properties(reader, first_flag_warning);
}

/// Merges the warnings about the properties of other software into one for each origin. `first` is
/// the index of the first warning about a property.
fn merge_foreign_properties(reader: &mut ConfigReader, first: usize) {
    let foreign = reader.warnings.extract_if(first.., |warning| {
        warning.text == UNKNOWN_KEY_WARNING && !warning.key.starts_with("zookeeper.")
    });
    let mut names = BTreeMap::<_, Vec<_>>::new();
    for warning in foreign {
        names.entry(warning.origin).or_default().push(warning.key);
    }
    for (origin, names) in names {
        reader.report_warning(origin, names.join(", "), UNKNOWN_KEY_WARNING);
    }
}

fn is_ignored_file_key(key: &Key) -> bool {
    key.place == KeySource::File
        && !key.support.is_read_by_parser()
        && key.support != SupportLevel::Family
}

fn check_file_key(reader: &mut ConfigReader, key: &str, setting: &RawSetting) {
    let origin = setting.origin.clone();
    let value = &setting.value;
    if let Some(row) = keys::find_key(key).filter(is_ignored_file_key) {
        return report_unread_setting(reader, origin, key, value, row);
    }
    match reader.known.get(key) {
        Some(KeySource::File | KeySource::Property) => return,
        Some(KeySource::Flag) if crate::ContainerSettings::keeps_unused(key, value) => return,
        Some(KeySource::Flag) => {
            return reader.report_warning(origin, key, property_only_warning(key, value));
        }
        None => {}
    }
    if let Some(row) = find_unread_key_definition(key) {
        return report_unread_setting(reader, origin, key, value, row);
    }
    if reject_misspelled_security_key(reader, &origin, key, key, value) {
        return;
    }
    let is_flag = keys::find_key(key).is_some_and(|row| row.place == KeySource::Flag);
    let text = if is_flag {
        property_only_warning(key, value)
    } else {
        unknown_key_warning(reader, key)
    };
    reader.report_warning(origin, key, text);
}

fn property_only_warning(key: &str, value: &str) -> String {
    format!("no effect in this file; set it as a system property: -D{key}={value}")
}

fn file_only_warning(key: &str, value: &str) -> String {
    format!("no effect as a system property; set it in zoo.cfg: {key}={value}")
        + directory_caution(key)
}

/// Returns what to append to the suggestion to set `key`, if that would change a data directory.
fn directory_caution(key: &str) -> &'static str {
    if keys::is_directory_key(key) {
        " (that changes where the server looks for its data, so first stop it and move the files)"
    } else {
        ""
    }
}

fn check_flag(reader: &mut ConfigReader, name: &str, setting: &RawSetting) {
    let origin = setting.origin.clone();
    if let Some(row) = find_ignored_property(name) {
        return report_unread_setting(reader, origin, name, &setting.value, row);
    }
    if reader.known.get(name) == Some(&KeySource::Flag) {
        return;
    }
    if JVM_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
        return;
    }
    let text = match name.strip_prefix("zookeeper.") {
        Some(key) => {
            let known = reader.known.get(key).copied();
            let row =
                find_unread_key_definition(key).filter(|_| known != Some(KeySource::Property));
            if let Some(row) = row {
                return report_unread_setting(reader, origin, name, &setting.value, row);
            }
            match known {
                Some(KeySource::Property) => return,
                Some(KeySource::File) => file_only_warning(key, &setting.value),
                Some(KeySource::Flag) => format!("unknown property; did you mean -D{key}?"),
                None if reject_misspelled_security_key(
                    reader,
                    &origin,
                    name,
                    key,
                    &setting.value,
                ) =>
                {
                    return;
                }
                None => unknown_key_warning(reader, key),
            }
        }
        None => match (reader.known.get(name), find_unread_key_definition(name)) {
            (Some(KeySource::Property), _) => {
                format!("unknown property; did you mean -Dzookeeper.{name}?")
            }
            (Some(KeySource::File), _) => file_only_warning(name, &setting.value),
            (_, Some(row)) if row.place == KeySource::File => {
                file_only_warning(name, &setting.value)
            }
            (_, Some(row))
                if !matches!(row.support, SupportLevel::Family | SupportLevel::Rejected) =>
            {
                no_effect_warning(row)
            }
            (_, Some(_)) => format!("unknown property; did you mean -Dzookeeper.{name}?"),
            (_, None) => unknown_key_warning(reader, name),
        },
    };
    reader.report_warning(origin, name, text);
}

/// Reports an error for a key that differs from a security or membership key only in case, quotes
/// or invisible characters. Such a key is rejected because the operator would otherwise believe
/// that it is in effect. Returns whether the key was rejected.
fn reject_misspelled_security_key(
    reader: &mut ConfigReader,
    origin: &SettingOrigin,
    key_as_written: &str,
    key: &str,
    value: &str,
) -> bool {
    let is_visible =
        |c: &char| lint::describe_lookalike_char(*c).is_none() && !matches!(c, '"' | '\'');
    let plain: String = key.chars().filter(is_visible).collect();
    let plain = plain.to_lowercase();
    let intended = SECURITY_KEYS.iter().find(|name| {
        let lower = name.to_string().to_lowercase();
        match lower.strip_suffix('*') {
            Some(start) => plain.starts_with(start),
            None => plain == lower,
        }
    });
    let Some(intended) = intended.filter(|_| !is_empty_or_false(value)) else {
        return false;
    };
    let reason = if *intended == keys::ANY_SERVER {
        "unknown key that resembles a server.N line; ignoring it would drop this member"
    } else {
        "unknown key that resembles a security setting; ignoring it would weaken security"
    };
    let allowed = format!("{intended}, spelled exactly");
    reader.report_error(origin.clone(), key_as_written, reason, &allowed);
    true
}

/// Reports a setting that no component has read. The support level in its key definition,
/// `definition`, determines whether this is a warning or an error.
fn report_unread_setting(
    reader: &mut ConfigReader,
    origin: SettingOrigin,
    key: &str,
    value: &str,
    definition: Key,
) {
    let reason = match definition.support {
        SupportLevel::Family if providers::is_unsupported_provider(key, value) => {
            "only ZooKeeper's built-in authentication providers are supported"
        }
        SupportLevel::Rejected => definition.description,
        SupportLevel::Family => return,
        SupportLevel::IgnoredInEnsemble if !reader.in_ensemble => return,
        SupportLevel::Unimplemented if is_empty_or_false(value) => return,
        _ => return reader.report_warning(origin, key, no_effect_warning(definition)),
    };
    if !is_empty_or_false(value) {
        let reason = format!("{reason}; ignoring this setting would weaken security");
        reader.report_error(origin, key, reason, "unset or false");
    }
}

fn no_effect_warning(definition: Key) -> String {
    let reason = match definition.support {
        SupportLevel::Conditional(reason) => reason,
        _ => definition.description,
    };
    format!("no effect: {reason}")
}

/// Returns the key definition for a setting that no component has read. The setting may come from
/// the configuration file or from a system property with the `zookeeper.` prefix. An exact name
/// takes precedence over a wildcard pattern.
fn find_unread_key_definition(name: &str) -> Option<Key> {
    let applies = |key: &Key| {
        let is_reported =
            !key.support.is_read_by_parser() || matches!(key.support, SupportLevel::Conditional(_));
        is_reported && key.place != KeySource::Flag && !is_ignored_file_key(key)
    };
    let rows = keys::all_keys().filter(|key| key.matches_name(name) && applies(key));
    rows.min_by_key(Key::is_wildcard_pattern)
}

/// Returns the key definition of an ignored system property that has no `zookeeper.` prefix.
fn find_ignored_property(name: &str) -> Option<Key> {
    let mut rows = keys::all_keys().filter(|key| key.matches_name(name));
    rows.find(|key| key.place == KeySource::Flag && !key.support.is_read_by_parser())
}

/// Returns the warning for an unrecognized key, with a suggestion if there is a similar key.
fn unknown_key_warning(reader: &ConfigReader, key: &str) -> String {
    let bare = key.strip_prefix("zookeeper.").unwrap_or(key);
    if let Some((_, instead)) = INEFFECTIVE_SECURITY_KEYS
        .iter()
        .find(|(name, _)| name.eq_ignore_ascii_case(bare))
    {
        return format!("no effect on a server, here or in Apache ZooKeeper; {instead}");
    }
    if let Some((_, real_key)) = keys::DOCUMENTED_NAME_TO_ACTUAL_KEY
        .iter()
        .find(|(label, _)| *label == key)
    {
        return format!(
            "the ZooKeeper manual uses this name, but it is not a key; did you mean {real_key}?"
        );
    }
    if let Some(bare) = key.strip_prefix("zookeeper.") {
        return format!("keys in zoo.cfg do not take the zookeeper. prefix; did you mean {bare}?")
            + directory_caution(bare);
    }
    if reader.warnings.len() >= MAX_WARNINGS_WITH_SUGGESTIONS {
        return UNKNOWN_KEY_WARNING.to_owned();
    }
    let lowercase = key.to_lowercase();
    let length = lowercase.chars().count();
    let max_distance = |name: &str| 1 + name.len() / 8;
    let nearest = keys::server_keys()
        .filter(|known| !known.is_wildcard_pattern())
        .map(|known| known.to_string())
        // The edit distance is at least the difference in length, and slow to compute for a huge key.
        .filter(|name| length.abs_diff(name.len()) <= max_distance(name))
        .map(|name| (strsim::levenshtein(&lowercase, &name.to_lowercase()), name))
        .min();
    match nearest {
        Some((_, name)) if name == key => "no effect in this configuration".to_owned(),
        Some((distance, name)) if distance <= max_distance(&name) => {
            format!("unknown key, no effect; did you mean {name}?") + directory_caution(&name)
        }
        _ => UNKNOWN_KEY_WARNING.to_owned(),
    }
}

fn check_connection_factory(reader: &mut ConfigReader) {
    const KNOWN_FACTORIES: [&str; 2] = [
        "org.apache.zookeeper.server.NIOServerCnxnFactory",
        "org.apache.zookeeper.server.NettyServerCnxnFactory",
    ];
    let key = keys::SERVER_CNXN_FACTORY;
    let Some(RawSetting { value, origin }) = reader.read_setting(key) else {
        return;
    };
    if !KNOWN_FACTORIES.contains(&value.as_str()) {
        reader.report_warning(
            origin,
            key,
            format!("\"{value}\" is not a known connection factory and is ignored"),
        );
    }
}
