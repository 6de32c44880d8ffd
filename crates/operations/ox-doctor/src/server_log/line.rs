//! Recognizes the parts of a log line, whatever its layout and whatever prefix a collector has added.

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
