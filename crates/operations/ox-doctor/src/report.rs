//! Prints findings as text grouped by fault, or as JSON lines.
//!
//! Invariant: nothing is printed if there are no findings, and terminal control characters in
//! stored data are escaped.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::PathBuf;

use ox_command::output::write_json_line;
use ox_command::text::is_unsafe_to_display;
use ox_toolkit::time::format_local_time;

use crate::explanation::{FaultExplanation, RESTART_CAUTION, may_restart_member};
use crate::finding::{Finding, Severity};

/// The parts of a text report, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Section {
    /// The steps that save a running server's tree come before any that would stop it.
    Rescue,
    Problem,
    Warning,
    Observation,
    Advisory,
}

impl Section {
    fn of(finding: &Finding) -> Self {
        match finding.severity {
            _ if finding.resolution.is_some() => Self::Rescue,
            Severity::Problem => Self::Problem,
            Severity::Warning if finding.is_advisory() => Self::Advisory,
            Severity::Warning => Self::Warning,
        }
    }

    fn label(self) -> &'static str {
        match self {
            Self::Rescue | Self::Problem => "problem",
            Self::Warning | Self::Advisory => "warning",
            Self::Observation => "note",
        }
    }
}

/// The results of an `oxkeeper doctor check` run.
#[derive(Debug, Default)]
pub struct DiagnosticReport {
    pub findings: Vec<Finding>,
    /// Faults that a running server has counted since its start. They leave the exit code as it is.
    pub observations: Vec<Finding>,
    /// A message for each check that had to be skipped.
    pub unchecked: Vec<String>,
    /// Like `unchecked`, for checks that the targets do not require. They leave the exit code as it is.
    pub notes: Vec<String>,
    /// Whether a target is known to belong to an ensemble.
    pub has_ensemble: bool,
    /// Whether a running member was seen to have a leader.
    pub has_leader: bool,
    /// Whether a running server has reported that it is standalone, but has the data of a member.
    pub has_former_member: bool,
    /// Each `dataDir` that has missing or corrupt files, and that a running Oxkeeper server has locked.
    pub damaged_in_use: Vec<PathBuf>,
}

impl DiagnosticReport {
    /// Returns the process exit code: 3 if there are problems, 1 if a check was skipped, 4 if there
    /// are only warnings, and otherwise 0.
    pub fn exit_code(&self) -> u8 {
        let worst = self.findings.iter().map(|found| found.severity).min();
        match worst {
            Some(Severity::Problem) => 3,
            _ if !self.unchecked.is_empty() => 1,
            Some(Severity::Warning) => 4,
            None => 0,
        }
    }

    /// Prints one JSON object per finding, in the order found.
    pub fn print_json(&self, out: &mut impl Write) -> io::Result<()> {
        self.findings
            .iter()
            .try_for_each(|found| write_json_line(out, found))
    }

    /// Prints the findings and observations grouped by fault: problems first, and risks last.
    pub fn print_text(&self, out: &mut impl Write) -> io::Result<()> {
        /// The maximum number of findings printed per fault.
        const MAX_FINDINGS_PER_FAULT: usize = 20;
        let findings = self
            .findings
            .iter()
            .map(|found| (Section::of(found), found));
        let observations = self
            .observations
            .iter()
            .map(|found| (Section::Observation, found));
        let mut groups: BTreeMap<_, Vec<&Finding>> = BTreeMap::new();
        for (section, found) in findings.chain(observations) {
            let steps = found.resolution.as_deref();
            let key = (section, found.precedes_start, found.id, found.cause, steps);
            groups.entry(key).or_default().push(found);
        }
        let must_save_first = self.findings.iter().any(|found| found.resolution.is_some());
        let mut needs_caution = self.has_ensemble;
        for (at, ((section, _, id, cause, steps), found)) in groups.into_iter().enumerate() {
            if at > 0 {
                writeln!(out)?;
            }
            let explained = FaultExplanation::for_finding(id, found[0].severity, cause);
            writeln!(out, "{id} ({}): {}", section.label(), explained.title)?;
            for finding in found.iter().take(MAX_FINDINGS_PER_FAULT) {
                let server = finding.server.iter().map(|server| format!("{server}: "));
                let what: String = server.chain([finding.what.clone()]).collect();
                write!(out, "  {}", escape_controls(&what))?;
                if let Some(since) = finding.since {
                    write!(out, ". Since {}", format_local_time(since))?;
                }
                writeln!(out)?;
            }
            if let Some(more @ 1..) = found.len().checked_sub(MAX_FINDINGS_PER_FAULT) {
                writeln!(out, "  and {more} more; use --json to list all")?;
            }
            writeln!(out, "Impact: {}", explained.impact)?;
            let explain = format!("`oxkeeper doctor explain {id}`");
            if let Some(steps) = steps {
                writeln!(out, "Resolution:\n{steps}")?;
            } else if section != Section::Problem {
                writeln!(out, "Resolution: see {explain}.")?;
            } else if must_save_first && found.iter().any(|found| found.is_data_loss()) {
                writeln!(
                    out,
                    "Resolution:\nFollow the steps under the first finding before you stop a server. If \
                     this fault remains, see {explain}."
                )?;
            } else {
                writeln!(out, "Resolution:\n{}", explained.resolution)?;
                if may_restart_member(id, cause) && std::mem::take(&mut needs_caution) {
                    writeln!(out, "{RESTART_CAUTION}")?;
                }
            }
        }
        Ok(())
    }
}

/// Escapes terminal control characters.
fn escape_controls(text: &str) -> String {
    let escape = |c: char| {
        if is_unsafe_to_display(c) {
            c.escape_unicode().to_string()
        } else {
            c.to_string()
        }
    };
    text.chars().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use ox_proto::Zxid;

    use super::*;
    use crate::id::Id;

    fn render_report(report: &DiagnosticReport) -> String {
        let mut out = Vec::new();
        report.print_text(&mut out).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn empty_report_prints_nothing() {
        let report = DiagnosticReport::default();
        assert_eq!(
            (render_report(&report), report.exit_code()),
            (String::new(), 0)
        );
    }

    #[test]
    fn problems_sort_first_and_determine_exit_code() {
        let mut report = DiagnosticReport::default();
        let purge = Finding::new_warning(Id::Purge1, "old files");
        report.findings.push(purge);
        assert_eq!(report.exit_code(), 4);
        report.unchecked.push("no permission".into());
        assert_eq!(report.exit_code(), 1);
        let log = Finding::new_problem(Id::Log2, "a record\u{1b}[2J of /\u{202e}x");
        report.findings.push(log);
        assert_eq!(report.exit_code(), 3);
        let text = render_report(&report);
        assert!(text.starts_with("LOG-2 (problem): corrupt transaction log\n  a record\\u{1b}[2J"));
        assert!(text.contains("\n\nPURGE-1 (warning)"));
        assert!(!text.contains(|c| c != '\n' && is_unsafe_to_display(c)));
    }

    #[test]
    fn fault_before_the_last_start_comes_after_a_current_one() {
        let mut earlier = Finding::new_problem(Id::Log2, "an earlier start");
        earlier.precedes_start = true;
        let report = DiagnosticReport {
            findings: vec![earlier, Finding::new_problem(Id::Env1, "the last exit")],
            ..DiagnosticReport::default()
        };
        assert!(render_report(&report).starts_with("ENV-1"));
    }

    #[test]
    fn observed_faults_come_before_risks() {
        let mut swap = Finding::new_warning(Id::Env1, "swap is enabled");
        swap.is_risk = true;
        let mut report = DiagnosticReport {
            observations: vec![Finding::new_warning(Id::Jute1, "a response")],
            ..DiagnosticReport::default()
        };
        assert_eq!(report.exit_code(), 0);
        let typo = Finding::new_warning(Id::Cfg2, "unknown key");
        report.findings = vec![typo, swap, Finding::new_warning(Id::Conn1, "refused")];
        let text = render_report(&report);
        let headings = text
            .split("\n\n")
            .filter_map(|group| group.split(':').next());
        assert_eq!(
            Vec::from_iter(headings),
            [
                "CONN-1 (warning)",
                "JUTE-1 (note)",
                "CFG-2 (warning)",
                "ENV-1 (warning)"
            ]
        );
    }

    #[test]
    fn resolution_of_a_warning_is_left_to_explain() {
        let report = DiagnosticReport {
            findings: vec![Finding::new_warning(Id::Purge1, "old files")],
            has_ensemble: true,
            ..DiagnosticReport::default()
        };
        let text = render_report(&report);
        assert!(
            text.ends_with("\nResolution: see `oxkeeper doctor explain PURGE-1`.\n"),
            "{text}"
        );
    }

    #[test]
    fn restart_caution_is_printed_once_and_only_for_an_ensemble() {
        for has_ensemble in [false, true] {
            let report = DiagnosticReport {
                findings: [Id::Fd1, Id::Tls1]
                    .map(|id| Finding::new_problem(id, "a"))
                    .to_vec(),
                has_ensemble,
                ..DiagnosticReport::default()
            };
            let count = render_report(&report).matches(RESTART_CAUTION).count();
            assert_eq!(count, usize::from(has_ensemble));
        }
    }

    #[test]
    fn saving_a_running_servers_tree_comes_before_all_other_advice() {
        let report = DiagnosticReport {
            findings: vec![
                Finding::new_problem(Id::Dir1, "no directory"),
                Finding::new_problem(Id::Log5, "no log"),
                Finding::new_running_without_files("log.1 is missing", "1. Save."),
            ],
            ..DiagnosticReport::default()
        };
        let text = render_report(&report);
        assert!(text.starts_with("LOG-5 (problem): a running server has lost files\n"));
        assert!(text.contains("Resolution:\n1. Save.\n\nDIR-1"), "{text}");
        assert!(
            text.contains("no log") && !text.contains("recover"),
            "{text}"
        );
    }

    #[test]
    fn json_output_has_one_object_per_line() {
        let finding = Finding::new_problem(Id::Log2, "bad\n");
        let finding = finding
            .with_path("/data/log.1".as_ref())
            .with_offset(7)
            .with_zxid(Zxid(18));
        let report = DiagnosticReport {
            findings: vec![
                finding.with_last_healthy_time(Some(0)),
                Finding::new_warning(Id::Purge1, "old"),
            ],
            ..DiagnosticReport::default()
        };
        let mut out = Vec::new();
        report.print_json(&mut out).unwrap();
        assert_eq!(
            String::from_utf8(out).unwrap(),
            "{\"id\":\"LOG-2\",\"severity\":\"problem\",\"what\":\"bad\\n\",\"path\":\"/data/log.1\",\
             \"offset\":7,\"zxid\":\"0x12\",\"since\":\"1970-01-01T00:00:00.000Z\"}\n\
             {\"id\":\"PURGE-1\",\"severity\":\"warning\",\"what\":\"old\"}\n"
        );
    }
}
