//! The sizes and times that bound one client connection.

/// The thresholds of a connection's flow control. The simulator lowers them, so that a few small
/// requests reach them.
#[derive(Debug)]
pub struct FlowLimits {
    /// The number of bytes after which a batch of reads ends.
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
    /// The number of bytes that may be received behind a full window, unless four packets are larger.
    pub deferred_input_bytes: usize,
    /// The size up to which a request or a response waits neither for memory nor for a transfer turn.
    pub small_message_bytes: usize,
    /// How long a client may stall before it is disconnected to free memory. The default is longer than
    /// most GC pauses.
    pub stall_timeout_ms: i64,
    /// How much of an upload must arrive within that time. The default is about 26 kbit/s.
    pub min_upload_bytes: usize,
}

impl FlowLimits {
    /// The server's limits.
    pub const DEFAULT: Self = Self {
        output_bytes: 512 << 10,
        requests_in_flight: 1024,
        window_bytes: 16 << 20,
        min_window_bytes: 64 << 10,
        free_input_bytes: 8 << 10,
        input_bytes: 64 << 10,
        deferred_input_bytes: 64 << 20,
        small_message_bytes: 64 << 10,
        stall_timeout_ms: 5000,
        min_upload_bytes: 16 << 10,
    };
}
