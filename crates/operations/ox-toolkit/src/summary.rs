//! Counts znodes and bytes per subtree while streaming. Only the totals are held in memory.

use std::collections::BTreeMap;
use std::io::{self, Write};

use ox_command::output::write_json_line;
use ox_command::text::escape_for_display;
use serde::Serialize;

use crate::operation::is_within_subtree;

/// Size statistics for a subtree, including its root znode.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct SubtreeStats {
    pub znodes: u64,
    /// Total data size, in bytes.
    pub bytes: u64,
    pub ephemerals: u64,
}

/// The znode count and data size of each subtree, down to a given depth.
pub(crate) struct SubtreeSummary {
    top: String,
    /// The number of levels below `top` that are reported separately.
    depth: usize,
    sizes: BTreeMap<String, SubtreeStats>,
}

impl SubtreeSummary {
    /// Creates a summary of the subtree at `top`.
    pub(crate) fn new(top: &str, depth: usize) -> Self {
        Self {
            top: top.trim_end_matches('/').to_owned(),
            depth,
            sizes: BTreeMap::new(),
        }
    }

    /// Adds a znode to the totals of every subtree that contains it.
    pub(crate) fn add_znode(&mut self, path: &str, bytes: usize, is_ephemeral: bool) {
        if !is_within_subtree(path, &self.top) {
            return;
        }
        let below = path[self.top.len()..].trim_end_matches('/');
        let ends = below.match_indices('/').map(|(place, _)| place).skip(1);
        let ends = [0].into_iter().filter(|_| !below.is_empty()).chain(ends);
        let tops = ends.chain([below.len()]).take(self.depth + 1);
        for end in tops {
            let subtree = &path[..self.top.len() + end];
            let size = match self.sizes.get_mut(subtree) {
                Some(size) => size,
                None => self.sizes.entry(subtree.to_owned()).or_default(),
            };
            size.znodes += 1;
            size.bytes += bytes as u64;
            size.ephemerals += u64::from(is_ephemeral);
        }
    }

    /// Iterates over the subtrees, parents first.
    pub(crate) fn subtree_sizes(&self) -> impl Iterator<Item = (&str, &SubtreeStats)> {
        self.sizes.iter().map(|(path, size)| {
            let path = if path.is_empty() { "/" } else { path.as_str() };
            (path, size)
        })
    }

    /// Prints one line per subtree: as JSON, as aligned columns on a terminal, or tab-separated.
    pub(crate) fn print_subtrees(
        &self,
        out: &mut impl Write,
        json: bool,
        is_terminal: bool,
    ) -> io::Result<()> {
        #[derive(Serialize)]
        struct JsonSubtreeRow<'a> {
            path: &'a str,
            #[serde(flatten)]
            size: &'a SubtreeStats,
        }
        if is_terminal && !json {
            let (znodes, bytes, ephemerals) = ("znodes", "bytes", "ephemerals");
            writeln!(out, "{znodes:>12} {bytes:>15} {ephemerals:>12}  path")?;
        }
        for (path, size) in self.subtree_sizes() {
            if json {
                write_json_line(out, &JsonSubtreeRow { path, size })?;
                continue;
            }
            let SubtreeStats {
                znodes,
                bytes,
                ephemerals,
            } = size;
            let path = escape_for_display(path);
            if is_terminal {
                writeln!(out, "{znodes:>12} {bytes:>15} {ephemerals:>12}  {path}")?
            } else {
                writeln!(out, "{znodes}\t{bytes}\t{ephemerals}\t{path}")?
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summarize_sample_tree(subtree_root: &str, depth: usize) -> Vec<(String, u64, u64)> {
        let mut summary = SubtreeSummary::new(subtree_root, depth);
        for (path, bytes) in [("/", 1), ("/a", 2), ("/a/b", 4), ("/a/b/c", 8), ("/ab", 16)] {
            summary.add_znode(path, bytes, path == "/ab");
        }
        let line = |(path, size): (&str, &SubtreeStats)| (path.to_owned(), size.znodes, size.bytes);
        summary.subtree_sizes().map(line).collect()
    }

    #[test]
    fn znode_is_counted_in_every_enclosing_subtree() {
        let all = ("/".to_owned(), 5, 31);
        assert_eq!(summarize_sample_tree("/", 0), std::slice::from_ref(&all));
        let (a, ab) = (("/a".to_owned(), 3, 14), ("/ab".to_owned(), 1, 16));
        assert_eq!(
            summarize_sample_tree("/", 1),
            [all.clone(), a.clone(), ab.clone()]
        );
        let b = ("/a/b".to_owned(), 2, 12);
        assert_eq!(
            summarize_sample_tree("/", 2),
            [all, a.clone(), b.clone(), ab]
        );
        assert_eq!(summarize_sample_tree("/a", 1), [a, b]);
    }
}
