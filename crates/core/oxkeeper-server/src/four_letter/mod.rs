//! Formats the responses to four-letter words.
//!
//! The formatters are pure functions from a report to its text. Invariant: the text matches Apache
//! ZooKeeper's byte for byte, and the common `mntr` keys are within the first 2 KiB, because some
//! tools read no further. Source: operations.md 3.

mod conf;
mod connections;
mod dump;
mod environment;
mod groups;
mod server;
mod watches;

pub use conf::{
    ConfReport, DirectorySizes, MemberReport, format_conf_response, format_dirs_response,
};
pub use connections::{ConnectionReport, SessionReport, format_cons_response, opcode_abbreviation};
pub use dump::{
    GlobalSessions, SessionDump, format_dump_end, format_dump_start, format_hash_response,
};
pub use environment::{RuntimeEnvironment, format_envi_response};
pub use groups::{GroupedText, ReportValue, ReportWriter};
pub use server::{format_srvr_response, format_stat_response};
pub use watches::{WATCH_LIST_END, format_wchs_response};
