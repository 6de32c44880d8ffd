//! The cases in which the simulator waives one of its own checks. `ox-check` counts those of the
//! history checks.
//!
//! Source: docs/internals/reliability.md, "Operator errors" and "Limits", and
//! docs/operating/operator-mistakes.md.

use std::collections::BTreeMap;

/// A reason to accept what would otherwise fail a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "described by their labels")]
pub enum Exemption {
    BeyondFaultModel,
    LostSyncedData,
    EditedTree,
    RefusedStart,
    FatalError,
    UncertainMembership,
    AwaitsRepair,
    UnknownLeader,
    StalledReconfig,
    ManualRecovery,
    SlowClock,
    NoLoadableCopy,
    CorruptSource,
    CorruptDisk,
    DeletedMarker,
    OvertakenRestore,
    InterruptedServer,
    SilentReceiver,
}

impl Exemption {
    /// All exemptions.
    pub const ALL: [Self; 18] = [
        Self::BeyondFaultModel,
        Self::LostSyncedData,
        Self::EditedTree,
        Self::RefusedStart,
        Self::FatalError,
        Self::UncertainMembership,
        Self::AwaitsRepair,
        Self::UnknownLeader,
        Self::StalledReconfig,
        Self::ManualRecovery,
        Self::SlowClock,
        Self::NoLoadableCopy,
        Self::CorruptSource,
        Self::CorruptDisk,
        Self::DeletedMarker,
        Self::OvertakenRestore,
        Self::InterruptedServer,
        Self::SilentReceiver,
    ];

    /// Returns the exemption's name in traces and in the summary of a run.
    pub fn label(self) -> &'static str {
        match self {
            Self::BeyondFaultModel => "invariant violated after an operator rewrote the history",
            Self::LostSyncedData => "damaged member starts with an older state",
            Self::EditedTree => "edited tree served before it can be detected",
            Self::RefusedStart => "damaged member refuses to start",
            Self::FatalError => "damaged member stops with a storage error",
            Self::UncertainMembership => "operator confirms the membership",
            Self::AwaitsRepair => "damaged member waits for a repair",
            Self::UnknownLeader => "non-voter knows no live voter",
            Self::StalledReconfig => "reconfiguration left no electable member",
            Self::ManualRecovery => "runbook needed without an intact quorum",
            Self::SlowClock => "runbook repeated because of a slow clock",
            Self::NoLoadableCopy => "every copy destroyed",
            Self::CorruptSource => "writes missing after recovery from a corrupt member",
            Self::CorruptDisk => "corrupt disk not reloaded at the end",
            Self::DeletedMarker => "operator deleted the last copy of a write",
            Self::OvertakenRestore => "another leader elected during a restore",
            Self::InterruptedServer => "session expired while its server was paused or down",
            Self::SilentReceiver => "client received output but sent nothing, and was not warned",
        }
    }
}

/// How often each exemption was used.
#[derive(Clone, Debug, Default)]
pub struct ExemptionCounts(BTreeMap<Exemption, u64>);

impl ExemptionCounts {
    /// Counts a use, and adds it to the trace.
    pub(crate) fn record(&mut self, exemption: Exemption) {
        tracing::info!("exempted: {}", exemption.label());
        *self.0.entry(exemption).or_default() += 1;
    }

    /// Returns the number of uses of `exemption`.
    pub fn get(&self, exemption: Exemption) -> u64 {
        self.0.get(&exemption).copied().unwrap_or_default()
    }
}
