//! The two TCP transports of an ensemble: election traffic between all servers, and packets between
//! a leader and its learners.
//!
//! Invariants: this crate only moves bytes, and leaves all protocol decisions to the caller. It has
//! no knowledge of epochs or quorums. No peer, whether a member or not, can block a transport or
//! make it exceed its memory bounds.

mod election_link;
#[cfg(test)]
mod golden;
mod handshakes;
mod last_resolved;
mod learner_link;
mod quorum_auth;
mod socket;
mod staggered;
mod tls;

pub use election_link::{
    ElectionEvent, ElectionReceiver, ElectionSettings, ElectionTransport, MemberCallError,
    MemberChannel, MemberConfigs, MemberRoute, MemberSightings,
};
pub use learner_link::{
    BoxError, CloseReason, LearnerListener, LearnerPortKind, LearnerTransport, LinkEvent, LinkId,
    LinkSettings, ObserverPortGuard, QuorumLink, SnapshotSink, Source,
};

pub use quorum_auth::{QuorumAuth, is_credential_rejection};

/// The socket-independent components, for callers with their own transport, such as the simulator.
pub mod parts {
    pub use crate::election_link::peers::{
        AcceptDecision, CandidateAddresses, ConnectionHandle, PeerTable,
    };
    pub use crate::learner_link::inbound::{DecodeOutcome, InboundDecoder, IncomingSnapshot};
    pub use crate::learner_link::queue::{Chunk, LinkQueue, LinkWrite, QueueSizes};
    pub use crate::learner_link::receive_limit::packet_memory;
}
