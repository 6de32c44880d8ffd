//! The names and numbers of the consistency properties.

use std::fmt;

/// A consistency property. See the crate documentation for the definitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "described in the crate documentation")]
pub enum ConsistencyProperty {
    WriteOrder,
    WriteSemantics,
    UnknownOutcomes,
    Fifo,
    Monotonic,
    ReadYourWrites,
    Sync,
    Durability,
    AtomicMulti,
    Ephemerals,
    SessionExpiry,
    Sequential,
    WatchOrder,
    WatchOnce,
    WatchReconnect,
    StatAlgebra,
    ReplicaAgreement,
    Acl,
    Linearizable,
    Quotas,
}

impl ConsistencyProperty {
    pub(crate) const ALL: [Self; 20] = [
        Self::WriteOrder,
        Self::WriteSemantics,
        Self::UnknownOutcomes,
        Self::Fifo,
        Self::Monotonic,
        Self::ReadYourWrites,
        Self::Sync,
        Self::Durability,
        Self::AtomicMulti,
        Self::Ephemerals,
        Self::SessionExpiry,
        Self::Sequential,
        Self::WatchOrder,
        Self::WatchOnce,
        Self::WatchReconnect,
        Self::StatAlgebra,
        Self::ReplicaAgreement,
        Self::Acl,
        Self::Linearizable,
        Self::Quotas,
    ];

    /// Returns the number that identifies the property in reports, such as 1 for P1.
    pub fn number(self) -> u32 {
        match self {
            Self::WriteOrder => 1,
            Self::WriteSemantics => 2,
            Self::UnknownOutcomes => 3,
            Self::Fifo => 4,
            Self::Monotonic => 5,
            Self::ReadYourWrites => 6,
            Self::Sync => 7,
            Self::Durability => 8,
            Self::AtomicMulti => 9,
            Self::Ephemerals => 10,
            Self::SessionExpiry => 11,
            Self::Sequential => 12,
            Self::WatchOrder => 13,
            Self::WatchOnce => 14,
            Self::WatchReconnect => 15,
            Self::StatAlgebra => 16,
            Self::ReplicaAgreement => 17,
            Self::Acl => 19,
            Self::Linearizable => 20,
            Self::Quotas => 21,
        }
    }
}

impl fmt::Display for ConsistencyProperty {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "P{} {self:?}", self.number())
    }
}
