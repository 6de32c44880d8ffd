//! Formats the results of cluster commands for a terminal. All text from a server is escaped.

use std::fmt::Display;

use ox_admin::cluster::{
    ClusterStatus, LockQueue, MemberStatus, RateRule, Recipe, SessionList, TopReport,
};
use ox_command::text::escape_for_display;
use ox_toolkit::time::format_local_time;

/// The width above which a cell does not widen its column.
const MAX_COLUMN_WIDTH: usize = 80;

/// The request rate below which too few requests are sampled for current path shares.
const MIN_RATE_FOR_PATH_SHARES: f64 = 100.0;

pub fn format_status(status: &ClusterStatus) -> String {
    let now = jiff::Timestamp::now().as_millisecond();
    let row = |member: &MemberStatus| {
        let tree = member.tree_bytes.map(|used| match member.tree_limit_bytes {
            Some(limit) => format!(
                "{} / {}",
                format_bytes(used as f64),
                format_bytes(limit as f64)
            ),
            None => format_bytes(used as f64),
        });
        let expiry = member.certificate_expires_at_ms;
        let expiry = expiry.map(|at| match at.saturating_sub(now) {
            ..0 => "expired".to_owned(),
            left => format_duration(left),
        });
        [
            optional(member.id),
            member.address.as_ref().unwrap_or(&member.host).clone(),
            optional(member.role),
            member.health.to_string(),
            optional(member.version.as_ref()),
            optional(member.zxid.as_ref()),
            optional(member.lag),
            optional(member.connections),
            optional(member.memory_bytes.map(|bytes| format_bytes(bytes as f64))),
            optional(tree),
            optional(member.fsync_ms.map(|ms| format!("{ms:.1} ms"))),
            optional(expiry),
            optional(
                member
                    .digest_agrees
                    .map(|agrees| if agrees { "agrees" } else { "differs" }),
            ),
        ]
    };
    let heads = [
        "ID", "ADDRESS", "ROLE", "HEALTH", "VERSION", "ZXID", "LAG", "CONNS", "MEMORY", "TREE",
        "FSYNC", "CERT", "DIGEST",
    ];
    let mut text = format_table(heads, status.members.iter().map(row));
    text.push('\n');
    if !status.rate_rules.is_empty() {
        text += &format_rules(&status.rate_rules);
        text.push('\n');
    }
    if let Some(election) = &status.last_election {
        let (time, age) = (
            format_local_time(election.time_ms),
            format_age(election.time_ms),
        );
        text += &format!(
            "Last election: {time} ({age} ago), won by member {}",
            election.leader
        );
        if let Some(explanation) = &election.explanation {
            text += &format!("; {}", escape_for_display(explanation));
        }
        text += ".\n";
    }
    for member in &status.members {
        for note in &member.notes {
            let id = optional(member.id);
            text += &format!("Note: member {id} {}.\n", escape_for_display(note));
        }
    }
    // Scripts read the health of a healthy ensemble from the last line.
    let summary = escape_for_display(&status.summary);
    text += &format!("Health: {}. {summary}.\n", status.health);
    for member in &status.members {
        let name = member
            .id
            .map_or("Server".to_owned(), |id| format!("Member {id}"));
        for problem in &member.problems {
            text += &format!("{name}: {}\n", escape_for_display(&problem.to_string()));
        }
    }
    if let Some(steps) = super::lost_files::describe_rescue(status) {
        text += &format!("To save the data:\n{steps}\n");
    }
    if status.redacted {
        text += "Some details are hidden. Pass a running member's zoo.cfg on its machine, or a \
                 superuser's credentials.\n";
    }
    text
}

fn format_rules(rules: &[RateRule]) -> String {
    let rows = rules.iter().map(|rule| {
        let missing = rule.missing_on.iter().map(i64::to_string);
        let unknown = rule.unknown_on.iter().map(|id| format!("{id} (unknown)"));
        let members = Vec::from_iter(missing.chain(unknown)).join(", ");
        [
            rule.target.clone(),
            rule.per_second.to_string(),
            rule.expires_in_ms
                .map_or("zoo.cfg".to_owned(), format_duration),
            rule.delayed.to_string(),
            rule.refused.to_string(),
            optional(Some(members).filter(|members| !members.is_empty())),
        ]
    });
    let heads = [
        "RATE RULE",
        "REQUESTS/S",
        "REMAINING",
        "DELAYED",
        "REFUSED",
        "MISSING ON",
    ];
    format_table(heads, rows)
}

pub(super) fn format_sessions(list: &SessionList) -> String {
    let rows = list.sessions.iter().map(|session| {
        [
            session.id.clone(),
            optional(session.address.as_ref()),
            optional(session.member),
            optional(session.since.map(format_age)),
            format!("{} ms", session.timeout_ms),
            session.ephemerals.to_string(),
            format_users(&session.users),
            optional(session.watch_count),
        ]
    });
    let heads = [
        "SESSION",
        "CLIENT",
        "MEMBER",
        "CONNECTED",
        "TIMEOUT",
        "EPHEMERALS",
        "USER",
        "WATCHES",
    ];
    format_table(heads, rows) + &format_omission(list.sessions.len(), list.matching)
}

pub(super) fn format_locks(queue: &LockQueue) -> String {
    if queue.total == 0 {
        let path = escape_for_display(&queue.path);
        return format!("No holder: {path} is not ephemeral, and has no contenders or leases.\n");
    }
    let rows = queue.contenders.iter().map(|contender| {
        let client = match (&contender.session, &contender.address) {
            (None, _) => "not ephemeral",
            (Some(_), None) if queue.missing.is_empty() => "disconnected",
            (Some(_), None) => "unknown",
            (Some(_), Some(address)) => address,
        };
        [
            if contender.holds { "holder" } else { "waiter" }.to_owned(),
            optional(contender.session.as_ref()),
            client.to_owned(),
            optional(contender.member),
            optional(contender.created.map(format_age)),
            match &contender.parent {
                Some(parent) => format!("{parent}/{}", contender.name),
                None => contender.name.clone(),
            },
        ]
    });
    let heads = ["STATE", "SESSION", "CLIENT", "MEMBER", "AGE", "ZNODE"];
    let note = match queue.recipe {
        Recipe::Lock => "",
        Recipe::Semaphore => "This is a semaphore: each holder owns a lease.\n",
        Recipe::Ephemerals => {
            "No known lock recipe matches: each ephemeral child is listed as a holder.\n"
        }
    };
    format_table(heads, rows) + &format_omission(queue.contenders.len(), queue.total) + note
}

pub(super) fn format_top(top: &TopReport) -> String {
    let clients = top.clients.iter().map(|client| {
        [
            client.session.clone(),
            client.address.clone(),
            optional(client.member),
            format!("{:.0}", client.requests_per_second),
            format_bytes(client.bytes_per_second),
            client.outstanding.to_string(),
            optional(client.last_operation.as_ref()),
            format_users(&client.users),
        ]
    });
    let hosts = top.hosts.iter().map(|host| {
        let rate = format!("{:.0}", host.requests_per_second);
        [
            host.host.clone(),
            host.connections.to_string(),
            rate,
            format_bytes(host.bytes_per_second),
            host.closed_connections.to_string(),
        ]
    });
    let paths = top.paths.iter();
    let paths = paths.map(|it| [it.path.clone(), format!("{:.0}%", it.share * 100.0)]);
    let path_note = if top.requests_per_second < MIN_RATE_FOR_PATH_SHARES && !top.paths.is_empty() {
        "The request rate is low: these shares reflect few samples, or load that has ended.\n"
    } else {
        ""
    };
    let subtrees = top.subtrees.iter();
    let subtrees = subtrees.map(|it| {
        [
            it.path.clone(),
            it.znodes.to_string(),
            format_bytes(it.bytes),
        ]
    });
    let users = top.users.iter().flatten().map(|user| {
        [
            optional(user.user.as_ref()),
            user.connections.to_string(),
            format!("{:.0}", user.requests_per_second),
            format_bytes(user.bytes_per_second),
        ]
    });
    let busy_subtrees = top.busy_subtrees.iter().map(|subtree| {
        [
            subtree.path.clone(),
            format!("{:.0}", subtree.operations_per_second),
            format_bytes(subtree.received_bytes_per_second),
        ]
    });
    let totals_note = String::from_iter(
        top.without_totals
            .iter()
            .map(|id| format!("The last two tables omit member {id}, which runs Oxkeeper 0.8.\n")),
    );
    let heads = [
        "SESSION",
        "CLIENT",
        "MEMBER",
        "REQUESTS/S",
        "BYTES/S",
        "OUTSTANDING",
        "LAST OPERATION",
        "USER",
    ];
    [
        format!("Requests per second: {:.0}\n", top.requests_per_second),
        format_table(heads, clients),
        format_table(["HOST", "CONNS", "REQUESTS/S", "BYTES/S", "CLOSED"], hosts),
        format_table(["PATH", "RECENT REQUESTS"], paths) + path_note,
        format_table(["SUBTREE", "ZNODES", "SIZE"], subtrees),
        format_table(["USER", "CONNS", "REQUESTS/S", "BYTES/S"], users),
        format_table(
            ["BUSY SUBTREE", "OPERATIONS/S", "RECEIVED/S"],
            busy_subtrees,
        ) + &totals_note,
    ]
    .join("\n")
}

pub fn format_table<const N: usize>(
    heads: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> String {
    let escape = |row: [String; N]| row.map(|cell| escape_for_display(&cell).to_string());
    let mut lines = vec![heads.map(str::to_owned)];
    lines.extend(rows.map(escape));
    let widths: [usize; N] = std::array::from_fn(|column| {
        let widths = lines.iter().map(|line| line[column].chars().count());
        widths.max().unwrap_or(0).min(MAX_COLUMN_WIDTH)
    });
    let mut table = String::new();
    for line in &lines {
        let cells = line.iter().zip(widths);
        let padded: String = cells
            .map(|(cell, width)| format!("{cell:width$}  "))
            .collect();
        table += padded.trim_end();
        table.push('\n');
    }
    table
}

fn format_omission(listed: usize, total: usize) -> String {
    if listed < total {
        format!("Listed {listed} of {total}; raise --limit to see more.\n")
    } else {
        String::new()
    }
}

fn format_users(users: &[String]) -> String {
    optional((!users.is_empty()).then(|| users.join(" ")))
}

pub(super) fn optional(value: Option<impl Display>) -> String {
    value.map_or("-".to_owned(), |value| value.to_string())
}

pub fn format_bytes(bytes: f64) -> String {
    let units = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    match units
        .into_iter()
        .find(|(_, size)| bytes >= f64::from(*size))
    {
        Some((unit, size)) => format!("{:.1} {unit}", bytes / f64::from(size)),
        None => format!("{bytes:.0} B"),
    }
}

fn format_age(since_ms: i64) -> String {
    let now = jiff::Timestamp::now().as_millisecond();
    format_duration(now.saturating_sub(since_ms).max(0))
}

pub(super) fn format_duration(millis: i64) -> String {
    match millis / 1000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ 120..7200 => format!("{} min", seconds / 60),
        seconds @ 7200..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use ox_admin::cluster::PathActivity;

    use super::*;

    #[test]
    fn path_shares_are_labelled_at_low_request_rates() {
        let is_labelled = |requests_per_second| {
            let path = "/hot".to_owned();
            let top = TopReport {
                requests_per_second,
                paths: vec![PathActivity { path, share: 1.0 }],
                ..TopReport::default()
            };
            format_top(&top).contains("few samples")
        };
        assert!(is_labelled(3.0));
        assert!(!is_labelled(5000.0));
    }

    #[test]
    fn cells_are_aligned_and_escaped() {
        let rows = [["/a\u{1b}[2J", "1"], ["/b", "22"]].map(|row| row.map(str::to_owned));
        let table = format_table(["PATH", "N"], rows.into_iter());
        assert_eq!(table, "PATH         N\n/a\\u{1b}[2J  1\n/b           22\n");
    }
}
