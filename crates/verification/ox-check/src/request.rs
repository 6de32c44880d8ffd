//! Client requests and their results.
//!
//! Paths, data and ACLs are reference-counted so that a recorder can share them. Source:
//! client-protocol.md 4 to 7.

use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AclEntry {
    /// The permission bits: READ 1, WRITE 2, CREATE 4, DELETE 8, ADMIN 16.
    pub perms: i32,
    /// The scheme, such as `world`, `digest`, `ip` or `super`.
    pub scheme: Arc<str>,
    /// The ID within the scheme, such as `anyone`, `user:hash` or an address.
    pub id: Arc<str>,
}

impl AclEntry {
    pub fn new(perms: i32, scheme: &str, id: &str) -> Self {
        Self {
            perms,
            scheme: scheme.into(),
            id: id.into(),
        }
    }
}

/// Returns the ACL that grants all permissions to everyone.
pub fn open_acl() -> Arc<[AclEntry]> {
    Arc::new([AclEntry::new(31, "world", "anyone")])
}

/// The ZooKeeper error codes that the checker interprets. All other codes are only compared for
/// equality.
pub mod error {
    /// The operation was skipped because an earlier one in the multi failed.
    pub const RUNTIME_INCONSISTENCY: i32 = -2;
    /// The request cannot be decoded.
    pub const MARSHALLING_ERROR: i32 = -5;
    /// The operation is unknown or disabled.
    pub const UNIMPLEMENTED: i32 = -6;
    /// The path, mode or TTL is invalid.
    pub const BAD_ARGUMENTS: i32 = -8;
    /// The znode, or the parent of a znode to be created, does not exist.
    pub const NO_NODE: i32 = -101;
    /// The ACL does not permit the operation.
    pub const NO_AUTH: i32 = -102;
    /// The version does not match.
    pub const BAD_VERSION: i32 = -103;
    pub const NO_CHILDREN_FOR_EPHEMERALS: i32 = -108;
    /// The znode already exists.
    pub const NODE_EXISTS: i32 = -110;
    /// The znode has children.
    pub const NOT_EMPTY: i32 = -111;
    /// The session has expired or is closing.
    pub const SESSION_EXPIRED: i32 = -112;
    /// The ACL is invalid.
    pub const INVALID_ACL: i32 = -114;
    /// The session has moved to another server.
    pub const SESSION_MOVED: i32 = -118;
    /// A hard quota would be exceeded.
    pub const QUOTA_EXCEEDED: i32 = -125;

    /// Returns whether `code` reports the state of the session, regardless of the tree.
    pub(crate) fn is_session_error(code: i32) -> bool {
        matches!(code, SESSION_EXPIRED | SESSION_MOVED)
    }
}

/// The type of znode to create.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CreateMode {
    Persistent,
    /// Deleted when its session ends.
    Ephemeral,
    /// Persistent, with a sequence number appended to the name.
    PersistentSequential,
    /// Ephemeral, with a sequence number appended to the name.
    EphemeralSequential,
    /// Deleted by the server some time after its last child is deleted.
    Container,
    /// Deleted by the server if it has no children and is unmodified for this many milliseconds.
    Ttl(i64),
    /// Like [`Self::Ttl`], with a sequence number appended to the name.
    SequentialTtl(i64),
}

impl CreateMode {
    pub fn is_sequential(self) -> bool {
        matches!(
            self,
            Self::PersistentSequential | Self::EphemeralSequential | Self::SequentialTtl(_)
        )
    }
}

/// The type of watch that a removeWatches request removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WatchKind {
    /// One-shot watches on children.
    Children,
    /// One-shot watches on data.
    Data,
    Any,
    /// Persistent watches.
    Persistent,
    /// Persistent recursive watches.
    Recursive,
}

/// The watches that a client restores on a new connection. The fields are in the same order as in
/// the wire format.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SetWatches {
    /// The highest zxid the client has seen.
    pub relative_zxid: i64,
    /// Data watches on znodes that existed.
    pub data: Vec<Arc<str>>,
    /// Data watches on znodes that did not exist.
    pub exist: Vec<Arc<str>>,
    /// Child watches.
    pub child: Vec<Arc<str>>,
    /// Persistent watches.
    pub persistent: Vec<Arc<str>>,
    /// Persistent recursive watches.
    pub recursive: Vec<Arc<str>>,
}

/// One of ClickHouse's extended writes, without its path.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "named after the operations and their fields")]
pub enum ExtendedWrite {
    CheckNotExists {
        version: i32,
    },
    CreateIfNotExists {
        data: Option<Arc<[u8]>>,
        acl: Arc<[AclEntry]>,
        mode: CreateMode,
    },
    RemoveRecursive {
        limit: usize,
    },
    CheckStat {
        version: i32,
        stat: Stat,
    },
    TryRemove {
        version: i32,
    },
}

/// A client request. A version of -1 matches any version.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "named after the operations and their fields")]
pub enum Request {
    Create {
        path: Arc<str>,
        data: Option<Arc<[u8]>>,
        acl: Arc<[AclEntry]>,
        mode: CreateMode,
    },
    Delete {
        path: Arc<str>,
        version: i32,
    },
    SetData {
        path: Arc<str>,
        data: Option<Arc<[u8]>>,
        version: i32,
    },
    SetAcl {
        path: Arc<str>,
        acl: Arc<[AclEntry]>,
        version: i32,
    },
    /// A version check, which is valid only in a multi.
    Check {
        path: Arc<str>,
        version: i32,
    },
    Multi(Vec<Self>),
    /// One of ClickHouse's extended writes, alone or in a multi.
    Extended {
        path: Arc<str>,
        write: ExtendedWrite,
    },
    /// A write request that the server cannot decode.
    OtherWrite,
    GetData {
        path: Arc<str>,
        watch: bool,
    },
    Exists {
        path: Arc<str>,
        watch: bool,
    },
    /// A getChildren request, or a getChildren2 request if the response includes a `Stat`.
    GetChildren {
        path: Arc<str>,
        watch: bool,
    },
    GetAcl {
        path: Arc<str>,
    },
    GetAllChildrenNumber {
        path: Arc<str>,
    },
    GetEphemerals {
        prefix: Arc<str>,
    },
    /// ClickHouse's list of all children, or of those that are or are not `ephemeral`.
    FilteredList {
        path: Arc<str>,
        watch: bool,
        ephemeral: Option<bool>,
        stats: bool,
        data: bool,
    },
    /// ClickHouse's list of at most `limit` descendants.
    ListRecursive {
        path: Arc<str>,
        limit: usize,
    },
    /// A batch of reads.
    MultiRead(Vec<Self>),
    Sync {
        path: Arc<str>,
    },
    AddWatch {
        path: Arc<str>,
        recursive: bool,
    },
    RemoveWatches {
        path: Arc<str>,
        kind: WatchKind,
    },
    SetWatches(Box<SetWatches>),
    Ping,
    CloseSession,
}

impl Request {
    /// Returns whether the request produces a transaction.
    pub fn is_write(&self) -> bool {
        matches!(
            self,
            Self::Create { .. }
                | Self::Delete { .. }
                | Self::SetData { .. }
                | Self::SetAcl { .. }
                | Self::Check { .. }
                | Self::Multi(_)
                | Self::Extended { .. }
                | Self::OtherWrite
                | Self::CloseSession
        )
    }

    /// Returns the operations of a multi or a multiRead, or else the request itself.
    pub fn parts(&self) -> &[Self] {
        match self {
            Self::Multi(parts) | Self::MultiRead(parts) => parts,
            single => std::slice::from_ref(single),
        }
    }

    /// Returns whether the request is or contains one of ClickHouse's extended writes.
    pub fn is_extended_write(&self) -> bool {
        (self.parts().iter()).any(|part| matches!(part, Self::Extended { .. }))
    }

    /// Pairs each of the [`parts`](Self::parts) with its own outcome, given that of the request.
    pub fn parts_with_outcomes<'a>(
        &'a self,
        outcome: &'a RequestOutcome,
    ) -> impl Iterator<Item = (&'a Self, &'a RequestOutcome)> {
        let outcomes = match (self, outcome) {
            (_, RequestOutcome::Ok(Response::Multi(outcomes))) => outcomes,
            (Self::Multi(_) | Self::MultiRead(_), _) => &[][..],
            (_, single) => std::slice::from_ref(single),
        };
        self.parts().iter().zip(outcomes)
    }

    /// Returns the znode path that the request operates on, if any.
    pub fn path(&self) -> Option<&Arc<str>> {
        match self {
            Self::Create { path, .. }
            | Self::Delete { path, .. }
            | Self::SetData { path, .. }
            | Self::SetAcl { path, .. }
            | Self::Check { path, .. }
            | Self::GetData { path, .. }
            | Self::Exists { path, .. }
            | Self::GetChildren { path, .. }
            | Self::Extended { path, .. }
            | Self::FilteredList { path, .. }
            | Self::ListRecursive { path, .. }
            | Self::GetAcl { path }
            | Self::GetAllChildrenNumber { path }
            | Self::GetEphemerals { prefix: path }
            | Self::Sync { path }
            | Self::AddWatch { path, .. }
            | Self::RemoveWatches { path, .. } => Some(path),
            Self::Multi(_)
            | Self::OtherWrite
            | Self::MultiRead(_)
            | Self::SetWatches(_)
            | Self::Ping
            | Self::CloseSession => None,
        }
    }
}

/// A znode's metadata as sent to clients. `cversion` counts both child creations and deletions, and
/// the ephemeral owner of a container node is 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "named after the fields of ZooKeeper's stat")]
pub struct Stat {
    pub czxid: i64,
    pub mzxid: i64,
    pub ctime: i64,
    pub mtime: i64,
    pub version: i32,
    pub cversion: i32,
    pub aversion: i32,
    pub ephemeral_owner: i64,
    pub data_length: i32,
    pub num_children: i32,
    pub pzxid: i64,
}

/// The stats and the data of listed children, in the order of their names. Each is empty unless it
/// was requested.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "named after the details")]
pub struct ChildDetails {
    pub stats: Vec<Stat>,
    pub data: Vec<Option<Arc<[u8]>>>,
}

/// The body of a successful response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// The response has no body, or only echoes the request.
    Done,
    /// The path returned by create.
    Path(Arc<str>),
    /// The result of create2, createContainer or createTTL.
    Created(Arc<str>, Stat),
    /// The result of setData, setACL or exists.
    Stat(Stat),
    /// The result of getData.
    Data(Option<Arc<[u8]>>, Stat),
    /// The result of getChildren or getChildren2, with names in any order.
    Children(Vec<Arc<str>>, Option<Stat>),
    /// The result of a filtered list, with names in any order.
    List(Vec<Arc<str>>, Stat, Box<ChildDetails>),
    /// The result of getACL.
    Acl(Arc<[AclEntry]>, Stat),
    /// The result of getAllChildrenNumber.
    Number(i32),
    /// The result of getEphemerals, in any order, or of a recursive list.
    Paths(Vec<Arc<str>>),
    /// The results of multi or multiRead. In a failed multi every result is an error, and the
    /// operations before the failed one have error code 0.
    Multi(Vec<RequestOutcome>),
}

/// The outcome of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestOutcome {
    Ok(Response),
    /// The request failed with this error code.
    Error(i32),
    /// No response was received, so the request may or may not have taken effect.
    Unknown,
}
