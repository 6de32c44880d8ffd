//! Names of logged operations, and the znodes they affect.

use ox_proto::{OpCode, Txn};

/// The operations that can appear in a log.
const LOGGED_OPERATIONS: [OpCode; 14] = [
    OpCode::Create,
    OpCode::Create2,
    OpCode::CreateContainer,
    OpCode::CreateTtl,
    OpCode::Delete,
    OpCode::DeleteContainer,
    OpCode::SetData,
    OpCode::SetAcl,
    OpCode::Check,
    OpCode::Multi,
    OpCode::Reconfig,
    OpCode::CreateSession,
    OpCode::CloseSession,
    OpCode::Error,
];

/// Parses an operation name such as `setData`. The error lists the valid names.
pub fn parse_operation(name: &str) -> Result<OpCode, String> {
    let found = LOGGED_OPERATIONS
        .into_iter()
        .find(|op| op.name().eq_ignore_ascii_case(name));
    found.ok_or_else(|| {
        let names = LOGGED_OPERATIONS.map(OpCode::name).join(", ");
        format!("expected one of {names}")
    })
}

/// Returns the sub-operations of a multi transaction, or a single-element slice for any other
/// transaction.
pub fn flatten_operations(txn: &Txn) -> &[Txn] {
    match txn {
        Txn::Multi(multi) => &multi.txns,
        _ => std::slice::from_ref(txn),
    }
}

/// Returns whether the transaction creates, changes or deletes a znode whose path satisfies
/// `predicate`. This includes the sub-operations of a multi and the ephemeral znodes deleted when a
/// session closes.
pub(crate) fn affects_matching_path(txn: &Txn, mut predicate: impl FnMut(&str) -> bool) -> bool {
    flatten_operations(txn).iter().any(|txn| match txn {
        Txn::CloseSession(close) => {
            let paths = close.paths_to_delete.iter().flatten();
            paths.into_iter().any(|path| predicate(path))
        }
        _ => txn.path().is_some_and(&mut predicate),
    })
}

/// Returns whether `path` is `subtree_root` or one of its descendants.
pub fn is_within_subtree(path: &str, subtree_root: &str) -> bool {
    let subtree_root = subtree_root.trim_end_matches('/');
    path.strip_prefix(subtree_root)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use ox_proto::{CloseSessionTxn, DeleteTxn, MultiTxn};

    use super::*;

    #[test]
    fn operations_parse_by_name() {
        assert_eq!(parse_operation("setdata"), Ok(OpCode::SetData));
        assert_eq!(parse_operation("createTTL"), Ok(OpCode::CreateTtl));
        let error_for = parse_operation("getData").unwrap_err();
        assert!(error_for.starts_with("expected one of create, create2"));
    }

    #[test]
    fn subtree_includes_root_and_descendants() {
        assert!(
            is_within_subtree("/a", "/a")
                && is_within_subtree("/a/b", "/a")
                && is_within_subtree("/a/b", "/a/")
        );
        assert!(!is_within_subtree("/ab", "/a") && !is_within_subtree("/", "/a"));
        assert!(is_within_subtree("/a", "/") && is_within_subtree("/", "/"));
    }

    #[test]
    fn multi_and_close_session_touch_their_znodes() {
        let delete = Txn::Delete(DeleteTxn { path: "/a".into() });
        let multi = Txn::Multi(MultiTxn { txns: vec![delete] });
        let close = Txn::CloseSession(CloseSessionTxn {
            paths_to_delete: Some(vec!["/e".into()]),
        });
        assert!(affects_matching_path(&multi, |path| path == "/a"));
        assert!(affects_matching_path(&close, |path| path == "/e"));
        assert!(!affects_matching_path(&close, |path| path == "/a"));
    }
}
