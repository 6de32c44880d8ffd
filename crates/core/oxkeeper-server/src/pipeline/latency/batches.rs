//! Records when transactions were proposed and became durable, in one batch per event loop
//! iteration.

use std::collections::VecDeque;

use ox_proto::Zxid;

/// The maximum number of recent proposal batches that are tracked. This also caps the replication
/// lag that is reported for a member.
const MAX_BATCHES: usize = 4096;

/// Consecutive transactions that were proposed together. Times are in microseconds since startup.
#[derive(Debug)]
pub(super) struct ProposalBatch {
    first: Zxid,
    last: Zxid,
    /// When the leader created the last transaction, in milliseconds since the Unix epoch.
    pub(super) created_ms: i64,
    /// The start time of the event loop iteration in which the batch was proposed.
    pub(super) taken: i64,
    pub(super) proposed: i64,
    pub(super) synced: Option<i64>,
}

impl ProposalBatch {
    /// Returns the number of transactions.
    pub(super) fn txn_count(&self) -> u64 {
        u64::try_from(self.last.0 - self.first.0 + 1).unwrap_or(0)
    }
}

/// The most recent batches of proposed transactions, oldest first.
#[derive(Debug, Default)]
pub(super) struct RecentBatches(VecDeque<ProposalBatch>);

impl RecentBatches {
    /// Adds a range of proposed transactions. If zxids are reused after a log truncation, the new
    /// entries replace the earlier ones.
    pub(super) fn push(
        &mut self,
        [first, last]: [Zxid; 2],
        created_ms: i64,
        dequeued_at: i64,
        proposed_at: i64,
    ) {
        while self.0.pop_back_if(|batch| first <= batch.last).is_some() {}
        if self.0.len() == MAX_BATCHES {
            self.0.pop_front();
        }
        self.0.push_back(ProposalBatch {
            first,
            last,
            created_ms,
            taken: dequeued_at,
            proposed: proposed_at,
            synced: None,
        });
    }

    /// Marks the batches up to `zxid` as synced to the local disk, and calls `visit` for each newly
    /// marked batch.
    pub(super) fn mark_synced(
        &mut self,
        zxid: Zxid,
        now: i64,
        mut visit: impl FnMut(&ProposalBatch),
    ) {
        let before = self.0.iter_mut().rev();
        let before = before.skip_while(|batch| zxid < batch.last);
        for batch in before.take_while(|batch| batch.synced.is_none()) {
            batch.synced = Some(now);
            visit(batch);
        }
    }

    /// Returns the batch that contains `zxid`.
    pub(super) fn find_containing(&self, zxid: Zxid) -> Option<&ProposalBatch> {
        self.find_containing_or_oldest(zxid)
            .filter(|batch| batch.first <= zxid)
    }

    /// Returns the batch that contains `zxid`, or the oldest batch if `zxid` precedes it.
    pub(super) fn find_containing_or_oldest(&self, zxid: Zxid) -> Option<&ProposalBatch> {
        let at = self.0.partition_point(|batch| batch.last < zxid);
        self.0.get(at)
    }

    /// Calls `visit` with the creation time and transaction count of each batch from `first` to
    /// `last`. Returns the total count.
    pub(super) fn for_each_in_range(
        &self,
        first: Zxid,
        last: Zxid,
        mut visit: impl FnMut(i64, u64),
    ) -> u64 {
        let begin = self.0.partition_point(|batch| batch.last < first);
        let mut sum = 0;
        for batch in self.0.range(begin..) {
            if last < batch.first {
                break;
            }
            let count = batch.last.0.min(last.0) - batch.first.0.max(first.0) + 1;
            let count = u64::try_from(count).unwrap_or(0);
            visit(batch.created_ms, count);
            sum += count;
        }
        sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn collect_batches_in_range(batches: &RecentBatches, first: i64, last: i64) -> Vec<(i64, u64)> {
        let mut visited = Vec::new();
        batches.for_each_in_range(Zxid(first), Zxid(last), |made, count| {
            visited.push((made, count))
        });
        visited
    }

    #[test]
    fn batches_are_replaced_after_truncation() {
        let mut batches = RecentBatches::default();
        for (zxids, taken) in [([5, 7], 10), ([8, 9], 20)] {
            batches.push(zxids.map(Zxid), taken * 100, taken, taken + 1);
        }
        assert_eq!(
            collect_batches_in_range(&batches, 6, 8),
            [(1000, 2), (2000, 1)]
        );
        let mut durable = Vec::new();
        batches.mark_synced(Zxid(8), 30, |batch| durable.push(batch.txn_count()));
        batches.mark_synced(Zxid(9), 40, |batch| durable.push(batch.txn_count()));
        assert_eq!(durable, [3, 2]);
        let synced = |zxid| {
            batches
                .find_containing(Zxid(zxid))
                .map(|batch| batch.synced)
        };
        let expected = [None, Some(Some(30)), Some(Some(40)), None];
        assert_eq!([4, 7, 9, 10].map(synced), expected);
        assert_eq!(
            batches.find_containing_or_oldest(Zxid(1)).unwrap().taken,
            10
        );
        // The log was truncated, and a new leader has continued it.
        batches.push([Zxid(8); 2], 5000, 50, 51);
        assert_eq!(
            collect_batches_in_range(&batches, 1, 99),
            [(1000, 3), (5000, 1)]
        );
    }

    #[test]
    fn batch_count_is_bounded() {
        let mut batches = RecentBatches::default();
        for zxid in 1..=10_000 {
            batches.push([Zxid(zxid); 2], 0, zxid, 0);
        }
        assert_eq!(batches.0.len(), MAX_BATCHES);
    }
}
