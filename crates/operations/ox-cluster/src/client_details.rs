//! Formats the state and the recent requests of sessions. All text from a server is escaped.

use ox_admin::cluster::{ClientDetails, ConnectionDetails, SessionActivity};
use ox_command::text::{escape_for_display, format_count};
use ox_server::requests::{DenialReason, FailureReport, RecentEntry};
use ox_toolkit::time::format_local_time;

use crate::tables::{format_bytes, format_table, optional};

/// Formats the details of a query for a session or a client.
pub(super) fn format_client_details(details: &ClientDetails) -> String {
    let mut text: String = details.sessions.iter().map(format_session).collect();
    if 0 < details.other_sessions {
        text += &format!(
            "\nNot shown: {}. Select one with --session.\n",
            format_count(details.other_sessions, "other session")
        );
    }
    if !details.missing.is_empty() {
        text.push('\n');
    }
    for reason in &details.missing {
        let reason = escape_for_display(reason);
        text += &format!("Recent requests may be missing: {reason}.\n");
    }
    text
}

fn format_session(session: &SessionActivity) -> String {
    let mut text = String::new();
    if let Some(ephemerals) = &session.ephemerals
        && ephemerals.total > 0
    {
        text += &format!("Ephemerals: {}\n", ephemerals.total);
        text += &format_paths(ephemerals.paths.iter().cloned(), ephemerals.total);
    }
    text.extend(session.connections.iter().map(format_connection));
    if text.is_empty() {
        return text;
    }
    let id = escape_for_display(&session.session);
    format!("\nSession {id}\n{}", indent(&text))
}

fn format_connection(connection: &ConnectionDetails) -> String {
    let report = &connection.report;
    let member = (connection.member).map_or(String::new(), |id| format!(" to member {id}"));
    let since = format_local_time(report.since_ms);
    let period = match report.closed_ms.map(format_local_time) {
        Some(closed) => format!("opened {since}, closed {closed}"),
        None => format!("open since {since}"),
    };
    let mut text = format!("Timeout: {} ms", report.timeout_ms);
    if report.timeout_ms != report.requested_timeout_ms {
        text += &format!(" (requested: {} ms)", report.requested_timeout_ms);
    }
    text += &format!(
        "\nRequests: {}, without pings. Latency: mean {} ms, maximum {} ms\n",
        report.requests, report.latency_mean_ms, report.latency_max_ms
    );
    if let Some(traffic) = report.traffic {
        let [received, sent] =
            [traffic.received_bytes, traffic.sent_bytes].map(|bytes| format_bytes(bytes as f64));
        text += &format!("Traffic: {received} received, {sent} sent");
        if traffic.watch_events > 0 {
            text += &format!(". Watch events: {}", traffic.watch_events);
        }
        text.push('\n');
    }
    if !report.users.is_empty() {
        let users = report.users.join(" ");
        text += &format!("Authenticated as: {}\n", escape_for_display(&users));
    }
    if let Some(watches) = &connection.watches
        && watches.total > 0
    {
        let about = if watches.is_estimate { "about " } else { "" };
        let size = format_bytes(watches.bytes as f64);
        text += &format!("Watched paths: {about}{} ({size})\n", watches.total);
        let listed = watches.paths.iter().zip(&watches.kinds);
        let listed = listed.map(|(path, kinds)| format!("{path} ({})", kinds.join(", ")));
        text += &format_paths(listed, watches.total);
    }
    if let Some(count) = report.watches_at_close {
        text += &format!("Watches at the close: {count}\n");
    }
    if !report.recent.is_empty() {
        let rows = report.recent.iter().map(recent_row);
        text += "Last requests and watch events:\n";
        let heads = ["TIME", "OPERATION", "PATH", "RESULT", "RESPONSE BYTES"];
        text += &indent(&format_table(heads, rows));
    }
    if !report.failures.is_empty() {
        let heads = ["FIRST", "LAST", "COUNT", "OPERATION", "PATH", "ERROR"];
        let rows = report.failures.iter().map(failure_row);
        text += "Last failures:\n";
        text += &indent(&format_table(heads, rows));
    }
    let observation = escape_for_display(&connection.observation);
    text += &format!("Observed: {observation}.\n");
    let address = report.address;
    format!(
        "Connection from {address}{member}, {period}\n{}",
        indent(&text)
    )
}

fn recent_row(entry: &RecentEntry) -> [String; 5] {
    let watch = if entry.sets_watch { " with watch" } else { "" };
    [
        format_local_time(entry.time_ms).to_string(),
        format!("{}{watch}", entry.operation),
        optional(entry.path.as_ref()),
        entry.result.as_deref().unwrap_or("unanswered").to_owned(),
        optional(entry.response_bytes),
    ]
}

fn failure_row(failure: &FailureReport) -> [String; 6] {
    [
        format_local_time(failure.first_ms).to_string(),
        format_local_time(failure.last_ms).to_string(),
        failure.count.to_string(),
        describe_operation(failure),
        optional(failure.path.as_ref()),
        describe_error(failure),
    ]
}

/// Names the failed operation. The result is not escaped.
pub(super) fn describe_operation(failure: &FailureReport) -> String {
    match (&failure.multi_operation, failure.multi_position) {
        (Some(name), Some(position)) => format!("{name} (operation {position} of a multi)"),
        _ => failure.operation.clone(),
    }
}

/// Names the error, with what explains it. The result is not escaped.
pub(super) fn describe_error(failure: &FailureReport) -> String {
    match describe_detail(failure) {
        Some(detail) => format!("{}: {detail}", failure.error),
        None => failure.error.clone(),
    }
}

fn describe_detail(failure: &FailureReport) -> Option<String> {
    if let Some(sent) = failure.sent_version {
        return Some(match failure.znode_version {
            Some(actual) => format!("sent version {sent}, the znode had version {actual}"),
            None => format!("sent version {sent}"),
        });
    }
    if let Some(owner) = &failure.owner {
        return Some(format!("an ephemeral znode of session {owner}"));
    }
    if let Some(bytes) = failure.request_bytes {
        return Some(format!(
            "the request of {bytes} bytes exceeds jute.maxbuffer"
        ));
    }
    if let Some(code) = failure.operation_code {
        return Some(format!("operation {code} is not supported"));
    }
    let denial = match failure.denial? {
        DenialReason::Unauthenticated => "the connection was not authenticated",
        DenialReason::OtherPassword => "the ACL has the same user with a different password",
        DenialReason::NotPermitted => {
            "authenticated, but the ACL does not permit this to its users"
        }
        DenialReason::Other => return None,
    };
    Some(denial.to_owned())
}

fn format_paths(paths: impl ExactSizeIterator<Item = String>, total: usize) -> String {
    let omitted = total.saturating_sub(paths.len());
    let line = |path: String| format!("  {}\n", escape_for_display(&path));
    let mut text: String = paths.map(line).collect();
    if 0 < omitted {
        text += &format!("  and {omitted} more\n");
    }
    text
}

fn indent(text: &str) -> String {
    text.lines().map(|line| format!("  {line}\n")).collect()
}
