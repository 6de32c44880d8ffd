//! The sizes at which work on the database is divided into steps.

/// When an operation counts as large, and how much of it one step does. The server uses the
/// defaults. The simulator lowers them, so that a small tree reaches the same code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StepLimits {
    /// The number of children above which a listing is built in steps.
    pub listing_children: usize,
    /// The size from which concurrent readers share one copy of a value or a child list.
    pub shared_bytes: usize,
    /// The cost above which any other read is large. The unit is one child's name, and the default
    /// takes up to about 2 ms.
    pub read_cost: usize,
    /// The number of znodes after which a step of a read ends. It must be at least 2, because a list
    /// counts its parent in every step.
    pub read_znodes: usize,
    /// The number of bytes after which a step of a read ends.
    pub read_bytes: usize,
    /// The number of znode changes and watches after which the core returns to its driver.
    pub core_units: usize,
    /// The number of znode deletions that completes a batch of expired sessions. Each batch waits for
    /// one log sync, so smaller batches release locks late on a slow disk.
    pub expiry_deletions: usize,
}

impl Default for StepLimits {
    fn default() -> Self {
        Self {
            listing_children: 16 << 10,
            shared_bytes: 16 << 10,
            read_cost: 32 << 10,
            read_znodes: 256,
            read_bytes: 64 << 10,
            core_units: 4096,
            expiry_deletions: 1 << 16,
        }
    }
}
