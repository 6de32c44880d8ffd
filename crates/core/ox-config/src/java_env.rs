//! Reads JVM flags from `java.env` and `zookeeper-env.sh` without running a shell.
//!
//! Invariant: any line other than an assignment is an error, because skipping it could drop a
//! security setting. Source: `zkEnv.sh`; the shell's quoting rules.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::Peekable;
use std::path::Path;
use std::str::Chars;
use std::sync::Arc;

use super::problem::{ConfigProblem, SettingOrigin};
use super::{lint, text};

pub(crate) const FLAG_VARIABLES: [&str; 3] = ["SERVER_JVMFLAGS", "JVMFLAGS", "CLIENT_JVMFLAGS"];

/// Encloses `NAME=file` where a file expands an unset variable. No real value can contain it.
pub(crate) const UNSET_DELIMITER: char = '\0';

/// The process environment, overlaid with the assignments read from files.
#[derive(Clone, Default)]
pub struct EnvironmentVariables {
    /// The environment of another process, which replaces this one's.
    foreign: Option<Arc<BTreeMap<String, String>>>,
    assigned: BTreeMap<String, String>,
    exported: BTreeSet<String>,
    /// Whether unset variables leave a placeholder, because the service may have a value for them.
    marks_unset: bool,
}

impl EnvironmentVariables {
    /// The environment files that ZooKeeper's shell scripts load, in order.
    pub const ENV_FILE_NAMES: [&str; 2] = ["zookeeper-env.sh", "java.env"];

    /// The variable in which a launcher names the `zoo.cfg` whose environment files it has loaded.
    pub const LOADED_FOR: &str = "OXKEEPER_ENV_LOADED_FOR";

    /// Set by a launcher that writes the server lines again for each start, including the server's own.
    pub const WRITES_MEMBERS: &str = "OXKEEPER_LAUNCHER_WRITES_MEMBERS";

    /// Creates the variables of another process.
    pub(crate) fn of_process(environment: BTreeMap<String, String>) -> Self {
        Self {
            foreign: Some(Arc::new(environment)),
            ..Self::default()
        }
    }

    fn inherited(&self, name: &str) -> Option<String> {
        match &self.foreign {
            Some(environment) => environment.get(name).cloned(),
            None => std::env::var_os(name).map(|text| text.to_string_lossy().into_owned()),
        }
    }

    /// Returns the variables with which `zkEnv.sh` would start reading the files in `dir`.
    pub(crate) fn for_script_in(&self, dir: &Path) -> Self {
        let mut script = self.clone();
        script.marks_unset = true;
        script.with_variable("ZOOCFGDIR", &dir.to_string_lossy())
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) {
        self.assigned.insert(name.to_owned(), value.to_owned());
    }

    /// Returns whether a program that the script starts would get the variable.
    pub(crate) fn is_exported(&self, name: &str) -> bool {
        self.exported.contains(name) || self.inherited(name).is_some()
    }

    /// Overrides one variable.
    pub fn with_variable(mut self, name: &str, value: &str) -> Self {
        self.set(name, value);
        self
    }

    /// Applies the variable assignments in a file, if it exists.
    ///
    /// # Errors
    /// Fails if the file is unreadable or uses shell syntax other than variable assignments.
    pub fn read(&mut self, path: &Path) -> Result<(), Box<ConfigProblem>> {
        let failed = |origin, reason: String| {
            Box::new(ConfigProblem {
                allowed: "NAME=value assignments; alternatively, set the flags in SERVER_JVMFLAGS"
                    .to_owned(),
                ..ConfigProblem::new(origin, reason)
            })
        };
        let text = match text::read(path) {
            Ok(text) => String::from_utf8_lossy(&text.bytes).replace("\r\n", "\n"),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            Err(error) => {
                return Err(failed(
                    SettingOrigin::File(path.to_owned()),
                    error.to_string(),
                ));
            }
        };
        let mut script = ScriptParser {
            rest: text.chars().peekable(),
            line: 1,
            path,
            target: String::new(),
            expanded_bytes: 0,
            variables: self,
        };
        script.run().map_err(|what| {
            let origin = SettingOrigin::Line(path.to_owned(), script.line);
            failed(origin, what)
        })
    }

    /// Returns the value of a variable, or an empty string if it is unset.
    pub fn value_or_empty(&self, name: &str) -> String {
        let assigned = self.assigned.get(name).cloned();
        assigned
            .or_else(|| self.inherited(name))
            .unwrap_or_default()
    }

    /// Returns the variables that override the process environment.
    pub fn overrides(&self) -> &BTreeMap<String, String> {
        &self.assigned
    }
}

/// Returns the error message for unsupported shell syntax.
fn unsupported_syntax_message(construct: &str) -> String {
    format!("{construct} needs a shell; only variable assignments are supported")
}

/// A parser for shell variable assignments. Its methods return errors as message strings.
struct ScriptParser<'a> {
    rest: Peekable<Chars<'a>>,
    line: usize,
    path: &'a Path,
    /// The variable that is being assigned.
    target: String,
    expanded_bytes: usize,
    variables: &'a mut EnvironmentVariables,
}

impl ScriptParser<'_> {
    fn run(&mut self) -> Result<(), String> {
        while let Some(&c) = self.rest.peek() {
            match c {
                ' ' | '\t' | '\n' | ';' => {
                    self.next();
                }
                '#' => {
                    while self.rest.peek().is_some_and(|&c| c != '\n') {
                        self.next();
                    }
                }
                _ => self.parse_statement()?,
            }
        }
        Ok(())
    }

    fn next(&mut self) -> Option<char> {
        let next = self.rest.next()?;
        if next == '\n' {
            self.line += 1;
        }
        Some(next)
    }

    /// Parses an assignment or an `export` statement.
    fn parse_statement(&mut self) -> Result<(), String> {
        let name = self.parse_name();
        match self.rest.peek() {
            Some('=') if !name.is_empty() => {
                self.next();
                self.target.clone_from(&name);
                let value = self.parse_value()?;
                if let Some((c, what)) = value
                    .chars()
                    .filter(|&c| c != UNSET_DELIMITER)
                    .find_map(|c| Some((c, lint::describe_lookalike_char(c)?)))
                {
                    let code = u32::from(c);
                    return Err(format!(
                        "the value of {name} contains {what} (U+{code:04X})"
                    ));
                }
                self.variables.assigned.insert(name, value);
                Ok(())
            }
            None | Some(' ' | '\t' | '\n' | ';') if name == "export" => self.parse_export(),
            _ => {
                // The text after an equals sign may be a secret.
                let is_end = |c: &char| matches!(c, ' ' | '\t' | '\n' | ';' | '=');
                let rest = self.rest.clone().take_while(|c| !is_end(c));
                Err(unsupported_syntax_message(&format!(
                    "`{name}{}`",
                    rest.collect::<String>()
                )))
            }
        }
    }

    /// Parses the names and assignments after `export`.
    fn parse_export(&mut self) -> Result<(), String> {
        loop {
            while matches!(self.rest.peek(), Some(' ' | '\t')) {
                self.next();
            }
            match self.rest.peek() {
                None | Some('\n' | ';' | '#') => return Ok(()),
                Some(_) => {}
            }
            let before = self.rest.clone();
            let name = self.parse_name();
            if name.is_empty() || !matches!(self.rest.peek(), None | Some(' ' | '\t' | '\n' | ';'))
            {
                self.rest = before;
                self.parse_statement()?;
            }
            self.variables.exported.insert(name);
        }
    }

    fn parse_name(&mut self) -> String {
        let mut name = String::new();
        while let Some(&c) = self.rest.peek()
            && (c == '_' || c.is_ascii_alphabetic() || !name.is_empty() && c.is_ascii_digit())
        {
            name.push(c);
            self.next();
        }
        name
    }

    /// Parses a value up to the next unquoted whitespace or semicolon.
    fn parse_value(&mut self) -> Result<String, String> {
        let mut value = String::new();
        while let Some(&c) = self.rest.peek() {
            if matches!(c, ' ' | '\t' | '\n' | ';') {
                break;
            }
            self.next();
            match c {
                '\'' => loop {
                    match self.next() {
                        Some('\'') => break,
                        Some(c) => value.push(c),
                        None => return Err("unterminated quote".to_owned()),
                    }
                },
                '"' => self.parse_double_quoted(&mut value)?,
                '\\' => value.extend(self.next().filter(|&c| c != '\n')),
                '$' => value.push_str(&self.parse_expansion()?),
                '~' if value.is_empty() => return Err(unsupported_syntax_message("`~`")),
                '`' => return Err(unsupported_syntax_message("a backquote")),
                '(' | ')' | '|' | '&' | '<' | '>' => {
                    return Err(unsupported_syntax_message(&format!("`{c}`")));
                }
                _ => value.push(c),
            }
        }
        Ok(value)
    }

    fn parse_double_quoted(&mut self, value: &mut String) -> Result<(), String> {
        loop {
            match self.next() {
                Some('"') => return Ok(()),
                Some('$') => value.push_str(&self.parse_expansion()?),
                Some('`') => return Err(unsupported_syntax_message("a backquote")),
                Some('\\') => match self.next() {
                    Some('\n') | None => {}
                    Some(c @ ('"' | '\\' | '$' | '`')) => value.push(c),
                    Some(c) => value.extend(['\\', c]),
                },
                Some(c) => value.push(c),
                None => return Err("unterminated quote".to_owned()),
            }
        }
    }

    fn expand(&mut self, name: &str) -> Result<String, String> {
        const MAX_EXPANDED_BYTES: usize = 16 << 20;
        let variables = &self.variables;
        let is_set = variables.assigned.contains_key(name) || variables.inherited(name).is_some();
        // Appending to an unset variable is the usual way to build a list of flags.
        let is_optional = name == self.target || FLAG_VARIABLES.contains(&name);
        let value = if variables.marks_unset && !is_set && !is_optional {
            format!(
                "{UNSET_DELIMITER}{name}={}{UNSET_DELIMITER}",
                self.file_name()
            )
        } else {
            variables.value_or_empty(name)
        };
        self.expanded_bytes += value.len();
        if self.expanded_bytes > MAX_EXPANDED_BYTES {
            return Err(format!(
                "variables expand to more than {MAX_EXPANDED_BYTES} bytes"
            ));
        }
        Ok(value)
    }

    fn file_name(&self) -> impl std::fmt::Display {
        self.path.file_name().unwrap_or_default().display()
    }

    /// Expands the `NAME`, `{NAME}` or `{NAME:-default}` that follows a dollar sign.
    fn parse_expansion(&mut self) -> Result<String, String> {
        let is_braced = self.rest.next_if_eq(&'{').is_some();
        let name = self.parse_name();
        if !is_braced {
            return match self.rest.peek() {
                _ if !name.is_empty() => self.expand(&name),
                None | Some(' ' | '\t' | '\n' | '"') => Ok("$".to_owned()),
                Some(c) => Err(unsupported_syntax_message(&format!("`${c}`"))),
            };
        }
        let mut default = String::new();
        loop {
            match self.next() {
                Some('}') => break,
                Some(c) if !matches!(c, '\n' | '$' | '"' | '\'' | '\\' | '`') => default.push(c),
                _ => return Err(unsupported_syntax_message(&format!("`${{{name}`"))),
            }
        }
        let value = self.variables.value_or_empty(&name);
        match default.strip_prefix(":-") {
            _ if name.is_empty() => Err(unsupported_syntax_message("`${`")),
            _ if default.is_empty() => self.expand(&name),
            Some(default) if value.is_empty() => Ok(default.to_owned()),
            Some(_) => self.expand(&name),
            None => Err(unsupported_syntax_message(&format!("`${{{name}`"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<BTreeMap<String, String>, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("java.env");
        std::fs::write(&path, text).unwrap();
        let mut variables = EnvironmentVariables::default().with_variable("JVMFLAGS", "-Dz=9");
        let read = variables.read(&path);
        read.map_err(|problem| {
            let directory = format!("{}/", dir.path().display());
            problem.to_string().replace(&directory, "")
        })?;
        variables.assigned.remove("JVMFLAGS");
        Ok(variables.assigned)
    }

    #[track_caller]
    fn assert_assignments(text: &str, expected: &[(&str, &str)]) {
        let found = read(text).unwrap();
        let found: Vec<_> = found
            .iter()
            .map(|(k, v)| (k.as_str(), v.as_str()))
            .collect();
        assert_eq!(found, expected, "{text:?}");
    }

    #[test]
    fn assignments_follow_shell_syntax() {
        assert_assignments(
            "#!/bin/sh\n# A=1\n\nA=1 # one\nB=2;C=3",
            &[("A", "1"), ("B", "2"), ("C", "3")],
        );
        assert_assignments(
            "export A=\"-Da=b -Dc='d e'\"\r\n",
            &[("A", "-Da=b -Dc='d e'")],
        );
        assert_assignments("A='x $y'\\ z\"\\\"\\n\\\\\"", &[("A", "x $y z\"\\n\\")]);
        assert_assignments("A=1\nexport A B\nexport C=2 D\n", &[("A", "1"), ("C", "2")]);
        assert_assignments("A=\"-Da=1 \\\n-Db=2\"", &[("A", "-Da=1 -Db=2")]);
        assert_assignments("\u{feff}export A=1", &[("A", "1")]);
        assert_assignments("A=a#b\\\nc", &[("A", "a#bc")]);
    }

    #[test]
    fn variables_are_expanded() {
        assert_assignments("A=\"-Da=b $JVMFLAGS\"", &[("A", "-Da=b -Dz=9")]);
        assert_assignments(
            "A=${JVMFLAGS}x\nB=${A:-1}${NONE_OF_IT:-2}$",
            &[("A", "-Dz=9x"), ("B", "-Dz=9x2$")],
        );
    }

    #[test]
    fn unsupported_syntax_is_reported_with_line_number() {
        for (text, what) in [
            ("A=1\nif [ -z \"$B\" ]; then", "2: `if`"),
            ("ulimit -n 65536", "1: `ulimit`"),
            ("\nA=$(hostname)", "2: `$(`"),
            ("A=`hostname`", "1: a backquote"),
            ("A=\"`hostname`\"", "1: a backquote"),
            ("A=~/x", "1: `~`"),
            ("A=${B##*/}", "1: `${B`"),
            (". /etc/default/zookeeper", "1: `.`"),
            ("A=1&", "1: `&`"),
            ("export -n A", "1: `-n`"),
            ("A+=1", "1: `A+`"),
        ] {
            let error = read(text).unwrap_err();
            assert!(
                error.starts_with(&format!("java.env:{what} needs a shell")),
                "{text:?}: {error}"
            );
        }
        for (text, what) in [
            ("A='b", "unterminated quote"),
            (
                "A=\u{201c}-Da=b\u{201d}",
                "the value of A contains a typographic quote (U+201C)",
            ),
        ] {
            assert!(
                read(text)
                    .unwrap_err()
                    .starts_with(&format!("java.env:1: {what}"))
            );
        }
    }
}
