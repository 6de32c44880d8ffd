//! Extracts the commands from a page of the manual.

use compat_tests::cache;
use compat_tests::suite::print_line;

pub(super) struct Page {
    text: String,
    unused_blocks: Vec<String>,
}

impl Page {
    /// Reads the page at `path`, which is relative to the repository.
    pub(super) fn read(path: &str) -> Self {
        let path = cache::repository_root().join(path);
        let text = std::fs::read_to_string(path).expect("read the page");
        let blocks = text.split("```").skip(1).step_by(2);
        Self {
            unused_blocks: blocks.filter_map(commands_of).collect(),
            text,
        }
    }

    /// Returns the commands of the first unused block that contains `fragment`.
    #[track_caller]
    pub(super) fn block(&mut self, fragment: &str) -> String {
        let mut blocks = self.unused_blocks.iter();
        let Some(index) = blocks.position(|block| block.contains(fragment)) else {
            panic!("no {fragment:?} in {:#?}", self.unused_blocks);
        };
        self.unused_blocks.remove(index)
    }

    /// Returns the output shown in the first block that contains `fragment`.
    #[track_caller]
    pub(super) fn output(&self, fragment: &str) -> String {
        let mut blocks = self.text.split("```").skip(1).step_by(2);
        let Some(block) = blocks.find(|block| block.contains(fragment)) else {
            panic!("no block has {fragment:?}");
        };
        let lines = block.trim_end().lines().skip(1);
        // A block in a list item is indented.
        let indent = block.len() - block.trim_end_matches(' ').len();
        let lines = lines.map(|line| line.get(indent..).unwrap_or_default());
        Vec::from_iter(lines.filter(|line| !line.starts_with("$ "))).join("\n")
    }

    /// Returns `command`, after checking that a sentence or table of the page has it.
    #[track_caller]
    pub(super) fn inline<'a>(&self, command: &'a str) -> &'a str {
        let is_printed = self.text.contains(&format!("`{command}`"));
        assert!(is_printed, "the page lacks `{command}`");
        command
    }

    /// Reports a block that these hosts cannot run.
    #[track_caller]
    pub(super) fn omit(&mut self, fragment: &str, reason: &str) {
        print_line(format!("not run ({reason}): {}", self.block(fragment)));
    }

    #[track_caller]
    pub(super) fn assert_all_blocks_used(self) {
        let unused = self.unused_blocks;
        assert!(unused.is_empty(), "no test runs {unused:#?}");
    }
}

/// Returns the commands of a fenced block, unless it is in another language. In a block with
/// prompts, the other lines are output.
fn commands_of(block: &str) -> Option<String> {
    let (language, body) = block.split_once('\n')?;
    let lines = body.trim().lines().map(str::trim);
    let commands: Vec<&str> = if body.trim().starts_with("$ ") {
        lines.filter_map(|line| line.strip_prefix("$ ")).collect()
    } else {
        lines.collect()
    };
    matches!(language.trim(), "" | "bash" | "sh" | "console").then(|| commands.join("\n"))
}
