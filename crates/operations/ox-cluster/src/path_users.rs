//! Asks a running member which sessions depend on a path, for `oxkeeper history`.

use std::io::{self, IsTerminal as _};
use std::path::Path;

use ox_admin::cluster::{Command, PathUser, PathUsers};
use ox_command::text::format_count;
use ox_toolkit::time::format_local_time;

use crate::client_details::{describe_error, describe_operation};
use crate::events::query_member;

/// Describes the sessions that own or watch `path`, or whose recent requests on it have failed. If
/// `recursive`, the failures include descendants. The lines are not escaped.
pub fn describe_path_users(zoo_cfg: &Path, path: &str, recursive: bool) -> Vec<String> {
    let command = Command::PathUsers {
        path: path.to_owned(),
        recursive,
    };
    match query_member(zoo_cfg, &command) {
        // Scripts take any output on standard error for a problem.
        Ok(users) if is_empty(&users) && !io::stderr().is_terminal() => Vec::new(),
        Ok(users) => describe(&users, path, recursive),
        Err(error) => vec![format!(
            "The sessions that own or watch {path} are not listed ({error})."
        )],
    }
}

fn is_empty(users: &PathUsers) -> bool {
    users.owner.is_none()
        && users.watchers.is_empty()
        && users.failures.is_empty()
        && users.missing.is_empty()
}

fn describe(users: &PathUsers, path: &str, recursive: bool) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(owner) = &users.owner {
        lines.push(format!("{path} is owned by {}.", name(owner)));
    }
    lines.push(match users.watcher_count {
        0 if users.missing.is_empty() => format!("No session watches {path} now."),
        0 => format!("No session on the members that answered watches {path} now."),
        count => format!("{path} is watched by {}:", format_count(count, "session")),
    });
    for (user, watch) in &users.watchers {
        let kinds = watch.kinds.join(", ");
        lines.push(format!("  {}: {kinds} on {}", name(user), watch.path));
    }
    lines.extend(describe_omitted(users.watchers.len(), users.watcher_count));
    if 0 < users.failure_count {
        let scope = if recursive { " or below it" } else { "" };
        lines.push(format!("Recent requests on {path}{scope} that failed:"));
    }
    for (user, failure) in &users.failures {
        let last = format_local_time(failure.last_ms);
        let times = match (failure.count, format_local_time(failure.first_ms)) {
            (1, _) => format!("at {last}"),
            (count, first) => format!("{count} times from {first} to {last}"),
        };
        let mut request = describe_operation(failure);
        if recursive && let Some(path) = &failure.path {
            request += &format!(" on {path}");
        }
        lines.push(format!(
            "  {}: {request}, {times}, {}",
            name(user),
            describe_error(failure)
        ));
    }
    lines.extend(describe_omitted(users.failures.len(), users.failure_count));
    let missing = users.missing.iter();
    lines.extend(missing.map(|reason| format!("Sessions may be missing: {reason}.")));
    lines
}

fn describe_omitted(listed: usize, total: usize) -> Option<String> {
    (listed < total).then(|| format!("  and {} more", total - listed))
}

fn name(user: &PathUser) -> String {
    let mut text = format!("session {}", user.session);
    text.extend(user.address.map(|address| format!(" from {address}")));
    text.extend(user.member.map(|member| format!(" on member {member}")));
    text
}
