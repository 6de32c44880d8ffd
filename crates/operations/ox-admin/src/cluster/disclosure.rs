//! Decides what the status reveals to a caller who is not privileged.
//!
//! Invariant: such a caller gets the membership only if it may read `/zookeeper/config`. Of each
//! member it gets the health and what `srvr` reveals, and more only if the whitelist allows it. The
//! files alarm is shown without the file's name, because the token may be among the lost files.
//! Rate rules name paths and users, so no whitelist reveals them. Any client can test `enforceQuota`.

use ox_proto::{Acl, Id, path};
use ox_server::health::Problem;
use ox_server::service::ServerContext;
use ox_tree::acl::is_superuser;
use serde::{Deserialize, Serialize};

use super::MemberStatus;

/// Replaces the path of a lost file.
const HIDDEN_FILE: &str = "a file that a restart needs is missing or damaged";

/// The parts of a member's status that a four-letter word whitelist denies.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct HiddenFields {
    /// Resource usage, alarms and problems, unless `mntr` is whitelisted.
    pub(crate) metrics: bool,
    /// The comparison of digests, unless `hash` is whitelisted.
    digest: bool,
}

impl HiddenFields {
    pub(crate) fn from_whitelist(context: &ServerContext) -> Self {
        let words = &context.current_config().four_letter_words;
        Self {
            metrics: !words.is_whitelisted("mntr"),
            digest: !words.is_whitelisted("hash"),
        }
    }

    pub(super) fn union(self, other: Self) -> Self {
        Self {
            metrics: self.metrics || other.metrics,
            digest: self.digest || other.digest,
        }
    }

    /// Removes the hidden parts from the status that a member has reported.
    pub(super) fn redact(self, mut member: MemberStatus) -> MemberStatus {
        let hides_divergence = self.digest && member.digest_agrees.take() == Some(false);
        let reported = std::mem::take(&mut member.problems);
        member.rate_rules = None;
        if self.metrics {
            // A field that is not listed here is hidden.
            member = MemberStatus {
                id: member.id,
                host: member.host,
                address: member.address,
                voter: member.voter,
                source: member.source,
                health: member.health,
                role: member.role,
                version: member.version,
                zxid: member.zxid,
                lag: member.lag,
                digest_agrees: member.digest_agrees,
                connections: member.connections,
                clock_offset_ms: member.clock_offset_ms,
                enforces_quotas: member.enforces_quotas,
                ..MemberStatus::default()
            };
        }
        for problem in reported {
            member.add_problem(match problem {
                Problem::LostFile { .. } => Problem::LostFile {
                    fault: HIDDEN_FILE.to_owned(),
                },
                Problem::UnwritableDirectory => problem,
                // A health check without credentials must still fail.
                _ if self.metrics => Problem::Hidden,
                Problem::Restart { .. } => Problem::Restart { cause: None },
                _ => problem,
            });
        }
        if hides_divergence {
            member.add_problem(Problem::Hidden);
        }
        member
    }
}

/// Returns whether the ACL of `/zookeeper/config` lets a client with these identities read it, or
/// `None` if this member does not know the ACL.
pub(crate) fn may_read_membership(context: &ServerContext, ids: &[Id]) -> Option<bool> {
    if is_superuser(ids) {
        return Some(true);
    }
    let is_current = context.config.ensemble.is_none() || context.status.lock().serves;
    let database = context.storage.database.read();
    let acl = if is_current && !database.is_discarded() {
        database.tree.get_node(path::CONFIG_PATH)?.acl()
    } else {
        database.known_config_acl()?
    };
    Some(context.security.auth.has_permission(acl, Acl::READ, ids))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarms_are_shown_without_paths() {
        for metrics in [true, false] {
            let hidden = HiddenFields {
                metrics,
                digest: true,
            };
            let path = "/data/version-2/log.1".to_owned();
            let member = hidden.redact(MemberStatus {
                problems: vec![
                    Problem::LostFile {
                        fault: path.clone(),
                    },
                    Problem::Restart { cause: Some(path) },
                    Problem::ResidentMemory,
                ],
                ..MemberStatus::default()
            });
            let alarms = Vec::from_iter(member.problems.iter().filter_map(Problem::alarm));
            let shown = if metrics {
                &["files"][..]
            } else {
                &["files", "restart", "memory"]
            };
            assert_eq!(alarms, shown);
            assert_eq!(member.problems.contains(&Problem::Hidden), metrics);
            let json = serde_json::to_string(&member).unwrap();
            assert!(!json.contains("/data"), "{json}");
        }
    }

    #[test]
    fn hidden_divergence_remains_a_problem() {
        let hidden = HiddenFields {
            metrics: false,
            digest: true,
        };
        for (agrees, problems) in [(true, &[][..]), (false, &[Problem::Hidden])] {
            let member = hidden.redact(MemberStatus {
                digest_agrees: Some(agrees),
                ..MemberStatus::default()
            });
            assert_eq!(member.digest_agrees, None);
            assert_eq!(member.problems, problems);
        }
    }
}
