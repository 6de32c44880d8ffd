//! Whether a tree that is loaded has the digests that were stored with it.

use ox_proto::{TxnDigest, Zxid};
use ox_txnlog::{Before, SnapshotDigest};

/// Compares digests while the log is replayed. A snapshot that was taken while the server worked
/// matches no digest until the log has made it complete; its own digest says when that is. A
/// mismatch is fatal only where one of our logs may have lost its end; Java ignores every mismatch.
/// Source: storage.md 8.4 and 9.4.
#[derive(Default)]
pub(crate) struct DigestCheck {
    /// The snapshot's digest, and the transaction after which the tree must have it.
    target: Option<(Zxid, i64)>,
    reported: bool,
    /// True while records may be missing and nothing has disproved it.
    pub(crate) is_doubtful: bool,
}

/// One of our logs has lost its last records, and has zeros in their place.
#[derive(Debug, thiserror::Error)]
#[error(
    "the log before it has lost its last records: with this one the tree has digest {found:#x}, \
     it had {expected:#x}"
)]
pub(crate) struct Lost {
    expected: i64,
    found: i64,
}

impl DigestCheck {
    pub(crate) fn new(snapshot: Zxid, digest: Option<&SnapshotDigest>) -> Self {
        let usable = |digest: &&SnapshotDigest| {
            // A new server writes a digest of zero, for zxid 0, before anything is applied.
            digest.version == SnapshotDigest::VERSION
                && snapshot <= digest.zxid
                && digest.zxid != Zxid::ZERO
        };
        let target = digest
            .filter(usable)
            .map(|digest| (digest.zxid, digest.digest));
        Self {
            target,
            ..Self::default()
        }
    }

    pub(crate) fn applied(
        &mut self,
        zxid: Zxid,
        stored: Option<&TxnDigest>,
        tree: i64,
        before: Before,
    ) -> Result<(), Lost> {
        // After a mismatch digests prove nothing.
        self.is_doubtful |= before == Before::Doubtful && !self.reported;
        let expected = match self.target {
            Some((target, digest)) => (target == zxid).then_some(digest),
            None => stored
                .filter(|stored| stored.version == TxnDigest::VERSION)
                .map(|stored| stored.tree_digest),
        };
        let Some(expected) = expected else {
            return Ok(());
        };
        self.target = None;
        self.compare(zxid, expected, tree);
        let is_doubtful = std::mem::take(&mut self.is_doubtful);
        match is_doubtful && expected != tree {
            true => Err(Lost {
                expected,
                found: tree,
            }),
            false => Ok(()),
        }
    }

    pub(crate) fn reach_target(&mut self, zxid: Zxid, tree: i64) {
        if let Some((_, digest)) = self.target.take_if(|(target, _)| *target == zxid) {
            self.compare(zxid, digest, tree);
        }
    }

    /// After one mismatch, all later ones are consequences of it.
    fn compare(&mut self, zxid: Zxid, stored: i64, tree: i64) {
        if stored != tree && !self.reported {
            self.reported = true;
            tracing::error!(
                "Digests are not matching. Value is Zxid. Value:{}; stored {stored:#x}, the tree \
                 has {tree:#x}",
                zxid.0,
            );
        }
    }
}
