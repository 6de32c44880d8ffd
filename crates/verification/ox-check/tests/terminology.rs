//! Rejects nonstandard terms in the Rust sources, the manual, the makefiles and the shipped
//! configuration files.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::path::Path;

use regex::Regex;

/// Patterns for disallowed terms, each with the standard term to use instead. A space in a pattern
/// also matches a line break or a word boundary within an identifier.
const REJECTED_TERMS: &[(&str, &str)] = &[
    ("servers? alone", "standalone server"),
    ("stays? outside", "is fenced"),
    ("sets? ([a-z]+ ){0,3}aside", "quarantine"),
    ("mend(s|ed|ing)?", "repair, fix"),
    ("whole state", "snapshot (SNAP)"),
    ("orderly stop", "clean shutdown"),
    ("slips?", "operator error, misconfiguration"),
    ("st(ands?|anding|ood) still", "stall, hang"),
    ("ma(kes?|de|king) way", "step down, yield"),
    ("patience", "timeout"),
    ("strangers?", "unauthenticated client, unknown peer"),
    ("anew", "again, from scratch"),
    ("folders?", "directory; parent znode"),
    ("(the|its|their) road", "path, pipeline"),
    ("in force", "active, in effect"),
    ("the gate", "CI, the test suite"),
    ("the data are", "the data is"),
    ("living ensemble", "running ensemble"),
    ("name of (the|its) data", "cluster ID"),
    ("watching over", "monitoring"),
];

/// Directories with build output, runtime data or files captured from other programs.
const SKIPPED_DIRS: [&str; 5] = ["target", "data", "fixtures", "golden", "node_modules"];

/// The checked files, by the end of their names.
const CHECKED_SUFFIXES: &[&str] = &[
    ".rs",
    ".md",
    ".mk",
    "Makefile",
    ".cfg",
    ".service",
    ".spec",
    ".timer",
    ".tpl",
    ".yaml",
    ".yml",
    "Cargo.toml",
    "Dockerfile",
    "NOTES.txt",
    "control",
    "dashboard.json",
    "environment",
    "logrotate",
];

#[test]
fn repository_uses_standard_terms() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(3);
    let (checker, mut problems, mut checked) = (TerminologyChecker::new(), Vec::new(), 0);
    let mut pending = vec![root.unwrap().to_owned()];
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
            let (path, name) = (entry.path(), entry.file_name().into_string().unwrap());
            let is_text = CHECKED_SUFFIXES.iter().any(|end| name.ends_with(end));
            if name.starts_with('.') || SKIPPED_DIRS.contains(&&*name) || path.ends_with(file!()) {
                continue;
            } else if entry.file_type().unwrap().is_dir() {
                pending.push(path);
            } else if is_text {
                checked += 1;
                let text = format!("{name} {}", fs::read_to_string(&path).unwrap());
                let found = checker.find_rejected_terms(&text);
                problems.extend(found.iter().map(|it| format!("{}:{it}", path.display())));
            }
        }
    }
    assert!(checked > 500, "only {checked} files were found");
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn terms_are_found_in_identifiers_and_across_lines() {
    let checker = TerminologyChecker::new();
    for text in [
        "a Folder.",
        "fn in_folder()",
        "IsInForce",
        "/// in\n/// force",
        "# in\n  # force",
    ] {
        assert_eq!(checker.find_rejected_terms(text).len(), 1, "{text}");
    }
    for text in ["recommended", "within forceSync", "the gateway"] {
        assert_eq!(checker.find_rejected_terms(text), [""; 0], "{text}");
    }
}

struct TerminologyChecker {
    /// A regex that matches any rejected term, with one capture group per term.
    terms: Regex,
}

impl TerminologyChecker {
    fn new() -> Self {
        let group = |(term, _): &(&str, &str)| {
            let term = term.replace('(', "(?:");
            format!("({})", term.replace(' ', r"(?: |\n\s*(?://[/!]? |# )?)"))
        };
        let groups = Vec::from_iter(REJECTED_TERMS.iter().map(group)).join("|");
        Self {
            terms: Regex::new(&format!(r"(?i-u)\b(?:{groups})\b")).unwrap(),
        }
    }

    /// Returns a line number and a suggestion for each rejected term.
    fn find_rejected_terms(&self, text: &str) -> Vec<String> {
        let text = split_identifiers(text);
        let describe = |captures: regex::Captures<'_>| {
            let index = captures.iter().skip(1).position(|group| group.is_some());
            let found = captures.get_match();
            let line = text[..found.start()].matches('\n').count() + 1;
            let standard = REJECTED_TERMS[index.unwrap()].1;
            format!("{line}: {:?}; use: {standard}", found.as_str())
        };
        self.terms.captures_iter(&text).map(describe).collect()
    }
}

/// Puts spaces between the words of `snake_case` and `CamelCase` names.
fn split_identifiers(text: &str) -> String {
    let (mut split, mut previous) = (String::new(), ' ');
    for character in text.chars() {
        if previous.is_ascii_lowercase() && character.is_ascii_uppercase() {
            split.push(' ');
        }
        split.push(if character == '_' { ' ' } else { character });
        previous = character;
    }
    split
}
