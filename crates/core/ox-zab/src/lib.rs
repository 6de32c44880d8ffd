//! The Zab protocol as a state machine without I/O: election, discovery, synchronization and
//! broadcast.
//!
//! An ensemble member is a [`Peer`]. It consumes [`PeerInput`] events, emits [`PeerOutput`] effects, and
//! takes the time as an argument. A driver only has to preserve the order of the outputs. Source:
//! Zab paper; quorum.md 3 and 6 to 9.

mod broadcast;
mod configs;
mod context;
mod disconnect_reason;
mod election;
mod epochs;
mod event;
mod expiry;
mod handshake;
mod history;
mod leader;
mod learner;
mod learner_handler;
mod master_selector;
mod observer_master;
mod output;
mod overtaking;
mod peer;
mod quorum;
mod random;
pub mod recovery;
mod relay_message;
mod report;
mod resumption;
mod session_origins;
mod settings;
mod signal;
mod sync;
mod term_history;
#[cfg(test)]
mod testing;
mod uri_identities;

pub use election::{
    Election, ElectionOutput, ElectionSettings, ElectionTiming, Vote, VotingConstraints,
};
pub use epochs::PersistedEpochs;
pub use event::{
    DiskCompletion, DiskRequest, LinkId, LogSearchResult, PeerInput, QuarantinePolicy,
};
pub use expiry::{ExpiryNotice, ReportCoverage};
pub use history::{LogEntry, LogHistory};
pub use leader::{TransferError, TransferTarget};
pub use output::{CoreAction, NetworkAction, PeerOutput, ServingRole};
pub use overtaking::is_urgent_packet;
pub use peer::{InitialMembership, Peer};
pub use quorum::{AckTracker, RequiredQuorums, contains_quorum, failures_tolerated};
pub use recovery::{DataStateReport, StartupState, VoterWait};
pub use relay_message::RelayMessage;
pub use report::{PeerReport, ReportKind, RoleEnd};
pub use resumption::JoinStep;
pub use settings::{LeaderSettings, ObserverSettings, ZabSettings};
pub use signal::{is_no_op_txn, is_probe_session, no_op_txn, revalidation_response};
pub use uri_identities::UriIdentitySupport;
