//! Counts what the checks decided and what they exempted, so that a vacuous pass is visible.

use std::collections::BTreeMap;
use std::fmt;

use crate::property::ConsistencyProperty;

/// A reason to skip part of a history, or to accept it under a weaker rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exemption {
    /// P2, P4, P5: a request failed because its session had moved or expired, which the tree does
    /// not show.
    SessionError,
    /// P2: a write under a quota was refused. The leader's view of the usage is unknown.
    QuotaError,
    /// P2: a leader without ClickHouse's extensions refused one of them.
    UnsupportedExtension,
    /// P3: a transaction belongs to a session that was not recorded.
    UnrecordedSession,
    /// P4: an unanswered closeSession or undecodable request was logged. Neither is refused after
    /// its session has moved, so it may follow later writes.
    AbandonedRequest,
    /// P4: a write that a session left on its previous server committed late.
    StaleWriteAfterMove,
    /// P5, P16: a read returned a znode that servers change without a transaction.
    ServerZnode,
    /// P5: a read returned a permitted state other than the one at its zxid.
    InexactRead,
    /// P7, P20: a sync may have been answered without a quorum.
    UnconfirmedSync,
    /// P8: a log record is only required to exist, because Apache ZooKeeper before 3.9 may have
    /// repeated it or dropped its digest.
    OldApacheRecord,
    /// P11: a session expired early, but within the tolerance.
    ExpiryWithinTolerance,
    /// P13 to P15: a watch event may be from a server that sends no zxid with it.
    EventWithoutZxid,
    /// P13 to P15: a change raced with the request that set a watch, or closed the watcher's
    /// session.
    OptionalEvent,
    /// P14: a connection with watches was open when an unsettled history ended.
    UnsettledConnection,
    /// P17: a digest may have been recorded during the replay onto a fuzzy snapshot.
    FuzzyDigest,
    /// P20: an operation concerns a znode that cannot be modeled as a register.
    NotARegister,
    /// P21: a create exceeded a limit that was reached while it was in flight.
    ConcurrentQuotaOverrun,
}

impl fmt::Display for Exemption {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::SessionError => "session error",
            Self::QuotaError => "quota error",
            Self::UnsupportedExtension => "unsupported extension",
            Self::UnrecordedSession => "transaction of an unrecorded session",
            Self::AbandonedRequest => "abandoned close or undecodable request",
            Self::StaleWriteAfterMove => "stale write of a moved session",
            Self::ServerZnode => "read of a server-written znode",
            Self::InexactRead => "inexact read",
            Self::UnconfirmedSync => "unconfirmed sync",
            Self::OldApacheRecord => "log record with Apache before 3.9",
            Self::ExpiryWithinTolerance => "expiry within the tolerance",
            Self::EventWithoutZxid => "event without a zxid",
            Self::OptionalEvent => "optional event",
            Self::UnsettledConnection => "unsettled connection",
            Self::FuzzyDigest => "possibly fuzzy digest",
            Self::NotARegister => "not a register",
            Self::ConcurrentQuotaOverrun => "concurrent quota overrun",
        })
    }
}

/// The numbers of decided and exempted operations in one or more histories.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    decided: BTreeMap<ConsistencyProperty, usize>,
    exempted: BTreeMap<Exemption, usize>,
}

impl Coverage {
    /// Returns the number of operations that could have violated `property`. P11 counts sessions,
    /// P13 and P14 watch events, and P17 digests.
    pub fn decided(&self, property: ConsistencyProperty) -> usize {
        self.decided.get(&property).copied().unwrap_or_default()
    }

    /// Returns how often `exemption` was used.
    pub fn exempted(&self, exemption: Exemption) -> usize {
        self.exempted.get(&exemption).copied().unwrap_or_default()
    }

    /// Returns the properties that decided nothing.
    pub fn unchecked(&self) -> impl Iterator<Item = ConsistencyProperty> {
        let all = ConsistencyProperty::ALL.into_iter();
        all.filter(|property| self.decided(*property) == 0)
    }

    /// Adds the counts of another history.
    pub fn merge(&mut self, other: &Self) {
        for (property, count) in &other.decided {
            self.add_decided(*property, *count);
        }
        for (exemption, count) in &other.exempted {
            self.add_exempted(*exemption, *count);
        }
    }

    /// Counts uses of an exemption. A recorder calls this for what it omits from a history.
    pub fn add_exempted(&mut self, exemption: Exemption, count: usize) {
        if 0 < count {
            *self.exempted.entry(exemption).or_default() += count;
        }
    }

    pub(crate) fn add_decided(&mut self, property: ConsistencyProperty, count: usize) {
        if 0 < count {
            *self.decided.entry(property).or_default() += count;
        }
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let decided = ConsistencyProperty::ALL
            .map(|property| format!("P{} {}", property.number(), self.decided(property)));
        writeln!(out, "decided: {}", decided.join(", "))?;
        if self.exempted.is_empty() {
            return write!(out, "exempted: none");
        }
        let exempted: Vec<String> = (self.exempted.iter())
            .map(|(exemption, count)| format!("{exemption} {count}"))
            .collect();
        write!(out, "exempted: {}", exempted.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{HistoryBuilder, create_request, get_data_request};

    #[test]
    fn property_without_relevant_operations_is_unchecked() {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        assert!(
            builder
                .run_checks()
                .coverage
                .unchecked()
                .eq(ConsistencyProperty::ALL)
        );
        builder.write(a, create_request("/x"));
        builder.read(a, get_data_request("/x"));
        let coverage = builder.run_checks().coverage;
        let unchecked: Vec<u32> = coverage
            .unchecked()
            .map(ConsistencyProperty::number)
            .collect();
        assert_eq!(unchecked, [7, 9, 10, 11, 12, 13, 14, 15, 17, 19, 21]);
    }

    #[test]
    fn merged_counts_are_printed() {
        let mut coverage = Coverage::default();
        coverage.add_decided(ConsistencyProperty::WriteSemantics, 2);
        coverage.add_exempted(Exemption::InexactRead, 3);
        coverage.merge(&coverage.clone());
        let text = coverage.to_string();
        assert!(text.starts_with("decided: P1 0, P2 4, P3 0"), "{text}");
        assert!(text.ends_with("P21 0\nexempted: inexact read 6"), "{text}");
    }
}
