//! Converts transactions and znodes to the requests of a single session.
//!
//! All znodes are persistent, so that only the log deletes them. Invariant: `world:anyone` gets no
//! permission that it lacks in the source.

use bytes::Bytes;
use ox_client::{Client, Error, OpResult};
use ox_command::text::escape_for_display;
use ox_proto::{
    Acl, CheckVersionRequest, Create, CreateMode, CreateRequest, DeleteRequest, ErrorCode, MultiOp,
    OpCode, RawAcl, SetAclRequest, SetDataRequest, Txn, TxnRecord, path,
};
use ox_restore::iter_desired_znodes;
use ox_toolkit::operation::{flatten_operations, is_within_subtree};
use ox_tree::DataTree;
use ox_txnlog::CallerError;

/// The number of requests in flight. It must be below the capacity of the client's queue.
pub(super) const MAX_IN_FLIGHT: usize = 64;

const ANY_VERSION: i32 = -1;

/// The size of a batch of operations. It is far below the default `jute.maxbuffer`.
const BATCH_BYTES: usize = 32 << 10;

/// The size above which a multi is split. Sequence numbers and rewritten ACLs can make it larger
/// than the original request, and than the default `jute.maxbuffer`.
const MAX_MULTI_BYTES: usize = 1_000_000;

/// The description of the server's error, if it rejected a request. `Err` if the session is lost.
pub(super) type Outcome = Result<Option<String>, CallerError>;

pub(super) enum Request {
    /// One or more operations, which are applied atomically.
    Write(Vec<MultiOp>),
    SetAcl(SetAclRequest),
}

impl Request {
    /// Returns the requests with the effect of `record` on `tree`. There are none if it has no
    /// effect outside `/zookeeper`.
    pub(super) fn from_record(record: &TxnRecord, tree: &DataTree) -> Vec<Self> {
        let txns = flatten_operations(&record.txn);
        let mut ops: Vec<MultiOp> = match &record.txn {
            Txn::SetAcl(txn) => {
                return Vec::from_iter(
                    is_replayed(&txn.path).then(|| set_acl(&txn.path, &txn.acl)),
                );
            }
            // Before 3.6, the transaction does not list the ephemeral znodes.
            Txn::CloseSession(_) => tree
                .ephemeral_paths(record.header.client_id)
                .map(delete)
                .collect(),
            _ if txns.iter().any(|txn| matches!(txn, Txn::Error(_))) => return Vec::new(),
            _ => txns.iter().filter_map(to_operation).collect(),
        };
        ops.retain(|op| is_replayed(op.path()));
        let is_atomic = !matches!(record.txn, Txn::CloseSession(_))
            && ops.iter().map(encoded_size).sum::<usize>() <= MAX_MULTI_BYTES;
        if is_atomic && !ops.is_empty() {
            return vec![Self::Write(ops)];
        }
        into_batches(ops.into_iter()).collect()
    }

    pub(super) fn created_znodes(&self) -> usize {
        match self {
            Self::Write(ops) => ops
                .iter()
                .filter(|op| matches!(op, MultiOp::Create(_)))
                .count(),
            Self::SetAcl(_) => 0,
        }
    }

    pub(super) async fn send(&self, client: &Client) -> Outcome {
        let (op, path, result) = match self {
            Self::SetAcl(request) => {
                let result = client.call(OpCode::SetAcl, request).await;
                (OpCode::SetAcl, request.path.as_str(), result.map(drop))
            }
            Self::Write(ops) => {
                let (index, result) = send_operations(client, ops).await;
                (ops[index].op(), ops[index].path(), result)
            }
        };
        let describe =
            |error: &Error| format!("{} {}: {error}", op.name(), escape_for_display(path));
        match result {
            Ok(()) => Ok(None),
            Err(error @ (Error::Server(_) | Error::UnknownCode(_))) => Ok(Some(describe(&error))),
            Err(error) => Err(format!(
                "{}. Check that the scratch server is running. If its log reports an oversized \
                 request, raise its jute.maxbuffer above the source's, and start again with an \
                 empty data directory",
                describe(&error)
            )
            .into()),
        }
    }
}

/// Returns the result, and the index of the operation that it belongs to.
async fn send_operations(client: &Client, ops: &[MultiOp]) -> (usize, Result<(), Error>) {
    let reply = match ops {
        [MultiOp::Create(create)] => {
            let request = CreateRequest {
                path: create.path.clone(),
                data: create.data.clone(),
                acl: create.acl.clone(),
                flags: create.flags,
            };
            client.call(OpCode::Create, &request).await
        }
        [MultiOp::Delete(request)] => client.call(OpCode::Delete, request).await,
        [MultiOp::SetData(request)] => client.call(OpCode::SetData, request).await,
        _ => {
            let results = match client.multi(ops).await {
                Ok(results) => results,
                Err(error) => return (0, Err(error)),
            };
            let mut results = results.iter().take(ops.len()).enumerate();
            let failure = results.find_map(|(index, result)| match result {
                OpResult::Error(ErrorCode::Ok | ErrorCode::RuntimeInconsistency) => None,
                OpResult::Error(code) => Some((index, Err(Error::Server(*code)))),
                _ => None,
            });
            return failure.unwrap_or((0, Ok(())));
        }
    };
    (0, reply.map(drop))
}

/// Returns the requests that copy `tree` to an empty server.
pub(super) fn seed_requests(tree: &DataTree) -> impl Iterator<Item = Request> {
    let mut znodes = iter_desired_znodes(tree, path::ROOT_PATH);
    let root = znodes.next().into_iter().flat_map(|root| {
        [
            set_acl(&root.path, &root.acl),
            Request::Write(vec![set_data(&root.path, &root.data)]),
        ]
    });
    let creates = znodes.map(|znode| create(&znode.path, &znode.data, &znode.acl));
    root.chain(into_batches(creates))
}

fn into_batches(ops: impl Iterator<Item = MultiOp>) -> impl Iterator<Item = Request> {
    let mut ops = ops.peekable();
    std::iter::from_fn(move || {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while let Some(op) = ops.next_if(|op| {
            bytes += encoded_size(op);
            batch.is_empty() || bytes <= BATCH_BYTES
        }) {
            batch.push(op);
        }
        (!batch.is_empty()).then_some(Request::Write(batch))
    })
}

/// Returns an upper bound of the size of an operation in a multi.
fn encoded_size(op: &MultiOp) -> usize {
    const FIXED_BYTES: usize = 25;
    /// The size of `world:anyone`, which is the longest entry that a replay sends.
    const ACL_ENTRY_BYTES: usize = 23;
    let (data, acl_entries) = match op {
        MultiOp::Create(create) => (&create.data, create.acl.as_ref().map_or(0, Vec::len)),
        MultiOp::SetData(request) => (&request.data, 0),
        _ => (&None, 0),
    };
    FIXED_BYTES
        + op.path().len()
        + data.as_ref().map_or(0, Bytes::len)
        + acl_entries * ACL_ENTRY_BYTES
}

pub(super) fn is_replayed(path: &str) -> bool {
    !is_within_subtree(path, path::ZOOKEEPER_PATH)
}

fn to_operation(txn: &Txn) -> Option<MultiOp> {
    Some(match txn {
        Txn::Create(txn) | Txn::Create2(txn) => create(&txn.path, &txn.data, &txn.acl),
        Txn::CreateContainer(txn) => create(&txn.path, &txn.data, &txn.acl),
        Txn::CreateTtl(txn) => create(&txn.path, &txn.data, &txn.acl),
        Txn::Delete(txn) | Txn::DeleteContainer(txn) => delete(txn.path.clone()),
        Txn::SetData(txn) => set_data(&txn.path, &txn.data),
        Txn::Check(txn) => MultiOp::Check(CheckVersionRequest {
            path: txn.path.clone(),
            version: ANY_VERSION,
        }),
        Txn::Reconfig(_)
        | Txn::SetAcl(_)
        | Txn::Multi(_)
        | Txn::CreateSession(_)
        | Txn::CloseSession(_)
        | Txn::Error(_) => return None,
    })
}

fn create(path: &str, data: &Option<Bytes>, acl: &[Acl]) -> MultiOp {
    MultiOp::Create(Create {
        op: OpCode::Create,
        path: path.to_owned(),
        data: data.clone(),
        acl: Some(scratch_acl(acl)),
        flags: CreateMode::Persistent.flags(),
        ttl: -1,
    })
}

fn delete(path: String) -> MultiOp {
    let version = ANY_VERSION;
    MultiOp::Delete(DeleteRequest { path, version })
}

fn set_data(path: &str, data: &Option<Bytes>) -> MultiOp {
    MultiOp::SetData(SetDataRequest {
        path: path.to_owned(),
        data: data.clone(),
        version: ANY_VERSION,
    })
}

fn set_acl(path: &str, acl: &[Acl]) -> Request {
    Request::SetAcl(SetAclRequest {
        path: path.to_owned(),
        acl: Some(scratch_acl(acl)),
        version: ANY_VERSION,
    })
}

/// Keeps the `world` entries, and replaces the others with the replaying session's identities.
fn scratch_acl(acl: &[Acl]) -> Vec<RawAcl> {
    let world = acl.iter().filter(|entry| entry.id.scheme == "world");
    let owner = (!acl.contains(&Acl::world(Acl::ALL))).then(|| RawAcl {
        perms: Acl::ALL,
        scheme: Some("auth".into()),
        id: Some(String::new()),
    });
    world.cloned().map(Into::into).chain(owner).collect()
}
