//! The shadow's copy of the tree.
//!
//! Invariant: nothing is verified or stored while the leader's snapshot is still fuzzy.

use std::path::Path;

use ox_proto::{TxnRecord, Zxid};
use ox_toolkit::state::RebuiltState;
use ox_txnlog::CallerError;

use super::store::Store;

pub(super) struct Replica {
    state: RebuiltState,
    is_consistent: bool,
    /// The files, once the state is consistent, unless it is kept only in memory.
    store: Option<Store>,
}

impl Replica {
    pub(super) fn new(state: RebuiltState) -> Self {
        Self {
            state,
            is_consistent: false,
            store: None,
        }
    }

    pub(super) fn zxid(&self) -> Zxid {
        self.state.tree.last_zxid()
    }

    pub(super) fn is_consistent(&self) -> bool {
        self.is_consistent
    }

    pub(super) fn is_verification_suspended(&self) -> bool {
        self.state.is_verification_suspended()
    }

    pub(super) fn is_writing_snapshot(&self) -> bool {
        self.store.as_ref().is_some_and(Store::is_writing_snapshot)
    }

    /// Starts to verify digests, and to store the data in `dir`. Unless this is the first replica,
    /// it replaces the files there.
    pub(super) fn mark_consistent(
        &mut self,
        dir: Option<&Path>,
        is_first: bool,
    ) -> Result<(), CallerError> {
        self.state.verify_digest_after_leader_sync(None);
        if let Some(dir) = dir {
            self.store = Some(Store::create(dir, !is_first, &self.state)?);
        }
        self.is_consistent = true;
        Ok(())
    }

    /// Applies a transaction, and returns whether its digest matches, if it can be verified.
    pub(super) fn apply(&mut self, record: &TxnRecord) -> Result<Option<bool>, CallerError> {
        if let Some(store) = &mut self.store {
            store.append(record)?;
        }
        Ok(self.state.apply_and_verify_record(record))
    }

    pub(super) fn flush(&mut self) -> Result<(), CallerError> {
        self.store
            .as_mut()
            .map_or(Ok(()), |store| store.flush(&self.state))
    }

    pub(super) fn close(self) -> Result<RebuiltState, CallerError> {
        if let Some(store) = self.store {
            store.close(&self.state)?;
        }
        Ok(self.state)
    }
}
