//! The status of an ensemble, and the assessment of its health.

use std::collections::BTreeSet;
use std::fmt;

use ox_proto::{Endpoint, EnsembleConfig, EnsembleMember, ServerId, Zxid};
use serde::{Deserialize, Serialize};

use super::Election;
use crate::address::{is_wildcard, reachable_address};

/// The lag, in transactions, above which a member is degraded.
const MAX_HEALTHY_LAG: i64 = 10_000;

/// The clock offset above which a member is degraded.
const MAX_CLOCK_OFFSET_MS: u64 = 10_000;

/// The problem of an empty voter that may not start a new ensemble.
const UNINITIALIZED: &str = "has no data, and cannot vote because db.autocreate is false. \
    Check its volume. Only for a new ensemble, create the file \"initialize\" in dataDir and restart";

/// The name of the alarm that a server raises if a file that a restart needs is lost.
const FILES_ALARM: &str = "files";

/// The name of the alarm that a server raises if its next start would fail.
const RESTART_ALARM: &str = "restart";

/// The problem of that alarm for a caller who may not learn file names. Members send only this text as a
/// problem, because release 0.7 passes problems on to such callers.
const HIDDEN_RESTART_PROBLEM: &str = "restart alarm: the next start would fail or use other data, \
    as its log explains; see 'oxkeeper doctor explain START-1'";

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
#[serde(default)]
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
    /// Names one of those certificates that has expired or is about to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate_problem: Option<String>,
    /// How far the member's clock is at least ahead of the median of the members' clocks.
    pub clock_offset_ms: Option<i64>,
    pub console_url: Option<String>,
    /// The names of the active alarms.
    pub alarms: Vec<String>,
    /// Everything that needs attention, including the alarms.
    pub problems: Vec<String>,
    /// Present if the member is fenced or recovering.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_fault: Option<DataFault>,
    /// Whether `db.autocreate=false` keeps the member from voting.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub uninitialized: bool,
    /// What has raised the files alarm, if it is active.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_file: Option<String>,
    /// What has raised the restart alarm, if it is active and the caller is privileged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restart_problem: Option<String>,
    /// Whether `version-2` is missing or not writable, so that the member cannot store a new epoch.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub exits_at_election: bool,
    /// Facts that deserve attention, but do not affect the health.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// Names the absent voters that the election waits for, because another voter has lost its data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub election_wait: Option<String>,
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

/// The data state of a member that is fenced or recovering.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataFault {
    pub state: String,
    pub reason: String,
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

    pub(super) fn add_data_fault(&mut self, state: &str, reason: &str) {
        self.problems.push(format!("data is {state} ({reason})"));
        self.data_fault = Some(DataFault {
            state: state.to_owned(),
            reason: reason.to_owned(),
        });
    }

    pub(super) fn add_files_alarm(&mut self, fault: &str) {
        self.alarms.push(FILES_ALARM.to_owned());
        self.problems.push(format!(
            "{FILES_ALARM} alarm: {fault}; see 'oxkeeper doctor explain LOG-5'"
        ));
        self.lost_file = Some(fault.to_owned());
    }

    /// Removes the files alarm, and returns whether there was one.
    pub(super) fn clear_files_alarm(&mut self) -> bool {
        let Some(fault) = self.lost_file.take() else {
            return false;
        };
        self.alarms.retain(|alarm| alarm != FILES_ALARM);
        self.problems.retain(|problem| !problem.contains(&fault));
        true
    }

    pub(super) fn add_restart_alarm(&mut self, problem: String) {
        self.alarms.push(RESTART_ALARM.to_owned());
        self.problems.push(HIDDEN_RESTART_PROBLEM.to_owned());
        self.restart_problem = Some(problem);
    }

    /// Shows the cause of the restart alarm among the problems, or removes it.
    pub(super) fn disclose_restart_problem(&mut self, is_privileged: bool) {
        if !is_privileged {
            self.restart_problem = None;
        }
        let mut problems = self.problems.iter_mut();
        let hidden = problems.find(|problem| *problem == HIDDEN_RESTART_PROBLEM);
        if let Some((hidden, cause)) = hidden.zip(self.restart_problem.as_ref()) {
            *hidden =
                format!("{RESTART_ALARM} alarm: {cause}; see 'oxkeeper doctor explain START-1'");
        }
    }

    /// Returns the cause of the restart alarm as far as the caller may see it, if it is active.
    pub fn describe_restart_alarm(&self) -> Option<&str> {
        let is_active = self.alarms.iter().any(|alarm| alarm == RESTART_ALARM);
        let hidden = "the next start would fail or use other data, as the server's log explains";
        is_active.then(|| self.restart_problem.as_deref().unwrap_or(hidden))
    }

    /// Describes the clock's offset, if it is large enough to be a problem.
    pub fn describe_wrong_clock(&self) -> Option<String> {
        let offset_ms = self
            .clock_offset_ms
            .filter(|ms| ms.unsigned_abs() > MAX_CLOCK_OFFSET_MS)?;
        let seconds = (offset_ms.unsigned_abs() + 500) / 1000;
        let direction = if offset_ms < 0 { "behind" } else { "ahead of" };
        Some(format!(
            "its clock is {seconds} s {direction} the median of the members' clocks"
        ))
    }

    pub(super) fn mark_as_uninitialized(&mut self) {
        self.problems.push(UNINITIALIZED.to_owned());
        self.uninitialized = true;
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
            return self.add_problem("has no leader");
        }
        if self.lag.is_none()
            && let Some((own, leader)) = self.parsed_zxid().zip(leader_zxid)
        {
            // A member that is serving has all transactions of earlier epochs.
            let own = own.max(Zxid::new(leader.epoch(), 0));
            self.lag = Some(leader.0.saturating_sub(own.0).max(0));
        }
        if self.lag.is_some_and(|lag| lag > MAX_HEALTHY_LAG) {
            self.add_problem("is far behind the leader");
        }
        if self.digest_agrees == Some(false) {
            self.add_problem("its tree digest differs from the other members'; see 'oxkeeper doctor explain DIV-1'");
        }
        self.health = if self.problems.is_empty() {
            Health::Healthy
        } else {
            Health::Degraded
        };
    }

    fn add_problem(&mut self, problem: &str) {
        if !self.problems.iter().any(|known| known == problem) {
            self.problems.insert(0, problem.to_owned());
        }
    }
}

impl ClusterStatus {
    pub fn parsed_config(&self) -> Option<EnsembleConfig> {
        EnsembleConfig::parse(self.config.as_deref()?).ok()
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
                member.add_problem(
                    "is not in the ensemble's configuration; add it with reconfig, or stop it if \
                     it was removed",
                );
            }
            member.assess(leader_zxid);
        }
        let listed = || self.members.iter().filter(|member| !is_removed(member));
        let count = |health| listed().filter(|member| member.health == health).count();
        let (healthy, unknown) = (count(Health::Healthy), count(Health::Unknown));
        let serving = healthy + count(Health::Degraded);
        let leader_exits = self
            .members
            .iter()
            .any(|member| member.id == self.leader && member.exits_at_election);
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
            let surviving = tolerance(|it| it.is_serving() && !it.exits_at_election);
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
        let exiting = listed().filter(|member| member.exits_at_election);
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

/// Returns how many of the voters in `up` may fail in the worst case without loss of the quorum, or
/// `None` if they are not a quorum.
fn failures_tolerated(config: &EnsembleConfig, up: &BTreeSet<ServerId>) -> Option<usize> {
    let groups: Vec<Vec<ServerId>> = if config.groups.is_empty() {
        vec![config.voters().collect()]
    } else {
        config
            .groups
            .values()
            .map(|it| it.iter().copied().collect())
            .collect()
    };
    let weight = |id: &ServerId| i128::from(config.voting_weight(*id));
    // For each group that counts, the fewest failures that leave it without a majority.
    let mut costs = Vec::new();
    for group in groups {
        let total: i128 = group.iter().map(weight).sum();
        let mut left: Vec<_> = group
            .iter()
            .filter(|id| up.contains(id))
            .map(weight)
            .collect();
        left.sort_unstable();
        let before = left.len();
        while left.iter().sum::<i128>() * 2 > total && left.pop().is_some() {}
        if total > 0 {
            costs.push(before - left.len());
        }
    }
    costs.sort_unstable();
    let fatal: usize = costs.iter().take(costs.len().div_ceil(2)).sum();
    fatal.checked_sub(1)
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

    fn config_of(voters: i64, more: &str) -> EnsembleConfig {
        let lines: Vec<_> = (1..=voters)
            .map(|id| format!("server.{id}=h{id}:1:2\n"))
            .collect();
        EnsembleConfig::parse(&(lines.concat() + more)).unwrap()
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
    fn tolerance_is_the_worst_case() {
        let groups = "group.1=1:2:3\ngroup.2=4:5:6\ngroup.3=7:8:9";
        let cases: [(i64, &str, &[i64], Option<usize>); 9] = [
            (3, "", &[1, 2, 3], Some(1)),
            (3, "", &[1], None),
            (4, "", &[1, 2, 3], Some(0)),
            (5, "", &[1, 2, 3, 4, 5], Some(2)),
            (3, "server.4=h:1:2:observer", &[1, 2, 4], Some(0)),
            (9, groups, &[1, 2, 3, 4, 5, 6, 7, 8, 9], Some(3)),
            (9, groups, &[1, 2, 4, 5], Some(0)),
            (9, groups, &[1, 2, 3, 4, 7], None),
            (3, "group.1=1:2:3\nweight.1=5", &[1, 2, 3], Some(0)),
        ];
        for (voters, more, up, expected) in cases {
            let ids = up.iter().copied().map(ServerId).collect();
            let found = failures_tolerated(&config_of(voters, more), &ids);
            assert_eq!(found, expected, "{voters} {more} {up:?}");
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
                exits_at_election: exiting.contains(&id),
                ..MemberStatus::default()
            };
            let mut status = ClusterStatus {
                config: Some(config_of(voters, "").to_string()),
                members: (1..=voters).map(member).collect(),
                ..ClusterStatus::default()
            };
            status.assess();
            assert_eq!(status.failures_tolerated, Some(expected), "{exiting:?}");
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
                config: Some(config_of(3, "").to_string()),
                members: numbered.collect(),
                ..ClusterStatus::default()
            };
            status.assess();
            let found = (status.health, status.failures_tolerated);
            assert_eq!(found, (health, tolerated), "{status:#?}");
        }
    }
}
