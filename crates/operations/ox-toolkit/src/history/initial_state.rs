//! Reads the selected znodes from a snapshot, which may be newer than the first log record.

use std::collections::BTreeMap;

use ox_proto::Zxid;
use ox_txnlog::{SnapshotError, SnapshotFile};

use super::{HistoryScope, KnownState};
use crate::operation::is_within_subtree;
use crate::snapshot::{self, SnapshotItem};

pub(super) struct InitialState {
    pub(super) znodes: BTreeMap<String, KnownState>,
    /// The last transaction in the snapshot that may have deleted a selected znode.
    pub(super) last_deletion: Zxid,
}

impl InitialState {
    /// Reads the state to which the records from `next_zxid` onwards are applied.
    pub(super) fn read(
        file: &SnapshotFile,
        scope: &HistoryScope,
        next_zxid: Zxid,
    ) -> Result<Self, SnapshotError> {
        let mut znodes = BTreeMap::new();
        // A deletion sets the pzxid of the parent.
        let (mut pzxid_above, mut pzxid_within) = (0, 0);
        snapshot::read(file, &mut |item| {
            let SnapshotItem::Znode(znode) = item else {
                return Ok(());
            };
            // Parents precede their children, so the nearest surviving ancestor comes last.
            if znode.stat.czxid < next_zxid.0 && is_within_subtree(&scope.path, &znode.path) {
                let is_ancestor = znode.path != scope.path;
                pzxid_above = if is_ancestor { znode.stat.pzxid } else { 0 };
            }
            if scope.contains_path(&znode.path) {
                if scope.is_recursive {
                    pzxid_within = znode.stat.pzxid.max(pzxid_within);
                }
                znodes.insert(
                    znode.path.to_string(),
                    KnownState::from_snapshot_znode(&znode),
                );
            }
            Ok(())
        })?;
        Ok(Self {
            znodes,
            last_deletion: Zxid(pzxid_above.max(pzxid_within)),
        })
    }
}
