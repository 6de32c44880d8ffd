//! `SnapshotFormatter`: prints all znodes and sessions of a snapshot.

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::tz::TimeZone;
use ox_tree::{DataTree, NodeRef};
use ox_txnlog::CallerError;

use super::order;
use super::text::format_java_date;
use super::tool::{EscapingStdout, ToolResult, load_snapshot_state};
use crate::state::RebuiltState;
use crate::time::local_time_zone;

const USAGE: &str = "\
USAGE: SnapshotFormatter [-d|-json] snapshot_file
       -d dump the data for each znode
       -json dump znode info in json format";

pub(super) fn run(arguments: &[String], out: &mut EscapingStdout) -> ToolResult {
    let (mut with_data, mut json) = (false, false);
    let mut rest = arguments.iter().map(String::as_str);
    let file = rest.find(|argument| match *argument {
        "-d" => {
            with_data = true;
            false
        }
        "-json" => {
            json = true;
            false
        }
        _ => true,
    });
    let (Some(file), None) = (file, rest.next()) else {
        eprintln!("{USAGE}");
        return Ok(2);
    };
    let path = Path::new(file);
    if !path.exists() {
        eprintln!(
            "File '{}' does not exist.",
            std::path::absolute(path)?.display()
        );
        return Ok(2);
    }
    if path.is_dir() {
        let path = std::path::absolute(path)?;
        eprintln!("'{}' is a directory. it must be a file.", path.display());
        return Ok(2);
    }
    if with_data && json {
        eprintln!("Cannot specify both data dump (-d) and json mode (-json) in same call");
        return Ok(2);
    }
    let state = load_snapshot_state(path)?;
    if json {
        print_json(&state.tree, out)?
    } else {
        print_snapshot_details(state, with_data, out)?
    }
    Ok(0)
}

fn print_snapshot_details(
    state: RebuiltState,
    with_data: bool,
    out: &mut EscapingStdout,
) -> Result<(), CallerError> {
    let (tree, zone) = (&state.tree, local_time_zone());
    // Apache ZooKeeper counts the root twice, as `""` and as `"/"`.
    let count = tree.node_count() + 1;
    out.print_line(&format!("ZNode Details (count={count}):"))?;
    let mut last = tree.last_zxid().0;
    walk_tree(tree, |step| {
        if let TraversalStep::Enter { path, node, .. } = step {
            let stat = node.stat_persisted();
            last = last.max(stat.mzxid).max(stat.pzxid);
            out.print_text(&format_znode(path, &node, with_data, &zone))?;
        }
        Ok(())
    })?;
    out.print_line("----\nSession Details (sid, timeout, ephemeralCount):")?;
    for (id, timeout) in order::sort_sessions_in_java_order(state.sessions.into_iter().collect()) {
        let ephemerals = tree.ephemeral_paths(id).count();
        out.print_line(&format!("{:#016x}, {timeout}, {ephemerals}", id.0))?;
    }
    out.print_line(&format!("----\nLast zxid: {last:#x}"))?;
    Ok(())
}

fn format_znode(path: &str, node: &NodeRef<'_>, with_data: bool, zone: &TimeZone) -> String {
    let stat = node.stat_persisted();
    let data = node.data().unwrap_or_default();
    let data = if with_data {
        format!("data = {}", STANDARD.encode(data))
    } else {
        format!("dataLength = {}", data.len())
    };
    format!(
        "----\n{path}\n  cZxid = {:#016x}\n  ctime = {}\n  mZxid = {:#016x}\n  mtime = {}\n  \
         pZxid = {:#016x}\n  cversion = {}\n  dataVersion = {}\n  aclVersion = {}\n  \
         ephemeralOwner = {:#016x}\n  {data}\n",
        stat.czxid,
        format_java_date(stat.ctime, zone),
        stat.mzxid,
        format_java_date(stat.mtime, zone),
        stat.pzxid,
        stat.cversion,
        stat.version,
        stat.aversion,
        stat.ephemeral_owner,
    )
}

/// Prints the tree in the JSON format of the ncdu disk usage viewer. A znode with children is
/// printed as an array whose first element is the znode itself.
fn print_json(tree: &DataTree, out: &mut EscapingStdout) -> Result<(), CallerError> {
    /// The base of the inode numbers in the output. The first znode gets this value plus one.
    const INODE_BASE: u64 = 1000;
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis();
    out.print_text(&format!(
        "[1,0,{{\"progname\":\"SnapshotFormatter.java\",\"progver\":\"0.01\",\"timestamp\":{now}}}"
    ))?;
    let mut number = INODE_BASE;
    walk_tree(tree, |step| match step {
        TraversalStep::Enter { name, node, .. } => {
            number += 1;
            let open = if node.child_count() > 0 { "[" } else { "" };
            let size = node.data().map_or(0, <[u8]>::len);
            out.print_text(&format!(
                ",{open}{{\"name\":\"{}\",\"asize\":{size},\"dsize\":{size},\"dev\":0,\"ino\":{number}}}",
                escape_json(name)
            ))
        }
        TraversalStep::Leave => out.print_text("]"),
    })?;
    out.print_text("]")?;
    Ok(())
}

/// Escapes a JSON string in the same way as Java's Jackson library.
fn escape_json(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '"' | '\\' => escaped.extend(['\\', character]),
            '\u{8}' => escaped.push_str("\\b"),
            '\u{c}' => escaped.push_str("\\f"),
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            '\t' => escaped.push_str("\\t"),
            '\0'..=' ' if character != ' ' => {
                escaped.push_str(&format!("\\u{:04X}", u32::from(character)));
            }
            _ => escaped.push(character),
        }
    }
    escaped
}

/// An event in a depth-first traversal.
enum TraversalStep<'a> {
    Enter {
        path: &'a str,
        name: &'a str,
        node: NodeRef<'a>,
    },
    /// All children of a non-leaf znode have been visited.
    Leave,
}

/// Traverses the tree in pre-order, visiting siblings in Java `HashSet` iteration order. The
/// traversal is iterative, so deep trees cannot overflow the stack.
fn walk_tree(
    tree: &DataTree,
    mut visit: impl FnMut(TraversalStep<'_>) -> std::io::Result<()>,
) -> std::io::Result<()> {
    let mut path = String::new();
    // For each ancestor: the length of its path and its unvisited children.
    let mut way = vec![(0, vec!["/".to_owned()].into_iter())];
    while let Some((length, names)) = way.last_mut() {
        let Some(name) = names.next() else {
            way.pop();
            if !way.is_empty() {
                visit(TraversalStep::Leave)?;
            }
            continue;
        };
        path.truncate(*length);
        if name != "/" {
            path.push('/');
            path.push_str(&name);
        }
        let here = if path.is_empty() { "/" } else { path.as_str() };
        let Some(node) = tree.get_node(here) else {
            continue;
        };
        let (path, name) = (here, name.as_str());
        visit(TraversalStep::Enter { path, name, node })?;
        if node.child_count() > 0 {
            let length = if path == "/" { 0 } else { path.len() };
            way.push((length, order::children_in_java_order(&node).into_iter()));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_escaped_like_jackson() {
        assert_eq!(
            escape_json("a\"\\\n\x1b ü\x7f"),
            "a\\\"\\\\\\n\\u001B ü\x7f"
        );
    }
}
