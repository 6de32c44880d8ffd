//! The input that a connection has received but not decoded: during its handshake, or behind a full window,
//! because some clients do not read while they send. Invariant: it is decoded in order, before any later input.

use std::collections::VecDeque;

use super::ConnectionState;
use super::write_scanner::WriteScanner;

#[derive(Debug, Default)]
pub(super) struct DeferredInput {
    pieces: VecDeque<Vec<u8>>,
    pub(super) len: usize,
    scanner: WriteScanner,
    /// The offset at which the header of the last write ends, or 0.
    write_end: usize,
    /// Whether the client has closed its side behind this input.
    pub(super) has_ended: bool,
}

impl DeferredInput {
    /// Appends `bytes`, which `protocol` will decode.
    pub(super) fn push(&mut self, bytes: &[u8], protocol: &ConnectionState) {
        if self.len == 0 {
            self.scanner = WriteScanner::after(protocol);
        }
        if let Some(end) = self.scanner.scan(bytes) {
            self.write_end = self.len + end;
        }
        self.len += bytes.len();
        let piece_bytes = protocol.flow_limits.input_bytes;
        match self.pieces.back_mut() {
            Some(last) if last.len() + bytes.len() <= piece_bytes => last.extend_from_slice(bytes),
            _ => self.pieces.push_back(bytes.to_vec()),
        }
    }

    /// Removes at most `limit` of the oldest bytes.
    pub(super) fn pop(&mut self, limit: usize) -> Option<Vec<u8>> {
        let mut piece = self.pieces.pop_front()?;
        if piece.len() > limit {
            self.pieces.push_front(piece.split_off(limit));
        }
        self.len -= piece.len();
        self.write_end = self.write_end.saturating_sub(piece.len());
        Some(piece)
    }

    pub(super) fn has_write(&self) -> bool {
        self.write_end > 0
    }
}
