//! The report of a trial as one HTML page, without scripts or external resources.
//!
//! Invariant: markup is always a `&'static str`, and all other text is escaped.

use indicatif::HumanBytes;
use ox_command::text::{escape_message, format_count};

use super::assessment::{ATTRACT_CLIENTS, Assessment};
use super::evidence::Evidence;
use crate::check::{Finding, SETTINGS_ADVICE};
use crate::members::{COUNTERS, Member};

pub(super) fn render(evidence: &Evidence, assessment: &Assessment) -> String {
    let (mut page, verdict) = (
        Page(include_str!("head.html").to_owned()),
        assessment.verdict(),
    );
    page.element("h1", "Oxkeeper trial report");
    page.markup(&["<section class=\"verdict ", verdict.name(), "\">"]);
    page.element("strong", verdict.name());
    page.element("span", &format!("with {}", assessment.count_warnings()));
    page.element("p", verdict.meaning());
    page.markup(&["</section>\n"]);
    page.findings("What will stop", ["Finding", "Remedy"], &assessment.stops);
    if !assessment.settings.is_empty() {
        page.element("h2", "Suggested settings");
        page.element("p", SETTINGS_ADVICE);
        page.element("pre", &assessment.settings.join("\n"));
    }
    add_overview(&mut page, evidence);
    page.findings(
        "Differences",
        ["Finding", "Next step"],
        &assessment.differences,
    );
    page.findings("Blockers", ["Finding", "Remedy"], &assessment.blockers);
    page.findings(
        "Missing evidence",
        ["Finding", "Remedy"],
        &assessment.missing_evidence,
    );
    page.element("h2", "Verified");
    page.markup(&["<ul>"]);
    for claim in &assessment.verified {
        page.element("li", &to_sentence(claim));
    }
    if assessment.verified.is_empty() {
        page.element("li", "Nothing was verified.");
    }
    page.markup(&["</ul>\n"]);
    page.findings(
        "Not verified",
        ["Subject", "Next step"],
        &assessment.not_verified,
    );
    page.findings("Warnings", ["Finding", "Remedy"], &assessment.warnings);
    page.findings(
        "Behaviour that will change",
        ["Change", "What to do"],
        &evidence.changes,
    );
    if !evidence.changes.is_empty() {
        page.element("p", "Oxkeeper has no JMX, and cannot load Java plugins. The manual lists the remaining differences in docs/reference/differences.md.");
    }
    add_members(&mut page, &evidence.members);
    add_memory(&mut page, evidence);
    page.element("footer", "This report may name hosts, files and znode paths. It contains no znode values, ACL identities or passwords.");
    page.markup(&["</body>\n</html>\n"]);
    page.0
}

fn add_overview(page: &mut Page, evidence: &Evidence) {
    let date = |time: jiff::Timestamp| time.strftime("%Y-%m-%d %H:%M:%S UTC").to_string();
    let running = evidence
        .check
        .as_ref()
        .and_then(|check| check.version.as_ref());
    let mut rows = vec![
        ("Target", evidence.target.clone()),
        ("Target's version", or_unknown(running)),
        (
            "Tested version",
            concat!("Oxkeeper ", env!("CARGO_PKG_VERSION")).into(),
        ),
        ("Run on", evidence.host.clone()),
        ("Started", date(evidence.started)),
        (
            if evidence.was_interrupted {
                "Interrupted"
            } else {
                "Finished"
            },
            or_unknown(evidence.finished.map(date)),
        ),
    ];
    if let Some(shadow) = &evidence.shadow {
        let (seconds, planned) = (
            shadow.stats.duration.as_secs_f64(),
            evidence.planned.as_secs(),
        );
        let applied = format_count(shadow.stats.transactions, "transaction");
        rows.push((
            "Shadow",
            format!("{applied} in {seconds:.0} s ({planned} s planned)"),
        ));
        if shadow.stats.transactions > 0 {
            rows.push(("Shadow's lag", shadow.describe_lag()));
        }
    }
    page.markup(&["<dl>"]);
    for (name, value) in rows {
        page.element("dt", name);
        page.element("dd", &value);
    }
    page.markup(&["</dl>\n"]);
}

fn add_members(page: &mut Page, members: &[Member]) {
    let rows = members.iter().map(|member| {
        [
            member.name(),
            or_unknown(member.address.as_ref()),
            or_unknown(member.software()),
            member.status.to_owned(),
            or_unknown(member.clients()),
        ]
    });
    page.table(
        "Members",
        ["Member", "Address", "Version", "Status", "Clients"],
        rows,
    );
    for canary in members.iter().filter(|member| member.runs_oxkeeper()) {
        let rows = COUNTERS.iter().map(|counter| {
            [
                counter.label.to_owned(),
                or_unknown(canary.during_trial(counter)),
                or_unknown(canary.total(counter)),
            ]
        });
        let title = format!("Traffic served by Oxkeeper on {}", canary.name());
        page.table(
            &title,
            ["Traffic", "During the trial", "Since it started"],
            rows,
        );
        page.element(
            "p",
            &format!(
                "Connected clients: {}. Registered watches: {}.",
                or_unknown(canary.clients()),
                or_unknown(canary.watches())
            ),
        );
        page.element("p", &format!("To give it more traffic: {ATTRACT_CLIENTS}."));
    }
}

fn add_memory(page: &mut Page, evidence: &Evidence) {
    let row = |name: &str, bytes: Option<u64>, note: &str| {
        [
            name.to_owned(),
            or_unknown(bytes.map(HumanBytes)),
            note.to_owned(),
        ]
    };
    let data = evidence
        .check
        .as_ref()
        .and_then(|check| check.data.as_ref());
    let mut rows = vec![
        row(
            "Apache ZooKeeper",
            evidence.apache_memory,
            "Resident memory of the target's JVM, which depends on its heap settings and clients.",
        ),
        row(
            "Oxkeeper shadow",
            evidence
                .shadow
                .as_ref()
                .and_then(|shadow| shadow.stats.peak_memory_bytes),
            "Peak resident memory with the same tree, but without clients or a transaction log.",
        ),
    ];
    for canary in evidence
        .members
        .iter()
        .filter(|member| member.runs_oxkeeper())
    {
        let name = format!("Oxkeeper on {}", canary.name());
        rows.push(row(
            &name,
            canary.memory_bytes(),
            "Resident memory of the member, without mapped files.",
        ));
    }
    rows.push(row(
        "To provision",
        data.map(|data| data.recommended_bytes),
        "An estimate for an Oxkeeper member with this tree.",
    ));
    page.table("Memory", ["Process", "Memory", "Meaning"], rows.into_iter());
}

fn or_unknown(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "unknown".to_owned(), |value| value.to_string())
}

/// Capitalizes a message unless it starts with a key or a path, and ends a single line with a period.
fn to_sentence(message: &str) -> String {
    let mut sentence = message.to_owned();
    let first_word = message.split([' ', ',']).next().unwrap_or_default();
    if first_word.bytes().all(|byte| byte.is_ascii_lowercase())
        && let Some(initial) = sentence.get_mut(..1)
    {
        initial.make_ascii_uppercase();
    }
    // A period after a setting could be copied with it.
    let last_word = message.rsplit(' ').next().unwrap_or_default();
    if !message.contains('\n') && !last_word.contains('=') && !last_word.ends_with('.') {
        sentence.push('.');
    }
    sentence
}

struct Page(String);

impl Page {
    fn markup(&mut self, parts: &[&'static str]) {
        self.0.extend(parts.iter().copied());
    }

    fn element(&mut self, tag: &'static str, text: &str) {
        self.markup(&["<", tag, ">"]);
        for character in escape_message(text).to_string().chars() {
            match character {
                '&' => self.0.push_str("&amp;"),
                '<' => self.0.push_str("&lt;"),
                '>' => self.0.push_str("&gt;"),
                _ => self.0.push(character),
            }
        }
        self.markup(&["</", tag, ">\n"]);
    }

    fn findings(&mut self, title: &str, headings: [&str; 2], findings: &[Finding]) {
        let rows = findings
            .iter()
            .map(|finding| [to_sentence(&finding.what), to_sentence(&finding.remedy)]);
        self.table(title, headings, rows);
    }

    /// Adds a section with a table, unless there are no rows.
    fn table<const N: usize>(
        &mut self,
        title: &str,
        headings: [&str; N],
        rows: impl ExactSizeIterator<Item = [String; N]>,
    ) {
        if rows.len() == 0 {
            return;
        }
        self.element("h2", title);
        self.markup(&["<table><thead><tr>"]);
        for heading in headings {
            self.element("th", heading);
        }
        self.markup(&["</tr></thead>"]);
        for row in rows {
            self.markup(&["<tr>"]);
            for cell in row {
                self.element("td", &cell);
            }
            self.markup(&["</tr>"]);
        }
        self.markup(&["</table>\n"]);
    }
}
