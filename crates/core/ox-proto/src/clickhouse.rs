//! ClickHouse Keeper's extensions to the client protocol: feature flags and operations 500 to 507.
//!
//! These opcodes are not [`OpCode`]s, because they never appear in a transaction, and are unknown
//! to a server without the extensions. Source: `docs/internals/clickhouse.md`.

use ox_jute::{DecodeError, Decoder, Jute, records};

use crate::request_body::decode_create;
use crate::{
    CheckVersionRequest, Create, DeleteRequest, MultiHeader, MultiOp, OpCode, ReadRequest, Stat,
};

/// Lists the children of one kind.
pub const FILTERED_LIST: i32 = 500;
/// Fails if a znode exists.
pub const CHECK_NOT_EXISTS: i32 = 501;
/// Creates a znode unless it exists.
pub const CREATE_IF_NOT_EXISTS: i32 = 502;
/// Deletes a subtree.
pub const REMOVE_RECURSIVE: i32 = 503;
/// Fails unless a znode has the given stat.
pub const CHECK_STAT: i32 = 504;
/// Deletes a znode if that is possible.
pub const TRY_REMOVE: i32 = 505;
/// Lists children with their stats and data.
pub const LIST_WITH_STATS_AND_DATA: i32 = 506;
/// Lists all descendants.
pub const LIST_RECURSIVE: i32 = 507;

macro_rules! features {
    ($($name:ident $text:literal,)*) => {
        /// A feature that a server can offer. Its discriminant is the number of its flag.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $(#[doc = concat!("The `", $text, "` flag.")] $name,)*
        }

        impl Feature {
            /// All features, in flag order.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// Returns ClickHouse Keeper's name for the feature.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }
        }
    };
}

features! {
    FilteredList "filtered_list",
    MultiRead "multi_read",
    CheckNotExists "check_not_exists",
    CreateIfNotExists "create_if_not_exists",
    RemoveRecursive "remove_recursive",
    MultiWatches "multi_watches",
    CheckStat "check_stat",
    PersistentWatches "persistent_watches",
    CreateWithStats "create_with_stats",
    TryRemove "try_remove",
    ListWithStatAndData "list_with_stat_and_data",
    GetChildrenRecursive "get_children_recursive",
    CreateTtl "create_ttl",
    CreateContainer "create_container",
    MaxRequestSize "max_request_size",
    ListWithOptions "list_with_options",
}

/// A set of features.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FeatureSet(u16);

impl FeatureSet {
    fn bit(feature: Feature) -> u16 {
        0x8000 >> feature as u16
    }

    /// Returns this set with `features` added.
    pub fn with(self, features: &[Feature]) -> Self {
        Self((features.iter()).fold(self.0, |bits, &feature| bits | Self::bit(feature)))
    }

    pub fn contains(self, feature: Feature) -> bool {
        self.0 & Self::bit(feature) != 0
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns the data of `/keeper/feature_flags`.
    pub fn to_bytes(self) -> [u8; 2] {
        self.0.to_be_bytes()
    }
}

records! {
    /// The body of a recursive operation. `limit` is an unsigned number of znodes.
    RecursiveRequest { path: String, limit: i32 }

    /// Checks a znode's version, and each field of `stat` that is not -1.
    CheckStatRequest { path: String, version: i32, stat: Stat }
}

impl RecursiveRequest {
    /// Returns the maximum number of znodes that the client allows.
    pub fn max_znodes(&self) -> usize {
        usize::try_from(self.limit.cast_unsigned()).unwrap_or(usize::MAX)
    }
}

/// An operation of an [`ExtendedWrite`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "variants are named after their operations")]
pub enum WriteOp {
    /// One of ZooKeeper's own writes.
    Standard(MultiOp),
    CheckNotExists(CheckVersionRequest),
    CreateIfNotExists(Create),
    RemoveRecursive(RecursiveRequest),
    CheckStat(Box<CheckStatRequest>),
    TryRemove(DeleteRequest),
}

impl WriteOp {
    /// Returns the opcode of the request.
    pub fn code(&self) -> i32 {
        match self {
            Self::Standard(op) => op.op().code(),
            Self::CheckNotExists(_) => CHECK_NOT_EXISTS,
            Self::CreateIfNotExists(_) => CREATE_IF_NOT_EXISTS,
            Self::RemoveRecursive(_) => REMOVE_RECURSIVE,
            Self::CheckStat(_) => CHECK_STAT,
            Self::TryRemove(_) => TRY_REMOVE,
        }
    }

    /// Returns the target path.
    pub fn path(&self) -> &str {
        match self {
            Self::Standard(op) => op.path(),
            Self::CheckNotExists(request) => &request.path,
            Self::CreateIfNotExists(create) => &create.path,
            Self::RemoveRecursive(request) => &request.path,
            Self::CheckStat(request) => &request.path,
            Self::TryRemove(request) => &request.path,
        }
    }

    /// Returns the create request, if the operation can create a znode.
    pub fn as_create(&self) -> Option<&Create> {
        match self {
            Self::Standard(MultiOp::Create(create)) | Self::CreateIfNotExists(create) => {
                Some(create)
            }
            _ => None,
        }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Standard(op) => op.encode(out),
            Self::CheckNotExists(request) => request.encode(out),
            Self::CreateIfNotExists(create) => create.encode(out),
            Self::RemoveRecursive(request) => request.encode(out),
            Self::CheckStat(request) => request.encode(out),
            Self::TryRemove(request) => request.encode(out),
        }
    }

    fn decode(code: i32, input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(match code {
            CHECK_NOT_EXISTS => Self::CheckNotExists(Jute::decode(input)?),
            CREATE_IF_NOT_EXISTS => Self::CreateIfNotExists(decode_create(OpCode::Create, input)?),
            REMOVE_RECURSIVE => Self::RemoveRecursive(Jute::decode(input)?),
            CHECK_STAT => Self::CheckStat(Box::new(Jute::decode(input)?)),
            TRY_REMOVE => Self::TryRemove(Jute::decode(input)?),
            _ => match MultiOp::decode(code, input)? {
                op if op.is_read() => return Err(DecodeError::Value(code)),
                op => Self::Standard(op),
            },
        })
    }
}

/// A single extended write, or a multi that may contain some.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants are the two forms of request")]
pub enum ExtendedWrite {
    Single(WriteOp),
    Multi(Vec<WriteOp>),
}

impl ExtendedWrite {
    /// Returns the operations in request order.
    pub fn ops(&self) -> &[WriteOp] {
        match self {
            Self::Single(op) => std::slice::from_ref(op),
            Self::Multi(ops) => ops,
        }
    }

    /// Returns the opcode of the request.
    pub fn code(&self) -> i32 {
        match self {
            Self::Single(op) => op.code(),
            Self::Multi(_) => OpCode::Multi.code(),
        }
    }

    /// Returns the target path, unless the request is a multi.
    pub fn path(&self) -> Option<&str> {
        match self {
            Self::Single(op) => Some(op.path()),
            Self::Multi(_) => None,
        }
    }

    /// Encodes the request body.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Single(op) => op.encode(out),
            Self::Multi(ops) => encode_multi(ops, WriteOp::code, WriteOp::encode, out),
        }
    }

    /// Decodes the body of a request with the opcode `code`.
    pub fn decode(code: i32, input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        if code == OpCode::Multi.code() {
            decode_multi(input, WriteOp::decode).map(Self::Multi)
        } else {
            WriteOp::decode(code, input).map(Self::Single)
        }
    }
}

/// The children that a list returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "variants are named after the kinds of znode")]
pub enum ListFilter {
    All = 0,
    Persistent = 1,
    Ephemeral = 2,
}

/// The details that a list returns for each child.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "fields are named after the details")]
pub struct ListDetails {
    pub stats: bool,
    pub data: bool,
}

/// An operation of an [`ExtendedRead`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "variants are named after their operations")]
pub enum ReadOp {
    Exists(ReadRequest),
    GetData(ReadRequest),
    GetChildren(ReadRequest),
    GetChildren2(ReadRequest),
    FilteredList(ReadRequest, ListFilter),
    ListWithDetails(ReadRequest, ListFilter, ListDetails),
    ListRecursive(RecursiveRequest),
}

impl ReadOp {
    /// Returns the opcode of the request.
    pub fn code(&self) -> i32 {
        match self {
            Self::Exists(_) => OpCode::Exists.code(),
            Self::GetData(_) => OpCode::GetData.code(),
            Self::GetChildren(_) => OpCode::GetChildren.code(),
            Self::GetChildren2(_) => OpCode::GetChildren2.code(),
            Self::FilteredList(..) => FILTERED_LIST,
            Self::ListWithDetails(..) => LIST_WITH_STATS_AND_DATA,
            Self::ListRecursive(_) => LIST_RECURSIVE,
        }
    }

    /// Returns the opcode of the result in a multiRead.
    pub fn result_code(&self) -> i32 {
        match self {
            Self::FilteredList(..) => OpCode::GetChildren2.code(),
            _ => self.code(),
        }
    }

    /// Returns the target path.
    pub fn path(&self) -> &str {
        self.path_and_watch().0
    }

    /// Returns whether the operation asks for a watch.
    pub fn sets_watch(&self) -> bool {
        self.path_and_watch().1
    }

    fn path_and_watch(&self) -> (&str, bool) {
        match self {
            Self::Exists(read)
            | Self::GetData(read)
            | Self::GetChildren(read)
            | Self::GetChildren2(read)
            | Self::FilteredList(read, _)
            | Self::ListWithDetails(read, ..) => (&read.path, read.watch),
            Self::ListRecursive(request) => (&request.path, false),
        }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Exists(read)
            | Self::GetData(read)
            | Self::GetChildren(read)
            | Self::GetChildren2(read) => read.encode(out),
            Self::FilteredList(read, filter) => {
                read.encode(out);
                out.push(*filter as u8);
            }
            Self::ListWithDetails(read, filter, details) => {
                read.encode(out);
                out.extend([*filter as u8, details.stats.into(), details.data.into()]);
            }
            Self::ListRecursive(request) => request.encode(out),
        }
    }

    fn decode(code: i32, input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(match (code, OpCode::from_code(code)) {
            (_, Some(OpCode::Exists)) => Self::Exists(Jute::decode(input)?),
            (_, Some(OpCode::GetData)) => Self::GetData(Jute::decode(input)?),
            (_, Some(OpCode::GetChildren)) => Self::GetChildren(Jute::decode(input)?),
            (_, Some(OpCode::GetChildren2)) => Self::GetChildren2(Jute::decode(input)?),
            (FILTERED_LIST, _) => Self::FilteredList(Jute::decode(input)?, decode_filter(input)?),
            (LIST_WITH_STATS_AND_DATA, _) => {
                let (read, filter) = (Jute::decode(input)?, decode_filter(input)?);
                let (stats, data) = (input.read_bool()?, input.read_bool()?);
                Self::ListWithDetails(read, filter, ListDetails { stats, data })
            }
            (LIST_RECURSIVE, _) => Self::ListRecursive(Jute::decode(input)?),
            _ => return Err(DecodeError::Value(code)),
        })
    }
}

fn decode_filter(input: &mut Decoder<'_>) -> Result<ListFilter, DecodeError> {
    match input.read_byte()? {
        0 => Ok(ListFilter::All),
        1 => Ok(ListFilter::Persistent),
        2 => Ok(ListFilter::Ephemeral),
        other => Err(DecodeError::Value(other.into())),
    }
}

/// A single read, or a multiRead in ClickHouse's form.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants are the two forms of request")]
pub enum ExtendedRead {
    Single(ReadOp),
    Multi(Vec<ReadOp>),
}

impl ExtendedRead {
    /// Returns the operations in request order.
    pub fn ops(&self) -> &[ReadOp] {
        match self {
            Self::Single(op) => std::slice::from_ref(op),
            Self::Multi(ops) => ops,
        }
    }

    /// Returns the opcode of the request.
    pub fn code(&self) -> i32 {
        match self {
            Self::Single(op) => op.code(),
            Self::Multi(_) => OpCode::MultiRead.code(),
        }
    }

    /// Returns the target path, unless the request is a multiRead.
    pub fn path(&self) -> Option<&str> {
        match self {
            Self::Single(op) => Some(op.path()),
            Self::Multi(_) => None,
        }
    }

    /// Encodes the request body.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Single(op) => op.encode(out),
            Self::Multi(ops) => encode_multi(ops, ReadOp::code, ReadOp::encode, out),
        }
    }

    /// Decodes the body of a request with the opcode `code`.
    pub fn decode(code: i32, input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        if code == OpCode::MultiRead.code() {
            decode_multi(input, ReadOp::decode).map(Self::Multi)
        } else {
            ReadOp::decode(code, input).map(Self::Single)
        }
    }
}

fn encode_multi<T>(
    ops: &[T],
    code: fn(&T) -> i32,
    encode: fn(&T, &mut Vec<u8>),
    out: &mut Vec<u8>,
) {
    for op in ops {
        MultiHeader {
            r#type: code(op),
            done: false,
            err: -1,
        }
        .encode(out);
        encode(op, out);
    }
    MultiHeader::TERMINATOR.encode(out);
}

fn decode_multi<T>(
    input: &mut Decoder<'_>,
    decode: fn(i32, &mut Decoder<'_>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let mut ops = Vec::new();
    loop {
        match MultiHeader::decode(input)? {
            MultiHeader { done: true, .. } => return Ok(ops),
            header => ops.push(decode(header.r#type, input)?),
        }
    }
}
