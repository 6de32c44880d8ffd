//! Reads hand-edited text files: `zoo.cfg`, the dynamic configuration, `myid`, `java.env` and JAAS
//! files.
//!
//! Invariant: a byte-order mark is stripped, and a UTF-16 file is an error instead of being parsed
//! as garbage.

use std::fmt;
use std::io::{self, Read};
use std::path::Path;

use ox_proto::properties;

/// The maximum file size in bytes. It prevents an endless read if the path refers to a device.
const MAX_FILE_SIZE: u64 = 16 << 20;

/// The maximum size of `zoo.cfg` and the dynamic configuration, each line of which can cause a warning.
const MAX_CONFIG_SIZE: u64 = 1 << 20;

/// The contents of a text file.
#[derive(Clone)]
pub(crate) struct TextFile {
    /// The bytes after any byte-order mark, in an ASCII-compatible encoding.
    pub(crate) bytes: Vec<u8>,
    /// Whether the file started with a byte-order mark.
    pub(crate) had_bom: bool,
}

impl fmt::Debug for TextFile {
    /// Omits the contents, which may include passwords.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("TextFile").finish_non_exhaustive()
    }
}

/// Reads a file, rejecting it if it is too large or encoded as UTF-16.
pub(crate) fn read(path: &Path) -> io::Result<TextFile> {
    read_up_to(path, MAX_FILE_SIZE)
}

/// Like [`read`], with the lower limit of `zoo.cfg`.
pub(crate) fn read_config(path: &Path) -> io::Result<TextFile> {
    read_up_to(path, MAX_CONFIG_SIZE)
}

fn read_up_to(path: &Path, limit: u64) -> io::Result<TextFile> {
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path)?;
    file.take(limit + 1).read_to_end(&mut bytes)?;
    if u64::try_from(bytes.len()).is_ok_and(|length| length > limit) {
        let text = format!("the file is larger than {limit} bytes");
        return Err(io::Error::other(text));
    }
    if is_utf16(&bytes) {
        let text = "the file is UTF-16, which is not supported; save it as UTF-8 (iconv -f UTF-16 -t \
         UTF-8)";
        return Err(io::Error::other(text));
    }
    let rest = properties::strip_bom(&bytes);
    let had_bom = rest.len() < bytes.len();
    let bytes = if had_bom { rest.to_owned() } else { bytes };
    Ok(TextFile { bytes, had_bom })
}

/// Reads a file with the limits of `zoo.cfg`, and removes any byte-order mark.
///
/// # Errors
/// Fails if the file is unreadable, too large, or encoded as UTF-16.
pub fn read_text_file(path: &Path) -> io::Result<Vec<u8>> {
    read_config(path).map(|file| file.bytes)
}

/// Detects UTF-16 by its byte-order mark, or by alternating zero bytes at the start.
fn is_utf16(bytes: &[u8]) -> bool {
    match bytes {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => true,
        [a, 0, b, 0, ..] | [0, a, 0, b, ..] => *a != 0 && *b != 0,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write_and_read_back(bytes: &[u8]) -> io::Result<TextFile> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        std::fs::write(&path, bytes).unwrap();
        read(&path)
    }

    #[test]
    fn byte_order_mark_is_stripped() {
        let text = write_and_read_back(b"\xef\xbb\xbfa=1").unwrap();
        assert_eq!((&text.bytes[..], text.had_bom), (&b"a=1"[..], true));
        let text = write_and_read_back(b"a=1").unwrap();
        assert_eq!((&text.bytes[..], text.had_bom), (&b"a=1"[..], false));
    }

    #[test]
    fn utf16_is_rejected_with_or_without_bom() {
        for bytes in [
            &b"\xff\xfea\0=\0"[..],
            b"\xfe\xff\0a\0=",
            b"a\0=\x001\0",
            b"\0a\0=\x001",
        ] {
            let error = write_and_read_back(bytes)
                .err()
                .map(|error| error.to_string());
            assert!(
                error.is_some_and(|text| text.contains("UTF-16")),
                "{bytes:?}"
            );
        }
        assert!(write_and_read_back(b"a=1\n\0\0\0\0").is_ok());
    }

    #[test]
    fn unbounded_device_file_is_rejected() {
        let error = read(Path::new("/dev/zero")).err().unwrap();
        assert_eq!(error.to_string(), "the file is larger than 16777216 bytes");
    }
}
