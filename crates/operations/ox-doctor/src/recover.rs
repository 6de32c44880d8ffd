//! `oxkeeper recover`: declares one member's data directory authoritative, or previews the effect
//! of doing so.
//!
//! Invariants: a preview modifies nothing. Files that a repair replaces are quarantined. Nothing is
//! modified while a server uses the directories, and new files are owned by the directory's owner.

mod sessions;

use std::fmt;

use ox_command::layout::VERSION_DIR_NAME;
use ox_command::progress::ProgressIndicator;
use ox_command::target::ServerDirs;
use ox_proto::{ClusterId, DataLossKind, DataState, FenceReason, RecoveryCommand, TxnRecord, Zxid};
use ox_store::{RecoveryPlan, StartError, StoreSettings, describe_data_state};
use ox_toolkit::snapshot::list_snapshot_files;
use ox_txnlog::{RepairRequest, shell_quote};

use crate::id::Id;
use crate::repair::{DirectoryLock, RepairError, RepairPlan, open_data_dirs, restore_ownership};
use crate::startup_errors::start_fault_id;

/// The maximum number of repairs in one recovery: one for the snapshots, one for the logs, and a
/// final log truncation.
const MAX_REPAIRS: usize = 3;

/// The kind of server that is recovered. It affects only the messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServerKind {
    Standalone,
    /// A member of an ensemble, or a server that may be one.
    Member,
}

impl ServerKind {
    /// Infers the kind without a `zoo.cfg`. A member that has run has a `myid` and epoch files.
    pub(crate) fn infer(server_dirs: &ServerDirs) -> Self {
        let files = server_dirs.data_dir.join(VERSION_DIR_NAME);
        let (_, snapshots) = list_snapshot_files(&files).unwrap_or_default();
        if snapshots.is_empty()
            || server_dirs.data_dir.join("myid").exists()
            || files.join("currentEpoch").exists()
        {
            Self::Member
        } else {
            Self::Standalone
        }
    }
}

/// A preview of the next step of `oxkeeper recover`, including which data the step keeps and
/// discards.
pub(crate) struct RecoveryPreview {
    step: RecoveryStep,
    kind: ServerKind,
}

enum RecoveryStep {
    /// The snapshots and logs cannot be loaded completely, so they must be repaired first.
    Repair {
        cause: String,
        plan: Box<RepairPlan>,
    },
    Declare(Box<RecoveryPlan>),
}

/// Returns store settings that can load any server's data directory, regardless of its
/// configuration.
pub(crate) fn recovery_store_settings(hash_seed: u64, now_ms: i64) -> StoreSettings {
    let mut settings = StoreSettings {
        max_record: TxnRecord::MAX_LEN,
        now_ms,
        ..StoreSettings::standalone_defaults(hash_seed)
    };
    settings.tree.extended_types = true;
    settings
}

/// Plans the next recovery step without modifying any file.
///
/// # Errors
/// Fails if the snapshots and logs can be neither loaded nor repaired.
pub(crate) fn preview_recovery(
    server_dirs: &ServerDirs,
    kind: ServerKind,
    settings: &StoreSettings,
) -> Result<RecoveryPreview, RepairError> {
    let preview = |step| RecoveryPreview { step, kind };
    let dirs = open_data_dirs(server_dirs, false)?;
    let source =
        RecoveryPlan::locate_source_dirs(&dirs).map_err(|error| to_repair_error(&error))?;
    let planned = RecoveryPlan::plan(&dirs, settings);
    let needs_no_log = planned.as_ref().is_ok_and(|it| {
        it.before.state == DataState::Authoritative(RecoveryCommand::Restore)
            || it.stopped_at.is_some_and(|zxid| zxid <= it.tip.zxid)
    });
    if let Some(hint) = server_dirs
        .separate_log_dir_hint(&source)?
        .filter(|_| !needs_no_log)
    {
        let data = shell_quote(&server_dirs.data_dir);
        return Err(RepairError::Manual(format!(
            "{hint}. If this server has only one directory, run: oxkeeper recover {data} \
             --data-log-dir {data}"
        )));
    }
    let (id, cause) = match planned {
        Ok(recovery) => {
            let (_, snapshots) = list_snapshot_files(&source.snap).unwrap_or_default();
            match snapshots.first().filter(|it| it.zxid > recovery.tip.zxid) {
                Some(newest) => (Id::Log4, format!("{} is corrupt", newest.path.display())),
                None => return Ok(preview(RecoveryStep::Declare(Box::new(recovery)))),
            }
        }
        Err(error) => match start_fault_id(&error) {
            id @ (Id::Log2 | Id::Log3 | Id::Log4 | Id::Log5) => {
                (id, ox_txnlog::error_chain(&error))
            }
            _ => return Err(to_repair_error(&error)),
        },
    };
    let _progress = ProgressIndicator::show("checking");
    match RepairPlan::for_recovery(id, &source).map(Box::new) {
        Ok(plan) => Ok(preview(RecoveryStep::Repair { cause, plan })),
        Err(failure @ RepairError::Io(_)) => Err(failure),
        Err(RepairError::Manual(_) | RepairError::Healthy(_)) => {
            Err(unrecoverable_error(server_dirs, kind, &cause))
        }
    }
}

/// The result of a recovery.
pub(crate) struct RecoveryOutcome {
    pub(crate) cluster: ClusterId,
    /// The number of sessions that were ended, or `None` if the sessions were kept.
    pub(crate) ended_sessions: Option<usize>,
}

/// Marks the data in the given directories as authoritative for the ensemble. Calls `print_message`
/// with a description of each step before applying it.
///
/// # Errors
/// Fails if a server is using the directories, the snapshots and logs cannot be loaded, or a file
/// cannot be written.
pub(crate) fn apply_recovery(
    server_dirs: &ServerDirs,
    kind: ServerKind,
    settings: &StoreSettings,
    end_sessions: bool,
    print_message: &mut dyn FnMut(&dyn fmt::Display),
) -> Result<RecoveryOutcome, RepairError> {
    let dirs = open_data_dirs(server_dirs, true)?;
    // Apache ZooKeeper takes no lock, so only this check detects a running Apache server.
    drop(DirectoryLock::acquire(server_dirs)?);
    let applied = dirs
        .lock_and_clean_up()
        .map_err(|error| to_repair_error(&error.into()));
    let applied = applied.and_then(|_lock| {
        // An earlier request must not replace the data that the operator has now chosen.
        RepairRequest::in_data_dir(&server_dirs.data_dir).remove()?;
        for _ in 0..=MAX_REPAIRS {
            let preview = preview_recovery(server_dirs, kind, settings)?;
            print_message(&preview);
            match preview.step {
                RecoveryStep::Repair { plan, .. } => {
                    for entry in plan.apply_in_locked_dirs(
                        &RecoveryPlan::locate_source_dirs(&dirs)
                            .map_err(|error| to_repair_error(&error))?,
                    )? {
                        print_message(&format_args!("The replaced files are in {entry}.\n"));
                    }
                }
                RecoveryStep::Declare(recovery) => {
                    let cluster = recovery
                        .apply(&dirs, settings)
                        .map_err(|it| to_repair_error(&it))?;
                    let ended = end_sessions.then(|| sessions::end_sessions(&dirs, settings));
                    let ended_sessions = ended.transpose().map_err(|error| {
                        RepairError::Manual(format!(
                            "cannot end the sessions: {error}. Run the command again before you start \
                             the server"
                        ))
                    })?;
                    return Ok(RecoveryOutcome { cluster, ended_sessions });
                }
            }
        }
        Err(unrecoverable_error(
            server_dirs,
            kind,
            "the snapshots and transaction logs still cannot be loaded after the repairs",
        ))
    });
    dirs.distinct_dirs().for_each(restore_ownership);
    applied
}

fn unrecoverable_error(server_dirs: &ServerDirs, kind: ServerKind, cause: &str) -> RepairError {
    let advice = match kind {
        ServerKind::Standalone => "You need to restore a backup",
        ServerKind::Member => "Run oxkeeper recover on another member, or restore a backup",
    };
    RepairError::Manual(format!(
        "{cause}. The snapshots and transaction logs in {server_dirs} cannot be loaded. {advice}: \
         oxkeeper restore BACKUP --to DATADIR"
    ))
}

fn describe_state(recovery: &RecoveryPlan, kind: ServerKind) -> &'static str {
    // A standalone server never replicates its writes, so they are not a fault.
    let state = match (kind, recovery.before.state) {
        (ServerKind::Standalone, DataState::Forked) => DataState::Healthy,
        (ServerKind::Standalone, DataState::Fenced(FenceReason::IncompleteFork)) => {
            DataState::Recovering(DataLossKind::Log)
        }
        (_, state) => state,
    };
    if state == DataState::Healthy && recovery.tip.zxid == Zxid::ZERO {
        "the directory has no data"
    } else {
        describe_data_state(state)
    }
}

fn to_repair_error(error: &StartError) -> RepairError {
    RepairError::Manual(ox_txnlog::error_chain(error))
}

impl fmt::Display for RecoveryPreview {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let recovery = match &self.step {
            RecoveryStep::Declare(recovery) => recovery,
            RecoveryStep::Repair { cause, plan } => {
                let last = plan.last.unwrap_or_default();
                let lost = plan
                    .describe_data_loss()
                    .unwrap_or_else(|| "no transaction".to_owned());
                return write!(
                    f,
                    "{cause}. This is repaired first:\n{plan}Keeps: the history up to zxid {last}.\n\
                     Gives up: {lost}.\n"
                );
            }
        };
        let RecoveryPlan {
            before,
            tip,
            znodes,
            ..
        } = &**recovery;
        let (state, cluster) = (describe_state(recovery, self.kind), before.lineage.cluster);
        writeln!(f, "State: {state} (cluster ID {cluster}).")?;
        write!(f, "Keeps: {znodes} znodes, up to zxid {}", tip.zxid)?;
        match &recovery.quarantined {
            Some(entry) => writeln!(f, ", from the quarantine entry {}.", entry.display())?,
            None => writeln!(f, ".")?,
        }
        let (servers, alternatives) = match self.kind {
            ServerKind::Standalone => ("The server", "a backup"),
            ServerKind::Member => ("All members", "another member's data or a backup"),
        };
        if tip.zxid == Zxid::ZERO {
            writeln!(
                f,
                "Warning: this directory is empty. {servers} will have an empty tree."
            )?;
        }
        if let Some(end) = recovery.unlogged_end {
            writeln!(
                f,
                "Warning: the snapshot also contains parts of the transactions up to {end}, which \
                 are not in the logs. Prefer {alternatives}."
            )?;
        }
        if let Some(missing) = &recovery.missing {
            write!(f, "Gives up: the writes after zxid {}", tip.zxid)?;
            if let Some(last) = recovery.stopped_at {
                write!(f, " up to {last}")?;
            }
            writeln!(f, ", because {missing}.")?;
            writeln!(
                f,
                "Warning: no recovery is needed if dataLogDir is wrong or its volume is not mounted."
            )?;
        }
        if self.kind == ServerKind::Standalone {
            return Ok(());
        }
        writeln!(
            f,
            "Gives up: any write that only other members have. They quarantine their data when they \
             are repaired."
        )
    }
}
