//! The sizes and times that bound one client connection.

use std::time::Duration;

use ox_proto::SessionId;
use ox_state::Database;

/// The number of unsent bytes at which the server stops processing a client's requests.
pub const HIGH_WATER_MARK_BYTES: usize = 512 << 10;

/// How long a client may take to read its remaining output, and then to close its socket.
pub const LINGER_TIMEOUT: Duration = Duration::from_secs(5);

/// The thresholds of a connection's backpressure. The simulator lowers them, so that a few small
/// requests reach them.
#[derive(Debug)]
pub struct FlowLimits {
    /// The number of unsent bytes at which the client's requests wait.
    pub output_bytes: usize,
    /// The maximum number of requests in flight in the core.
    pub requests_in_flight: usize,
    /// The maximum size of the window, which holds the unsent responses and the reads in the core.
    pub window_bytes: usize,
    /// The size of the window that every connection gets, whatever other clients hold.
    pub min_window_bytes: usize,
    /// The number of bytes that may be received without waiting for a turn. The default holds at most
    /// about 500 requests.
    pub free_input_bytes: usize,
    /// The number of bytes that may be received in a turn, or while the connection is paused.
    pub input_bytes: usize,
    /// The size up to which a response is built although the memory for clients is exhausted, and is sent
    /// without waiting for a turn.
    pub small_response_bytes: usize,
}

impl FlowLimits {
    /// The server's limits.
    pub const DEFAULT: Self = Self {
        output_bytes: HIGH_WATER_MARK_BYTES,
        requests_in_flight: 1024,
        window_bytes: 16 << 20,
        min_window_bytes: 64 << 10,
        free_input_bytes: 8 << 10,
        input_bytes: 64 << 10,
        small_response_bytes: 64 << 10,
    };
}

/// Returns what replaces [`LINGER_TIMEOUT`] for a leased session that is still open. Two such waits leave
/// a quarter of the timeout between the reset of the connection and the session's expiry.
pub fn leased_linger(database: &Database, session: SessionId, timeout_ms: i32) -> Option<Duration> {
    let timeout_ms = timeout_ms.min(*database.sessions.get(&session)?);
    Some(LINGER_TIMEOUT.min(Duration::from_millis(timeout_ms.unsigned_abs().into()) / 24))
}
