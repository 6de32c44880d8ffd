//! Request processing for one server, as a state machine without I/O.
//!
//! [`Database`] holds the tree, the sessions and the watches. [`Core`] modifies it: it prepares
//! requests, has them logged, commits and applies them, and builds the responses. Time, randomness
//! and disk completions are inputs. Source: client-protocol.md 2 to 11, quorum.md 10.

mod acl;
mod audit;
mod auth;
mod batch;
mod clickhouse;
mod client_queue;
mod clients;
mod commit;
mod connection;
mod core;
mod digest_check;
mod event_context;
mod events;
mod held_output;
mod hold;
mod input;
mod large_read;
mod leaderless;
mod leading;
mod learning;
mod limits;
mod listing;
mod local_requests;
mod local_sessions;
mod mode;
mod multi_read;
mod old_leader;
mod pending;
mod prep;
mod providers;
mod quota;
mod read;
mod read_context;
mod read_encoding;
mod read_only;
mod reaper;
mod reconfig;
mod reply;
mod request;
mod sequence_warning;
mod server_role;
mod session_setup;
mod settings;
mod snapshot_restore;
mod state_image;
mod txn_match;
mod workload;

pub use audit::{AuditClient, AuditEntry, AuditedOperation};
pub use auth::{AuthOutcome, AuthSettings};
pub use batch::TxnBatch;
pub use clickhouse::{ClickHouseExtensions, ClickHouseRead, RefusalLimiter};
pub use connection::{
    AuthCallback, AuthDecision, AuthRequest, ConnectionState, HIGH_WATER_MARK_BYTES,
    MAX_CONNECT_REQUEST_BYTES, PacketLimits, ProtocolError, ReadBatch, ReadStopReason,
    ReceiveStats,
};
pub use core::{Core, TrackedSessions};
pub use event_context::lease::SessionLease;
pub use events::CoreOutput;
pub use input::{CloseReason, CoreCounters, CoreInput, CurrentTime};
pub use large_read::{LargeRead, LargeReadProgress};
pub use listing::{ListingProgress, ListingResponse};
pub use mode::ServerMode;
pub use ox_session::{DigestAlgorithm, EnsembleNameCheck, EnsembleNames, LocalSessions};
pub use ox_state::{
    Database, DatabaseState, DigestLog, Limit, LimitRejections, MemoryCeiling, MultiReadLimits,
    NamespaceCounts, NamespaceTraffic, ResourceLimits,
};
pub use providers::{KEY_PATH, read_key};
pub use read_context::{DatabaseAccess, ReadContext};
pub use request::{ClientRequest, RequestPayload, RequestRejection, ResponseInfo};
pub use settings::{ProcessorSettings, ReaperSettings};
pub use state_image::SyncSnapshotEncoder;
pub use workload::Workload;
