//! A batch of transactions for the log.

use std::ops::Range;

use ox_proto::Zxid;

/// A batch of encoded transactions, stored contiguously in zxid order. The leader encodes new
/// transactions directly into this buffer.
#[derive(Clone, Debug, Default)]
pub struct TxnBatch {
    bytes: Vec<u8>,
    /// The zxid and byte range of each transaction.
    records: Vec<(Zxid, Range<usize>)>,
}

impl TxnBatch {
    /// Iterates over the zxids and payloads.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (Zxid, &[u8])> + DoubleEndedIterator {
        let records = self.records.iter().cloned();
        records.map(|(zxid, place)| (zxid, &self.bytes[place]))
    }

    /// Returns the most recently added transaction.
    pub fn last(&self) -> Option<(Zxid, &[u8])> {
        self.iter().next_back()
    }

    pub fn find_payload(&self, zxid: Zxid) -> Option<&[u8]> {
        let at = self.records.binary_search_by_key(&zxid, |(zxid, _)| *zxid);
        Some(&self.bytes[self.records[at.ok()?].1.clone()])
    }

    /// Adds a transaction by calling `encode` to append it to the buffer, and returns the encoded
    /// bytes.
    pub(crate) fn push(&mut self, zxid: Zxid, encode: impl FnOnce(&mut Vec<u8>)) -> &[u8] {
        let start = self.bytes.len();
        encode(&mut self.bytes);
        self.records.push((zxid, start..self.bytes.len()));
        &self.bytes[start..]
    }

    /// Removes the last transaction.
    pub(crate) fn pop(&mut self) {
        if let Some((_, place)) = self.records.pop() {
            self.bytes.truncate(place.start);
            self.bytes.shrink_to_fit();
        }
    }

    /// Takes all transactions, leaving an empty batch with a similar capacity. Returns `None` if
    /// the batch is empty.
    pub(crate) fn take_if_not_empty(&mut self) -> Option<Self> {
        /// The maximum buffer capacity in bytes that is preallocated for the next batch.
        const MAX_RETAINED_BYTES: usize = 1 << 20;
        const MAX_RETAINED_RECORDS: usize = 1024;
        self.records.last()?;
        let next = Self {
            bytes: Vec::with_capacity(self.bytes.len().min(MAX_RETAINED_BYTES)),
            records: Vec::with_capacity(self.records.len().min(MAX_RETAINED_RECORDS)),
        };
        Some(std::mem::replace(self, next))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pop_removes_the_last_record_completely() {
        let mut batch = TxnBatch::default();
        batch.push(Zxid(1), |out| out.extend(b"one"));
        assert_eq!(
            batch.push(Zxid(2), |out| out.extend(b"too long")),
            b"too long"
        );
        batch.pop();
        batch.push(Zxid(2), |out| out.extend(b"error"));
        let taken = batch.take_if_not_empty().unwrap();
        let expected = [(Zxid(1), &b"one"[..]), (Zxid(2), b"error")];
        assert_eq!(taken.iter().collect::<Vec<_>>(), expected);
        assert_eq!(taken.last(), Some(expected[1]));
        assert_eq!(taken.find_payload(Zxid(1)), Some(expected[0].1));
        assert!(batch.take_if_not_empty().is_none());
    }
}
