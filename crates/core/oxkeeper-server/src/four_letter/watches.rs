//! `wchs`, `wchc` and `wchp`: data watches in total, by session and by path.
//!
//! Source: operations.md 3.4.

use ox_session::WatchCounts;

/// The empty line that ends `wchc` and `wchp`.
pub const WATCH_LIST_END: &str = "\n";

/// Formats the response to the `wchs` command, which summarizes the watches.
pub fn format_wchs_response(counts: WatchCounts) -> String {
    let WatchCounts {
        clients,
        paths,
        watches,
    } = counts;
    format!("{clients} connections watching {paths} paths\nTotal watches:{watches}\n")
}
