//! Repeats a scenario that a stalled machine has made inconclusive.
//!
//! Servers hold connections, transfer leadership and drain requests only for a second or two, so a
//! correct server gives up on an overloaded machine.
//!
//! Invariant: a wrong response or an unexplained disconnect panics at once, and a test passes only
//! if one attempt succeeds completely.

use compat_tests::ensemble::wait_for;
use compat_tests::suite::{SkipReason, print_line};

const MAX_ATTEMPTS: usize = 10;

/// The reason why an attempt ended without a verdict.
pub(crate) enum Inconclusive {
    /// An outcome that is correct only if a time limit was exceeded.
    Stalled(String),
    Skipped(SkipReason),
}

impl From<SkipReason> for Inconclusive {
    fn from(reason: SkipReason) -> Self {
        Self::Skipped(reason)
    }
}

pub(crate) type Attempt<T = ()> = Result<T, Inconclusive>;

/// Ends the attempt unless `condition`, which only a stall can make false, is true.
pub(crate) fn assume(condition: bool, otherwise: &str) -> Attempt {
    match condition {
        true => Ok(()),
        false => Err(Inconclusive::Stalled(otherwise.to_owned())),
    }
}

/// Waits until `condition` is true or ends the attempt.
#[track_caller]
pub(crate) fn poll(description: &str, mut condition: impl FnMut() -> Attempt<bool>) -> Attempt {
    wait_for(description, || {
        condition().map(|is_met| is_met.then_some(())).transpose()
    })
}

/// Runs `attempt` until it has a verdict.
///
/// # Panics
/// Panics if every attempt is inconclusive.
pub(crate) fn repeat_after_stall<T>(
    mut attempt: impl FnMut() -> Attempt<T>,
) -> Result<T, SkipReason> {
    let mut stalls = Vec::new();
    while stalls.len() < MAX_ATTEMPTS {
        match attempt() {
            Ok(value) => return Ok(value),
            Err(Inconclusive::Skipped(reason)) => return Err(reason),
            Err(Inconclusive::Stalled(reason)) => {
                print_line(format!("   inconclusive attempt: {reason}"));
                stalls.push(reason);
            }
        }
    }
    panic!("no attempt succeeded: {stalls:?}");
}
