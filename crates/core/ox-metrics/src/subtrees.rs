//! The size and watch count of each top-level subtree.
//!
//! The work is bounded, because a scrape holds the database lock. Sizes are exact, and watch counts
//! are estimated if there are many watches.

use std::collections::BTreeMap;

use ox_replica::Database;

/// The maximum number of top-level znodes whose sizes are compared.
const MAX_COMPARED_SUBTREES: usize = 100_000;

/// The approximate number of watches that are sampled.
const WATCH_SAMPLE_SIZE: usize = 16_384;

/// The number of subtrees reported in each ranking: by size and by watch count.
const MAX_REPORTED_SUBTREES: usize = 20;

/// The size and estimated watch count of one subtree.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct SubtreeEstimate {
    /// The number of znodes.
    pub znodes: f64,
    /// The total size of names and data, in bytes.
    pub bytes: f64,
    /// The number of data and child watches.
    pub watches: f64,
}

/// Returns the largest and the most watched subtrees, keyed by path.
pub fn estimate_top_subtrees(database: &Database) -> BTreeMap<String, SubtreeEstimate> {
    let tree = &database.tree;
    let watches = count_watches(database);
    let sizes = tree.top_level_subtrees().take(MAX_COMPARED_SUBTREES);
    let largest = top_names(sizes.map(|(name, size)| (name, size.bytes)).collect());
    let most_watched = top_names(
        watches
            .iter()
            .map(|(name, count)| (*name, *count))
            .collect(),
    );
    let describe = |name: &str| {
        let path = format!("/{name}");
        // The entry for the root has only the watches on the root itself.
        let size = tree.subtree_size_at(&path).filter(|_| !name.is_empty());
        let estimate = SubtreeEstimate {
            znodes: size.map_or(0, |size| size.znodes) as f64,
            bytes: size.map_or(0, |size| size.bytes) as f64,
            watches: watches.get(name).copied().unwrap_or(0) as f64,
        };
        (path, estimate)
    };
    largest.chain(most_watched).map(describe).collect()
}

/// Returns the names with the largest values.
fn top_names(mut values: Vec<(&str, usize)>) -> impl Iterator<Item = &str> {
    if values.len() > MAX_REPORTED_SUBTREES {
        values.select_nth_unstable_by_key(MAX_REPORTED_SUBTREES, |(_, it)| std::cmp::Reverse(*it));
    }
    let largest = values.into_iter().take(MAX_REPORTED_SUBTREES);
    largest.map(|(name, _)| name)
}

/// Counts the watches by top-level name. It samples watches instead of paths, so a path with many
/// watchers is never missed.
fn count_watches(database: &Database) -> BTreeMap<&str, usize> {
    let watches = &database.watches;
    let step = watches.watch_count().div_ceil(WATCH_SAMPLE_SIZE).max(1);
    let (mut counts, mut unsampled) = (BTreeMap::new(), 0);
    for (path, clients) in watches
        .data_watches_by_path()
        .chain(watches.child_watches_by_path())
    {
        unsampled += clients.len();
        if unsampled >= step {
            let name = path.split('/').find(|name| !name.is_empty());
            *counts.entry(name.unwrap_or_default()).or_default() += std::mem::take(&mut unsampled);
        }
    }
    counts
}
