//! The status of an ensemble, and the assessment of its health.

mod rate_rules;

use std::fmt;

use ox_proto::{Endpoint, EnsembleConfig, EnsembleMember, ServerId, Zxid};
use ox_server::health::{Effect, Problem};
use ox_server::service::RuleReport;
use ox_zab::failures_tolerated;
use serde::{Deserialize, Serialize};

use super::Election;
use crate::address::{is_wildcard, reachable_address};
pub use rate_rules::RateRule;
use rate_rules::combine_rules;

/// The lag, in transactions, above which a member is degraded.
const MAX_HEALTHY_LAG: i64 = 10_000;

/// The health of a member or of the ensemble.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    Healthy,
    /// Serving, but in need of attention.
    Degraded,
    /// Unreachable, or without a leader.
    Unavailable,
    #[default]
    Unknown,
}

/// The current role of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    Leader,
    Follower,
    Observer,
    Standalone,
    ReadOnly,
    Looking,
}

/// Where the information about a member comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Source {
    /// The member's own report.
    Member,
    FourLetterWords,
    /// The reports of the members that it is connected to.
    Peers,
    #[default]
    None,
}

/// The status of one member. A value is `None` if it is unknown or does not apply.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
// `status_json` implements the traits, and adds the fields that describe the problems.
#[serde(default, remote = "Self")]
pub struct MemberStatus {
    /// The server ID, or `None` for a standalone server.
    pub id: Option<i64>,
    /// The host in the member's `server.N` line.
    pub host: String,
    /// The address of a client port, as `host:port`.
    pub address: Option<String>,
    pub voter: bool,
    pub source: Source,
    pub health: Health,
    pub role: Option<Role>,
    pub version: Option<String>,
    pub zxid: Option<String>,
    /// The number of transactions by which the member is behind the leader.
    pub lag: Option<i64>,
    /// Whether the tree digest matches that of the other members at a common zxid.
    pub digest_agrees: Option<bool>,
    pub connections: Option<u64>,
    /// The resident set size of the process.
    pub memory_bytes: Option<u64>,
    /// The memory used by the znode tree, and the limit on it.
    pub tree_bytes: Option<u64>,
    pub tree_limit_bytes: Option<u64>,
    pub disk_free_bytes: Option<u64>,
    /// The mean latency of the most recent log syncs.
    pub fsync_ms: Option<f64>,
    /// When the first of the member's own certificates expires, in Unix milliseconds.
    pub certificate_expires_at_ms: Option<i64>,
    /// How far the member's clock is at least ahead of the median of the members' clocks.
    pub clock_offset_ms: Option<i64>,
    pub console_url: Option<String>,
    /// The value of `enforceQuota`. Only the leader's has an effect.
    pub enforces_quotas: Option<bool>,
    pub rate_rules: Option<Vec<RuleReport>>,
    #[serde(skip)]
    pub problems: Vec<Problem>,
    /// Facts that deserve attention, but do not affect the health.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// Present if the member is not serving, because its `mntr` then has no keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_state: Option<DataStatus>,
}

/// The data state and cluster ID of a member, as `mntr` reports them while it is serving.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataStatus {
    pub state: String,
    pub reason: String,
    pub cluster_id: String,
}

/// The status of an ensemble or a standalone server.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterStatus {
    pub health: Health,
    /// The health in one sentence.
    pub summary: String,
    pub leader: Option<i64>,
    /// The last election, if a member's event record shows it.
    pub last_election: Option<Election>,
    /// How many more voters may fail, whichever they are, without loss of the quorum. It is `None`
    /// unless a quorum is known to be serving.
    pub failures_tolerated: Option<usize>,
    /// The member that collected the status.
    pub reported_by: Option<i64>,
    /// The ensemble configuration, in the format of `/zookeeper/config`.
    pub config: Option<String>,
    pub members: Vec<MemberStatus>,
    /// The active rate rules, if the caller may see them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rate_rules: Vec<RateRule>,
    /// Whether details were left out because the caller may not see them.
    pub redacted: bool,
}

impl MemberStatus {
    /// Returns a status that holds only what the configuration says about a member.
    pub fn from_config(id: ServerId, config: &EnsembleConfig) -> Self {
        let member = config.members.get(&id);
        let peer_address = member.and_then(|member| member.addresses.first());
        let host = peer_address.map_or("", |address| &address.host);
        let client = |member: &EnsembleMember| {
            let client = member.client.as_ref().or(member.secure_client.as_ref())?;
            Some(reachable_address(&client.host, client.port, host))
        };
        Self {
            id: Some(id.0),
            host: host.to_owned(),
            address: member.and_then(client),
            voter: config.is_voter(id),
            ..Self::default()
        }
    }

    /// Puts `host` in place of a wildcard, which a member may have in its own `server.N` line.
    pub fn replace_wildcard_host(&mut self, host: &str) {
        if !is_wildcard(&self.host) {
            return;
        }
        let replace = |address: &str| {
            let listen = Endpoint::parse(address)?;
            Some(reachable_address(&listen.host, listen.port, host))
        };
        let replace_in_url = |url: &str| {
            let (scheme, rest) = url.split_once("://")?;
            let (address, path) = rest.split_once('/')?;
            Some(format!("{scheme}://{}/{path}", replace(address)?))
        };
        self.address = self.address.as_deref().and_then(replace);
        self.console_url = self.console_url.as_deref().and_then(replace_in_url);
        host.clone_into(&mut self.host);
    }

    /// Returns what has raised the files alarm, if it is active.
    pub fn lost_file(&self) -> Option<&str> {
        self.problems.iter().find_map(|problem| match problem {
            Problem::LostFile { fault } => Some(fault.as_str()),
            _ => None,
        })
    }

    /// Adds a problem, unless the member has it already.
    pub fn add_problem(&mut self, problem: Problem) {
        let as_text = Problem::Other {
            text: problem.to_string(),
        };
        let mut known = self.problems.iter_mut();
        match known.find(|known| **known == problem || **known == as_text) {
            Some(known) => *known = problem,
            None => self.problems.push(problem),
        }
    }

    /// Returns whether the member is serving, and would also be part of the next quorum.
    pub fn survives_election(&self) -> bool {
        let mut effects = self.problems.iter().map(Problem::effect);
        self.is_serving() && effects.all(|effect| effect != Effect::NextElection)
    }

    /// Returns whether the member was assessed as healthy or degraded.
    pub fn is_serving(&self) -> bool {
        matches!(self.health, Health::Healthy | Health::Degraded)
    }

    fn parsed_zxid(&self) -> Option<Zxid> {
        let digits = self.zxid.as_deref()?.strip_prefix("0x")?;
        Some(Zxid(u64::from_str_radix(digits, 16).ok()?.cast_signed()))
    }

    /// Derives the health from the role and the problems. Without a role, it is left unchanged.
    fn assess(&mut self, leader_zxid: Option<Zxid>) {
        let Some(role) = self.role else { return };
        if matches!(role, Role::Looking | Role::ReadOnly) {
            self.health = Health::Unavailable;
            return self.add_problem(Problem::NoLeader);
        }
        if self.lag.is_none()
            && let Some((own, leader)) = self.parsed_zxid().zip(leader_zxid)
        {
            // A member that is serving has all transactions of earlier epochs.
            let own = own.max(Zxid::new(leader.epoch(), 0));
            self.lag = Some(leader.0.saturating_sub(own.0).max(0));
        }
        if self.lag.is_some_and(|lag| lag > MAX_HEALTHY_LAG) {
            self.add_problem(Problem::Lagging);
        }
        if self.digest_agrees == Some(false) {
            self.add_problem(Problem::DigestMismatch);
        }
        self.health = if self.problems.is_empty() {
            Health::Healthy
        } else {
            Health::Degraded
        };
    }
}

impl ClusterStatus {
    pub fn parsed_config(&self) -> Option<EnsembleConfig> {
        EnsembleConfig::parse(self.config.as_deref()?).ok()
    }

    /// Returns the member that has collected the status.
    pub fn reporter(&self) -> Option<&MemberStatus> {
        self.members
            .iter()
            .find(|member| member.id == self.reported_by)
    }

    /// Returns whether the leader or the standalone server enforces quotas, if that is known.
    pub fn enforces_quotas(&self) -> Option<bool> {
        let mut members = self.members.iter();
        let leader = members.find(|member| member.id == self.leader)?;
        leader.enforces_quotas
    }

    /// Derives the health of each member and of the ensemble from the members' roles and problems.
    pub fn assess(&mut self) {
        self.assess_as_member(false);
    }

    /// Like [`Self::assess`]. A member that lacks reports cannot tell a failure of the others from its
    /// own isolation, which the summary then reflects.
    pub(super) fn assess_as_member(&mut self, lacks_reports: bool) {
        let leaders = self.members.iter();
        let leaders = leaders.filter(|it| matches!(it.role, Some(Role::Leader)));
        // A deposed leader may not have noticed yet.
        let leader = leaders.max_by_key(|member| member.parsed_zxid());
        let leader_zxid = leader.and_then(MemberStatus::parsed_zxid);
        self.leader = leader.and_then(|member| member.id);
        self.rate_rules = combine_rules(&self.members);
        let config = self.parsed_config();
        // An observer may be missing from the configuration that it received from the others.
        let is_removed = |member: &MemberStatus| {
            member.role != Some(Role::Observer)
                && member
                    .id
                    .zip(config.as_ref())
                    .is_some_and(|(id, config)| !config.members.contains_key(&ServerId(id)))
        };
        for member in &mut self.members {
            if is_removed(member) {
                member.add_problem(Problem::NotInConfiguration);
            }
            member.assess(leader_zxid);
        }
        let listed = || self.members.iter().filter(|member| !is_removed(member));
        let count = |health| listed().filter(|member| member.health == health).count();
        let (healthy, unknown) = (count(Health::Healthy), count(Health::Unknown));
        let serving = healthy + count(Health::Degraded);
        let leader_exits = self.members.iter().any(|member| {
            member.id == self.leader && member.is_serving() && !member.survives_election()
        });
        let tolerance = |is_up: fn(&MemberStatus) -> bool| {
            let up = self.members.iter().filter(|member| is_up(member));
            let up = up.filter_map(|member| member.id.map(ServerId));
            failures_tolerated(config.as_ref()?, &up.collect())
        };
        let is_standalone = matches!(&self.members[..], [it] if it.role == Some(Role::Standalone));
        let may_have_quorum = tolerance(|it| it.health != Health::Unavailable).is_some();
        self.failures_tolerated = if is_standalone {
            Some(0)
        } else {
            let surviving = tolerance(MemberStatus::survives_election);
            // An election needs the leader's failure, which costs nothing if it would exit anyway.
            let with_election = surviving.map_or(0, |count| count + usize::from(leader_exits));
            tolerance(MemberStatus::is_serving).map(|count| count.min(with_election))
        };
        self.health = match self.failures_tolerated {
            Some(_) if healthy == self.members.len() => Health::Healthy,
            _ if config.is_none() && !is_standalone => Health::Unknown,
            _ if serving > 0 && (may_have_quorum || is_standalone) => Health::Degraded,
            _ if unknown > 0 && may_have_quorum => Health::Unknown,
            // A follower stays connected to its leader while new connections fail, as without DNS.
            _ if serving > 0 && leader_zxid.is_none() => Health::Unknown,
            _ => Health::Unavailable,
        };
        let total = listed().count();
        let mut outlook = match self.failures_tolerated {
            Some(0) => "the quorum is lost if one more voter fails".to_owned(),
            Some(1) => "the ensemble tolerates 1 more failure".to_owned(),
            Some(count) => format!("the ensemble tolerates {count} more failures"),
            None if self.health != Health::Unavailable => {
                "the fault tolerance is unknown".to_owned()
            }
            None if lacks_reports => "this member can reach no quorum".to_owned(),
            None => "there is no quorum".to_owned(),
        };
        let exiting =
            listed().filter(|member| member.problems.contains(&Problem::UnwritableDirectory));
        let exiting = Vec::from_iter(exiting.filter_map(|member| Some(member.id?.to_string())));
        if !exiting.is_empty() {
            outlook += &format!(
                ". These members cannot write to version-2, and would exit at the next election: {}",
                exiting.join(", ")
            );
        }
        self.summary = match (is_standalone, &config) {
            (true, _) => "The standalone server is serving".to_owned(),
            (false, None) => "The other members are unknown".to_owned(),
            (false, Some(_)) if unknown > 0 => {
                format!("Members serving: {serving} of {total}, and {unknown} unknown; {outlook}")
            }
            (false, Some(_)) => format!("Members serving: {serving} of {total}; {outlook}"),
        };
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unavailable => "unavailable",
            Self::Unknown => "unknown",
        })
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Observer => "observer",
            Self::Standalone => "standalone",
            Self::ReadOnly => "read-only",
            Self::Looking => "looking",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config_of(voters: i64) -> EnsembleConfig {
        let lines: Vec<_> = (1..=voters)
            .map(|id| format!("server.{id}=h{id}:1:2\n"))
            .collect();
        EnsembleConfig::parse(&lines.concat()).unwrap()
    }

    #[test]
    fn only_wildcards_are_replaced() {
        for (host, address, expected) in [
            ("0.0.0.0", "0.0.0.0:7", "zk1:7"),
            ("::", "[::]:7", "zk1:7"),
            ("0.0.0.0", "10.0.0.1:7", "10.0.0.1:7"),
            ("other", "other:7", "other:7"),
        ] {
            let mut member = MemberStatus {
                host: host.to_owned(),
                address: Some(address.to_owned()),
                console_url: Some(format!("http://{address}/console/")),
                ..MemberStatus::default()
            };
            member.replace_wildcard_host("zk1");
            assert_eq!(member.address.unwrap(), expected);
            assert_eq!(
                member.console_url.unwrap(),
                format!("http://{expected}/console/")
            );
        }
    }

    #[test]
    fn tolerance_allows_for_members_that_exit_at_an_election() {
        for (voters, exiting, expected) in [
            (3, &[][..], 1),
            (3, &[1], 1),
            (3, &[2], 0),
            (3, &[1, 2], 0),
            (3, &[1, 2, 3], 0),
            (5, &[2], 1),
            (5, &[1, 2], 1),
        ] {
            let member = |id| MemberStatus {
                id: Some(id),
                role: Some(if id == 1 {
                    Role::Leader
                } else {
                    Role::Follower
                }),
                problems: Vec::from_iter(
                    exiting
                        .contains(&id)
                        .then_some(Problem::UnwritableDirectory),
                ),
                ..MemberStatus::default()
            };
            let mut status = ClusterStatus {
                config: Some(config_of(voters).to_string()),
                members: (1..=voters).map(member).collect(),
                ..ClusterStatus::default()
            };
            status.assess();
            assert_eq!(status.failures_tolerated, Some(expected), "{exiting:?}");
            assert_eq!(status.health == Health::Healthy, exiting.is_empty());
        }
    }

    #[test]
    fn ensemble_health_follows_from_its_members() {
        let member = |role, health, zxid: &str| MemberStatus {
            role,
            health,
            zxid: Some(zxid.to_owned()),
            ..MemberStatus::default()
        };
        let leader = member(Some(Role::Leader), Health::Unknown, "0x200010000");
        let follower = member(Some(Role::Follower), Health::Unknown, "0x20000ffff");
        let lagging = member(Some(Role::Follower), Health::Unknown, "0x100000005");
        let looking = member(Some(Role::Looking), Health::Unknown, "0x0");
        let dead = member(None, Health::Unavailable, "");
        let unknown = member(None, Health::Unknown, "");
        for (members, health, tolerated) in [
            ([&leader, &follower, &follower], Health::Healthy, Some(1)),
            ([&leader, &follower, &lagging], Health::Degraded, Some(1)),
            ([&leader, &follower, &dead], Health::Degraded, Some(0)),
            ([&follower, &unknown, &unknown], Health::Degraded, None),
            ([&looking, &unknown, &unknown], Health::Unknown, None),
            ([&looking, &dead, &unknown], Health::Unavailable, None),
            ([&leader, &dead, &dead], Health::Unavailable, None),
            ([&follower, &dead, &dead], Health::Unknown, None),
        ] {
            let numbered = (1..).zip(members).map(|(id, member)| MemberStatus {
                id: Some(id),
                ..member.clone()
            });
            let mut status = ClusterStatus {
                config: Some(config_of(3).to_string()),
                members: numbered.collect(),
                ..ClusterStatus::default()
            };
            status.assess();
            let found = (status.health, status.failures_tolerated);
            assert_eq!(found, (health, tolerated), "{status:#?}");
        }
    }
}
