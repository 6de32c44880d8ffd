//! Java system properties: `-Dname=value` in `SERVER_JVMFLAGS`, `JVMFLAGS` and on the command line.
//!
//! Invariant: flags keep their order, and the last definition of a name wins, as in a JVM.

use super::problem::{ConfigWarning, SettingOrigin, WarningKind};
use super::reader::RawSetting;

const QUOTES: [char; 2] = ['\'', '"'];

/// A Java system property, set with `-Dname=value`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SystemProperty {
    /// The full name, such as `zookeeper.snapCount` or `jute.maxbuffer`.
    pub name: String,
    /// The property value, which is empty for a bare `-Dname`.
    pub value: String,
    /// Where the property was set.
    pub origin: SettingOrigin,
}

impl SystemProperty {
    /// Parses the `name=value` that follows `-D`.
    pub fn parse(text: &str, origin: SettingOrigin) -> Self {
        let (name, value) = text.split_once('=').unwrap_or((text, ""));
        Self {
            name: name.to_owned(),
            value: value.to_owned(),
            origin,
        }
    }
}

/// Converts a system property into a name and a setting, as stored by the configuration reader.
pub(crate) fn to_setting_entry(flag: SystemProperty) -> (String, RawSetting) {
    let SystemProperty {
        name,
        value,
        origin,
    } = flag;
    (name, RawSetting { value, origin })
}

/// Returns the `-Dname=value` option for a system property.
pub(crate) fn to_word(flag: &SystemProperty) -> String {
    format!("-D{}={}", flag.name, flag.value)
}

/// Extracts the `-D` flags from the value of `variable`. Any other JVM options are ignored, and
/// listed in one warning.
pub(crate) fn parse_flags_from_env_var(
    variable: &'static str,
    text: &str,
) -> (Vec<SystemProperty>, Option<ConfigWarning>) {
    let origin = SettingOrigin::Variable(variable);
    let (flags, other): (Vec<_>, Vec<_>) = split_flags(text)
        .into_iter()
        .partition(|word| word.starts_with("-D"));
    let flags = flags
        .iter()
        .map(|word| SystemProperty::parse(&word[2..], origin.clone()))
        .collect();
    (flags, describe_ignored_options(origin, &other))
}

/// Returns the warning that names JVM options without effect, unless there are none.
pub(crate) fn describe_ignored_options<'a>(
    origin: SettingOrigin,
    words: impl IntoIterator<Item = &'a String>,
) -> Option<ConfigWarning> {
    let names: Vec<_> = words.into_iter().map(|word| option_name(word)).collect();
    (!names.is_empty()).then(|| ConfigWarning {
        origin,
        key: String::new(),
        text: format!("JVM options have no effect: {}", names.join(" ")),
        severe: false,
        kind: WarningKind::JvmOptions,
    })
}

/// Returns an option without its value. Any other word may be part of an unquoted secret, so it is
/// elided.
pub(crate) fn option_name(word: &str) -> &str {
    let name = word.split('=').next().filter(|name| name.starts_with('-'));
    name.unwrap_or("...")
}

/// Quotes a word, so that [`split_flags`] returns it unchanged.
pub(crate) fn quote(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Splits `text` on whitespace. As in Apache ZooKeeper's scripts, quotes and backslashes are part
/// of a word, unless it [uses shell quoting](uses_shell_quoting).
pub(crate) fn split_flags(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut rest = text.trim_ascii_start();
    while let Some(plain) = rest.split_ascii_whitespace().next() {
        let (word, after) = if uses_shell_quoting(plain, rest) {
            parse_shell_word(rest)
        } else {
            (plain.to_owned(), &rest[plain.len()..])
        };
        words.push(word);
        rest = after.trim_ascii_start();
    }
    words
}

/// Returns whether `word`, with which `text` starts, has quotes around itself or its whole value,
/// or protects a space before something that a JVM would not accept as an option.
fn uses_shell_quoting(word: &str, text: &str) -> bool {
    let value = word.find('=').map_or("", |equals| &text[equals + 1..]);
    let next = text[word.len()..].trim_ascii_start();
    let is_continued = !next.is_empty()
        && !next.starts_with(['-', '@'])
        && !next.trim_start_matches(QUOTES).starts_with("-D");
    word.starts_with(QUOTES)
        || is_quoted_value(value)
        || is_continued && (word.contains(QUOTES) || word.ends_with('\\'))
}

/// Returns whether `text` starts with a quote that is closed at the end of a word, and that hides
/// no other property.
fn is_quoted_value(text: &str) -> bool {
    let Some(quote) = text.chars().next().filter(|c| QUOTES.contains(c)) else {
        return false;
    };
    let words = text[1..].split_ascii_whitespace().enumerate();
    // The bound keeps the search linear in the length of the text.
    words
        .take(100)
        .take_while(|(index, word)| *index == 0 || !word.starts_with("-D"))
        .any(|(_, word)| word.ends_with(quote))
}

/// Parses one word as a shell does, and returns it with the remaining text. An unterminated quote
/// ends before the next property.
fn parse_shell_word(text: &str) -> (String, &str) {
    let (mut word, mut quote) = (String::new(), None);
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        let after = rest.as_str();
        match (quote, c) {
            (None, _) if c.is_ascii_whitespace() => break,
            (Some(open), _)
                if c.is_ascii_whitespace() && after.starts_with("-D") && !after.contains(open) =>
            {
                break;
            }
            (None, '\'' | '"') => quote = Some(c),
            (Some(open), _) if c == open => quote = None,
            (None, '\\') => word.extend(rest.next()),
            (Some('"'), '\\') if after.starts_with(['"', '\\']) => word.extend(rest.next()),
            _ => word.push(c),
        }
    }
    (word, rest.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splitting_follows_shell_quoting() {
        let cases: [(&str, &[&str]); 7] = [
            ("  -Da=1   -Db=2\n", &["-Da=1", "-Db=2"]),
            ("-Da='x y' -Db=\"p \\\" q\"", &["-Da=x y", "-Db=p \" q"]),
            ("-Da=x\\ y ''", &["-Da=x y", ""]),
            ("-Da='open x", &["-Da=open x"]),
            (
                "-Da=it's -Db=1 -Dc=it's",
                &["-Da=it's", "-Db=1", "-Dc=it's"],
            ),
            (r"'-Da=it'\''s' -Db=x' 'y", &["-Da=it's", "-Db=x y"]),
            ("", &[]),
        ];
        for (text, expected) in cases {
            assert_eq!(split_flags(text), expected, "{text:?}");
        }
    }

    #[test]
    fn quotes_and_backslashes_within_a_value_are_kept() {
        for text in [
            r"-Dzookeeper.superUser=CORP\admin -Db=1",
            r"-Da=ends\ -Db=1",
            r#"-Da=p"ass"word -Db=x'y'z -Dc=a\\b"#,
            "-Da='open -Db=1 -Dc=closed'",
        ] {
            assert_eq!(split_flags(text), Vec::from_iter(text.split(' ')));
        }
        let mixed = format!(r#"{} -Db=x\y -Dc="x\y""#, quote(r"-Da=it's \ -Dx"));
        assert_eq!(
            split_flags(&mixed),
            [r"-Da=it's \ -Dx", r"-Db=x\y", r"-Dc=x\y"]
        );
        assert_eq!(split_flags("-Da=it's x -Db"), ["-Da=its x", "-Db"]);
    }

    #[test]
    fn other_jvm_options_produce_one_warning() {
        let (flags, warning) =
            parse_flags_from_env_var("JVMFLAGS", "-Xmx1g -Djute.maxbuffer=4096 -XX:+UseG1GC -Dx");
        let named: Vec<_> = flags
            .iter()
            .map(|f| (f.name.as_str(), f.value.as_str()))
            .collect();
        assert_eq!(named, [("jute.maxbuffer", "4096"), ("x", "")]);
        assert_eq!(
            warning.map(|w| w.to_string()).as_deref(),
            Some("JVMFLAGS: JVM options have no effect: -Xmx1g -XX:+UseG1GC")
        );
    }
}
