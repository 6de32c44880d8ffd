//! Compares the parts of a command's result that do not depend on times, ports or IDs.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::process::ExitStatusExt as _;

use compat_tests::output::CommandOutput;
use compat_tests::suite::SkipReason;
use serde_json::Value;

/// The kinds of events that only a busy machine causes.
const TIMING_EVENTS: [&str; 2] = ["paused", "slow-sync"];

/// The field names of the JSON objects at each path, such as `.members[]`.
type Fields = BTreeMap<String, BTreeSet<String>>;

/// Returns whether the command line itself was rejected, so that a comparison shows nothing.
pub(super) fn is_usage_error(output: &CommandOutput) -> bool {
    matches!(exit_code(output), 126 | 127) || output.stderr.contains("Usage:")
}

/// Describes each difference from `before` to `after`.
pub(super) fn compare(before: &CommandOutput, after: &CommandOutput) -> Vec<String> {
    let mut found = Vec::new();
    if exit_code(before) != exit_code(after) {
        found.push(format!(
            "exit code {} became {}",
            exit_code(before),
            exit_code(after)
        ));
    }
    match (before.stderr.is_empty(), after.stderr.is_empty()) {
        (true, false) => found.push("standard error is no longer empty".to_owned()),
        (false, true) => found.push("standard error is now empty".to_owned()),
        _ => {}
    }
    found.extend(compare_fields(&json_fields(before), &json_fields(after)));
    let [old, new] = [before, after].map(table_headers);
    for index in 0..old.len().max(new.len()) {
        let [old, new] = [&old, &new].map(|headers| headers.get(index).map_or("", String::as_str));
        if old != new {
            found.push(format!("columns [{old}] became [{new}]"));
        }
    }
    found
}

fn json_fields(output: &CommandOutput) -> Fields {
    let mut fields = Fields::from([(String::new(), BTreeSet::new())]);
    // Some commands print their summary to standard error, because standard output has the data.
    for text in [&output.stdout, &output.stderr] {
        let values = match serde_json::from_str(text) {
            Ok(document) => vec![document],
            Err(_) => text
                .lines()
                .flat_map(serde_json::from_str::<Value>)
                .collect(),
        };
        for value in &values {
            collect_fields("", value, &mut fields);
        }
    }
    fields
}

/// Returns the columns of each table. A header has only capitals, and two spaces between columns.
fn table_headers(output: &CommandOutput) -> Vec<String> {
    let is_heading = |cell: &&str| {
        cell.starts_with(|first: char| first.is_ascii_uppercase())
            && !cell.contains(|other: char| other.is_lowercase() || other.is_ascii_digit())
    };
    let parse = |line: &str| {
        let cells = line
            .split("  ")
            .map(str::trim)
            .filter(|cell| !cell.is_empty());
        let cells: Vec<_> = cells.collect();
        (1 < cells.len() && cells.iter().all(is_heading)).then(|| cells.join(", "))
    };
    output.stdout.lines().filter_map(parse).collect()
}

/// Returns the exit code and the first lines of both streams.
pub(super) fn summarize(output: &CommandOutput) -> String {
    let mut summary = format!("exit code {}", exit_code(output));
    for (stream, text) in [("stdout", &output.stdout), ("stderr", &output.stderr)] {
        for line in text.lines().take(20) {
            summary += &format!("\n    {stream}: {line:.300}");
        }
    }
    summary
}

/// Returns the exit code, or 128 plus the number of a signal.
fn exit_code(output: &CommandOutput) -> i32 {
    let signal = output.status.signal().map(|signal| 128 + signal);
    output.code().or(signal).expect("an exit code or a signal")
}

fn collect_fields(path: &str, value: &Value, fields: &mut Fields) {
    match value {
        Value::Object(_) if TIMING_EVENTS.iter().any(|kind| value["kind"] == *kind) => {}
        Value::Object(members) => {
            let names = fields.entry(path.to_owned()).or_default();
            names.extend(members.keys().cloned());
            for (name, member) in members {
                collect_fields(&format!("{path}.{name}"), member, fields);
            }
        }
        Value::Array(items) => {
            for item in items {
                collect_fields(&format!("{path}[]"), item, fields);
            }
        }
        _ => {}
    }
}

/// Compares the objects that both outputs have. An empty list or a null is only another value.
fn compare_fields(before: &Fields, after: &Fields) -> Vec<String> {
    let mut found = Vec::new();
    for (path, old) in before {
        if let Some(new) = after.get(path) {
            found.extend(
                old.difference(new)
                    .map(|name| format!("removed JSON field {path}.{name}")),
            );
            found.extend(
                new.difference(old)
                    .map(|name| format!("added JSON field {path}.{name}")),
            );
        }
    }
    found
}

pub(super) fn changed_shapes_are_reported() -> Result<(), SkipReason> {
    let before = CommandOutput::new(0, "ID  LAST OP\n1   PING\n{\"a\":[{\"b\":1}]}", "");
    let after = CommandOutput::new(
        3,
        "ID  N  LAST OP\n1   2  PING\n{\"a\":[{\"c\":1}]}",
        "note",
    );
    let expected = [
        "exit code 0 became 3",
        "standard error is no longer empty",
        "removed JSON field .a[].b",
        "added JSON field .a[].c",
        "columns [ID, LAST OP] became [ID, N, LAST OP]",
    ];
    assert_eq!(compare(&before, &after), expected);
    let expected = ["removed JSON field .a", "columns [ID, LAST OP] became []"];
    assert_eq!(compare(&before, &CommandOutput::new(0, "", "")), expected);
    Ok(())
}

pub(super) fn changed_values_are_not_reported() -> Result<(), SkipReason> {
    let before = r#"{"a":[{"b":1}],"c":null,"events":[{"kind":"serving"}]}"#;
    let after = r#"{"a":[],"c":{"d":1},"events":[{"kind":"serving"},{"kind":"paused","ms":1}]}"#;
    let before = CommandOutput::new(0, &format!("ID  NAME\n1   a\n{before}"), "one note");
    let after = CommandOutput::new(0, &format!("ID    NAME\n1000  b\n{after}"), "another note");
    assert_eq!(compare(&before, &after), [""; 0]);
    Ok(())
}
