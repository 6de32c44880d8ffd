//! Quotas and traffic per namespace, which is the first component of a path.
//!
//! Source: `QuotaMetricsUtils`; operations.md 5.2.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use ox_replica::{NamespaceCounts, NamespaceTraffic};
use ox_tree::{DataTree, SubtreeQuota};
use parking_lot::{Mutex, MutexGuard};

/// The maximum number of namespaces (top-level znodes) for which quota metrics are reported. If
/// there are more, those with the most data are reported.
const MAX_NAMESPACES: usize = 100;

/// The maximum number of namespaces whose reads and writes are counted.
const MAX_TRAFFIC_NAMESPACES: usize = 256;

/// The number of threads that can count without contention.
const SHARDS: usize = 16;

type CountsByName = BTreeMap<String, NamespaceCounts>;

/// The reads and writes of the first namespaces that were used.
///
/// Each thread counts in its own shard. Invariant: all shards have the same namespaces.
#[derive(Debug, Default)]
pub struct NamespaceTable([Shard; SHARDS]);

/// The alignment keeps each lock in its own cache line.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Shard(Mutex<CountsByName>);

impl NamespaceTable {
    /// Moves the counts of `traffic` into the table.
    pub fn add(&self, traffic: &mut NamespaceTraffic) {
        static THREADS: AtomicUsize = AtomicUsize::new(0);
        thread_local! {
            static SHARD: usize = THREADS.fetch_add(1, Relaxed) % SHARDS;
        }
        if traffic.is_empty() {
            return;
        }
        let mut shard = self.0[SHARD.with(usize::clone)].0.lock();
        traffic.drain(|name, counts| {
            if let Some(total) = shard.get_mut(name) {
                add_counts(total, counts);
            } else if shard.len() < MAX_TRAFFIC_NAMESPACES {
                MutexGuard::unlocked(&mut shard, || self.add_namespace(name, counts));
            }
        });
    }

    /// Adds a namespace to all shards if there is room. Another thread may have added it meanwhile.
    #[cold]
    fn add_namespace(&self, name: &str, mut counts: NamespaceCounts) {
        for mut shard in self.lock_all() {
            if shard.len() < MAX_TRAFFIC_NAMESPACES || shard.contains_key(name) {
                let total = shard.entry(name.to_owned()).or_default();
                add_counts(total, std::mem::take(&mut counts));
            }
        }
    }

    /// Removes the namespaces that no longer exist, to make room for new ones.
    pub fn remove_deleted(&self, tree: &DataTree) {
        let mut names: Vec<_> = self.0[0].0.lock().keys().cloned().collect();
        names.retain(|name| tree.get_node(&format!("/{name}")).is_none());
        if names.is_empty() {
            return;
        }
        for mut shard in self.lock_all() {
            for name in &names {
                shard.remove(name);
            }
        }
    }

    /// Returns the counts by namespace. The caller must omit the names that ACLs hide.
    pub fn snapshot(&self) -> BTreeMap<String, NamespaceCounts> {
        let mut totals = CountsByName::new();
        for shard in &self.0 {
            for (name, &counts) in shard.0.lock().iter() {
                add_counts(totals.entry(name.clone()).or_default(), counts);
            }
        }
        totals
    }

    pub(crate) fn reset(&self) {
        for mut shard in self.lock_all() {
            shard.clear();
        }
    }

    fn lock_all(&self) -> [MutexGuard<'_, CountsByName>; SHARDS] {
        self.0.each_ref().map(|shard| shard.0.lock())
    }
}

fn add_counts(total: &mut NamespaceCounts, counts: NamespaceCounts) {
    total.reads += counts.reads;
    total.read_bytes += counts.read_bytes;
    total.writes += counts.writes;
    total.write_bytes += counts.write_bytes;
    total.quota_errors += counts.quota_errors;
}

/// The summed limits and usage of all quotas in a namespace (a top-level znode). An unset limit is
/// counted as -1, as in Apache ZooKeeper.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NamespaceQuota {
    /// The limit on the number of znodes.
    pub count_limit: i64,
    /// The limit on the data size, in bytes.
    pub bytes_limit: i64,
    /// The current number of znodes.
    pub count: i64,
    /// The current data size, in bytes.
    pub bytes: i64,
}

/// Aggregates quotas by namespace.
pub fn aggregate_by_namespace<'a>(
    quotas: impl Iterator<Item = SubtreeQuota<'a>>,
) -> BTreeMap<String, NamespaceQuota> {
    let mut found = BTreeMap::<&str, NamespaceQuota>::new();
    for SubtreeQuota {
        path,
        limits,
        usage,
    } in quotas
    {
        let Some(name) = path.split('/').find(|name| !name.is_empty()) else {
            continue;
        };
        // A hard limit takes precedence over a soft limit.
        let limit = |hard: Option<i64>, soft| hard.filter(|hard| *hard > -1).unwrap_or(soft);
        let sum = found.entry(name).or_default();
        for (sum, more) in [
            (
                &mut sum.count_limit,
                limit(limits.count_hard_limit, limits.count),
            ),
            (
                &mut sum.bytes_limit,
                limit(limits.byte_hard_limit, limits.bytes),
            ),
            (&mut sum.count, usage.count),
            (&mut sum.bytes, usage.bytes),
        ] {
            *sum = sum.saturating_add(more);
        }
    }
    let mut found: Vec<_> = found.into_iter().collect();
    found.sort_by_key(|(_, namespace)| std::cmp::Reverse(namespace.bytes));
    let largest = found.into_iter().take(MAX_NAMESPACES);
    largest
        .map(|(name, namespace)| (name.to_owned(), namespace))
        .collect()
}

#[cfg(test)]
mod tests {
    use ox_tree::StatsTrack;

    use super::*;

    fn parse_quota<'a>(path: &'a str, limits: &str, usage: &str) -> SubtreeQuota<'a> {
        SubtreeQuota {
            path,
            limits: StatsTrack::parse(limits.as_bytes()).unwrap(),
            usage: StatsTrack::parse(usage.as_bytes()).unwrap(),
        }
    }

    #[test]
    fn quotas_are_summed_per_namespace_preferring_hard_limits() {
        let quotas = [
            parse_quota(
                "/a/x",
                "count=5,bytes=-1=;countHardLimit=7",
                "count=2,bytes=10",
            ),
            parse_quota("/a/y", "count=1,bytes=100", "count=1,bytes=20"),
            parse_quota("/b", "count=3,bytes=4", "count=1,bytes=0"),
        ];
        let found = aggregate_by_namespace(quotas.into_iter());
        let expected = NamespaceQuota {
            count_limit: 8,
            bytes_limit: 99,
            count: 3,
            bytes: 30,
        };
        assert_eq!(found["a"], expected);
        assert_eq!(found["b"].count_limit, 3);
        assert_eq!(found.len(), 2);
    }

    #[test]
    fn traffic_table_is_bounded_and_forgets_deleted_namespaces() {
        let (table, mut traffic) = (NamespaceTable::default(), NamespaceTraffic::default());
        for n in 0..1000 {
            traffic.record_read("/zookeeper/quota", 1);
            traffic.record_read(&format!("/n{n}"), 1);
        }
        table.add(&mut traffic);
        assert_eq!(table.snapshot().len(), MAX_TRAFFIC_NAMESPACES);
        table.remove_deleted(&DataTree::new(1, ox_tree::TreeOptions::default()));
        let left = table.snapshot();
        assert_eq!((left.len(), left["zookeeper"].reads), (1, 1000));
    }

    #[test]
    fn threads_share_one_set_of_namespaces() {
        let table = NamespaceTable::default();
        std::thread::scope(|scope| {
            for thread in 0..4 {
                let table = &table;
                scope.spawn(move || {
                    let mut traffic = NamespaceTraffic::default();
                    for n in 0..200 {
                        traffic.record_read("/shared", 1);
                        traffic.record_read(&format!("/t{thread}-{n}"), 1);
                        table.add(&mut traffic);
                    }
                });
            }
        });
        let counts = table.snapshot();
        assert_eq!(counts.len(), MAX_TRAFFIC_NAMESPACES);
        assert_eq!(counts["shared"].reads, 800);
    }

    #[test]
    fn only_the_largest_namespaces_are_reported() {
        let paths: Vec<_> = (0..1000).map(|n| format!("/n{n}")).collect();
        let quotas = paths.iter().zip(0..).map(|(path, bytes)| SubtreeQuota {
            usage: StatsTrack {
                bytes,
                ..StatsTrack::default()
            },
            ..parse_quota(path, "count=1,bytes=1", "count=1,bytes=1")
        });
        let found = aggregate_by_namespace(quotas);
        assert!(
            found.len() == MAX_NAMESPACES
                && found.contains_key("n999")
                && !found.contains_key("n0")
        );
    }
}
