//! The syntax of `krb5.conf`: sections, groups in braces, and other files that it includes.
//!
//! Invariant: an error names the file and the line, and files that include each other end in one.

use std::path::{Path, PathBuf};

use crate::{Error, file};

/// The most files that are read, and the most groups inside of each other.
const MAX_FILES: usize = 200;
const MAX_DEPTH: usize = 8;

/// The most values of all files.
const MAX_VALUES: usize = 50_000;

/// The most bytes of the name of a section or a group, which each of its values carries.
const MAX_NAME: usize = 256;

/// All values in their order. Of a setting that can have only one, the first counts.
#[derive(Debug, Default)]
pub struct Profile {
    values: Vec<Value>,
    files: usize,
}

#[derive(Debug)]
pub(crate) struct Value {
    /// The section, the groups and the name.
    pub(crate) key: Vec<String>,
    pub(crate) text: String,
    file: PathBuf,
    line: usize,
}

impl Value {
    pub(crate) fn wrong(&self, why: &str) -> Error {
        Error::file(
            &self.file,
            format!("line {}: {:?} {why}", self.line, self.text),
        )
    }
}

impl Profile {
    /// Adds the values of a file.
    ///
    /// # Errors
    /// It cannot be read, or one that it includes.
    pub fn include(&mut self, path: &Path) -> Result<(), Error> {
        self.files += 1;
        if MAX_FILES < self.files {
            return Err(Error::file(
                path,
                "too many files are included; does one include itself?",
            ));
        }
        self.parse(path, &String::from_utf8_lossy(&file::read(path)?))
    }

    fn include_all(&mut self, folder: &Path) -> Result<(), Error> {
        let failed = |error| Error::file(folder, error);
        let mut paths = Vec::new();
        for entry in folder.read_dir().map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let name = entry.file_name().to_string_lossy().into_owned();
            // What editors and package managers leave behind has other names.
            let is_word = name
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
            let counts = is_word || (name.ends_with(".conf") && !name.starts_with('.'));
            paths.extend(Some(entry.path()).filter(|path| counts && path.is_file()));
        }
        paths.sort();
        paths.iter().try_for_each(|path| self.include(path))
    }

    pub(crate) fn parse(&mut self, path: &Path, text: &str) -> Result<(), Error> {
        let mut open: Vec<String> = Vec::new();
        let lines = (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim));
        let mut lines = lines
            .filter(|(_, text)| !text.is_empty() && !text.starts_with(['#', ';']))
            .peekable();
        while let Some((line, text)) = lines.next() {
            let wrong = |why| Error::file(path, format!("line {line}: {why}"));
            match text.split_once(char::is_whitespace) {
                Some((word @ ("include" | "includedir"), other))
                    if let Err(error) = Path::new(other.trim()).metadata() =>
                {
                    return Err(Error::file(
                        path,
                        format!("line {line}: {word} {other}: {error}"),
                    ));
                }
                Some(("include", other)) => self.include(Path::new(other.trim()))?,
                Some(("includedir", other)) => self.include_all(Path::new(other.trim()))?,
                _ if text.starts_with('[') => match text[1..].split_once(']') {
                    _ if 1 < open.len() => return Err(wrong("a } is missing before it")),
                    Some((section, _)) => open = vec![section.trim().to_owned()],
                    None => return Err(wrong("a ] is missing")),
                },
                // What stands before the first section is a comment.
                _ if open.is_empty() => {}
                _ if text.starts_with('}') && 1 < open.len() => drop(open.pop()),
                _ => {
                    let (name, value) = text
                        .split_once('=')
                        .ok_or_else(|| wrong("expected name = value"))?;
                    let name = name.trim().trim_end_matches('*').to_owned();
                    match value.trim() {
                        "{" => open.push(name),
                        "" if lines.next_if(|(_, next)| *next == "{").is_some() => open.push(name),
                        value => self.values.push(Value {
                            key: open.iter().cloned().chain([name]).collect(),
                            text: value.trim_matches(['"', '\'']).to_owned(),
                            file: path.to_owned(),
                            line,
                        }),
                    }
                }
            }
            if MAX_VALUES < self.values.len() {
                return Err(wrong("there are too many values"));
            }
            if MAX_DEPTH < open.len() || open.last().is_some_and(|name| MAX_NAME < name.len()) {
                return Err(wrong(
                    "too many groups are open, or the name of one is too long",
                ));
            }
        }
        Ok(())
    }

    pub(crate) fn values(&self) -> &[Value] {
        &self.values
    }
}
