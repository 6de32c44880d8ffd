//! Computes the transaction that a write must produce, given the tree after all earlier
//! transactions.
//!
//! Source: client-protocol.md 4.4, 4.5, 5.3 and 6.5.

use std::fmt::Write;

use crate::access::{
    ConnectionIdentities, PERM_ADMIN, PERM_CREATE, PERM_DELETE, PERM_READ, PERM_WRITE,
};
use crate::model::{self, ModelNode, State, TreeView, TxnHeader};
use crate::request::{CreateMode, Request, error};
use crate::txn::{NodeKind, TxnChange};

mod clickhouse;

/// Znodes that exist from the start and cannot be deleted.
pub(crate) const RESERVED_PATHS: [&str; 4] =
    ["/", "/zookeeper", "/zookeeper/quota", "/zookeeper/config"];

/// The maximum TTL, in milliseconds.
const MAX_TTL_MS: i64 = (1 << 40) - 1;

/// The expected result of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ExpectedResult {
    Change(TxnChange),
    Error(i32),
    /// The multi operation at this index fails with this error code.
    FailedPart(usize, i32),
    /// The session is closed. P10 checks which znodes that deletes.
    SessionClosed,
}

/// Returns the expected result of `request`, and applies its changes tentatively to `view`.
pub(crate) fn predict_result(
    view: &mut TreeView<'_>,
    header: TxnHeader,
    identities: &ConnectionIdentities<'_>,
    request: &Request,
) -> ExpectedResult {
    match request {
        Request::Multi(_) | Request::Extended { .. } => {
            predict_multi(view, header, identities, request.parts())
        }
        Request::CloseSession => ExpectedResult::SessionClosed,
        _ => match predict_single_op(view, identities, request) {
            Ok(change) => ExpectedResult::Change(change),
            Err(code) => ExpectedResult::Error(code),
        },
    }
}

fn predict_multi(
    view: &mut TreeView<'_>,
    header: TxnHeader,
    identities: &ConnectionIdentities<'_>,
    operations: &[Request],
) -> ExpectedResult {
    let mut changes = Vec::new();
    for (index, part) in operations.iter().enumerate() {
        let predicted = match part {
            Request::Extended { path, write } => clickhouse::predict(view, identities, path, write),
            _ => predict_single_op(view, identities, part).map(|change| vec![change]),
        };
        let tried = predicted.and_then(|own| {
            for change in &own {
                model::apply_change(view, header, change)?;
            }
            Ok(own)
        });
        match tried {
            Ok(own) => changes.extend(own),
            Err(code) => return ExpectedResult::FailedPart(index, code),
        }
    }
    ExpectedResult::Change(TxnChange::Multi(changes))
}

fn predict_single_op<S: State>(
    state: &S,
    identities: &ConnectionIdentities<'_>,
    request: &Request,
) -> Result<TxnChange, i32> {
    match request {
        Request::Create { .. } => predict_create(state, identities, request),
        Request::Delete { path, version } => {
            if !passes_basic_path_check(path) || RESERVED_PATHS.contains(&&**path) {
                return Err(error::BAD_ARGUMENTS);
            }
            let parent = state.node(model::parent_path(path).unwrap_or("/"));
            let parent = parent.ok_or(error::NO_NODE)?;
            check_permission(identities, parent, PERM_DELETE)?;
            let node = state.node(path).ok_or(error::NO_NODE)?;
            check_version(*version, node.version)?;
            match node.children {
                0 => Ok(TxnChange::Delete { path: path.clone() }),
                _ => Err(error::NOT_EMPTY),
            }
        }
        Request::SetData {
            path,
            data,
            version,
        } => {
            let node = existing_node(state, path)?;
            check_permission(identities, node, PERM_WRITE)?;
            check_version(*version, node.version)?;
            Ok(TxnChange::SetData {
                path: path.clone(),
                data: data.clone(),
                version: node.version.wrapping_add(1),
            })
        }
        Request::SetAcl { path, acl, version } => {
            if !is_valid_path(path) {
                return Err(error::BAD_ARGUMENTS);
            }
            let acl = identities.expand_acl(acl).ok_or(error::INVALID_ACL)?;
            let node = state.node(path).ok_or(error::NO_NODE)?;
            check_permission(identities, node, PERM_ADMIN)?;
            check_version(*version, node.aversion)?;
            Ok(TxnChange::SetAcl {
                path: path.clone(),
                acl,
                version: node.aversion.wrapping_add(1),
            })
        }
        Request::Check { path, version } => {
            let node = existing_node(state, path)?;
            check_permission(identities, node, PERM_READ)?;
            check_version(*version, node.version)?;
            Ok(TxnChange::Check { path: path.clone() })
        }
        _ => Err(error::MARSHALLING_ERROR),
    }
}

fn predict_create<S: State>(
    state: &S,
    identities: &ConnectionIdentities<'_>,
    request: &Request,
) -> Result<TxnChange, i32> {
    let Request::Create {
        path,
        data,
        acl,
        mode,
    } = request
    else {
        return Err(error::MARSHALLING_ERROR);
    };
    let kind = match mode {
        CreateMode::Persistent | CreateMode::PersistentSequential => NodeKind::Persistent,
        CreateMode::Ephemeral | CreateMode::EphemeralSequential => NodeKind::Ephemeral,
        CreateMode::Container => NodeKind::Container,
        CreateMode::Ttl(ttl) | CreateMode::SequentialTtl(ttl) => NodeKind::Ttl(*ttl),
    };
    if matches!(kind, NodeKind::Ttl(ttl) if !(1..=MAX_TTL_MS).contains(&ttl))
        || !passes_basic_path_check(path)
    {
        return Err(error::BAD_ARGUMENTS);
    }
    let acl = identities.expand_acl(acl).ok_or(error::INVALID_ACL)?;
    let parent = state
        .node(parent_path_for_create(path))
        .ok_or(error::NO_NODE)?;
    check_permission(identities, parent, PERM_CREATE)?;
    let path = if mode.is_sequential() {
        sequential_name(path, parent.cversion).into()
    } else {
        path.clone()
    };
    if !is_valid_path(&path) {
        return Err(error::BAD_ARGUMENTS);
    }
    if state.node(&path).is_some() {
        return Err(error::NODE_EXISTS);
    }
    if parent.owner_session() != 0 {
        return Err(error::NO_CHILDREN_FOR_EPHEMERALS);
    }
    Ok(TxnChange::Create {
        path,
        data: data.clone(),
        acl,
        kind,
        parent_cversion: parent.cversion.wrapping_add(1),
    })
}

/// Returns the parent path of a znode that is about to be created. The path of a sequential znode
/// may end in a slash.
fn parent_path_for_create(path: &str) -> &str {
    match path.rsplit_once('/') {
        Some(("", _)) | None => "/",
        Some((parent, _)) => parent,
    }
}

/// Appends a sequence number to a path.
pub(crate) fn sequential_name(path: &str, number: i32) -> String {
    let mut name = path.to_owned();
    write!(name, "{number:010}").expect("writing to a String cannot fail");
    name
}

fn existing_node<'a, S: State>(state: &'a S, path: &str) -> Result<&'a ModelNode, i32> {
    if !is_valid_path(path) {
        return Err(error::BAD_ARGUMENTS);
    }
    state.node(path).ok_or(error::NO_NODE)
}

fn check_permission(
    identities: &ConnectionIdentities<'_>,
    node: &ModelNode,
    perm: i32,
) -> Result<(), i32> {
    if identities.is_allowed(&node.acl, perm) {
        Ok(())
    } else {
        Err(error::NO_AUTH)
    }
}

fn check_version(requested: i32, actual: i32) -> Result<(), i32> {
    match requested {
        -1 => Ok(()),
        version if version == actual => Ok(()),
        _ => Err(error::BAD_VERSION),
    }
}

fn passes_basic_path_check(path: &str) -> bool {
    path.contains('/') && !path.contains('\0')
}

fn is_valid_path(path: &str) -> bool {
    let plain = |c: char| {
        !matches!(
            c,
            '\0'..='\u{1f}' | '\u{7f}'..='\u{9f}' | '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..
        )
    };
    let sound = |name: &str| !matches!(name, "" | "." | "..");
    let Some(names) = path.strip_prefix('/') else {
        return false;
    };
    path.chars().all(plain) && (names.is_empty() || names.split('/').all(sound))
}
