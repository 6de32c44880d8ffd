//! The code paths that only backpressure and large operations reach. Seeds must keep reaching each.

/// A counted code path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "described by their labels")]
pub enum CodePath {
    OutputLimit,
    SocketFull,
    InFlightLimit,
    Turn,
    TransferTurn,
    Withheld,
    Predecessor,
    Move,
    UnreadInput,
    SilentClient,
    Blocked,
    RateLimit,
    Memory,
    SharedCopy,
    ListingStep,
    ListingOverlap,
    LargeReadStep,
    ReadAwaitsCore,
    CoreAwaitsRead,
    CoreStep,
    LeaseEnforced,
    DroppedOutput,
    LingerReset,
    Restore,
    RestoreServed,
}

impl CodePath {
    /// All paths.
    pub const ALL: [Self; 25] = [
        Self::OutputLimit,
        Self::SocketFull,
        Self::InFlightLimit,
        Self::Turn,
        Self::TransferTurn,
        Self::Withheld,
        Self::Predecessor,
        Self::Move,
        Self::UnreadInput,
        Self::SilentClient,
        Self::Blocked,
        Self::RateLimit,
        Self::Memory,
        Self::SharedCopy,
        Self::ListingStep,
        Self::ListingOverlap,
        Self::LargeReadStep,
        Self::ReadAwaitsCore,
        Self::CoreAwaitsRead,
        Self::CoreStep,
        Self::LeaseEnforced,
        Self::DroppedOutput,
        Self::LingerReset,
        Self::Restore,
        Self::RestoreServed,
    ];

    /// The number of seeds that are expected to reach every path, and to exercise every property.
    pub const SUFFICIENT_SEEDS: u64 = 100;

    /// Returns the path's name in traces and in [`SimulationResult::fault_counts`](crate::SimulationResult::fault_counts).
    pub fn label(self) -> &'static str {
        match self {
            Self::OutputLimit => "output limit reached",
            Self::SocketFull => "socket buffer full",
            Self::InFlightLimit => "request limit reached",
            Self::Turn => "turn awaited",
            Self::TransferTurn => "transfer turn awaited",
            Self::Withheld => "output withheld",
            Self::Predecessor => "earlier connection awaited",
            Self::Move => "ping answered during a move",
            Self::UnreadInput => "unread input renews a session",
            Self::SilentClient => "silent client disconnected",
            Self::Blocked => "reads blocked",
            Self::RateLimit => "rate limit awaited",
            Self::Memory => "memory awaited",
            Self::SharedCopy => "response shares an earlier copy",
            Self::ListingStep => "listing interrupted",
            Self::ListingOverlap => "write during a listing",
            Self::LargeReadStep => "large read interrupted",
            Self::ReadAwaitsCore => "large read waits for the core",
            Self::CoreAwaitsRead => "core waits for a large read",
            Self::CoreStep => "core turn interrupted",
            Self::LeaseEnforced => "lease enforced by a busy core",
            Self::DroppedOutput => "final output dropped",
            Self::LingerReset => "slow client reset",
            Self::Restore => "snapshot restored",
            Self::RestoreServed => "restored tree served",
        }
    }
}
