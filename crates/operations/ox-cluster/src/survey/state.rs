//! Decides whether each member is serving, down or in an unknown state.
//!
//! Invariant: a member is down only if it reports that it has no leader, or if all its election ports
//! refuse connections. A timeout proves nothing, because this host may be the one that is cut off.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};

use ox_admin::cluster::{ClusterStatus, Health, Role};
use ox_proto::{Endpoint, EnsembleMember, ServerId};

use super::contact::{Answer, Contact, Transport};
use super::{MAX_CONTACTS, in_parallel};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberState {
    Serving,
    /// The member is known not to serve.
    Down(DownReason),
    Unknown(UnknownReason),
}

impl MemberState {
    /// Returns whether the member's process is known to be running.
    pub fn is_running(&self) -> bool {
        matches!(
            self,
            Self::Serving
                | Self::Down(DownReason::NoLeader)
                | Self::Unknown(UnknownReason::NotQueried)
        )
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DownReason {
    /// It is running, but is not part of a quorum.
    NoLeader,
    /// Its election ports refuse connections.
    Stopped,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnknownReason {
    /// An election port accepts connections, but the member has not reported its role.
    NotQueried,
    ClientPortTimedOut,
    /// No election port accepts connections, and one has failed with this error, not a refusal.
    Unreachable(String),
}

/// Returns the state of each member in the configuration.
pub(super) fn find_states(
    status: &ClusterStatus,
    contacts: &[Contact],
    transport: &dyn Transport,
) -> BTreeMap<ServerId, MemberState> {
    let config = status.parsed_config().unwrap_or_default();
    let states = in_parallel(config.members.iter().take(MAX_CONTACTS), |(&id, line)| {
        let member = status.members.iter().find(|member| member.id == Some(id.0));
        let has_timed_out = contacts.iter().any(|contact| {
            contact.id == Some(id) && matches!(&contact.answer, Answer::Failed(error) if error.kind() == ErrorKind::TimedOut)
        });
        let state = match member.and_then(|member| member.role) {
            Some(Role::Leader | Role::Follower | Role::Observer) => MemberState::Serving,
            Some(Role::Looking | Role::ReadOnly) => MemberState::Down(DownReason::NoLeader),
            Some(Role::Standalone) | None => {
                match probe_election_ports(line, |port| transport.connect(port)) {
                    MemberState::Unknown(_) if has_timed_out => {
                        MemberState::Unknown(UnknownReason::ClientPortTimedOut)
                    }
                    state => state,
                }
            }
        };
        (id, state)
    });
    BTreeMap::from_iter(states)
}

/// Marks each voter without a role as unavailable if it is known to be down, and else as unknown.
pub(super) fn apply_to_silent_voters(
    status: &mut ClusterStatus,
    states: &BTreeMap<ServerId, MemberState>,
) {
    for member in status.members.iter_mut().filter(|member| member.voter) {
        match member.id.and_then(|id| states.get(&ServerId(id))) {
            Some(MemberState::Down(_)) => member.health = Health::Unavailable,
            Some(MemberState::Unknown(_)) => member.health = Health::Unknown,
            Some(MemberState::Serving) | None => {}
        }
    }
}

fn probe_election_ports(
    member: &EnsembleMember,
    connect: impl Fn(&Endpoint) -> io::Result<()>,
) -> MemberState {
    let mut state = MemberState::Down(DownReason::Stopped);
    for address in &member.addresses {
        match connect(&address.election_endpoint()) {
            Ok(()) => return MemberState::Unknown(UnknownReason::NotQueried),
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => {}
            Err(error) => {
                state = MemberState::Unknown(UnknownReason::Unreachable(error.to_string()))
            }
        }
    }
    state
}

#[cfg(test)]
mod tests {
    use ox_proto::EnsembleConfig;

    use super::*;

    #[test]
    fn silent_member_is_down_only_if_every_election_port_refuses() {
        use ErrorKind::{ConnectionRefused, TimedOut};
        let config = EnsembleConfig::parse("server.1=a:1:2|b:1:2").unwrap();
        let late = UnknownReason::Unreachable(TimedOut.to_string());
        for (a, b, expected) in [
            (
                Err(ConnectionRefused),
                Err(ConnectionRefused),
                MemberState::Down(DownReason::Stopped),
            ),
            (
                Err(TimedOut),
                Err(ConnectionRefused),
                MemberState::Unknown(late.clone()),
            ),
            (
                Err(ConnectionRefused),
                Err(TimedOut),
                MemberState::Unknown(late),
            ),
            (
                Err(TimedOut),
                Ok(()),
                MemberState::Unknown(UnknownReason::NotQueried),
            ),
        ] {
            let connect = |port: &Endpoint| Ok(if port.host == "a" { a } else { b }?);
            let state = probe_election_ports(&config.members[&ServerId(1)], connect);
            assert_eq!(state, expected, "{a:?} {b:?}");
        }
    }
}
