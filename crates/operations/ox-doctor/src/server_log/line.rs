//! Recognizes the parts of a log line, whatever its layout and whatever prefix a collector has added.

use crate::finding::Severity;
use crate::id::Id;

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
