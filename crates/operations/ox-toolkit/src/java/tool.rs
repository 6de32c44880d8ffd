//! The input and output that the tools share.

use std::io::{self, Write};
use std::path::Path;

use ox_command::text::is_unsafe_to_display;
use ox_txnlog::CallerError;

use crate::snapshot::find_snapshot;
use crate::state::RebuiltState;

/// A tool's exit code, or an error that results in exit code 1.
pub(super) type ToolResult = Result<u8, CallerError>;

/// A writer for standard output that escapes control characters in znode data when the output is a
/// terminal.
pub(super) struct EscapingStdout {
    pub(super) out: io::BufWriter<io::StdoutLock<'static>>,
    pub(super) is_terminal: bool,
}

impl EscapingStdout {
    pub(super) fn print_text(&mut self, text: &str) -> io::Result<()> {
        if !self.is_terminal {
            return self.out.write_all(text.as_bytes());
        }
        self.out.write_all(escape_controls(text).as_bytes())
    }

    pub(super) fn print_line(&mut self, text: &str) -> io::Result<()> {
        self.print_text(text)?;
        self.print_text("\n")
    }
}

/// Loads a snapshot. A checksum mismatch only produces a warning, because Apache ZooKeeper's tools
/// do not verify checksums.
pub(super) fn load_snapshot_state(path: &Path) -> Result<RebuiltState, CallerError> {
    let state = RebuiltState::from_snapshot(&find_snapshot(path)?)?;
    for warning in &state.warnings {
        eprintln!("{warning}");
    }
    Ok(state)
}

/// Escapes terminal control characters other than newlines and tabs.
fn escape_controls(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\n' | '\t' => safe.push(character),
            _ if is_unsafe_to_display(character) => safe.extend(character.escape_unicode()),
            _ => safe.push(character),
        }
    }
    safe
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_in_user_data_are_escaped() {
        assert_eq!(escape_controls("a\x1b[2J\n\tü\r"), "a\\u{1b}[2J\n\tü\\u{d}");
    }
}
