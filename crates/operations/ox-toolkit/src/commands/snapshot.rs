//! `oxkeeper snapshot`: inspects, compares and converts snapshots.

use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use ox_command::memory_budget::run_within_memory_budget;
use ox_command::output::{self, ToolOutcome, write_json_line};
use ox_command::progress::ProgressIndicator;
use ox_command::text::escape_message;
use ox_txnlog::{CallerError, SnapshotFile};

use crate::compare::{ComparisonScope, compare_trees};
use crate::convert::convert_snapshot_file;
use crate::data_files::DataFiles;
use crate::dump_snapshot::print_snapshot_contents;
use crate::snapshot::{OwnerKind, SnapshotItem, find_snapshot, read};
use crate::summary::SubtreeSummary;

#[derive(clap::Args)]
pub struct SnapshotArgs {
    #[command(subcommand)]
    command: SnapshotCommand,
}

#[derive(clap::Subcommand)]
enum SnapshotCommand {
    /// Print the sessions and znodes in a snapshot
    Dump {
        /// A snapshot, or a dataDir, zoo.cfg or backup to use its newest snapshot
        snapshot: PathBuf,
        /// Only this znode and its descendants. May be repeated
        #[arg(long, value_name = "ZNODE")]
        path: Vec<String>,
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
    },
    /// Print the znode count and data size of each subtree
    Summary {
        /// A snapshot, or a dataDir, zoo.cfg or backup to use its newest snapshot
        snapshot: PathBuf,
        /// The root of the subtree to summarize
        #[arg(long, value_name = "ZNODE", default_value = "/")]
        path: String,
        /// The number of levels below the root to list separately
        #[arg(long, value_name = "LEVELS", default_value_t = 1)]
        depth: usize,
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
    },
    /// Print the differences between two snapshots or data directories
    ///
    /// A data directory is compared as of the last transaction in its logs. If it has a separate
    /// dataLogDir, pass its zoo.cfg. To compare at a common zxid, use `oxkeeper compare`.
    Compare {
        /// The first snapshot, dataDir, zoo.cfg or backup
        left: PathBuf,
        /// The second snapshot, dataDir, zoo.cfg or backup
        right: PathBuf,
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
    },
    /// Copy a snapshot with a different compression format
    Convert {
        /// The snapshot to convert
        snapshot: PathBuf,
        /// The file to create, with the same zxid in its name. A .gz or .snappy extension selects
        /// the compression
        new: PathBuf,
        /// Print the result as one JSON object
        #[arg(long)]
        json: bool,
    },
}

pub fn run(arguments: &SnapshotArgs) -> ExitCode {
    output::run(|out| match &arguments.command {
        SnapshotCommand::Dump {
            snapshot,
            path,
            json,
        } => print_snapshot_contents(out, &resolve_snapshot(snapshot)?, path, *json),
        SnapshotCommand::Summary {
            snapshot,
            path,
            depth,
            json,
        } => {
            let mut summary = SubtreeSummary::new(path, *depth);
            read(&resolve_snapshot(snapshot)?, &mut |part| {
                if let SnapshotItem::Znode(znode) = part {
                    let is_ephemeral = matches!(znode.decode_owner_kind(), OwnerKind::Ephemeral(_));
                    let bytes = znode.data.map_or(0, <[u8]>::len);
                    summary.add_znode(&znode.path, bytes, is_ephemeral);
                }
                Ok(())
            })?;
            summary.print_subtrees(out, *json, std::io::stdout().is_terminal())?;
            Ok(ToolOutcome::Good)
        }
        SnapshotCommand::Compare { left, right, json } => {
            let left = DataFiles::resolve(left, None)?;
            let right = DataFiles::resolve(right, None)?;
            let (left, right) = run_within_memory_budget(move || {
                Ok((left.load_for_comparison()?, right.load_for_comparison()?))
            })?;
            let mut verdict = ToolOutcome::Good;
            for warning in left.warnings.iter().chain(&right.warnings) {
                eprintln!("{}", escape_message(warning));
                verdict = ToolOutcome::Bad;
            }
            compare_trees(
                &left.tree,
                &right.tree,
                ComparisonScope::Everything,
                |difference| {
                    verdict = ToolOutcome::Bad;
                    if *json {
                        write_json_line(out, &difference)
                    } else {
                        writeln!(out, "{difference}")
                    }
                },
            )?;
            Ok(verdict)
        }
        SnapshotCommand::Convert {
            snapshot,
            new,
            json,
        } => {
            let progress = ProgressIndicator::show("converting");
            convert_snapshot_file(snapshot, new)?;
            drop(progress);
            if *json {
                let result = serde_json::json!({"file": new.to_string_lossy(), "bytes": new.metadata()?.len()});
                write_json_line(out, &result)?;
            }
            Ok(ToolOutcome::Good)
        }
    })
}

fn resolve_snapshot(target: &Path) -> Result<SnapshotFile, CallerError> {
    Ok(find_snapshot(&DataFiles::resolve(target, None)?.data)?)
}
