//! Reads the lines of a server log or an audit log from a file or a pipe.
//!
//! Invariant: the input is read once, and only one line is in memory. It is decompressed if it is
//! gzip. Any other known format that is not a text log is an error that names the format.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, ErrorKind, Read};
use std::path::Path;

use flate2::read::MultiGzDecoder;
use serde::Deserialize;

use crate::files::{GZIP_MAGIC, TAR_HEADER_BYTES, has_tar_magic};

/// The maximum number of bytes read as one line. Longer lines are split.
const MAX_LINE_BYTES: u64 = 64 << 10;

/// The magic bytes and the name of each unsupported compression, with a command that decompresses it.
const OTHER_COMPRESSIONS: [(&[u8], &str, &str); 7] = [
    (GZIP_MAGIC, "gzip twice", "gzip -dc"),
    (b"\x28\xb5\x2f\xfd", "zstd", "zstd -dc"),
    (b"\xfd7zXZ\0", "xz", "xz -dc"),
    (b"BZh", "bzip2", "bzip2 -dc"),
    (b"\x04\x22\x4d\x18", "lz4", "lz4 -dc"),
    (b"PK\x03\x04", "zip", "unzip -p"),
    (b"\x1f\x9d", "compress", "uncompress -c"),
];

/// The magic bytes of other files that are mistaken for a log, with their descriptions.
const OTHER_FILES: [(&[u8], &str); 4] = [
    (b"ZKLG", "a transaction log, not a server log"),
    (b"ZKSN", "a snapshot, not a server log"),
    (b"\x82SNAPPY\0", "a snapshot, not a server log"),
    (
        b"LPKSHHRH",
        "a binary journal; convert it with: journalctl --file",
    ),
];

/// An open log.
pub struct ServerLogReader {
    input: BufReader<Box<dyn Read>>,
    is_compressed: bool,
    line: Vec<u8>,
}

impl ServerLogReader {
    /// Opens a log, which may be a pipe or compressed with gzip.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or has another compression or encoding.
    pub fn open(path: &Path) -> io::Result<Self> {
        let (mut start, mut input) = peek(File::open(path)?)?;
        let is_compressed = start.starts_with(GZIP_MAGIC);
        if is_compressed {
            (start, input) = peek(MultiGzDecoder::new(input)).map_err(describe_gzip_error)?;
        }
        if let Some(format) = describe_unsupported_format(&start) {
            let text = format!("the file is {format}");
            return Err(io::Error::new(ErrorKind::InvalidData, text));
        }
        Ok(Self {
            input: BufReader::new(input),
            is_compressed,
            line: Vec::new(),
        })
    }

    /// Returns the next line, without its line ending, colours, or a JSON wrapper of Docker or
    /// journald. Returns `None` at the end of the log.
    ///
    /// # Errors
    /// Fails if the file cannot be read or decompressed.
    pub fn read_line(&mut self) -> io::Result<Option<String>> {
        self.line.clear();
        let mut rest = (&mut self.input).take(MAX_LINE_BYTES);
        match rest.read_until(b'\n', &mut self.line) {
            Ok(0) => return Ok(None),
            Ok(_) => {}
            Err(error) if self.is_compressed => return Err(describe_gzip_error(error)),
            Err(error) => return Err(error),
        }
        let line = String::from_utf8_lossy(&self.line);
        let unwrapped = unwrap_json(&line);
        let line = unwrapped.as_deref().unwrap_or(&line);
        Ok(Some(strip_colours(line.trim_end_matches(['\n', '\r']))))
    }
}

/// Returns the first bytes of `input`, and a reader of the whole input.
fn peek(mut input: impl Read + 'static) -> io::Result<(Vec<u8>, Box<dyn Read>)> {
    let mut start = Vec::new();
    input
        .by_ref()
        .take(TAR_HEADER_BYTES)
        .read_to_end(&mut start)?;
    Ok((start.clone(), Box::new(Cursor::new(start).chain(input))))
}

fn describe_gzip_error(error: io::Error) -> io::Error {
    if error.raw_os_error().is_some() {
        return error;
    }
    let text = format!("the gzip data is truncated or corrupt: {error}");
    io::Error::new(ErrorKind::InvalidData, text)
}

fn describe_unsupported_format(start: &[u8]) -> Option<String> {
    let mut compressions = OTHER_COMPRESSIONS.iter();
    if let Some((_, name, command)) = compressions.find(|(magic, ..)| start.starts_with(magic)) {
        return Some(format!(
            "compressed with {name}; decompress it with: {command}"
        ));
    }
    if let Some((_, kind)) = OTHER_FILES
        .iter()
        .find(|(magic, _)| start.starts_with(magic))
    {
        return Some((*kind).to_owned());
    }
    if has_tar_magic(start) {
        return Some("a tar archive; extract the log from it".to_owned());
    }
    let encoding = match start {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => "UTF-16",
        [1..=255, 0, 1..=255, 0, ..] => "UTF-16LE",
        [0, 1..=255, 0, 1..=255, ..] => "UTF-16BE",
        _ => return None,
    };
    Some(format!(
        "UTF-16; convert it with: iconv -f {encoding} -t UTF-8"
    ))
}

/// Returns the text in a record of Docker's `json-file` driver or of `journalctl -o json`.
fn unwrap_json(line: &str) -> Option<String> {
    #[derive(Deserialize)]
    struct Record {
        #[serde(alias = "MESSAGE")]
        log: String,
    }
    if !line.starts_with('{') {
        return None;
    }
    let record: Record = serde_json::from_str(line).ok()?;
    Some(record.log)
}

/// Removes the ANSI sequences that select colours.
fn strip_colours(line: &str) -> String {
    let mut parts = line.split("\u{1b}[");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';');
        text += rest.strip_prefix('m').unwrap_or(part);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::gzip;

    fn read_lines(bytes: &[u8]) -> io::Result<Vec<String>> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, bytes)?;
        let mut log = ServerLogReader::open(file.path())?;
        std::iter::from_fn(|| log.read_line().transpose()).collect()
    }

    #[test]
    fn compression_and_wrappers_do_not_change_the_lines() {
        for bytes in [
            b"one\r\n\ttwo".to_vec(),
            [gzip(b"one\n"), gzip(b"\ttwo\n")].concat(),
            b"\x1b[1;31mone\x1b[0m\n\ttwo\n".to_vec(),
            b"{\"log\":\"one\\n\",\"stream\":\"stdout\"}\n{\"_PID\":\"7\",\"MESSAGE\":\"\\ttwo\"}\n"
                .to_vec(),
        ] {
            assert_eq!(read_lines(&bytes).unwrap(), ["one", "\ttwo"], "{bytes:?}");
        }
        let own = r#"{"level":"INFO","message":"one","fields":{"log":"a"}}"#;
        assert_eq!(read_lines(own.as_bytes()).unwrap(), [own]);
        assert!(read_lines(b"").unwrap().is_empty());
        assert!(read_lines(&gzip(b"")).unwrap().is_empty());
    }

    #[test]
    fn long_compressed_line_is_split() {
        let lines = read_lines(&gzip(&vec![b'a'; 1 << 20])).unwrap();
        assert_eq!(lines.len() as u64, (1 << 20) / MAX_LINE_BYTES);
    }

    #[test]
    fn other_formats_are_refused_by_name() {
        let numbers = String::from_iter((0..2000).map(|number| format!("{number}\n")));
        let whole = gzip(numbers.as_bytes());
        for (bytes, reason) in [
            (b"\x28\xb5\x2f\xfd\0".to_vec(), "zstd -dc"),
            (b"\xfd7zXZ\0\0".to_vec(), "xz -dc"),
            (gzip(&whole), "gzip twice"),
            (b"\xff\xfe2\0".to_vec(), "iconv -f UTF-16 "),
            (gzip(b"a\0b\0"), "iconv -f UTF-16LE"),
            (gzip(b"ZKSN\0\0"), "a snapshot"),
            (whole[..12].to_vec(), "gzip data is truncated"),
            (
                whole[..whole.len() - 100].to_vec(),
                "gzip data is truncated",
            ),
        ] {
            let error = read_lines(&bytes).unwrap_err().to_string();
            assert!(error.contains(reason), "{reason}: {error}");
        }
    }
}
