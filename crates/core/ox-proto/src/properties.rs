//! A parser for the `java.util.Properties` file syntax (operations.md 1.1).
//!
//! Invariant: every entry records its starting line for error messages. Any bytes are accepted;
//! only a malformed `\uXXXX` is an error. Non-ASCII values are kept in two forms: as UTF-8, and as
//! ISO-8859-1, which is how the JDK reads them.

use std::borrow::Cow;

use nom::branch::alt;
use nom::bytes::complete::{is_not, tag, take_while, take_while_m_n};
use nom::character::complete::{char, none_of, one_of};
use nom::combinator::{map, map_opt, opt, value};
use nom::multi::fold_many0;
use nom::sequence::preceded;
use nom::{IResult, Parser};

/// A `key=value` pair, unescaped and trimmed as in Apache ZooKeeper.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PropertyEntry {
    /// The 1-based line on which the entry starts.
    pub line: usize,
    /// The key, which is empty if the line begins with its separator.
    pub key: String,
    /// The value, which is empty if nothing follows the key.
    pub value: String,
    /// The value decoded as ISO-8859-1, as the JDK would read it, or `None` if that is the same as
    /// the UTF-8 decoding.
    pub latin1: Option<String>,
    /// The line number of a continuation line that looks like a separate entry, if there is one.
    /// Such a line is parsed as part of this entry, because the line before it ends in a backslash.
    pub continuation_line: Option<usize>,
}

/// The entries of a Java properties file in order of appearance, including duplicate keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Properties {
    /// The entries in file order. The caller must let later entries override earlier ones with the
    /// same key.
    pub entries: Vec<PropertyEntry>,
    /// The numbers of the lines that contain a `\u` escape without four hex digits. The JDK rejects
    /// a file with such a line.
    pub malformed: Vec<usize>,
}

/// The UTF-8 byte order mark. Some editors write it, and the JDK treats it as part of the first
/// key.
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Strips a leading UTF-8 byte order mark.
pub fn strip_bom(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(BYTE_ORDER_MARK).unwrap_or(bytes)
}

/// Parses a Java properties file. Lines that are not valid UTF-8 are decoded as ISO-8859-1, which
/// the JDK uses for every line. The encoding is chosen per line, so a comment in another encoding
/// does not affect a path on another line.
pub fn parse(bytes: &[u8]) -> Properties {
    let bytes = strip_bom(bytes);
    let latin1 = decode_latin1(bytes);
    let is_end = |byte: &u8| matches!(byte, b'\n' | b'\r');
    let lines = bytes.split_inclusive(is_end);
    let text: String = lines
        .map(|line| match std::str::from_utf8(line) {
            Ok(line) => Cow::Borrowed(line),
            Err(_) => Cow::Owned(decode_latin1(line)),
        })
        .collect();
    let mut properties = parse_text(&text);
    if text != latin1 {
        // Only ASCII characters delimit entries and keys, so both decodings yield the same entries.
        let others = parse_text(&latin1).entries;
        for (entry, other) in properties.entries.iter_mut().zip(others) {
            entry.latin1 = Some(other.value).filter(|value| *value != entry.value);
        }
    }
    properties
}

fn decode_latin1(bytes: &[u8]) -> String {
    bytes.iter().map(|&byte| char::from(byte)).collect()
}

pub fn parse_text(text: &str) -> Properties {
    let mut properties = Properties::default();
    for logical in logical_lines(text) {
        match parse_entry(&logical.text) {
            Ok((_, (key, value))) => properties.entries.push(PropertyEntry {
                line: logical.start,
                key: java_trim(&key).to_owned(),
                value: java_trim(&value).to_owned(),
                latin1: None,
                continuation_line: logical.swallowed,
            }),
            Err(_) => properties.malformed.push(logical.start),
        }
    }
    properties
}

/// Returns the file without the entries selected by `is_removed`. Comments and order are preserved,
/// and every line ends in a newline.
pub fn remove_entries(bytes: &[u8], is_removed: impl Fn(&str) -> bool) -> Vec<u8> {
    // Non-ASCII bytes are preserved regardless of their encoding.
    let text = decode_latin1(strip_bom(bytes));
    let entries = parse_text(&text).entries;
    let removed = entries.iter().filter(|entry| is_removed(&entry.key));
    let mut removed = removed.map(|entry| entry.line).peekable();
    let mut kept = String::new();
    let mut goes_on = false;
    for (index, natural) in physical_lines(&text).enumerate() {
        let begins = removed.next_if_eq(&(index + 1)).is_some();
        let backslashes = natural.len() - natural.trim_end_matches('\\').len();
        if begins || goes_on {
            goes_on = backslashes % 2 == 1;
        } else {
            kept.push_str(natural);
            kept.push('\n');
        }
    }
    kept.chars().filter_map(|c| u8::try_from(c).ok()).collect()
}

/// Escapes a value as ASCII text that the properties parser decodes to the original value. Leading
/// and trailing spaces and control characters are not preserved, because ZooKeeper trims them.
pub fn escape_value(value: &str) -> String {
    let mut written = String::new();
    for c in value.chars() {
        match c {
            '\\' => written.push_str("\\\\"),
            ' '..='~' => written.push(c),
            _ => {
                // Unicode escapes are UTF-16 code units.
                for unit in c.encode_utf16(&mut [0; 2]) {
                    written.push_str(&format!("\\u{unit:04X}"));
                }
            }
        }
    }
    written
}

/// Trims like Java's `String.trim`: removes characters up to U+0020 but not other Unicode
/// whitespace.
fn java_trim(text: &str) -> &str {
    text.trim_matches(|c| c <= ' ')
}

/// A logical line: an entry with its continuation lines.
struct LogicalLine {
    start: usize,
    text: String,
    /// The number of a continuation line that looks like a separate entry. See
    /// [`PropertyEntry::continuation_line`].
    swallowed: Option<usize>,
}

/// Splits the text into logical lines, dropping comments and blank lines. A line that ends in an
/// odd number of backslashes is joined with the next line.
fn logical_lines(text: &str) -> Vec<LogicalLine> {
    let mut lines = Vec::new();
    let mut joined: Option<LogicalLine> = None;
    for (index, natural) in physical_lines(text).enumerate() {
        let natural = natural.trim_start_matches(is_blank);
        let nothing_yet = joined.as_ref().is_none_or(|line| line.text.is_empty());
        if nothing_yet && (natural.is_empty() || natural.starts_with(['#', '!'])) {
            joined = None;
            continue;
        }
        let mut line = joined.take().unwrap_or(LogicalLine {
            start: index + 1,
            text: String::new(),
            swallowed: None,
        });
        if !nothing_yet && line.swallowed.is_none() && looks_like_entry(natural) {
            line.swallowed = Some(index + 1);
        }
        let backslashes = natural.len() - natural.trim_end_matches('\\').len();
        if backslashes % 2 == 1 {
            line.text.push_str(&natural[..natural.len() - 1]);
            joined = Some(line);
        } else {
            line.text.push_str(natural);
            lines.push(line);
        }
    }
    lines.extend(joined.filter(|line| !line.text.is_empty()));
    lines
}

/// Returns whether a line starts with a name and an equals sign.
fn looks_like_entry(line: &str) -> bool {
    let is_of_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let after = line.trim_start_matches(is_of_name);
    after.len() < line.len() && after.trim_start_matches(is_blank).starts_with('=')
}

fn physical_lines(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        if text.is_empty() {
            return None;
        }
        let end = text.find(['\r', '\n']).unwrap_or(text.len());
        let line = &text[..end];
        text = &text[end..];
        text = text
            .strip_prefix("\r\n")
            .or_else(|| text.get(1..))
            .unwrap_or("");
        Some(line)
    })
}

fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\x0c')
}

/// Parses a key and a value. They are separated by optional whitespace and at most one `=` or `:`.
fn parse_entry(input: &str) -> IResult<&str, (String, String)> {
    let separator = (
        take_while(is_blank),
        opt(one_of("=:")),
        take_while(is_blank),
    );
    map(
        (
            parse_text_until("=: \t\x0c"),
            separator,
            parse_text_until(""),
        ),
        |(key, _, value)| (key, value),
    )
    .parse(input)
}

/// Parses and unescapes text up to the first unescaped character in `delimiters`.
fn parse_text_until(delimiters: &'static str) -> impl FnMut(&str) -> IResult<&str, String> {
    move |input| {
        let stop = format!("{delimiters}\\");
        // Collect UTF-16, so that a surrogate pair written as two escapes becomes one character.
        let (rest, units) = fold_many0(
            alt((
                preceded(char('\\'), parse_escape).map(TextFragment::Unit),
                map(is_not(stop.as_str()), TextFragment::Plain),
            )),
            Vec::new,
            |mut units: Vec<u16>, piece| {
                match piece {
                    TextFragment::Unit(EscapeSequence::Code(unit)) => units.push(unit),
                    TextFragment::Unit(EscapeSequence::Literal(c)) => {
                        units.extend(c.encode_utf16(&mut [0; 2]).iter())
                    }
                    TextFragment::Plain(text) => units.extend(text.encode_utf16()),
                }
                units
            },
        )
        .parse(input)?;
        if rest.starts_with('\\') {
            // A malformed escape is the only error of this grammar.
            return Err(nom::Err::Failure(nom::error::Error::new(
                rest,
                nom::error::ErrorKind::Escaped,
            )));
        }
        Ok((rest, String::from_utf16_lossy(&units)))
    }
}

enum TextFragment<'a> {
    Unit(EscapeSequence),
    Plain(&'a str),
}

#[derive(Clone)]
enum EscapeSequence {
    Code(u16),
    Literal(char),
}

/// Parses the escape sequence after a backslash. An unknown escape yields the character itself.
fn parse_escape(input: &str) -> IResult<&str, EscapeSequence> {
    let hex = take_while_m_n(4, 4, |c: char| c.is_ascii_hexdigit());
    alt((
        map_opt(preceded(tag("u"), hex), |digits| {
            u16::from_str_radix(digits, 16)
                .ok()
                .map(EscapeSequence::Code)
        }),
        value(EscapeSequence::Literal('\t'), char('t')),
        value(EscapeSequence::Literal('\n'), char('n')),
        value(EscapeSequence::Literal('\r'), char('r')),
        value(EscapeSequence::Literal('\x0c'), char('f')),
        map(none_of("u"), EscapeSequence::Literal),
    ))
    .parse(input)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[track_caller]
    fn assert_parsed_entries(text: &str, expected: &[(usize, &str, &str)]) {
        let entries = parse(text.as_bytes()).entries;
        let found: Vec<_> = entries
            .iter()
            .map(|e| (e.line, e.key.as_str(), e.value.as_str()))
            .collect();
        assert_eq!(found, expected, "{text:?}");
    }

    #[test]
    fn removing_entries_preserves_other_lines() {
        let text = "# server.1 is here\nserver.1=a\\\n  b\n\nserver.2 c\r\ntickTime=2\\\n00\nx=é";
        let removed = |key: &str| key.starts_with("server.");
        assert_eq!(
            String::from_utf8(remove_entries(text.as_bytes(), removed)).unwrap(),
            "# server.1 is here\n\ntickTime=2\\\n00\nx=é\n"
        );
        assert_eq!(remove_entries(b"a=\xe9\nserver.1=b", removed), b"a=\xe9\n");
    }

    #[test]
    fn separator_is_whitespace_with_optional_equals_or_colon() {
        assert_parsed_entries(
            "a b\na=b\na:b\na : b\n a\t=\x0cb",
            &[
                (1, "a", "b"),
                (2, "a", "b"),
                (3, "a", "b"),
                (4, "a", "b"),
                (5, "a", "b"),
            ],
        );
        assert_parsed_entries("a = = b", &[(1, "a", "= b")]);
        assert_parsed_entries("server.1=h:2888:3888", &[(1, "server.1", "h:2888:3888")]);
        assert_parsed_entries("server.1:h:2888", &[(1, "server.1", "h:2888")]);
        assert_parsed_entries("clientPort", &[(1, "clientPort", "")]);
        assert_parsed_entries("=x", &[(1, "", "x")]);
    }

    #[test]
    fn comments_start_only_at_beginning_of_line() {
        assert_parsed_entries(
            "# a=b \\\nc=d\n  ! e\n\ntickTime=2000 # x",
            &[(2, "c", "d"), (5, "tickTime", "2000 # x")],
        );
    }

    #[test]
    fn odd_number_of_backslashes_continues_line() {
        assert_parsed_entries(
            "a=b\\\n   c\nd=e\\\\\nf=g",
            &[(1, "a", "bc"), (3, "d", "e\\"), (4, "f", "g")],
        );
        assert_parsed_entries("a=b\\\r\n# c", &[(1, "a", "b# c")]);
        assert_parsed_entries("a=b\\\n\nc=d", &[(1, "a", "b"), (3, "c", "d")]);
        assert_parsed_entries("\\\n# comment\na=b", &[(3, "a", "b")]);
        assert_parsed_entries("a=b\\", &[(1, "a", "b")]);
    }

    #[test]
    fn all_line_endings_count_as_one_line() {
        assert_parsed_entries(
            "a=1\rb=2\r\nc=3\nd=4",
            &[(1, "a", "1"), (2, "b", "2"), (3, "c", "3"), (4, "d", "4")],
        );
    }

    #[test]
    fn escapes_are_resolved_and_unknown_escapes_drop_backslash() {
        assert_parsed_entries(r"p=C:\zk\data", &[(1, "p", "C:zkdata")]);
        assert_parsed_entries(r"p=C:\\zk\\data", &[(1, "p", r"C:\zk\data")]);
        assert_parsed_entries(r"a\ b\=c=d\te", &[(1, "a b=c", "d\te")]);
        assert_parsed_entries(r"k=\u00e9\ud83d\ude00", &[(1, "k", "\u{e9}\u{1f600}")]);
    }

    #[test]
    fn keys_and_values_are_trimmed_even_if_escaped() {
        assert_parsed_entries("a= b  \t", &[(1, "a", "b")]);
        assert_parsed_entries(r"a=\tb\ ", &[(1, "a", "b")]);
    }

    #[test]
    fn short_unicode_escape_reports_its_line() {
        let properties = parse(b"a=1\nb=\\u12x4\nc=\\uDEAD\nd\\u1=2");
        assert_eq!(properties.malformed, [2, 4]);
        assert_eq!(properties.entries.len(), 2);
    }

    /// Asserts that each parsed value, and its ISO-8859-1 decoding if that differs, matches
    /// `expected`.
    #[track_caller]
    fn check_decodings(bytes: &[u8], expected: &[(&str, Option<&str>)]) {
        let entries = parse(bytes).entries;
        let found = entries.iter();
        let found: Vec<_> = found
            .map(|entry| (entry.value.as_str(), entry.latin1.as_deref()))
            .collect();
        assert_eq!(found, expected);
    }

    #[test]
    fn lines_fall_back_to_latin1_and_keep_jdk_decoding() {
        let as_java = Some("\u{c3}\u{a9}");
        check_decodings(
            "a=1\nb=\u{e9}".as_bytes(),
            &[("1", None), ("\u{e9}", as_java)],
        );
        check_decodings(b"b=\xe9", &[("\u{e9}", None)]);
        check_decodings(b"# \xe9\r\nb=\xc3\xa9", &[("\u{e9}", as_java)]);
        check_decodings(b"b=\\u00C3\\u00A9", &[("\u{c3}\u{a9}", None)]);
    }

    #[test]
    fn byte_order_mark_is_stripped() {
        assert_parsed_entries("\u{feff}a=1", &[(1, "a", "1")]);
        let removed = |key: &str| key == "a";
        assert_eq!(
            remove_entries("\u{feff}a=1\nb=2".as_bytes(), removed),
            b"b=2\n"
        );
    }

    #[test]
    fn accidental_line_continuation_is_reported() {
        let swallowed = |text: &str| parse_text(text).entries[0].continuation_line;
        assert_eq!(swallowed("a=/d\\\nclientPort = 1"), Some(2));
        assert_eq!(swallowed("a=b,\\\n c,\\\n d=1"), Some(3));
        assert_eq!(swallowed("a=b,\\\n c d=1"), None);
        assert_eq!(swallowed("a=b\\\\\nc=1"), None);
        assert_eq!(swallowed("\\\nc=1"), None);
    }

    #[test]
    fn escaped_value_is_ascii_without_bare_backslash() {
        let written = escape_value("/C:\\\\u1 #=/\u{e9}\u{1f600}\\");
        assert_eq!(written, r"/C:\\\\u1 #=/\u00E9\uD83D\uDE00\\");
    }

    proptest! {
        #[test]
        fn escaped_value_round_trips(value in "/(\\PC|[\\\\u\n\r\t\x0c#!=: \u{e9}]){0,40}/") {
            let text = format!("a=1\nk={}\nb=2", escape_value(&value));
            prop_assert!(text.is_ascii());
            let entries = parse(text.as_bytes()).entries;
            prop_assert_eq!(entries.len(), 3);
            prop_assert_eq!(&entries[1].value, &value);
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..400)) {
            parse(&bytes);
        }

        #[test]
        fn both_decodings_have_the_same_entries(text in r"[\\ =:#!\r\nu0a\u{e9}\u{a0}\u{85}]{0,80}") {
            let lines = |properties: Properties| -> Vec<usize> {
                properties.entries.iter().map(|entry| entry.line).collect()
            };
            let read = lines(parse_text(&text));
            prop_assert_eq!(read, lines(parse_text(&decode_latin1(text.as_bytes()))));
        }

        #[test]
        fn special_characters_never_panic(text in r"[\\ =:#!\r\n\tuaf0-9\u{e9}\x0c]{0,120}") {
            parse(text.as_bytes());
        }

        #[test]
        fn fully_escaped_entry_round_trips(
            key in "[!-~]{1,12}", value in "[!-~]{0,12}",
        ) {
            let escape = |text: &str| -> String {
                text.encode_utf16().map(|unit| format!("\\u{unit:04x}")).collect()
            };
            let properties = parse(format!("{}={}", escape(&key), escape(&value)).as_bytes());
            let (latin1, swallowed) = (None, None);
            prop_assert_eq!(properties.entries, [PropertyEntry { line: 1, key, value, latin1, continuation_line: swallowed }]);
        }
    }
}
