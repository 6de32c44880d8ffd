//! The fault IDs of a server's errors.

use ox_doctor::{Id, startup_errors};
use ox_server::ServeError;

/// Maps a startup or runtime server error to a fault ID.
pub fn fault_id(error: &ServeError) -> Id {
    match error {
        ServeError::Dirs(error) => startup_errors::directory_fault_id(error),
        ServeError::Load(error) => startup_errors::start_fault_id(error),
        ServeError::Snapshot(error) => startup_errors::snapshot_fault_id(error),
        ServeError::Bind { .. }
        | ServeError::AdminServer { .. }
        | ServeError::Metrics { .. }
        | ServeError::Ports(_) => Id::Port1,
        ServeError::Backup { source, .. }
        | ServeError::AuditLog { source, .. }
        | ServeError::Start(source) => startup_errors::os_error_fault_id(source),
        ServeError::Tls(_) => Id::Tls1,
    }
}
