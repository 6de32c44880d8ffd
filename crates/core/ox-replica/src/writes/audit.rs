//! Audit events: the writes that clients sent to this server, with their outcomes, and the
//! ephemerals deleted when a session closes.
//!
//! Source: `AuditHelper.java`, `DataTree.deleteNodes`; operations.md 9.2.

use std::sync::Arc;

use ox_proto::clickhouse::{ExtendedWrite, WriteOp};
use ox_proto::{
    Acl, CreateMode, Id, MultiOp, OpCode, RawAcl, SessionId, Txn, TxnRecord, WriteOperation,
};
use ox_session::ClientId;

use crate::auth::AuthSettings;
use crate::writes::txn_match::match_parts;

/// An entry of the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditEntry {
    /// The session that made the change.
    pub session: SessionId,
    /// The requesting client, or `None` if the server cleaned up after a closed session.
    pub by: Option<AuditClient>,
    /// The requested operation.
    pub operation: AuditedOperation,
    /// The znode's path, or `None` if the operation has no single path.
    pub path: Option<String>,
    /// The create mode, if the operation is a create.
    pub kind: Option<CreateMode>,
    /// The new ACL if the operation is a setACL, in Apache ZooKeeper's text format.
    pub acl: Option<String>,
    /// Whether the operation succeeded.
    pub succeeded: bool,
}

/// The client that requested an audited operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditClient {
    /// The client's connection, which may have closed since.
    pub client: ClientId,
    /// The client's identities at the time of the request.
    pub ids: Arc<[Id]>,
}

impl AuditClient {
    /// Returns the client's user names, separated by commas.
    pub fn user_names(&self) -> String {
        // `super` is a privilege, not a user name.
        let names = self.ids.iter().filter(|id| id.scheme != "super");
        let names: Vec<_> = names.map(|id| AuthSettings::client_info(id).user).collect();
        names.join(",")
    }
}

/// The type of an audited operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant is named after its operation")]
pub enum AuditedOperation {
    Create,
    Delete,
    SetData,
    SetAcl,
    /// A multi request that failed. A successful multi is logged as one entry per operation
    /// instead.
    Multi,
    Reconfig,
    /// The deletion of an ephemeral znode when its session closes.
    EphemeralDeletion,
}

/// The details of a write request that are needed for its audit log entry, kept until the outcome
/// of the write is known.
#[derive(Debug)]
pub(crate) struct AuditContext {
    by: AuditClient,
    operation: AuditedOperation,
    path: Option<String>,
    acl: Option<String>,
    /// The create mode of the request, or of each operation in a multi.
    kinds: Vec<Option<CreateMode>>,
    /// The request if it uses ClickHouse's extensions, where an operation can have several parts.
    extended: Option<Arc<ExtendedWrite>>,
}

impl AuditContext {
    /// Captures the audit details of a write. Returns `None` if it is not audited: a closeSession,
    /// or a create with invalid flags.
    pub(crate) fn from_write(
        client: ClientId,
        ids: &Arc<[Id]>,
        write: &WriteOperation,
    ) -> Option<Box<Self>> {
        let (operation, kinds, acl) = match write {
            WriteOperation::Create(create) => {
                let kind = CreateMode::from_flags(create.flags)?;
                (AuditedOperation::Create, vec![Some(kind)], None)
            }
            WriteOperation::Delete(_) => (AuditedOperation::Delete, Vec::new(), None),
            WriteOperation::SetData(_) => (AuditedOperation::SetData, Vec::new(), None),
            WriteOperation::SetAcl(request) => {
                let acl = request.acl.iter().flatten().map(acl_text).collect();
                (AuditedOperation::SetAcl, Vec::new(), Some(acl))
            }
            WriteOperation::Multi(ops) => {
                let kinds = ops.iter().map(create_mode_in_multi).collect();
                (AuditedOperation::Multi, kinds, None)
            }
            WriteOperation::Extended(write) => {
                let mode = |op: &WriteOp| CreateMode::from_flags(op.as_create()?.flags);
                let kinds = write.ops().iter().map(mode).collect();
                (extended_operation(write), kinds, None)
            }
            WriteOperation::Reconfig(_) => (AuditedOperation::Reconfig, Vec::new(), None),
            WriteOperation::CloseSession => return None,
        };
        Some(Box::new(Self {
            by: AuditClient {
                client,
                ids: Arc::clone(ids),
            },
            operation,
            path: write.path().map(str::to_owned),
            acl,
            kinds,
            extended: match write {
                WriteOperation::Extended(write) => Some(Arc::clone(write)),
                _ => None,
            },
        }))
    }

    /// Captures the audit details like [`Self::from_write`], for a write request that cannot be
    /// decoded or has no path.
    pub(crate) fn from_undecodable_write(
        client: ClientId,
        ids: &Arc<[Id]>,
        op: OpCode,
    ) -> Option<Box<Self>> {
        let operation = match op {
            OpCode::Create | OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl => {
                AuditedOperation::Create
            }
            OpCode::Delete => AuditedOperation::Delete,
            OpCode::SetData => AuditedOperation::SetData,
            OpCode::SetAcl => AuditedOperation::SetAcl,
            OpCode::Multi => AuditedOperation::Multi,
            _ => return None,
        };
        Some(Box::new(Self {
            by: AuditClient {
                client,
                ids: Arc::clone(ids),
            },
            operation,
            path: None,
            acl: None,
            kinds: Vec::new(),
            extended: None,
        }))
    }

    /// Returns the audit entry for a failed write.
    pub(crate) fn on_failed(self, session: SessionId) -> AuditEntry {
        AuditEntry {
            session,
            by: Some(self.by),
            operation: self.operation,
            path: self.path,
            kind: self.kinds.first().copied().flatten(),
            acl: self.acl,
            succeeded: false,
        }
    }

    /// Appends the audit entries for the write's resulting transaction.
    pub(crate) fn on_committed(self, record: &TxnRecord, out: &mut Vec<AuditEntry>) {
        let session = record.header.client_id;
        let has_failed = |txn: &Txn| matches!(txn, Txn::Error(_));
        match &record.txn {
            Txn::Multi(multi) if !multi.txns.iter().any(has_failed) => {
                let mut kinds = self.kinds;
                let extended = self.extended.as_ref();
                if let Some(indexes) = extended.and_then(|it| match_parts(&multi.txns, it)) {
                    let by_operation = std::mem::replace(&mut kinds, vec![None; multi.txns.len()]);
                    for (index, kind) in indexes.into_iter().zip(by_operation) {
                        kinds[index] = kind;
                    }
                }
                for (txn, kind) in multi.txns.iter().zip(kinds) {
                    let Some(operation) = audited_operation_of(txn) else {
                        continue;
                    };
                    out.push(AuditEntry {
                        session,
                        by: Some(self.by.clone()),
                        operation,
                        path: txn.path().map(str::to_owned),
                        kind,
                        acl: None,
                        succeeded: true,
                    });
                }
            }
            Txn::Multi(_) | Txn::Error(_) => {
                let kinds = match self.operation {
                    AuditedOperation::Multi => Vec::new(),
                    _ => self.kinds,
                };
                out.push(Self { kinds, ..self }.on_failed(session));
            }
            // The path may have gained a sequence number.
            txn => out.push(AuditEntry {
                path: txn.path().map(str::to_owned),
                succeeded: true,
                ..self.on_failed(session)
            }),
        }
    }
}

impl AuditEntry {
    /// Returns the entry for an ephemeral znode that was deleted with its session.
    pub(crate) fn ephemeral_deleted(session: SessionId, path: &str) -> Self {
        Self {
            session,
            by: None,
            operation: AuditedOperation::EphemeralDeletion,
            path: Some(path.to_owned()),
            kind: None,
            acl: None,
            succeeded: true,
        }
    }
}

/// Returns the operation under which an extended write is logged if it fails.
fn extended_operation(write: &ExtendedWrite) -> AuditedOperation {
    match write {
        ExtendedWrite::Single(WriteOp::CreateIfNotExists(_)) => AuditedOperation::Create,
        ExtendedWrite::Single(WriteOp::RemoveRecursive(_) | WriteOp::TryRemove(_)) => {
            AuditedOperation::Delete
        }
        ExtendedWrite::Single(_) | ExtendedWrite::Multi(_) => AuditedOperation::Multi,
    }
}

fn audited_operation_of(txn: &Txn) -> Option<AuditedOperation> {
    match txn {
        Txn::Create(_) | Txn::Create2(_) | Txn::CreateContainer(_) | Txn::CreateTtl(_) => {
            Some(AuditedOperation::Create)
        }
        Txn::Delete(_) | Txn::DeleteContainer(_) => Some(AuditedOperation::Delete),
        Txn::SetData(_) => Some(AuditedOperation::SetData),
        Txn::Reconfig(_)
        | Txn::SetAcl(_)
        | Txn::Check(_)
        | Txn::Multi(_)
        | Txn::CreateSession(_)
        | Txn::CloseSession(_)
        | Txn::Error(_) => None,
    }
}

/// Returns the create mode that Apache ZooKeeper writes to the audit log for an operation in a
/// multi. Apache ZooKeeper looks up the mode by the requested path, so it finds no mode for
/// sequential znodes. It also records no mode for TTL nodes.
fn create_mode_in_multi(op: &MultiOp) -> Option<CreateMode> {
    let MultiOp::Create(create) = op else {
        return None;
    };
    let kind = CreateMode::from_flags(create.flags)?;
    (!kind.is_sequential() && !kind.is_ttl()).then_some(kind)
}

/// Formats one ACL entry like `ZKUtil.aclToString`, which joins entries without a separator.
fn acl_text(entry: &RawAcl) -> String {
    const PERMISSION_LETTERS: [(i32, char); 5] = [
        (Acl::CREATE, 'c'),
        (Acl::DELETE, 'd'),
        (Acl::READ, 'r'),
        (Acl::WRITE, 'w'),
        (Acl::ADMIN, 'a'),
    ];
    let (scheme, id) = (entry.scheme.as_deref(), entry.id.as_deref());
    let letters = PERMISSION_LETTERS
        .iter()
        .filter(|(bit, _)| entry.perms & bit != 0);
    let letters: String = letters.map(|(_, letter)| letter).collect();
    let [scheme, id] = [scheme, id].map(Option::unwrap_or_default);
    format!("{scheme}:{id}:{letters}")
}
