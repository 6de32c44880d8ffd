//! Checks whether a transaction can be the result of a request.
//!
//! A learner matches transactions to its requests by session and cxid. A client that moves its
//! session to another server may restart its cxids there, so the same pair can identify two
//! requests until the old learner learns of the move. Apache ZooKeeper confuses the two and may
//! acknowledge a write that never happened. Source: `CommitProcessor.java`; quorum.md 10.2.

use ox_proto::clickhouse::{ExtendedWrite, WriteOp};
use ox_proto::{Create, MultiOp, Txn, WriteOperation};

use crate::protocol::clickhouse::is_descendant;

/// Returns whether `txn` could be the result of `write`. An error transaction can match any
/// request.
pub(crate) fn txn_may_match_write(txn: &Txn, write: &WriteOperation) -> bool {
    let is_its_success = match write {
        // A closeSession never fails.
        WriteOperation::CloseSession => return matches!(txn, Txn::CloseSession(_)),
        WriteOperation::Create(create) => is_created_by(txn, create),
        WriteOperation::Delete(delete) => {
            matches!(txn, Txn::Delete(txn) if delete.path == txn.path)
        }
        WriteOperation::SetData(set) => {
            matches!(txn, Txn::SetData(txn) if set.path == txn.path && set.data == txn.data)
        }
        WriteOperation::SetAcl(set) => matches!(txn, Txn::SetAcl(txn) if set.path == txn.path),
        WriteOperation::Multi(ops) => {
            matches!(txn, Txn::Multi(txn) if matches_multi(&txn.txns, ops))
        }
        WriteOperation::Extended(write) => {
            matches!(txn, Txn::Multi(txn) if match_parts(&txn.txns, write).is_some())
        }
        WriteOperation::Reconfig(_) => matches!(txn, Txn::Reconfig(_)),
    };
    is_its_success || matches!(txn, Txn::Error(_))
}

fn matches_multi(txns: &[Txn], ops: &[MultiOp]) -> bool {
    let mut parts = txns.iter().zip(ops);
    txns.len() == ops.len() && parts.all(|(txn, op)| may_match_op(txn, op))
}

fn may_match_op(txn: &Txn, op: &MultiOp) -> bool {
    let is_its_success = match op {
        MultiOp::Create(create) => is_created_by(txn, create),
        MultiOp::Delete(delete) => matches!(txn, Txn::Delete(txn) if delete.path == txn.path),
        MultiOp::SetData(set) => {
            matches!(txn, Txn::SetData(txn) if set.path == txn.path && set.data == txn.data)
        }
        MultiOp::Check(check) => matches!(txn, Txn::Check(txn) if check.path == txn.path),
        // A multi transaction contains no reads.
        MultiOp::GetData(_) | MultiOp::GetChildren(_) => false,
    };
    is_its_success || matches!(txn, Txn::Error(_))
}

/// Returns whether `txn` could be the result of this create request, allowing for the ten digits
/// that are appended to the path of a sequential znode.
fn is_created_by(txn: &Txn, create: &Create) -> bool {
    let (path, data) = match txn {
        Txn::Create(txn) | Txn::Create2(txn) => (&txn.path, &txn.data),
        Txn::CreateContainer(txn) => (&txn.path, &txn.data),
        Txn::CreateTtl(txn) => (&txn.path, &txn.data),
        Txn::Delete(_)
        | Txn::DeleteContainer(_)
        | Txn::SetData(_)
        | Txn::SetAcl(_)
        | Txn::Check(_)
        | Txn::Multi(_)
        | Txn::Reconfig(_)
        | Txn::CreateSession(_)
        | Txn::CloseSession(_)
        | Txn::Error(_) => return false,
    };
    path.starts_with(&create.path) && *data == create.data
}

/// Returns the index of each operation's own part in `txns`, or `None` if `write` cannot have
/// produced them.
///
/// The transaction has one part per operation, except that a successful recursive removal is
/// preceded by the deletions of the descendants. An operation that changes nothing is a check of its
/// path.
pub(crate) fn match_parts(txns: &[Txn], write: &ExtendedWrite) -> Option<Vec<usize>> {
    let mut parts = txns.iter().enumerate();
    let indexes = write.ops().iter().map(|op| {
        let (index, txn) = parts.find(|(_, txn)| !deletes_descendant(txn, op))?;
        may_match(txn, op).then_some(index)
    });
    let indexes = indexes.collect::<Option<_>>()?;
    parts.next().is_none().then_some(indexes)
}

fn deletes_descendant(txn: &Txn, op: &WriteOp) -> bool {
    matches!((txn, op), (Txn::Delete(txn), WriteOp::RemoveRecursive(request))
        if is_descendant(&txn.path, &request.path))
}

fn may_match(txn: &Txn, op: &WriteOp) -> bool {
    match (op, txn) {
        (WriteOp::Standard(op), _) => may_match_op(txn, op),
        (_, Txn::Error(_)) => true,
        (_, Txn::Check(txn)) => txn.path == op.path(),
        (WriteOp::RemoveRecursive(_) | WriteOp::TryRemove(_), Txn::Delete(txn)) => {
            txn.path == op.path()
        }
        (WriteOp::CreateIfNotExists(create), _) => is_created_by(txn, create),
        _ => false,
    }
}
