//! Request rate rules for users, addresses and subtrees: those of `zoo.cfg`, and temporary ones.
//!
//! Each rule stores the time at which its next request is due. That time runs ahead of the clock
//! while the rate is exceeded, and lags by at most one second, which allows a short burst. All times
//! are in microseconds since startup.

use std::num::NonZeroU32;
use std::sync::atomic::{AtomicBool, Ordering};

use ox_config::{RateScope, RequestRate};
use ox_proto::Id;
use ox_replica::Operation;
use ox_tree::acl::{is_superuser, matches_address};
use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};

const MICROS_PER_SECOND: i64 = 1_000_000;

/// The longest time for which one multi can use up a rule's rate.
const MAX_CHARGE_MICROS: i64 = 10 * MICROS_PER_SECOND;

/// The maximum number of temporary rules. Every request is compared with all rules.
const MAX_TEMPORARY_RULES: usize = 100;

/// The rate rules of one server.
#[derive(Debug, Default)]
pub struct RateRules {
    rules: RwLock<Vec<Rule>>,
    /// Spares a server without rules a lock per socket read.
    has_rules: AtomicBool,
}

/// The rate and the lifetime of a temporary rule.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct TemporaryLimit {
    pub per_second: NonZeroU32,
    pub duration_ms: u64,
}

/// A rule that is active, and its effect since it was set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleReport {
    pub target: String,
    pub per_second: u32,
    /// The remaining time, or `None` for a rule in `zoo.cfg`.
    pub expires_in_ms: Option<i64>,
    pub delayed: u64,
    pub refused: u64,
}

#[derive(Debug, thiserror::Error)]
#[error("there are already {MAX_TEMPORARY_RULES} temporary rules; lift one first")]
pub struct TooManyRules;

#[derive(Debug)]
struct Rule {
    rate: RequestRate,
    /// `None` for a rule in `zoo.cfg`.
    expires_at: Option<i64>,
    usage: Mutex<Usage>,
}

#[derive(Debug, Default)]
struct Usage {
    due: Option<i64>,
    delayed: u64,
    refused: u64,
}

impl RateRules {
    pub(crate) fn new(configured: &[RequestRate]) -> Self {
        let rules = Self::default();
        rules.set_configured(configured);
        rules
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        !self.has_rules.load(Ordering::Relaxed)
    }

    /// Replaces the rules of `zoo.cfg`. An unchanged rule keeps its state.
    pub(crate) fn set_configured(&self, configured: &[RequestRate]) {
        self.change(|rules| {
            rules.retain(|rule| rule.is_temporary() || configured.contains(&rule.rate));
            for rate in configured {
                let is_same = |rule: &Rule| !rule.is_temporary() && rule.rate == *rate;
                if !rules.iter().any(is_same) {
                    rules.push(Rule::new(rate.clone(), None));
                }
            }
        });
    }

    /// Replaces the temporary rule for `scope`, or lifts it if there is no `limit`. Returns whether
    /// there was one.
    ///
    /// # Errors
    /// Fails if there are too many rules for other scopes.
    pub fn set_temporary(
        &self,
        scope: RateScope,
        limit: Option<TemporaryLimit>,
        now: i64,
    ) -> Result<bool, TooManyRules> {
        self.remove_expired(now);
        self.change(|rules| {
            let is_same = |rule: &Rule| rule.is_temporary() && rule.rate.scope == scope;
            let replaced = rules.iter().position(is_same).map(|at| rules.remove(at));
            if let Some(limit) = limit {
                if rules.iter().filter(|rule| rule.is_temporary()).count() >= MAX_TEMPORARY_RULES {
                    return Err(TooManyRules);
                }
                let per_second = limit.per_second.get();
                let expires_at =
                    now.saturating_add_unsigned(limit.duration_ms.saturating_mul(1000));
                rules.push(Rule::new(
                    RequestRate { per_second, scope },
                    Some(expires_at),
                ));
            }
            Ok(replaced.is_some())
        })
    }

    pub(crate) fn remove_expired(&self, now: i64) {
        if self.rules.read().iter().all(|rule| rule.is_active(now)) {
            return;
        }
        let expired =
            self.change(|rules| Vec::from_iter(rules.extract_if(.., |rule| !rule.is_active(now))));
        for rule in expired {
            let target = rule.rate.scope.to_string();
            let Usage {
                delayed, refused, ..
            } = rule.usage.into_inner();
            tracing::info!(target, delayed, refused, "temporary rate rule expired");
        }
    }

    /// Lists the rules that are active.
    pub fn report(&self, now: i64) -> Vec<RuleReport> {
        let rules = self.rules.read();
        let active = rules.iter().filter(|rule| rule.is_active(now));
        Vec::from_iter(active.map(|rule| {
            let usage = rule.usage.lock();
            RuleReport {
                target: rule.rate.scope.to_string(),
                per_second: rule.rate.per_second,
                expires_in_ms: rule.expires_at.map(|at| (at - now) / 1000),
                delayed: usage.delayed,
                refused: usage.refused,
            }
        }))
    }

    /// Charges a request to the matching rules, and returns how long to delay it. Returns `None`, and
    /// charges nothing, if the delay would exceed `max_delay`.
    pub(crate) fn try_admit(
        &self,
        ids: &[Id],
        operations: &[Operation<'_>],
        now: i64,
        max_delay: i64,
    ) -> Option<i64> {
        let rules = self.rules.read();
        let active = rules.iter().filter(|rule| rule.is_active(now));
        let charges = active.map(|rule| (rule, rule.count_matches(ids, operations)));
        let charges = Vec::from_iter(charges.filter(|(_, count)| *count > 0));
        for (rule, _) in &charges {
            let mut usage = rule.usage.lock();
            if usage.wait(now) > max_delay {
                usage.refused += 1;
                return None;
            }
        }
        let waits = charges.iter().map(|(rule, count)| rule.charge(*count, now));
        // Another connection may have been charged since the check.
        Some(waits.max().unwrap_or(0).min(max_delay))
    }

    fn change<T>(&self, edit: impl FnOnce(&mut Vec<Rule>) -> T) -> T {
        let mut rules = self.rules.write();
        let result = edit(&mut rules);
        self.has_rules.store(!rules.is_empty(), Ordering::Relaxed);
        result
    }
}

impl Rule {
    fn new(rate: RequestRate, expires_at: Option<i64>) -> Self {
        Self {
            rate,
            expires_at,
            usage: Mutex::default(),
        }
    }

    fn is_temporary(&self) -> bool {
        self.expires_at.is_some()
    }

    fn is_active(&self, now: i64) -> bool {
        self.expires_at.is_none_or(|at| now < at)
    }

    /// Returns how many requests this rule counts for a request with these operations.
    fn count_matches(&self, ids: &[Id], operations: &[Operation<'_>]) -> usize {
        let is_client = match &self.rate.scope {
            // An operator must be able to clean up, and deletes also release locks.
            RateScope::Subtree(_) if is_superuser(ids) => false,
            RateScope::Subtree(top) => {
                let counted = operations.iter().filter(|operation| {
                    let below = operation.path.strip_prefix(top.trim_end_matches('/'));
                    !operation.is_delete && below.is_some_and(|rest| ends_name(rest, '/'))
                });
                return counted.count();
            }
            RateScope::Addresses(range) => ids
                .iter()
                .any(|id| id.scheme == "ip" && matches_address(range, &id.id)),
            // In a digest ID, the user name is followed by a hash.
            RateScope::User { scheme, name } => ids.iter().any(|id| {
                let rest = id.id.strip_prefix(name.as_str());
                id.scheme == *scheme && rest.is_some_and(|rest| ends_name(rest, ':'))
            }),
        };
        is_client.into()
    }

    /// Charges `count` requests, and returns how long the first has to wait.
    fn charge(&self, count: usize, now: i64) -> i64 {
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        let cost = count.saturating_mul(MICROS_PER_SECOND) / i64::from(self.rate.per_second);
        let mut usage = self.usage.lock();
        let wait = usage.wait(now);
        if wait > 0 {
            usage.delayed += 1;
        }
        let earliest = now - MICROS_PER_SECOND;
        let start = usage.due.map_or(earliest, |due| due.max(earliest));
        usage.due = Some(start + cost.min(MAX_CHARGE_MICROS));
        wait
    }
}

impl Usage {
    fn wait(&self, now: i64) -> i64 {
        self.due.map_or(0, |due| (due - now).max(0))
    }
}

/// Returns whether the text before `rest` is a complete name.
fn ends_name(rest: &str, separator: char) -> bool {
    rest.is_empty() || rest.starts_with(separator)
}

#[cfg(test)]
mod tests;
