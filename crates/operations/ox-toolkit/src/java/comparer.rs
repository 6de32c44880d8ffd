//! `SnapshotComparer`: compares subtree sizes and znode counts of two snapshots, level by level.

use std::io::{self, BufRead};
use std::path::Path;
use std::time::Instant;

use ox_commons_cli::{OptionSet, flag_option, parse, value_option};
use ox_tree::DataTree;
use ox_txnlog::CallerError;

use super::tool::{EscapingStdout, ToolResult, load_snapshot_state};

const COMPARER_OPTIONS: OptionSet = OptionSet::new(&[
    value_option("l").with_long_name("left"),
    value_option("r").with_long_name("right"),
    value_option("b").with_long_name("bytes"),
    value_option("n").with_long_name("nodes"),
    flag_option("d").with_long_name("debug"),
    flag_option("i").with_long_name("interactive"),
]);

const USAGE: &str = "\
usage: java -cp <classPath> org.apache.zookeeper.server.SnapshotComparer
 -b,--bytes <BYTETHRESHOLD>   (Required) The node data delta size threshold, in bytes, for printing the node.
 -d,--debug                   Use debug output.
 -i,--interactive             Enter interactive mode.
 -l,--left <LEFT>             (Required) The left snapshot file.
 -n,--nodes <NODETHRESHOLD>   (Required) The descendant node delta size threshold, in nodes, for printing the node.
 -r,--right <RIGHT>           (Required) The right snapshot file.
";

pub(super) fn run(arguments: &[String], out: &mut EscapingStdout) -> ToolResult {
    let parsed = parse(&COMPARER_OPTIONS, arguments).map_err(|error| error.to_string());
    let parsed = parsed.and_then(|parsed| {
        let needed = ["l", "r", "b", "n"].into_iter();
        let missing: Vec<String> = needed
            .filter(|option| !parsed.has_option(option))
            .map(String::from)
            .collect();
        match missing.as_slice() {
            [] => Ok(parsed),
            [one] => Err(format!("Missing required option: {one}")),
            _ => Err(format!("Missing required options: {}", missing.join(", "))),
        }
    });
    let parsed = match parsed {
        Ok(parsed) => parsed,
        Err(error) => {
            eprintln!("{error}");
            out.print_text(USAGE)?;
            return Ok(2);
        }
    };
    let required = |option| parsed.last_value(option).unwrap_or_default();
    let number = |option| -> Result<i64, String> {
        let text = required(option);
        let number = text.parse::<i32>();
        number
            .map(i64::from)
            .map_err(|_| format!("-{option} {text}: not a number"))
    };
    let (bytes, znodes) = (number("b")?, number("n")?);
    out.print_line("Successfully parsed options!")?;
    let left = ZnodesByDepth::load(Path::new(required("l")), out)?;
    let right = ZnodesByDepth::load(Path::new(required("r")), out)?;
    out.print_line(&left.format_statistics())?;
    out.print_line(&right.format_statistics())?;
    let mut comparison = SnapshotComparison {
        out,
        left,
        right,
        bytes,
        znodes,
        debug: parsed.has_option("d"),
        interactive: parsed.has_option("i"),
    };
    if comparison.interactive {
        comparison.run_interactive()?
    } else {
        comparison.compare_all_levels()?
    }
    comparison.out.print_line("All layers compared.")?;
    Ok(0)
}

/// A znode with the size of its subtree.
#[derive(Clone, Debug)]
struct SubtreeSize {
    path: String,
    parent: usize,
    /// Total data size of the subtree, including this znode.
    bytes: i64,
    /// The number of descendants.
    descendants: i64,
}

/// The znodes of a snapshot grouped by depth, with each level sorted by path.
struct ZnodesByDepth(Vec<Vec<SubtreeSize>>);

impl ZnodesByDepth {
    fn load(path: &Path, out: &mut EscapingStdout) -> Result<Self, CallerError> {
        let begun = Instant::now();
        let tree = load_snapshot_state(path)?.tree;
        out.print_line(&format!(
            "Deserialized snapshot in {} in {:.6} seconds",
            path.file_name().unwrap_or_default().display(),
            begun.elapsed().as_secs_f64()
        ))?;
        let begun = Instant::now();
        let levels = Self::from_tree(&tree);
        let took = begun.elapsed().as_secs_f64();
        out.print_line(&format!("Processed data tree in {took:.6} seconds"))?;
        Ok(levels)
    }

    fn from_tree(tree: &DataTree) -> Self {
        let size = |path: &str| {
            let data = tree.get_node(path).and_then(|node| node.data());
            i64::try_from(data.map_or(0, <[u8]>::len)).unwrap_or(i64::MAX)
        };
        let root = SubtreeSize {
            path: String::new(),
            parent: 0,
            bytes: size(""),
            descendants: 0,
        };
        let mut levels = vec![vec![root]];
        loop {
            let mut next = Vec::new();
            for (parent, above) in levels[levels.len() - 1].iter().enumerate() {
                let node = tree.get_node(&above.path);
                for name in node.iter().flat_map(|node| node.child_names()) {
                    let path = format!("{}/{name}", above.path);
                    let bytes = size(&path);
                    next.push(SubtreeSize {
                        path,
                        parent,
                        bytes,
                        descendants: 0,
                    });
                }
            }
            if next.is_empty() {
                break;
            }
            next.sort_by(|a, b| a.path.cmp(&b.path));
            levels.push(next);
        }
        for depth in (1..levels.len()).rev() {
            let (above, here) = levels.split_at_mut(depth);
            for child in &here[0] {
                let parent = &mut above[depth - 1][child.parent];
                parent.bytes += child.bytes;
                parent.descendants += child.descendants + 1;
            }
        }
        Self(levels)
    }

    fn format_statistics(&self) -> String {
        let count: usize = self.0.iter().map(Vec::len).sum();
        let (bytes, depth) = (self.0[0][0].bytes, self.0.len());
        let mut text = format!("Node count: {count}\nTotal size: {bytes}\nMax depth: {depth}\n");
        for (depth, level) in self.0.iter().enumerate() {
            text += &format!("Count of nodes at depth {depth}: {}\n", level.len());
        }
        text
    }

    fn znodes_at_depth(&self, depth: usize) -> &[SubtreeSize] {
        self.0.get(depth).map_or(&[], Vec::as_slice)
    }

    /// Returns the children of a znode, or `None` if it does not exist.
    fn children_of(&self, path: &str) -> Option<Vec<SubtreeSize>> {
        let path = if path == "/" { "" } else { path };
        let depth = path.matches('/').count();
        let found = self.znodes_at_depth(depth);
        let place = found
            .binary_search_by(|znode| znode.path.as_str().cmp(path))
            .ok()?;
        let children = self
            .znodes_at_depth(depth + 1)
            .iter()
            .filter(|child| child.parent == place);
        Some(children.cloned().collect())
    }
}

struct SnapshotComparison<'a> {
    out: &'a mut EscapingStdout,
    left: ZnodesByDepth,
    right: ZnodesByDepth,
    /// The threshold for the difference in subtree size between the two snapshots, in bytes. A
    /// znode is printed if this threshold or the `znodes` count threshold is exceeded.
    bytes: i64,
    znodes: i64,
    debug: bool,
    interactive: bool,
}

impl SnapshotComparison<'_> {
    fn max_depth(&self) -> usize {
        self.left.0.len().max(self.right.0.len())
    }

    fn compare_all_levels(&mut self) -> Result<(), CallerError> {
        self.print_thresholds()?;
        for depth in 0..self.max_depth() {
            self.compare_level(depth)?;
        }
        Ok(())
    }

    fn print_thresholds(&mut self) -> io::Result<()> {
        let (bytes, znodes) = (self.bytes, self.znodes);
        self.out.print_line(&format!(
            "Printing analysis for nodes difference larger than {bytes} bytes or node count difference \
             larger than {znodes}."
        ))
    }

    fn compare_level(&mut self, depth: usize) -> io::Result<()> {
        self.out
            .print_line(&format!("Analysis for depth {depth}"))?;
        let (left, right) = (
            self.left.znodes_at_depth(depth).to_vec(),
            self.right.znodes_at_depth(depth).to_vec(),
        );
        self.compare_znodes(&left, &right)
    }

    /// Runs the interactive comparison until every depth level of the tree has been printed or
    /// standard input ends.
    fn run_interactive(&mut self) -> Result<(), CallerError> {
        let (mut depth, last) = (0, self.max_depth() - 1);
        while depth <= last {
            self.out.print_line(&format!(
                "Current depth is {depth}\n- Press enter to move to print current depth layer;\n- Type a \
                 number to jump to and print all nodes at a given depth;\n- Enter an ABSOLUTE path to \
                 print the immediate subtree of a node. Path must start with '/'."
            ))?;
            io::Write::flush(&mut self.out.out)?;
            let mut line = String::new();
            if io::stdin().lock().read_line(&mut line)? == 0 {
                return Err("No line found".into());
            }
            let line = line.trim_end_matches(['\n', '\r']);
            self.print_thresholds()?;
            if line.is_empty() {
                self.compare_level(depth)?;
                depth += 1;
            } else if line.starts_with('/') {
                self.out.print_line(&format!("Analysis for node {line}"))?;
                self.compare_subtree(line)?;
            } else {
                match line.parse::<i32>().map(usize::try_from) {
                    Ok(Ok(wanted)) if wanted <= last => {
                        depth = wanted;
                        self.compare_level(depth)?;
                    }
                    Ok(_) => {
                        self.out.print_line(&format!("Depth must be in range [0, {last}]"))?;
                        continue;
                    }
                    Err(_) => self.out.print_line(&format!(
                        "Input {line} is not valid. Depth must be in range [0, {last}]. Path must be an \
                         absolute path which starts with '/'."
                    ))?,
                }
            }
            self.out.print_line("")?;
        }
        Ok(())
    }

    fn compare_subtree(&mut self, path: &str) -> io::Result<()> {
        match (self.left.children_of(path), self.right.children_of(path)) {
            (None, None) => self.out.print_line(&format!(
                "Path {path} is neither found in left tree nor right tree."
            )),
            (left, right) => {
                self.compare_znodes(&left.unwrap_or_default(), &right.unwrap_or_default())
            }
        }
    }

    /// Compares two lists of znodes that are sorted by path, and prints their differences.
    fn compare_znodes(
        &mut self,
        mut left: &[SubtreeSize],
        mut right: &[SubtreeSize],
    ) -> io::Result<()> {
        loop {
            match (left.first(), right.first()) {
                (Some(l), Some(r)) => {
                    let order = l.path.cmp(&r.path);
                    self.print_debug(&format!("Comparing {} to {}", l.path, r.path))?;
                    match order {
                        std::cmp::Ordering::Less => {
                            self.print_debug("left is less")?;
                            self.report_znode_in_one_tree(l, "left")?;
                            left = &left[1..];
                        }
                        std::cmp::Ordering::Greater => {
                            self.print_debug("right is less")?;
                            self.report_znode_in_one_tree(r, "right")?;
                            right = &right[1..];
                        }
                        std::cmp::Ordering::Equal => {
                            self.print_debug("same")?;
                            self.report_znode_in_both_trees(l, r)?;
                            (left, right) = (&left[1..], &right[1..]);
                        }
                    }
                }
                (Some(l), None) => {
                    self.report_znode_in_one_tree(l, "left")?;
                    left = &left[1..];
                }
                (None, Some(r)) => {
                    self.report_znode_in_one_tree(r, "right")?;
                    right = &right[1..];
                }
                (None, None) => return Ok(()),
            }
        }
    }

    fn print_debug(&mut self, text: &str) -> io::Result<()> {
        if self.debug {
            self.out.print_line(text)
        } else {
            Ok(())
        }
    }

    fn report_znode_in_one_tree(&mut self, znode: &SubtreeSize, side: &str) -> io::Result<()> {
        let SubtreeSize {
            path,
            bytes,
            descendants,
            ..
        } = znode;
        if *bytes > self.bytes || *descendants > self.znodes {
            return self.out.print_line(&format!(
                "Node {path} found only in {side} tree. Descendant size: {bytes}. Descendant count: {descendants}"
            ));
        }
        self.print_if_debug_or_interactive(&format!("Filtered {side} node {path} of size {bytes}"))
    }

    fn report_znode_in_both_trees(
        &mut self,
        left: &SubtreeSize,
        right: &SubtreeSize,
    ) -> io::Result<()> {
        let (bytes, descendants) = (
            right.bytes - left.bytes,
            right.descendants - left.descendants,
        );
        let path = &left.path;
        if bytes.abs() > self.bytes || descendants.abs() > self.znodes {
            return self.out.print_line(&format!(
                "Node {path} found in both trees. Delta: {bytes} bytes, {descendants} descendants"
            ));
        }
        self.print_if_debug_or_interactive(&format!(
            "Filtered node {path} of left size {}, right size {}",
            left.bytes, right.bytes
        ))
    }

    fn print_if_debug_or_interactive(&mut self, text: &str) -> io::Result<()> {
        if self.debug || self.interactive {
            self.out.print_line(text)
        } else {
            Ok(())
        }
    }
}
