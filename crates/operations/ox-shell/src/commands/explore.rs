//! The `find`, `du` and `tree` commands, which zkCli does not have.

use ox_proto::{Stat, path};
use ox_toolkit::snapshot::is_ephemeral;
use regex_lite::Regex;
use serde_json::{Value, json};

use super::common::{CommandError, CommandResult, ParsedCommandLine, Shell, parse_numeric_option};
use crate::console::{OutputMode, ResultStream};
use crate::walk::{SkippedSubtrees, StatReader, VisitedZnode};
use crate::{json, paths};

fn parse_count<T: std::str::FromStr>(
    parsed: &ParsedCommandLine,
    option: &str,
) -> Result<Option<T>, CommandError> {
    parse_numeric_option(parsed, option, "a non-negative integer")
}

async fn start_walk(
    shell: &mut Shell,
    parsed: &ParsedCommandLine,
    max_depth: Option<usize>,
) -> Result<StatReader, CommandError> {
    let root = parsed.arg(0).ok_or(CommandError::Usage)?;
    paths::validate_path(root)?;
    let client = shell.connected_client_for_path(root).await?;
    Ok(StatReader::new(&client, root, max_depth))
}

fn znode_to_json(znode: &VisitedZnode) -> Value {
    json!({ "path": znode.path, "stat": znode.stat.as_ref().map(json::stat) })
}

/// The conditions of `find`, all of which must hold.
struct FindFilter {
    name: Option<Regex>,
    min_size: u32,
    min_children: u32,
    only_ephemerals: bool,
}

impl FindFilter {
    fn parse(parsed: &ParsedCommandLine) -> Result<Self, CommandError> {
        Ok(Self {
            name: parsed.first_value("name").map(compile_glob).transpose()?,
            min_size: parse_count(parsed, "minsize")?.unwrap_or(0),
            min_children: parse_count(parsed, "minchildren")?.unwrap_or(0),
            only_ephemerals: parsed.has_option("ephemeral"),
        })
    }

    fn matches(&self, znode: &VisitedZnode) -> bool {
        // An unreadable znode can only match by name.
        let unknown = Stat::default();
        let stat = znode.stat.as_ref().unwrap_or(&unknown);
        let name = path::name(&znode.path);
        self.name.as_ref().is_none_or(|glob| glob.is_match(name))
            && stat.data_length.cast_unsigned() >= self.min_size
            && stat.num_children.max(0).cast_unsigned() >= self.min_children
            && (!self.only_ephemerals || is_ephemeral(stat))
    }
}

/// Compiles a pattern in which `*` matches any text and `?` any one character.
fn compile_glob(pattern: &str) -> Result<Regex, CommandError> {
    if pattern.contains('/') {
        return Err(CommandError::Message(
            "-name matches only the last path component, so it cannot contain /".into(),
        ));
    }
    let expression: String = pattern
        .chars()
        .map(|character| match character {
            '*' => ".*".to_owned(),
            '?' => ".".to_owned(),
            literal => regex_lite::escape(literal.encode_utf8(&mut [0; 4])),
        })
        .collect();
    Regex::new(&format!("(?s)^{expression}$"))
        .map_err(|error| CommandError::Message(format!("Invalid -name pattern: {error}")))
}

pub(super) async fn run_find(shell: &mut Shell, parsed: &ParsedCommandLine) -> CommandResult {
    let filter = FindFilter::parse(parsed)?;
    let mut walker = start_walk(shell, parsed, parse_count(parsed, "maxdepth")?).await?;
    let mut out = shell.console.stream_results();
    let mut skipped = SkippedSubtrees::new(&shell.console);
    while let Some(znode) = skipped.next_znode(&mut walker).await? {
        if filter.matches(&znode) {
            out.print(&znode.path, || znode_to_json(&znode)).await?;
        }
        skipped.report_if_unreadable(&znode);
    }
    skipped.finish()
}

pub(super) async fn run_tree(shell: &mut Shell, parsed: &ParsedCommandLine) -> CommandResult {
    let max_depth = parse_count(parsed, "d")?;
    let mut walker = start_walk(shell, parsed, max_depth).await?;
    let mut out = shell.console.stream_results();
    let mut skipped = SkippedSubtrees::new(&shell.console);
    // The indentation that each ancestor below the root contributes.
    let mut indents: Vec<&str> = Vec::new();
    while let Some(znode) = skipped.next_znode(&mut walker).await? {
        let mut line = match znode.depth {
            0 => znode.path.clone(),
            depth => {
                let (branch, indent) = if znode.is_last_sibling {
                    ("└── ", "    ")
                } else {
                    ("├── ", "│   ")
                };
                indents.truncate(depth - 1);
                let line = indents.concat() + branch + path::name(&znode.path);
                indents.push(indent);
                line
            }
        };
        match &znode.stat {
            None => line += " (permission denied)",
            Some(stat) if is_ephemeral(stat) => line += " (ephemeral)",
            Some(stat) if max_depth == Some(znode.depth) => match stat.num_children {
                0 => {}
                1 => line += " (1 child)",
                count => line += &format!(" ({count} children)"),
            },
            Some(_) => {}
        }
        out.print(&line, || znode_to_json(&znode)).await?;
        skipped.report_if_unreadable(&znode);
    }
    skipped.finish()
}

/// The running totals of a subtree.
struct SubtreeUsage {
    path: String,
    bytes: u64,
    znodes: u64,
    is_complete: bool,
}

impl SubtreeUsage {
    fn of_znode(znode: VisitedZnode) -> Self {
        Self {
            path: znode.path,
            znodes: 1,
            is_complete: znode.stat.is_some(),
            bytes: znode
                .stat
                .map_or(0, |stat| stat.data_length.cast_unsigned().into()),
        }
    }

    fn add(&mut self, descendants: &Self) {
        self.bytes += descendants.bytes;
        self.znodes += descendants.znodes;
        self.is_complete &= descendants.is_complete;
    }

    async fn print(&self, out: &mut ResultStream<'_>, mode: OutputMode) -> CommandResult {
        let Self {
            path,
            bytes,
            znodes,
            is_complete,
        } = self;
        let note = if *is_complete { "" } else { " (incomplete)" };
        let line = match mode {
            OutputMode::Quiet => format!("{bytes}\t{znodes}\t{path}"),
            _ => format!("{bytes:>12} {znodes:>9}  {path}{note}"),
        };
        let value =
            || json!({ "path": path, "bytes": bytes, "znodes": znodes, "complete": is_complete });
        out.print(&line, value).await
    }
}

pub(super) async fn run_du(shell: &mut Shell, parsed: &ParsedCommandLine) -> CommandResult {
    let max_printed_depth: usize = parse_count(parsed, "d")?.unwrap_or(1);
    let mut walker = start_walk(shell, parsed, None).await?;
    let console = &shell.console;
    let mut out = console.stream_results();
    let mut skipped = SkippedSubtrees::new(console);
    let mut next = skipped.next_znode(&mut walker).await?;
    console.print_banner(&format!("{:>12} {:>9}  PATH", "BYTES", "ZNODES"));
    // The subtrees on the current branch that get a line of their own, indexed by depth.
    let mut open: Vec<SubtreeUsage> = Vec::new();
    loop {
        let depth = next.as_ref().map_or(0, |znode| znode.depth);
        while depth < open.len()
            && let Some(finished) = open.pop()
        {
            finished.print(&mut out, console.mode).await?;
            if let Some(parent) = open.last_mut() {
                parent.add(&finished);
            }
        }
        let Some(znode) = next else {
            return skipped.finish();
        };
        skipped.report_if_unreadable(&znode);
        let usage = SubtreeUsage::of_znode(znode);
        match open.last_mut() {
            Some(ancestor) if max_printed_depth < depth => ancestor.add(&usage),
            _ => open.push(usage),
        }
        next = skipped.next_znode(&mut walker).await?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn glob_matches_the_whole_name() {
        for (pattern, name, expected) in [
            ("lock-*", "lock-0001", true),
            ("lock-*", "my-lock-1", false),
            ("*.json", "ajson", false),
            ("?", "ä", true),
            ("?", "ab", false),
            ("[a](b)+", "[a](b)+", true),
        ] {
            let matches = compile_glob(pattern).unwrap().is_match(name);
            assert_eq!(matches, expected, "{pattern} {name}");
        }
        assert!(compile_glob("/a/*").is_err());
    }
}
