//! The command history that is kept between interactive sessions.
//!
//! Invariants: only the owner can read the file, and it contains no znode value, `addauth` command or
//! digest ACL. The history is a convenience, so I/O errors only disable it.

use std::env;
use std::fs::{self, File, Permissions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use crate::commands;
use crate::line::split_words;

/// The number of commands that are loaded. The file is trimmed when it has twice as many.
pub(crate) const MAX_ENTRIES: usize = 1000;

/// The length of the longest command that is stored, in bytes.
const MAX_ENTRY_BYTES: usize = 4096;

const PRIVATE_MODE: u32 = 0o600;

/// A file with one command per line. Concurrent shells append to it.
pub(crate) struct HistoryFile(File);

impl HistoryFile {
    /// Opens the user's history file, and returns it with its entries, oldest first.
    pub(crate) fn open_default() -> Option<(Self, Vec<String>)> {
        let path = match env::var_os("OXKEEPER_HISTORY") {
            Some(path) => PathBuf::from(path),
            None => env::home_dir()?.join(".oxkeeper_history"),
        };
        Self::open(&path).ok()
    }

    fn open(path: &Path) -> io::Result<(Self, Vec<String>)> {
        if fs::metadata(path).is_ok_and(|metadata| !metadata.is_file()) {
            return Err(io::Error::other("not a regular file"));
        }
        let mut file = File::options()
            .read(true)
            .append(true)
            .create(true)
            .mode(PRIVATE_MODE)
            .open(path)?;
        file.set_permissions(Permissions::from_mode(PRIVATE_MODE))?;
        let max_bytes = (2 * MAX_ENTRIES * MAX_ENTRY_BYTES) as u64;
        let start = file.metadata()?.len().saturating_sub(max_bytes);
        file.seek(SeekFrom::Start(start))?;
        let mut bytes = Vec::new();
        (&file).take(max_bytes).read_to_end(&mut bytes)?;
        let text = String::from_utf8_lossy(&bytes);
        let lines = text.lines().filter(|line| is_storable(line));
        let mut entries: Vec<_> = lines.map(str::to_owned).collect();
        let excess = entries.len().saturating_sub(MAX_ENTRIES);
        entries.drain(..excess);
        if excess >= MAX_ENTRIES {
            file.set_len(0)?;
            file.write_all((entries.join("\n") + "\n").as_bytes())?;
        }
        Ok((Self(file), entries))
    }

    /// Appends a command, unless it may contain credentials or a value.
    pub(crate) fn append(&mut self, line: &str) {
        if is_storable(line) {
            let _ = self.0.write_all(format!("{line}\n").as_bytes());
        }
    }
}

fn is_storable(line: &str) -> bool {
    let lowercase = line.to_lowercase();
    let words = split_words(line);
    // An unknown command may be a mistyped `addauth` or a pasted password.
    let is_command = |word: &String| commands::command_names().any(|name| name == word);
    line.len() <= MAX_ENTRY_BYTES
        && words.first().is_some_and(is_command)
        && !matches!(words[0].as_str(), "create" | "set")
        && !line.starts_with(' ')
        && !line.contains(char::is_control)
        && !lowercase.contains("addauth")
        && !lowercase.contains("digest:")
        && !has_acl_with_secret(&words)
}

/// Returns whether a command that takes an ACL has an entry with a `user:secret` ID. This covers
/// the `auth` scheme, in which users often put a password, and mistyped schemes.
fn has_acl_with_secret(words: &[String]) -> bool {
    let [command, arguments @ ..] = words else {
        return false;
    };
    let mut entries = arguments.iter().flat_map(|argument| argument.split(','));
    matches!(command.as_str(), "setAcl" | "cp")
        && entries.any(|entry| entry.matches(':').count() >= 3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_that_may_contain_credentials_are_not_stored() {
        for line in [
            "addauth digest bob:secret",
            "'addauth' digest bob:secret",
            "adauth digest bob:secret",
            "ls / addauth digest bob:secret",
            "bob:secret",
            "create /a x world:anyone:r,digest:bob:aGFzaA==:cdrwa",
            "setAcl /a DIGEST:bob:secret",
            "setAcl /a auth:bob:secret:cdrwa",
            "cp -a digets:bob:aGFzaA==:r /a /b",
            "set /password secret",
            "create /password secret",
            " get /private",
            "ls /\nset /password secret",
        ] {
            assert!(!is_storable(line), "{line}");
        }
        for line in ["ls /digest", "setAcl /a sasl:bob:r,world:anyone:r", "du /"] {
            assert!(is_storable(line), "{line}");
        }
    }

    #[test]
    fn existing_file_is_made_private_and_trimmed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("history");
        let lines = (0..2 * MAX_ENTRIES).map(|number| format!("ls /{number}\n"));
        fs::write(&path, lines.collect::<String>()).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        let (mut file, entries) = HistoryFile::open(&path).unwrap();
        assert_eq!((entries.len(), &*entries[0]), (MAX_ENTRIES, "ls /1000"));
        file.append("get /new");
        let text = fs::read_to_string(&path).unwrap();
        assert!(text.starts_with("ls /1000\n") && text.ends_with("ls /1999\nget /new\n"));
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, PRIVATE_MODE);
    }
}
