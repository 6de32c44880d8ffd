//! How long a closing connection waits for its client.

use std::time::Duration;

use ox_proto::SessionId;
use ox_state::Database;

/// How long a client may take to read its remaining output, and then to close its socket.
pub const LINGER_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns what replaces [`LINGER_TIMEOUT`] for a leased session that is still open. Two such waits leave
/// a quarter of the timeout between the reset of the connection and the session's expiry.
pub fn leased_linger(database: &Database, session: SessionId, timeout_ms: i32) -> Option<Duration> {
    let timeout_ms = timeout_ms.min(*database.sessions.get(&session)?);
    Some(LINGER_TIMEOUT.min(Duration::from_millis(timeout_ms.unsigned_abs().into()) / 24))
}
