//! Counts request outcomes per opcode, as a coverage check. An opcode that was never sent, or never
//! succeeded, has not been compared, however many scripts match.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use compat_tests::wire::op;

use crate::display;

/// The pseudo-opcode used to count connection handshakes, which have no opcode of their own.
pub const HANDSHAKE_OPCODE: i32 = -1000;

/// The pseudo-opcode used to count raw frames, which have no opcode of their own.
pub const RAW_FRAME_OPCODE: i32 = -1001;

/// The result of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestOutcome {
    /// The server responded with this error code; 0 means success.
    Responded(i32),
    /// The connection was closed before a response arrived.
    Closed,
    /// The request timed out.
    TimedOut,
    /// The request was not sent because its connection was already closed.
    Unsent,
}

/// The number of requests with each outcome, for one opcode.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutcomeCounts {
    succeeded: usize,
    failed: usize,
    errors: BTreeSet<i32>,
    closed: usize,
    timed_out: usize,
    unsent: usize,
}

/// The number of requests with each outcome, by opcode.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OpcodeCounts(BTreeMap<i32, OutcomeCounts>);

/// Opcodes that never succeed in generated scripts, with the reason.
const ALWAYS_FAILING_OPCODES: &[(i32, &str)] = &[
    (op::CHECK, "only inside a multi"),
    (
        op::RECONFIG,
        "a successful reconfig would affect later scripts",
    ),
];

impl OpcodeCounts {
    /// Increments the counter for this opcode and request outcome.
    pub fn record_outcome(&mut self, opcode: i32, outcome: RequestOutcome) {
        let count = self.0.entry(opcode).or_default();
        match outcome {
            RequestOutcome::Responded(0) => count.succeeded += 1,
            RequestOutcome::Responded(error) => {
                count.failed += 1;
                count.errors.insert(error);
            }
            RequestOutcome::Closed => count.closed += 1,
            RequestOutcome::TimedOut => count.timed_out += 1,
            RequestOutcome::Unsent => count.unsent += 1,
        }
    }

    /// Adds the counts in `others` to this set of counts.
    pub fn merge(&mut self, others: &Self) {
        for (opcode, other) in &others.0 {
            let count = self.0.entry(*opcode).or_default();
            count.succeeded += other.succeeded;
            count.failed += other.failed;
            count.errors.extend(&other.errors);
            count.closed += other.closed;
            count.timed_out += other.timed_out;
            count.unsent += other.unsent;
        }
    }

    /// Returns the opcodes that were expected to succeed at least once but never did.
    pub fn opcodes_without_success(&self) -> Vec<&'static str> {
        let opcodes = [op::CLOSE_SESSION].into_iter().chain(1..=9);
        let opcodes = opcodes.chain(11..=19).chain(21..=22).chain(100..=107);
        let could = opcodes.filter(|opcode| {
            let mut never = ALWAYS_FAILING_OPCODES.iter();
            !never.any(|(other, _)| other == opcode)
        });
        let missing = could.filter(|opcode| {
            let count = self.0.get(opcode);
            count.is_none_or(|count| count.succeeded == 0)
        });
        missing.map(display::opcode_name).collect()
    }

    /// Returns the opcodes whose requests timed out.
    pub fn timed_out_opcodes(&self) -> Vec<&'static str> {
        let timed_out = self.0.iter().filter(|(_, count)| 0 < count.timed_out);
        timed_out
            .map(|(opcode, _)| display::opcode_name(*opcode))
            .collect()
    }
}

impl fmt::Display for OpcodeCounts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            formatter,
            "   {:22}{:>9}{:>9}{:>9}{:>9}{:>9}  errors",
            "request", "ok", "failed", "closed", "silent", "unsent"
        )?;
        // All unknown opcodes share a line.
        let mut lines: BTreeMap<&str, Self> = BTreeMap::new();
        for (opcode, count) in &self.0 {
            let line = lines.entry(display::opcode_name(*opcode)).or_default();
            line.merge(&Self(BTreeMap::from([(0, count.clone())])));
        }
        for (name, counts) in lines {
            for count in counts.0.values() {
                let OutcomeCounts {
                    succeeded,
                    failed,
                    errors,
                    closed,
                    timed_out,
                    unsent,
                } = count;
                let errors: Vec<String> = errors.iter().map(ToString::to_string).collect();
                writeln!(
                    formatter,
                    "   {name:22}{succeeded:>9}{failed:>9}{closed:>9}{timed_out:>9}{unsent:>9}  {}",
                    errors.join(" ")
                )?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn opcode_with_only_failures_is_reported() {
        let mut counts = OpcodeCounts::default();
        counts.record_outcome(op::CREATE, RequestOutcome::Responded(0));
        counts.record_outcome(op::DELETE, RequestOutcome::Responded(-101));
        counts.record_outcome(op::SYNC, RequestOutcome::TimedOut);
        let missing = counts.opcodes_without_success();
        assert!(!missing.contains(&"create") && missing.contains(&"delete"));
        assert!(!missing.contains(&"check"));
        assert_eq!(counts.timed_out_opcodes(), ["sync"]);
    }
}
