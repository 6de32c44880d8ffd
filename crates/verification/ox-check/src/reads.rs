//! Checks the result of a read against a given state of the tree.
//!
//! Source: client-protocol.md 4.5.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::access::{ConnectionIdentities, PERM_ADMIN, PERM_READ};
use crate::context::CheckContext;
use crate::coverage::Exemption;
use crate::history::Operation;
use crate::model::{ModelNode, parent_path};
use crate::request::{ChildDetails, Request, RequestOutcome, Response, error};

/// A description of how a response differs from the expected one.
pub(crate) type MismatchDescription = String;

/// Returns whether servers change the znode without a transaction.
pub(crate) fn is_server_znode(path: &str) -> bool {
    path == "/zookeeper/config"
        || (path.starts_with("/zookeeper/quota/") && path.ends_with("/zookeeper_stats"))
}

/// Returns the reason why a read cannot be compared with the tree, if there is one.
pub(crate) fn find_exemption(request: &Request, outcome: &RequestOutcome) -> Option<Exemption> {
    match outcome {
        RequestOutcome::Error(code) if error::is_session_error(*code) => {
            Some(Exemption::SessionError)
        }
        RequestOutcome::Ok(_) if is_server_znode(request.path()?) => Some(Exemption::ServerZnode),
        _ => None,
    }
}

/// Returns whether the response to `request` depends on the contents of the data tree.
pub(crate) fn depends_on_tree(request: &Request) -> bool {
    matches!(
        request,
        Request::GetData { .. }
            | Request::Exists { .. }
            | Request::GetChildren { .. }
            | Request::GetAcl { .. }
            | Request::GetAllChildrenNumber { .. }
            | Request::GetEphemerals { .. }
            | Request::FilteredList { .. }
            | Request::ListRecursive { .. }
            | Request::MultiRead(_)
    )
}

/// Compares the result of a read with the state after `txn_count` transactions.
pub(crate) fn check_read_result(
    context: &CheckContext<'_>,
    operation: &Operation,
    txn_count: usize,
) -> Result<(), MismatchDescription> {
    let reader = ReadChecker {
        context,
        session: operation.session,
        identities: context.identities_for(operation),
        count: txn_count,
    };
    reader.check_outcome(&operation.request, &operation.outcome)
}

struct ReadChecker<'a> {
    context: &'a CheckContext<'a>,
    session: i64,
    identities: ConnectionIdentities<'a>,
    count: usize,
}

impl<'a> ReadChecker<'a> {
    fn check_outcome(
        &self,
        request: &Request,
        outcome: &RequestOutcome,
    ) -> Result<(), MismatchDescription> {
        if find_exemption(request, outcome).is_some() {
            return Ok(());
        }
        let answer = match outcome {
            RequestOutcome::Unknown => return Ok(()),
            RequestOutcome::Error(code) => return self.check_error(request, *code),
            RequestOutcome::Ok(answer) => answer,
        };
        let path = request.path().map_or("", |path| path);
        match (request, answer) {
            (Request::GetData { .. }, Response::Data(data, stat)) => {
                let node = self.readable_node(path)?;
                check_equal("data", data, &node.data)?;
                check_equal("stat", stat, &node.to_stat())
            }
            (Request::Exists { .. }, Response::Stat(stat)) => {
                check_equal("stat", stat, &self.readable_node(path)?.to_stat())
            }
            (Request::GetChildren { .. }, Response::Children(names, stat)) => {
                let node = self.readable_node(path)?;
                self.check_children(path, node, names)?;
                stat.map_or(Ok(()), |stat| check_equal("stat", &stat, &node.to_stat()))
            }
            (Request::GetAcl { .. }, Response::Acl(acl, stat)) => {
                let node = self.require_node(path)?;
                if !self
                    .identities
                    .is_allowed(&node.acl, PERM_READ | PERM_ADMIN)
                {
                    return Err(format!("the ACL of {path} is not readable"));
                }
                check_equal("stat", stat, &node.to_stat())?;
                check_equal("ACL", acl, &self.identities.reported_acl(&node.acl))
            }
            (Request::GetAllChildrenNumber { .. }, Response::Number(number)) => {
                self.readable_node(path)?;
                let found = self.context.model.descendants_at(path, self.count).count();
                check_equal(
                    "number",
                    &i64::from(*number),
                    &i64::try_from(found).unwrap_or(-1),
                )
            }
            (Request::GetEphemerals { prefix }, Response::Paths(paths)) => {
                let mut all = self.context.model.ephemerals_at(self.session, self.count);
                all.retain(|path| path.starts_with(&**prefix));
                let shown: BTreeSet<&str> = paths.iter().map(|path| &**path).collect();
                check_equal("ephemerals", &shown, &all)
            }
            (Request::FilteredList { .. }, Response::List(names, stat, details)) => {
                check_equal("stat", stat, &self.readable_node(path)?.to_stat())?;
                self.check_filtered_list(request, names, details)
            }
            (Request::ListRecursive { limit, .. }, Response::Paths(paths)) => {
                self.readable_node(path)?;
                self.check_recursive_list(path, *limit, paths)
            }
            (Request::MultiRead(parts), Response::Multi(outcomes)) => {
                check_equal("parts", &outcomes.len(), &parts.len())?;
                let mut pairs = parts.iter().zip(outcomes);
                pairs.try_for_each(|(part, outcome)| self.check_outcome(part, outcome))
            }
            _ => Err("the response type does not match the request".to_owned()),
        }
    }

    fn check_error(&self, request: &Request, code: i32) -> Result<(), MismatchDescription> {
        let Some(path) = request.path() else {
            return Err(format!("the whole request failed with error {code}"));
        };
        let perms = match request {
            Request::GetAcl { .. } => PERM_READ | PERM_ADMIN,
            _ => PERM_READ,
        };
        let expected = match self.context.model.node_at(path, self.count) {
            None => error::NO_NODE,
            Some(node) if !self.identities.is_allowed(&node.acl, perms) => error::NO_AUTH,
            Some(_) if self.examines_unreadable_child(request) => error::NO_AUTH,
            Some(_) => 0,
        };
        check_equal("error", &code, &expected)
    }

    fn children(&self, path: &str) -> impl Iterator<Item = (&str, &ModelNode)> {
        let descendants = self.context.model.descendants_at(path, self.count);
        descendants.filter(move |(child, _)| parent_path(child) == Some(path))
    }

    /// Returns whether `request` is a list that depends on a child that the client may not read.
    fn examines_unreadable_child(&self, request: &Request) -> bool {
        matches!(request, Request::FilteredList { path, ephemeral, stats, data, .. }
            if (ephemeral.is_some() || *stats || *data)
                && self.children(path).any(|(child, _)| self.readable_node(child).is_err()))
    }

    fn check_filtered_list(
        &self,
        request: &Request,
        names: &[Arc<str>],
        details: &ChildDetails,
    ) -> Result<(), MismatchDescription> {
        let Request::FilteredList {
            path,
            ephemeral,
            stats,
            data,
            ..
        } = request
        else {
            return Ok(());
        };
        if self.examines_unreadable_child(request) {
            return Err(format!("a child of {path} is not readable"));
        }
        let is_wanted =
            |node: &ModelNode| ephemeral.is_none_or(|it| it == (node.owner_session() != 0));
        let wanted = self.children(path).filter(|(_, node)| is_wanted(node));
        let prefix = path.trim_end_matches('/');
        let mut shown: Vec<_> = names
            .iter()
            .map(|name| format!("{prefix}/{name}"))
            .collect();
        let mut expected = ChildDetails::default();
        for child in &shown {
            let node = self.require_node(child)?;
            expected.stats.extend(stats.then(|| node.to_stat()));
            expected.data.extend(data.then(|| node.data.clone()));
        }
        check_equal("details", details, &expected)?;
        shown.sort();
        check_equal(
            "children",
            &shown,
            &wanted.map(|it| it.0.to_owned()).collect(),
        )
    }

    /// Checks that `paths` are the first readable descendants in some breadth-first order.
    fn check_recursive_list(
        &self,
        root: &str,
        limit: usize,
        paths: &[Arc<str>],
    ) -> Result<(), MismatchDescription> {
        let mut visible = BTreeSet::from([root]);
        for (path, _) in self.context.model.descendants_at(root, self.count) {
            let has_visible_parent = parent_path(path).is_some_and(|it| visible.contains(it));
            if has_visible_parent && self.readable_node(path).is_ok() {
                visible.insert(path);
            }
        }
        visible.remove(root);
        let depth = |path: &str| path.matches('/').count();
        let mut depths: Vec<_> = visible.iter().map(|path| depth(path)).collect();
        depths.sort_unstable();
        depths.truncate(limit);
        if let Some(path) = paths.iter().find(|path| !visible.remove(&***path)) {
            return Err(format!(
                "{path} is repeated, or is not a readable descendant"
            ));
        }
        check_equal(
            "depths",
            &paths.iter().map(|path| depth(path)).collect(),
            &depths,
        )
    }

    fn require_node(&self, path: &str) -> Result<&'a ModelNode, MismatchDescription> {
        let node = self.context.model.node_at(path, self.count);
        node.ok_or_else(|| format!("{path} does not exist"))
    }

    fn readable_node(&self, path: &str) -> Result<&'a ModelNode, MismatchDescription> {
        let node = self.require_node(path)?;
        if self.identities.is_allowed(&node.acl, PERM_READ) {
            return Ok(node);
        }
        Err(format!("{path} is not readable"))
    }

    /// Checks that `names` matches the znode's children in the model.
    fn check_children(
        &self,
        path: &str,
        node: &ModelNode,
        names: &[Arc<str>],
    ) -> Result<(), MismatchDescription> {
        let prefix = if path == "/" { "" } else { path };
        let unique: BTreeSet<&str> = names.iter().map(|name| &**name).collect();
        let unexpected = unique.iter().find(|name| {
            let path = format!("{prefix}/{name}");
            self.context.model.node_at(&path, self.count).is_none()
        });
        if let Some(name) = unexpected {
            return Err(format!("{path} has no child {name}"));
        }
        let shown = i64::try_from(unique.len()).unwrap_or(-1);
        check_equal("children", &shown, &i64::from(node.children))?;
        check_equal("names", &names.len(), &unique.len())
    }
}

fn check_equal<T: PartialEq + std::fmt::Debug>(
    field_name: &str,
    actual: &T,
    expected: &T,
) -> Result<(), MismatchDescription> {
    if actual == expected {
        return Ok(());
    }
    Err(format!("{field_name} is {actual:?}, expected {expected:?}"))
}
