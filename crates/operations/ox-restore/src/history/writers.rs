//! Formats the table of who changed which subtree.

use std::fmt::Write as _;

use ox_cluster::tables::{format_bytes, format_table};
use ox_command::text::format_count;
use ox_toolkit::history::{Activity, Measure, Writer, WriterTable};
use ox_toolkit::time::format_local_time;

const HEADS: [&str; 12] = [
    "HOST",
    "SUBTREE",
    "CREATE",
    "SET",
    "DELETE",
    "ACL",
    "ON-CLOSE",
    "BYTES",
    "SESSIONS",
    "REMAINING",
    "FIRST",
    "LAST",
];

/// Returns the table with its heading. The remaining znodes are known only if `lists_creations`.
pub(super) fn format_writers(table: &WriterTable, lists_creations: bool) -> String {
    let mut text = "Listed changes by host and subtree".to_owned();
    if lists_creations && table.older_znodes > 0 {
        let older = format_count(table.older_znodes, "older znode");
        let _ = write!(text, " (REMAINING omits {older})");
    }
    if table.is_approximate {
        text += ". There are too many to count exactly, so a row can lack some of its changes";
    }
    let rows = table.rows.iter();
    let rows = rows.map(|(writer, activity)| format_row(*writer, activity, lists_creations));
    format!("{text}:\n{}", format_table(HEADS, rows))
}

fn format_row(writer: Writer, activity: &Activity, lists_creations: bool) -> [String; HEADS.len()] {
    let count = |measure| activity.count(measure).to_string();
    let host = match writer {
        Writer::Host(address) => address.to_string(),
        Writer::Session(session) => format!("session {session}"),
        Writer::Server => "the server".to_owned(),
        Writer::OtherHosts => "other hosts".to_owned(),
        Writer::OtherSessions => "other sessions".to_owned(),
    };
    let estimate = if activity.is_session_count_exact() {
        ""
    } else {
        "~"
    };
    [
        host,
        activity.subtree.clone(),
        count(Measure::Creates),
        count(Measure::Sets),
        count(Measure::Deletes),
        count(Measure::AclChanges),
        count(Measure::DeletesOnClose),
        format_bytes(activity.count(Measure::Bytes) as f64),
        format!("{estimate}{}", activity.session_count()),
        if lists_creations {
            count(Measure::Remaining)
        } else {
            "-".to_owned()
        },
        format_local_time(activity.first_time).to_string(),
        format_local_time(activity.last_time).to_string(),
    ]
}
