//! Fault descriptions, parsed from `docs/reference/faults.md`.
//!
//! Invariant: the page has exactly one section per fault ID, with all four parts. A test enforces
//! this.
//!
//! A step of a resolution that ends with a comment such as `<!-- former-member -->` applies only to
//! that cause, and `<!-- other -->` to none of the causes. A step without a comment applies to all.

use std::fmt;

use crate::finding::{Cause, Severity};
use crate::id::Id;

/// The page is the manifest's `readme`, whose path differs between a checkout and a packaged crate.
const FAULTS_PAGE: &str = include_str!(concat!("../", env!("CARGO_PKG_README")));

/// The labels of the subsections that describe each fault in `faults.md`, in order.
const SECTION_LABELS: [&str; 4] = [
    "**Symptoms:**",
    "**Cause:**",
    "**Impact:**",
    "**Resolution:**",
];

/// Follows a resolution that restarts a serving member. The page states it once, at the top.
pub(crate) const RESTART_CAUTION: &str = "In an ensemble, restart one member at a time. Before you stop a serving voter, check that \
    `oxkeeper cluster status zoo.cfg` reports that the ensemble tolerates a failure.";

/// The faults whose resolution can restart a serving member.
const FAULTS_WITH_RESTART: [Id; 13] = [
    Id::Auth1,
    Id::Cfg1,
    Id::Cfg2,
    Id::Cfg3,
    Id::Conn1,
    Id::Disk2,
    Id::Fd1,
    Id::Jute1,
    Id::Jute2,
    Id::Net2,
    Id::Purge1,
    Id::Quota1,
    Id::Tls1,
];

/// The description of a fault, as plain text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FaultExplanation {
    pub id: Id,
    /// A short name, such as "corrupt transaction log".
    pub title: String,
    /// The symptoms that an operator observes.
    pub symptoms: String,
    pub cause: String,
    pub impact: String,
    /// Numbered steps to resolve the fault, starting with the safest.
    pub resolution: String,
}

impl FaultExplanation {
    pub(crate) fn for_fault(id: Id) -> Self {
        let mut fault = Self::from_page(id);
        fault.resolution = select_steps(&fault.resolution, None);
        if may_restart_member(id, None) {
            fault.resolution += &format!("\n{RESTART_CAUTION}");
        }
        fault
    }

    fn from_page(id: Id) -> Self {
        let text = parse_fault_sections()
            .find(|(name, _, _)| *name == id.name())
            .and_then(|(_, title, text)| Self::parse(id, title, text));
        text.expect("every fault ID has a section in faults.md")
    }

    /// Like [`Self::for_fault`], but gives only the advice that applies to a finding, without the
    /// restart caution.
    pub(crate) fn for_finding(id: Id, severity: Severity, cause: Option<Cause>) -> Self {
        let mut fault = Self::from_page(id);
        let cause = cause.or((id == Id::Tls1).then_some(Cause::InvalidCertificate));
        let mut label = None;
        if let Some(cause) = cause {
            let (title, impact, step_label) = describe_cause(cause);
            fault.title = title.into();
            fault.impact = impact.into();
            label = Some(step_label);
        }
        fault.resolution = select_steps(&fault.resolution, label);
        if (id, severity) == (Id::Quorum1, Severity::Warning) {
            fault.title = "quorum at risk".into();
            fault.impact =
                "The ensemble is serving, but tolerates no further failure. Leave the serving \
                            members running, and start or repair the others."
                    .into();
        }
        if (id, severity) == (Id::Seq1, Severity::Problem) {
            fault.title = "sequence numbers are exhausted".into();
            fault.impact = "Every new sequential child gets the same number, so creates fail with \
                            `NodeExists`, or a lock has several holders."
                .into();
        }
        fault
    }

    fn parse(id: Id, title: &str, text: &str) -> Option<Self> {
        let mut rest = text;
        let mut parts = Vec::new();
        for (at, part) in SECTION_LABELS.iter().enumerate() {
            let (_, body) = rest.split_once(part)?;
            let end = match SECTION_LABELS.get(at + 1) {
                Some(next) => body.find(next)?,
                None => body.len(),
            };
            parts.push(strip_links(&body[..end]));
            rest = &body[end..];
        }
        let [symptoms, cause, impact, resolution] = <[String; 4]>::try_from(parts).ok()?;
        Some(Self {
            id,
            title: title.to_owned(),
            symptoms,
            cause,
            impact,
            resolution,
        })
    }
}

impl fmt::Display for FaultExplanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}: {}\n", self.id, self.title)?;
        writeln!(f, "Symptoms: {}\n", self.symptoms)?;
        writeln!(f, "Cause: {}\n", self.cause)?;
        writeln!(f, "Impact: {}\n", self.impact)?;
        writeln!(f, "Resolution:\n\n{}", self.resolution)
    }
}

/// Returns whether the resolution of a fault can stop a serving voter.
pub(crate) fn may_restart_member(id: Id, cause: Option<Cause>) -> bool {
    FAULTS_WITH_RESTART.contains(&id)
        && !matches!(cause, Some(Cause::FormerMember | Cause::OversizedResponse))
}

/// Returns the title and the impact of a cause, and the label of its steps in the page.
fn describe_cause(cause: Cause) -> (&'static str, &'static str, &'static str) {
    match cause {
        Cause::DifferentMembers => (
            "inconsistent configuration",
            "Members that disagree about the membership can elect two leaders (split brain).",
            "members",
        ),
        Cause::DifferentSettings => (
            "inconsistent configuration",
            "A client's timeout or size limit depends on the member that it uses, or members give up on \
             each other at different times.",
            "settings",
        ),
        Cause::FailedHandshake => (
            "TLS handshake failed",
            "The affected clients or members cannot connect.",
            "handshake",
        ),
        Cause::InvalidCertificate => (
            "invalid certificate",
            "Connections that use the certificate fail. If it is a quorum certificate, the quorum may be \
             lost.",
            "certificate",
        ),
        Cause::FormerMember => (
            "member runs standalone",
            "Its clients read stale data, and the ensemble does not receive their writes (split brain).",
            "former-member",
        ),
        Cause::RunningWithoutFiles => (
            "a running server has lost files",
            "The server still has all its data in memory, but a restart can lose acknowledged writes.",
            "lost-files",
        ),
        Cause::UnexplainedExit => (
            "the server exited with an error",
            "The server is down, and the doctor does not recognize the cause.",
            "exit",
        ),
        Cause::UnrelatedHistories => (
            "unrelated histories",
            "These members cannot form one ensemble. Only one history can be kept, and the others are \
             quarantined.",
            "unrelated",
        ),
        Cause::WrongClock => (
            "wrong clock",
            "While this member leads, znodes get wrong times, so applications and TTL expiry misjudge their age.",
            "clock",
        ),
        Cause::MemoryAlarm => (
            "memory alarm",
            "While this member leads, writes that grow the tree fail with error -8 (`BadArguments`).",
            "other",
        ),
        Cause::OversizedRequest => (
            "request too large",
            "The server closed the connection and stored nothing, so the client gets `ConnectionLoss`.",
            "request",
        ),
        Cause::OversizedResponse => (
            "response too large",
            "A client whose `jute.maxbuffer` is lower than the size of a response gets `ConnectionLoss`.",
            "response",
        ),
    }
}

/// Returns the steps of a numbered list that apply to `label`, or all steps if it is `None`. They are
/// renumbered from 1.
fn select_steps(list: &str, label: Option<&str>) -> String {
    let steps = parse_steps(list).into_iter();
    let selected = steps.filter(|(_, own)| label.is_none() || own.is_none() || *own == label);
    let numbered = (1..)
        .zip(selected)
        .map(|(number, (text, _))| format!("{number}. {text}"));
    Vec::from_iter(numbered).join("\n")
}

/// Returns the text and the label of each step. The further lines of a step are indented.
fn parse_steps(list: &str) -> Vec<(&str, Option<&str>)> {
    let mut steps = Vec::new();
    let mut rest = list.strip_prefix("1. ");
    while let Some(text) = rest {
        let next = text.split_once(&format!("\n{}. ", steps.len() + 2));
        let step = next.map_or(text, |(step, _)| step);
        let labelled = step
            .strip_suffix(" -->")
            .and_then(|step| step.rsplit_once(" <!-- "));
        steps.push(labelled.map_or((step, None), |(step, label)| (step, Some(label))));
        rest = next.map(|(_, rest)| rest);
    }
    steps
}

/// Returns the fault ID, title and body of each section in `faults.md`.
fn parse_fault_sections() -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    FAULTS_PAGE.split("\n## ").skip(1).filter_map(|section| {
        let (heading, text) = section.split_once('\n')?;
        let (name, title) = heading.split_once(": ")?;
        Some((name, title, text))
    })
}

/// Replaces Markdown links with plain text.
fn strip_links(text: &str) -> String {
    let mut out = String::new();
    let mut rest = text.trim();
    while let Some((before, after)) = rest.split_once('[') {
        out.push_str(before);
        let link = after.split_once("](").and_then(|(label, target)| {
            let (target, rest) = target.split_once(')')?;
            Some((label, target, rest))
        });
        let Some((label, target, after)) = link else {
            out.push('[');
            rest = after;
            continue;
        };
        out.push_str(label);
        // A link to another page is labelled with that page's file name.
        if let Some((page, heading)) = target.split_once('#').filter(|(page, _)| !page.is_empty()) {
            out.push_str(&format!(", \"{}\"", heading.replace('-', " ")));
            debug_assert!(page.ends_with(label), "{page} is labelled {label}");
        }
        rest = after;
    }
    out + rest
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn sections_match_fault_ids() {
        let mut named: Vec<_> = parse_fault_sections().map(|(name, _, _)| name).collect();
        let mut ids: Vec<_> = Id::ALL.iter().map(|id| id.name()).collect();
        named.sort_unstable();
        ids.sort_unstable();
        assert_eq!(named, ids);
        assert_eq!(FAULTS_PAGE.matches("\n## ").count(), ids.len());
    }

    #[test]
    fn every_section_is_complete() {
        for id in Id::ALL {
            let found = FaultExplanation::for_fault(*id);
            for part in [&found.title, &found.symptoms, &found.cause, &found.impact] {
                assert!(!part.is_empty(), "{id}");
                assert!(!part.contains("**") && !part.contains("]("), "{id}: {part}");
            }
            assert!(found.resolution.starts_with("1. "), "{id}");
            assert!(!found.resolution.contains("<!--"), "{id}");
        }
    }

    #[test]
    fn each_cause_gets_only_its_own_steps() {
        for (id, cause, first, foreign) in [
            (
                Id::Cfg1,
                Cause::FormerMember,
                "1. If a member runs standalone",
                "SIGHUP",
            ),
            (
                Id::Cfg1,
                Cause::DifferentMembers,
                "1. Use the same",
                "SIGHUP",
            ),
            (
                Id::Cfg1,
                Cause::DifferentSettings,
                "1. If a timeout",
                "server.N",
            ),
            (
                Id::Jute1,
                Cause::OversizedRequest,
                "1. For a request",
                "find the znode",
            ),
            (
                Id::Jute1,
                Cause::OversizedResponse,
                "1. For a response",
                "setWatches",
            ),
        ] {
            let steps =
                FaultExplanation::for_finding(id, Severity::Warning, Some(cause)).resolution;
            assert!(
                steps.starts_with(first) && !steps.contains(foreign),
                "{steps}"
            );
            assert!(FaultExplanation::for_fault(id).resolution.contains(foreign));
        }
    }

    #[test]
    fn step_without_a_label_applies_to_every_cause() {
        let list = "1. One. <!-- a -->\n2. Two,\n   continued. <!-- b -->\n3. Appended.";
        assert_eq!(
            select_steps(list, Some("b")),
            "1. Two,\n   continued.\n2. Appended."
        );
        assert_eq!(
            select_steps(list, None),
            "1. One.\n2. Two,\n   continued.\n3. Appended."
        );
    }

    #[test]
    fn labels_in_the_page_match_the_causes() {
        let causes = [
            (Id::Cfg1, Cause::DifferentMembers),
            (Id::Cfg1, Cause::DifferentSettings),
            (Id::Cfg1, Cause::FormerMember),
            (Id::Env1, Cause::UnexplainedExit),
            (Id::Env1, Cause::WrongClock),
            (Id::Id1, Cause::UnrelatedHistories),
            (Id::Jute1, Cause::OversizedRequest),
            (Id::Jute1, Cause::OversizedResponse),
            (Id::Log5, Cause::RunningWithoutFiles),
            (Id::Tls1, Cause::FailedHandshake),
            (Id::Tls1, Cause::InvalidCertificate),
        ];
        for id in Id::ALL {
            let own = causes.iter().filter(|(fault, _)| fault == id);
            let expected = BTreeSet::from_iter(own.map(|(_, cause)| describe_cause(*cause).2));
            let resolution = FaultExplanation::from_page(*id).resolution;
            let labels = parse_steps(&resolution)
                .into_iter()
                .filter_map(|(_, label)| label);
            let labels = BTreeSet::from_iter(labels.filter(|label| *label != "other"));
            assert_eq!(labels, expected, "{id}");
        }
    }

    #[test]
    fn page_states_the_restart_caution() {
        assert!(FAULTS_PAGE.replace('\n', " ").contains(RESTART_CAUTION));
    }

    #[test]
    fn index_links_every_section_once() {
        let table: Vec<_> = FAULTS_PAGE
            .lines()
            .filter(|line| line.starts_with('|'))
            .collect();
        for (name, title, _) in parse_fault_sections() {
            let heading = format!("{name} {title}").to_lowercase().replace(' ', "-");
            let link = format!("[{name}](#{heading})");
            let count = table.iter().filter(|line| line.contains(&link)).count();
            assert_eq!(count, 1, "{link}");
        }
    }

    #[test]
    fn links_are_converted_to_text() {
        let text = "see [LOG-2](#log-2-corrupt-transaction-log) and [files.md](files.md#a-lost-directory).";
        assert_eq!(
            strip_links(text),
            "see LOG-2 and files.md, \"a lost directory\"."
        );
        assert_eq!(strip_links("a [b] c"), "a [b] c");
    }
}
