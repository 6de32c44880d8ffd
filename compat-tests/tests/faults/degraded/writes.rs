//! Checks that no acknowledged write of a schedule is lost.
//!
//! All clients update one znode, so a lost write either lowers its final version or lets a later write
//! reuse a version.

use std::sync::Mutex;

use compat_tests::suite::SkipReason;

/// The versions that successful writes have returned.
#[derive(Default)]
pub(super) struct AcknowledgedWrites(Mutex<Vec<i32>>);

impl AcknowledgedWrites {
    pub(super) fn record(&self, version: i32) {
        self.0.lock().expect("no client panics").push(version);
    }

    /// Returns the version of a write that is missing from a member that serves `final_version`.
    pub(super) fn find_lost(&self, final_version: i32) -> Option<i32> {
        let mut versions = self.0.lock().expect("no client panics");
        versions.sort_unstable();
        let reused = versions.windows(2).find(|pair| pair[0] == pair[1]);
        let missing = versions.last().filter(|last| final_version < **last);
        reused.map(|pair| pair[0]).or(missing.copied())
    }
}

pub(super) fn only_a_lost_acknowledged_write_is_a_violation() -> Result<(), SkipReason> {
    for (versions, final_version, expected) in [
        (vec![], 0, None),
        (vec![3, 1], 3, None),
        (vec![3, 1], 4, None),
        (vec![3, 1], 2, Some(3)),
        (vec![2, 3, 2], 3, Some(2)),
    ] {
        let writes = AcknowledgedWrites(Mutex::new(versions));
        assert_eq!(writes.find_lost(final_version), expected);
    }
    Ok(())
}
