//! Parses an export file.
//!
//! Invariant: znodes are sorted by [`compare_paths_depth_first`], lie below the first znode, and follow their parents.
//! Any violation is an error that names the line.

use std::io::{self, BufRead, Read};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ox_command::text::escape_for_display;
use ox_proto::{Acl, Id, TxnRecord, path};
use ox_toolkit::operation::is_within_subtree;
use ox_tree::{MAX_TTL_MS, OwnerKind};

use super::{
    EXPORT_END_LINE, EXPORT_HEADER_LINE, EXPORT_HEADER_PREFIX, VERSION_1_HEADER_LINE, mark,
};
use crate::plan::{DesiredZnode, compare_paths_depth_first};

const COMMENT_PREFIX: char = '#';

/// The maximum length of a line other than a text line, such as a path or an ACL entry.
const MAX_LINE_BYTES: u64 = 32 << 20;

/// The length above which a text line is read in parts, because escaping can make it several times as
/// long as the largest znode.
const PART_BYTES: u64 = 64 << 10;

/// The length of a text line's prefix with its separator.
const TEXT_PREFIX_BYTES: usize = 2;

/// The length of the longest escape sequence, `\u{10ffff}`.
const MAX_ESCAPE_BYTES: usize = 10;

/// The size above which data gets room for the largest znode at once. Unused room takes no memory, whereas
/// growing would hold the data twice.
const MAX_GROWING_BYTES: usize = 16 << 20;

/// The maximum length of the first line, so that other input is rejected early.
const MAX_HEADER_BYTES: u64 = 4096;

/// The number of bytes that are kept at each end of a long error message.
const MESSAGE_END_BYTES: usize = 400;

/// An error from reading an export.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("line {line}: {why}")]
    Line { line: u64, why: String },
}

/// A streaming parser for export files.
pub struct ExportReader<R> {
    lines: LineReader<R>,
    /// The path of the first znode, which is the root of the subtree.
    top: String,
    /// The path of the next znode, which has been read ahead.
    next: Option<String>,
    /// Whether the `end` line has been read.
    at_end: bool,
    padded_line: Option<u64>,
    has_sequence_counters: bool,
}

impl<R: BufRead> ExportReader<R> {
    /// Creates a reader, consuming the export's header line and the first znode path.
    pub fn new(input: R) -> Result<Self, ReadError> {
        let mut lines = LineReader {
            input,
            number: 0,
            bytes: Vec::new(),
            part_end: None,
        };
        let first = lines.next()?.unwrap_or_default().to_owned();
        let first = first.trim_start_matches('\u{feff}').trim_end();
        let has_sequence_counters = first == EXPORT_HEADER_LINE;
        if !has_sequence_counters && first != VERSION_1_HEADER_LINE {
            let (kind, version) = EXPORT_HEADER_LINE.rsplit_once(' ').unwrap_or_default();
            let why = match first.strip_prefix(kind) {
                Some(other) => format!(
                    "unsupported export format version{} (expected 1 to {version})",
                    escape_for_display(other)
                ),
                None => describe_missing_header(),
            };
            return Err(lines.error_at_current_line(why));
        }
        let top = next_path(&mut lines)?;
        let top =
            top.ok_or_else(|| lines.error_at_current_line("the export contains no znodes"))?;
        Ok(Self {
            next: Some(top.clone()),
            top,
            at_end: false,
            padded_line: None,
            has_sequence_counters,
            lines,
        })
    }

    /// Returns the root path of the exported subtree.
    pub(crate) fn root_path(&self) -> &str {
        &self.top
    }

    /// Returns whether the export's format version records sequence counters.
    pub(crate) fn has_sequence_counters(&self) -> bool {
        self.has_sequence_counters
    }

    /// Returns the number of the first literal data line read so far that ends in whitespace. An
    /// export has no such lines, so an editor has probably added it.
    pub(crate) fn first_padded_line(&self) -> Option<u64> {
        self.padded_line
    }

    /// Returns the next znode, or `None` at the end of the export.
    pub(crate) fn next_znode(&mut self) -> Result<Option<DesiredZnode>, ReadError> {
        let Some(path) = self.next.take() else {
            return Ok(None);
        };
        let mut body = ZnodeBody::default();
        while let Some(LinePart {
            text: line,
            position,
        }) = self.lines.next_part()?
        {
            if line.trim_end() == EXPORT_END_LINE {
                self.at_end = true;
                self.lines.expect_end()?;
                break;
            }
            if line.starts_with('/') {
                let next = read_path(line).and_then(|next| {
                    check_path_order(&next, &path, &self.top)?;
                    Ok(next)
                });
                self.next = Some(next.map_err(|why| self.lines.error_at_current_line(why))?);
                break;
            }
            if line.starts_with(COMMENT_PREFIX) {
                continue;
            }
            let literal = line
                .strip_prefix(mark::PLAIN_TEXT_PREFIX)
                .filter(|_| position.ends_line);
            let is_padded = literal.is_some_and(|text| text != " " && text.ends_with([' ', '\t']));
            let taken = body.parse_line(line, position);
            if is_padded {
                self.padded_line.get_or_insert(self.lines.number);
            }
            taken.map_err(|why| self.lines.error_at_current_line(why))?;
        }
        if self.next.is_none() && !self.at_end {
            let why = format!("the export is truncated: its last line must be {EXPORT_END_LINE:?}");
            return Err(self.lines.error_at_current_line(why));
        }
        Ok(Some(DesiredZnode {
            path,
            data: match body.data {
                ParsedZnodeData::Empty => Some(Bytes::new()),
                ParsedZnodeData::Null => None,
                ParsedZnodeData::Text(bytes) | ParsedZnodeData::Base64(bytes) => Some(bytes.into()),
            },
            acl: body.acl.unwrap_or_else(|| vec![Acl::world(Acl::ALL)]),
            kind: body.kind.unwrap_or(OwnerKind::Persistent),
            version: 0,
            sequence: body.sequence.unwrap_or(0),
        }))
    }
}

impl<R: BufRead> Iterator for ExportReader<R> {
    type Item = Result<DesiredZnode, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_znode().transpose()
    }
}

fn describe_missing_header() -> String {
    format!("not an export file: the first line must be {EXPORT_HEADER_LINE:?}")
}

fn has_cr_line_endings(first_line: &[u8]) -> bool {
    let text = String::from_utf8_lossy(first_line);
    text.contains(EXPORT_HEADER_PREFIX) && text.trim_end().contains('\r')
}

/// Skips blank lines and comments, and returns the next path.
fn next_path<R: BufRead>(lines: &mut LineReader<R>) -> Result<Option<String>, ReadError> {
    while let Some(line) = lines.next()? {
        if !line.trim().is_empty() && !line.starts_with(COMMENT_PREFIX) {
            let path = read_path(line);
            return path
                .map(Some)
                .map_err(|why| lines.error_at_current_line(why));
        }
    }
    Ok(None)
}

fn read_path(line: &str) -> Result<String, String> {
    let path = unescape_text(line.trim_end())?;
    if path::is_valid(&path) {
        Ok(path)
    } else {
        Err(format!(
            "{} is not a valid znode path",
            escape_for_display(&path)
        ))
    }
}

/// Checks that `path` is allowed to follow `previous_path` in an export of the subtree rooted at
/// `subtree_root`.
fn check_path_order(path: &str, previous_path: &str, subtree_root: &str) -> Result<(), String> {
    let (shown, parent) = (escape_for_display(path), path::parent_path(path));
    if path == previous_path {
        Err(format!("duplicate znode {shown}"))
    } else if !is_within_subtree(path, subtree_root) {
        let subtree_root = escape_for_display(subtree_root);
        Err(format!(
            "{shown} is not a descendant of {subtree_root}, the root of the export"
        ))
    } else if compare_paths_depth_first(path, previous_path).is_lt() {
        Err(format!(
            "{shown} must come before {}: znodes are listed depth-first, with siblings \
             sorted by name",
            escape_for_display(previous_path)
        ))
    } else if !is_within_subtree(previous_path, parent) {
        let parent = escape_for_display(parent);
        Err(format!("{parent}, the parent of {shown}, is missing"))
    } else {
        Ok(())
    }
}

/// The properties and data that follow a znode's path line in an export file.
#[derive(Default)]
struct ZnodeBody {
    acl: Option<Vec<Acl>>,
    kind: Option<OwnerKind>,
    sequence: Option<i32>,
    data: ParsedZnodeData,
    /// Whether the blank line that ends this znode's entry has been read.
    at_end: bool,
}

#[derive(Default)]
enum ParsedZnodeData {
    #[default]
    Empty,
    Null,
    Text(Vec<u8>),
    Base64(Vec<u8>),
}

impl ZnodeBody {
    fn parse_line(&mut self, line: &str, position: PartPosition) -> Result<(), String> {
        if line.trim().is_empty() {
            self.at_end = true;
            return Ok(());
        }
        if self.at_end {
            return Err(format!(
                "unexpected line after the blank line that ends a znode entry; to include \
                 an empty line in a znode's value, write {}",
                mark::PLAIN_TEXT_PREFIX
            ));
        }
        if let Some(text) = line.strip_prefix(mark::PLAIN_TEXT_PREFIX) {
            return self.add_text(strip_separator(text)?, position);
        }
        if let Some(text) = line.strip_prefix(mark::ESCAPED_TEXT_PREFIX) {
            let text = if position.ends_line {
                text.trim_end()
            } else {
                text
            };
            return self.add_text(&unescape_text(strip_separator(text)?)?, position);
        }
        let line = line.trim_end();
        match line.split_once(' ').unwrap_or((line, "")) {
            (mark::BASE64_PREFIX, text) => self.add_base64_line(text),
            (mark::NULL_DATA_MARKER, "") => match self.data {
                ParsedZnodeData::Empty => {
                    self.data = ParsedZnodeData::Null;
                    Ok(())
                }
                _ => Err("null cannot be combined with other data".into()),
            },
            ("acl", entry) => {
                let entries = self.acl.get_or_insert_default();
                if !entry.is_empty() {
                    entries.push(read_acl(entry)?);
                }
                Ok(())
            }
            ("sequence", number) => {
                let number = number.parse().ok().filter(|number: &i32| *number >= 0);
                let number = number.ok_or_else(|| {
                    format!("a sequence counter must be between 0 and {}", i32::MAX)
                })?;
                match self.sequence.replace(number) {
                    None => Ok(()),
                    Some(_) => Err("a znode can have only one sequence line".into()),
                }
            }
            ("container", "") => self.set_kind(OwnerKind::Container),
            ("ttl", ms) => {
                let ms = ms.parse().ok().filter(|ms| (1..=MAX_TTL_MS).contains(ms));
                let kind = ms.map(OwnerKind::Ttl);
                self.set_kind(kind.ok_or_else(|| {
                    format!("a TTL must be between 1 and {MAX_TTL_MS} milliseconds")
                })?)
            }
            _ => Err(format!(
                "{:?} is neither a path nor a znode property; data lines start with {}",
                line.chars().take(40).collect::<String>(),
                mark::PLAIN_TEXT_PREFIX
            )),
        }
    }

    fn set_kind(&mut self, kind: OwnerKind) -> Result<(), String> {
        match self.kind.replace(kind) {
            None => Ok(()),
            Some(_) => Err("a znode can have only one container or ttl line".into()),
        }
    }

    fn add_text(&mut self, line: &str, position: PartPosition) -> Result<(), String> {
        match &mut self.data {
            ParsedZnodeData::Empty => self.data = ParsedZnodeData::Text(line.into()),
            ParsedZnodeData::Text(bytes) => {
                if position.starts_line {
                    append_znode_data(bytes, b"\n")?;
                }
                append_znode_data(bytes, line.as_bytes())?;
            }
            ParsedZnodeData::Null | ParsedZnodeData::Base64(_) => {
                return Err("a text line cannot follow null or base64 data".into());
            }
        }
        Ok(())
    }

    fn add_base64_line(&mut self, text: &str) -> Result<(), String> {
        let decoded = STANDARD.decode(text.trim());
        let decoded = decoded.map_err(|error| format!("invalid base64: {error}"))?;
        match &mut self.data {
            ParsedZnodeData::Empty => self.data = ParsedZnodeData::Base64(decoded),
            ParsedZnodeData::Base64(bytes) => append_znode_data(bytes, &decoded)?,
            ParsedZnodeData::Null | ParsedZnodeData::Text(_) => {
                return Err("a base64 line cannot follow null or text data".into());
            }
        }
        Ok(())
    }
}

fn append_znode_data(data: &mut Vec<u8>, chunk: &[u8]) -> Result<(), String> {
    if data.len() + chunk.len() > TxnRecord::MAX_LEN {
        let limit = TxnRecord::MAX_LEN >> 20;
        return Err(format!(
            "the data exceeds the maximum znode size of {limit} MiB"
        ));
    }
    if data.len() > MAX_GROWING_BYTES {
        data.reserve_exact(TxnRecord::MAX_LEN - data.len());
    }
    data.extend_from_slice(chunk);
    Ok(())
}

/// Strips the space that separates a line's prefix from its data.
fn strip_separator(text: &str) -> Result<&str, String> {
    match text.strip_prefix(' ') {
        Some(text) => Ok(text),
        None if text.is_empty() => Ok(text),
        None => Err("expected a space between the line prefix and the data".into()),
    }
}

fn read_acl(entry: &str) -> Result<Acl, String> {
    let wrong = || format!("invalid ACL entry {entry:?}; use a form such as world:anyone:r");
    let (scheme, rest) = entry.split_once(':').ok_or_else(wrong)?;
    let (id, granted) = rest.rsplit_once(':').ok_or_else(wrong)?;
    let letter = |letter| match letter {
        'c' => Some(Acl::CREATE),
        'd' => Some(Acl::DELETE),
        'r' => Some(Acl::READ),
        'w' => Some(Acl::WRITE),
        'a' => Some(Acl::ADMIN),
        _ => None,
    };
    let perms = match granted.parse() {
        Ok(number) => number,
        Err(_) => {
            let letters = granted
                .chars()
                .try_fold(0, |perms, next| Some(perms | letter(next)?));
            letters
                .ok_or_else(|| format!("invalid permissions {granted:?}; use the letters cdrwa"))?
        }
    };
    let id = Id::new(&unescape_text(scheme)?, &unescape_text(id)?);
    Ok(Acl { perms, id })
}

/// Reverses the escaping done by [`escape_for_display`].
fn unescape_text(text: &str) -> Result<String, String> {
    let mut out = String::with_capacity(text.len());
    let mut parts = text.split('\\');
    out.push_str(parts.next().unwrap_or_default());
    while let Some(part) = parts.next() {
        let mut rest = part.chars();
        let character = match rest.next() {
            // An escaped backslash, which `split` has separated.
            None => match parts.next() {
                Some(after) => {
                    out.push('\\');
                    out.push_str(after);
                    continue;
                }
                None => None,
            },
            Some('n') => Some('\n'),
            Some('r') => Some('\r'),
            Some('t') => Some('\t'),
            Some('u') => rest.as_str().split_once('}').and_then(|(digits, after)| {
                rest = after.chars();
                let number = u32::from_str_radix(digits.strip_prefix('{')?, 16).ok()?;
                char::from_u32(number)
            }),
            Some(_) => None,
        };
        out.push(character.ok_or_else(|| {
            format!(
                "invalid escape sequence {:?}; write a backslash as \\\\",
                format!("\\{}", part.chars().take(10).collect::<String>())
            )
        })?);
        out.push_str(rest.as_str());
    }
    Ok(out)
}

/// Returns where to split the start of a long text line, outside any character or escape sequence.
/// Returns `None` for another kind of line.
fn find_part_end(line: &[u8]) -> Option<usize> {
    /// The bytes that are left to the next part, so that the last one has any trailing whitespace.
    const TAIL_BYTES: usize = 256;
    let has_prefix = |prefix| line.starts_with(format!("{prefix} ").as_bytes());
    let is_escaped = has_prefix(mark::ESCAPED_TEXT_PREFIX);
    if !is_escaped && !has_prefix(mark::PLAIN_TEXT_PREFIX) {
        return None;
    }
    let end = line.len() - TAIL_BYTES;
    let mut candidates = (end - MAX_ESCAPE_BYTES..=end).rev();
    if is_escaped && let Some(at) = candidates.clone().find(|at| line[*at] == b'\\') {
        // Every second backslash of a run starts an escape sequence.
        let earlier = line[..at].iter().rev().take_while(|byte| **byte == b'\\');
        return Some(at - earlier.count() % 2);
    }
    let is_continuation_byte = |byte: u8| byte & 0xc0 == 0x80;
    Some(
        candidates
            .find(|at| !is_continuation_byte(line[*at]))
            .unwrap_or(end),
    )
}

/// A line, or a part of a long text line. Each part starts with the line's prefix.
struct LinePart<'a> {
    text: &'a str,
    position: PartPosition,
}

#[derive(Clone, Copy)]
struct PartPosition {
    starts_line: bool,
    ends_line: bool,
}

/// Reads lines in bounded memory and strips their line endings.
struct LineReader<R> {
    input: R,
    /// The line number of the most recently read line.
    number: u64,
    bytes: Vec<u8>,
    /// The end of the most recent part in `bytes`, if its line continues.
    part_end: Option<usize>,
}

impl<R: BufRead> LineReader<R> {
    /// Like [`Self::next_part`], where a text line is an error in any case.
    fn next(&mut self) -> Result<Option<&str>, ReadError> {
        Ok(self.next_part()?.map(|part| part.text))
    }

    fn next_part(&mut self) -> Result<Option<LinePart<'_>>, ReadError> {
        let is_header = self.number == 0;
        let starts_line = self.part_end.is_none();
        match self.part_end.take() {
            Some(end) => drop(self.bytes.drain(TEXT_PREFIX_BYTES..end)),
            None => self.bytes.clear(),
        }
        let limit = if is_header {
            MAX_HEADER_BYTES
        } else {
            PART_BYTES
        };
        let mut ends_line = self.read_up_to(limit)?;
        if self.bytes.is_empty() {
            return Ok(None);
        }
        self.number += u64::from(starts_line);
        if is_header && has_cr_line_endings(&self.bytes) {
            let why = "the lines end in a carriage return (CR); save the file with LF or CRLF line endings";
            return Err(self.error_at_current_line(why));
        }
        if !ends_line {
            if is_header {
                return Err(self.error_at_current_line(describe_missing_header()));
            }
            self.part_end = find_part_end(&self.bytes);
            if self.part_end.is_none() {
                ends_line = self.read_up_to(MAX_LINE_BYTES - PART_BYTES)?;
                if !ends_line {
                    let limit = MAX_LINE_BYTES >> 20;
                    let why = format!("the line exceeds {limit} MiB, which only a text line may");
                    return Err(self.error_at_current_line(why));
                }
            }
        }
        if ends_line {
            self.bytes.pop_if(|last| *last == b'\n');
            self.bytes.pop_if(|last| *last == b'\r');
        }
        let position = PartPosition {
            starts_line,
            ends_line,
        };
        match std::str::from_utf8(&self.bytes[..self.part_end.unwrap_or(self.bytes.len())]) {
            Ok(text) => Ok(Some(LinePart { text, position })),
            Err(_) if self.bytes.starts_with(&[0xff, 0xfe]) => {
                Err(self.error_at_current_line("the file is encoded as UTF-16; save it as UTF-8"))
            }
            Err(_) => Err(self.error_at_current_line("the line is not valid UTF-8")),
        }
    }

    /// Appends at most `limit` bytes of the current line, and returns whether it has ended.
    fn read_up_to(&mut self, limit: u64) -> io::Result<bool> {
        let mut limited = self.input.by_ref().take(limit);
        let length = limited.read_until(b'\n', &mut self.bytes)?;
        Ok((length as u64) < limit || self.bytes.ends_with(b"\n"))
    }

    /// Checks that only blank lines remain.
    fn expect_end(&mut self) -> Result<(), ReadError> {
        while let Some(line) = self.next()? {
            if !line.trim().is_empty() {
                return Err(
                    self.error_at_current_line("unexpected content after the end of the export")
                );
            }
        }
        Ok(())
    }

    fn error_at_current_line(&self, reason: impl Into<String>) -> ReadError {
        let (line, mut why) = (self.number.max(1), reason.into());
        // The message may quote a line of many megabytes.
        if why.len() > 3 * MESSAGE_END_BYTES {
            let start = why.floor_char_boundary(MESSAGE_END_BYTES);
            let end = why.floor_char_boundary(why.len() - MESSAGE_END_BYTES);
            why.replace_range(start..end, &format!("[{} bytes omitted]", end - start));
        }
        ReadError::Line { line, why }
    }
}
