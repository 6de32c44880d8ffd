//! Finds the test programs and lists their tests.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::harness::{LIST_FLAG, RUN_FLAG};

/// The name of every test target that calls [`crate::run_suites`].
const SUITES_TARGET: &str = "suites";

#[derive(Debug)]
pub(crate) struct Program {
    pub(crate) path: PathBuf,
    /// The directory of the package, in which the tests run.
    pub(crate) dir: PathBuf,
    /// Whether the program calls [`crate::run_suites`] instead of using Rust's own harness.
    pub(crate) is_suite: bool,
}

impl Program {
    /// Reads the test programs from a file of Cargo's JSON messages.
    pub(crate) fn read_all(messages: &Path) -> Result<Vec<Self>, String> {
        let error = |error: &dyn std::error::Error| format!("{}: {error}", messages.display());
        let mut programs = Vec::new();
        for line in fs::read_to_string(messages)
            .map_err(|it| error(&it))?
            .lines()
        {
            let message: Value = serde_json::from_str(line).map_err(|it| error(&it))?;
            if message["profile"]["test"] == true
                && let Some(path) = message["executable"].as_str()
                && let Some(manifest) = message["manifest_path"].as_str()
            {
                programs.push(Self {
                    path: path.into(),
                    dir: Path::new(manifest).with_file_name(""),
                    is_suite: message["target"]["name"] == SUITES_TARGET,
                });
            }
        }
        // Cargo reports them in the order in which they were built.
        programs.sort_by(|a, b| (&a.dir, &a.path).cmp(&(&b.dir, &b.path)));
        Ok(programs)
    }

    /// Returns the name of each test in the program, and its name in the workspace, which starts
    /// with a suite or a crate's directory.
    pub(crate) fn list_tests(&self) -> Result<Vec<(String, String)>, String> {
        let arguments: &[&str] = if self.is_suite {
            &[LIST_FLAG]
        } else {
            &["--list", "--format=terse"]
        };
        let error = |error: &str| format!("cannot list {}: {error}", self.path.display());
        let mut command = Command::new(&self.path);
        let output = command.args(arguments).current_dir(&self.dir).output();
        let output = output.map_err(|it| error(&it.to_string()))?;
        if !output.status.success() {
            return Err(error(&String::from_utf8_lossy(&output.stderr)));
        }
        let package = self.dir.file_name().unwrap_or_default().display();
        let listing = String::from_utf8_lossy(&output.stdout);
        let tests = listing.lines().filter_map(|it| it.strip_suffix(": test"));
        let names = tests.map(|test| {
            if self.is_suite {
                (test.to_owned(), test.to_owned())
            } else {
                (test.to_owned(), format!("{package}::{test}"))
            }
        });
        Ok(names.collect())
    }

    /// Returns the arguments that run one test.
    pub(crate) fn arguments<'a>(&self, test: &'a str) -> Vec<&'a str> {
        if self.is_suite {
            vec![RUN_FLAG, test]
        } else {
            vec!["--exact", "--nocapture", "--color=never", test]
        }
    }
}
