//! The input that a connection receives behind a full window, because some clients do not read while
//! they send. Invariant: it is decoded in order, before any later input.

use std::collections::VecDeque;

#[derive(Debug, Default)]
pub(super) struct DeferredInput {
    pieces: VecDeque<Vec<u8>>,
    pub(super) len: usize,
    /// Whether the client has closed its side behind this input.
    pub(super) has_ended: bool,
}

impl DeferredInput {
    /// Appends `bytes`, in pieces of at most `piece_bytes`.
    pub(super) fn push(&mut self, bytes: &[u8], piece_bytes: usize) {
        self.len += bytes.len();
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
        Some(piece)
    }
}
