//! Combines the members' lists of rate rules.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::MemberStatus;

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
