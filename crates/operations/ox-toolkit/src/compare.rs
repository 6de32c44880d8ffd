//! Compares two trees, znode by znode.
//!
//! `/zookeeper/config` and the quota statistics znodes are skipped, because each server writes them
//! locally (storage.md 9.3 and 10.1).

use std::collections::BTreeSet;
use std::fmt;

use ox_command::text::{escape_for_display, format_count, format_znode_data};
use ox_proto::{Acl, StatPersisted};
use ox_tree::{DataTree, NodeRef, OwnerKind};
use serde::Serialize;

use crate::acl::format_acl_entries;
use crate::snapshot::decode_owner_kind;

/// The properties of a znode that are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ComparisonScope {
    Everything,
    /// The data, the ACL and the type, which a copy in another ensemble can preserve.
    Contents,
}

/// The state of a znode.
#[derive(Clone, Debug, PartialEq)]
pub struct ZnodeView<'a> {
    pub data: Option<&'a [u8]>,
    pub acl: &'a [Acl],
    pub stat: StatPersisted,
}

impl<'a> From<NodeRef<'a>> for ZnodeView<'a> {
    fn from(node: NodeRef<'a>) -> Self {
        Self {
            data: node.data(),
            acl: node.acl(),
            stat: node.stat_persisted(),
        }
    }
}

/// One difference between the left and the right tree.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ZnodeDifference {
    pub path: String,
    pub side: ComparisonSide,
    /// The number of descendants, if the znode exists in only one of the two trees.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub below: Option<usize>,
    /// The fields that differ, if the znode exists in both trees.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<FieldDifference>,
}

/// Indicates which of the two compared trees contain a znode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum ComparisonSide {
    Left,
    Right,
    Both,
}

/// A znode field that differs, with both values formatted for display.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FieldDifference {
    pub name: &'static str,
    pub left: String,
    pub right: String,
}

impl fmt::Display for ZnodeDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = match self.side {
            ComparisonSide::Left => '-',
            ComparisonSide::Right => '+',
            ComparisonSide::Both => '~',
        };
        write!(f, "{sign} {}", escape_for_display(&self.path))?;
        if let Some(below @ 1..) = self.below {
            write!(f, " and {}", format_count(below, "descendant"))?;
        }
        for (place, FieldDifference { name, left, right }) in self.fields.iter().enumerate() {
            let separator = if place == 0 { ": " } else { ", " };
            write!(f, "{separator}{name} {left} -> {right}")?;
        }
        Ok(())
    }
}

/// Compares two data trees and calls `visit` for every difference, visiting siblings in path order.
/// A subtree that exists in only one tree is reported once, at its root. Returns the number of
/// znodes that were skipped because they are not replicated.
pub fn compare_trees<E>(
    left: &DataTree,
    right: &DataTree,
    scope: ComparisonScope,
    mut visit: impl FnMut(ZnodeDifference) -> Result<(), E>,
) -> Result<usize, E> {
    let mut skipped = 0;
    let mut pending = vec!["/".to_owned()];
    while let Some(path) = pending.pop() {
        if is_unreplicated_znode(&path) {
            skipped += 1;
            continue;
        }
        let difference = match (left.get_node(&path), right.get_node(&path)) {
            (Some(left), Some(right)) => {
                let names: BTreeSet<&str> = left.child_names().chain(right.child_names()).collect();
                let parent = path.trim_end_matches('/');
                // Pushed in reverse, because `pending` is a stack.
                pending.extend(names.iter().rev().map(|name| format!("{parent}/{name}")));
                ZnodeDifference {
                    fields: differing_fields(&left.into(), &right.into(), scope),
                    side: ComparisonSide::Both,
                    below: None,
                    path,
                }
            }
            (Some(_), None) => one_sided_difference(left, ComparisonSide::Left, path),
            (None, Some(_)) => one_sided_difference(right, ComparisonSide::Right, path),
            (None, None) => continue,
        };
        if difference.side != ComparisonSide::Both || !difference.fields.is_empty() {
            visit(difference)?;
        }
    }
    Ok(skipped)
}

/// Returns the number of znodes in the reserved `/zookeeper` subtree.
pub fn count_reserved_znodes(tree: &DataTree) -> usize {
    let below = tree.descendant_count(ox_proto::path::ZOOKEEPER_PATH);
    below.map_or(0, |below| below.unsigned_abs() as usize + 1)
}

/// Returns whether this znode is written by each server locally rather than replicated.
fn is_unreplicated_znode(path: &str) -> bool {
    path == "/zookeeper/config"
        || path.starts_with("/zookeeper/quota/") && path.ends_with("/zookeeper_stats")
}

fn one_sided_difference(tree: &DataTree, side: ComparisonSide, path: String) -> ZnodeDifference {
    let below = tree.descendant_count(&path);
    ZnodeDifference {
        path,
        side,
        below: below.and_then(|below| usize::try_from(below).ok()),
        fields: Vec::new(),
    }
}

/// Returns the fields in which two znodes differ.
pub fn differing_fields(
    left: &ZnodeView<'_>,
    right: &ZnodeView<'_>,
    scope: ComparisonScope,
) -> Vec<FieldDifference> {
    if left == right {
        return Vec::new();
    }
    let mut differing_fields = Vec::new();
    let mut add = |name, left: String, right: String| {
        if left != right {
            differing_fields.push(FieldDifference { name, left, right });
        }
    };
    if left.data != right.data {
        // Long values are abbreviated, which may hide the difference.
        let shown = |node: &ZnodeView<'_>| format_znode_data(node.data).to_string();
        let (l, r) = (shown(left), shown(right));
        if l == r {
            add("data", l, format!("{r} (differs beyond the part shown)"))
        } else {
            add("data", l, r)
        }
    }
    let acl = |node: &ZnodeView<'_>| format_acl_entries(node.acl).to_string();
    add("acl", acl(left), acl(right));
    let (l, r) = (&left.stat, &right.stat);
    if scope == ComparisonScope::Contents {
        add("type", describe_type(l), describe_type(r));
        return differing_fields;
    }
    let hex = |number: i64| format!("{number:#x}");
    add("czxid", hex(l.czxid), hex(r.czxid));
    add("mzxid", hex(l.mzxid), hex(r.mzxid));
    add("pzxid", hex(l.pzxid), hex(r.pzxid));
    add(
        "ctime",
        crate::time::format_utc_time(l.ctime),
        crate::time::format_utc_time(r.ctime),
    );
    add(
        "mtime",
        crate::time::format_utc_time(l.mtime),
        crate::time::format_utc_time(r.mtime),
    );
    add("version", l.version.to_string(), r.version.to_string());
    add("cversion", l.cversion.to_string(), r.cversion.to_string());
    add("aclVersion", l.aversion.to_string(), r.aversion.to_string());
    add("owner", hex(l.ephemeral_owner), hex(r.ephemeral_owner));
    differing_fields
}

fn describe_type(stat: &StatPersisted) -> String {
    match decode_owner_kind(stat.ephemeral_owner) {
        OwnerKind::Persistent => "persistent".into(),
        OwnerKind::Ephemeral(_) => "ephemeral".into(),
        OwnerKind::Container => "container".into(),
        OwnerKind::Ttl(ms) => format!("TTL {ms} ms"),
    }
}
