//! The arguments of `oxkeeper compare`.

use std::path::{Path, PathBuf};

use ox_command::access::ClientOptions;
use ox_toolkit::compare::ComparisonScope;

#[derive(clap::Args)]
pub struct CompareArgs {
    /// A running server's HOST:PORT, or a zoo.cfg, dataDir, backup or snapshot to read the files.
    /// Znodes that only it has are marked with -
    #[arg(value_name = "A")]
    pub(super) left: String,
    /// The other target. Znodes that only it has are marked with +
    #[arg(value_name = "B")]
    pub(super) right: String,
    /// The dataLogDir of A, if A is a dataDir or a quarantine entry and its logs are elsewhere
    #[arg(long, value_name = "DIR")]
    data_log_dir: Option<PathBuf>,
    /// Compare only the data, ACL and type of the latest states, as for separate ensembles
    #[arg(long)]
    pub(super) ignore_stat: bool,
    /// Print one JSON object per difference, and one with the verdict
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    pub(super) client: ClientOptions,
}

impl CompareArgs {
    /// Returns each target with its log directory, if one was given.
    pub(super) fn targets(&self) -> [(&str, Option<&Path>); 2] {
        [
            (&self.left, self.data_log_dir.as_deref()),
            (&self.right, None),
        ]
    }

    pub(super) fn scope(&self) -> ComparisonScope {
        if self.ignore_stat {
            ComparisonScope::Contents
        } else {
            ComparisonScope::Everything
        }
    }
}
