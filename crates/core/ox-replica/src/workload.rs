//! Counts the core's work, so that a driver can interrupt a long turn and report its cause.

/// The work since the last [`Core::take_workload`](crate::Core::take_workload).
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Workload {
    /// The closeSession transactions that were applied.
    pub closed_sessions: usize,
    /// The znode changes that were prepared or applied. A leader counts each change twice.
    pub znode_changes: usize,
    /// The watches that were fired, or removed with their connection.
    pub watches: usize,
    /// The work of the reads that were served, in units that take as long as a znode change.
    pub(crate) read_units: usize,
    /// The sum of the last three counts when the current step began.
    step_start: usize,
    /// The increase of that sum which completes a step.
    step_units: usize,
}

impl Workload {
    pub(crate) fn new(step_units: usize) -> Self {
        Self {
            closed_sessions: 0,
            znode_changes: 0,
            watches: 0,
            read_units: 0,
            step_start: 0,
            step_units,
        }
    }

    /// Returns the counts, and resets them.
    pub(crate) fn take(&mut self) -> Self {
        std::mem::replace(self, Self::new(self.step_units))
    }

    #[inline]
    pub(crate) fn is_step_complete(&self) -> bool {
        self.step_units <= self.units() - self.step_start
    }

    #[inline]
    fn units(&self) -> usize {
        self.znode_changes + self.watches + self.read_units
    }

    pub(crate) fn begin_step(&mut self) {
        self.step_start = self.units();
    }
}
