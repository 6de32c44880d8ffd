//! Finds empty containers and expired TTL nodes.
//!
//! Invariant: the reaper only nominates candidates, which are checked again before deletion. It
//! scans at most [`SCAN_BATCH_ZNODES`] znodes of each kind per millisecond. Source: `ContainerManager.java`;
//! client-protocol.md 4.7.

use std::collections::VecDeque;

use ox_proto::StatPersisted;
use ox_proto::time::{MonotonicMs, WallMs};
use ox_tree::{DataTree, NodeRef, OwnerKind, TreeOptions, owner_kind};

use crate::settings::ReaperSettings;

const SCAN_BATCH_ZNODES: usize = 4096;

/// Periodically scans for empty containers and expired TTL nodes, and queues them for deletion.
#[derive(Debug)]
pub(crate) struct ZnodeReaper {
    settings: ReaperSettings,
    next_check: MonotonicMs,
    next_candidate: MonotonicMs,
    candidates: VecDeque<String>,
    /// The positions at which the current scan resumes, one for containers and one for TTL nodes.
    cursors: [Option<u32>; 2],
    next_batch: MonotonicMs,
}

impl ZnodeReaper {
    /// Schedules the first scan one interval after `now`.
    pub(crate) fn new(settings: ReaperSettings, now: MonotonicMs) -> Self {
        Self {
            settings,
            next_check: now.saturating_add(settings.check_interval_ms),
            next_candidate: now,
            candidates: VecDeque::new(),
            cursors: [None; 2],
            next_batch: now,
        }
    }

    /// Returns the next deadline.
    pub(crate) fn poll_timeout(&self) -> MonotonicMs {
        match self.cursors {
            _ if !self.candidates.is_empty() => self.next_candidate,
            [None, None] => self.next_check,
            _ => self.next_batch,
        }
    }

    /// Returns the path of the next znode that is due for deletion.
    pub(crate) fn poll(
        &mut self,
        now: MonotonicMs,
        wall_time_ms: WallMs,
        tree: &DataTree,
    ) -> Option<String> {
        if self.candidates.is_empty() && now >= self.poll_timeout() {
            if self.cursors == [None; 2] {
                self.next_check = now.saturating_add(self.settings.check_interval_ms);
                self.cursors = [Some(0); 2];
            }
            let [containers, ttl_nodes] = self.cursors;
            self.cursors = [
                containers.and_then(|from| {
                    self.scan_batch(tree.container_nodes(from), wall_time_ms, tree)
                }),
                ttl_nodes
                    .and_then(|from| self.scan_batch(tree.ttl_nodes(from), wall_time_ms, tree)),
            ];
            self.next_batch = now.saturating_add(1);
        }
        if self.candidates.is_empty() || now < self.next_candidate {
            return None;
        }
        self.next_candidate = now.saturating_add(self.settings.pause_ms);
        self.candidates.pop_front()
    }

    /// Scans one batch of `znodes` for nodes to delete. Returns the position at which the scan
    /// should resume.
    fn scan_batch<'a>(
        &mut self,
        mut znodes: impl Iterator<Item = (u32, NodeRef<'a>)>,
        wall_time_ms: WallMs,
        tree: &DataTree,
    ) -> Option<u32> {
        for (_, node) in znodes.by_ref().take(SCAN_BATCH_ZNODES) {
            let (stat, children) = (node.stat_persisted(), node.child_count());
            if is_collectable(
                &self.settings,
                &tree.options(),
                wall_time_ms,
                &stat,
                children,
            ) {
                self.candidates.push_back(node.path());
            }
        }
        znodes.next().map(|(place, _)| place)
    }
}

/// Returns whether a container or TTL node is eligible for deletion at time `wall_time_ms`.
pub(crate) fn is_collectable(
    settings: &ReaperSettings,
    options: &TreeOptions,
    wall_time_ms: WallMs,
    stat: &StatPersisted,
    children: usize,
) -> bool {
    let age = wall_time_ms.0 - stat.mtime;
    let is_over = match owner_kind(stat.ephemeral_owner, options) {
        OwnerKind::Container if stat.cversion > 0 => true,
        OwnerKind::Container => 0 < settings.max_never_used_ms && settings.max_never_used_ms < age,
        OwnerKind::Ttl(ttl) => ttl < age,
        OwnerKind::Persistent | OwnerKind::Ephemeral(_) => false,
    };
    is_over && children == 0
}

#[cfg(test)]
mod tests {
    use ox_proto::{CreateContainerTxn, SessionId, Txn, TxnHeader, Zxid};

    use super::*;

    #[test]
    fn incremental_scan_finds_every_container() {
        let mut tree = DataTree::new(1, TreeOptions::default());
        let paths: Vec<_> = (0..=2 * SCAN_BATCH_ZNODES)
            .map(|n| format!("/{n}"))
            .collect();
        for path in paths.clone() {
            let txn = Txn::CreateContainer(CreateContainerTxn {
                path,
                ..Default::default()
            });
            let header = TxnHeader {
                client_id: SessionId::NONE,
                cxid: 0,
                zxid: Zxid(1),
                time: 0,
                op: txn.opcode(),
            };
            tree.apply_txn(&header, &txn, &mut |_| {});
        }
        let settings = ReaperSettings {
            check_interval_ms: 100,
            pause_ms: 0,
            max_never_used_ms: 1,
        };
        let mut reaper = ZnodeReaper::new(settings, MonotonicMs(0));
        for (now, piece) in (100..)
            .map(MonotonicMs)
            .zip(paths.chunks(SCAN_BATCH_ZNODES))
        {
            assert_eq!(reaper.poll_timeout(), now);
            let named: Vec<_> = std::iter::from_fn(|| reaper.poll(now, WallMs(9), &tree)).collect();
            assert!(named == piece, "{} at {now:?}", named.len());
        }
        assert_eq!(reaper.poll_timeout(), MonotonicMs(200));
    }
}
