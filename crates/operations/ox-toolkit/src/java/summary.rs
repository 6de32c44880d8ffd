//! `SnapshotRecursiveSummary`: prints the znode count and data size of each subtree.

use std::path::Path;

use ox_tree::DataTree;
use ox_txnlog::CallerError;

use super::order;
use super::tool::{EscapingStdout, ToolResult, load_snapshot_state};

const USAGE: &str = "\
USAGE:


SnapshotRecursiveSummary  <snapshot_file>  <starting_node>  <max_depth>


snapshot_file:    path to the zookeeper snapshot
starting_node:    the path in the zookeeper tree where the traversal should begin
max_depth:        defines the depth where the tool still writes to the output. 0 means there is no depth \
limit, every non-leaf node's stats will be displayed, 1 means it will only contain the starting node's \
and it's children's stats, 2 ads another level and so on. This ONLY affects the level of details displayed, \
NOT the calculation.";

pub(super) fn run(arguments: &[String], out: &mut EscapingStdout) -> ToolResult {
    if let [file, top, levels] = arguments
        && let Ok(levels) = levels.parse::<i32>()
    {
        print_recursive_summary(Path::new(file), top, levels, out)?;
        return Ok(0);
    }
    eprintln!("{USAGE}");
    Ok(2)
}

/// Totals for a znode and its descendants.
struct SubtreeTotals {
    path: String,
    level: i32,
    parent: Option<usize>,
    has_children: bool,
    znodes: u64,
    bytes: u64,
}

fn print_recursive_summary(
    file: &Path,
    subtree_root: &str,
    max_depth: i32,
    out: &mut EscapingStdout,
) -> Result<(), CallerError> {
    let tree = load_snapshot_state(file)?.tree;
    if tree.get_node(subtree_root).is_none() {
        return Err(format!("znode {subtree_root} does not exist in {}", file.display()).into());
    }
    for subtree in collect_subtree_totals(&tree, subtree_root) {
        if !subtree.has_children || max_depth != 0 && subtree.level > max_depth {
            continue;
        }
        let indent = "--".repeat(usize::try_from(subtree.level).unwrap_or(0));
        let (path, below, bytes) = (&subtree.path, subtree.znodes - 1, subtree.bytes);
        out.print_text(&format!(
            "{indent} {path}\n{indent}   children: {below}\n{indent}   data: {bytes}\n"
        ))?;
    }
    out.print_line("")?;
    Ok(())
}

/// Returns the totals of every subtree in pre-order, with siblings in Java `HashSet` iteration
/// order.
fn collect_subtree_totals(tree: &DataTree, subtree_root: &str) -> Vec<SubtreeTotals> {
    let mut found: Vec<SubtreeTotals> = Vec::new();
    let mut pending = vec![(subtree_root.to_owned(), 0, None)];
    while let Some((path, level, parent)) = pending.pop() {
        let Some(node) = tree.get_node(&path) else {
            continue;
        };
        let here = Some(found.len());
        let prefix = if path == "/" { "" } else { path.as_str() };
        let children = order::children_in_java_order(&node).into_iter().rev();
        pending.extend(children.map(|name| (format!("{prefix}/{name}"), level + 1, here)));
        found.push(SubtreeTotals {
            level,
            parent,
            has_children: node.child_count() > 0,
            znodes: 1,
            bytes: node.data().map_or(0, <[u8]>::len) as u64,
            path,
        });
    }
    // Children follow their parents, so each total is final before it is added to the parent.
    for place in (0..found.len()).rev() {
        let (znodes, bytes) = (found[place].znodes, found[place].bytes);
        if let Some(parent) = found[place].parent {
            found[parent].znodes += znodes;
            found[parent].bytes += bytes;
        }
    }
    found
}
