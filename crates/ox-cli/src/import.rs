//! `oxkeeper import`: applies an export file to a running ensemble.
//!
//! Invariant: the entire file is validated before anything is changed.

use std::fs::File;
use std::io::{self, BufReader, Seek};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use ox_proto::path;
use ox_toolkit::export::ExportReader;
use ox_toolkit::restore::DesiredZnode;
use ox_txnlog::{CallerError, IoContext};

use crate::access::{ClientOptions, ServerTarget};
use crate::backup::streams::is_standard_stream;
use crate::output::{self, BufferedStdout};
use crate::remote_tree::reconcile_subtree;
use crate::restore::parse_znode_path;

#[derive(clap::Args)]
pub(crate) struct ImportArgs {
    /// A file written by `oxkeeper export`, or - for standard input
    file: PathBuf,
    /// The client address or zoo.cfg of any ensemble member
    #[arg(value_name = "HOST:PORT|ZOO.CFG")]
    server: String,
    /// Import below this znode, so that /app becomes ZNODE/app
    #[arg(long, value_name = "ZNODE", value_parser = parse_znode_path, default_value = path::ROOT_PATH)]
    under: String,
    /// Apply the changes
    #[arg(long)]
    yes: bool,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    client: ClientOptions,
}

pub(crate) fn run(arguments: &ImportArgs) -> ExitCode {
    output::run(|out| import_subtree(arguments, out))
}

fn import_subtree(
    arguments: &ImportArgs,
    out: &mut BufferedStdout,
) -> Result<ExitCode, CallerError> {
    let name = &arguments.file;
    let mut file = open(name)?;
    let explain = |error| CallerError::from(format!("{}: {error}", name.display()));
    let mut reader = ExportReader::new(BufReader::new(&file)).map_err(explain)?;
    while reader.next_znode().map_err(explain)?.is_some() {}
    if let Some(line) = reader.first_padded_line() {
        eprintln!(
            "warning: {}: line {line} ends in whitespace, which becomes part of the data",
            name.display()
        );
    }
    if !reader.has_sequence_counters() {
        eprintln!(
            "warning: {}: format version 1 has no sequence counters, so sequence numbers may be reset \
             and repeat, which makes ClickHouse discard inserts. Export again to keep them",
            name.display()
        );
    }
    file.rewind()?;
    let znodes = ExportReader::new(BufReader::new(&file)).map_err(explain)?;
    let top = prefixed_path(&arguments.under, znodes.root_path());
    let mut above = Vec::new();
    let mut next = path::parent_path(&top);
    while next != path::ROOT_PATH {
        above.push(Ok(DesiredZnode::empty(next.to_owned())));
        next = path::parent_path(next);
    }
    let wanted = znodes.map(|znode| {
        let znode = znode.map_err(explain)?;
        let path = prefixed_path(&arguments.under, &znode.path);
        Ok(DesiredZnode { path, ..znode })
    });
    let wanted = above.into_iter().rev().chain(wanted);
    reconcile_subtree(
        wanted,
        &top,
        &ServerTarget::resolve(&arguments.server, &arguments.client)?,
        arguments.yes,
        arguments.json,
        out,
    )
}

/// Opens a file so that it can be read twice. Piped input is first copied to a temporary file.
fn open(path: &Path) -> Result<File, CallerError> {
    let is_stdin = is_standard_stream(path);
    let file = match is_stdin {
        true => io::stdin().as_fd().try_clone_to_owned().map(File::from),
        false => File::open(path),
    };
    let mut file = file.io_context("read", path)?;
    if !is_stdin && file.metadata().io_context("read", path)?.is_file() {
        return Ok(file);
    }
    let mut copy = tempfile::tempfile()?;
    io::copy(&mut file, &mut copy).io_context("read", path)?;
    copy.rewind()?;
    Ok(copy)
}

fn prefixed_path(prefix: &str, path: &str) -> String {
    match (prefix, path) {
        (path::ROOT_PATH, path) => path.to_owned(),
        (prefix, path::ROOT_PATH) => prefix.to_owned(),
        (prefix, path) => format!("{prefix}{path}"),
    }
}
