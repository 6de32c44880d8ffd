//! Transactions, as stored in the log and sent from the leader to learners.
//!
//! Source: `org.apache.zookeeper.server.util.SerializeUtils`; storage.md 4.

use bytes::Bytes;
use ox_jute::{DecodeError, Decoder, Jute, end_frame, records, start_frame};

use crate::{Acl, OpCode, SessionId, Zxid};

records! {
    /// Creates a znode. `parent_cversion` is the new cversion to store for the parent; if it is -1,
    /// the current cversion is incremented instead.
    CreateTxn {
        path: String,
        data: Option<Bytes>,
        acl: Vec<Acl>,
        ephemeral: bool,
        parent_cversion: i32,
    }

    /// Creates a container node.
    CreateContainerTxn { path: String, data: Option<Bytes>, acl: Vec<Acl>, parent_cversion: i32 }

    /// Creates a node that expires `ttl` milliseconds after its last modification.
    CreateTtlTxn {
        path: String,
        data: Option<Bytes>,
        acl: Vec<Acl>,
        parent_cversion: i32,
        ttl: i64,
    }

    /// Deletes a znode.
    DeleteTxn { path: String }

    /// Replaces a znode's data. `version` is the new version.
    SetDataTxn { path: String, data: Option<Bytes>, version: i32 }

    /// Replaces a znode's ACL. `version` is the new aversion.
    SetAclTxn { path: String, acl: Vec<Acl>, version: i32 }

    /// A no-op that records a version check in a multi.
    CheckVersionTxn { path: String, version: i32 }

    /// Creates a session with the given timeout in milliseconds.
    CreateSessionTxn { timeout_ms: i32 }

    /// Records a request that failed with this [`ErrorCode`](crate::ErrorCode).
    ErrorTxn { err: i32 }
}

/// Closes a session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct CloseSessionTxn {
    /// The ephemeral nodes to delete. `None` if the log was written before ZooKeeper 3.6, or with
    /// `closeSessionTxn.enabled` turned off.
    pub paths_to_delete: Option<Vec<String>>,
}

/// Several transactions that share one zxid. If any is an error, none is applied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct MultiTxn {
    /// The transactions in request order.
    pub txns: Vec<Txn>,
}

/// The body of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "variants are named after their records")]
pub enum Txn {
    Create(CreateTxn),
    Create2(CreateTxn),
    CreateContainer(CreateContainerTxn),
    CreateTtl(CreateTtlTxn),
    Delete(DeleteTxn),
    DeleteContainer(DeleteTxn),
    SetData(SetDataTxn),
    Reconfig(SetDataTxn),
    SetAcl(SetAclTxn),
    Check(CheckVersionTxn),
    Multi(MultiTxn),
    CreateSession(CreateSessionTxn),
    CloseSession(CloseSessionTxn),
    Error(ErrorTxn),
}

impl Txn {
    /// Returns the opcode stored with the transaction.
    #[inline]
    pub fn opcode(&self) -> OpCode {
        match self {
            Self::Create(_) => OpCode::Create,
            Self::Create2(_) => OpCode::Create2,
            Self::CreateContainer(_) => OpCode::CreateContainer,
            Self::CreateTtl(_) => OpCode::CreateTtl,
            Self::Delete(_) => OpCode::Delete,
            Self::DeleteContainer(_) => OpCode::DeleteContainer,
            Self::SetData(_) => OpCode::SetData,
            Self::Reconfig(_) => OpCode::Reconfig,
            Self::SetAcl(_) => OpCode::SetAcl,
            Self::Check(_) => OpCode::Check,
            Self::Multi(_) => OpCode::Multi,
            Self::CreateSession(_) => OpCode::CreateSession,
            Self::CloseSession(_) => OpCode::CloseSession,
            Self::Error(_) => OpCode::Error,
        }
    }

    /// Returns the path that the transaction modifies, or `None` if it has no path or several.
    #[inline]
    pub fn path(&self) -> Option<&str> {
        match self {
            Self::Create(txn) | Self::Create2(txn) => Some(&txn.path),
            Self::CreateContainer(txn) => Some(&txn.path),
            Self::CreateTtl(txn) => Some(&txn.path),
            Self::Delete(txn) | Self::DeleteContainer(txn) => Some(&txn.path),
            Self::SetData(txn) | Self::Reconfig(txn) => Some(&txn.path),
            Self::SetAcl(txn) => Some(&txn.path),
            Self::Check(txn) => Some(&txn.path),
            Self::Multi(_) | Self::CreateSession(_) | Self::CloseSession(_) | Self::Error(_) => {
                None
            }
        }
    }

    /// Returns the parent's sequence counter after this transaction, if it creates a znode.
    #[inline]
    pub fn parent_cversion(&self) -> Option<i32> {
        match self {
            Self::Create(txn) | Self::Create2(txn) => Some(txn.parent_cversion),
            Self::CreateContainer(txn) => Some(txn.parent_cversion),
            Self::CreateTtl(txn) => Some(txn.parent_cversion),
            _ => None,
        }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Create(txn) | Self::Create2(txn) => txn.encode(out),
            Self::CreateContainer(txn) => txn.encode(out),
            Self::CreateTtl(txn) => txn.encode(out),
            Self::Delete(txn) | Self::DeleteContainer(txn) => txn.encode(out),
            Self::SetData(txn) | Self::Reconfig(txn) => txn.encode(out),
            Self::SetAcl(txn) => txn.encode(out),
            Self::Check(txn) => txn.encode(out),
            Self::Multi(txn) => txn.encode(out),
            Self::CreateSession(txn) => txn.encode(out),
            Self::CloseSession(txn) => {
                if let Some(paths) = &txn.paths_to_delete {
                    paths.encode(out);
                }
            }
            Self::Error(txn) => txn.encode(out),
        }
    }

    #[inline]
    fn decode(op: OpCode, input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(match op {
            OpCode::Create => Self::Create(decode_create(input)?),
            OpCode::Create2 => Self::Create2(decode_create(input)?),
            OpCode::CreateContainer => Self::CreateContainer(Jute::decode(input)?),
            OpCode::CreateTtl => Self::CreateTtl(Jute::decode(input)?),
            OpCode::Delete => Self::Delete(Jute::decode(input)?),
            OpCode::DeleteContainer => Self::DeleteContainer(Jute::decode(input)?),
            OpCode::SetData => Self::SetData(Jute::decode(input)?),
            OpCode::Reconfig => Self::Reconfig(Jute::decode(input)?),
            OpCode::SetAcl => Self::SetAcl(Jute::decode(input)?),
            OpCode::Check => Self::Check(Jute::decode(input)?),
            OpCode::Multi => Self::Multi(MultiTxn::decode(input)?),
            OpCode::CreateSession => Self::CreateSession(Jute::decode(input)?),
            OpCode::CloseSession => Self::CloseSession(decode_close_session(input)?),
            OpCode::Error => Self::Error(Jute::decode(input)?),
            OpCode::Notification
            | OpCode::Exists
            | OpCode::GetData
            | OpCode::GetAcl
            | OpCode::GetChildren
            | OpCode::Sync
            | OpCode::Ping
            | OpCode::GetChildren2
            | OpCode::CheckWatches
            | OpCode::RemoveWatches
            | OpCode::MultiRead
            | OpCode::Auth
            | OpCode::SetWatches
            | OpCode::Sasl
            | OpCode::GetEphemerals
            | OpCode::GetAllChildrenNumber
            | OpCode::SetWatches2
            | OpCode::AddWatch
            | OpCode::WhoAmI => return Err(DecodeError::Value(op.code())),
        })
    }
}

/// Decodes a create transaction. Before ZooKeeper 3.4, this record did not include the parent's
/// cversion (`CreateTxnV0`).
fn decode_create(input: &mut Decoder<'_>) -> Result<CreateTxn, DecodeError> {
    Ok(CreateTxn {
        path: input.read_string()?,
        data: input.read_buffer()?,
        acl: Jute::decode(input)?,
        ephemeral: input.read_bool()?,
        parent_cversion: match input.remaining() {
            [] => -1,
            _ => input.read_int()?,
        },
    })
}

/// Decodes a closeSession transaction in any of its three formats (storage.md 4.2). If exactly
/// twelve bytes remain and they start with the integer 2, they are treated as the transaction
/// digest and not as a path list. As a path list they would decode to two empty paths, which is not
/// valid.
fn decode_close_session(input: &mut Decoder<'_>) -> Result<CloseSessionTxn, DecodeError> {
    let paths_to_delete = match input.remaining() {
        [] => None,
        rest @ [0, 0, 0, 2, ..] if rest.len() == TxnDigest::ENCODED_LEN => None,
        _ => Some(Jute::decode(input)?),
    };
    Ok(CloseSessionTxn { paths_to_delete })
}

/// A multi transaction is encoded as a vector of (opcode, transaction) pairs.
impl Jute for MultiTxn {
    const NAME: &'static str = "MultiTxn";

    fn encode(&self, out: &mut Vec<u8>) {
        encode_count(self.txns.len(), out);
        for txn in &self.txns {
            let op = txn.opcode();
            assert!(
                may_be_in_multi(op),
                "{op:?} is not valid in a multi and would make the log unreadable"
            );
            op.code().encode(out);
            let start = start_frame(out);
            txn.encode(out);
            end_frame(out, start);
        }
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let mut txns = Vec::new();
        for _ in 0..input.read_int()? {
            let code = input.read_int()?;
            let bytes = input.read_slice()?.ok_or(DecodeError::Null)?;
            let op = OpCode::from_code(code).filter(|&op| may_be_in_multi(op));
            let op = op.ok_or(DecodeError::Value(code))?;
            txns.push(Txn::decode(
                op,
                &mut input.for_subslice(bytes).with_limit(bytes.len()),
            )?);
        }
        Ok(Self { txns })
    }
}

/// Returns whether the decoder accepts this operation in a multi.
fn may_be_in_multi(op: OpCode) -> bool {
    match op {
        OpCode::Create
        | OpCode::Create2
        | OpCode::CreateContainer
        | OpCode::CreateTtl
        | OpCode::Delete
        | OpCode::DeleteContainer
        | OpCode::SetData
        | OpCode::Check
        | OpCode::Error => true,
        // Transactions that are valid only outside a multi.
        OpCode::SetAcl
        | OpCode::Multi
        | OpCode::Reconfig
        | OpCode::CreateSession
        | OpCode::CloseSession => false,
        // Not transactions.
        OpCode::Notification
        | OpCode::Exists
        | OpCode::GetData
        | OpCode::GetAcl
        | OpCode::GetChildren
        | OpCode::Sync
        | OpCode::Ping
        | OpCode::GetChildren2
        | OpCode::CheckWatches
        | OpCode::RemoveWatches
        | OpCode::MultiRead
        | OpCode::Auth
        | OpCode::SetWatches
        | OpCode::Sasl
        | OpCode::GetEphemerals
        | OpCode::GetAllChildrenNumber
        | OpCode::SetWatches2
        | OpCode::AddWatch
        | OpCode::WhoAmI => false,
    }
}

fn encode_count(count: usize, out: &mut Vec<u8>) {
    i32::try_from(count)
        .expect("a multi's operations fit a jute int")
        .encode(out);
}

/// The header of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TxnHeader {
    /// The originating session, or [`SessionId::NONE`] for a server-generated transaction.
    pub client_id: SessionId,
    /// The xid of the client's request.
    pub cxid: i32,
    /// The transaction's position in the global order.
    pub zxid: Zxid,
    /// When the transaction was prepared, in milliseconds since the Unix epoch.
    pub time: i64,
    /// The transaction type. A failed request has the type [`OpCode::Error`], except that a failed
    /// multi keeps the multi type.
    pub op: OpCode,
}

impl Jute for TxnHeader {
    const NAME: &'static str = "TxnHeader";

    fn encode(&self, out: &mut Vec<u8>) {
        let mut bytes = [0; 32];
        self.client_id.0.store(&mut bytes[..8]);
        self.cxid.store(&mut bytes[8..12]);
        self.zxid.0.store(&mut bytes[12..20]);
        self.time.store(&mut bytes[20..28]);
        self.op.code().store(&mut bytes[28..]);
        out.extend_from_slice(&bytes);
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            client_id: Jute::decode(input)?,
            cxid: input.read_int()?,
            zxid: Jute::decode(input)?,
            time: input.read_long()?,
            op: {
                let code = input.read_int()?;
                OpCode::from_code(code).ok_or(DecodeError::Value(code))?
            },
        })
    }
}

records! {
    /// The digest of the tree after a transaction (storage.md 9).
    TxnDigest { version: i32, tree_digest: i64 }
}

impl TxnDigest {
    /// The digest format version, which has been the only one in use since ZooKeeper 3.6.
    pub const FORMAT_VERSION: i32 = 2;
    const ENCODED_LEN: usize = 12;
}

/// A complete transaction: the payload of a log entry or proposal.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TxnRecord {
    pub header: TxnHeader,
    pub txn: Txn,
    /// The tree digest after the transaction. Absent for errors, in old logs, and if digests are
    /// disabled.
    pub digest: Option<TxnDigest>,
}

impl TxnRecord {
    /// The maximum size in bytes of a transaction read from a peer or from disk, and of a string or
    /// buffer in a snapshot. If `jute.maxbuffer` is larger, it is used instead.
    ///
    /// `jute.maxbuffer` itself is enforced only by the leader and by the server that receives the
    /// request. If other members enforced it too, they could not follow a leader with a higher
    /// setting, or read their own logs after the setting was lowered.
    pub const MAX_LEN: usize = 256 << 20;

    /// The maximum size in bytes of a transaction that a leader proposes, regardless of
    /// `jute.maxbuffer`.
    ///
    /// A snapshot record holds both a znode's path and its data, and each may come from a separate
    /// transaction of this size. This value is therefore less than half the size limit for reading
    /// a snapshot record.
    pub const MAX_PROPOSED_LEN: usize = 100 << 20;

    /// Appends the payload to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.header.encode(out);
        self.txn.encode(out);
        if let Some(digest) = &self.digest {
            digest.encode(out);
        }
    }

    /// Decodes a payload. `max_length` limits the size of its strings and buffers, in bytes.
    pub fn decode(payload: &[u8], max_length: usize) -> Result<Self, DecodeError> {
        Self::read(Decoder::new(payload).with_limit(max_length))
    }

    /// Decodes a payload like [`Self::decode`], but the decoded buffers may be zero-copy slices of
    /// `payload`.
    pub fn decode_shared(payload: &Bytes, max_length: usize) -> Result<Self, DecodeError> {
        Self::read(Decoder::zero_copy(payload).with_limit(max_length))
    }

    fn read(mut input: Decoder<'_>) -> Result<Self, DecodeError> {
        let header = TxnHeader::decode(&mut input)?;
        let txn = Txn::decode(header.op, &mut input)?;
        // Trailing bytes that are not a complete digest are ignored.
        let digest = match input.remaining().len() {
            TxnDigest::ENCODED_LEN => Some(Jute::decode(&mut input)?),
            _ => None,
        };
        Ok(Self {
            header,
            txn,
            digest,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn build_header(op: OpCode) -> TxnHeader {
        TxnHeader {
            client_id: SessionId(7),
            cxid: 3,
            zxid: Zxid(9),
            time: 1_000,
            op,
        }
    }

    fn encode_payload(op: OpCode, rest: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        build_header(op).encode(&mut bytes);
        bytes.extend_from_slice(rest);
        bytes
    }

    #[track_caller]
    fn assert_decodes_to(bytes: &[u8], txn: Txn, digest: Option<TxnDigest>) {
        let record = TxnRecord::decode(bytes, 1 << 20).unwrap();
        assert_eq!((record.txn, record.digest), (txn, digest));
    }

    #[track_caller]
    fn check_round_trip(txn: Txn) {
        let digest = Some(TxnDigest {
            version: 2,
            tree_digest: -5,
        });
        let record = TxnRecord {
            header: build_header(txn.opcode()),
            txn,
            digest,
        };
        let mut bytes = Vec::new();
        record.encode(&mut bytes);
        assert_eq!(TxnRecord::decode(&bytes, 1 << 20), Ok(record));
    }

    fn sample_create_txn() -> CreateTxn {
        CreateTxn {
            path: "/a".into(),
            data: Some(Bytes::from_static(b"x")),
            acl: vec![Acl::world(31)],
            ephemeral: true,
            parent_cversion: 4,
        }
    }

    #[test]
    fn transactions_round_trip() {
        check_round_trip(Txn::Create(sample_create_txn()));
        check_round_trip(Txn::CloseSession(CloseSessionTxn {
            paths_to_delete: Some(vec![]),
        }));
        check_round_trip(Txn::Multi(MultiTxn {
            txns: vec![
                Txn::Create2(sample_create_txn()),
                Txn::Check(CheckVersionTxn {
                    path: "/a".into(),
                    version: 1,
                }),
                Txn::Error(ErrorTxn { err: -2 }),
            ],
        }));
    }

    #[test]
    fn first_record_of_apache_log_is_create_session() {
        // d-torn-base, log.1, offset 28 (storage.md 3).
        let bytes = decode_hex(
            "0100001404280000 00000000 0000000000000001 000001a202b6b41c fffffff6 0000ea60 \
             00000002 0000000051c6d660",
        );
        let digest = TxnDigest {
            version: 2,
            tree_digest: 0x51c6_d660,
        };
        let txn = Txn::CreateSession(CreateSessionTxn { timeout_ms: 60_000 });
        assert_decodes_to(&bytes, txn, Some(digest));
    }

    #[test]
    fn close_session_decodes_in_all_three_forms() {
        let digest = TxnDigest {
            version: 2,
            tree_digest: 1,
        };
        let mut bytes = Vec::new();
        digest.encode(&mut bytes);
        let none = Txn::CloseSession(CloseSessionTxn {
            paths_to_delete: None,
        });
        assert_decodes_to(
            &encode_payload(OpCode::CloseSession, &[]),
            none.clone(),
            None,
        );
        assert_decodes_to(
            &encode_payload(OpCode::CloseSession, &bytes),
            none,
            Some(digest.clone()),
        );
        let empty = Txn::CloseSession(CloseSessionTxn {
            paths_to_delete: Some(vec![]),
        });
        bytes.splice(0..0, [0; 4]);
        assert_decodes_to(
            &encode_payload(OpCode::CloseSession, &bytes),
            empty,
            Some(digest),
        );
    }

    #[test]
    fn legacy_create_without_parent_cversion_decodes() {
        let mut bytes = encode_payload(OpCode::Create, &[]);
        Txn::Create(sample_create_txn()).encode(&mut bytes);
        bytes.truncate(bytes.len() - 4);
        assert_decodes_to(
            &bytes,
            Txn::Create(CreateTxn {
                parent_cversion: -1,
                ..sample_create_txn()
            }),
            None,
        );
    }

    #[test]
    fn trailing_bytes_after_error_in_multi_are_ignored() {
        let bytes = encode_payload(
            OpCode::Multi,
            &decode_hex("00000001 ffffffff 00000006 ffffff9b abcd"),
        );
        let txns = vec![Txn::Error(ErrorTxn { err: -101 })];
        assert_decodes_to(&bytes, Txn::Multi(MultiTxn { txns }), None);
    }

    #[test]
    fn set_acl_in_multi_is_rejected() {
        let bytes = encode_payload(OpCode::Multi, &decode_hex("00000001 00000007 00000000"));
        assert_eq!(TxnRecord::decode(&bytes, 100), Err(DecodeError::Value(7)));
    }

    #[test]
    #[should_panic(expected = "SetAcl is not valid in a multi")]
    fn encoding_undecodable_multi_panics() {
        let txns = vec![Txn::SetAcl(SetAclTxn::default())];
        MultiTxn { txns }.encode(&mut Vec::new());
    }

    proptest! {
        #[test]
        fn random_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
            let _ = TxnRecord::decode(&bytes, 1 << 20);
            let _ = TxnRecord::decode(&encode_payload(OpCode::Multi, &bytes), 1 << 20);
        }
    }

    fn decode_hex(text: &str) -> Vec<u8> {
        let digits: String = text.split_whitespace().collect();
        let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
        (0..digits.len()).step_by(2).map(byte).collect()
    }
}
