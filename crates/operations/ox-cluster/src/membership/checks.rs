//! Decides whether a membership change is safe. Each refusal gives the cause and the remedy.
//!
//! Invariant: a member counts as serving only if it has said so itself.

use std::collections::BTreeSet;

use ox_admin::cluster::{ClusterStatus, MemberStatus, Role, Source};
use ox_proto::{ClientAddress, Endpoint, EnsembleConfig, EnsembleMember, MemberRole, ServerId};
use ox_server::health::Problem;
use ox_zab::contains_quorum;

/// The server that `add-member` adds, with its final role.
#[derive(Clone, Debug)]
pub(super) struct NewMember {
    pub(super) id: ServerId,
    pub(super) line: EnsembleMember,
}

impl NewMember {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        const EXAMPLE: &str = "'server.4=zk4:2888:3888;2181'";
        let (key, value) = text.split_once('=').unwrap_or((text, ""));
        let id = key.trim().strip_prefix("server.");
        let id = id.and_then(|id| id.parse().ok()).map(ServerId);
        let id = id.ok_or(format!("expected a line such as {EXAMPLE}"))?;
        let line = EnsembleMember::parse(id, value.trim()).map_err(|error| error.to_string())?;
        if lacks_client_port(&line) {
            return Err(format!(
                "the line needs a client port after a semicolon, and quotes in a shell, as in {EXAMPLE}"
            ));
        }
        Ok(Self { id, line })
    }

    /// Returns the `server.N` line with the given role.
    pub(super) fn line_as(&self, role: MemberRole) -> String {
        let line = EnsembleMember {
            role,
            ..self.line.clone()
        };
        format!("server.{}={line}", self.id.0)
    }

    /// Returns the role that the server has in `config`, or `None` if it is not a member.
    pub(super) fn current_role(
        &self,
        config: &EnsembleConfig,
    ) -> Result<Option<MemberRole>, String> {
        let Some(existing) = config.members.get(&self.id) else {
            return Ok(None);
        };
        let listed = format!("server.{}={existing}", self.id.0);
        if listed != self.line_as(existing.role) {
            Err(format!(
                "the ID is in use by {listed}. To replace that host, remove it with remove-member, and \
                 give the new one a new ID. To change its addresses, use the shell's reconfig"
            ))
        } else if existing.role == MemberRole::Participant && self.line.role == MemberRole::Observer
        {
            Err(format!(
                "member {} is a voter. To make it an observer, remove it and add it again",
                self.id.0
            ))
        } else {
            Ok(Some(existing.role))
        }
    }
}

/// Returns the members that have reported that they serve.
pub(super) fn serving_members(status: &ClusterStatus) -> BTreeSet<ServerId> {
    let members = status.members.iter();
    let serving = members.filter(|member| has_answered(member) && member.is_serving());
    BTreeSet::from_iter(serving.filter_map(|member| member.id.map(ServerId)))
}

fn has_answered(member: &MemberStatus) -> bool {
    matches!(member.source, Source::Member | Source::FourLetterWords)
}

/// Returns what a new member still lacks, or `None` once it has caught up and could vote.
pub(super) fn describe_wait(status: &ClusterStatus, id: ServerId) -> Option<String> {
    let mut members = status.members.iter();
    let Some(member) = members.find(|member| member.id == Some(id.0)) else {
        return Some("the status does not list it yet".to_owned());
    };
    let problems = Vec::from_iter(member.problems.iter().map(ToString::to_string)).join("; ");
    let is_caught_up = member.lag.is_some() && !member.problems.contains(&Problem::Lagging);
    match member.role {
        _ if !has_answered(member) => Some(format!(
            "start it, and check its name and its ports ({problems})"
        )),
        // This ensemble lists it as an observer.
        Some(role @ (Role::Leader | Role::Follower)) => Some(format!(
            "the server at its address is a {role} of another ensemble; check its name and its ports"
        )),
        _ if member.survives_election() && is_caught_up && member.digest_agrees != Some(false) => {
            None
        }
        _ if problems.is_empty() => Some("its lag is unknown".to_owned()),
        _ => Some(problems),
    }
}

/// Refuses if a client that follows `/zookeeper/config` would connect only to the new server.
pub(super) fn check_client_ports(
    config: &EnsembleConfig,
    status: &ClusterStatus,
    member: &Endpoint,
) -> Result<(), String> {
    if !config.members.values().any(lacks_client_port) {
        return Ok(());
    }
    let complete = |(id, line): (&ServerId, &EnsembleMember)| {
        let mut members = status.members.iter();
        let reported = members.find(|member| member.id == Some(id.0) && has_answered(member));
        let address = reported.and_then(|member| Endpoint::parse(member.address.as_deref()?));
        let port = match address {
            _ if !lacks_client_port(line) => String::new(),
            Some(at) if line.addresses.iter().any(|own| own.host == at.host) => {
                format!(";{}", at.port)
            }
            Some(Endpoint { host, port }) => format!(";{}", ClientAddress { host, port }),
            None => ";PORT".to_owned(),
        };
        format!("server.{}={line}{port}", id.0)
    };
    Err(format!(
        "the server.N lines have no client ports, so clients such as Curator would connect only to the \
         new server. First add them as a superuser. Write a TLS port as ;;PORT, and put any \
         clientPortAddress before the port:\n\
         oxkeeper shell -q -server {member} --digest-auth-file super.auth reconfig -add '{}'",
        Vec::from_iter(config.members.iter().map(complete)).join(",")
    ))
}

fn lacks_client_port(line: &EnsembleMember) -> bool {
    line.client.is_none() && line.secure_client.is_none()
}

/// Refuses a new voter unless the present voters that serve would be a quorum without it.
pub(super) fn check_new_voter(
    config: &EnsembleConfig,
    status: &ClusterStatus,
    new: &NewMember,
) -> Result<(), String> {
    let mut result = config.clone();
    result.members.insert(new.id, new.line.clone());
    let mut serving = serving_members(status);
    serving.retain(|id| config.is_voter(*id));
    if contains_quorum(&result, &serving) {
        Ok(())
    } else if config.voters().count() == 1 {
        Err("a single voter would lose its quorum if the new one failed. To accept that risk, add the \
             server as an observer, and then promote it with the shell's reconfig"
            .to_owned())
    } else {
        Err(format!(
            "{}. First start them, or remove the dead ones with remove-member",
            describe_shortfall(&result, &serving, config)
        ))
    }
}

/// Refuses an unknown ID, and a removal after which the serving voters would not be a quorum.
pub(super) fn check_removal(
    config: &EnsembleConfig,
    status: &ClusterStatus,
    id: ServerId,
) -> Result<(), String> {
    let mut result = config.clone();
    if result.members.remove(&id).is_none() {
        let members = list_ids(config.members.keys().copied());
        return Err(format!(
            "{} is not a member; the members are {members}",
            id.0
        ));
    }
    if result.voters().count() == 0 {
        return Err(format!("member {} is the only voter", id.0));
    }
    let mut serving = serving_members(status);
    serving.retain(|id| result.is_voter(*id));
    if status.leader == Some(id.0) {
        let failing = status
            .members
            .iter()
            .filter(|member| !member.survives_election());
        for member in failing {
            serving.retain(|id| member.id != Some(id.0));
        }
    }
    if contains_quorum(&result, &serving) {
        return Ok(());
    }
    Err(format!(
        "{}. First start them, or remove the dead ones",
        describe_shortfall(&result, &serving, &result)
    ))
}

/// Compares the `serving` voters with those of `result`, and names the other voters of `known`.
fn describe_shortfall(
    result: &EnsembleConfig,
    serving: &BTreeSet<ServerId>,
    known: &EnsembleConfig,
) -> String {
    format!(
        "only {} of the resulting {} voters could be relied on, which is not a quorum. These voters \
         are not known to be serving, or would not survive an election: {}",
        serving.len(),
        result.voters().count(),
        list_ids(known.voters().filter(|id| !serving.contains(id)))
    )
}

pub(super) fn list_ids(ids: impl Iterator<Item = ServerId>) -> String {
    Vec::from_iter(ids.map(|id| id.0.to_string())).join(", ")
}

#[cfg(test)]
mod tests {
    use ox_admin::cluster::Health;

    use super::*;

    /// Returns an ensemble with one voter for each letter: `s` serves, `d` is dead, and `p` serves
    /// only according to its peers.
    fn ensemble(states: &str) -> (EnsembleConfig, ClusterStatus) {
        let (mut lines, mut status) = (String::new(), ClusterStatus::default());
        for (id, state) in (1..).zip(states.chars()) {
            lines += &format!("server.{id}=zk{id}:2888:3888;2181\n");
            status.members.push(MemberStatus {
                id: Some(id),
                source: if state == 's' {
                    Source::Member
                } else {
                    Source::Peers
                },
                health: if state == 'd' {
                    Health::Unavailable
                } else {
                    Health::Healthy
                },
                ..MemberStatus::default()
            });
        }
        (EnsembleConfig::parse(&lines).unwrap(), status)
    }

    #[test]
    fn new_voter_needs_a_quorum_without_it() {
        let new = NewMember::parse("server.9=zk9:2888:3888;2181").unwrap();
        for (states, refusal) in [
            ("sss", None),
            ("ss", None),
            ("sssd", None),
            ("ssd", Some("remove-member")),
            ("ssp", Some("election: 3.")),
            ("s", Some("reconfig")),
        ] {
            let (config, status) = ensemble(states);
            let found = check_new_voter(&config, &status, &new).err();
            assert_eq!(found.is_some(), refusal.is_some(), "{states}: {found:?}");
            assert!(
                found
                    .unwrap_or_default()
                    .contains(refusal.unwrap_or_default())
            );
        }
    }

    #[test]
    fn removal_must_leave_a_serving_quorum() {
        for (states, id, is_allowed) in [
            ("sss", 1, true),
            ("ssd", 3, true),
            ("ssd", 1, false),
            ("ssp", 1, false),
            ("sssdd", 1, false),
            ("ssssd", 1, true),
            ("sss", 4, false),
            ("s", 1, false),
        ] {
            let (config, status) = ensemble(states);
            let found = check_removal(&config, &status, ServerId(id));
            assert_eq!(found.is_ok(), is_allowed, "{states} {id}: {found:?}");
        }
    }

    #[test]
    fn leader_is_not_removed_if_the_election_would_fail() {
        let (config, mut status) = ensemble("sss");
        status.leader = Some(1);
        status.members[2]
            .problems
            .push(Problem::UnwritableDirectory);
        assert!(check_removal(&config, &status, ServerId(1)).is_err());
        assert!(check_removal(&config, &status, ServerId(2)).is_ok());
    }

    #[test]
    fn existing_id_continues_only_with_the_same_addresses() {
        let (config, _) = ensemble("ss");
        let role = |line| NewMember::parse(line)?.current_role(&config);
        assert_eq!(
            role(" server.2 = zk2:2888:3888;2181"),
            Ok(Some(MemberRole::Participant))
        );
        assert_eq!(role("server.3=zk3:2888:3888;2181"), Ok(None));
        for refused in [
            "server.2=other:2888:3888;2181",
            "server.2=zk2:2888:3888;2182",
            "server.2=zk2:2888:3888:observer;2181",
            "server.3=zk3:2888:3888",
            "zk3:2888:3888;2181",
        ] {
            assert!(role(refused).is_err(), "{refused}");
        }
    }
}
