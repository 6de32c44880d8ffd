//! Tab completion for command names and znode paths.
//!
//! Invariant: a completed path is parsed as one word, and is safe to display.

use std::cell::Cell;

use ox_client::Client;
use ox_command::text::is_unsafe_to_display;
use rustyline::completion::Completer;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::validate::Validator;
use rustyline::{Context, Helper};
use tokio::runtime::Handle;

use super::commands;
use super::line::is_separator;

/// The line editor's callbacks for one line.
pub(crate) struct LineHelper {
    client: Option<Client>,
    runtime: Handle,
    has_input: Cell<bool>,
}

impl LineHelper {
    pub(crate) fn new(client: Option<Client>, runtime: Handle) -> Self {
        Self {
            client,
            runtime,
            has_input: Cell::new(false),
        }
    }

    /// Returns whether the line was not empty after its last edit.
    pub(crate) fn has_input(&self) -> bool {
        self.has_input.get()
    }

    fn complete_path(&self, prefix: &str) -> Vec<String> {
        let (Some(client), Some(slash)) = (&self.client, prefix.rfind('/')) else {
            return Vec::new();
        };
        let (parent_path, name) = prefix.split_at(slash + 1);
        let parent = match parent_path.trim_end_matches('/') {
            "" => "/",
            path => path,
        };
        let Ok(listing) = self.runtime.block_on(client.children(parent, false)) else {
            return Vec::new();
        };
        let mut names = listing.children;
        names.retain(|child| child.starts_with(name));
        names.sort();
        let quote = |child: &String| quote_path(&format!("{parent_path}{child}"));
        names.iter().filter_map(quote).collect()
    }
}

/// Returns `path` as one word, or `None` if it cannot be typed or displayed as such.
fn quote_path(path: &str) -> Option<String> {
    if path.contains(is_unsafe_to_display) {
        return None;
    }
    if !path.contains(char::is_whitespace) {
        return Some(path.to_owned());
    }
    let quote = ['"', '\'']
        .into_iter()
        .find(|quote| !path.contains(*quote))?;
    Some(format!("{quote}{path}{quote}"))
}

/// Returns the offset of the last word, and the word without its quotes. Text that directly follows
/// a closing quote continues the word, so that a completed path can be extended.
fn last_word(line: &str) -> (usize, String) {
    let (mut start, mut word, mut quote) = (0, String::new(), None);
    for (at, character) in line.char_indices() {
        match quote {
            Some(open) if character == open => quote = None,
            None if at == start && matches!(character, '"' | '\'') => quote = Some(character),
            None if is_separator(character) => {
                start = at + character.len_utf8();
                word.clear();
            }
            _ => word.push(character),
        }
    }
    (start, word)
}

impl Completer for LineHelper {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        pos: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let (start, word) = last_word(&line[..pos]);
        let candidates = match (start, word.starts_with('/')) {
            (0, _) => commands::command_names()
                .filter(|name| name.starts_with(&word))
                .map(str::to_owned)
                .collect(),
            (_, true) => self.complete_path(&word),
            (_, false) => Vec::new(),
        };
        Ok((start, candidates))
    }
}

impl Hinter for LineHelper {
    type Hint = String;

    // The editor does not return an interrupted line, but it calls this after every edit.
    fn hint(&self, line: &str, _: usize, _: &Context<'_>) -> Option<String> {
        self.has_input.set(!line.is_empty());
        None
    }
}

impl Highlighter for LineHelper {}
impl Validator for LineHelper {}
impl Helper for LineHelper {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::line::split_words;

    #[test]
    fn completed_path_is_one_word_and_can_be_extended() {
        for path in ["/a", "/jobs copy", "/say \"hi\"", "/it's", "/no\u{a0}break"] {
            let line = format!("ls {}", quote_path(path).unwrap());
            assert_eq!(split_words(&line), ["ls", path]);
            assert_eq!(last_word(&format!("{line}/c")), (3, format!("{path}/c")));
        }
        assert_eq!(last_word("ls /a\u{3000}b"), (3, "/a\u{3000}b".to_owned()));
        assert_eq!(quote_path("/a\u{202e}b"), None);
        assert_eq!(quote_path("/it's \"b\""), None);
    }
}
