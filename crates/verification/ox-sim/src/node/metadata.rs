//! Accesses a member's recovery metadata in the same way as the operator tools.

use std::path::{Path, PathBuf};

use ox_proto::{ClusterId, DataDirMetadata};
use ox_store::RecoveryPlan;
use ox_txnlog::meta;
use ox_txnlog::quarantine::QUARANTINE_DIR_NAME;
use ox_zab::DiskRequest;

use super::SimNode;
use super::process::format_error_chain;
use super::start::{DATA_DIR, open_dirs, store_settings};
use crate::env::SimEnv;

pub(crate) fn metadata_path() -> PathBuf {
    Path::new(DATA_DIR)
        .join("version-2")
        .join(meta::METADATA_FILE_NAME)
}

pub(crate) fn is_metadata(path: &Path) -> bool {
    path.ends_with(meta::METADATA_FILE_NAME) && !is_quarantined(path)
}

pub(crate) fn is_quarantined(path: &Path) -> bool {
    path.iter().any(|name| name == QUARANTINE_DIR_NAME)
}

pub(super) fn store_cluster_id_request(id: u64) -> DiskRequest {
    let mut metadata = DataDirMetadata::default();
    metadata.lineage.cluster = ClusterId::new(id);
    DiskRequest::StoreMetadata(metadata)
}

impl SimNode {
    /// Returns the metadata on the member's disk.
    pub(crate) fn stored_metadata(&self, env: &SimEnv) -> DataDirMetadata {
        // Read from a copy to avoid triggering a scheduled fault.
        let copy = self.disk.duplicate_disk();
        let dirs = open_dirs(&copy, &env.setup).ok();
        let stored = dirs.and_then(|dirs| meta::read(&dirs).ok());
        stored.map_or_else(DataDirMetadata::default, |stored| stored.record.metadata)
    }

    pub(crate) fn has_cluster_id(&self, env: &SimEnv) -> bool {
        self.stored_metadata(env).lineage.cluster.is_assigned()
    }

    /// Runs `oxkeeper recover --yes` on the directory of this stopped member.
    pub(crate) fn run_recover_command(&self, env: &SimEnv) -> Result<(), String> {
        let settings = store_settings(env, self);
        let dirs = open_dirs(&self.disk, &env.setup).map_err(format_error_chain)?;
        let _lock = dirs.lock_and_clean_up().map_err(format_error_chain)?;
        let recovery = RecoveryPlan::plan(&dirs, &settings).map_err(format_error_chain)?;
        recovery
            .apply(&dirs, &settings)
            .map(drop)
            .map_err(format_error_chain)
    }
}
