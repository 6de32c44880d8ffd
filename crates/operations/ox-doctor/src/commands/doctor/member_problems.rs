//! Reports the problems that the status lists.
//!
//! Invariant: a problem is left out only if another check has reported the same fault.

use ox_admin::cluster::ClusterStatus;
use ox_cluster::lost_files::describe_rescue;
use ox_server::health::Problem;

use crate::certificates::report_expiry;
use crate::finding::Cause;
use crate::report::DiagnosticReport;
use crate::{Finding, Id, Severity};

pub(super) fn report(statuses: &[ClusterStatus], now_ms: i64, report: &mut DiagnosticReport) {
    for status in statuses {
        for member in &status.members {
            let server = member.address.as_ref().unwrap_or(&member.host);
            for problem in &member.problems {
                let Some(finding) = to_finding(problem, status, now_ms) else {
                    report.unchecked.push(format!("{server}: {problem}"));
                    continue;
                };
                let finding = finding.with_server(server);
                if finding.resolution.is_some() {
                    report.findings.insert(0, finding);
                } else if !report
                    .findings
                    .iter()
                    .any(|known| covers(known, problem, &finding))
                {
                    report.findings.push(finding);
                }
            }
        }
    }
}

/// Returns the finding for a problem in `status`, unless its fault is unknown.
fn to_finding(problem: &Problem, status: &ClusterStatus, now_ms: i64) -> Option<Finding> {
    let (id, facts) = (Id::of_problem(problem)?, problem.describe_facts());
    Some(match problem {
        Problem::LostFile { fault } => {
            Finding::new_running_without_files(fault, &describe_rescue(status)?)
        }
        Problem::Certificate { expires_at_ms, .. } => report_expiry(facts, *expires_at_ms, now_ms),
        Problem::TreeMemory { .. } | Problem::ResidentMemory => {
            Finding::new_problem(id, format!("memory alarm: {facts}"))
                .with_cause(Cause::MemoryAlarm)
        }
        Problem::DiskSpace { .. } => Finding::new_warning(id, format!("disk alarm: {facts}")),
        Problem::WrongClock { .. } => Finding::new_warning(id, facts).with_cause(Cause::WrongClock),
        Problem::FormerMember { .. } => {
            Finding::new_warning(id, facts).with_cause(Cause::FormerMember)
        }
        Problem::SlowSync { .. } | Problem::Lagging | Problem::NotInConfiguration => {
            Finding::new_warning(id, facts)
        }
        _ => Finding::new_problem(id, facts),
    })
}

/// Returns whether `known` already reports `problem`, whose own finding would be `new`.
fn covers(known: &Finding, problem: &Problem, new: &Finding) -> bool {
    let is_problem = known.severity == Severity::Problem;
    let has_same_id = known.id == new.id;
    let has_same_server = known.server == new.server;
    match problem {
        // The lost quorum or the member's own fault is the cause.
        Problem::NoLeader => is_problem && (known.id == Id::Quorum1 || has_same_server),
        Problem::Uninitialized | Problem::ElectionWait { .. } | Problem::DigestMismatch => {
            is_problem && has_same_id
        }
        Problem::DataFault { .. } | Problem::Unreachable { .. } | Problem::NotConnectedToLeader => {
            let runs_standalone = known.cause == Some(Cause::FormerMember);
            is_problem && (has_same_id || runs_standalone) && has_same_server
        }
        Problem::FormerMember { .. } => known.cause == new.cause && has_same_server,
        // The check of a `zoo.cfg` finds the same in the files.
        Problem::Certificate { .. } | Problem::Restart { .. } => {
            has_same_id && known.server.is_none() && new.what.contains(&known.what)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use ox_admin::cluster::{MemberStatus, Role};
    use ox_cluster::tables::format_status;
    use serde_json::{Value, json};

    use super::*;

    /// Returns a problem of each kind, in the form that members exchange.
    fn every_kind() -> Vec<Value> {
        vec![
            json!({"kind": "lost_file", "fault": "log.1 is missing"}),
            json!({"kind": "restart", "cause": "cannot read myid"}),
            json!({"kind": "unwritable_directory"}),
            json!({"kind": "slow_sync", "latency_ms": 200}),
            json!({"kind": "tree_memory", "used_bytes": 1 << 20}),
            json!({"kind": "resident_memory"}),
            json!({"kind": "disk_space", "free_bytes": 1 << 20}),
            json!({"kind": "data_fault", "state": "fenced", "reason": "other_cluster"}),
            json!({"kind": "uninitialized"}),
            json!({"kind": "election_wait", "description": "waiting for server 3"}),
            json!({"kind": "former_member", "last_replicated_zxid": 7}),
            json!({"kind": "certificate", "description": "CN=a has expired", "expires_at_ms": 0}),
            json!({"kind": "no_leader"}),
            json!({"kind": "lagging"}),
            json!({"kind": "digest_mismatch"}),
            json!({"kind": "not_in_configuration"}),
            json!({"kind": "wrong_clock", "offset_ms": 20_000}),
            json!({"kind": "unreachable", "from": 2, "error": "timed out"}),
            json!({"kind": "not_connected_to_leader"}),
            json!({"kind": "no_status", "reason": "no client port"}),
            json!({"kind": "hidden"}),
            json!({"kind": "other", "text": "a problem of another release"}),
        ]
    }

    fn status_with(problems: Vec<Problem>) -> ClusterStatus {
        let member = MemberStatus {
            id: Some(1),
            host: "zk1".to_owned(),
            role: Some(Role::Follower),
            problems,
            ..MemberStatus::default()
        };
        ClusterStatus {
            members: vec![member],
            ..ClusterStatus::default()
        }
    }

    #[test]
    fn list_of_kinds_is_complete() {
        // The error quotes the unknown kind, and then every known one.
        let error = serde_json::from_value::<Problem>(json!({"kind": "?"}))
            .unwrap_err()
            .to_string();
        let known = BTreeSet::from_iter(error.split('`').skip(3).step_by(2));
        let kinds = every_kind();
        let listed = kinds.iter().map(|json| json["kind"].as_str().unwrap());
        assert_eq!(BTreeSet::from_iter(listed), known);
    }

    #[test]
    fn status_console_and_doctor_show_every_kind() {
        for json in every_kind() {
            let problem: Problem = serde_json::from_value(json).unwrap();
            let facts = problem.describe_facts();
            // The console's page lists the texts in this form, and the commands parse it.
            let sent = serde_json::to_value(status_with(vec![problem.clone()])).unwrap();
            let member = &sent["members"][0];
            assert!(
                member["problems"][0].as_str().unwrap().contains(&facts),
                "{sent}"
            );
            assert_eq!(member["faults"][0]["id"].as_str(), problem.fault_id());
            let status: ClusterStatus = serde_json::from_value(sent).unwrap();
            assert_eq!(status.members[0].problems, std::slice::from_ref(&problem));
            assert!(
                format_status(&status).contains(&format!("Member 1: {problem}")),
                "{problem:?}"
            );

            let mut found = DiagnosticReport::default();
            report(&[status], 1, &mut found);
            let mut printed = Vec::new();
            found.print_text(&mut printed).unwrap();
            let printed = String::from_utf8(printed).unwrap() + &found.unchecked.concat();
            assert!(printed.contains(&facts), "{problem:?}: {printed}");
            assert_eq!(
                found.findings.first().map(|finding| finding.id.name()),
                problem.fault_id()
            );
            assert_ne!(found.exit_code(), 0, "{problem:?}");
        }
    }

    #[test]
    fn other_finding_with_the_same_id_hides_no_alarm() {
        let pause = Finding::new_warning(Id::Env1, "the process paused").with_server("zk1");
        let mut found = DiagnosticReport {
            findings: vec![pause],
            ..DiagnosticReport::default()
        };
        report(&[status_with(vec![Problem::ResidentMemory])], 1, &mut found);
        assert_eq!((found.findings.len(), found.exit_code()), (2, 3));
    }
}
