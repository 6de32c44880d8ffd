//! Recognizes the parts of a log line, whatever its layout and whatever prefix a collector has added.

use crate::finding::Severity;
use crate::id::Id;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Level {
    Error,
    BelowError,
}

/// Returns the first log level in a line.
pub(super) fn find_level(line: &str) -> Option<Level> {
    let mut words = line.split(|c: char| !c.is_ascii_alphabetic());
    words.find_map(|word| match word {
        "ERROR" | "FATAL" => Some(Level::Error),
        "WARN" | "INFO" | "DEBUG" | "TRACE" => Some(Level::BelowError),
        _ => None,
    })
}

/// Returns whether a line would be a comment in a `zoo.cfg`.
pub(super) fn is_comment(line: &str) -> bool {
    line.trim_start_matches(['\u{feff}', ' ', '\t'])
        .starts_with(['#', '!'])
}

/// Returns whether a line has a timestamp and a log level, and is not a comment.
pub(super) fn has_time_and_level(line: &str) -> bool {
    let is_time = |text: &[u8]| {
        matches!(
            text,
            [
                b'0'..=b'9',
                b':',
                b'0'..=b'5',
                b'0'..=b'9',
                b':',
                b'0'..=b'6'
            ]
        )
    };
    line.split('\r').any(|line| {
        let has_year = line
            .get(..4)
            .is_some_and(|year| year.bytes().all(|byte| byte.is_ascii_digit()));
        !is_comment(line)
            && (has_year || line.as_bytes().windows(6).any(is_time))
            && find_level(line).is_some()
    })
}

/// Returns the offset of the first qualified name of a Java exception that ends the line, or that a
/// colon follows. A stack frame has neither.
pub(super) fn find_exception(line: &str) -> Option<usize> {
    let mut offset = 0;
    line.split_inclusive([' ', '\t']).find_map(|word| {
        let start = offset;
        offset += word.len();
        let word = word.trim_end();
        let name = word
            .strip_suffix(':')
            .or((offset == line.len()).then_some(word))?;
        let is_exception = (name.ends_with("Exception") || name.ends_with("Error"))
            && name.contains('.')
            && name
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "._$".contains(c));
        is_exception.then_some(start)
    })
}

/// Returns a text or JSON line up to its `user` field, whose value a client has chosen.
pub(super) fn strip_user(line: &str) -> &str {
    let field = if line.starts_with('{') {
        r#","user":"#
    } else {
        " user="
    };
    line.split_once(field).map_or(line, |(start, _)| start)
}

/// Returns a line without the znode path in its message, which a client has chosen.
pub(super) fn strip_path(line: &str) -> &str {
    const MESSAGES_WITH_PATH: [&str; 2] = ["Quota exceeded", "slow request: "];
    let ends = MESSAGES_WITH_PATH.map(|message| Some(line.find(message)? + message.len()));
    &line[..ends.into_iter().flatten().min().unwrap_or(line.len())]
}

/// Returns the fault ID in an ERROR or WARN line, with the severity that its log level implies.
///
/// The ID appears as `(oxkeeper doctor explain ID-1)`, `[ID-1]` or `[ID-1; ...]`.
pub(super) fn parse_fault_id(line: &str) -> Option<(Id, Severity)> {
    let json_level = line
        .split_once(r#""level":""#)
        .filter(|_| line.starts_with('{'));
    let (_, level) = json_level.or_else(|| line.split_once(" - "))?;
    let severity = match level.split([' ', '"']).next()? {
        "ERROR" => Severity::Problem,
        "WARN" => Severity::Warning,
        _ => return None,
    };
    let after = |prefix: &str| {
        let (name, _) = line.rsplit_once(prefix)?.1.split_once([')', ']', ';'])?;
        Id::ALL.iter().find(|id| id.name() == name)
    };
    let id = after("(oxkeeper doctor explain ").or_else(|| after(" ["))?;
    Some((*id, severity))
}
