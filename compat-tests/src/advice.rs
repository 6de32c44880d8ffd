//! Finds the commands in the output of a server or tool, and runs them through a shell.
//!
//! Invariant: a command runs as it was printed, except for upper-case placeholders.

use std::path::{Path, PathBuf};

use crate::ensemble::ENSEMBLE_TIMEOUT;
use crate::output::Capture as _;
use crate::programs::command_with_timeout;
use crate::server::oxkeeper_binary;

/// Printed text, and the place where an operator would run its commands.
#[derive(Clone, Debug)]
pub struct Advice {
    text: String,
    dir: PathBuf,
    wrapper: Vec<String>,
    placeholders: Vec<(String, String)>,
}

impl Advice {
    /// Wraps `text`, whose commands run in `dir`.
    pub fn new(text: &str, dir: &Path) -> Self {
        Self {
            text: text.to_owned(),
            dir: dir.to_owned(),
            wrapper: Vec::new(),
            placeholders: Vec::new(),
        }
    }

    /// Runs the shell under a wrapper command, such as one that enters a namespace.
    #[must_use]
    pub fn with_wrapper(mut self, wrapper: &[String]) -> Self {
        self.wrapper = wrapper.to_vec();
        self
    }

    /// Sets the value of a placeholder.
    #[must_use]
    pub fn with_value(mut self, placeholder: &str, value: &str) -> Self {
        self.placeholders.push((placeholder.into(), value.into()));
        self
    }

    /// Returns the printed text.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Asserts that the text contains `phrase`, regardless of line breaks.
    #[track_caller]
    pub fn assert_contains(&self, phrase: &str) {
        let text = Vec::from_iter(self.text.split_whitespace()).join(" ");
        assert!(text.contains(phrase), "no '{phrase}' in:\n{}", self.text);
    }

    /// Returns the word that follows the first occurrence of `prefix`.
    #[track_caller]
    pub fn word_after(&self, prefix: &str) -> &str {
        let Some((_, rest)) = self.text.split_once(prefix) else {
            panic!("no '{prefix}' in:\n{}", self.text);
        };
        rest.split([' ', ',', '`', '\n']).next().unwrap_or(rest)
    }

    /// Returns the first command that starts with `prefix`, with its placeholders filled in.
    #[track_caller]
    pub fn command(&self, prefix: &str) -> String {
        let Some(command) = find_command(&self.text, prefix) else {
            panic!("no command starts with '{prefix}' in:\n{}", self.text);
        };
        let fill = |word: &str| {
            let filled = self.placeholders.iter().find_map(|(name, value)| {
                let start = word.strip_suffix(name)?;
                (start.is_empty() || start.ends_with(':')).then(|| format!("{start}'{value}'"))
            });
            filled.unwrap_or_else(|| word.to_owned())
        };
        Vec::from_iter(command.split(' ').map(fill)).join(" ")
    }

    /// Runs the first command that starts with `prefix`, which must succeed. Returns its output.
    #[track_caller]
    pub fn run(&self, prefix: &str) -> Self {
        self.execute(&self.command(prefix), &[0])
    }

    /// Runs a command that prints a preview, and then repeats it with the options that the preview
    /// asks for.
    #[track_caller]
    pub fn run_and_confirm(&self, prefix: &str) -> Self {
        let command = self.command(prefix);
        let preview = self.execute(&command, &[3]);
        let (_, options) = preview.text.rsplit_once(" add --").expect(&preview.text);
        let (options, _) = options.split_once('.').expect(&preview.text);
        self.execute(&format!("{command} --{options}"), &[0])
    }

    /// Runs a command line that must exit with one of `codes`. Returns its output.
    #[track_caller]
    pub fn execute(&self, command: &str, codes: &[i32]) -> Self {
        let binary = std::path::absolute(oxkeeper_binary()).expect("locate the binary");
        let script = format!("oxkeeper() {{ \"$OXKEEPER_BIN\" \"$@\"; }}\n{command}");
        let output = command_with_timeout(ENSEMBLE_TIMEOUT, "env")
            .args(&self.wrapper)
            .args(["sh", "-c", &script])
            .env("OXKEEPER_BIN", binary)
            .current_dir(&self.dir)
            .capture();
        let (status, text) = (output.status, output.text());
        let is_expected = status.code().is_some_and(|code| codes.contains(&code));
        assert!(is_expected, "{command}: {status}\n{text}");
        Self {
            text,
            ..self.clone()
        }
    }
}

/// Returns the first command that starts with `prefix`. A command is enclosed in backticks, single
/// quotes or parentheses, or follows a colon.
pub fn find_command<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    text.match_indices(prefix).find_map(|(start, _)| {
        let terminators: &[&str] = match text.as_bytes()[..start] {
            [.., b'`'] => &["`"],
            [.., b'\''] => &["'"],
            [.., b'('] => &[")"],
            [.., b':', b' '] => &[" ; ", " (", " ["],
            _ => return None,
        };
        let line = text[start..].lines().next()?;
        let end = terminators.iter().filter_map(|end| line.find(end)).min();
        Some(&line[..end.unwrap_or(line.len())])
    })
}
