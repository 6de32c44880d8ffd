//! Reads a range of the log for a learner, encoded as proposals and commits.
//!
//! Source: `LearnerHandler.queueCommittedProposals`; quorum.md 6.4, storage.md 11.2.

use std::io;

use ox_proto::{PacketType, QuorumPacket, Zxid};
use ox_txnlog::{DataDirs, LogCursor, LogPosition};

/// The number of bytes read at a time.
const CHUNK_SIZE: usize = 256 << 10;

/// Reads the transaction log records in a zxid range, one chunk at a time.
pub struct LogRangeReader {
    dirs: DataDirs,
    max_record: usize,
    start: LogPosition,
    after: Zxid,
    to: Zxid,
    /// The position in the log, or `None` until the first chunk is read.
    cursor: Option<LogCursor>,
}

impl LogRangeReader {
    /// Creates a reader for the records with zxids greater than `after` and at most `to`. `start` is
    /// where [`search_log`](crate::search_log) found `after`. A record longer than `max_record`
    /// bytes is treated as corrupt.
    pub fn new(
        dirs: &DataDirs,
        max_record: usize,
        start: LogPosition,
        after: Zxid,
        to: Zxid,
    ) -> Self {
        Self {
            dirs: dirs.clone(),
            max_record,
            start,
            after,
            to,
            cursor: None,
        }
    }

    /// Appends the next chunk of log records to `out`. Returns false if this was the last chunk.
    pub fn read_next_chunk(&mut self, out: &mut Vec<u8>) -> io::Result<bool> {
        let cursor = match &mut self.cursor {
            Some(cursor) => cursor,
            None => {
                let opened = LogCursor::reopen_for_learner(&self.dirs, self.start, self.max_record);
                let mut cursor = opened
                    .map_err(io::Error::other)?
                    .ok_or_else(records_missing_error)?;
                let first = cursor.next_record().map_err(io::Error::other)?;
                if first.is_none_or(|(zxid, _)| zxid != self.after) {
                    return Err(records_missing_error());
                }
                self.cursor.insert(cursor)
            }
        };
        while out.len() < CHUNK_SIZE {
            let record = cursor.next_record().map_err(io::Error::other)?;
            let (zxid, payload) = record.ok_or_else(records_missing_error)?;
            if zxid <= self.to {
                QuorumPacket::write(PacketType::Proposal, zxid, Some(payload), out);
                QuorumPacket::write(PacketType::Commit, zxid, None, out);
            }
            if zxid >= self.to {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Returns the error to report when the requested records are no longer in the log. The learner
/// then reconnects and receives a snapshot instead.
fn records_missing_error() -> io::Error {
    io::Error::other("the requested records are no longer in the transaction log")
}
