//! Streams a range of the transaction log to a learner.

use std::io;

use ox_store::LogRangeReader;
use ox_zab_net::Source;

/// Streams a range of transactions from the on-disk log to a learner. The range excludes its
/// starting zxid and includes its ending zxid.
pub(super) struct LogSource(pub(super) LogRangeReader);

impl Source for LogSource {
    fn read_next_chunk(&mut self, out: &mut Vec<u8>) -> io::Result<bool> {
        self.0.read_next_chunk(out)
    }
}
