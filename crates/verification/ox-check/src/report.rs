//! Checker options and results.

use std::collections::BTreeMap;
use std::fmt;

use crate::coverage::{Coverage, Exemption};
use crate::history::{OpId, Timestamp};
use crate::property::ConsistencyProperty;

/// The maximum number of violations stored per property. Additional violations are counted but not
/// stored.
pub(crate) const MAX_VIOLATIONS_KEPT: usize = 10;

/// The maximum length of a violation's description, in characters.
const MAX_TEXT_LEN: usize = 600;

/// Options that control how strictly a history is checked.
#[derive(Clone, Debug)]
pub struct CheckOptions {
    /// Whether a read must return exactly the state at the zxid in its response, as in Oxkeeper.
    ///
    /// If `false`, Apache ZooKeeper's weaker guarantee applies. A read may then return any state
    /// from the last one that the session observed up to one transaction after that zxid.
    pub exact_reads: bool,
    /// Whether all sessions were recorded. If not, only the transactions of recorded sessions need
    /// a corresponding request in the history.
    pub complete: bool,
    /// Whether all watch events had been delivered when the history ended.
    pub settled: bool,
    /// Whether a watch event's header carries the zxid of the triggering transaction, as it does
    /// since ZooKeeper 3.9.
    pub event_zxids: bool,
    /// Whether a `sync` request contacts a quorum. If so, a stale read after a `sync` is a
    /// violation even during a leader change.
    pub quorum_sync: bool,
    /// How long before its timeout a session is allowed to expire.
    pub session_tolerance: Timestamp,
    /// How long an inactive session may remain open after its timeout. `None` disables the check.
    pub session_bound: Option<Timestamp>,
    /// Whether an unanswered write may commit late after its session has moved to another server.
    /// An observer master allows that if `keepConnectionsOnLeaderChange` is false.
    pub stale_writes_after_move: bool,
}

impl Default for CheckOptions {
    /// Returns the options for a complete history recorded against Oxkeeper.
    fn default() -> Self {
        Self {
            exact_reads: true,
            complete: true,
            settled: true,
            event_zxids: true,
            quorum_sync: false,
            session_tolerance: 0,
            session_bound: None,
            stale_writes_after_move: false,
        }
    }
}

/// A violation of a property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub property: ConsistencyProperty,
    /// The operations involved.
    pub operations: Vec<OpId>,
    /// A description of the violation.
    pub text: String,
}

/// The results of all checks.
#[derive(Clone, Debug, Default)]
pub struct CheckReport {
    /// The first few violations found for each property.
    pub violations: Vec<Violation>,
    /// The number of violations of each property.
    pub counts: BTreeMap<ConsistencyProperty, usize>,
    /// What the checks decided and exempted.
    pub coverage: Coverage,
}

impl CheckReport {
    /// Returns whether there are no violations.
    pub fn is_ok(&self) -> bool {
        self.counts.is_empty()
    }

    pub fn violation_count(&self, property: ConsistencyProperty) -> usize {
        self.counts.get(&property).copied().unwrap_or_default()
    }

    pub(crate) fn count_decided(&mut self, property: ConsistencyProperty) {
        self.coverage.add_decided(property, 1);
    }

    pub(crate) fn count_exempted(&mut self, exemption: Exemption) {
        self.coverage.add_exempted(exemption, 1);
    }

    pub(crate) fn add_violation(
        &mut self,
        property: ConsistencyProperty,
        operations: &[OpId],
        text: String,
    ) {
        let count = self.counts.entry(property).or_default();
        *count += 1;
        if *count <= MAX_VIOLATIONS_KEPT {
            let text = match text.char_indices().nth(MAX_TEXT_LEN) {
                Some((end, _)) => format!("{}...", &text[..end]),
                None => text,
            };
            self.violations.push(Violation {
                property,
                operations: operations.to_vec(),
                text,
            });
        }
    }
}

impl fmt::Display for CheckReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (property, count) in &self.counts {
            writeln!(out, "{property}: {count}")?;
        }
        for violation in &self.violations {
            let Violation {
                property,
                operations,
                text,
            } = violation;
            let ids: Vec<String> = operations.iter().map(|id| format!("#{}", id.0)).collect();
            writeln!(out, "P{} [{}] {text}", property.number(), ids.join(" "))?;
        }
        write!(out, "{}", self.coverage)
    }
}
