//! The AdminServer's snapshot and restore commands on a simulated leader.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ox_proto::Zxid;
use ox_replica::{CoreInput, ServerMode};
use ox_store::{IncrementalSnapshot, ReplacementSnapshot, SnapshotProgress};
use ox_txnlog::DataDirs;

use super::disk_queue::DiskJob;
use super::process::{ServerProcess, format_error_chain};
use crate::disk::SimDisk;
use crate::env::SimEnv;
use crate::paths::CodePath;

impl ServerProcess {
    /// Writes a snapshot of the current tree outside the data directories.
    pub(crate) fn download_snapshot(&self, disk: &SimDisk) -> Result<PathBuf, String> {
        let dir = Path::new("/download");
        let dirs = DataDirs::open_on_disk(Arc::new(disk.clone()), dir, dir, true)
            .map_err(format_error_chain)?;
        let mut image =
            IncrementalSnapshot::begin(&dirs, self.settings.compression, &self.database);
        while matches!(
            image.serialize_next_chunk(&self.database, 1000),
            SnapshotProgress::More
        ) {
            image.write_buffered_chunk().map_err(format_error_chain)?;
        }
        Ok(image.finish().map_err(format_error_chain)?.path)
    }

    /// Returns whether this server is a leader between two turns.
    pub(crate) fn can_restore(&self) -> bool {
        self.mode == Some(ServerMode::Leader) && !self.turns.is_busy()
    }

    pub(crate) fn is_restoring(&self) -> bool {
        self.turns.is_restoring
    }

    /// Starts replacing this leader's data with the snapshot at `path`.
    pub(crate) fn start_restore(&mut self, env: &mut SimEnv, path: &Path) -> Result<(), String> {
        let replacement = ReplacementSnapshot::read(&self.dirs, &self.settings, path)
            .map_err(format_error_chain)?;
        let zxid = self
            .core
            .peer()
            .last_proposed()
            .next()
            .ok_or("the epoch has no zxid left")?;
        self.core
            .announce_restore(self.clock.read_at(env.now), &mut self.database);
        self.turns.is_restoring = true;
        self.work
            .jobs
            .push_back(DiskJob::Restore(Box::new(replacement), zxid));
        self.process_inputs(env, Vec::new());
        Ok(())
    }

    pub(super) fn store_restored_snapshot(
        &mut self,
        env: &mut SimEnv,
        replacement: ReplacementSnapshot,
        zxid: Zxid,
    ) -> Result<CoreInput, String> {
        env.count_path(self.id.node_index, CodePath::Restore);
        // A restore rolls back acknowledged writes by design.
        env.invariants.suspend_checks();
        self.snapshot = None;
        let newest = replacement.last_zxid();
        let state = self
            .store
            .restore_snapshot(replacement, zxid)
            .map_err(format_error_chain)?;
        Ok(CoreInput::Restored { state, newest })
    }
}
