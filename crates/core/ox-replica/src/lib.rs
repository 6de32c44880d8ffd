//! Request processing for one server, as a state machine without I/O.
//!
//! [`Database`] holds the tree, the sessions and the watches. [`Core`] modifies it: it prepares
//! requests, has them logged, commits and applies them, and builds the responses. Time, randomness
//! and disk completions are inputs. Source: client-protocol.md 2 to 11, quorum.md 10.

mod admission;
mod auth;
mod connection;
mod core;
mod event_context;
mod flow_control;
mod input;
mod limits;
mod output;
mod protocol;
mod reads;
mod roles;
mod sessions;
mod settings;
mod workload;
mod writes;

pub use admission::WriteAdmission;
pub use admission::intake::Intake;
pub use admission::limits::AdmissionLimits;
pub use admission::permit::{LargeRequestLimiter, LargeRequestReservation, RequestPermit};
pub use admission::submission::{AdmittedRequests, Submission};
pub use auth::providers::{KEY_PATH, read_key};
pub use auth::{AuthOutcome, AuthSettings};
pub use connection::decoding::{AuthCallback, AuthDecision, AuthRequest};
pub use connection::driver::{ConnectionAction, ConnectionDriver};
pub use connection::flow::ConnectionFlow;
pub use connection::framing::MAX_CONNECT_REQUEST_BYTES;
pub use connection::serving::{ReadBatch, ReadStopReason};
pub use connection::{ConnectionState, PacketLimits, ProtocolError, ReceiveStats};
pub use core::{Core, TrackedSessions};
pub use flow_control::account::AccountKind;
pub use flow_control::eviction::{Eviction, EvictionReason, Evictor, Holding, OutputHolders};
pub use flow_control::limits::{AccountLimits, FlowLimits};
pub use flow_control::memory::{AccountUsage, Charge, ClientMemory};
pub use flow_control::outbox::{Outbox, Tail};
pub use flow_control::output_buffers::{Allocation, EventCache};
pub use input::{CloseReason, CoreCounters, CoreInput, CurrentTime};
pub use output::batch::TxnBatch;
pub use output::events::{CoreEvent, DetachReason, Refusal};
pub use output::mode::ServerMode;
pub use output::reads::OutputRoom;
pub use output::state_image::SyncSnapshotEncoder;
pub use output::{CoreOutput, PauseReason};
pub use ox_state::{
    Database, DatabaseState, DigestLog, Limit, LimitRejections, MemoryCeiling, MultiReadLimits,
    NamespaceCounts, NamespaceTraffic, ResourceLimits, SharedCopy, StepLimits,
};
pub use protocol::clickhouse::{ClickHouseExtensions, ClickHouseRead, RefusalLimiter};
pub use protocol::denial::Denial;
pub use protocol::failure::{FailureDetail, RequestFailure};
pub use protocol::reply::frame_body_len;
pub use protocol::request::{
    ClientRequest, ClosingRejection, Operation, RequestPayload, RequestRejection, ResponseInfo,
};
pub use protocol::short_path::ShortPath;
pub use reads::context::{DatabaseAccess, ReadContext};
pub use reads::estimate::EstimateSource;
pub use reads::large_read::{LargeRead, LargeReadProgress};
pub use reads::listing::{ListingProgress, ListingResponse};
pub use reads::sharing::Splice;
pub use sessions::lease::SessionLease;
pub use settings::{CoreSettings, ReaperSettings};
pub use workload::Workload;
pub use writes::audit::{AuditClient, AuditEntry, AuditedOperation};
