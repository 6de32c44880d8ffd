//! P21: a quota's reported usage matches its subtree, and no znode is created in the subtree while
//! a hard limit is reached.
//!
//! An Apache ZooKeeper leader checks limits against committed transactions, not proposed ones. A
//! create over the limit is therefore a violation only if the limit was reached in every state from
//! the newest one observed when the request was sent to the last one before it. Source:
//! client-protocol.md 10.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::context::CheckContext;
use crate::coverage::Exemption;
use crate::history::Operation;
use crate::property::ConsistencyProperty;
use crate::report::CheckReport;
use crate::request::{Request, RequestOutcome, Response};
use crate::txn::TxnChange;

const QUOTA_ROOT: &str = "/zookeeper/quota";

pub(crate) fn check_quotas(context: &CheckContext<'_>, report: &mut CheckReport) {
    let quota_paths = quota_paths(context);
    if quota_paths.is_empty() {
        return;
    }
    for (id, read) in &context.replies {
        if let Err(text) = check_usage(context, read, report) {
            report.add_violation(ConsistencyProperty::Quotas, &[*id], text);
        }
    }
    check_enforcement(context, &quota_paths, report);
}

/// Returns all paths that ever had a quota.
fn quota_paths(context: &CheckContext<'_>) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut look = |change: &TxnChange| {
        if let TxnChange::Create { path, .. } = change {
            let path = path.strip_prefix(QUOTA_ROOT);
            let path = path.and_then(|path| path.strip_suffix("/zookeeper_limits"));
            found.extend(path.filter(|path| !path.is_empty()).map(str::to_owned));
        }
    };
    for txn in &context.txns {
        match &txn.change {
            TxnChange::Multi(parts) if !txn.change.is_failed() => parts.iter().for_each(&mut look),
            change => look(change),
        }
    }
    found
}

/// Returns the number of znodes and bytes in a subtree after `txn_count` transactions.
fn subtree_usage(context: &CheckContext<'_>, path: &str, txn_count: usize) -> (i64, i64) {
    let top = context.model.node_at(path, txn_count);
    let below = context
        .model
        .descendants_at(path, txn_count)
        .map(|(_, node)| node);
    let mut sum = (0, 0);
    for node in top.into_iter().chain(below) {
        let bytes = node.data.as_ref().map_or(0, |data| data.len());
        sum = (sum.0 + 1, sum.1 + i64::try_from(bytes).unwrap_or(i64::MAX));
    }
    sum
}

/// Parses one field of a quota's limits or stats node.
fn parse_quota_field(text: &[u8], key: &str) -> Option<i64> {
    let text = std::str::from_utf8(text).ok()?;
    let mut pairs = text.split([',', ';']);
    pairs.find_map(|pair| pair.strip_prefix(key)?.strip_prefix('=')?.parse().ok())
}

/// Returns the hard quota on the znode count of `path` after `txn_count` transactions, if the quota's
/// limits node and stats node both exist.
fn hard_limit(context: &CheckContext<'_>, path: &str, txn_count: usize) -> Option<i64> {
    context
        .model
        .node_at(&format!("{QUOTA_ROOT}{path}/zookeeper_stats"), txn_count)?;
    let limits = format!("{QUOTA_ROOT}{path}/zookeeper_limits");
    let limits = context.model.node_at(&limits, txn_count)?.data.clone()?;
    parse_quota_field(&limits, "countHardLimit").filter(|limit| 0 <= *limit)
}

/// Checks that reading a quota's stats node returns the subtree's actual usage.
fn check_usage(
    context: &CheckContext<'_>,
    read: &Operation,
    report: &mut CheckReport,
) -> Result<(), String> {
    let (Request::GetData { path, .. }, RequestOutcome::Ok(Response::Data(Some(data), _))) =
        (&read.request, &read.outcome)
    else {
        return Ok(());
    };
    let path = path.strip_prefix(QUOTA_ROOT);
    let Some(path) = path.and_then(|path| path.strip_suffix("/zookeeper_stats")) else {
        return Ok(());
    };
    let count = context.txn_count_up_to(read.zxid);
    if !context.options.exact_reads || hard_limit(context, path, count).is_none() {
        return Ok(());
    }
    report.count_decided(ConsistencyProperty::Quotas);
    let reported = (
        parse_quota_field(data, "count"),
        parse_quota_field(data, "bytes"),
    );
    let (znodes, bytes) = subtree_usage(context, path, count);
    if reported == (Some(znodes), Some(bytes)) {
        Ok(())
    } else {
        Err(format!(
            "{path} reports the usage {reported:?}, but has {znodes} znodes and {bytes} bytes"
        ))
    }
}

/// Checks that no successful create exceeded a hard quota. A violation is reported only if the
/// quota was exhausted in every tree state against which the leader could have validated the
/// request.
fn check_enforcement(
    context: &CheckContext<'_>,
    quota_paths: &BTreeSet<String>,
    report: &mut CheckReport,
) {
    for (index, txn) in context.txns.iter().enumerate() {
        if txn.change.is_failed() {
            continue;
        }
        let created: Vec<&Arc<str>> = match &txn.change {
            TxnChange::Multi(parts) => parts.iter().filter_map(created_path).collect(),
            change => created_path(change).into_iter().collect(),
        };
        let passes = created.into_iter().filter_map(|path| {
            let quota = nearest_quota(quota_paths, path)?;
            Some((path, quota))
        });
        for (path, quota) in passes {
            let Some((id, write)) = context.find_write_for_txn(txn) else {
                continue;
            };
            let seen = txns_applied_before(context, write);
            let full = |count| {
                hard_limit(context, quota, count)
                    .is_some_and(|limit| limit <= subtree_usage(context, quota, count).0)
            };
            // A multi may delete znodes to make room for those that it creates.
            let fits = hard_limit(context, quota, index + 1)
                .is_some_and(|limit| subtree_usage(context, quota, index + 1).0 <= limit);
            let exceeds = full(index) && !fits;
            if exceeds && !(seen..index).all(full) {
                report.count_exempted(Exemption::ConcurrentQuotaOverrun);
                continue;
            }
            report.count_decided(ConsistencyProperty::Quotas);
            if exceeds {
                let text = format!(
                    "{:#x} creates {path} although {quota} is at its limit",
                    txn.zxid
                );
                report.add_violation(ConsistencyProperty::Quotas, &[id], text);
            }
        }
    }
}

fn created_path(change: &TxnChange) -> Option<&Arc<str>> {
    match change {
        TxnChange::Create { path, .. } => Some(path),
        _ => None,
    }
}

/// Returns the nearest path with a quota: `path` itself or an ancestor.
fn nearest_quota<'a>(quota_paths: &'a BTreeSet<String>, path: &str) -> Option<&'a str> {
    let holds = |quota: &&String| {
        path.strip_prefix(quota.as_str())
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    quota_paths.iter().rev().find(holds).map(String::as_str)
}

/// Returns the number of transactions that the leader is known to have applied by the time `write`
/// was sent.
fn txns_applied_before(context: &CheckContext<'_>, write: &Operation) -> usize {
    let stamp = |operation: &Operation| operation.returned.map_or(u32::MAX, |(_, stamp)| stamp);
    let earlier = context
        .replies
        .partition_point(|(_, reply)| stamp(reply) < write.sent);
    let zxids = context.replies[..earlier]
        .iter()
        .map(|(_, reply)| reply.zxid);
    context.txn_count_up_to(zxids.max().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::OpId;
    use crate::testing::{HistoryBuilder, create_request, delete_request, get_data_request};

    const LIMITS_PATH: &str = "/zookeeper/quota/q/zookeeper_limits";
    const STATS_PATH: &str = "/zookeeper/quota/q/zookeeper_stats";

    /// Builds a history in which a subtree with a quota of three znodes is filled to its limit.
    fn build_quota_history() -> (HistoryBuilder, crate::ConnectionId, OpId) {
        let mut builder = HistoryBuilder::new();
        let a = builder.connect(1);
        builder.write(a, create_request("/q"));
        builder.write(a, create_request("/zookeeper/quota/q"));
        let Request::Create {
            path, acl, mode, ..
        } = create_request(LIMITS_PATH)
        else {
            unreachable!("expected a create")
        };
        let data = Some(b"count=-1,bytes=-1=;countHardLimit=3".as_slice().into());
        builder.write(
            a,
            Request::Create {
                path,
                data,
                acl,
                mode,
            },
        );
        builder.write(a, create_request(STATS_PATH));
        builder.write(a, create_request("/q/a"));
        builder.write(a, create_request("/q/b"));
        let check_usage = builder.read(a, get_data_request(STATS_PATH));
        set_usage(&mut builder, check_usage, "count=3,bytes=0");
        (builder, a, check_usage)
    }

    /// Replaces the data returned by a read of the quota's stats node with `text`.
    fn set_usage(builder: &mut HistoryBuilder, read: OpId, text: &str) {
        let RequestOutcome::Ok(Response::Data(data, _)) = &mut builder.operation_mut(read).outcome
        else {
            panic!("expected a data response")
        };
        *data = Some(text.as_bytes().into());
    }

    #[test]
    fn create_at_quota_limit_is_valid_after_a_delete() {
        let (mut builder, a, _) = build_quota_history();
        builder.assert_valid();
        builder.write(a, delete_request("/q/b"));
        builder.write(a, create_request("/q/c"));
        builder.assert_valid();
    }

    #[test]
    fn wrong_usage_is_detected() {
        let (mut builder, _, check_usage) = build_quota_history();
        set_usage(&mut builder, check_usage, "count=4,bytes=0");
        builder.assert_violates(ConsistencyProperty::Quotas);
    }

    #[test]
    fn create_over_limit_is_detected() {
        let (mut alone, a, _) = build_quota_history();
        alone.write(a, create_request("/q/c"));
        alone.assert_violates(ConsistencyProperty::Quotas);
        let (mut multi, a, _) = build_quota_history();
        multi.write(
            a,
            Request::Multi(vec![create_request("/x"), create_request("/q/c")]),
        );
        multi.assert_violates(ConsistencyProperty::Quotas);
    }

    #[test]
    fn multi_is_checked_by_its_net_effect() {
        let swap = || vec![delete_request("/q/b"), create_request("/q/c")];
        let (mut fits, a, _) = build_quota_history();
        fits.write(a, Request::Multi(swap()));
        fits.assert_valid();
        let (mut exceeds, a, _) = build_quota_history();
        let mut parts = swap();
        parts.push(create_request("/q/d"));
        exceeds.write(a, Request::Multi(parts));
        exceeds.assert_violates(ConsistencyProperty::Quotas);
    }

    #[test]
    fn concurrent_create_over_limit_is_allowed() {
        let (mut builder, a, _) = build_quota_history();
        builder.write(a, delete_request("/q/b"));
        let [one, other] = [
            builder.send(a, create_request("/q/c")),
            builder.send(a, create_request("/q/d")),
        ];
        for id in [one, other] {
            builder.commit_write(id);
            builder.respond_to_write(id);
        }
        builder.assert_exempted(Exemption::ConcurrentQuotaOverrun, 1);
    }
}
