//! Looks up the paths of in-flight transactions for the slow request log.
//!
//! The batches are shared with the log thread, and decoded only when a request is slow.

use std::collections::VecDeque;
use std::sync::Arc;

use ox_jute::{Decoder, Jute as _};
use ox_proto::{TxnHeader, Zxid};
use ox_replica::TxnBatch;

/// The maximum number of bytes of a znode path that are included in a log message.
const MAX_PATH_LEN: usize = 100;

/// Transaction batches that are not yet applied, each with its last zxid. Their total size is
/// bounded by the limit on outstanding proposals.
#[derive(Debug, Default)]
pub(super) struct PendingPaths(VecDeque<(Zxid, Arc<TxnBatch>)>);

impl PendingPaths {
    pub(super) fn push(&mut self, last_zxid: Zxid, batch: &Arc<TxnBatch>) {
        self.0.push_back((last_zxid, Arc::clone(batch)));
    }

    pub(super) fn remove_applied(&mut self, applied_zxid: Zxid) {
        while self
            .0
            .pop_front_if(|(last, _)| *last <= applied_zxid)
            .is_some()
        {}
    }

    pub(super) fn find_txn_path(&self, zxid: Zxid) -> Option<String> {
        let (_, batch) = self
            .0
            .get(self.0.partition_point(|(last, _)| *last < zxid))?;
        let mut input = Decoder::new(batch.find_payload(zxid)?);
        TxnHeader::decode(&mut input).ok()?;
        parse_txn_path(input.remaining())
    }
}

/// Returns the znode path at the start of a transaction record, possibly truncated, or `None` if
/// the record has no path.
fn parse_txn_path(record: &[u8]) -> Option<String> {
    let text = Decoder::new(record)
        .read_slice()
        .ok()?
        .filter(|text| text.starts_with(b"/"))?;
    Some(match text.len() {
        ..=MAX_PATH_LEN => String::from_utf8_lossy(text).into_owned(),
        _ => format!("{}...", String::from_utf8_lossy(&text[..MAX_PATH_LEN])),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_is_parsed_from_record_prefix() {
        let set_data = [&[0, 0, 0, 4], &b"/key"[..], &[0, 0, 0, 1, 7]].concat();
        assert_eq!(parse_txn_path(&set_data).as_deref(), Some("/key"));
        let long = [&[0, 0, 1, 0], &[b'/'; 256][..]].concat();
        let cut = format!("{}...", "/".repeat(MAX_PATH_LEN));
        assert_eq!(parse_txn_path(&long), Some(cut));
        let multi = [0, 0, 0, 2, 0, 0, 0, 1, 0, 0, 0, 9];
        for other in [&multi[..], &[0, 0, 0], &[255; 40], &[]] {
            assert_eq!(parse_txn_path(other), None, "{other:?}");
        }
    }
}
