//! Starts a server: reads the state, the history and the epochs from the folders.
//!
//! Invariant: a server that has lost, or set aside, what it has acknowledged has no vote until it
//! has been synchronized. Source: `QuorumPeer.loadDataBase`, `FileTxnSnapLog.restore`; storage.md
//! 8.

use std::path::{Path, PathBuf};

use ox_proto::Zxid;
use ox_replica::State;
use ox_txnlog::{
    DataDirs, DirError, EpochError, EpochFiles, Epochs, Instead, IoFailure, LogSpan, MissingLog,
    ReplayError, SnapshotError, in_command, log_name,
};
use ox_zab::{History, KnownData};

use crate::known_data;
use crate::load::{Found, LoadError, load};
use crate::repair;
use crate::restored;
use crate::settings::{MemberSettings, StoreSettings};

/// The last zxid of a server that has no data and may not begin with an empty tree.
const NO_DATABASE: Zxid = Zxid(-1);

/// Why a server cannot start with its folders.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Dirs(#[from] DirError),
    /// The content of the folders cannot be loaded.
    #[error(transparent)]
    Load(#[from] LoadError),
    #[error("Unable to load database on disk")]
    Epochs(#[from] EpochError),
    /// The newest log is gone, and no other server has its content.
    #[error(
        "{}, and so all acknowledged writes from zxid {} on are missing; is its volume mounted, and \
         is dataLogDir correct? Put it back; or start without it, which gives up those writes, by {}",
        .0, .0.first, giving_up(.0)
    )]
    LogMissing(MissingLog),
    /// They would be applied to the restored state.
    #[error(
        "the logs in {dir} are from before the restore of this server, and would undo it: move them \
         away, mv {} {}", in_command(.0), in_command(&with_ending(.0, ".before")), dir = .0.display()
    )]
    LogsFromBefore(PathBuf),
}

#[derive(Debug)]
pub struct Started {
    pub state: State,
    /// The newest entries of the log.
    pub history: History,
    /// Only members use them.
    pub epochs: Option<Epochs>,
    /// The newest snapshot; `None` if there is none.
    pub snapshot: Option<Zxid>,
    /// The ensemble of the data, and whether the data are whole.
    pub data: KnownData,
    /// True if the state must be written as the first snapshot before any record is logged. This is
    /// so if there is no snapshot, and the server may begin with what it has.
    pub wants_snapshot: bool,
}

/// Reads the folders, which must be locked for this server.
pub fn start(dirs: &DataDirs, settings: &StoreSettings) -> Result<Started, StartError> {
    if let Some(dir) = restored::logs_from_before(dirs).map_err(DirError::from)? {
        return Err(StartError::LogsFromBefore(dir));
    }
    let (mut known, missing) = known_data::survey(dirs).map_err(DirError::from)?;
    let Some(member) = settings.member else {
        if let Some(missing) = missing {
            return Err(StartError::LogMissing(missing));
        }
        let found =
            load(dirs, settings).inspect_err(|error| advise_without_snapshot(dirs, error))?;
        let last = found.state.tree.last_zxid();
        if let Some(first) = known.lost.take() {
            if !known_data::is_put_back(dirs, first, found.snapshot, last)
                .map_err(DirError::from)?
            {
                return Err(StartError::LogMissing(MissingLog {
                    path: dirs.log.join(log_name(first)),
                    first,
                    notes: vec![dirs.snap.join(known_data::INCOMPLETE)],
                    instead: Instead::Nothing,
                }));
            }
            known_data::is_whole(dirs).map_err(DirError::from)?;
        }
        known_data::go_on_alone(dirs, &mut known, last).map_err(DirError::from)?;
        dirs.take_initialize_marker()?;
        return Ok(Started::new(found, None, true, known));
    };
    known.repairs = member.repairs;
    if repair::is_under_way(dirs).map_err(DirError::from)? {
        tracing::warn!("the history of this server was set aside and is not whole yet");
        return start_over(dirs, settings);
    }
    match start_member(dirs, settings, member, known, missing) {
        Err(error) if member.repairs && is_damage(&error) => {
            tracing::error!(
                "{}; the history is set aside, and the other servers will send theirs",
                crate::load::chain(&error)
            );
            start_over(dirs, settings)
        }
        Err(error) if is_damage(&error) => {
            tracing::error!(
                "this server's data are damaged, so it stays out of the ensemble; if the \
                 others are healthy, oxkeeper serve --repair-from-peers gets the data from them"
            );
            Err(error)
        }
        started => started,
    }
}

fn start_member(
    dirs: &DataDirs,
    settings: &StoreSettings,
    member: MemberSettings,
    known: KnownData,
    missing: Option<MissingLog>,
) -> Result<Started, StartError> {
    let mut known = known;
    let mut notes = vec![dirs.snap.join(known_data::INCOMPLETE)];
    if let Some(missing) = missing {
        if member.repairs {
            return Err(StartError::LogMissing(missing));
        }
        if missing.instead != Instead::Nothing {
            tracing::error!("{missing}: the logs there are set aside, and not applied");
            repair::set_logs_aside(dirs, &missing.path).map_err(DirError::from)?;
        }
        notes = missing.notes;
    }
    let found = match load(dirs, settings) {
        Err(error) if settings.trust_empty && is_without_snapshot(&error) => {
            known.lost = known.lost.max(set_late_logs_aside(dirs)?);
            load(dirs, settings)?
        }
        found => found?,
    };
    let is_told_to_begin = dirs.take_initialize_marker()?;
    let last = found.state.tree.last_zxid();
    known.lost = still_lost(dirs, known.lost, &found, &notes)?;
    // A lower one is from before a Java server went on here.
    known.lost_until = known
        .lost_until
        .filter(|&until| known.lost.is_some_and(|lost| lost <= until));
    let is_empty = found.snapshot.is_none() && last == Zxid::ZERO && known.lost.is_none();
    if is_empty && !member.begins_empty && !is_told_to_begin {
        tracing::warn!(
            "there is no data, and zookeeper.db.autocreate is false: this server has no vote until \
             it has been synchronized; a new ensemble begins with a file {:?} in each data \
             directory",
            "initialize",
        );
        let epochs = epochs_without_data(dirs)?;
        return Ok(Started::new(found, Some(epochs), false, known));
    }
    if is_empty && !is_told_to_begin {
        tracing::warn!(
            "there is no data: this server votes as a new one with an empty tree; if it has lost \
             its data, that may lose what the ensemble has acknowledged \
             (zookeeper.db.autocreate=false forbids it)"
        );
    }
    let epochs = EpochFiles::open(dirs).load(last)?;
    Ok(Started::new(found, Some(epochs), true, known))
}

/// What is lost of the history that was found. Says how to go on.
fn still_lost(
    dirs: &DataDirs,
    lost: Option<Zxid>,
    found: &Found,
    notes: &[PathBuf],
) -> Result<Option<Zxid>, DirError> {
    let Some(lost) = lost else {
        return Ok(None);
    };
    if known_data::is_put_back(dirs, lost, found.snapshot, found.state.tree.last_zxid())? {
        known_data::is_whole(dirs)?;
        return Ok(None);
    }
    tracing::error!(
        "the log {} is missing, and so is all that this server has acknowledged from zxid {lost} on: it \
         cannot be elected, nor is it served, until a leader has sent it the rest. If its volume is \
         not mounted, or dataLogDir not correct, stop this server and mend that. Where no server has \
         the rest, go on with what is left: stop all servers, delete {} on each one that says this, and \
         start them again",
        dirs.log.join(log_name(lost)).display(),
        listed(notes),
    );
    Ok(Some(lost))
}

fn is_without_snapshot(error: &LoadError) -> bool {
    matches!(
        error,
        LoadError::Snapshot(SnapshotError::LogsWithoutSnapshot { .. })
    )
}

/// Sets logs aside that begin in the middle of the history and follow no snapshot. Returns how far
/// the history went at least.
fn set_late_logs_aside(dirs: &DataDirs) -> Result<Option<Zxid>, DirError> {
    let Some(LogSpan { oldest, newest }) = LogSpan::of(dirs)? else {
        return Ok(None);
    };
    let (snap, log) = (dirs.snap.display(), dirs.log.display());
    tracing::error!(
        "there is no snapshot in {snap}, and the logs in {log} begin with zxid {oldest}, not with the \
         first transaction: they are set aside, and not applied to an empty tree"
    );
    known_data::note_lost(dirs, newest)?;
    repair::set_logs_aside(dirs, &dirs.log.join(log_name(newest)))?;
    Ok(Some(newest))
}

/// Tells a server alone how it can start with logs that follow no snapshot.
fn advise_without_snapshot(dirs: &DataDirs, error: &LoadError) {
    if !is_without_snapshot(error) {
        return;
    }
    match LogSpan::of(dirs) {
        Ok(Some(logs)) if !logs.is_from_the_beginning() => tracing::error!(
            "the logs begin with zxid {}; what was written before that is only in the snapshots: put \
             them back, or restore a backup",
            logs.oldest
        ),
        Ok(_) => tracing::error!(
            "the logs begin with the first transaction: if no snapshot can be put back, start once \
             with snapshot.trust.empty=true, which applies them to an empty tree"
        ),
        Err(error) => tracing::error!("{error}"),
    }
}

/// Starts empty and without a vote.
fn start_over(dirs: &DataDirs, settings: &StoreSettings) -> Result<Started, StartError> {
    repair::set_aside(dirs).map_err(DirError::from)?;
    let found = load(dirs, settings)?;
    let epochs = match epochs_without_data(dirs) {
        Err(EpochError::NotAnEpoch { path, .. }) => {
            // The promised epoch is lost. A server without a vote need not keep the promise.
            repair::set_file_aside(dirs, &path).map_err(DirError::from)?;
            epochs_without_data(dirs)?
        }
        epochs => epochs?,
    };
    let known = KnownData {
        repairs: settings.member.is_some_and(|member| member.repairs),
        ..KnownData::default()
    };
    Ok(Started::new(found, Some(epochs), false, known))
}

/// The epochs of a server without data. There is no current one, even if one is written down,
/// because the history that belongs to it is gone.
fn epochs_without_data(dirs: &DataDirs) -> Result<Epochs, EpochError> {
    let found = EpochFiles::open(dirs).load(NO_DATABASE)?;
    Ok(Epochs {
        current: None,
        ..found
    })
}

/// How a server starts without a log that it misses.
fn giving_up(missing: &MissingLog) -> String {
    let notes = listed(&missing.notes);
    match (missing.instead, missing.path.parent()) {
        (Instead::AnotherOfItsName | Instead::OtherLogs, Some(dir)) => {
            format!(
                "moving the files of {} elsewhere and deleting {notes}",
                dir.display()
            )
        }
        _ => format!("deleting {notes}"),
    }
}

fn with_ending(path: &Path, ending: &str) -> PathBuf {
    let mut longer = path.as_os_str().to_owned();
    longer.push(ending);
    longer.into()
}

/// The paths, formatted for a sentence.
fn listed(paths: &[PathBuf]) -> String {
    let paths: Vec<_> = paths
        .iter()
        .map(|path| path.display().to_string())
        .collect();
    paths.join(" and ")
}

/// Whether the content of the folders is the cause, and not the operating system or a setting.
fn is_damage(error: &StartError) -> bool {
    match error {
        StartError::Dirs(_) | StartError::LogsFromBefore(_) => false,
        StartError::Load(LoadError::Snapshot(error)) => match error {
            SnapshotError::NoneValid { rejected, .. } => !rejected.iter().all(is_io),
            SnapshotError::LogsWithoutSnapshot { .. } => true,
            error => !is_io(error),
        },
        StartError::Load(LoadError::Replay(error)) => !matches!(error, ReplayError::Io(_)),
        StartError::Load(LoadError::Image(_)) => true,
        StartError::Load(LoadError::TtlNodes(_)) => false,
        StartError::LogMissing(_) => true,
        StartError::Epochs(error) => match error {
            EpochError::Io(_) => false,
            EpochError::NotAnEpoch { .. }
            | EpochError::OlderThanData { .. }
            | EpochError::AcceptedOlder { .. } => true,
        },
    }
}

/// True for errors of the operating system, except those with which a decompressor reports broken
/// data.
fn is_io(error: &SnapshotError) -> bool {
    use std::io::ErrorKind::{InvalidData, InvalidInput, UnexpectedEof};
    let is_content = |failure: &IoFailure| {
        matches!(
            failure.source.kind(),
            InvalidData | InvalidInput | UnexpectedEof
        )
    };
    matches!(error, SnapshotError::Io(failure) if !is_content(failure))
}

impl Started {
    fn new(found: Found, epochs: Option<Epochs>, may_begin: bool, data: KnownData) -> Self {
        Self {
            state: found.state,
            history: found.history,
            epochs,
            snapshot: found.snapshot,
            data,
            wants_snapshot: found.snapshot.is_none() && may_begin,
        }
    }
}
