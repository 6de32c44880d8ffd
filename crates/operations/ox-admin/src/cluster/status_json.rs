//! The JSON form of a member's problems.
//!
//! `faults` has the typed problems, and `problems` has their texts in the same order. The other fields
//! are documented views of the same list. Release 0.8 has no `faults`, so its problems are rebuilt from
//! those fields.

use ox_server::health::{Effect, Problem};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::status::MemberStatus;

#[derive(Serialize, Deserialize)]
struct StatusJson {
    #[serde(flatten, with = "MemberStatus")]
    status: MemberStatus,
    #[serde(flatten)]
    fields: ProblemFields,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct ProblemFields {
    alarms: Vec<String>,
    problems: Vec<String>,
    faults: Option<Vec<Fault>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    certificate_problem: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data_fault: Option<DataFault>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    uninitialized: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    lost_file: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    restart_problem: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    exits_at_election: bool,
}

#[derive(Serialize, Deserialize)]
struct Fault {
    #[serde(skip_deserializing)]
    id: Option<&'static str>,
    #[serde(skip_deserializing)]
    affects: Option<Effect>,
    /// `None` for a kind that a later release has added.
    #[serde(flatten)]
    problem: Option<Problem>,
}

#[derive(Serialize, Deserialize)]
struct DataFault {
    state: String,
    reason: String,
}

impl ProblemFields {
    fn new(problems: &[Problem]) -> Self {
        let mut fields = Self::default();
        let mut faults = Vec::new();
        for problem in problems {
            fields.alarms.extend(problem.alarm().map(str::to_owned));
            fields.problems.push(problem.to_string());
            faults.push(Fault {
                id: problem.fault_id(),
                affects: Some(problem.effect()),
                problem: Some(problem.clone()),
            });
            match problem.clone() {
                Problem::Certificate { description, .. } => {
                    fields.certificate_problem = Some(description)
                }
                Problem::DataFault { state, reason } => {
                    fields.data_fault = Some(DataFault { state, reason })
                }
                Problem::Uninitialized => fields.uninitialized = true,
                Problem::LostFile { fault } => fields.lost_file = Some(fault),
                Problem::Restart { cause } => fields.restart_problem = cause,
                Problem::UnwritableDirectory => fields.exits_at_election = true,
                _ => {}
            }
        }
        Self {
            faults: Some(faults),
            ..fields
        }
    }

    fn into_problems(mut self, status: &MemberStatus) -> Vec<Problem> {
        let mut texts = std::mem::take(&mut self.problems);
        if let Some(faults) = self.faults {
            let described = faults.into_iter().zip(texts);
            return Vec::from_iter(
                described.map(|(fault, text)| fault.problem.unwrap_or(Problem::Other { text })),
            );
        }
        let mut problems = self.rebuild_problems(status);
        let mut rebuilt = Vec::from_iter(problems.iter().map(ToString::to_string));
        rebuilt.push(Problem::Restart { cause: None }.to_string());
        texts.retain(|text| !rebuilt.contains(text));
        problems.extend(texts.into_iter().map(|text| Problem::Other { text }));
        problems
    }

    /// Returns the problems that the fields of release 0.8 describe.
    fn rebuild_problems(self, status: &MemberStatus) -> Vec<Problem> {
        let tree_limit = status.tree_limit_bytes.unwrap_or(u64::MAX);
        let memory = match status.tree_bytes {
            Some(used_bytes) if used_bytes >= tree_limit => Problem::TreeMemory { used_bytes },
            _ => Problem::ResidentMemory,
        };
        let mut problems = vec![
            Problem::LostFile {
                fault: self.lost_file.unwrap_or_default(),
            },
            Problem::Restart {
                cause: self.restart_problem,
            },
            memory,
            Problem::DiskSpace {
                free_bytes: status.disk_free_bytes.unwrap_or(0),
                volume: None,
            },
        ];
        problems.retain(|problem| {
            self.alarms
                .iter()
                .any(|alarm| problem.alarm() == Some(alarm))
        });
        problems.extend(
            self.exits_at_election
                .then_some(Problem::UnwritableDirectory),
        );
        problems.extend(
            self.data_fault
                .map(|DataFault { state, reason }| Problem::DataFault { state, reason }),
        );
        problems.extend(self.uninitialized.then_some(Problem::Uninitialized));
        let certificate = self
            .certificate_problem
            .zip(status.certificate_expires_at_ms);
        problems.extend(
            certificate.map(|(description, expires_at_ms)| Problem::Certificate {
                description,
                expires_at_ms,
            }),
        );
        problems
    }
}

impl From<&MemberStatus> for StatusJson {
    fn from(status: &MemberStatus) -> Self {
        Self {
            status: status.clone(),
            fields: ProblemFields::new(&status.problems),
        }
    }
}

impl Serialize for MemberStatus {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        StatusJson::from(self).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for MemberStatus {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let StatusJson { mut status, fields } = StatusJson::deserialize(deserializer)?;
        status.problems = fields.into_problems(&status);
        Ok(status)
    }
}

/// Serializes a status for another member. The text of the restart alarm has no cause, because release
/// 0.8 passes that text on to callers who may not learn file names.
pub(super) fn serialize_for_member<S: Serializer>(
    status: &MemberStatus,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let mut json = StatusJson::from(status);
    for (text, problem) in json.fields.problems.iter_mut().zip(&status.problems) {
        if matches!(problem, Problem::Restart { .. }) {
            *text = Problem::Restart { cause: None }.to_string();
        }
    }
    json.serialize(serializer)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn parse(json: Value) -> Vec<Problem> {
        serde_json::from_value::<MemberStatus>(json)
            .unwrap()
            .problems
    }

    #[test]
    fn report_of_release_0_8_becomes_typed() {
        let problems = parse(json!({
            "tree_bytes": 5 << 20,
            "tree_limit_bytes": 5 << 20,
            "alarms": ["files", "restart", "memory"],
            "lost_file": "/data/log.1 is missing",
            "restart_problem": "cannot read /etc/key",
            "exits_at_election": true,
            "problems": [
                "files alarm: /data/log.1 is missing; see 'oxkeeper doctor explain LOG-5'",
                "restart alarm: the next start would fail or use other data, as its log explains; \
                 see 'oxkeeper doctor explain START-1'",
                "slow disk: fsync takes 200 ms",
                "memory alarm: the tree uses 5 MiB and has reached its limit; see 'oxkeeper doctor explain ENV-1'",
            ],
        }));
        let expected = [
            Problem::LostFile {
                fault: "/data/log.1 is missing".into(),
            },
            Problem::Restart {
                cause: Some("cannot read /etc/key".into()),
            },
            Problem::TreeMemory {
                used_bytes: 5 << 20,
            },
            Problem::UnwritableDirectory,
            Problem::Other {
                text: "slow disk: fsync takes 200 ms".into(),
            },
        ];
        assert_eq!(problems, expected);
    }

    #[test]
    fn unknown_kind_keeps_its_text() {
        let problems = parse(json!({
            "problems": ["has a new problem", "has no leader"],
            "faults": [{"id": "NEW-1", "affects": "later", "kind": "new"}, {"kind": "no_leader"}],
        }));
        let text = "has a new problem".to_owned();
        assert_eq!(problems, [Problem::Other { text }, Problem::NoLeader]);
    }

    #[test]
    fn other_members_get_the_cause_of_the_restart_alarm_only_in_fields() {
        let status = MemberStatus {
            problems: vec![Problem::Restart {
                cause: Some("cannot read /etc/key".into()),
            }],
            ..MemberStatus::default()
        };
        let json = serialize_for_member(&status, serde_json::value::Serializer).unwrap();
        assert!(!json["problems"].to_string().contains("/etc/key"), "{json}");
        assert_eq!(json["restart_problem"], "cannot read /etc/key");
        assert_eq!(parse(json), status.problems);
    }
}
