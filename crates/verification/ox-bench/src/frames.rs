//! Splits a byte stream into frames, and keeps only the head of each.

use std::io;

const PREFIX_BYTES: usize = 4;
/// Enough for a connect response, or for a reply header and the first result of a multi.
const HEAD_BYTES: usize = 40;
const MAX_FRAME_BYTES: usize = 64 << 20;

/// The first bytes of a frame's payload.
#[derive(Clone, Copy)]
pub(crate) struct FrameHead {
    /// The length prefix and the start of the payload.
    bytes: [u8; PREFIX_BYTES + HEAD_BYTES],
    /// The length of the frame, with its prefix.
    pub(crate) length: usize,
}

impl FrameHead {
    pub(crate) fn payload(&self) -> &[u8] {
        &self.bytes[PREFIX_BYTES..self.length.min(self.bytes.len())]
    }
}

/// The state of the frame that is being received.
pub(crate) struct FrameReader {
    /// Its length is that of the prefix alone until the prefix is complete.
    head: FrameHead,
    received: usize,
}

impl FrameReader {
    pub(crate) fn new() -> Self {
        Self {
            head: FrameHead {
                bytes: [0; _],
                length: PREFIX_BYTES,
            },
            received: 0,
        }
    }

    /// Returns the number of upcoming bytes whose content is ignored.
    pub(crate) fn ignored_bytes(&self) -> usize {
        if self.received < self.head.bytes.len() {
            0
        } else {
            self.head.length - self.received
        }
    }

    /// Consumes `input` up to the end of the next frame. Returns `None` if it is incomplete.
    pub(crate) fn next_frame(&mut self, input: &mut &[u8]) -> io::Result<Option<FrameHead>> {
        if self.received < PREFIX_BYTES {
            if !self.consume(input) {
                return Ok(None);
            }
            let [a, b, c, d, ..] = self.head.bytes;
            let length = i32::from_be_bytes([a, b, c, d]);
            self.head.length += match usize::try_from(length) {
                Ok(length @ ..=MAX_FRAME_BYTES) => length,
                _ => return Err(io::Error::other(format!("invalid frame length {length}"))),
            };
        }
        let is_complete = self.consume(input);
        Ok(is_complete.then(|| std::mem::replace(self, Self::new()).head))
    }

    /// Consumes `input` up to the known length of the frame, and returns whether that was reached.
    fn consume(&mut self, input: &mut &[u8]) -> bool {
        let (chunk, rest) = input.split_at(input.len().min(self.head.length - self.received));
        if let Some(free) = self.head.bytes.get_mut(self.received..) {
            let kept = free.len().min(chunk.len());
            free[..kept].copy_from_slice(&chunk[..kept]);
        }
        self.received += chunk.len();
        *input = rest;
        self.received == self.head.length
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heads_do_not_depend_on_chunk_boundaries_or_ignored_bytes() {
        let payloads = [16, 200, 0, 40, 41].map(|length| Vec::from_iter(1..=length));
        let mut stream = Vec::new();
        for payload in &payloads {
            stream.extend(u32::try_from(payload.len()).unwrap().to_be_bytes());
            stream.extend(payload);
        }
        let expected = payloads.map(|payload| Vec::from_iter(payload.into_iter().take(HEAD_BYTES)));
        for chunk_size in 1..=stream.len() {
            let mut reader = FrameReader::new();
            let mut heads = Vec::new();
            for chunk in stream.clone().chunks_mut(chunk_size) {
                let ignored = reader.ignored_bytes().min(chunk.len());
                chunk[..ignored].fill(0xff);
                let mut input = &chunk[..];
                while let Some(head) = reader.next_frame(&mut input).unwrap() {
                    heads.push(head.payload().to_vec());
                }
            }
            assert_eq!(heads, expected, "chunks of {chunk_size}");
        }
    }

    #[test]
    fn invalid_length_is_an_error() {
        for length in [-1, i32::MAX] {
            let prefix = length.to_be_bytes();
            assert!(FrameReader::new().next_frame(&mut &prefix[..]).is_err());
        }
    }
}
