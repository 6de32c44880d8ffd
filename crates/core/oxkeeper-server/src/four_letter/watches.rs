//! `wchs`, `wchc` and `wchp`: data watches in total, by session and by path.
//!
//! Source: operations.md 3.4.

use ox_proto::SessionId;
use ox_session::WatchCounts;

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
    let mut out = String::new();
    for (session, paths) in sessions {
        out += &format!("{session}\n");
        for path in paths {
            out += &format!("\t{path}\n");
        }
    }
    out + "\n"
}

/// Formats the response to the `wchp` command, which lists the sessions that watch each path.
pub fn format_wchp_response(paths: &[(String, Vec<SessionId>)]) -> String {
    let mut out = String::new();
    for (path, sessions) in paths {
        out += &format!("{path}\n");
        for session in sessions {
            out += &format!("\t{session}\n");
        }
    }
    out + "\n"
}
