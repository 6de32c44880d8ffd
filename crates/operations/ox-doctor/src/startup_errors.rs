//! Maps startup errors to fault IDs.
//!
//! Invariant: the matches are exhaustive, so a new error variant must be assigned an ID.

use std::io::{self, ErrorKind};

use ox_config::{ConfigErrors, ProblemKind};
use ox_proto::{DataState, FenceReason};
use ox_server::ServeError;
use ox_store::{LoadError, StartError};
use ox_txnlog::{DirError, EpochError, IoFailure, ReplayError, SnapshotError};

use crate::id::Id;

/// Maps configuration errors to a fault ID.
pub fn config_fault_id(errors: &ConfigErrors) -> Id {
    let has = |kind| errors.problems.iter().any(|problem| problem.kind == kind);
    if has(ProblemKind::MyId) {
        Id::Id1
    } else if has(ProblemKind::Tls) {
        Id::Tls1
    } else {
        Id::Cfg2
    }
}

pub(crate) fn start_fault_id(error: &StartError) -> Id {
    match error {
        StartError::Dirs(error) => directory_fault_id(error),
        StartError::Load(error) => load_fault_id(error),
        StartError::Epochs(error) => epoch_fault_id(error),
        StartError::UncertainMembership { .. } => Id::Cfg1,
        StartError::LogMissing(_) => Id::Log5,
        StartError::Incomplete(state) => state_fault_id(*state),
        StartError::LogsPredateRestore(_) | StartError::LegacyQuarantine(_) => Id::Dir1,
    }
}

/// Returns the fault ID for a data directory state that prevents a server from serving clients or
/// becoming leader.
pub(crate) fn state_fault_id(state: DataState) -> Id {
    match state {
        DataState::Fenced(FenceReason::Diverged) | DataState::Unverified => Id::Div1,
        DataState::Fenced(FenceReason::CorruptMetadata) => Id::Id1,
        _ => Id::Log5,
    }
}

fn load_fault_id(error: &LoadError) -> Id {
    match error {
        LoadError::Snapshot(error) => snapshot_fault_id(error),
        LoadError::Replay(error) => replay_fault_id(error),
        LoadError::Image(_) => Id::Log4,
        LoadError::TtlNodes(_) => Id::Cfg3,
    }
}

pub(crate) fn directory_fault_id(error: &DirError) -> Id {
    match error {
        DirError::Missing(_)
        | DirError::SnapshotInLogDir(_)
        | DirError::LogInSnapshotDir { .. } => Id::Dir1,
        DirError::Locked(_) => Id::Dir3,
        DirError::Io(failure) => io_failure_fault_id(failure),
    }
}

pub(crate) fn snapshot_fault_id(error: &SnapshotError) -> Id {
    match error {
        // Decompressors report corrupt data as an I/O error.
        SnapshotError::Io(failure) if is_corrupt_data(&failure.source) => Id::Log4,
        SnapshotError::Io(failure) => io_failure_fault_id(failure),
        // If all snapshots fail with the same system error, report that error.
        SnapshotError::NoneValid { rejected, .. } => {
            let mut ids = rejected.iter().map(snapshot_fault_id);
            let first = ids.next().unwrap_or(Id::Log4);
            if ids.all(|id| id == first) {
                first
            } else {
                Id::Log4
            }
        }
        SnapshotError::Magic { .. }
        | SnapshotError::UnexpectedEof { .. }
        | SnapshotError::Image { .. }
        | SnapshotError::RecordTooLarge { .. }
        | SnapshotError::Seal { .. }
        | SnapshotError::Overwritten { .. }
        | SnapshotError::LogsWithoutSnapshot { .. } => Id::Log4,
    }
}

pub(crate) fn replay_fault_id(error: &ReplayError) -> Id {
    match error {
        ReplayError::Io(failure) => io_failure_fault_id(failure),
        // The header is zeroed or incomplete.
        ReplayError::NotALog {
            found: None | Some(0),
            ..
        } => Id::Log3,
        ReplayError::NotALog { .. }
        | ReplayError::Corrupt { .. }
        | ReplayError::Record { .. }
        | ReplayError::Order { .. }
        | ReplayError::FirstZxidTooLow { .. } => Id::Log2,
        // Applying a record fails only on a digest mismatch, which indicates missing records.
        ReplayError::Gap { .. } | ReplayError::Apply { .. } => Id::Log5,
    }
}

pub(crate) fn epoch_fault_id(error: &EpochError) -> Id {
    match error {
        EpochError::Io(failure) => io_failure_fault_id(failure),
        EpochError::InvalidEpoch { .. }
        | EpochError::OlderThanData { .. }
        | EpochError::AcceptedBelowCurrent { .. } => Id::Epoch1,
    }
}

pub(crate) fn io_failure_fault_id(failure: &IoFailure) -> Id {
    os_error_fault_id(&failure.source)
}

/// Maps an operating system error to a fault ID.
pub(crate) fn os_error_fault_id(error: &io::Error) -> Id {
    /// The `errno` values for file descriptor exhaustion: `EMFILE` and `ENFILE`.
    const TOO_MANY_OPEN_FILES_ERRNOS: [i32; 2] = [24, 23];
    match error.kind() {
        ErrorKind::PermissionDenied => Id::Dir2,
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Id::Disk1,
        ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::IsADirectory => Id::Dir1,
        _ if error
            .raw_os_error()
            .is_some_and(|code| TOO_MANY_OPEN_FILES_ERRNOS.contains(&code)) =>
        {
            Id::Fd1
        }
        _ => Id::Disk3,
    }
}

fn is_corrupt_data(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::InvalidData | ErrorKind::InvalidInput | ErrorKind::UnexpectedEof
    )
}

/// Maps a startup or runtime server error to a fault ID.
pub fn fault_id(error: &ServeError) -> Id {
    match error {
        ServeError::Dirs(error) => directory_fault_id(error),
        ServeError::Load(error) => start_fault_id(error),
        ServeError::Snapshot(error) => snapshot_fault_id(error),
        ServeError::Bind { .. }
        | ServeError::AdminServer { .. }
        | ServeError::Metrics { .. }
        | ServeError::Ports(_) => Id::Port1,
        ServeError::Backup { source, .. }
        | ServeError::AuditLog { source, .. }
        | ServeError::Start(source) => os_error_fault_id(source),
        ServeError::Tls(_) => Id::Tls1,
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;

    fn make_io_failure(code: i32) -> IoFailure {
        IoFailure {
            operation: "open",
            path: PathBuf::from("/data"),
            source: io::Error::from_raw_os_error(code),
        }
    }

    #[test]
    fn config_fault_id_does_not_depend_on_the_file_name() {
        for (file, kind, id) in [
            (
                "/etc/zookeeper-ssl.properties",
                ProblemKind::Other,
                Id::Cfg2,
            ),
            ("/etc/myid-1/zoo.cfg", ProblemKind::Other, Id::Cfg2),
            ("/etc/zoo.cfg", ProblemKind::Tls, Id::Tls1),
            ("/data/myid", ProblemKind::MyId, Id::Id1),
        ] {
            let origin = ox_config::SettingOrigin::File(file.into());
            let mut problem = ox_config::ConfigProblem::new(origin, "invalid");
            problem.kind = kind;
            let errors = ConfigErrors {
                problems: vec![problem],
                warnings: Vec::new(),
            };
            assert_eq!(config_fault_id(&errors), id, "{file}");
        }
    }

    #[test]
    fn os_errors_map_to_fault_ids() {
        for (code, id) in [
            (13, Id::Dir2),
            (28, Id::Disk1),
            (24, Id::Fd1),
            (5, Id::Disk3),
            (30, Id::Disk3),
        ] {
            assert_eq!(directory_fault_id(&DirError::Io(make_io_failure(code))), id);
            let all = SnapshotError::NoneValid {
                dir: PathBuf::new(),
                rejected: vec![
                    SnapshotError::Io(make_io_failure(code)),
                    SnapshotError::Io(make_io_failure(code)),
                ],
            };
            assert_eq!(snapshot_fault_id(&all), id);
        }
    }

    #[test]
    fn mixed_snapshot_errors_are_reported_as_corruption() {
        let path = PathBuf::new;
        let mixed = SnapshotError::NoneValid {
            dir: path(),
            rejected: vec![
                SnapshotError::Io(make_io_failure(13)),
                SnapshotError::UnexpectedEof {
                    path: path(),
                    offset: 7,
                },
            ],
        };
        assert_eq!(snapshot_fault_id(&mixed), Id::Log4);
    }
}
