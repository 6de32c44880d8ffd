//! Computes the changes that ClickHouse's extended writes must produce.
//!
//! Source: `docs/internals/clickhouse.md`.

use std::sync::Arc;

use super::{RESERVED_PATHS, check_permission, is_valid_path, predict_single_op};
use crate::access::{ConnectionIdentities, PERM_DELETE, PERM_READ};
use crate::model::{self, State, TreeView};
use crate::request::{ExtendedWrite, Request, Stat, error};
use crate::txn::TxnChange;

/// Returns the parts of the multi transaction for one operation on `path`.
pub(super) fn predict(
    view: &TreeView<'_>,
    identities: &ConnectionIdentities<'_>,
    path: &Arc<str>,
    write: &ExtendedWrite,
) -> Result<Vec<TxnChange>, i32> {
    if !is_valid_path(path) {
        return Err(error::BAD_ARGUMENTS);
    }
    let (node, path) = (view.node(path), path.clone());
    let unchanged = Ok(vec![TxnChange::Check { path: path.clone() }]);
    let attempt = |request, tolerated: &[i32]| match predict_single_op(view, identities, &request) {
        Ok(change) => Ok(vec![change]),
        Err(code) if tolerated.contains(&code) => unchanged.clone(),
        Err(code) => Err(code),
    };
    match write.clone() {
        ExtendedWrite::CheckNotExists { version } => {
            let Some(node) = node else { return unchanged };
            check_permission(identities, node, PERM_READ)?;
            if version == -1 || version == node.version {
                Err(error::NODE_EXISTS)
            } else {
                unchanged
            }
        }
        ExtendedWrite::CheckStat { version, stat } => {
            attempt(Request::Check { path, version }, &[])?;
            if node.is_some_and(|node| stat_matches(&stat, &node.to_stat())) {
                unchanged
            } else {
                Err(error::BAD_VERSION)
            }
        }
        ExtendedWrite::CreateIfNotExists { mode, .. } if mode.is_sequential() => {
            Err(error::BAD_ARGUMENTS)
        }
        ExtendedWrite::CreateIfNotExists { data, acl, mode } => {
            let create = Request::Create {
                path,
                data,
                acl,
                mode,
            };
            attempt(create, &[error::NODE_EXISTS])
        }
        ExtendedWrite::TryRemove { version } => {
            let tolerated = [error::NO_NODE, error::BAD_VERSION, error::NOT_EMPTY];
            attempt(Request::Delete { path, version }, &tolerated)
        }
        ExtendedWrite::RemoveRecursive { limit } => {
            if RESERVED_PATHS.contains(&&*path) {
                return Err(error::BAD_ARGUMENTS);
            }
            let parent = model::parent_path(&path).and_then(|parent| view.node(parent));
            for node in [parent, node] {
                let Some(node) = node else { return unchanged };
                check_permission(identities, node, PERM_DELETE)?;
            }
            let descendants = view.descendants(&path);
            if limit <= descendants.len() {
                return Err(error::NOT_EMPTY);
            }
            for node in descendants.values() {
                check_permission(identities, node, PERM_DELETE)?;
            }
            let paths = descendants.into_keys().rev().map(Arc::from).chain([path]);
            Ok(paths.map(|path| TxnChange::Delete { path }).collect())
        }
    }
}

fn stat_matches(expected: &Stat, actual: &Stat) -> bool {
    let longs = |it: &Stat| {
        let owner = it.ephemeral_owner;
        [it.czxid, it.mzxid, it.pzxid, it.ctime, it.mtime, owner]
    };
    let ints = |it: &Stat| {
        let (length, children) = (it.data_length, it.num_children);
        [it.version, it.cversion, it.aversion, length, children].map(i64::from)
    };
    let fields = |it| longs(it).into_iter().chain(ints(it));
    (fields(expected).zip(fields(actual))).all(|(wanted, found)| wanted == -1 || wanted == found)
}
