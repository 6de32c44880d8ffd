//! The layout of `wchc`, `wchp` and the ephemeral znodes of `dump`: headings with indented entries.

use std::fmt::Write as _;

use ox_proto::SessionId;

/// A heading or an entry of a report that is written in steps.
#[derive(Clone, Copy, Debug)]
pub enum ReportValue<'a> {
    Session(SessionId),
    Path(&'a str),
}

/// Formats a report in steps. Its methods are called under the database lock.
pub trait ReportWriter {
    /// Starts the group to which the following entries belong.
    fn begin_group(&mut self, heading: ReportValue<'_>);

    /// Adds an entry to the current group.
    fn add_entry(&mut self, entry: ReportValue<'_>);
}

/// The text of a report, or of its next step.
pub struct GroupedText {
    pub text: String,
    heading_end: &'static str,
}

impl GroupedText {
    pub fn for_watches() -> Self {
        Self {
            text: String::new(),
            heading_end: "\n",
        }
    }

    /// Continues the text `start`.
    pub fn for_ephemerals(start: String) -> Self {
        Self {
            text: start,
            heading_end: ":\n",
        }
    }

    fn add_line(&mut self, start: &str, value: ReportValue<'_>, end: &str) {
        // Writing to a string cannot fail.
        let _ = match value {
            ReportValue::Session(session) => write!(self.text, "{start}{session}{end}"),
            ReportValue::Path(path) => write!(self.text, "{start}{path}{end}"),
        };
    }
}

impl ReportWriter for GroupedText {
    fn begin_group(&mut self, heading: ReportValue<'_>) {
        self.add_line("", heading, self.heading_end);
    }

    fn add_entry(&mut self, entry: ReportValue<'_>) {
        self.add_line("\t", entry, "\n");
    }
}
