//! ZooKeeper's protocol records, IDs, opcodes and error codes.
//!
//! Decoding checks only the structure. ACLs, versions and paths are validated by the server.
//! Source: `zookeeper.jute`; client-protocol.md 2 to 8, storage.md 1 to 4.

pub mod clickhouse;
mod connect;
mod data;
mod data_state;
mod ensemble;
mod error;
mod ids;
mod initial;
mod op;
pub mod path;
pub mod properties;
mod quorum;
mod reply;
mod request;
mod request_body;
mod server_set;
mod storage;
pub mod time;
mod txn;
mod watch;

pub use connect::{ConnectRequest, ConnectResponse};
pub use data::{Acl, ClientInfo, Id, RawAcl, Stat, StatPersisted};
pub use data_state::{
    ClusterId, DataDirMetadata, DataLineage, DataLossKind, DataState, DataStatus, FenceReason,
    LastZxidAndDigest, RecoveryCommand, UnreplicatedRange,
};
pub use ensemble::{
    ClientAddress, ConfigTextError, EnsembleConfig, EnsembleMember, MemberError, MemberRole,
    PeerAddress, ReconfigError, ReconfigRules,
};
pub use error::ErrorCode;
pub use ids::{ServerId, SessionId, Xid, Zxid};
pub use initial::{Endpoint, InitialMessage, InitialMessageError, InitialMessageParseResult};
pub use op::OpCode;
pub use quorum::{LearnerInfo, Notification, PacketType, PeerState, QuorumPacket};
pub use reply::{
    Create2Response, CreateResponse, ErrorResponse, GetAclResponse, GetAllChildrenNumberResponse,
    GetChildren2Response, GetChildrenResponse, GetDataResponse, GetEphemeralsResponse, MultiHeader,
    ReplyHeader, SaslResponse, StatResponse, SyncResponse, WhoAmIResponse,
};
pub use request::{ReadOperation, Request, WatchChange, WriteOperation};
pub use request_body::{
    AddWatchRequest, AuthPacket, CheckVersionRequest, Create, CreateMode, CreateRequest,
    CreateTtlRequest, DeleteRequest, GetEphemeralsRequest, MultiOp, PathRequest, ReadRequest,
    ReconfigRequest, RequestHeader, SaslRequest, SetAclRequest, SetDataRequest, SetWatches,
    SetWatches2, SyncRequest, WatchesRequest,
};
pub use server_set::ServerSet;
pub use storage::FileHeader;
pub use txn::{
    CheckVersionTxn, CloseSessionTxn, CreateContainerTxn, CreateSessionTxn, CreateTtlTxn,
    CreateTxn, DeleteTxn, ErrorTxn, MultiTxn, SetAclTxn, SetDataTxn, Txn, TxnDigest, TxnHeader,
    TxnRecord,
};
pub use watch::{AddWatchMode, EventType, KeeperState, WatcherEvent, WatcherType};
