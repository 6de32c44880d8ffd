//! Splits an input line into words.
//!
//! Words are separated by ASCII whitespace. Single or double quotes group text into one word, and
//! there are no escape sequences. An unmatched quote is ignored.
//! Source: `ZooKeeperMain.MyCommandOptions`.

/// The maximum number of words in a line. A short word needs many times its length in memory.
pub(crate) const MAX_WORDS: usize = 1_000_000;

/// Returns whether Java's `\s` matches. A full-width or no-break space is part of a word.
pub(crate) fn is_separator(character: char) -> bool {
    character.is_ascii_whitespace() || character == '\x0b'
}

pub(crate) fn split_words(line: &str) -> Vec<String> {
    words(line).map(str::to_owned).collect()
}

pub(crate) fn has_too_many_words(line: &str) -> bool {
    line.len() > MAX_WORDS && words(line).nth(MAX_WORDS).is_some()
}

fn words(mut rest: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        loop {
            rest = rest.trim_start_matches(is_separator);
            let first = rest.chars().next()?;
            let after = &rest[first.len_utf8()..];
            let split = match first {
                '"' | '\'' => after.split_once(first),
                _ => Some(rest.split_once(is_separator).unwrap_or((rest, ""))),
            };
            rest = split.map_or(after, |(_, next)| next);
            if let Some((word, _)) = split {
                return Some(word);
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_on_whitespace_outside_quotes() {
        for (line, expected) in [
            ("ls /", &["ls", "/"][..]),
            ("  ls\t /  ", &["ls", "/"]),
            (r#"create "/a b" 'c d'"#, &["create", "/a b", "c d"]),
            (r#"create /a "b 'c' d""#, &["create", "/a", "b 'c' d"]),
            (r#"get "/em"p"#, &["get", "/em", "p"]),
            (r#"get a"b c"#, &["get", "a\"b", "c"]),
            (r#"ls "/"#, &["ls", "/"]),
            (r#"ls """#, &["ls", ""]),
            (
                "set /a\u{3000}b c\u{a0}d",
                &["set", "/a\u{3000}b", "c\u{a0}d"],
            ),
            ("\u{a0}a\x0b\u{3000}", &["\u{a0}a", "\u{3000}"]),
            ("", &[]),
            ("   ", &[]),
        ] {
            assert_eq!(split_words(line), expected, "{line:?}");
        }
    }
}
