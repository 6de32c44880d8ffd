//! The variables of a container.
//!
//! Invariant: a variable that is empty counts as not set, as in the scripts of both images.

use std::collections::BTreeMap;
use std::path::Path;
use std::str::FromStr;

use super::failure::Failure;
use super::files;

/// The drop-in image's own value of `ZOO_DATA_LOG_DIR`. Scripts for the official image need the
/// variable, but Bitnami's has none by default: the dot tells this value from a user's.
const IMAGES_LOG_DIR: (&str, &str) = ("ZOO_DATA_LOG_DIR", "/datalog/.");

#[derive(Clone, Default)]
pub(super) struct Environment(BTreeMap<String, String>);

impl Environment {
    pub(super) fn of_process() -> Self {
        let mut environment = Self::default();
        for (name, value) in std::env::vars_os() {
            environment.set(&name.to_string_lossy(), &value.to_string_lossy());
        }
        environment
    }

    /// The variables of a text such as `A=1|B=2`.
    #[cfg(test)]
    pub(super) fn of(text: &str) -> Self {
        let mut environment = Self::default();
        for (name, value) in text.split('|').filter_map(|pair| pair.split_once('=')) {
            environment.set(name, value);
        }
        environment
    }

    pub(super) fn set(&mut self, name: &str, value: &str) {
        if !value.is_empty() && (name, value) != IMAGES_LOG_DIR {
            self.0.insert(name.to_owned(), value.to_owned());
        }
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.0.remove(name);
    }

    /// The variable itself.
    pub(super) fn plain(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.plain(name).or(self.file_of(name)).is_some()
    }

    fn file_of(&self, name: &str) -> Option<&str> {
        self.plain(&format!("{name}_FILE"))
    }

    /// What is in the file `<name>_FILE`, else the variable, else the default.
    pub(super) fn text(&self, name: &str, default: &str) -> Result<String, Failure> {
        let Some(file) = self.file_of(name) else {
            return Ok(self.plain(name).unwrap_or(default).to_owned());
        };
        let text = files::read_small(Path::new(file));
        let text = text.map_err(|error| Failure::Refused(format!("{name}_FILE: {error}")))?;
        Ok(match text.trim_end_matches('\n') {
            "" => default.to_owned(),
            text => text.to_owned(),
        })
    }

    /// A switch. A misspelled one is refused, because it may be meant to keep somebody out.
    pub(super) fn is_on(&self, name: &str) -> Result<bool, Failure> {
        let text = self.text(name, "")?;
        match text.to_ascii_lowercase().as_str() {
            "yes" | "true" | "1" => Ok(true),
            "no" | "false" | "0" | "" => Ok(false),
            _ => Err(Failure::Refused(format!(
                "{name} is {text:?}; allowed: yes or no"
            ))),
        }
    }

    pub(super) fn number<T: FromStr>(&self, name: &str, default: &str) -> Result<T, Failure> {
        let text = self.text(name, default)?;
        let refused = |_| {
            Failure::Refused(format!(
                "{name} is {text:?}, which is no number in its range"
            ))
        };
        text.trim().parse().map_err(refused)
    }

    /// Words between commas, semicolons or blanks.
    pub(super) fn list(&self, name: &str) -> Result<Vec<String>, Failure> {
        let text = self.text(name, "")?;
        let words = text.split(|c: char| matches!(c, ',' | ';') || c.is_ascii_whitespace());
        Ok(words
            .filter(|word| !word.is_empty())
            .map(str::to_owned)
            .collect())
    }

    /// The variables whose names begin with `prefix`, without it.
    pub(super) fn below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        let all = self.0.iter();
        all.filter_map(move |(name, value)| Some((name.strip_prefix(prefix)?, value.as_str())))
    }
}
