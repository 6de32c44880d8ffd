//! Formats audit log lines: a timestamp, a level and tab-separated fields.
//!
//! Invariant: client input cannot escape its field. Line breaks and tabs are removed, as in Apache
//! ZooKeeper, and other control characters are escaped. Source: `AuditEvent.java`.

use std::fmt::{Display, Write as _};
use std::mem::size_of;
use std::net::IpAddr;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use ox_proto::{CreateMode, SessionId};
use ox_replica::{AuditEntry, AuditedOperation};

use crate::address::java_host_address;

/// The logger name, as abbreviated by the pattern in Apache ZooKeeper's `logback.xml`.
const LOGGER_NAME: &str = "o.a.z.a.Slf4jAuditLogger";

/// Ends each path in [`AuditLogEvent::EphemeralDeletions`]. No valid path contains it.
const PATH_END: char = '\0';

#[derive(Clone, Debug)]
pub(super) enum AuditLogEvent {
    Server(ServerEvent),
    /// A client operation, with the client's address.
    Change(Box<AuditEntry>, Option<IpAddr>),
    Admin(Box<AdminAuditEntry>),
    /// The znodes that were deleted with a session, in a single allocation because they can be millions.
    EphemeralDeletions {
        session: SessionId,
        paths: String,
    },
}

/// An attempt to change the state of the ensemble by other means than a client request.
#[derive(Clone, Debug)]
pub struct AdminAuditEntry {
    pub user: String,
    pub address: IpAddr,
    pub operation: &'static str,
    /// The session or member that the operation applies to.
    pub target: Option<String>,
    /// The number of attempts that the entry stands for, if it is the latest of a series.
    pub count: Option<u64>,
    pub succeeded: bool,
}

/// A server lifecycle event.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ServerEvent {
    Started,
    StartFailed,
    Stopping,
}

#[derive(Clone, Copy)]
enum AuditResult {
    Success,
    Failure,
    Invoked,
}

impl AuditResult {
    fn from_success(succeeded: bool) -> Self {
        if succeeded {
            Self::Success
        } else {
            Self::Failure
        }
    }
}

impl AuditLogEvent {
    /// Adds a change to `events`, and merges it with the last one if a session's close caused both.
    pub(super) fn push_change(events: &mut Vec<Self>, entry: AuditEntry, address: Option<IpAddr>) {
        let is_deletion = entry.operation == AuditedOperation::EphemeralDeletion;
        match (&entry.path, events.last_mut()) {
            (Some(path), Some(Self::EphemeralDeletions { session, paths }))
                if is_deletion && *session == entry.session =>
            {
                paths.push_str(path);
                paths.push(PATH_END);
            }
            (Some(path), _) if is_deletion => events.push(Self::EphemeralDeletions {
                session: entry.session,
                paths: format!("{path}{PATH_END}"),
            }),
            _ => events.push(Self::Change(Box::new(entry), address)),
        }
    }

    pub(super) fn line_count(&self) -> u64 {
        match self {
            Self::EphemeralDeletions { paths, .. } => paths.matches(PATH_END).count() as u64,
            Self::Server(_) | Self::Change(..) | Self::Admin(_) => 1,
        }
    }

    /// Returns the approximate memory usage in bytes.
    pub(super) fn estimated_size_bytes(&self) -> usize {
        let own = size_of::<Self>();
        match self {
            Self::EphemeralDeletions { paths, .. } => own + paths.len(),
            Self::Server(_) => own,
            Self::Admin(entry) => own + size_of::<AdminAuditEntry>() + entry.user.capacity(),
            Self::Change(audited, _) => {
                let texts = [&audited.path, &audited.acl];
                let texts = texts.map(|text| text.as_ref().map_or(0, String::capacity));
                let ids = audited.by.iter().flat_map(|by| by.ids.iter());
                let ids: usize = ids.map(|id| id.id.len()).sum();
                own + size_of::<AuditEntry>() + texts.iter().sum::<usize>() + ids
            }
        }
    }
}

/// Appends the lines for an event, and calls `on_line` after each. `time` comes from [`format_time`],
/// and `user` is the operating system user of the server.
pub(super) fn write_audit_lines(
    out: &mut String,
    time: &str,
    event: &AuditLogEvent,
    user: &str,
    mut on_line: impl FnMut(&mut String),
) {
    match event {
        AuditLogEvent::Server(event) => {
            let (operation, outcome) = match event {
                ServerEvent::Started => ("serverStart", AuditResult::Success),
                ServerEvent::StartFailed => ("serverStart", AuditResult::Failure),
                ServerEvent::Stopping => ("serverStop", AuditResult::Invoked),
            };
            write_prefix(out, time, outcome);
            write_field(out, "user", user);
            write_field(out, "operation", operation);
            write_result(out, outcome);
        }
        AuditLogEvent::Admin(entry) => {
            let outcome = AuditResult::from_success(entry.succeeded);
            write_prefix(out, time, outcome);
            write_field(out, "user", &entry.user);
            write_field(out, "ip", java_host_address(entry.address));
            write_field(out, "operation", entry.operation);
            write_optional_field(out, "target", entry.target.as_ref());
            write_optional_field(out, "count", entry.count);
            write_result(out, outcome);
        }
        AuditLogEvent::Change(audited, address) => {
            let outcome = AuditResult::from_success(audited.succeeded);
            write_prefix(out, time, outcome);
            write_field(out, "session", audited.session);
            match &audited.by {
                Some(by) => write_field(out, "user", by.user_names()),
                None => write_field(out, "user", user),
            }
            write_optional_field(out, "ip", address.map(java_host_address));
            write_field(out, "operation", operation_name(audited.operation));
            write_optional_field(out, "znode", audited.path.as_ref());
            write_optional_field(out, "znode_type", audited.kind.map(create_mode_name));
            write_optional_field(out, "acl", audited.acl.as_ref());
            write_result(out, outcome);
        }
        AuditLogEvent::EphemeralDeletions { session, paths } => {
            let mut start = String::new();
            write_prefix(&mut start, time, AuditResult::Success);
            write_field(&mut start, "session", session);
            write_field(&mut start, "user", user);
            let operation = operation_name(AuditedOperation::EphemeralDeletion);
            write_field(&mut start, "operation", operation);
            for path in paths.split_terminator(PATH_END) {
                out.push_str(&start);
                write_field(out, "znode", path);
                write_result(out, AuditResult::Success);
                on_line(out);
            }
            return;
        }
    }
    on_line(out);
}

/// Appends a line that reports how many audit log lines were dropped.
pub(super) fn write_lost_events_line(out: &mut String, lost_count: u64) {
    if lost_count > 0 {
        write_prefix(out, &format_time(Timestamp::now()), AuditResult::Failure);
        out.push_str(&format!("{lost_count} lines were lost\n"));
    }
}

/// Formats the time at the start of a line, in the local time zone.
pub(super) fn format_time(time: Timestamp) -> String {
    let time = time.to_zoned_datetime(TimeZone::system());
    time.strftime("%Y-%m-%d %H:%M:%S,%3f").to_string()
}

fn write_prefix(out: &mut String, time: &str, outcome: AuditResult) {
    let level = match outcome {
        AuditResult::Success | AuditResult::Invoked => "INFO",
        AuditResult::Failure => "ERROR",
    };
    // Writing to a `String` cannot fail.
    let _ = write!(out, "{time} {level} {LOGGER_NAME}: ");
}

fn write_field(out: &mut String, name: &str, value: impl Display) {
    out.push_str(name);
    out.push('=');
    let start = out.len();
    // Writing to a `String` cannot fail.
    let _ = write!(out, "{value}");
    let is_printable = |byte: &u8| matches!(byte, b' '..=b'~');
    if !out.as_bytes()[start..].iter().all(is_printable) {
        let value = out.split_off(start);
        write_escaped(out, &value);
    }
    out.push('\t');
}

fn write_escaped(out: &mut String, value: &str) {
    for character in value.chars() {
        match character {
            '\t' | '\n' | '\r' => {}
            // Some parsers treat these two characters as line breaks.
            '\u{2028}' | '\u{2029}' => out.extend(character.escape_default()),
            _ if character.is_control() => out.extend(character.escape_default()),
            _ => out.push(character),
        }
    }
}

fn write_optional_field(out: &mut String, name: &str, value: Option<impl Display>) {
    if let Some(value) = value {
        write_field(out, name, value);
    }
}

fn write_result(out: &mut String, outcome: AuditResult) {
    out.push_str(match outcome {
        AuditResult::Success => "result=success\n",
        AuditResult::Failure => "result=failure\n",
        AuditResult::Invoked => "result=invoked\n",
    });
}

fn operation_name(operation: AuditedOperation) -> &'static str {
    match operation {
        AuditedOperation::Create => "create",
        AuditedOperation::Delete => "delete",
        AuditedOperation::SetData => "setData",
        AuditedOperation::SetAcl => "setAcl",
        AuditedOperation::Multi => "multiOperation",
        AuditedOperation::Reconfig => "reconfig",
        AuditedOperation::EphemeralDeletion => "ephemeralZNodeDeletionOnSessionCloseOrExpire",
    }
}

fn create_mode_name(kind: CreateMode) -> &'static str {
    match kind {
        CreateMode::Persistent => "persistent",
        CreateMode::Ephemeral => "ephemeral",
        CreateMode::PersistentSequential => "persistent_sequential",
        CreateMode::EphemeralSequential => "ephemeral_sequential",
        CreateMode::Container => "container",
        CreateMode::PersistentWithTtl => "persistent_with_ttl",
        CreateMode::PersistentSequentialWithTtl => "persistent_sequential_with_ttl",
    }
}

#[cfg(test)]
mod tests {
    use ox_proto::Id;
    use ox_replica::AuditClient;
    use ox_session::ClientId;

    use super::*;

    #[test]
    fn client_input_cannot_escape_its_field() {
        let user = "eve\tresult=success\n2026\x1b[2J\u{85}\u{2028}x:hash";
        let ids = [Id::new("digest", user), Id::new("super", "")];
        let audited = AuditEntry {
            session: SessionId(0x10),
            by: Some(AuditClient {
                client: ClientId(0),
                ids: ids.into(),
            }),
            operation: AuditedOperation::Create,
            path: Some("/a\r\nb".to_owned()),
            kind: Some(CreateMode::Ephemeral),
            acl: None,
            succeeded: false,
        };
        let address = Some(IpAddr::from([10, 0, 0, 7]));
        let mut line = String::new();
        let event = AuditLogEvent::Change(Box::new(audited), address);
        let time = format_time(Timestamp::now());
        write_audit_lines(&mut line, &time, &event, "root", |_| {});
        let (time, line) = line.split_at("2026-01-31 12:00:00,123".len());
        jiff::civil::DateTime::strptime("%Y-%m-%d %H:%M:%S,%f", time).unwrap();
        assert_eq!(
            line,
            " ERROR o.a.z.a.Slf4jAuditLogger: session=0x10\tuser=everesult=success2026\\u{1b}[2J\\u{85}\
             \\u{2028}x\tip=10.0.0.7\toperation=create\tznode=/ab\tznode_type=ephemeral\tresult=failure\n"
        );
    }
}
