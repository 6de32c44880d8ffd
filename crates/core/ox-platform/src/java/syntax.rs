//! Splits the text of a JVM's option variables and option files into words. Source: java(1).

use std::iter::Peekable;
use std::str::Chars;

/// The limit on the words of a command. A class path of any length is one word. Splitting stops just
/// above the limit, because a word takes many times its length in memory.
pub(super) const MAX_WORDS: usize = 20_000;

/// Splits an option variable or a VM options file, in which quotes group and a backslash is an
/// ordinary character. Returns `None` if a quote is unmatched.
pub(super) fn split_quoted(text: &str) -> Option<Vec<String>> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    for c in text.chars() {
        if MAX_WORDS < words.len() {
            break;
        }
        match (quote, c) {
            (None, _) if c.is_ascii_whitespace() => words.extend(word.take()),
            (None, '\'' | '"') => quote = Some(c),
            (Some(open), _) if c == open => quote = None,
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    quote.is_none().then_some(words)
}

/// Splits an `@` file. Backslash escapes apply only within quotes, which end with the line.
pub(super) fn split_argument_file(text: &str) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut rest = text.chars().peekable();
    while words.len() <= MAX_WORDS
        && let Some(c) = rest.next()
    {
        match (quote, c) {
            (_, '\n' | '\r') => {
                quote = None;
                words.extend(word.take());
            }
            (None, _) if c.is_ascii_whitespace() => words.extend(word.take()),
            (None, '#') => {
                // The JVM also discards a word that a comment interrupts.
                word = None;
                while rest.next_if(|c| !matches!(c, '\n' | '\r')).is_some() {}
            }
            (None, '\'' | '"') => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (Some(open), _) if c == open => quote = None,
            (Some(_), '\\') => word.get_or_insert_default().extend(unescape(&mut rest)),
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    words
}

/// Returns the character that an escape stands for, or `None` for a continued line.
fn unescape(rest: &mut Peekable<Chars<'_>>) -> Option<char> {
    match rest.next()? {
        '\n' | '\r' => {
            while rest.next_if(char::is_ascii_whitespace).is_some() {}
            None
        }
        'n' => Some('\n'),
        'r' => Some('\r'),
        't' => Some('\t'),
        'f' => Some('\u{c}'),
        other => Some(other),
    }
}
