//! The leader's acknowledgement statistics for each member, including itself.
//!
//! Source: `ServerMetrics.ACK_LATENCY`; operations.md 5.2.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use ox_proto::{ServerId, Zxid};
use parking_lot::Mutex;

use crate::histogram::Histogram;

/// The maximum number of members tracked. The limit is needed because a peer on the quorum port can
/// claim any server ID.
const MAX_PEERS: usize = 256;

/// Statistics for every member that has acknowledged a proposal.
#[derive(Debug, Default)]
pub struct PeerStatsTable(Mutex<BTreeMap<ServerId, Arc<PeerStats>>>);

/// The acknowledgement statistics of one member.
#[derive(Debug, Default)]
pub struct PeerStats {
    /// The time from a proposal to its acknowledgement.
    pub ack_latency: Histogram,
    acknowledged: AtomicI64,
    time_lag: Mutex<Option<TimeLag>>,
}

/// How late a follower acknowledges proposals.
#[derive(Clone, Copy, Debug)]
pub struct TimeLag {
    /// The highest lag in the last second.
    pub current_ms: u64,
    /// The highest lag of a sustained episode that has not ended.
    pub sustained_ms: Option<u64>,
}

impl PeerStats {
    /// Returns `None` unless the member follows this server, and has acknowledged a proposal.
    pub fn time_lag(&self) -> Option<TimeLag> {
        *self.time_lag.lock()
    }

    pub fn set_time_lag(&self, lag: Option<TimeLag>) {
        *self.time_lag.lock() = lag;
    }

    /// Records that the member has persisted all transactions up to `zxid`.
    pub fn record_ack(&self, zxid: Zxid) {
        self.acknowledged.fetch_max(zxid.0, Relaxed);
    }

    /// Returns the number of transactions up to `last_zxid` that the member has not acknowledged.
    /// Transactions from earlier epochs are not counted, because a synchronized learner already has
    /// them.
    pub fn transaction_lag(&self, last_zxid: Zxid) -> i64 {
        let has = Zxid(self.acknowledged.load(Relaxed));
        let has = has.max(Zxid::new(last_zxid.epoch(), 0));
        last_zxid.0.saturating_sub(has.0).max(0)
    }
}

impl PeerStatsTable {
    /// Returns a member's statistics, creating them if needed. A full table evicts an entry that
    /// is not in use, and returns `None` if there is none.
    pub fn get(&self, server: ServerId) -> Option<Arc<PeerStats>> {
        let mut peers = self.0.lock();
        if peers.len() == MAX_PEERS && !peers.contains_key(&server) {
            let (&unused, _) = peers
                .iter()
                .find(|(_, peer)| Arc::strong_count(peer) == 1)?;
            peers.remove(&unused);
        }
        Some(Arc::clone(peers.entry(server).or_default()))
    }

    /// Returns the statistics of all tracked members.
    pub fn all_entries(&self) -> Vec<(ServerId, Arc<PeerStats>)> {
        let peers = self.0.lock();
        let all = peers
            .iter()
            .map(|(server, peer)| (*server, Arc::clone(peer)));
        all.collect()
    }

    pub(crate) fn reset(&self) {
        for (_, peer) in self.all_entries() {
            peer.ack_latency.reset();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_table_is_bounded() {
        let peers = PeerStatsTable::default();
        for server in 0..1000 {
            let _ = peers.get(ServerId(server));
        }
        assert_eq!(peers.all_entries().len(), MAX_PEERS);
        let known = peers.get(ServerId(3)).unwrap();
        known.record_ack(Zxid(7));
        known.record_ack(Zxid(6));
        assert_eq!(peers.get(ServerId(3)).unwrap().transaction_lag(Zxid(9)), 2);
    }

    #[test]
    fn departed_peers_do_not_displace_members() {
        let peers = PeerStatsTable::default();
        let connected = peers.get(ServerId(1)).unwrap();
        for server in 1000..2000 {
            assert!(peers.get(ServerId(server)).is_some());
        }
        assert!(Arc::ptr_eq(&connected, &peers.get(ServerId(1)).unwrap()));
    }

    #[test]
    fn lag_excludes_earlier_epochs() {
        let peer = PeerStats::default();
        peer.record_ack(Zxid::new(1, 7));
        assert_eq!(peer.transaction_lag(Zxid::new(3, 0)), 0);
        assert_eq!(peer.transaction_lag(Zxid::new(3, 5)), 5);
        peer.record_ack(Zxid::new(3, 5));
        assert_eq!(peer.transaction_lag(Zxid::new(3, 5)), 0);
    }
}
