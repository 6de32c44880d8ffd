//! Framing: a four-byte length followed by that many bytes.
//!
//! Invariant: only complete frames are returned, and an oversized frame is rejected from its length
//! prefix alone. Source: client-protocol.md 1.3.

/// An invalid frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The length is negative or exceeds the limit.
    #[error("frame length {length} is outside the range 0 to {limit}")]
    Length {
        /// The value of the length prefix.
        length: i32,
        /// The maximum allowed length.
        limit: usize,
    },
}

/// Splits received bytes into frames.
#[derive(Debug)]
pub struct FrameSplitter<'a> {
    rest: &'a [u8],
    limit: usize,
}

impl<'a> FrameSplitter<'a> {
    /// Creates a splitter over `bytes` that accepts frames of up to `limit` bytes.
    pub fn new(bytes: &'a [u8], limit: usize) -> Self {
        Self { rest: bytes, limit }
    }

    /// Returns the payload of the next frame, or `None` if it is incomplete.
    #[inline]
    pub fn next_frame(&mut self) -> Result<Option<&'a [u8]>, FrameError> {
        let Some((prefix, rest)) = self.rest.split_first_chunk::<4>() else {
            return Ok(None);
        };
        let length = i32::from_be_bytes(*prefix);
        let bytes = match usize::try_from(length) {
            Ok(bytes) if bytes <= self.limit => bytes,
            _ => {
                return Err(FrameError::Length {
                    length,
                    limit: self.limit,
                });
            }
        };
        let Some((frame, rest)) = rest.split_at_checked(bytes) else {
            return Ok(None);
        };
        self.rest = rest;
        Ok(Some(frame))
    }

    /// Returns the bytes that have not been consumed.
    pub fn remaining(&self) -> &'a [u8] {
        self.rest
    }
}

/// Reserves space for a frame's length prefix in `out`, and returns its offset, to be passed to
/// [`end_frame`].
#[inline]
pub fn start_frame(out: &mut Vec<u8>) -> usize {
    let start = out.len();
    out.extend_from_slice(&[0; 4]);
    start
}

/// Completes a frame started by [`start_frame`] by filling in its length.
#[inline]
pub fn end_frame(out: &mut [u8], start: usize) {
    let (_, frame) = out.split_at_mut(start);
    let length = i32::try_from(frame.len() - 4).expect("a frame's length fits a jute int");
    frame[..4].copy_from_slice(&length.to_be_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_splits_into(bytes: &[u8], frames: &[&[u8]], rest: &[u8]) {
        let mut reader = FrameSplitter::new(bytes, 3);
        for frame in frames {
            assert_eq!(reader.next_frame(), Ok(Some(*frame)));
        }
        assert_eq!(reader.next_frame(), Ok(None));
        assert_eq!(reader.remaining(), rest);
    }

    #[test]
    fn complete_frames_are_returned_and_partial_frame_remains() {
        assert_splits_into(
            &[0, 0, 0, 1, 7, 0, 0, 0, 0, 0, 0, 0, 2, 9],
            &[&[7], &[]],
            &[0, 0, 0, 2, 9],
        );
        assert_splits_into(&[0, 0, 0], &[], &[0, 0, 0]);
    }

    #[test]
    fn negative_or_oversized_length_is_rejected() {
        for length in [-1, 4, i32::MIN, i32::MAX] {
            let bytes = length.to_be_bytes();
            let refused = Err(FrameError::Length { length, limit: 3 });
            assert_eq!(FrameSplitter::new(&bytes, 3).next_frame(), refused);
        }
    }

    #[test]
    fn frame_round_trips() {
        let mut out = vec![1];
        let start = start_frame(&mut out);
        out.extend_from_slice(b"ab");
        end_frame(&mut out, start);
        assert_eq!(
            FrameSplitter::new(&out[1..], 9).next_frame(),
            Ok(Some(&b"ab"[..]))
        );
    }
}
