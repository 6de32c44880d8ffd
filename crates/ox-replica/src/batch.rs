//! Transactions that go to the log together.

use ox_proto::Zxid;

/// Encoded transactions back to back, in the order of their zxids. A leader encodes them in this place.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    bytes: Vec<u8>,
    /// The zxid and the length of each.
    records: Vec<(Zxid, usize)>,
}

impl Batch {
    /// Each zxid with its payload.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (Zxid, &[u8])> {
        let mut rest = &self.bytes[..];
        self.records.iter().map(move |&(zxid, length)| {
            let payload;
            (payload, rest) = rest.split_at(length);
            (zxid, payload)
        })
    }

    /// The transaction that was added last.
    pub fn last(&self) -> Option<(Zxid, &[u8])> {
        let &(zxid, length) = self.records.last()?;
        Some((zxid, &self.bytes[self.bytes.len() - length..]))
    }

    /// Adds the transaction that `encode` appends, and returns its payload.
    pub(crate) fn push(&mut self, zxid: Zxid, encode: impl FnOnce(&mut Vec<u8>)) -> &[u8] {
        let start = self.bytes.len();
        encode(&mut self.bytes);
        self.records.push((zxid, self.bytes.len() - start));
        &self.bytes[start..]
    }

    /// Takes the last transaction back.
    pub(crate) fn pop(&mut self) {
        if let Some((_, length)) = self.records.pop() {
            self.bytes.truncate(self.bytes.len() - length);
            self.bytes.shrink_to_fit();
        }
    }

    /// Takes all out, if there is any, and leaves room for as much again.
    pub(crate) fn take(&mut self) -> Option<Self> {
        /// What an idle server keeps at most.
        const BYTES: usize = 1 << 20;
        const RECORDS: usize = 1024;
        self.records.last()?;
        let next = Self {
            bytes: Vec::with_capacity(self.bytes.len().min(BYTES)),
            records: Vec::with_capacity(self.records.len().min(RECORDS)),
        };
        Some(std::mem::replace(self, next))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_taken_back_leaves_no_trace() {
        let mut batch = Batch::default();
        batch.push(Zxid(1), |out| out.extend(b"one"));
        assert_eq!(
            batch.push(Zxid(2), |out| out.extend(b"too long")),
            b"too long"
        );
        batch.pop();
        batch.push(Zxid(2), |out| out.extend(b"error"));
        let taken = batch.take().unwrap();
        let expected = [(Zxid(1), &b"one"[..]), (Zxid(2), b"error")];
        assert_eq!(taken.iter().collect::<Vec<_>>(), expected);
        assert_eq!(taken.last(), Some(expected[1]));
        assert!(batch.take().is_none());
    }
}
