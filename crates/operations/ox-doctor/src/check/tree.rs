//! Checks the znodes in a snapshot for oversized data, unusable or overly permissive ACLs, and
//! quota violations.
//!
//! Invariant: snapshots list znodes depth first, so only the current branch and the quotas are kept
//! in memory. Source: `DataTree.serializeNode`, `DataTree.setupQuota`.

use std::collections::BTreeMap;

use ox_proto::{Acl, Zxid, path};
use ox_toolkit::snapshot::{PartSink, SnapshotItem, SnapshotItemParser, SnapshotZnode};
use ox_tree::acl::is_empty_subject_id;
use ox_tree::{SEQUENCE_WARNING_THRESHOLD, StatsTrack, accepts_quota_data};
use ox_txnlog::{CallerError, RealDisk, SnapshotFile, SnapshotTail, load_snapshot};

use crate::finding::Finding;
use crate::id::Id;
use crate::report::DiagnosticReport;

/// The default of `jute.maxbuffer`.
const DEFAULT_MAX_BUFFER: usize = 0xfffff;

/// The largest record that Apache ZooKeeper can read from disk with the default `jute.maxbuffer`.
pub(super) const APACHE_MAX_RECORD_BYTES: usize = 2 * DEFAULT_MAX_BUFFER;

const QUOTA_LIMITS_SUFFIX: &str = "/zookeeper_limits";
const QUOTA_STATS_SUFFIX: &str = "/zookeeper_stats";

/// The maximum number of paths listed per finding.
const MAX_LISTED_PATHS: usize = 5;

#[derive(Debug, Default)]
pub(super) struct TreeChecker {
    /// The current znode and its ancestors.
    branch: Vec<AncestorZnode>,
    long_data: AffectedPaths,
    long_lists: AffectedPaths,
    too_large_for_apache: AffectedPaths,
    max_data_len: usize,
    max_list_len: usize,
    unusable: AffectedPaths,
    exposed: AffectedPaths,
    shared: AffectedPaths,
    poison: AffectedPaths,
    /// The quotas, by the path that they apply to.
    quotas: BTreeMap<String, QuotaUsage>,
    /// The znode sequence counters that are close to overflowing, by path.
    pub(super) counters: BTreeMap<String, i32>,
}

#[derive(Debug)]
struct AncestorZnode {
    path: String,
    /// Whether the ACL grants nothing to `world:anyone`.
    is_restricted: bool,
    /// The serialized size of the list of children.
    list: usize,
}

/// The number of znode paths affected by a finding, and the first few of those paths as examples.
#[derive(Debug, Default)]
struct AffectedPaths {
    examples: Vec<String>,
    count: usize,
}

#[derive(Debug, Default)]
struct QuotaUsage {
    limits: Option<StatsTrack>,
    stored: Option<StatsTrack>,
    count: i64,
    bytes: i64,
}

impl AffectedPaths {
    fn add(&mut self, path: &str) {
        self.count += 1;
        if self.examples.len() < MAX_LISTED_PATHS {
            self.examples.push(path.to_owned());
        }
    }

    /// Reports `finding` with the paths appended, if there are any.
    fn report_if_any(&self, finding: Finding, file: &SnapshotFile, report: &mut DiagnosticReport) {
        if self.count == 0 {
            return;
        }
        let mut finding = finding.with_path(&file.path).with_zxid(file.zxid);
        finding.what = format!("{}: {}", finding.what, self.examples.join(", "));
        if let Some(more @ 1..) = self.count.checked_sub(self.examples.len()) {
            finding.what.push_str(&format!(", and {more} more"));
        }
        report.findings.push(finding);
    }
}

impl PartSink for TreeChecker {
    fn on_item(&mut self, part: SnapshotItem<'_>) -> Result<(), CallerError> {
        if let SnapshotItem::Znode(znode) = part {
            self.check_znode(&znode);
        }
        Ok(())
    }
}

impl TreeChecker {
    fn check_znode(&mut self, znode: &SnapshotZnode<'_>) {
        let path = &*znode.path;
        let ancestor = path::parent_path(path);
        while self
            .branch
            .last()
            .is_some_and(|parent| path == path::ROOT_PATH || parent.path != ancestor)
        {
            self.pop_visited_znode();
        }
        let bytes = znode.data.map_or(0, <[u8]>::len);
        self.max_data_len = self.max_data_len.max(bytes);
        match bytes {
            _ if bytes > APACHE_MAX_RECORD_BYTES => self.too_large_for_apache.add(path),
            _ if bytes > DEFAULT_MAX_BUFFER => self.long_data.add(path),
            _ => {}
        }
        let is_restricted = znode
            .acl
            .is_some_and(|acl| !acl.iter().any(grants_world_access));
        if znode
            .acl
            .is_some_and(|acl| !acl.iter().any(is_usable_acl_entry))
        {
            self.unusable.add(path);
        }
        if znode
            .acl
            .is_some_and(|acl| acl.iter().any(grants_empty_subject_access))
        {
            self.shared.add(path);
        }
        if let Some(parent) = self.branch.last_mut() {
            /// The size of the length prefix of each serialized child name, in bytes.
            const LENGTH_PREFIX_BYTES: usize = 4;
            parent.list += LENGTH_PREFIX_BYTES + path.len() - ancestor.len();
            if parent.is_restricted
                && znode
                    .acl
                    .is_some_and(|acl| acl.iter().any(grants_world_all))
            {
                self.exposed.add(path);
            }
        }
        if znode.stat.cversion >= SEQUENCE_WARNING_THRESHOLD {
            self.counters.insert(path.to_owned(), znode.stat.cversion);
        }
        self.record_quota(path, znode.data);
        self.branch.push(AncestorZnode {
            path: path.to_owned(),
            is_restricted,
            list: 0,
        });
    }

    /// Removes the current znode from the traversal stack once all its descendants have been
    /// visited.
    fn pop_visited_znode(&mut self) {
        if let Some(parent) = self.branch.pop()
            && parent.list > DEFAULT_MAX_BUFFER
        {
            self.max_list_len = self.max_list_len.max(parent.list);
            self.long_lists.add(&parent.path);
        }
    }

    fn record_quota(&mut self, path: &str, data: Option<&[u8]>) {
        let Some(below) = path.strip_prefix(path::QUOTA_PATH) else {
            return;
        };
        if !accepts_quota_data(path, data) {
            self.poison.add(path);
            return;
        }
        let track = data.and_then(StatsTrack::parse);
        if let Some(limited_path) = below.strip_suffix(QUOTA_LIMITS_SUFFIX) {
            self.quotas
                .entry(limited_path.to_owned())
                .or_default()
                .limits = track;
        } else if let Some(limited_path) = below.strip_suffix(QUOTA_STATS_SUFFIX) {
            self.quotas
                .entry(limited_path.to_owned())
                .or_default()
                .stored = track;
        }
    }

    /// Reports the findings of a snapshot that was read successfully.
    pub(super) fn report_findings(
        mut self,
        file: &SnapshotFile,
        tail: &SnapshotTail,
        report: &mut DiagnosticReport,
    ) {
        while !self.branch.is_empty() {
            self.pop_visited_znode();
        }
        let text = format!(
            "Apache ZooKeeper needs -Djute.maxbuffer={} to read the data of",
            self.max_data_len.div_ceil(2)
        );
        self.too_large_for_apache.report_if_any(
            Finding::new_problem(Id::Jute2, text).with_required_max_buffer(self.max_data_len),
            file,
            report,
        );
        let text = "clients need a higher jute.maxbuffer to read the data of";
        let finding =
            Finding::new_warning(Id::Jute1, text).with_required_max_buffer(self.max_data_len);
        self.long_data.report_if_any(finding, file, report);
        let text = "clients need a higher jute.maxbuffer to list the children of";
        let finding =
            Finding::new_warning(Id::Jute1, text).with_required_max_buffer(self.max_list_len);
        self.long_lists.report_if_any(finding, file, report);
        let text = "znodes whose ACL grants no usable permissions";
        self.unusable
            .report_if_any(Finding::new_warning(Id::Auth1, text), file, report);
        let text = "znodes that are open to world:anyone although their parent is restricted";
        self.exposed
            .report_if_any(Finding::new_warning(Id::Expose1, text), file, report);
        let text = "znodes whose ACL is shared by all certificates with an empty subject";
        self.shared
            .report_if_any(Finding::new_warning(Id::Expose1, text), file, report);
        let text = "Apache ZooKeeper cannot load these quota nodes";
        self.poison
            .report_if_any(Finding::new_problem(Id::Quota2, text), file, report);
        self.quotas.retain(|_, quota| quota.limits.is_some());
        if !self.quotas.is_empty() {
            compute_quota_usage(&mut self.quotas, file);
            report_quotas(&self.quotas, file, tail, report);
        }
    }
}

/// Marks the findings about znodes in the snapshot `file` as possibly outdated if the log has later
/// transactions. `last_zxid` is the last logged zxid.
pub(super) fn mark_as_outdated(findings: &mut [Finding], file: &SnapshotFile, last_zxid: Zxid) {
    let is_outdated = |found: &&mut Finding| {
        file.zxid < last_zxid
            && found.path.as_ref() == Some(&file.path)
            && matches!(found.id, Id::Auth1 | Id::Expose1 | Id::Quota1 | Id::Jute1)
    };
    for found in findings.iter_mut().filter(is_outdated) {
        found.what += &format!(
            " (according to the snapshot at {}; transactions up to {last_zxid} may have changed this)",
            file.zxid
        );
    }
}

/// Computes the usage of each subtree with a quota, including its root.
fn compute_quota_usage(quotas: &mut BTreeMap<String, QuotaUsage>, file: &SnapshotFile) {
    let mut counting = SnapshotItemParser::new(|part: SnapshotItem<'_>| {
        let SnapshotItem::Znode(znode) = part else {
            return Ok(());
        };
        let mut ancestor = &*znode.path;
        while ancestor != path::ROOT_PATH {
            if let Some(quota) = quotas.get_mut(ancestor) {
                quota.count += 1;
                let bytes = znode.data.map_or(0, <[u8]>::len);
                quota.bytes += i64::try_from(bytes).unwrap_or(i64::MAX);
            }
            ancestor = path::parent_path(ancestor);
        }
        Ok(())
    });
    // The snapshot was just read successfully.
    let _ = load_snapshot(&RealDisk, file, &mut counting);
}

fn report_quotas(
    quotas: &BTreeMap<String, QuotaUsage>,
    file: &SnapshotFile,
    tail: &SnapshotTail,
    report: &mut DiagnosticReport,
) {
    // In a fuzzy snapshot, the tree and the statistics may be from different points in time.
    let is_exact = tail.last_zxid.is_none_or(|last| last == file.zxid)
        && tail.digest.is_some_and(|digest| digest.zxid == file.zxid);
    for (path, quota) in quotas {
        let limits = quota.limits.unwrap_or_default();
        let (hard_count, hard_bytes) = (limits.count_hard_limit, limits.byte_hard_limit);
        let kinds = [
            ("znodes", quota.count, [Some(limits.count), hard_count]),
            ("bytes", quota.bytes, [Some(limits.bytes), hard_bytes]),
        ];
        let mut add = |what: String| {
            let found = Finding::new_warning(Id::Quota1, what).with_path(&file.path);
            report.findings.push(found.with_zxid(file.zxid));
        };
        for (kind, used, limits) in kinds {
            let limit = limits.into_iter().flatten().filter(|limit| *limit >= 0);
            if let Some(limit) = limit.min().filter(|limit| used > *limit) {
                add(format!(
                    "{path} has {used} {kind}, exceeding its quota of {limit}"
                ));
            }
        }
        let stored = quota.stored.filter(|stored| {
            is_exact && (stored.count, stored.bytes) != (quota.count, quota.bytes)
        });
        if let Some(stored) = stored {
            add(format!(
                "the quota statistics of {path} show {} znodes and {} bytes, but the actual \
                 usage is {} znodes and {} bytes",
                stored.count, stored.bytes, quota.count, quota.bytes
            ));
        }
    }
}

fn is_world_anyone(acl: &Acl) -> bool {
    acl.id.scheme == "world" && acl.id.id == "anyone"
}

fn grants_world_access(acl: &Acl) -> bool {
    is_world_anyone(acl) && acl.perms != 0
}

fn grants_world_all(acl: &Acl) -> bool {
    is_world_anyone(acl) && acl.perms & Acl::ALL == Acl::ALL
}

fn grants_empty_subject_access(acl: &Acl) -> bool {
    is_empty_subject_id(&acl.id) && acl.perms != 0
}

/// Returns whether any client can match the ACL entry. Custom schemes are assumed to be usable.
fn is_usable_acl_entry(acl: &Acl) -> bool {
    acl.perms != 0
        && match &*acl.id.scheme {
            "world" => acl.id.id == "anyone",
            "digest" => acl.id.id.contains(':'),
            // The server replaces this scheme with the client's identities, so it never matches if
            // stored.
            "auth" => false,
            _ => true,
        }
}
