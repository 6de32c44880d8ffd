//! Counts the operations in each top-level subtree, but only while someone takes a sample.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use ox_replica::ClientRequest;
use parking_lot::Mutex;

/// The maximum number of subtrees that are counted at once.
const MAX_SUBTREES: usize = 4096;

/// The maximum length of a counted subtree's path.
const MAX_PATH_LEN: usize = 256;

/// The requests that a server has received for one subtree.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoadCounts {
    /// Each operation of a multi or a multiRead counts separately.
    pub operations: u64,
    pub bytes: u64,
}

#[derive(Debug, Default)]
pub struct SubtreeLoad {
    /// The number of samples in progress. It changes only while `counts` is locked.
    samples: AtomicUsize,
    counts: Mutex<BTreeMap<String, LoadCounts>>,
}

/// A sample in progress. Requests are counted until it is dropped.
pub struct LoadSample<'a> {
    load: &'a SubtreeLoad,
    before: BTreeMap<String, LoadCounts>,
}

impl SubtreeLoad {
    pub fn start_sample(&self) -> LoadSample<'_> {
        let counts = self.counts.lock();
        self.samples.fetch_add(1, Ordering::Relaxed);
        LoadSample {
            load: self,
            before: counts.clone(),
        }
    }

    #[inline]
    pub(crate) fn is_sampled(&self) -> bool {
        self.samples.load(Ordering::Relaxed) > 0
    }

    /// Counts the operations of `requests`. A request's bytes count for its first operation.
    #[cold]
    pub(crate) fn record<'a>(&self, requests: impl Iterator<Item = &'a ClientRequest>) {
        let mut counts = self.counts.lock();
        for request in requests {
            let mut bytes = request.size as u64;
            request.work.for_each_operation(|operation| {
                let mut separators = operation.path.match_indices('/').skip(1);
                let top = separators
                    .next()
                    .map_or(operation.path, |(end, _)| &operation.path[..end]);
                let has_room = counts.len() < MAX_SUBTREES && top.len() <= MAX_PATH_LEN;
                if has_room && !counts.contains_key(top) {
                    counts.insert(top.to_owned(), LoadCounts::default());
                }
                if let Some(total) = counts.get_mut(top) {
                    total.operations += 1;
                    total.bytes += std::mem::take(&mut bytes);
                }
            });
        }
    }
}

impl LoadSample<'_> {
    /// Returns the counts since the start of the sample, by path.
    pub fn finish(self) -> BTreeMap<String, LoadCounts> {
        let mut counts = self.load.counts.lock().clone();
        counts.retain(|path, total| {
            let before = self.before.get(path).copied().unwrap_or_default();
            total.operations -= before.operations;
            total.bytes -= before.bytes;
            total.operations > 0
        });
        counts
    }
}

impl Drop for LoadSample<'_> {
    fn drop(&mut self) {
        let mut counts = self.load.counts.lock();
        if self.load.samples.fetch_sub(1, Ordering::Relaxed) == 1 {
            counts.clear();
        }
    }
}
