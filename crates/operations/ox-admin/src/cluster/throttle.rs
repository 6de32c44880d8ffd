//! Sets temporary rate rules on all members, and combines the members' lists of rules.

use std::collections::BTreeMap;
use std::sync::Arc;

use ox_config::RateScope;
use ox_server::service::TemporaryLimit;
use serde::{Deserialize, Serialize};

use super::member::MemberRequest;
use super::{ClusterService, MemberStatus, describe_missing};

/// The result of `throttle`.
#[derive(Debug, Serialize, Deserialize)]
pub struct AppliedRule {
    pub target: String,
    /// The new limit, or `None` if the rule was lifted.
    pub limit: Option<TemporaryLimit>,
    /// The members that have applied the change. A standalone server is `None`.
    pub members: Vec<Option<i64>>,
    /// Whether any of them had a temporary rule for this target.
    pub replaced: bool,
    /// The other members, each with the reason.
    pub missing: Vec<String>,
}

/// A rate rule that is active on at least one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RateRule {
    pub target: String,
    /// The rate on each member.
    pub per_second: u32,
    /// The longest remaining time, or `None` for a rule in `zoo.cfg`.
    pub expires_in_ms: Option<i64>,
    /// The requests that the rule has delayed, on all members.
    pub delayed: u64,
    pub refused: u64,
    /// The members that do not have the rule.
    pub missing_on: Vec<i64>,
    /// The members that have not listed their rules.
    pub unknown_on: Vec<i64>,
}

impl ClusterService {
    pub(super) async fn throttle(
        self: &Arc<Self>,
        target: &str,
        limit: Option<TemporaryLimit>,
    ) -> Result<AppliedRule, String> {
        let target = target.parse::<RateScope>()?.to_string();
        let mut applied = AppliedRule {
            target: target.clone(),
            limit,
            members: Vec::new(),
            replaced: false,
            missing: Vec::new(),
        };
        let request = MemberRequest::Throttle { target, limit };
        for (member, result) in self.ask_all::<bool>(request).await {
            match result {
                Ok(replaced) => {
                    applied.members.push(member);
                    applied.replaced |= replaced;
                }
                Err(error) if error.is_unsupported() => {
                    let reason =
                        "runs Apache ZooKeeper or Oxkeeper 0.8, which have no temporary rules";
                    applied.missing.push(describe_missing(member, reason));
                }
                Err(error) => applied.missing.push(describe_missing(member, error)),
            }
        }
        Ok(applied)
    }

    /// Changes this member's rule for `target`. Returns whether it had one.
    pub(super) fn set_own_rule(
        &self,
        target: &str,
        limit: Option<TemporaryLimit>,
    ) -> Result<bool, String> {
        let now = self.context.clock.elapsed_micros();
        let rules = self.context.rate_rules();
        let replaced = rules.set_temporary(target.parse()?, limit, now);
        let replaced = replaced.map_err(|error| error.to_string())?;
        match limit {
            Some(limit) => tracing::info!(
                target,
                per_second = limit.per_second,
                duration_ms = limit.duration_ms,
                "temporary rate rule set"
            ),
            None if replaced => tracing::info!(target, "temporary rate rule lifted"),
            None => {}
        }
        Ok(replaced)
    }
}

/// Joins the members' rules that have the same target, rate and origin.
pub(super) fn combine_rules(members: &[MemberStatus]) -> Vec<RateRule> {
    let ids_of = |are_known: bool| {
        let members = members.iter();
        let selected = members.filter(|member| member.rate_rules.is_some() == are_known);
        Vec::from_iter(selected.filter_map(|member| member.id))
    };
    let mut rules = BTreeMap::new();
    for member in members {
        for own in member.rate_rules.iter().flatten() {
            let key = (&own.target, own.expires_in_ms.is_some(), own.per_second);
            let rule = rules.entry(key).or_insert_with(|| RateRule {
                target: own.target.clone(),
                per_second: own.per_second,
                missing_on: ids_of(true),
                unknown_on: ids_of(false),
                ..RateRule::default()
            });
            rule.expires_in_ms = rule.expires_in_ms.max(own.expires_in_ms);
            rule.delayed = rule.delayed.saturating_add(own.delayed);
            rule.refused = rule.refused.saturating_add(own.refused);
            rule.missing_on.retain(|id| Some(*id) != member.id);
        }
    }
    Vec::from_iter(rules.into_values())
}
