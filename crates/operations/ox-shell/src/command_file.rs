//! Reads commands from a file or a pipe.
//!
//! Invariant: every line is returned unchanged or reported, and only the end of input ends the
//! commands silently. At most one line is held in memory, and its length is limited.

use std::io::{self, BufRead, ErrorKind};

use crate::line::has_too_many_words;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

const DEFAULT_MAX_LINE_BYTES: usize = 128 << 20;

/// Returns the maximum length of a line for a `jute.maxbuffer`. It leaves room for base64.
pub(crate) fn max_line_bytes(max_buffer: Option<usize>) -> usize {
    DEFAULT_MAX_LINE_BYTES.max(max_buffer.unwrap_or(0).saturating_mul(4))
}

#[derive(Debug)]
pub(crate) enum InputError {
    /// One line is not UTF-8, and later lines can still be read.
    Encoding,
    /// The rest of this line has not been read.
    TooLong,
    TooManyWords,
    Io(io::Error),
}

pub(crate) struct CommandFile<R> {
    input: R,
    max_line_bytes: usize,
    is_at_start: bool,
    /// Whether the previous line ended in CR, so that an LF belongs to it.
    is_after_cr: bool,
}

impl<R: BufRead> CommandFile<R> {
    pub(crate) fn new(input: R, max_line_bytes: usize) -> Self {
        Self {
            input,
            max_line_bytes,
            is_at_start: true,
            is_after_cr: false,
        }
    }

    /// Returns the next line, or `None` at the end of input. As in zkCli, a line ends in LF, CRLF
    /// or CR.
    pub(crate) fn next_line(&mut self) -> Result<Option<String>, InputError> {
        let Some(mut bytes) = self.read_line()? else {
            return Ok(None);
        };
        if std::mem::take(&mut self.is_at_start) && bytes.starts_with(BYTE_ORDER_MARK) {
            bytes.drain(..BYTE_ORDER_MARK.len());
        }
        bytes.shrink_to_fit();
        let text = String::from_utf8(bytes).map_err(|_| InputError::Encoding)?;
        if has_too_many_words(&text) {
            return Err(InputError::TooManyWords);
        }
        Ok(Some(text))
    }

    fn read_line(&mut self) -> Result<Option<Vec<u8>>, InputError> {
        let mut bytes = Vec::new();
        loop {
            let available = match self.input.fill_buf() {
                Ok([]) => return Ok((!bytes.is_empty()).then_some(bytes)),
                Ok(available) => available,
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(InputError::Io(error)),
            };
            if std::mem::take(&mut self.is_after_cr) && available[0] == b'\n' {
                self.input.consume(1);
                continue;
            }
            let end = available
                .iter()
                .position(|byte| matches!(byte, b'\r' | b'\n'));
            let length = end.unwrap_or(available.len());
            if length > self.max_line_bytes - bytes.len() {
                return Err(InputError::TooLong);
            }
            bytes.extend_from_slice(&available[..length]);
            if let Some(end) = end {
                self.is_after_cr = available[end] == b'\r';
                self.input.consume(end + 1);
                return Ok(Some(bytes));
            }
            self.input.consume(length);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufReader, Read as _};

    use super::*;
    use crate::line::MAX_WORDS;

    #[test]
    fn limit_applies_to_each_line_without_its_ending() {
        for capacity in [1, 5, 100] {
            let input = b"1234\r\n\n1234\r1234\r\r1234\n".chain(io::repeat(b'x'));
            let mut file = CommandFile::new(BufReader::with_capacity(capacity, input), 4);
            for expected in ["1234", "", "1234", "1234", "", "1234"] {
                assert_eq!(file.next_line().unwrap().as_deref(), Some(expected));
            }
            assert!(matches!(file.next_line(), Err(InputError::TooLong)));
        }
    }

    #[test]
    fn number_of_words_is_limited() {
        let input = format!("{0}\n{0}a\n", "a ".repeat(MAX_WORDS));
        let mut file = CommandFile::new(input.as_bytes(), usize::MAX);
        assert!(file.next_line().unwrap().is_some());
        assert!(matches!(file.next_line(), Err(InputError::TooManyWords)));
    }
}
