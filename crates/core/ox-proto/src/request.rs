//! Client requests.
//!
//! Decoding checks only the structure: unexpected nulls, lengths, and the operations allowed in a
//! multi. Source: `zookeeper.jute`; client-protocol.md 4.2 and 5.

use std::sync::Arc;

use bytes::Bytes;
use ox_jute::{DecodeError, Decoder, Jute, records};

use crate::clickhouse::ExtendedWrite;
use crate::reply::MultiHeader;
use crate::{OpCode, RawAcl, Xid};

records! {
    /// The header of every client packet after the handshake. `type` is an [`OpCode`].
    RequestHeader { xid: Xid, r#type: i32 }

    /// The body of create, create2 and createContainer. `flags` is a [`CreateMode`].
    CreateRequest { path: String, data: Option<Bytes>, acl: Option<Vec<RawAcl>>, flags: i32 }

    /// The body of createTTL. `ttl` is in milliseconds.
    CreateTtlRequest {
        path: String,
        data: Option<Bytes>,
        acl: Option<Vec<RawAcl>>,
        flags: i32,
        ttl: i64,
    }

    /// Deletes a childless znode if `version` matches; -1 matches any version.
    DeleteRequest { path: String, version: i32 }

    /// The body of exists, getData, getChildren and getChildren2. `watch` sets a one-shot watch.
    ReadRequest { path: String, watch: bool }

    /// The body of getACL and getAllChildrenNumber.
    PathRequest { path: String }

    /// Replaces a znode's data if `version` matches; -1 matches any version.
    SetDataRequest { path: String, data: Option<Bytes>, version: i32 }

    /// Replaces a znode's ACL if `version` matches its aversion; -1 matches any version.
    SetAclRequest { path: String, acl: Option<Vec<RawAcl>>, version: i32 }

    /// The body of a sync request. The server returns the path in its response without validating
    /// it.
    SyncRequest { path: Option<String> }

    /// Fails the enclosing multi unless `version` matches.
    CheckVersionRequest { path: String, version: i32 }

    /// Changes the membership, either in bulk with `new_members` or incrementally with the joining
    /// and leaving lists.
    ReconfigRequest {
        joining_servers: Option<String>,
        leaving_servers: Option<String>,
        new_members: Option<String>,
        current_config_id: i64,
    }

    /// The body of checkWatches and removeWatches. `type` is a [`WatcherType`](crate::WatcherType).
    WatchesRequest { path: Option<String>, r#type: i32 }

    /// Adds a persistent watch. `mode` is an [`AddWatchMode`](crate::AddWatchMode).
    AddWatchRequest { path: Option<String>, mode: i32 }

    /// Restores watches after a reconnect. Watches on znodes that changed after `relative_zxid`
    /// fire immediately.
    SetWatches {
        relative_zxid: i64,
        data_watches: Vec<String>,
        exist_watches: Vec<String>,
        child_watches: Vec<String>,
    }

    /// Restores watches after a reconnect, like [`SetWatches`], but also includes persistent
    /// watches.
    SetWatches2 {
        relative_zxid: i64,
        data_watches: Vec<String>,
        exist_watches: Vec<String>,
        child_watches: Vec<String>,
        persistent_watches: Vec<String>,
        persistent_recursive_watches: Vec<String>,
    }

    /// Adds an identity to the connection.
    AuthPacket { r#type: i32, scheme: Option<String>, auth: Option<Bytes> }

    /// One step of a SASL exchange.
    SaslRequest { token: Option<Bytes> }

    /// Lists the session's ephemeral nodes whose paths have the string prefix `prefix_path`.
    GetEphemeralsRequest { prefix_path: Option<String> }
}

/// The type of znode to create, sent as the flags of a create request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CreateMode {
    /// Exists until it is explicitly deleted.
    Persistent,
    /// Deleted when its session ends.
    Ephemeral,
    /// Persistent, with a sequence number appended to the name.
    PersistentSequential,
    /// Ephemeral, with a sequence number appended to the name.
    EphemeralSequential,
    /// Deleted after its last child is deleted.
    Container,
    /// Deleted once it has no children and has not been modified within its TTL.
    PersistentWithTtl,
    /// A TTL node with a sequence number appended to the name.
    PersistentSequentialWithTtl,
}

impl CreateMode {
    /// Returns the numeric `flags` value that represents this mode on the wire.
    pub fn flags(self) -> i32 {
        match self {
            Self::Persistent => 0,
            Self::Ephemeral => 1,
            Self::PersistentSequential => 2,
            Self::EphemeralSequential => 3,
            Self::Container => 4,
            Self::PersistentWithTtl => 5,
            Self::PersistentSequentialWithTtl => 6,
        }
    }

    /// Returns the create mode for a numeric `flags` value, or `None` if the value is unknown.
    pub fn from_flags(flags: i32) -> Option<Self> {
        Some(match flags {
            0 => Self::Persistent,
            1 => Self::Ephemeral,
            2 => Self::PersistentSequential,
            3 => Self::EphemeralSequential,
            4 => Self::Container,
            5 => Self::PersistentWithTtl,
            6 => Self::PersistentSequentialWithTtl,
            _ => return None,
        })
    }

    /// Returns whether a sequence number is appended to the name.
    pub fn is_sequential(self) -> bool {
        matches!(
            self,
            Self::PersistentSequential
                | Self::EphemeralSequential
                | Self::PersistentSequentialWithTtl
        )
    }

    /// Returns whether the znode is deleted when its session ends.
    pub fn is_ephemeral(self) -> bool {
        matches!(self, Self::Ephemeral | Self::EphemeralSequential)
    }

    /// Returns whether the mode requires a TTL.
    pub fn is_ttl(self) -> bool {
        matches!(
            self,
            Self::PersistentWithTtl | Self::PersistentSequentialWithTtl
        )
    }
}

/// A create, create2, createContainer or createTTL request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Create {
    /// The opcode of the request: `Create`, `Create2`, `CreateContainer` or `CreateTtl`. It also
    /// determines the response type.
    pub op: OpCode,
    /// The requested path, without a sequence number.
    pub path: String,
    /// The znode's data. Null is distinct from empty.
    pub data: Option<Bytes>,
    /// The ACL as sent by the client.
    pub acl: Option<Vec<RawAcl>>,
    /// The numeric [`CreateMode`] as sent by the client. It has not been validated.
    pub flags: i32,
    /// The TTL in milliseconds, or -1 if the operation has none.
    pub ttl: i64,
}

impl Create {
    fn new(op: OpCode, request: CreateRequest) -> Self {
        let CreateRequest {
            path,
            data,
            acl,
            flags,
        } = request;
        Self {
            op,
            path,
            data,
            acl,
            flags,
            ttl: -1,
        }
    }

    fn with_ttl(op: OpCode, request: CreateTtlRequest) -> Self {
        let CreateTtlRequest {
            path,
            data,
            acl,
            flags,
            ttl,
        } = request;
        Self {
            op,
            path,
            data,
            acl,
            flags,
            ttl,
        }
    }

    /// Encodes the request record that corresponds to `op`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        self.path.encode(out);
        self.data.encode(out);
        self.acl.encode(out);
        self.flags.encode(out);
        if self.op == OpCode::CreateTtl {
            self.ttl.encode(out);
        }
    }
}

/// An operation within a multi or a multiRead.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "variants are named after their operations")]
pub enum MultiOp {
    Create(Create),
    Delete(DeleteRequest),
    SetData(SetDataRequest),
    Check(CheckVersionRequest),
    GetData(ReadRequest),
    GetChildren(ReadRequest),
}

impl MultiOp {
    /// Returns whether this is a multiRead operation.
    pub fn is_read(&self) -> bool {
        matches!(self, Self::GetData(_) | Self::GetChildren(_))
    }

    /// Returns the opcode used in the operation's result.
    pub fn op(&self) -> OpCode {
        match self {
            Self::Create(create) => create.op,
            Self::Delete(_) => OpCode::Delete,
            Self::SetData(_) => OpCode::SetData,
            Self::Check(_) => OpCode::Check,
            Self::GetData(_) => OpCode::GetData,
            Self::GetChildren(_) => OpCode::GetChildren,
        }
    }

    /// Returns the target path.
    #[inline]
    pub fn path(&self) -> &str {
        match self {
            Self::Create(create) => &create.path,
            Self::Delete(request) => &request.path,
            Self::SetData(request) => &request.path,
            Self::Check(request) => &request.path,
            Self::GetData(request) | Self::GetChildren(request) => &request.path,
        }
    }

    /// Encodes a complete request body: the operations and the terminator.
    pub fn encode_all(ops: &[Self], out: &mut Vec<u8>) {
        for op in ops {
            MultiHeader {
                r#type: op.op().code(),
                done: false,
                err: -1,
            }
            .encode(out);
            op.encode(out);
        }
        MultiHeader::TERMINATOR.encode(out);
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Create(create) => create.encode(out),
            Self::Delete(request) => request.encode(out),
            Self::SetData(request) => request.encode(out),
            Self::Check(request) => request.encode(out),
            Self::GetData(request) | Self::GetChildren(request) => request.encode(out),
        }
    }

    /// Decodes a complete request body. Reads and writes must not be mixed.
    pub fn decode_all(input: &mut Decoder<'_>) -> Result<Vec<Self>, DecodeError> {
        let mut ops: Vec<Self> = Vec::new();
        loop {
            // Only `done` terminates the list; `err` is ignored.
            let header = MultiHeader::decode(input)?;
            if header.done {
                return Ok(ops);
            }
            let op = Self::decode(header.r#type, input)?;
            if ops
                .first()
                .is_some_and(|first| first.is_read() != op.is_read())
            {
                return Err(DecodeError::Value(header.r#type));
            }
            ops.push(op);
        }
    }

    #[inline]
    pub(crate) fn decode(code: i32, input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(match OpCode::from_code(code) {
            Some(OpCode::Create) => Self::Create(decode_create(OpCode::Create, input)?),
            Some(OpCode::Create2) => Self::Create(decode_create(OpCode::Create2, input)?),
            Some(OpCode::CreateContainer) => {
                Self::Create(decode_create(OpCode::CreateContainer, input)?)
            }
            Some(OpCode::CreateTtl) => Self::Create(decode_create_ttl(input)?),
            Some(OpCode::Delete) => Self::Delete(Jute::decode(input)?),
            Some(OpCode::SetData) => Self::SetData(Jute::decode(input)?),
            Some(OpCode::Check) => Self::Check(Jute::decode(input)?),
            Some(OpCode::GetData) => Self::GetData(Jute::decode(input)?),
            Some(OpCode::GetChildren) => Self::GetChildren(Jute::decode(input)?),
            _ => return Err(DecodeError::Value(code)),
        })
    }
}

/// Decodes a create operation in a multi request. The flags determine the type of znode to create.
/// Like Apache ZooKeeper 3.9, this rejects unknown flags, TTL flags without a TTL, and a null ACL
/// during decoding (client-protocol.md 5.2).
pub(crate) fn decode_create(op: OpCode, input: &mut Decoder<'_>) -> Result<Create, DecodeError> {
    let create = Create::new(op, Jute::decode(input)?);
    if create.acl.is_none() {
        return Err(DecodeError::Null);
    }
    let op = match CreateMode::from_flags(create.flags) {
        None => return Err(DecodeError::Value(create.flags)),
        Some(mode) if mode.is_ttl() => return Err(DecodeError::Value(create.flags)),
        Some(CreateMode::Container) => OpCode::CreateContainer,
        Some(_) => op,
    };
    Ok(Create { op, ..create })
}

/// Decodes a createTTL operation in a multi. If its flags are unknown, the operation keeps the
/// createTTL opcode and is rejected later, during validation.
fn decode_create_ttl(input: &mut Decoder<'_>) -> Result<Create, DecodeError> {
    let create = Create::with_ttl(OpCode::CreateTtl, Jute::decode(input)?);
    Ok(match CreateMode::from_flags(create.flags) {
        Some(CreateMode::Container) => Create {
            op: OpCode::CreateContainer,
            ttl: -1,
            ..create
        },
        Some(mode) if !mode.is_ttl() => Create {
            op: OpCode::Create,
            ttl: -1,
            ..create
        },
        Some(_) | None => create,
    })
}

/// A decoded request, classified by how it is processed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// A request that produces a transaction.
    Write(WriteOperation),
    /// A request that completes once the receiving server has caught up with the leader.
    Sync(SyncRequest),
    /// A request that is served from the receiving server's local state.
    Read(ReadOperation),
    /// A request that changes the connection's watches.
    Watch(WatchChange),
}

/// A request that produces a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "variants are named after their operations")]
pub enum WriteOperation {
    Create(Create),
    Delete(DeleteRequest),
    SetData(SetDataRequest),
    SetAcl(SetAclRequest),
    Multi(Vec<MultiOp>),
    Reconfig(ReconfigRequest),
    CloseSession,
    /// A write that uses ClickHouse's extensions. [`Request::decode`] never returns it.
    Extended(Arc<ExtendedWrite>),
}

/// A read-only request. Some reads can also set a watch.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "variants are named after their operations")]
pub enum ReadOperation {
    Exists(ReadRequest),
    GetData(ReadRequest),
    GetAcl(PathRequest),
    GetChildren(ReadRequest),
    GetChildren2(ReadRequest),
    GetAllChildrenNumber(PathRequest),
    GetEphemerals(GetEphemeralsRequest),
    MultiRead(Vec<MultiOp>),
    Ping,
    CheckWatches(WatchesRequest),
    WhoAmI,
}

/// A request that changes the connection's watches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchChange {
    /// A removeWatches request.
    Remove(WatchesRequest),
    /// A setWatches or setWatches2 request.
    Set(SetWatches2),
    /// An addWatch request.
    Add(AddWatchRequest),
}

impl Request {
    /// Returns the path that the request targets, or `None` if it has no path or several.
    #[inline]
    pub fn path(&self) -> Option<&str> {
        match self {
            Self::Write(write) => write.path(),
            Self::Sync(sync) => sync.path.as_deref(),
            Self::Read(read) => read.path(),
            Self::Watch(WatchChange::Remove(request)) => request.path.as_deref(),
            Self::Watch(WatchChange::Add(request)) => request.path.as_deref(),
            Self::Watch(WatchChange::Set(_)) => None,
        }
    }

    /// Decodes the body of `op`. Returns `None` if clients may not send this operation, or if the
    /// connection handles it outside the request pipeline (auth and sasl).
    #[inline]
    pub fn decode(op: OpCode, input: &mut Decoder<'_>) -> Option<Result<Self, DecodeError>> {
        Some(match op {
            OpCode::Create | OpCode::Create2 | OpCode::CreateContainer => {
                decode_write_request(input, |request| {
                    WriteOperation::Create(Create::new(op, request))
                })
            }
            OpCode::CreateTtl => decode_write_request(input, |request| {
                WriteOperation::Create(Create::with_ttl(op, request))
            }),
            OpCode::Delete => decode_write_request(input, WriteOperation::Delete),
            OpCode::SetData => decode_write_request(input, WriteOperation::SetData),
            OpCode::SetAcl => decode_write_request(input, WriteOperation::SetAcl),
            OpCode::Multi => decode_multi(input).map(|ops| Self::Write(WriteOperation::Multi(ops))),
            OpCode::Reconfig => decode_write_request(input, WriteOperation::Reconfig),
            OpCode::CloseSession => Ok(Self::Write(WriteOperation::CloseSession)),
            OpCode::Sync => Jute::decode(input).map(Self::Sync),
            OpCode::Exists => decode_read_request(input, ReadOperation::Exists),
            OpCode::GetData => decode_read_request(input, ReadOperation::GetData),
            OpCode::GetAcl => decode_read_request(input, ReadOperation::GetAcl),
            OpCode::GetChildren => decode_read_request(input, ReadOperation::GetChildren),
            OpCode::GetChildren2 => decode_read_request(input, ReadOperation::GetChildren2),
            OpCode::GetAllChildrenNumber => {
                decode_read_request(input, ReadOperation::GetAllChildrenNumber)
            }
            OpCode::GetEphemerals => decode_read_request(input, ReadOperation::GetEphemerals),
            OpCode::MultiRead => {
                MultiOp::decode_all(input).map(|ops| Self::Read(ReadOperation::MultiRead(ops)))
            }
            OpCode::Ping => Ok(Self::Read(ReadOperation::Ping)),
            OpCode::CheckWatches => decode_read_request(input, ReadOperation::CheckWatches),
            OpCode::WhoAmI => Ok(Self::Read(ReadOperation::WhoAmI)),
            OpCode::RemoveWatches => decode_watch_request(input, WatchChange::Remove),
            OpCode::SetWatches => decode_watch_request(input, |request: SetWatches| {
                WatchChange::Set(request.into())
            }),
            OpCode::SetWatches2 => decode_watch_request(input, WatchChange::Set),
            OpCode::AddWatch => decode_watch_request(input, WatchChange::Add),
            OpCode::CreateSession
            | OpCode::Error
            | OpCode::Notification
            | OpCode::Check
            | OpCode::DeleteContainer
            | OpCode::Auth
            | OpCode::Sasl => return None,
        })
    }
}

impl WriteOperation {
    /// Returns the path that the write targets, or `None` if it has no path or several.
    #[inline]
    pub fn path(&self) -> Option<&str> {
        match self {
            Self::Create(request) => Some(&request.path),
            Self::Delete(request) => Some(&request.path),
            Self::SetData(request) => Some(&request.path),
            Self::SetAcl(request) => Some(&request.path),
            Self::Extended(write) => write.path(),
            Self::Multi(_) | Self::Reconfig(_) | Self::CloseSession => None,
        }
    }
}

impl ReadOperation {
    fn path(&self) -> Option<&str> {
        match self {
            Self::Exists(request)
            | Self::GetData(request)
            | Self::GetChildren(request)
            | Self::GetChildren2(request) => Some(&request.path),
            Self::GetAcl(request) | Self::GetAllChildrenNumber(request) => Some(&request.path),
            Self::CheckWatches(request) => request.path.as_deref(),
            Self::GetEphemerals(_) | Self::MultiRead(_) | Self::Ping | Self::WhoAmI => None,
        }
    }

    /// Returns the path on which the read sets a watch, if any.
    pub fn watched_path(&self) -> Option<&str> {
        match self {
            Self::Exists(request)
            | Self::GetData(request)
            | Self::GetChildren(request)
            | Self::GetChildren2(request) => request.watch.then_some(&request.path),
            Self::GetAcl(_)
            | Self::GetAllChildrenNumber(_)
            | Self::GetEphemerals(_)
            | Self::MultiRead(_)
            | Self::Ping
            | Self::CheckWatches(_)
            | Self::WhoAmI => None,
        }
    }

    /// Returns whether the response size or processing cost of this read grows with the size of the
    /// tree or of the request. All other reads access a single znode.
    pub fn has_unbounded_cost(&self) -> bool {
        match self {
            Self::GetChildren(_)
            | Self::GetChildren2(_)
            | Self::GetAllChildrenNumber(_)
            | Self::GetEphemerals(_)
            | Self::MultiRead(_) => true,
            Self::Exists(_)
            | Self::GetData(_)
            | Self::GetAcl(_)
            | Self::Ping
            | Self::CheckWatches(_)
            | Self::WhoAmI => false,
        }
    }
}

#[inline]
fn decode_write_request<T: Jute>(
    input: &mut Decoder<'_>,
    constructor: impl FnOnce(T) -> WriteOperation,
) -> Result<Request, DecodeError> {
    T::decode(input).map(|body| Request::Write(constructor(body)))
}

fn decode_read_request<T: Jute>(
    input: &mut Decoder<'_>,
    constructor: impl FnOnce(T) -> ReadOperation,
) -> Result<Request, DecodeError> {
    T::decode(input).map(|body| Request::Read(constructor(body)))
}

fn decode_watch_request<T: Jute>(
    input: &mut Decoder<'_>,
    constructor: impl FnOnce(T) -> WatchChange,
) -> Result<Request, DecodeError> {
    T::decode(input).map(|body| Request::Watch(constructor(body)))
}

fn decode_multi(input: &mut Decoder<'_>) -> Result<Vec<MultiOp>, DecodeError> {
    let ops = MultiOp::decode_all(input)?;
    match ops.first() {
        Some(first) if first.is_read() => Err(DecodeError::Value(first.op().code())),
        _ => Ok(ops),
    }
}

impl From<SetWatches> for SetWatches2 {
    fn from(request: SetWatches) -> Self {
        Self {
            relative_zxid: request.relative_zxid,
            data_watches: request.data_watches,
            exist_watches: request.exist_watches,
            child_watches: request.child_watches,
            persistent_watches: Vec::new(),
            persistent_recursive_watches: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Acl;

    fn build_create(op: OpCode, flags: i32, ttl: i64) -> Create {
        let acl = Some(vec![Acl::world(31).into()]);
        Create {
            op,
            path: "/m".into(),
            data: None,
            acl,
            flags,
            ttl,
        }
    }

    #[track_caller]
    fn check_multi(ops: &[MultiOp], decoded: Result<&[MultiOp], DecodeError>) {
        let mut bytes = Vec::new();
        MultiOp::encode_all(ops, &mut bytes);
        let read = MultiOp::decode_all(&mut Decoder::new(&bytes));
        assert_eq!(read.as_deref(), decoded.as_ref().copied());
    }

    /// Asserts that the create operation `request` is decoded as `expected` when it is part of a
    /// multi.
    #[track_caller]
    fn check_create(request: Create, expected: Result<Create, DecodeError>) {
        let expected = expected.map(|create| [MultiOp::Create(create)]);
        check_multi(
            &[MultiOp::Create(request)],
            expected.as_ref().map(|ops| &ops[..]).map_err(|e| *e),
        );
    }

    #[test]
    fn flags_determine_create_type_in_multi() {
        use OpCode::{Create as C, Create2 as C2, CreateContainer as CC, CreateTtl as CT};
        for op in [C, C2, CC] {
            check_create(build_create(op, 4, -1), Ok(build_create(CC, 4, -1)));
            check_create(build_create(op, 3, -1), Ok(build_create(op, 3, -1)));
            check_create(build_create(op, 5, -1), Err(DecodeError::Value(5)));
            check_create(build_create(op, 9, -1), Err(DecodeError::Value(9)));
            check_create(
                Create {
                    acl: None,
                    ..build_create(op, 0, -1)
                },
                Err(DecodeError::Null),
            );
        }
        check_create(build_create(CT, 0, 9), Ok(build_create(C, 0, -1)));
        check_create(build_create(CT, 4, 9), Ok(build_create(CC, 4, -1)));
        check_create(build_create(CT, 6, 9), Ok(build_create(CT, 6, 9)));
        check_create(build_create(CT, 7, 9), Ok(build_create(CT, 7, 9)));
        check_create(
            Create {
                acl: None,
                ..build_create(CT, 5, 9)
            },
            Ok(Create {
                acl: None,
                ..build_create(CT, 5, 9)
            }),
        );
    }

    #[test]
    fn multi_rejects_mixed_reads_and_writes() {
        let read = MultiOp::GetData(ReadRequest {
            path: "/a".into(),
            watch: true,
        });
        let write = MultiOp::Delete(DeleteRequest {
            path: "/a".into(),
            version: 1,
        });
        check_multi(&[], Ok(&[]));
        check_multi(
            &[read.clone(), read.clone()],
            Ok(&[read.clone(), read.clone()]),
        );
        check_multi(&[read.clone(), write.clone()], Err(DecodeError::Value(2)));
        check_multi(&[write, read], Err(DecodeError::Value(4)));
    }

    #[test]
    fn only_done_flag_terminates_multi() {
        let bytes = [0, 0, 0, 5, 1, 0, 0, 0, 7];
        assert_eq!(MultiOp::decode_all(&mut Decoder::new(&bytes)), Ok(vec![]));
        assert_eq!(
            MultiOp::decode_all(&mut Decoder::new(&[])),
            Err(DecodeError::End)
        );
    }

    #[test]
    fn server_only_opcodes_are_not_decoded() {
        for op in [
            OpCode::CreateSession,
            OpCode::DeleteContainer,
            OpCode::Check,
            OpCode::Error,
        ] {
            assert_eq!(Request::decode(op, &mut Decoder::new(&[0; 64])), None);
        }
    }

    proptest! {
        #[test]
        fn random_bytes_never_panic(
            op in proptest::sample::select(OpCode::ALL),
            bytes in proptest::collection::vec(any::<u8>(), 0..80),
        ) {
            let _ = Request::decode(op, &mut Decoder::new(&bytes));
        }
    }
}
