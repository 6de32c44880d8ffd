//! The report of a trial as JSON, and its summary for the terminal.

use std::path::Path;

use serde_json::{Value, json};

use super::assessment::{ATTRACT_CLIENTS, Assessment};
use super::evidence::Evidence;
use crate::check::Finding;
use crate::members::{COUNTERS, Member};
use crate::shadow;

pub(super) fn to_json(evidence: &Evidence, assessment: &Assessment) -> Value {
    let list = |findings: &[Finding]| Vec::from_iter(findings.iter().map(Finding::to_json));
    let (check, shadow) = (evidence.check.as_ref(), evidence.shadow.as_ref());
    let data = check.and_then(|check| check.data.as_ref());
    json!({
        "verdict": assessment.verdict().name(),
        "oxkeeperVersion": env!("CARGO_PKG_VERSION"),
        "serverVersion": check.and_then(|check| check.version.as_ref()),
        "target": evidence.target,
        "host": evidence.host,
        "started": format!("{:.0}", evidence.started),
        "finished": evidence.finished.map(|time| format!("{time:.0}")),
        "plannedSeconds": evidence.planned.as_secs(),
        "interrupted": evidence.was_interrupted,
        "differences": list(&assessment.differences),
        "blockers": list(&assessment.blockers),
        "missingEvidence": list(&assessment.missing_evidence),
        "verified": assessment.verified,
        "notVerified": list(&assessment.not_verified),
        "warnings": list(&[&assessment.stops[..], &assessment.warnings].concat()),
        "settings": assessment.settings,
        "changes": list(&evidence.changes),
        "members": Vec::from_iter(evidence.members.iter().map(member_to_json)),
        "shadow": shadow.map(shadow::Report::counters_to_json),
        "comparison": evidence.comparison.as_ref().map(|comparison| json!({
            "zxid": comparison.zxid.to_string(),
            "znodes": comparison.znodes,
            "differences": comparison.differences,
        })),
        "memory": {
            "apacheBytes": evidence.apache_memory,
            "shadowBytes": shadow.and_then(|shadow| shadow.stats.peak_memory_bytes),
            "treeBytes": data.map(|data| data.tree_bytes),
            "recommendedBytes": data.map(|data| data.recommended_bytes),
        },
    })
}

fn member_to_json(member: &Member) -> Value {
    let canary = member.runs_oxkeeper().then(|| {
        let mut canary = json!({
            "watches": member.watches(),
            "memoryBytes": member.memory_bytes(),
            "toAddClients": ATTRACT_CLIENTS,
        });
        for counter in &COUNTERS {
            canary[counter.name] = json!({
                "duringTrial": member.during_trial(counter),
                "total": member.total(counter),
            });
        }
        canary
    });
    json!({
        "id": member.id.0,
        "address": member.address.as_ref().map(ToString::to_string),
        "version": member.software(),
        "status": member.status,
        "clients": member.clients(),
        "canary": canary,
    })
}

pub(super) fn summarize(assessment: &Assessment, report: &Path) -> String {
    let mut lines = Vec::from_iter(
        assessment
            .stops
            .iter()
            .map(|stop| format!("warning: {}", stop.what)),
    );
    lines.extend(
        assessment
            .verified
            .iter()
            .map(|what| format!("verified: {what}")),
    );
    for (label, findings) in [
        ("missing evidence", &assessment.missing_evidence),
        ("blocker", &assessment.blockers),
        ("difference", &assessment.differences),
    ] {
        for Finding { what, remedy } in findings {
            lines.push(format!("\n{label}: {what}\n remedy: {remedy}"));
        }
    }
    lines.push(format!(
        "\n{}: see {} for what was not verified, and what will change ({})",
        assessment.verdict().name(),
        report.display(),
        assessment.count_warnings()
    ));
    lines.join("\n")
}
