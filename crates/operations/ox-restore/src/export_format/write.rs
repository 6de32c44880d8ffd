//! Writes an export file.
//!
//! Invariant: no line has trailing whitespace, and characters that an editor or terminal could
//! misinterpret are escaped.

use std::fmt;
use std::io::{self, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ox_command::text::{escape_for_display, is_unsafe_to_display};
use ox_proto::Acl;
use ox_toolkit::acl::format_permissions;
use ox_tree::OwnerKind;

use super::{EXPORT_END_LINE, EXPORT_HEADER_LINE, mark};
use crate::plan::DesiredZnode;

/// The number of input bytes per base64 line, which yields lines of 76 characters.
const BYTES_PER_BASE64_LINE: usize = 57;

/// A streaming writer for export files.
pub struct ExportWriter<W> {
    out: W,
    /// The number of znodes written.
    pub znodes: u64,
    /// The number of ephemeral znodes skipped. They are not exported because only the owning
    /// session can create them.
    pub ephemerals: u64,
}

impl<W: Write> ExportWriter<W> {
    /// Creates a writer. The header is written with the first znode, so that an export that fails
    /// early has no output.
    pub fn new(out: W) -> Self {
        Self {
            out,
            znodes: 0,
            ephemerals: 0,
        }
    }

    /// Writes the next znode. Znodes must be passed in the order defined by
    /// `compare_paths_depth_first`.
    pub fn write(&mut self, znode: &DesiredZnode) -> io::Result<()> {
        let out = &mut self.out;
        let kind = match znode.kind {
            OwnerKind::Ephemeral(_) => {
                self.ephemerals += 1;
                return Ok(());
            }
            OwnerKind::Persistent => String::new(),
            OwnerKind::Container => "container\n".into(),
            OwnerKind::Ttl(ms) => format!("ttl {ms}\n"),
        };
        if self.znodes == 0 {
            writeln!(out, "{EXPORT_HEADER_LINE}")?;
        }
        self.znodes += 1;
        write!(out, "\n{}\n{kind}", escape_text(&znode.path))?;
        if znode.sequence > 0 {
            writeln!(out, "sequence {}", znode.sequence)?;
        }
        if znode.acl != [Acl::world(Acl::ALL)] {
            write_acl(out, &znode.acl)?;
        }
        match znode.data.as_deref() {
            None => writeln!(out, "{}", mark::NULL_DATA_MARKER),
            Some([]) => Ok(()),
            Some(bytes) => match std::str::from_utf8(bytes) {
                // Like other tools, treat data that contains a NUL byte as binary.
                Ok(text) if !bytes.contains(&0) => write_text_lines(out, text),
                _ => bytes.chunks(BYTES_PER_BASE64_LINE).try_for_each(|bytes| {
                    writeln!(out, "{} {}", mark::BASE64_PREFIX, STANDARD.encode(bytes))
                }),
            },
        }
    }

    /// Writes the `end` line, without which the export cannot be imported.
    pub fn finish(mut self) -> io::Result<W> {
        writeln!(self.out, "\n{EXPORT_END_LINE}")?;
        Ok(self.out)
    }
}

/// Writes one line per ACL entry.
fn write_acl(out: &mut impl Write, entries: &[Acl]) -> io::Result<()> {
    if entries.is_empty() {
        return writeln!(out, "acl");
    }
    entries.iter().try_for_each(|Acl { perms, id }| {
        // The parser splits at the first and last colon, so the scheme must not contain one.
        let scheme = escape_text(&id.scheme).to_string().replace(':', "\\u{3a}");
        let granted = match perms & !Acl::ALL {
            0 => format_permissions(*perms),
            _ => perms.to_string(),
        };
        writeln!(out, "acl {scheme}:{}:{granted}", escape_text(&id.id))
    })
}

/// Writes text line by line. A trailing newline produces an empty last line.
fn write_text_lines(out: &mut impl Write, text: &str) -> io::Result<()> {
    text.split('\n').try_for_each(|line| {
        let is_odd = |character| character != '\t' && is_unsafe_to_display(character);
        if line.is_empty() {
            writeln!(out, "{}", mark::PLAIN_TEXT_PREFIX)
        } else if line.contains(is_odd) || line.ends_with(char::is_whitespace) {
            writeln!(out, "{} {}", mark::ESCAPED_TEXT_PREFIX, escape_text(line))
        } else {
            writeln!(out, "{} {line}", mark::PLAIN_TEXT_PREFIX)
        }
    })
}

/// Escapes like [`escape_for_display`], and also escapes a trailing space, which editors would strip.
fn escape_text(text: &str) -> impl fmt::Display {
    fmt::from_fn(move |f| match text.char_indices().next_back() {
        Some((at, last)) if last.is_whitespace() && !is_unsafe_to_display(last) => {
            let number = u32::from(last);
            write!(f, "{}\\u{{{number:x}}}", escape_for_display(&text[..at]))
        }
        _ => write!(f, "{}", escape_for_display(text)),
    })
}
