//! Lists quotas and their usage.

use ox_proto::path;
use ox_server::service::ServerContext;
use ox_tree::{QuotaNode, StatsTrack};
use serde::Serialize;

use super::api::ConsoleState;
use crate::caller::Caller;

#[derive(Serialize)]
pub(super) struct QuotaSummary {
    path: String,
    znodes: QuotaUsage,
    bytes: QuotaUsage,
    /// Whether the leader rejects writes at the hard limits (`enforceQuota`), or `None` if that is
    /// unknown. The leader is asked only if a quota has a hard limit.
    enforced: Option<bool>,
}

/// The current usage and limits of one resource.
#[derive(Serialize)]
struct QuotaUsage {
    now: i64,
    /// The soft limit. Exceeding it only logs a warning.
    soft: Option<i64>,
    /// The hard limit.
    hard: Option<i64>,
}

pub(super) async fn list_quotas(console: &ConsoleState, caller: &Caller) -> Vec<QuotaSummary> {
    let mut quotas = read_visible_quotas(&console.context, caller);
    let has_hard_limit = |quota: &QuotaSummary| quota.znodes.hard.or(quota.bytes.hard).is_some();
    if quotas.iter().any(has_hard_limit) {
        let enforced = console
            .cluster
            .collect_status(false)
            .await
            .enforces_quotas();
        for quota in &mut quotas {
            quota.enforced = enforced;
        }
    }
    quotas
}

/// Lists the quotas that the caller may see. The caller must be allowed to list and read a quota's
/// limit and usage znodes under `/zookeeper/quota`.
fn read_visible_quotas(context: &ServerContext, caller: &Caller) -> Vec<QuotaSummary> {
    let database = context.storage.database.read();
    let tree = &database.tree;
    let may_read = |limited: &str| {
        let is_readable = |node: QuotaNode| {
            let node = tree.get_node(&node.path(limited));
            node.is_some_and(|node| caller.may_read(context, node.acl()))
        };
        is_readable(QuotaNode::Limits)
            && is_readable(QuotaNode::Stats)
            && caller.may_discover_path(
                context,
                tree,
                path::QUOTA_PATH,
                &QuotaNode::Limits.path(limited),
            )
    };
    let quotas = tree.quotas().filter(|quota| may_read(quota.path));
    let limit = |limit: i64| Some(limit).filter(|limit| *limit >= 0);
    let shown = |limits: &StatsTrack, usage: &StatsTrack| {
        let znodes = QuotaUsage {
            now: usage.count,
            soft: limit(limits.count),
            hard: limits.count_hard_limit.and_then(limit),
        };
        let bytes = QuotaUsage {
            now: usage.bytes,
            soft: limit(limits.bytes),
            hard: limits.byte_hard_limit.and_then(limit),
        };
        (znodes, bytes)
    };
    let mut quotas: Vec<QuotaSummary> = quotas
        .map(|quota| {
            let (znodes, bytes) = shown(&quota.limits, &quota.usage);
            QuotaSummary {
                path: quota.path.to_owned(),
                znodes,
                bytes,
                enforced: None,
            }
        })
        .collect();
    quotas.sort_by(|one, other| one.path.cmp(&other.path));
    quotas
}
