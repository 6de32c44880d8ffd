//! Runs a Java source file that answers each input line with one output line.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};

use crate::Error;

/// A running JVM. Dropping it closes its input and waits for it to exit.
pub(crate) struct JavaProgram {
    name: &'static str,
    child: Child,
    output: BufReader<ChildStdout>,
    dir: tempfile::TempDir,
}

impl JavaProgram {
    /// Runs the class `name` in `source` with the command `java`.
    pub(crate) fn start(
        java: &mut Command,
        name: &'static str,
        source: &str,
        arguments: &[String],
    ) -> io::Result<Self> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join(format!("{name}.java"));
        fs::write(&path, source)?;
        let mut child = java
            .arg(path)
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(dir.path().join("stderr"))?)
            .spawn()?;
        let output = BufReader::new(child.stdout.take().expect("stdout is piped"));
        Ok(Self {
            name,
            child,
            output,
            dir,
        })
    }

    pub(crate) fn send(&mut self, line: &str) -> Result<(), Error> {
        let input = self.child.stdin.as_mut().expect("stdin is piped");
        writeln!(input, "{line}").map_err(|_| self.failure())
    }

    /// Waits for the next line, and returns what `parse` makes of it.
    pub(crate) fn receive<T>(&mut self, parse: impl FnOnce(&str) -> Option<T>) -> Result<T, Error> {
        let mut line = String::new();
        match self.output.read_line(&mut line) {
            Ok(1..) => parse(&line).ok_or_else(|| self.failure()),
            _ => Err(self.failure()),
        }
    }

    fn failure(&self) -> Error {
        let log = fs::read_to_string(self.dir.path().join("stderr")).unwrap_or_default();
        Error::Other(format!("{} failed: {log}", self.name))
    }
}

impl Drop for JavaProgram {
    fn drop(&mut self) {
        // Waiting closes the program's input, which makes it exit.
        let _ = self.child.wait();
    }
}
