//! Recognizes records that a Java learner has written into its log a second time.
//!
//! Invariant: a record is a repeat only if the same file has the same bytes before it. The search only
//! goes forward, so a log is read twice at most.

use crate::disk::Disk;
use crate::error::IoFailure;
use crate::reader::LogReader;

/// How far one log has been searched for originals.
#[derive(Default)]
pub(super) struct Repeats(Option<LogReader>);

impl Repeats {
    /// Whether the record that `log` has just read, at `offset`, is one.
    pub(super) fn has(
        &mut self,
        disk: &dyn Disk,
        log: &LogReader,
        offset: u64,
        max_record: usize,
    ) -> Result<bool, IoFailure> {
        if self.0.is_none() && !log.is_ours {
            tracing::warn!(path = ?log.path, offset, "zxids go back; exact repeats are left out");
            self.0 = LogReader::open(disk, log.path.clone(), max_record)?.ok();
        }
        while let Some(earlier) = &mut self.0
            && earlier.offset < offset
            && earlier.next()?.is_ok()
        {
            if earlier.payload == log.payload {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
