//! `wchs`, `wchc` and `wchp`: data watches in total, by session and by path.
//!
//! Source: operations.md 3.4.

use ox_proto::SessionId;
use ox_session::WatchCounts;

use super::GroupedText;
use crate::reports::stepped::{ReportValue, ReportWriter as _};

/// The empty line that ends `wchc` and `wchp`.
pub(crate) const WATCH_LIST_END: &str = "\n";

/// Formats the response to the `wchs` command, which summarizes the watches.
pub fn format_wchs_response(counts: WatchCounts) -> String {
    let WatchCounts {
        clients,
        paths,
        watches,
    } = counts;
    format!("{clients} connections watching {paths} paths\nTotal watches:{watches}\n")
}

/// Formats the response to the `wchc` command, which lists the paths that each session watches.
pub fn format_wchc_response(sessions: &[(SessionId, Vec<String>)]) -> String {
    let mut out = GroupedText::for_watches();
    out.add_sessions(sessions);
    out.text + WATCH_LIST_END
}

/// Formats the response to the `wchp` command, which lists the sessions that watch each path.
pub fn format_wchp_response(paths: &[(String, Vec<SessionId>)]) -> String {
    let mut out = GroupedText::for_watches();
    for (path, sessions) in paths {
        out.begin_group(ReportValue::Path(path));
        for &session in sessions {
            out.add_entry(ReportValue::Session(session));
        }
    }
    out.text + WATCH_LIST_END
}
