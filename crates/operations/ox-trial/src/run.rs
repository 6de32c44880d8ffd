//! `oxkeeper trial run`: checks a member, shadows its ensemble, compares the data, and writes one
//! report.
//!
//! Invariants: the data is held only in memory, so not even a killed trial leaves a copy. The output
//! file is a valid report from the start, and is positive only if every step has succeeded.

mod assessment;
mod comparison;
mod document;
mod evidence;
mod html;
mod steps;

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use ox_command::access::ClientOptions;
use ox_command::output::{self, ignore_broken_pipe, write_json_line};
use ox_command::text::escape_message;
use ox_txnlog::IoContext;

use assessment::Assessment;
use evidence::Evidence;
use steps::Trial;

#[derive(clap::Args)]
pub struct RunArgs {
    /// A member's zoo.cfg. With its client address, the settings and files cannot be checked
    #[arg(value_name = "ZOO.CFG|HOST:PORT")]
    target: String,
    /// How long to shadow the ensemble, such as 90s, 10m or 24h
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = ox_command::duration::parse_duration)]
    duration: Duration,
    /// A new file for the report, which is JSON if the name ends in .json, and otherwise HTML
    /// (default: oxkeeper-trial-DATE.html)
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Check for a start through the java stand-in, which gets the options of the running JVM
    #[arg(long)]
    stand_in: bool,
    /// Print the report as one JSON object, in place of the summary
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    client: ClientOptions,
}

pub(super) fn run(arguments: RunArgs) -> ExitCode {
    if let Some(code) = ox_command::init_supervisor::supervise_if_init() {
        return code;
    }
    output::run(|out| {
        let mut evidence = Evidence::new(&arguments.target, arguments.duration);
        let trial = Trial::prepare(arguments.target, arguments.stand_in, arguments.client)?;
        let path = arguments.output.unwrap_or_else(|| {
            let date = evidence.started.strftime("%Y%m%dT%H%M%SZ");
            format!("oxkeeper-trial-{date}.html").into()
        });
        // The file stays open, because the check changes the working directory.
        let file = File::create_new(&path).map_err(|error| {
            format!(
                "cannot create {}: {error}; pass a new file in a writable directory as --output",
                path.display()
            )
        })?;
        save(&file, &path, &evidence, &Assessment::of(&evidence)).io_context("write", &path)?;

        trial.run(&mut evidence);
        let assessment = Assessment::of(&evidence);
        let saved = save(&file, &path, &evidence, &assessment);
        ignore_broken_pipe(if arguments.json {
            write_json_line(out, &document::to_json(&evidence, &assessment))
        } else {
            let summary = document::summarize(&assessment, &path);
            writeln!(out, "{}", escape_message(&summary))
        })?;
        saved.io_context("write", &path)?;
        Ok(assessment.verdict().exit_code())
    })
}

fn save(file: &File, path: &Path, evidence: &Evidence, assessment: &Assessment) -> io::Result<()> {
    let mut bytes = Vec::new();
    if path
        .extension()
        .is_some_and(|name| name.eq_ignore_ascii_case("json"))
    {
        write_json_line(&mut bytes, &document::to_json(evidence, assessment))?;
    } else {
        bytes = html::render(evidence, assessment).into_bytes();
    }
    file.write_all_at(&bytes, 0)?;
    file.set_len(bytes.len() as u64)?;
    file.sync_all()
}
