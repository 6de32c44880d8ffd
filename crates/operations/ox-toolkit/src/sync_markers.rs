//! Checks that the logs contain everything their server recorded as durable.
//!
//! After a crash a log can end anywhere, so its end proves nothing. Oxkeeper records the durable
//! end of the newest log in a sync marker. Apache ZooKeeper does not, and markers in copied
//! directories are ignored.

use std::path::PathBuf;

use ox_command::files::ArchiveAwareFs;
use ox_txnlog::{
    DurableLogPosition, IoContext, IoFailure, parse_log_name, read_durable_log_position,
};

use crate::directory::DataDirListing;
use crate::logs::format_location;

/// The positions up to which the transaction logs in a data directory are known to have been synced
/// to disk.
pub struct DurableLogPositions(Vec<DurableLogPosition>);

impl DurableLogPositions {
    /// Reads the `oxkeeper.synced` files, which record how much of the transaction log has been
    /// synced to disk. Call this before reading the logs, because a running server could otherwise
    /// advance the recorded position past the records that were read.
    pub fn read(directory: &DataDirListing) -> Result<Self, IoFailure> {
        let mut found = Vec::new();
        for dir in &directory.version_dirs {
            let recorded = read_durable_log_position(&ArchiveAwareFs, dir);
            found.extend(recorded.io_context("read the sync marker in", dir)?);
        }
        Ok(Self(found))
    }

    /// Describes any log data that was synced to disk but is now missing, or returns `None` if
    /// nothing is missing. `log_ends` has the paths and end offsets of the newest logs.
    pub fn describe_missing_data(
        &self,
        directory: &DataDirListing,
        log_ends: &[(PathBuf, u64)],
    ) -> Option<String> {
        let newest = directory.logs.last().map(|&(_, zxid)| zxid);
        self.0
            .iter()
            .find_map(|DurableLogPosition { log, offset }| {
                if newest < parse_log_name(log.as_ref()) {
                    return Some(format!("the newest log {log} is missing"));
                }
                let (path, end) = log_ends
                    .iter()
                    .find(|(path, end)| path.ends_with(log) && end < offset)?;
                let place = format_location(path, *end);
                Some(format!(
                    "{place}: synced data is corrupt up to offset {offset}"
                ))
            })
    }
}
