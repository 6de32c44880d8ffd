//! `oxkeeper import`: applies an export file to a running ensemble.
//!
//! Invariant: the entire file is validated before anything is changed.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use ox_command::access::ClientOptions;
use ox_command::chroot::prefixed_path;
use ox_command::output::{self, BufferedStdout};
use ox_proto::path;
use ox_toolkit::operation::is_within_subtree;
use ox_txnlog::{CallerError, IoContext};

use crate::apply::Destination;
use crate::export_format::ExportReader;
use crate::plan::{DesiredZnode, RestorePlan};
use crate::reconcile::reconcile_subtree;
use crate::restore::parse_znode_path;
use crate::streams::is_standard_stream;

const MOVE_NOTE: &str = "an import does not keep versions or zxids. If it moves an application to \
    another ensemble, stop the application first";

#[derive(clap::Args)]
pub struct ImportArgs {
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

pub fn run(arguments: &ImportArgs) -> ExitCode {
    output::run(|out| import_subtree(arguments, out))
}

fn import_subtree(
    arguments: &ImportArgs,
    out: &mut BufferedStdout,
) -> Result<ExitCode, CallerError> {
    let name = &arguments.file;
    let mut input = RereadableInput::open(name)?;
    let explain = |error| CallerError::from(format!("{}: {error}", name.display()));
    let mut reader = ExportReader::new(BufReader::new(&mut input)).map_err(explain)?;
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
    let file = input.rewind()?;
    let znodes = ExportReader::new(BufReader::new(&file)).map_err(explain)?;
    let top = prefixed_path(&arguments.under, znodes.root_path());
    let destination = Destination::resolve(&arguments.server, &arguments.client)?;
    let chroot = &destination.chroot;
    if !is_within_subtree(&top, chroot) {
        return Err(format!(
            "{top} is outside the chroot {chroot}. The paths in an export are absolute; remove \
             the chroot from the connect string, or import below it with --under"
        )
        .into());
    }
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
    let mut plan = RestorePlan::new(&top);
    plan.note_for_new_subtree = (!arguments.json).then(|| MOVE_NOTE.into());
    reconcile_subtree(
        wanted,
        plan,
        &destination,
        arguments.yes,
        arguments.json,
        out,
    )
}

/// An input that can be read twice. A pipe is copied to a temporary file while it is validated, so
/// the copy ends at the first invalid line.
struct RereadableInput {
    file: File,
    copy: Option<File>,
}

impl RereadableInput {
    fn open(path: &Path) -> Result<Self, CallerError> {
        let is_stdin = is_standard_stream(path);
        let file = if is_stdin {
            io::stdin().as_fd().try_clone_to_owned().map(File::from)
        } else {
            File::open(path)
        };
        let file = file.io_context("read", path)?;
        let is_stream = is_stdin || !file.metadata().io_context("read", path)?.is_file();
        let copy = is_stream.then(tempfile::tempfile).transpose()?;
        Ok(Self { file, copy })
    }

    fn rewind(self) -> io::Result<File> {
        let mut file = self.copy.unwrap_or(self.file);
        file.rewind()?;
        Ok(file)
    }
}

impl Read for RereadableInput {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read(buffer)?;
        if let Some(copy) = &mut self.copy {
            copy.write_all(&buffer[..length]).map_err(|error| {
                io::Error::other(format!("cannot write a temporary copy: {error}"))
            })?;
        }
        Ok(length)
    }
}
