//! The two kinds of ensemble run, and the constants in which they differ.

use ox_check::{ConsistencyProperty, Coverage};
use ox_replica::{AdmissionLimits, FlowLimits, StepLimits};
use serde::{Deserialize, Serialize};

/// The connection limits with [`EnsembleSetup::low_limits`](crate::EnsembleSetup::low_limits).
pub(crate) const LOW_FLOW_LIMITS: FlowLimits = FlowLimits {
    output_bytes: 192,
    requests_in_flight: 6,
    window_bytes: 1536,
    min_window_bytes: 384,
    free_input_bytes: 192,
    input_bytes: 512,
    deferred_bytes: 1 << 20,
    small_message_bytes: 64,
    copied_event_bytes: 1,
    copied_backlog_bytes: 16,
    stall_timeout_ms: 200,
    min_upload_bytes: 16,
    batching_rate: 40,
};

/// The step sizes with that setting.
pub(crate) const LOW_STEP_LIMITS: StepLimits = StepLimits {
    listing_children: 1,
    shared_bytes: 2,
    read_cost: 12,
    read_znodes: 2,
    read_bytes: 4,
    core_units: 3,
    expiry_deletions: 16,
};

/// The limits with [`EnsembleSetup::low_admission_limits`](crate::EnsembleSetup::low_admission_limits).
pub(crate) const LOW_ADMISSION_LIMITS: AdmissionLimits = AdmissionLimits {
    outstanding_requests: 24,
    proposed_bytes: 300,
    forwarded_bytes: 200,
    max_window_bytes: 700,
    horizon_ms: 50,
    intake_bytes: 128,
    min_request_bytes: 24,
    small_submission_bytes: 32,
    messages_per_turn: 2,
};

/// The number of bytes that a server can have in transit to a client with the low connection limits.
pub(crate) const LOW_SOCKET_BUFFER_BYTES: usize = 160;

/// The number of unread bytes after which a client cannot send, with
/// [`EnsembleSetup::bounded_uploads`](crate::EnsembleSetup::bounded_uploads).
pub(crate) const UPLOAD_BUFFER_BYTES: usize = 320;

/// The kind of run that a plan describes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Preset {
    /// Realistic timeouts and every kind of fault.
    #[default]
    Full,
    /// Short timeouts, dense faults, and clients that keep sending requests after the faults end.
    ///
    /// Additional checks apply, so the plan must not contain data loss, clock drift, reconfiguration,
    /// leadership transfers or faults that outlast fault injection.
    Small,
}

/// The constants of a [`Preset`]. Times are in virtual microseconds unless named otherwise.
pub(crate) struct PresetConstants {
    /// The minimum interval between election notifications, and the wait for a better vote.
    pub(crate) election_wait_ms: i64,
    /// The delay before a process restarts after a fatal error.
    pub(crate) restart_delay: (i64, i64),
    /// The additional latency of a slow disk.
    pub(crate) slow_disk_delay: (i64, i64),
    /// The latest time of a client's first connection attempt.
    pub(crate) first_connect_by: i64,
    /// The delay before a client reconnects.
    pub(crate) reconnect_delay: (i64, i64),
    /// The maximum number of a client's requests in flight.
    pub(crate) max_in_flight: usize,
}

impl Preset {
    /// Returns the properties that apply to this kind of run, but decided no operation.
    pub fn unchecked_properties(self, coverage: &Coverage) -> Vec<ConsistencyProperty> {
        use ConsistencyProperty::{Acl, Quotas, ReplicaAgreement};
        // A full-size run has no ACLs or quotas, and its digests are compared after every step instead.
        let applies = |property: &ConsistencyProperty| {
            !self.is_full() || ![Acl, Quotas, ReplicaAgreement].contains(property)
        };
        coverage.unchecked().filter(applies).collect()
    }

    pub(crate) fn is_full(&self) -> bool {
        *self == Self::Full
    }

    pub(crate) fn constants(self) -> PresetConstants {
        match self {
            Self::Full => PresetConstants {
                election_wait_ms: 200,
                restart_delay: (200_000, 2_000_000),
                slow_disk_delay: (0, 1_500_000),
                first_connect_by: 1_000_000,
                reconnect_delay: (10_000, 500_000),
                max_in_flight: 8,
            },
            Self::Small => PresetConstants {
                election_wait_ms: 20,
                restart_delay: (20_000, 800_000),
                slow_disk_delay: (50_000, 400_000),
                first_connect_by: 600_000,
                reconnect_delay: (4000, 70_000),
                max_in_flight: usize::MAX,
            },
        }
    }
}
