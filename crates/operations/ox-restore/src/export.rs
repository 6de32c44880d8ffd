//! `oxkeeper export`: writes a subtree as text.

use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use ox_client::Client;
use ox_command::access::{ClientOptions, ServerTarget, TargetKind};
use ox_command::chroot::{prefixed_path, take_chroot};
use ox_command::output::{self, ToolOutcome, print_warnings, write_json_line};
use ox_command::progress::ProgressIndicator;
use ox_command::session::with_session;
use ox_command::text::{escape_for_display, format_count};
use ox_proto::path;
use ox_toolkit::compare::count_reserved_znodes;
use ox_toolkit::data_files::DataFiles;
use ox_toolkit::new_file::AtomicFileWriter;
use ox_toolkit::operation::is_within_subtree;
use ox_toolkit::snapshot::OwnerKind;
use ox_txnlog::CallerError;
use serde_json::json;

use crate::export_format::{EXPORT_HEADER_PREFIX, ExportWriter};
use crate::plan::{DesiredZnode, iter_desired_znodes};
use crate::remote_tree::{ZnodeReader, count_znodes, reject_masked_acl, reject_reserved_path};
use crate::restore::{describe_mismatch_of_backup, parse_znode_path};
use crate::streams::is_standard_stream;

#[derive(clap::Args)]
pub struct ExportArgs {
    /// The source: a running server, or a dataDir, zoo.cfg, backup or snapshot to read the files. It is
    /// not modified
    #[arg(value_name = "HOST:PORT|DATADIR|ZOO.CFG")]
    source: String,
    /// The root of the subtree to export
    #[arg(value_name = "ZNODE", value_parser = parse_znode_path)]
    path: String,
    /// Write to this file instead of standard output (-). An existing export is replaced atomically
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    /// The dataLogDir, if zoo.cfg sets one
    #[arg(long, value_name = "DIR")]
    data_log_dir: Option<PathBuf>,
    /// Print a summary as JSON: to standard output with --to FILE, and otherwise to standard error
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    client: ClientOptions,
}

impl ExportArgs {
    fn output_file(&self) -> Option<&Path> {
        self.to.as_deref().filter(|path| !is_standard_stream(path))
    }
}

pub fn run(arguments: &ExportArgs) -> ExitCode {
    output::run(|out| {
        let summary = match arguments.output_file() {
            None => export_subtree(arguments, out)?,
            Some(path) => {
                let prefix = EXPORT_HEADER_PREFIX.as_bytes();
                let mut file = AtomicFileWriter::create_or_replace(path, prefix)?;
                let summary = export_subtree(arguments, &mut file)?;
                file.finish()?;
                summary
            }
        };
        match (arguments.json, arguments.output_file()) {
            (false, _) => summary.print_messages(),
            (true, Some(_)) => write_json_line(out, &summary.to_json(arguments))?,
            (true, None) => {
                out.flush()?;
                write_json_line(&mut io::stderr(), &summary.to_json(arguments))?;
            }
        }
        Ok(if summary.warnings.is_empty() {
            ToolOutcome::Good
        } else {
            ToolOutcome::Bad
        })
    })
}

#[derive(Default)]
struct ExportSummary {
    /// The absolute path of the subtree.
    path: String,
    znodes: u64,
    ephemerals: u64,
    /// The number of znodes in `/zookeeper`, if the subtree contains it.
    reserved: usize,
    /// The number of znodes that were deleted between being listed and being read.
    deleted: usize,
    /// Whether the source is a running server, which does not reveal container and TTL types.
    is_live: bool,
    /// Descriptions of the source's missing or corrupt data.
    warnings: Vec<String>,
}

impl ExportSummary {
    fn to_json(&self, arguments: &ExportArgs) -> serde_json::Value {
        json!({
            "path": self.path,
            "file": arguments.output_file().map(Path::to_string_lossy),
            "znodes": self.znodes,
            "skipped_ephemerals": self.ephemerals,
            "skipped_reserved": self.reserved,
            "skipped_deleted": self.deleted,
            "types_preserved": !self.is_live,
            "warnings": self.warnings,
        })
    }

    fn print_messages(&self) {
        print_warnings(&self.warnings);
        if self.ephemerals > 0 {
            eprintln!(
                "skipped {}, which only the owning session can create",
                format_count(self.ephemerals, "ephemeral znode")
            );
        }
        if self.reserved > 0 {
            let znodes = format_count(self.reserved, "reserved znode");
            eprintln!("skipped {znodes} in /zookeeper");
        }
        if self.deleted > 0 {
            let znodes = format_count(self.deleted, "znode");
            eprintln!("skipped {znodes} deleted during the export");
        }
        if self.is_live {
            eprintln!(
                "note: any container and TTL znodes were exported as persistent, because clients \
                 cannot read a znode's type; export from the dataDir to keep it"
            );
        }
    }
}

fn export_subtree(
    arguments: &ExportArgs,
    out: &mut dyn Write,
) -> Result<ExportSummary, CallerError> {
    let source = arguments.source.as_str();
    let is_seen = arguments.output_file().is_none() && io::stdout().is_terminal();
    let progress = (!is_seen).then(|| ProgressIndicator::show("exporting"));
    let mut writer = ExportWriter::new(out);
    let mut summary = if Path::new(source).exists() {
        let mut summary = export_from_files(arguments, &mut writer)?;
        let mismatch = describe_mismatch_of_backup(Path::new(source));
        summary.warnings.extend(mismatch);
        summary
    } else if TargetKind::of(source) == TargetKind::Servers {
        let mut server = ServerTarget::resolve(source, &arguments.client)?;
        let top = prefixed_path(&take_chroot(&mut server.servers)?, &arguments.path);
        reject_reserved_path(&top)?;
        with_session(&server, async |client| {
            export_from_server(client, top, &mut writer).await
        })?
    } else {
        return Err(format!("{source} does not exist, and is not a host:port address").into());
    };
    drop(progress);
    if writer.znodes == 0 {
        print_warnings(&summary.warnings);
        return Err(format!(
            "{} does not exist or is an ephemeral znode",
            escape_for_display(&summary.path)
        )
        .into());
    }
    (summary.znodes, summary.ephemerals) = (writer.znodes, writer.ephemerals);
    writer.finish()?;
    Ok(summary)
}

async fn export_from_server(
    client: &Client,
    top: String,
    writer: &mut ExportWriter<impl Write>,
) -> Result<ExportSummary, CallerError> {
    let mut znodes = ZnodeReader::new(client, &top);
    while let Some(znode) = znodes.next().await? {
        // ZooKeeper does not reveal to a client whether a znode is a container or has a TTL.
        let kind = if znode.is_ephemeral {
            OwnerKind::Ephemeral(Default::default())
        } else {
            reject_masked_acl(&znode)?;
            OwnerKind::Persistent
        };
        writer.write(&DesiredZnode {
            path: znode.path,
            data: znode.data,
            acl: znode.acl,
            kind,
            sequence: znode.sequence,
            version: znode.version,
        })?;
    }
    let omissions = znodes.find_omissions().await?;
    let reserved = match top.as_str() {
        path::ROOT_PATH => count_znodes(client, path::ZOOKEEPER_PATH).await?,
        _ => 0,
    };
    Ok(ExportSummary {
        path: top,
        reserved,
        deleted: omissions.deleted.len(),
        is_live: true,
        warnings: omissions.unreadable,
        ..ExportSummary::default()
    })
}

/// Exports from a data directory, a backup or a snapshot.
fn export_from_files(
    arguments: &ExportArgs,
    writer: &mut ExportWriter<impl Write>,
) -> Result<ExportSummary, CallerError> {
    let (top, logs) = (arguments.path.as_str(), arguments.data_log_dir.as_deref());
    reject_reserved_path(top)?;
    let files = DataFiles::resolve(arguments.source.as_ref(), logs)?;
    let mut state = files.load_latest()?;
    files.warn_about_missing_logs(&mut state)?;
    for znode in iter_desired_znodes(&state.tree, top) {
        if is_within_subtree(&znode.path, top) {
            writer.write(&znode)?;
        }
    }
    let reserved = match top {
        path::ROOT_PATH => count_reserved_znodes(&state.tree),
        _ => 0,
    };
    Ok(ExportSummary {
        path: top.to_owned(),
        reserved,
        warnings: state.warnings,
        ..ExportSummary::default()
    })
}
