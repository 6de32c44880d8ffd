//! Counts the synchronizations of learners, each from its first packet until UPTODATE.

use std::collections::BTreeSet;

use ox_metrics::Metrics;
use ox_proto::PacketType;
use ox_zab::LinkId;

/// The connections on which a learner is being synchronized.
#[derive(Debug, Default)]
pub(super) struct ActiveSyncs {
    snaps: BTreeSet<LinkId>,
    diffs: BTreeSet<LinkId>,
}

impl ActiveSyncs {
    #[inline]
    pub(super) fn on_packet_sent(&mut self, link: LinkId, packet: PacketType, metrics: &Metrics) {
        let (active, total, concurrent) = match packet {
            PacketType::Snap => (
                &mut self.snaps,
                &metrics.snap_count,
                &metrics.inflight_snap_count,
            ),
            PacketType::Diff | PacketType::Trunc => (
                &mut self.diffs,
                &metrics.diff_count,
                &metrics.inflight_diff_count,
            ),
            PacketType::UpToDate => return self.on_finished(link),
            _ => return,
        };
        active.insert(link);
        total.add(1);
        concurrent.record(active.len() as u64);
    }

    pub(super) fn on_finished(&mut self, link: LinkId) {
        self.snaps.remove(&link);
        self.diffs.remove(&link);
    }
}
