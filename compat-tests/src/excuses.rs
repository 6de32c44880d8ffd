//! Decides whether the failure of a third-party test is tolerated.
//!
//! Invariant: a tolerated failure has a traced cause, and is no more frequent than was recorded.

use crate::comparison::TestOutcome;

/// How often a test is repeated after it has lost a race.
const REPEATS: u32 = 20;

/// A failure whose cause has been traced to the test or its environment.
#[derive(Clone, Copy, Debug)]
pub struct Excuse {
    pub tests: &'static [&'static str],
    pub cause: &'static str,
    /// Parts of the messages that the cause leads to. Any other message is a real failure.
    pub messages: &'static [&'static str],
    pub kind: ExcuseKind,
}

#[derive(Clone, Copy, Debug)]
pub enum ExcuseKind {
    /// The test cannot pass in this harness, so it must fail on the reference too.
    AlwaysFails,
    /// The test lost a race in `failures` of `runs` on Oxkeeper.
    Race { failures: u32, runs: u32 },
}

impl Excuse {
    /// Returns why a failure with this `message` is tolerated. `repeat` runs the test again.
    ///
    /// # Errors
    /// Returns the reason if the excuse does not cover the failure.
    pub(crate) fn check(
        &self,
        message: &str,
        reference: &TestOutcome,
        mut repeat: impl FnMut() -> TestOutcome,
    ) -> Result<String, String> {
        let is_known = |message: &str| self.messages.iter().any(|part| message.contains(part));
        if !is_known(message) {
            return Err("not the known failure".into());
        }
        let ExcuseKind::Race { failures, runs } = self.kind else {
            return match reference {
                TestOutcome::Failed(_) => Ok(format!("fails on both: {}", self.cause)),
                _ => Err("does not fail on Apache".into()),
            };
        };
        let mut lost = 0;
        for _ in 0..REPEATS {
            match repeat() {
                TestOutcome::Passed => {}
                TestOutcome::Failed(why) if is_known(&why) => lost += 1,
                TestOutcome::Failed(why) | TestOutcome::Skipped(why) => {
                    return Err(format!("a repeat failed differently: {why}"));
                }
            }
        }
        let rates = format!("{lost} of {REPEATS} repeats failed, recorded {failures} of {runs}");
        if exceeds_rate(lost, f64::from(failures) / f64::from(runs)) {
            return Err(rates);
        }
        Ok(format!("{rates}: {}", self.cause))
    }
}

/// Allows three standard deviations of sampling error, but never the failure of every repeat.
/// `drivers/app-suites/excuses.py` has the same rule.
fn exceeds_rate(lost: u32, rate: f64) -> bool {
    let expected = f64::from(REPEATS) * rate;
    let limit = expected + 3.0 * (expected * (1.0 - rate)).sqrt();
    lost == REPEATS || f64::from(lost) > limit.ceil()
}

#[cfg(test)]
mod tests {
    use super::*;
    use TestOutcome::{Failed, Passed};

    fn excuse(kind: ExcuseKind) -> Excuse {
        Excuse {
            tests: &[],
            cause: "traced",
            messages: &["late"],
            kind,
        }
    }

    /// Checks a first failure, after which the first repeats fail with the given messages.
    fn is_excused(percent: u32, first: &str, repeats: &[&str]) -> bool {
        let race = excuse(ExcuseKind::Race {
            failures: percent,
            runs: 100,
        });
        let mut repeats = repeats.iter().map(|&why| Failed(why.into()));
        race.check(first, &Passed, || repeats.next().unwrap_or(Passed))
            .is_ok()
    }

    #[test]
    fn race_fails_above_its_recorded_rate() {
        assert!(is_excused(1, "too late", &["late"; 2]));
        assert!(!is_excused(1, "too late", &["late"; 3]));
        assert!(is_excused(90, "too late", &["late"; 19]));
        assert!(!is_excused(90, "too late", &["late"; 20]));
    }

    #[test]
    fn race_does_not_excuse_another_message() {
        assert!(!is_excused(50, "wrong", &[]));
        assert!(!is_excused(50, "late", &["wrong"]));
    }

    #[test]
    fn permanent_failure_must_have_its_message_and_occur_on_the_reference() {
        let excuse = excuse(ExcuseKind::AlwaysFails);
        let check = |message, reference| excuse.check(message, &reference, || Passed);
        assert!(check("late", Failed("late".into())).is_ok());
        assert!(check("wrong", Failed("late".into())).is_err());
        assert!(check("late", Passed).is_err());
    }
}
