//! Counts the core's work, so that a driver can interrupt a long turn and report its cause.

/// The number of znode changes and watches after which the core returns to its driver.
const STEP_UNITS: usize = 4096;

/// The work since the last [`Core::take_workload`](crate::Core::take_workload).
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Workload {
    /// The closeSession transactions that were applied.
    pub closed_sessions: usize,
    /// The znode changes that were prepared or applied. A leader counts each change twice.
    pub znode_changes: usize,
    /// The watches that were fired, or removed with their connection.
    pub watches: usize,
    /// The sum of the last two counts when the current step began.
    step_start: usize,
}

impl Workload {
    #[inline]
    pub(crate) fn is_step_complete(&self) -> bool {
        STEP_UNITS <= self.znode_changes + self.watches - self.step_start
    }

    pub(crate) fn begin_step(&mut self) {
        self.step_start = self.znode_changes + self.watches;
    }
}
