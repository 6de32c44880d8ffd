//! A text format for subtrees, suitable for version control and described in
//! `docs/reference/export.md`.
//!
//! Invariant: the output is deterministic and round-trips exactly, even if an editor changes line
//! endings, strips trailing whitespace or adds a byte order mark.

mod read;
mod write;

pub use read::{ExportReader, ReadError};
pub use write::ExportWriter;

/// The first line of an export, including the format version.
pub(crate) const EXPORT_HEADER_LINE: &str = "oxkeeper export 2";

/// The start of the first line in every format version.
pub(crate) const EXPORT_HEADER_PREFIX: &str = "oxkeeper export ";

/// The first line of the exports of Oxkeeper 0.1 and 0.2, which have no sequence counters.
const VERSION_1_HEADER_LINE: &str = "oxkeeper export 1";

/// The last line of an export. A file without it is truncated.
const EXPORT_END_LINE: &str = "end";

/// Prefixes of the lines that hold znode data.
mod mark {
    /// The prefix of a data line that contains literal text.
    pub(super) const PLAIN_TEXT_PREFIX: char = '|';
    /// The prefix of a data line that contains text with escape sequences.
    pub(super) const ESCAPED_TEXT_PREFIX: char = '\\';
    pub(super) const BASE64_PREFIX: &str = "base64";
    pub(super) const NULL_DATA_MARKER: &str = "null";
}

#[cfg(test)]
mod tests;
