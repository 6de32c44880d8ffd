//! Detects common mistakes in `zoo.cfg`: trailing comments, quoted values, accidental line
//! continuations and lookalike characters.
//!
//! Invariant: these checks only produce warnings. They never change a value or reveal a secret.

use ox_proto::properties::PropertyEntry;

use crate::keys;

/// The advice for a mistake in `dataDir` or `dataLogDir`. The mistake is part of the directory's
/// name, so correcting only the line selects another, empty directory.
const RENAME_FIRST: &str =
    "; if that directory has data, stop the server and rename it before you edit this line";

/// Returns a warning for each likely mistake in `entry`.
pub(crate) fn check_entry(entry: &PropertyEntry) -> Vec<String> {
    let PropertyEntry {
        line: _,
        key,
        value,
        latin1: _,
        continuation_line: swallowed,
    } = entry;
    let shown = if is_secret(key) {
        String::new()
    } else {
        format!(" (\"{value}\")")
    };
    let is_directory = keys::is_directory_key(key);
    let advice = if is_directory { RENAME_FIRST } else { "" };
    let mut warnings = Vec::new();
    for (text, part) in [(key, "key"), (value, "value")] {
        if let Some((c, name)) = text
            .chars()
            .find_map(|c| Some((c, describe_lookalike_char(c)?)))
        {
            let code = u32::from(c);
            warnings.push(format!("the {part} contains {name} (U+{code:04X}){advice}"));
        }
    }
    let safeguards = [
        keys::SESSION_LEASES,
        keys::KEEP_CONNECTIONS_ON_LEADER_CHANGE,
    ];
    let is_verbatim = !safeguards
        .iter()
        .any(|safeguard| safeguard.matches_name(key));
    if is_verbatim && find_trailing_comment(value).is_some() {
        let advice = if is_directory {
            RENAME_FIRST
        } else {
            "; move it to a separate line"
        };
        warnings.push(format!(
            "the trailing comment is treated as part of the value{shown}{advice}"
        ));
    }
    if is_verbatim && strip_quotes(value).is_some() {
        warnings.push(format!(
            "the quotes are treated as part of the value{shown}{advice}"
        ));
    }
    if let Some(line) = swallowed {
        warnings.push(format!(
            "a trailing backslash appends line {line} to the value{shown}{advice}"
        ));
    }
    warnings
}

/// Returns warnings, with their line numbers, about unquoted Kerberos paths in a JAAS file and
/// about Unicode characters that look like ASCII. Java treats such a character as part of the user
/// name or password. The warnings never include the line's text.
pub(crate) fn check_jaas(bytes: &[u8]) -> Vec<(usize, String)> {
    let text = String::from_utf8_lossy(bytes);
    let lines = text.lines().enumerate().filter_map(|(index, line)| {
        let comment = line.trim_start().starts_with(['/', '*']);
        if !comment && (line.contains("keyTab=/") || line.contains("ticketCache=/")) {
            let text = "a path needs quotes, because a slash begins a comment";
            return Some((index + 1, text.to_owned()));
        }
        let (c, name) = line
            .chars()
            .find_map(|c| Some((c, describe_lookalike_char(c)?)))?;
        let text = format!("the line contains {name} (U+{:04X})", u32::from(c));
        (!comment).then_some((index + 1, text))
    });
    lines.collect()
}

/// Returns `path` with any trailing comment, quotes or stray characters removed, or `None` if there
/// is nothing to remove.
pub(crate) fn strip_comment_quotes_and_whitespace(path: &str) -> Option<&str> {
    let without_comment = find_trailing_comment(path).map_or(path, |at| &path[..at]);
    let is_around = |c: char| c <= ' ' || describe_lookalike_char(c).is_some();
    let bare = without_comment.trim_matches(is_around);
    let bare = strip_quotes(bare).unwrap_or(bare).trim_matches(is_around);
    (bare != path && !bare.is_empty()).then_some(bare)
}

/// Returns whether the value of `key` must not appear in messages.
pub(crate) fn is_secret(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    ["password", "digest", "secret"]
        .iter()
        .any(|word| key.contains(word))
}

/// Returns the offset of a trailing comment, which the properties format treats as part of the
/// value.
fn find_trailing_comment(value: &str) -> Option<usize> {
    let after_blank = |at: &usize| value[..*at].ends_with([' ', '\t', '\u{a0}']);
    let sign = |sign| value.match_indices(sign).map(|(at, _)| at);
    sign("#").chain(sign("//")).filter(after_blank).min()
}

/// Returns the text inside the quotes, if `value` is quoted.
fn strip_quotes(value: &str) -> Option<&str> {
    ['"', '\'']
        .iter()
        .find_map(|&quote| value.strip_prefix(quote)?.strip_suffix(quote))
}

/// Describes `c` if it is invisible or easily confused with an ASCII character.
pub(crate) fn describe_lookalike_char(c: char) -> Option<&'static str> {
    Some(match c {
        '\t' | '\n' | '\r' => return None,
        '\u{a0}' | '\u{202f}' => "a no-break space",
        '\u{feff}' => "a byte-order mark",
        '\u{fffd}' => "an invalid UTF-8 byte",
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' => {
            "an invisible character"
        }
        '\u{2018}'..='\u{201f}' => "a typographic quote",
        '\u{2010}'..='\u{2015}' | '\u{2212}' => "a typographic dash",
        _ if c.is_control() => "a control character",
        _ if c != ' ' && c.is_whitespace() => "a typographic space",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use ox_proto::properties;

    use super::*;

    #[track_caller]
    fn assert_warnings(text: &str, expected: &[&str]) {
        let found: Vec<_> = properties::parse(text.as_bytes())
            .entries
            .iter()
            .flat_map(check_entry)
            .collect();
        assert_eq!(found, expected, "{text:?}");
    }

    #[test]
    fn common_mistakes_are_reported() {
        assert_warnings(
            "logFile=/d   # here",
            &[
                "the trailing comment is treated as part of the value (\"/d   # here\"); \
                 move it to a separate line",
            ],
        );
        assert_warnings(
            "logFile=\"/d\"",
            &["the quotes are treated as part of the value (\"\"/d\"\")"],
        );
        assert_warnings(
            "logFile=/d\\\nclientPort=1",
            &["a trailing backslash appends line 2 to the value (\"/dclientPort=1\")"],
        );
        assert_warnings(
            "clientPort\u{a0}=2181",
            &["the key contains a no-break space (U+00A0)"],
        );
        assert_warnings(
            "snapCount=\u{2013}1",
            &["the value contains a typographic dash (U+2013)"],
        );
    }

    #[test]
    fn mistake_in_a_directory_needs_a_rename() {
        for text in [
            "dataDir=/d # here",
            "dataLogDir=\"/d\"",
            "dataDir=/d\u{a0}",
            "dataDir=/d\\\nclientPort=1",
        ] {
            let warnings = check_entry(&properties::parse(text.as_bytes()).entries[0]);
            assert!(
                matches!(&warnings[..], [only] if only.ends_with(RENAME_FIRST)),
                "{warnings:?}"
            );
        }
    }

    #[test]
    fn valid_lines_produce_no_warning() {
        for text in [
            "server.1=h:1:2;3",
            "a=b#c",
            "dataDir=/srv/z\u{e4}h",
            "a=http://b",
            "a=b,\\\n  c",
            "a=b \"c\" d",
            "a=b\tc",
        ] {
            assert_warnings(text, &[]);
        }
    }

    #[test]
    fn warnings_omit_secret_values() {
        let text = "ssl.keyStore.password=\"geheim # 1\"";
        let entries = properties::parse(text.as_bytes()).entries;
        let warnings = entries.iter().flat_map(check_entry).collect::<String>();
        assert!(warnings.contains("comment") && warnings.contains("quotes"));
        assert!(!warnings.contains("geheim"), "{warnings}");
    }

    #[test]
    fn jaas_warnings_omit_line_contents() {
        let text = b"// it\xe2\x80\x99s\nServer {\r\nuser_a=\xe2\x80\x9cpw\xe2\x80\x9d\nuser_b=\"\xe4\"\n};";
        let expected = [
            (3, "the line contains a typographic quote (U+201C)"),
            (4, "the line contains an invalid UTF-8 byte (U+FFFD)"),
        ];
        let found = check_jaas(text);
        let found: Vec<_> = found
            .iter()
            .map(|(line, text)| (*line, text.as_str()))
            .collect();
        assert_eq!(found, expected);
    }

    #[test]
    fn stray_text_is_stripped_from_paths() {
        for (path, expected) in [
            ("/d # here", Some("/d")),
            ("\"/d\"", Some("/d")),
            ("/d\u{a0}", Some("/d")),
            ("\u{201c}/d\u{201d}", Some("/d")),
            ("/d", None),
            ("# here", None),
        ] {
            assert_eq!(
                strip_comment_quotes_and_whitespace(path),
                expected,
                "{path:?}"
            );
        }
    }
}
