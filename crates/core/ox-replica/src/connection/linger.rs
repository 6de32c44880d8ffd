//! How long a closing connection waits for its client.

use std::time::Duration;

use ox_proto::SessionId;
use ox_state::Database;

use crate::flow_control::limits::FlowLimits;

impl FlowLimits {
    /// Returns how long a client may take to read its remaining output, and then to close its socket. It is
    /// the stall timeout, because nothing else frees the output of a closing connection.
    pub fn linger(&self) -> Duration {
        Duration::from_millis(self.stall_timeout_ms.unsigned_abs())
    }

    /// Returns what replaces [`Self::linger`] for a leased session that is still open. Two such waits leave
    /// a quarter of the timeout between the reset of the connection and the session's expiry.
    pub fn leased_linger(
        &self,
        database: &Database,
        session: SessionId,
        timeout_ms: i32,
    ) -> Option<Duration> {
        let timeout_ms = timeout_ms.min(*database.sessions.get(&session)?);
        let timeout = Duration::from_millis(timeout_ms.unsigned_abs().into());
        Some(self.linger().min(timeout / 24))
    }
}
