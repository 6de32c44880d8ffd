//! The quota commands. Quotas are stored as text in znodes under `/zookeeper/quota`.
//!
//! Source: `org.apache.zookeeper.StatsTrack`, `SetQuotaCommand`, `DelQuotaCommand`;
//! client-protocol.md 10.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use ox_client::{Client, Creation, Error};
use ox_proto::{Acl, ErrorCode, path};
use serde_json::{Value, json};

use super::common::{
    CommandError, CommandResult, ParsedCommandLine, Shell, report_tolerated_failure,
};
use crate::paths;

const LIMITS_NODE: &str = "zookeeper_limits";
const STATS_NODE: &str = "zookeeper_stats";

/// How long to wait for the status, which an unresponsive member delays by 3 s.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// The sentinel value for an unset quota limit or for unknown usage.
const UNSET_QUOTA_VALUE: i64 = -1;

/// The quota limits or current usage of a path. The fields are declared in the order in which they
/// are serialized.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct QuotaValues {
    count: i64,
    bytes: i64,
    hard_bytes: i64,
    hard_count: i64,
}

impl QuotaValues {
    const UNLIMITED: Self = Self {
        count: UNSET_QUOTA_VALUE,
        bytes: UNSET_QUOTA_VALUE,
        hard_bytes: UNSET_QUOTA_VALUE,
        hard_count: UNSET_QUOTA_VALUE,
    };

    /// Parses `key=value` pairs separated by commas or semicolons. A missing or invalid value is
    /// treated as unset.
    fn parse(text: &str) -> Self {
        let value = |key: &str| {
            text.split([',', ';'])
                .filter_map(|part| part.split_once('='))
                .find(|(name, _)| *name == key)
                .and_then(|(_, value)| value.trim_end_matches('=').parse().ok())
                .unwrap_or(UNSET_QUOTA_VALUE)
        };
        Self {
            count: value("count"),
            bytes: value("bytes"),
            hard_bytes: value("byteHardLimit"),
            hard_count: value("countHardLimit"),
        }
    }

    /// Returns the values as JSON, with null for those that are unset.
    fn to_json(self) -> Value {
        let if_set = |value: i64| (value != UNSET_QUOTA_VALUE).then_some(value);
        json!({
            "count": if_set(self.count),
            "bytes": if_set(self.bytes),
            "countHardLimit": if_set(self.hard_count),
            "byteHardLimit": if_set(self.hard_bytes),
        })
    }

    fn limit_for_option_mut(&mut self, option: &str) -> Option<&mut i64> {
        match option {
            "n" => Some(&mut self.count),
            "b" => Some(&mut self.bytes),
            "N" => Some(&mut self.hard_count),
            "B" => Some(&mut self.hard_bytes),
            _ => None,
        }
    }
}

impl fmt::Display for QuotaValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            count,
            bytes,
            hard_bytes,
            hard_count,
        } = self;
        write!(
            f,
            "count={count},bytes={bytes}=;byteHardLimit={hard_bytes};countHardLimit={hard_count}"
        )
    }
}

const LIMIT_OPTIONS: [&str; 4] = ["n", "b", "N", "B"];

pub(super) async fn run_set_quota(shell: &mut Shell, parsed: &ParsedCommandLine) -> CommandResult {
    let path = parsed.arg(0).ok_or(CommandError::Usage)?;
    if path.starts_with(path::QUOTA_PATH) {
        let text = format!("cannot set a quota under the path: {}", path::QUOTA_PATH);
        return report_tolerated_failure(shell, &text);
    }
    let mut requested = QuotaValues::UNLIMITED;
    for (option, text) in LIMIT_OPTIONS
        .into_iter()
        .filter_map(|option| Some((option, parsed.first_value(option)?)))
    {
        // zkCli reports an invalid limit but still exits successfully.
        match parse_limit(option, text) {
            Ok(value) => {
                if let Some(limit) = requested.limit_for_option_mut(option) {
                    *limit = value;
                }
            }
            Err(error) => return report_tolerated_failure(shell, error),
        }
    }
    create_or_update_quota(shell, path, requested).await
}

/// Parses and validates the value of a limit option.
fn parse_limit(option: &str, text: &str) -> Result<i64, &'static str> {
    let value: i64 = text
        .parse()
        .map_err(|_| "NumberFormatException happens when parsing the option value")?;
    match option {
        "n" | "N" if value <= 0 => Err("the num quota must be greater than zero"),
        "b" | "B" if value < 0 => Err("the bytes quota must be greater than or equal to zero"),
        _ => Ok(value),
    }
}

async fn create_or_update_quota(
    shell: &mut Shell,
    path: &str,
    requested: QuotaValues,
) -> CommandResult {
    paths::validate_path(path)?;
    let quota = format!("{}{path}", path::QUOTA_PATH);
    paths::validate_path(&quota)?;
    let client = shell.connected_client_for_path(path).await?;
    if client
        .exists(path, false)
        .await
        .map_err(CommandError::for_path(path))?
        .is_none()
    {
        return Err(CommandError::Message(format!("{path} does not exist.")));
    }
    check_no_descendant_quota(&client, path, &quota).await?;
    check_no_ancestor_quota(&client, path).await?;
    create_with_parents(shell, &client, &quota).await?;

    let limits = format!("{quota}/{LIMITS_NODE}");
    let merged = match read_text(&client, &limits).await? {
        None => {
            create_if_missing(shell, &client, &limits, Some(requested.to_string())).await?;
            requested
        }
        Some(text) => {
            let merged = merge_limits(QuotaValues::parse(&text), requested);
            let text = merged.to_string();
            client
                .set_data(&limits, Some(text.into()), -1)
                .await
                .map_err(CommandError::for_path(&limits))?;
            merged
        }
    };
    // An interrupted command may have left limits without usage, which are not enforced.
    let stats = format!("{quota}/{STATS_NODE}");
    create_if_missing(shell, &client, &stats, Some("count=0,bytes=0".into())).await?;
    warn_if_exceeded(shell, &client, &quota, merged).await?;
    warn_if_not_enforced(shell, &client).await;
    Ok(())
}

async fn warn_if_not_enforced(shell: &Shell, client: &Client) {
    let Some(target) = shell.cluster_target(client) else {
        return;
    };
    let status = target.fetch_status(STATUS_TIMEOUT).await;
    if status.and_then(|status| status.enforces_quotas()) == Some(false) {
        shell.console.print_warning(
            "The quota has no effect, because enforceQuota is off. Set enforceQuota=true in the \
             zoo.cfg of every server, and reload it.",
        );
    }
}

/// Merges the requested limits into the existing ones. A limit that is unset in the request keeps
/// its old value.
fn merge_limits(old: QuotaValues, requested: QuotaValues) -> QuotaValues {
    let pick = |old, new| if new == UNSET_QUOTA_VALUE { old } else { new };
    QuotaValues {
        count: pick(old.count, requested.count),
        bytes: pick(old.bytes, requested.bytes),
        hard_bytes: pick(old.hard_bytes, requested.hard_bytes),
        hard_count: pick(old.hard_count, requested.hard_count),
    }
}

/// Fails if a descendant of `path` has a quota, because quotas cannot be nested.
async fn check_no_descendant_quota(client: &Client, path: &str, quota: &str) -> CommandResult {
    let mut pending = vec![quota.to_owned()];
    while let Some(parent) = pending.pop() {
        for child in list_children_or_empty(client, &parent).await? {
            match child.as_str() {
                LIMITS_NODE if parent == quota => {}
                LIMITS_NODE => {
                    let owner = parent.strip_prefix(path::QUOTA_PATH).unwrap_or(&parent);
                    let text = format!("{path} has a child {owner} which has a quota");
                    return Err(CommandError::Message(text));
                }
                STATS_NODE => {}
                name => pending.push(path::join_child(&parent, name)),
            }
        }
    }
    Ok(())
}

async fn check_no_ancestor_quota(client: &Client, path: &str) -> CommandResult {
    for (end, _) in path.match_indices('/').skip(1) {
        let parent_path = &path[..end];
        let limits = format!("{}{parent_path}/{LIMITS_NODE}", path::QUOTA_PATH);
        if read_text(client, &limits).await?.is_some() {
            let text = format!("{path} has a parent {parent_path} which has a quota");
            return Err(CommandError::Message(text));
        }
    }
    Ok(())
}

/// Creates the znode at the path `quota` and any missing ancestors.
async fn create_with_parents(shell: &Shell, client: &Client, quota: &str) -> CommandResult {
    let ends = quota.match_indices('/').map(|(end, _)| end);
    for end in ends.filter(|end| *end > path::QUOTA_PATH.len()) {
        create_if_missing(shell, client, &quota[..end], None).await?;
    }
    create_if_missing(shell, client, quota, None).await
}

/// Creates a znode with its parent's ACL, so that a restriction of `/zookeeper/quota` protects it.
async fn create_if_missing(
    shell: &Shell,
    client: &Client,
    path: &str,
    text: Option<String>,
) -> CommandResult {
    let existing = client.exists(path, false).await;
    if existing.map_err(CommandError::for_path(path))?.is_some() {
        return Ok(());
    }
    let mut creation = Creation {
        data: text.map(Bytes::from),
        ..Creation::new(path, "")
    };
    let parent = path::parent_path(path);
    let inherited = client.acl(parent).await;
    let inherited = inherited.map_err(CommandError::for_path(parent))?.acl;
    // Without the admin permission, the server hides the hashes of digest IDs.
    let is_masked = |entry: &Acl| entry.id.scheme == "digest" && entry.id.id.ends_with(":x");
    let is_complete = !inherited.iter().any(is_masked);
    if is_complete {
        creation.acl = inherited;
    }
    match client.create(creation).await {
        Ok(_) if !is_complete => {
            shell.console.print_warning(&format!(
                "{path} is open to everyone, because copying the ACL of {parent} needs the admin \
                 permission."
            ));
            Ok(())
        }
        Ok(_) | Err(Error::Server(ErrorCode::NodeExists)) => Ok(()),
        Err(error) => Err(CommandError::for_path(path)(error)),
    }
}

/// Prints a warning for each limit that the current usage already exceeds.
async fn warn_if_exceeded(
    shell: &Shell,
    client: &Client,
    quota: &str,
    limits: QuotaValues,
) -> CommandResult {
    let Some(text) = read_text(client, &format!("{quota}/{STATS_NODE}")).await? else {
        return Ok(());
    };
    let used = QuotaValues::parse(&text);
    let exceeds = |used: i64, soft, hard| {
        [soft, hard]
            .iter()
            .any(|&limit| limit != UNSET_QUOTA_VALUE && limit < used)
    };
    if exceeds(used.count, limits.count, limits.hard_count) {
        print_quota_warning(
            shell,
            &format!(
                "[Warning]: the count quota you create is less than the existing count:{}",
                used.count
            ),
        );
    }
    if exceeds(used.bytes, limits.bytes, limits.hard_bytes) {
        print_quota_warning(
            shell,
            &format!(
                "[Warning]: the bytes quota you create is less than the existing bytes:{}",
                used.bytes
            ),
        );
    }
    Ok(())
}

/// Prints a warning that zkCli prints to stdout. The scripting modes print it to stderr.
fn print_quota_warning(shell: &Shell, text: &str) {
    if shell.console.is_scripting() {
        shell.console.print_warning(text)
    } else {
        shell.console.print_line(text)
    }
}

pub(super) async fn run_list_quota(shell: &mut Shell, parsed: &ParsedCommandLine) -> CommandResult {
    let path = parsed.arg(0).ok_or(CommandError::Usage)?;
    let limits = format!("{}{path}/{LIMITS_NODE}", path::QUOTA_PATH);
    if !shell.console.is_scripting() {
        shell
            .console
            .print_error(&format!("absolute path is {limits}"));
    }
    paths::validate_path(&limits)?;
    let client = shell.connected_client_for_path(path).await?;
    let Some(text) = read_text(&client, &limits).await? else {
        return report_tolerated_failure(shell, &format!("quota for {path} does not exist."));
    };
    let value = || json!({ "path": path, "limits": QuotaValues::parse(&text).to_json() });
    shell
        .console
        .print_result(&format!("Output quota for {path} {text}"), value);
    let usage = format!("{}{path}/{STATS_NODE}", path::QUOTA_PATH);
    if let Some(text) = read_text(&client, &usage).await? {
        let QuotaValues { count, bytes, .. } = QuotaValues::parse(&text);
        let value = || json!({ "path": path, "usage": { "count": count, "bytes": bytes } });
        shell
            .console
            .print_result(&format!("Output stat for {path} {text}"), value);
    }
    Ok(())
}

pub(super) async fn run_delete_quota(
    shell: &mut Shell,
    parsed: &ParsedCommandLine,
) -> CommandResult {
    let path = parsed.arg(0).ok_or(CommandError::Usage)?;
    let quota = format!("{}{path}", path::QUOTA_PATH);
    let limits = format!("{quota}/{LIMITS_NODE}");
    paths::validate_path(&limits)?;
    let client = shell.connected_client_for_path(path).await?;
    let Some(text) = read_text(&client, &limits).await? else {
        print_quota_warning(shell, &format!("Quota does not exist for {path}"));
        return Ok(());
    };
    let mut values = QuotaValues::parse(&text);
    let chosen: Vec<_> = LIMIT_OPTIONS
        .into_iter()
        .filter(|option| parsed.has_option(option))
        .collect();
    if chosen.is_empty() {
        return delete_quota(&client, &quota).await;
    }
    for option in chosen {
        if let Some(limit) = values.limit_for_option_mut(option) {
            *limit = UNSET_QUOTA_VALUE;
        }
    }
    client
        .set_data(&limits, Some(values.to_string().into()), -1)
        .await
        .map_err(CommandError::for_path(&limits))?;
    Ok(())
}

/// Deletes a quota, and any ancestors under `/zookeeper/quota` that become empty.
async fn delete_quota(client: &Client, quota: &str) -> CommandResult {
    for name in list_children_or_empty(client, quota).await? {
        if name == LIMITS_NODE || name == STATS_NODE {
            let child = path::join_child(quota, &name);
            client
                .delete(&child, -1)
                .await
                .map_err(CommandError::for_path(&child))?;
        }
    }
    let mut empty = quota;
    while empty != path::QUOTA_PATH && list_children_or_empty(client, empty).await?.is_empty() {
        client
            .delete(empty, -1)
            .await
            .map_err(CommandError::for_path(empty))?;
        empty = path::parent_path(empty);
    }
    Ok(())
}

/// Returns the data of a znode as text, or `None` if the znode does not exist.
async fn read_text(client: &Client, path: &str) -> Result<Option<String>, CommandError> {
    match client.data(path, false).await {
        Ok(node) => {
            let bytes = node.data.unwrap_or_default();
            Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
        }
        Err(Error::Server(ErrorCode::NoNode)) => Ok(None),
        Err(error) => Err(CommandError::for_path(path)(error)),
    }
}

/// Returns the children of a znode, or an empty list if it does not exist.
async fn list_children_or_empty(client: &Client, path: &str) -> Result<Vec<String>, CommandError> {
    match client.children(path, false).await {
        Ok(listing) => Ok(listing.children),
        Err(Error::Server(ErrorCode::NoNode)) => Ok(Vec::new()),
        Err(error) => Err(CommandError::for_path(path)(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_both_quota_formats_and_writes_the_new_one() {
        let new = "count=5,bytes=-1=;byteHardLimit=200;countHardLimit=6";
        let values = QuotaValues::parse(new);
        assert_eq!(
            values,
            QuotaValues {
                count: 5,
                bytes: -1,
                hard_bytes: 200,
                hard_count: 6
            }
        );
        assert_eq!(values.to_string(), new);
        assert_eq!(
            QuotaValues::parse("count=2,bytes=3"),
            QuotaValues {
                count: 2,
                bytes: 3,
                ..QuotaValues::UNLIMITED
            }
        );
        assert_eq!(QuotaValues::parse("nonsense"), QuotaValues::UNLIMITED);
    }

    #[test]
    fn invalid_limits_are_rejected() {
        for (option, text, valid) in [
            ("n", "1", true),
            ("n", "0", false),
            ("N", "-1", false),
            ("b", "0", true),
            ("B", "-1", false),
            ("B", "x", false),
        ] {
            assert_eq!(parse_limit(option, text).is_ok(), valid, "-{option} {text}");
        }
    }
}
