//! Sets temporary rate rules on all members.

use std::sync::Arc;

use ox_config::RateScope;
use ox_server::service::TemporaryLimit;
use serde::{Deserialize, Serialize};

use super::member::MemberRequest;
use super::{ClusterService, describe_missing};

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
