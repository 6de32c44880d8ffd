//! Accumulates reads and writes by namespace, which is the first component of a path.
//!
//! Consecutive requests in one namespace share an entry, so most requests cost one comparison.
//! Source: `DataTree.updateReadStat`, `updateWriteStat`; operations.md 5.2.

use ox_proto::Txn;

/// The maximum length of a namespace that is counted.
const MAX_NAME_LEN: usize = 128;

/// The size of a stat, which Apache ZooKeeper adds to the size of a write.
const STAT_BYTES: usize = 68;

/// The requests in one namespace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NamespaceCounts {
    pub reads: u64,
    pub read_bytes: u64,
    pub writes: u64,
    pub write_bytes: u64,
    /// The writes that a hard quota rejected.
    pub quota_errors: u64,
}

/// Requests that have not been added to the metrics yet. The owner must drain it regularly.
#[derive(Debug, Default)]
pub struct NamespaceTraffic {
    /// The top-level paths of all entries, concatenated.
    paths: String,
    /// The range of each entry's path in `paths`, with its counts.
    entries: Vec<(usize, usize, NamespaceCounts)>,
}

impl NamespaceTraffic {
    /// Records a successful read whose response has a body of `body_len` bytes.
    #[inline]
    pub fn record_read(&mut self, path: &str, body_len: usize) {
        if let Some(counts) = self.counts_for(path) {
            counts.reads += 1;
            counts.read_bytes += (path.len() + body_len) as u64;
        }
    }

    /// Records the creates, data changes and deletes of an applied transaction.
    pub fn record_txn(&mut self, txn: &Txn) {
        let (path, data) = match txn {
            Txn::Create(txn) | Txn::Create2(txn) => (&txn.path, &txn.data),
            Txn::CreateContainer(txn) => (&txn.path, &txn.data),
            Txn::CreateTtl(txn) => (&txn.path, &txn.data),
            Txn::SetData(txn) => (&txn.path, &txn.data),
            Txn::Delete(txn) | Txn::DeleteContainer(txn) => (&txn.path, &None),
            Txn::Multi(multi) => {
                if !multi.txns.iter().any(|txn| matches!(txn, Txn::Error(_))) {
                    multi.txns.iter().for_each(|txn| self.record_txn(txn));
                }
                return;
            }
            Txn::SetAcl(_)
            | Txn::Check(_)
            | Txn::Reconfig(_)
            | Txn::CreateSession(_)
            | Txn::CloseSession(_)
            | Txn::Error(_) => return,
        };
        if let Some(counts) = self.counts_for(path) {
            let data_len = data.as_ref().map_or(0, |data| data.len());
            counts.writes += 1;
            counts.write_bytes += (path.len() + data_len + STAT_BYTES) as u64;
        }
    }

    /// Records a write that a hard quota rejected.
    pub fn record_quota_error(&mut self, path: &str) {
        if let Some(counts) = self.counts_for(path) {
            counts.quota_errors += 1;
        }
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Removes all entries and passes them to `visit`. A namespace may appear more than once.
    pub fn drain(&mut self, mut visit: impl FnMut(&str, NamespaceCounts)) {
        for (start, end, counts) in self.entries.drain(..) {
            visit(&self.paths[start + 1..end], counts);
        }
        self.paths.clear();
    }

    #[inline]
    fn counts_for(&mut self, path: &str) -> Option<&mut NamespaceCounts> {
        let is_current = self.entries.last().is_some_and(|&(start, end, _)| {
            let rest = path
                .as_bytes()
                .strip_prefix(&self.paths.as_bytes()[start..end]);
            matches!(rest, Some([] | [b'/', ..]))
        });
        if !is_current {
            self.start_entry(path)?;
        }
        self.entries.last_mut().map(|(_, _, counts)| counts)
    }

    /// Appends an entry for the namespace of `path`. Returns `None` if it has none.
    fn start_entry(&mut self, path: &str) -> Option<()> {
        let name = path.strip_prefix('/')?.split('/').next()?;
        (1..=MAX_NAME_LEN).contains(&name.len()).then(|| {
            let start = self.paths.len();
            self.paths.push_str(&path[..=name.len()]);
            let counts = NamespaceCounts::default();
            self.entries.push((start, self.paths.len(), counts));
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_reads_in_a_namespace_share_an_entry() {
        let mut traffic = NamespaceTraffic::default();
        let long = format!("/{}", "x".repeat(MAX_NAME_LEN + 1));
        for path in ["/app", "/app/a", "/", "", &long, "/app/b", "/apple", "/ä/c"] {
            traffic.record_read(path, 10);
        }
        let mut entries = Vec::new();
        traffic.drain(|name, it| entries.push(format!("{name} {} {}", it.reads, it.read_bytes)));
        assert_eq!(entries, ["app 3 46", "apple 1 16", "ä 1 15"]);
        assert!(traffic.is_empty());
    }
}
