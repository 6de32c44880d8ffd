//! The output of `oxkeeper compare`.

use std::io::{self, BufWriter, Stdout, Write};
use std::process::ExitCode;

use ox_command::output::{ignore_broken_pipe, print_warnings, write_json_line};
use ox_command::progress::ProgressIndicator;
use ox_command::text::{escape_message, format_count};
use ox_proto::Zxid;
use ox_toolkit::compare::ZnodeDifference;
use ox_txnlog::CallerError;
use serde_json::json;

/// Prints the differences as they are found, and then the verdict.
pub(super) struct Report {
    pub(super) out: BufWriter<Stdout>,
    pub(super) json: bool,
    pub(super) progress: Option<ProgressIndicator>,
    pub(super) differences: usize,
    /// The number of differences that `--ignore-stat` would hide.
    pub(super) stat_differences: usize,
    /// The zxid of both states, if they are from the same point in time.
    pub(super) zxid: Option<Zxid>,
    /// The number of znodes in the first target.
    pub(super) znodes: usize,
    /// The number of znodes in `/zookeeper` that were not compared.
    pub(super) skipped_reserved: usize,
    /// Explanations of what was compared.
    pub(super) notes: Vec<String>,
    /// The reasons why some data was not compared.
    pub(super) warnings: Vec<String>,
}

impl Report {
    /// Prints a difference. A closed pipe is ignored, so that it cannot hide the exit code.
    pub(super) fn add(&mut self, difference: &ZnodeDifference) -> io::Result<()> {
        self.progress = None;
        self.differences += 1;
        let first = difference.fields.first();
        self.stat_differences +=
            usize::from(first.is_some_and(|it| !["data", "acl", "type"].contains(&it.name)));
        ignore_broken_pipe(if self.json {
            write_json_line(&mut self.out, difference)
        } else {
            writeln!(self.out, "{difference}")
        })
    }

    pub(super) fn finish(mut self) -> Result<ExitCode, CallerError> {
        self.progress = None;
        if self.differences > 0 && self.stat_differences == self.differences {
            let note = "Only zxids, times, versions or owners differ. For separate ensembles, add --ignore-stat.";
            self.notes.push(note.into());
        }
        let (verdict, detail, code) = match (self.differences, self.warnings.is_empty()) {
            (0, true) => ("equal", format_count(self.znodes, "znode"), 0),
            (0, false) => (
                "inconclusive",
                "no differences, but some data was not compared".into(),
                4,
            ),
            (count, _) => ("different", format_count(count, "difference"), 3),
        };
        print_warnings(&self.warnings);
        let zxid = self.zxid.map(|zxid| zxid.to_string());
        ignore_broken_pipe(if self.json {
            write_json_line(
                &mut self.out,
                &json!({
                    "verdict": verdict,
                    "differences": self.differences,
                    "znodes": self.znodes,
                    "skipped_reserved": self.skipped_reserved,
                    "zxid": zxid,
                    "notes": self.notes,
                    "warnings": self.warnings,
                }),
            )
        } else {
            if self.skipped_reserved > 0 {
                let znodes = format_count(self.skipped_reserved, "reserved znode");
                self.notes.push(format!("Skipped {znodes} in /zookeeper."));
            }
            let notes: String = self.notes.iter().map(|note| format!("{note}\n")).collect();
            let at = zxid.map_or(String::new(), |zxid| format!(" at zxid {zxid}"));
            writeln!(
                self.out,
                "{}{verdict}{at}: {detail}",
                escape_message(&notes)
            )
        })?;
        ignore_broken_pipe(self.out.flush())?;
        Ok(ExitCode::from(code))
    }
}
