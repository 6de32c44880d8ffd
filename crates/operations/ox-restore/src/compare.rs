//! `oxkeeper compare`: compares the znodes of two servers, data directories or backups.
//!
//! Invariant: the verdict is "equal" only if all data on both sides could be read.

mod args;
mod files;
mod live;
mod report;

use std::io::{self, BufWriter};
use std::process::ExitCode;

use ox_command::access::TargetKind;
use ox_command::memory_budget::{memory_budget, run_with_limit};
use ox_command::output;
use ox_command::progress::ProgressIndicator;
use ox_txnlog::CallerError;

use report::Report;

pub use args::CompareArgs;

pub fn run(arguments: CompareArgs) -> ExitCode {
    // `output::run` locks standard output, which the comparison writes from another thread.
    let compared = compare_within(memory_budget(), arguments);
    output::run(|_| compared)
}

fn compare_within(limit: Option<u64>, arguments: CompareArgs) -> Result<ExitCode, CallerError> {
    run_with_limit(limit, move || {
        let mut report = Report {
            out: BufWriter::new(io::stdout()),
            json: arguments.json,
            progress: Some(ProgressIndicator::show("comparing")),
            differences: 0,
            stat_differences: 0,
            zxid: None,
            znodes: 0,
            skipped_reserved: 0,
            notes: Vec::new(),
            warnings: Vec::new(),
        };
        let kinds = [&arguments.left, &arguments.right].map(TargetKind::of);
        if kinds.contains(&TargetKind::Servers) {
            live::compare(&arguments, &mut report)?
        } else {
            files::compare(&arguments, &mut report)?
        }
        report.finish()
    })
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::net::TcpListener;

    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Compare {
        #[command(flatten)]
        arguments: CompareArgs,
    }

    #[test]
    fn comparison_stops_at_the_memory_limit() {
        // The listener never responds, so only the limit can end the comparison early.
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let arguments = Compare::parse_from(["compare", &address, &address]).arguments;
        let error = compare_within(Some(1024), arguments).unwrap_err();
        assert!(error.to_string().contains("protect this host"), "{error}");
    }
}
