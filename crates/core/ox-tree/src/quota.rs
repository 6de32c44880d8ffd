//! Subtree quotas: limits and usage accounting.
//!
//! Invariant: only paths below `/zookeeper/quota/` have an effect, so the three quota requests that
//! permanently crash Apache ZooKeeper are harmless here. Unparsable usage is recounted
//! (client-protocol.md 10). Usage updates change no version, fire no watch and write no log record.
//! Source: `Quotas`, `StatsTrack`, `PathTrie`, `DataTree`.

use std::fmt;

use ox_proto::ErrorCode;
use ox_proto::path;

use crate::tree::DataTree;

const LIMITS_NODE: &str = "zookeeper_limits";
const STATS_NODE: &str = "zookeeper_stats";

/// The content of a `zookeeper_limits` or `zookeeper_stats` znode. A value of -1 means that there
/// is no limit, or that the usage is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StatsTrack {
    /// A number of znodes: the soft limit in `zookeeper_limits`, or the current usage in
    /// `zookeeper_stats`.
    pub count: i64,
    /// A data size in bytes: the soft limit in `zookeeper_limits`, or the current usage in
    /// `zookeeper_stats`.
    pub bytes: i64,
    /// The hard znode limit, if set.
    pub count_hard_limit: Option<i64>,
    /// The hard byte limit, if set.
    pub byte_hard_limit: Option<i64>,
}

impl Default for StatsTrack {
    fn default() -> Self {
        Self {
            count: -1,
            bytes: -1,
            count_hard_limit: None,
            byte_hard_limit: None,
        }
    }
}

impl StatsTrack {
    /// Parses the data of a quota znode. Returns `None` for any text that Apache ZooKeeper would
    /// fail to parse. Text that is empty or contains only separators sets no limits.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let text = String::from_utf8_lossy(text);
        let mut track = Self::default();
        let is_separator = |c| matches!(c, ',' | ';');
        // Trailing separators are ignored, and repeated ones count as one.
        let text = text.trim_end_matches(is_separator);
        if text.is_empty() {
            return Some(track);
        }
        let pairs = text.split(is_separator).enumerate();
        for (_, pair) in pairs.filter(|(at, pair)| *at == 0 || !pair.is_empty()) {
            // The same applies to equals signs: neither `count=` nor `count==` has a value.
            let mut parts = pair.trim_end_matches('=').split('=');
            let (key, value) = (parts.next()?, parts.next()?);
            let value = match value {
                "" => -1,
                number => number.parse().ok()?,
            };
            match key {
                "count" => track.count = value,
                "bytes" => track.bytes = value,
                "countHardLimit" => track.count_hard_limit = Some(value),
                "byteHardLimit" => track.byte_hard_limit = Some(value),
                _ => {}
            }
        }
        Some(track)
    }
}

/// Formats the value as Apache ZooKeeper does.
impl fmt::Display for StatsTrack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "count={},bytes={}", self.count, self.bytes)?;
        let hard = [
            ("byteHardLimit", self.byte_hard_limit),
            ("countHardLimit", self.count_hard_limit),
        ];
        let mut separator = "=;";
        for (key, limit) in hard {
            if let Some(limit) = limit {
                write!(f, "{separator}{key}={limit}")?;
                separator = ";";
            }
        }
        Ok(())
    }
}

/// The quota limits and current usage of a subtree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubtreeQuota<'a> {
    /// The root path of the subtree that the quota applies to.
    pub path: &'a str,
    pub limits: StatsTrack,
    pub usage: StatsTrack,
}

impl SubtreeQuota<'_> {
    /// Returns whether the number of znodes or bytes has a hard limit.
    pub fn is_hard(&self) -> bool {
        let limits = [self.limits.count_hard_limit, self.limits.byte_hard_limit];
        limits.into_iter().flatten().any(|limit| limit >= 0)
    }
}

/// The two znodes that define a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuotaNode {
    /// The `zookeeper_limits` znode, which holds the configured limits.
    Limits,
    /// The `zookeeper_stats` znode, which holds the current usage.
    Stats,
}

impl QuotaNode {
    /// Parses the path of a `zookeeper_limits` or `zookeeper_stats` znode. Returns the path that
    /// the quota applies to and the kind of quota znode, or `None` for any other path.
    #[inline]
    pub fn parse_path(path: &str) -> Option<(&str, Self)> {
        if !path.starts_with(path::QUOTA_PATH) {
            return None;
        }
        match path::split_parent_and_name(path)? {
            (parent, LIMITS_NODE) => Some((quota_target_path(parent)?, Self::Limits)),
            (parent, STATS_NODE) => Some((quota_target_path(parent)?, Self::Stats)),
            _ => None,
        }
    }

    /// Returns the path of this limits or stats znode. `quota_root` is the root of the subtree that
    /// the quota applies to.
    pub fn path(self, quota_root: &str) -> String {
        match self {
            Self::Limits => limits_path(quota_root),
            Self::Stats => stats_path(quota_root),
        }
    }
}

/// The content of a [`QuotaNode`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuotaValue {
    /// The znode does not exist.
    Missing,
    /// The znode's data cannot be parsed.
    Invalid,
    /// The znode's parsed data.
    Valid(StatsTrack),
}

impl QuotaValue {
    /// Parses the data of an existing znode.
    pub fn parse(data: Option<&[u8]>) -> Self {
        data.and_then(StatsTrack::parse)
            .map_or(Self::Invalid, Self::Valid)
    }
}

/// The quota limits and the recorded usage for one path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaState {
    pub limits: QuotaValue,
    pub usage: QuotaValue,
}

impl QuotaState {
    /// Returns the limit that a change would exceed. `bytes_delta` is the change in data size, and
    /// `count_delta` is 1 for a create. A hard limit takes precedence over a soft limit.
    ///
    /// # Errors
    /// Returns `MarshallingError` if the limits cannot be parsed.
    pub fn find_breach(
        &self,
        quota_root: &str,
        bytes_delta: i64,
        count_delta: i64,
    ) -> Result<Option<QuotaBreach>, ErrorCode> {
        let limits = match self.limits {
            QuotaValue::Missing => return Ok(None),
            QuotaValue::Invalid => return Err(ErrorCode::MarshallingError),
            QuotaValue::Valid(limits) => limits,
        };
        let usage = match self.usage {
            QuotaValue::Missing => return Ok(None),
            // Recount at the next change instead of here, so that a rejected request stays cheap.
            QuotaValue::Invalid => StatsTrack::default(),
            QuotaValue::Valid(usage) => usage,
        };
        let breach_of = |what, hard: Option<i64>, soft, used: i64, delta| {
            let hard = hard.filter(|limit| *limit > -1);
            let limit = hard.unwrap_or(soft);
            let current = used.wrapping_add(delta);
            (delta != 0 && limit > -1 && current > limit).then(|| QuotaBreach {
                path: quota_root.to_owned(),
                what,
                current,
                limit,
                is_hard: hard.is_some(),
            })
        };
        let count = breach_of(
            "Count",
            limits.count_hard_limit,
            limits.count,
            usage.count,
            count_delta,
        );
        let bytes = breach_of(
            "Byte",
            limits.byte_hard_limit,
            limits.bytes,
            usage.bytes,
            bytes_delta,
        );
        let breaches = count.into_iter().chain(bytes);
        Ok(breaches.min_by_key(|breach| !breach.is_hard))
    }
}

/// A quota limit that a write would exceed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaBreach {
    /// The path that the quota applies to.
    pub path: String,
    /// The kind of limit, spelled as in Apache ZooKeeper's log message: `Count` or `Byte`.
    pub what: &'static str,
    /// The usage after the change.
    pub current: i64,
    pub limit: i64,
    /// Whether the exceeded limit is a hard limit, in which case the write is rejected.
    pub is_hard: bool,
}

/// Formats the exceeded quota as Apache ZooKeeper does in its log message.
impl fmt::Display for QuotaBreach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_hard { "hard" } else { "soft" };
        let noun = if self.what == "Count" {
            "count"
        } else {
            "bytes"
        };
        write!(
            f,
            "Quota exceeded: {} [current {noun}={}, {kind}{}Limit={}]",
            self.path, self.current, self.what, self.limit
        )
    }
}

/// Returns the path that a quota applies to, given the `parent` of its limits and stats znodes. The
/// result is the part of `parent` after `/zookeeper/quota`. It must be a valid path, so limits on
/// the root or below `/zookeeper/quotaX` have no effect.
fn quota_target_path(parent: &str) -> Option<&str> {
    parent
        .strip_prefix(path::QUOTA_PATH)
        .filter(|rest| rest.starts_with('/'))
}

/// Returns whether `data` is valid for the znode at `path`. For limits and stats znodes, the data
/// must be parsable and the quota must apply to a path below the root. Other znodes accept any
/// data.
#[inline]
pub fn accepts_quota_data(path: &str, data: Option<&[u8]>) -> bool {
    if !path.starts_with(path::QUOTA_PATH) {
        return true;
    }
    let Some((parent, LIMITS_NODE | STATS_NODE)) = path::split_parent_and_name(path) else {
        return true;
    };
    if parent == path::QUOTA_PATH {
        return false;
    }
    quota_target_path(parent).is_none()
        || data.is_some_and(|text| {
            let mut pairs = text.split(|byte| matches!(byte, b',' | b';'));
            StatsTrack::parse(text).is_some() && !pairs.any(|pair| pair.starts_with(b"="))
        })
}

fn limits_path(path: &str) -> String {
    format!("{}{path}/{LIMITS_NODE}", path::QUOTA_PATH)
}

fn stats_path(path: &str) -> String {
    format!("{}{path}/{STATS_NODE}", path::QUOTA_PATH)
}

impl DataTree {
    /// Adds a new znode to the quota usage. If the znode defines a quota, registers that quota.
    pub(crate) fn update_quota_on_create(
        &mut self,
        parent: &str,
        name: &str,
        path: &str,
        bytes: usize,
    ) {
        if let Some(governed) = quota_target_path(parent) {
            match name {
                LIMITS_NODE => self.governed.insert(governed),
                STATS_NODE => self.recount_usage(governed),
                _ => {}
            }
        }
        self.update_usage(path, size_to_i64(bytes), 1);
    }

    /// Updates the quota usage after a znode's data has changed.
    #[inline]
    pub(crate) fn update_quota_on_set_data(
        &mut self,
        path: &str,
        old_bytes: usize,
        new_bytes: usize,
    ) {
        self.update_usage(path, size_to_i64(new_bytes) - size_to_i64(old_bytes), 0);
    }

    /// Subtracts a deleted znode from the quota usage. If the znode defined a quota, removes that
    /// quota.
    pub(crate) fn update_quota_on_delete(&mut self, path: &str, bytes: usize) {
        if let Some((governed, QuotaNode::Limits)) = QuotaNode::parse_path(path) {
            self.governed.remove(governed);
        }
        self.update_usage(path, -size_to_i64(bytes), -1);
    }

    /// Registers the quotas of a newly loaded tree. Limits nodes with children are ignored.
    pub(crate) fn rebuild_quotas(&mut self) {
        let mut found = Vec::new();
        for id in self
            .resolve_path(path::QUOTA_PATH)
            .into_iter()
            .flat_map(|top| self.walk_subtree(top))
        {
            if self.name(id) == LIMITS_NODE && self.child_ids(id).is_empty() {
                let path = self.node_path(id);
                let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
                found.extend(quota_target_path(parent).map(str::to_owned));
            }
        }
        for governed in found {
            self.governed.insert(&governed);
            self.recount_usage(&governed);
        }
    }

    #[inline]
    fn update_usage(&mut self, path: &str, bytes_delta: i64, count_delta: i64) {
        if self.has_quotas() {
            self.update_nearest_usage(path, bytes_delta, count_delta);
        }
    }

    fn update_nearest_usage(&mut self, path: &str, bytes_delta: i64, count_delta: i64) {
        let Some(governed) = self.governed.find_nearest_quota_path(path) else {
            return;
        };
        let Some(id) = self.resolve_path(&stats_path(governed)) else {
            return; // Usage is not tracked without a stats node.
        };
        match self.nodes[id].blob.data().and_then(StatsTrack::parse) {
            Some(mut usage) => {
                usage.count = usage.count.wrapping_add(count_delta);
                usage.bytes = usage.bytes.wrapping_add(bytes_delta);
                self.replace_data(id, Some(usage.to_string().as_bytes()));
            }
            None => {
                let governed = governed.to_owned();
                self.recount_usage(&governed);
            }
        }
    }

    fn recount_usage(&mut self, quota_root: &str) {
        if let Some(id) = self.resolve_path(&stats_path(quota_root)) {
            let usage = self.compute_subtree_usage(quota_root);
            self.replace_data(id, Some(usage.to_string().as_bytes()));
        }
    }

    /// Returns the znode count and data size of a subtree, in constant time.
    pub fn compute_subtree_usage(&self, path: &str) -> StatsTrack {
        let top = self.resolve_path(path);
        StatsTrack {
            count: top.map_or(0, |id| 1 + i64::from(self.descendant_count_by_id(id))),
            bytes: top.map_or(0, |id| size_to_i64(self.subtree_data_bytes(id))),
            ..StatsTrack::default()
        }
    }

    /// Returns the quota limit that a write would exceed, using only committed changes; see
    /// [`QuotaState::find_breach`].
    pub fn quota_breach(
        &self,
        path: &str,
        bytes_delta: i64,
        count_delta: i64,
    ) -> Result<Option<QuotaBreach>, ErrorCode> {
        let Some(governed) = self.governed.find_nearest_quota_path(path) else {
            return Ok(None);
        };
        self.quota_state(governed)
            .find_breach(governed, bytes_delta, count_delta)
    }

    /// Returns whether any path has a quota.
    #[inline]
    pub fn has_quotas(&self) -> bool {
        !self.governed.0.is_empty()
    }

    /// Returns whether a quota is set on exactly this path.
    pub fn has_quota(&self, path: &str) -> bool {
        self.governed.0.contains(path)
    }

    /// Returns the quota limits and the recorded usage that are defined for exactly this path.
    pub fn quota_state(&self, quota_root: &str) -> QuotaState {
        let value = |path: String| match self.resolve_path(&path) {
            Some(id) => QuotaValue::parse(self.nodes[id].blob.data()),
            None => QuotaValue::Missing,
        };
        QuotaState {
            limits: if self.has_quota(quota_root) {
                value(limits_path(quota_root))
            } else {
                QuotaValue::Missing
            },
            usage: value(stats_path(quota_root)),
        }
    }

    /// Returns all quotas, except those whose limits or usage are missing or unparsable.
    pub fn quotas(&self) -> impl Iterator<Item = SubtreeQuota<'_>> {
        self.governed.iter().filter_map(|path| {
            let track = |path: String| {
                self.nodes[self.resolve_path(&path)?]
                    .blob
                    .data()
                    .and_then(StatsTrack::parse)
            };
            Some(SubtreeQuota {
                path,
                limits: track(limits_path(path))?,
                usage: track(stats_path(path))?,
            })
        })
    }
}

/// Converts an in-memory size to `i64`, which cannot overflow.
fn size_to_i64(bytes: usize) -> i64 {
    i64::try_from(bytes).expect("less than 2^63 bytes")
}

#[cfg(test)]
mod tests;
