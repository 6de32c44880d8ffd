//! Loads a snapshot image from a file or from a leader.

use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher, Hasher};

use ox_command::files::{ArchiveAwareFs, record_bytes_read};
use ox_proto::{TxnRecord, Zxid, path};
use ox_tree::image::SnapshotTreeLoader;
use ox_tree::{DataTree, TreeOptions};
use ox_txnlog::{CallerError, ImageSink, SnapshotError, SnapshotFile, SnapshotTail, load_snapshot};

use super::{MAX_ZXID, RebuiltState};

/// The tree options for loading a snapshot. Extended types are disabled so that `ephemeralOwner`
/// values are preserved verbatim.
pub const TREE_OPTIONS: TreeOptions = TreeOptions {
    extended_types: false,
    emulate_353_ttl: false,
    digest: true,
};

pub(super) fn random_hash_seed() -> u64 {
    RandomState::new().build_hasher().finish()
}

/// Loads a snapshot. If all znodes could be read but the file is corrupt, returns the state
/// together with the error.
pub(super) fn read(
    file: &SnapshotFile,
) -> Result<(RebuiltState, Option<SnapshotError>), CallerError> {
    let mut sink = ImageLoaderSink(new_image_loader());
    let (tail, broken) = match load_snapshot(&ArchiveAwareFs, file, &mut sink) {
        Ok(tail) => (Some(tail), None),
        Err(error) => (None, Some(error)),
    };
    let (mut tree, sessions) = match (sink.0.finish(), &broken) {
        (Ok(image), _) => image,
        (Err(_), Some(broken)) => return Err(broken.to_string().into()),
        (Err(error), None) => return Err(error.into()),
    };
    tree.set_last_zxid(file.zxid);
    let consistent_from = tail.map_or(MAX_ZXID, |tail| {
        last_included_zxid(&tree, &tail).max(file.zxid)
    });
    let is_verified = consistent_from == file.zxid
        && (tail.and_then(|tail| tail.digest)).is_some_and(|it| it.digest == tree.digest());
    let past = RebuiltState {
        verified: is_verified.then_some(file.zxid),
        sessions: sessions.into_iter().collect(),
        ..RebuiltState::new(tree, consistent_from)
    };
    Ok((past, broken))
}

fn new_image_loader() -> SnapshotTreeLoader {
    SnapshotTreeLoader::new(random_hash_seed(), TREE_OPTIONS).with_max_length(TxnRecord::MAX_LEN)
}

/// Returns the zxid of the last transaction that a fuzzy snapshot may include. Snapshots written
/// before ZooKeeper 3.6 do not record this zxid, so it is derived from the znode stats, which
/// reflect every change except ACL updates.
fn last_included_zxid(tree: &DataTree, tail: &SnapshotTail) -> Zxid {
    stored_last_zxid(tail).unwrap_or_else(|| {
        let mut last = 0;
        let mut paths = vec![path::ROOT_PATH.to_owned()];
        while let Some(path) = paths.pop() {
            if let Some(node) = tree.get_node(&path) {
                let stat = node.stat_persisted();
                last = last.max(stat.mzxid).max(stat.pzxid);
                paths.extend(node.child_names().map(|name| path::join_child(&path, name)));
            }
        }
        Zxid(last)
    })
}

/// Returns the zxid of the last included transaction, if the snapshot records it.
pub(super) fn stored_last_zxid(tail: &SnapshotTail) -> Option<Zxid> {
    tail.digest.map(|digest| digest.zxid).max(tail.last_zxid)
}

/// A fuzzy snapshot being received from a leader.
pub struct IncomingSnapshot(SnapshotTreeLoader);

impl Default for IncomingSnapshot {
    fn default() -> Self {
        Self(new_image_loader())
    }
}

impl IncomingSnapshot {
    /// Parses the complete records at the start of `buffer`. Returns the number of bytes consumed
    /// and whether the entire snapshot has been read.
    pub fn feed_bytes(&mut self, buffer: &[u8]) -> Result<(usize, bool), CallerError> {
        let fed = self.0.feed(buffer)?;
        record_bytes_read(fed.consumed);
        Ok((fed.consumed, fed.done))
    }

    /// Finishes loading and returns the state. Because the snapshot is fuzzy, it may include
    /// changes made after `zxid`, so the caller must apply the transactions after `zxid` next.
    pub fn finish(self, zxid: Zxid) -> Result<RebuiltState, CallerError> {
        let (mut tree, sessions) = self.0.finish()?;
        tree.set_last_zxid(zxid);
        Ok(RebuiltState {
            sessions: sessions.into_iter().collect(),
            // Digests cannot be compared until the leader has finished synchronizing.
            ..RebuiltState::new(tree, MAX_ZXID)
        })
    }
}

struct ImageLoaderSink(SnapshotTreeLoader);

impl ImageSink for ImageLoaderSink {
    fn reserve(&mut self, file_bytes: u64) {
        let bytes = usize::try_from(file_bytes);
        self.0.reserve(bytes.unwrap_or(usize::MAX));
    }

    fn feed(&mut self, window: &[u8]) -> Result<(usize, bool), CallerError> {
        let fed = self.0.feed(window)?;
        Ok((fed.consumed, fed.done))
    }
}
