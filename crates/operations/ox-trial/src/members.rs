//! Asks each member for its version and role and, if it runs Oxkeeper, for what it has served.
//!
//! Invariant: no session is opened, so the trial adds nothing to the traffic that it reports.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use ox_command::four_letter_word::{connect, query, query_srvr};
use ox_command::session::background_runtime;
use ox_command::srvr::{Mode, SrvrResponse, is_oxkeeper_version};
use ox_proto::{Endpoint, EnsembleConfig, ServerId};
use ox_tls::TlsClient;

use crate::check::client_endpoint;

/// The time allowed for an election, during which healthy members do not serve.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);
const ELECTION_POLL_INTERVAL: Duration = Duration::from_millis(500);

const NO_QUORUM: &str = "it is running, but is not part of a quorum";

/// A kind of traffic, and the `mntr` keys that add up to it.
pub(super) struct Counter {
    pub(super) name: &'static str,
    pub(super) label: &'static str,
    keys: &'static [&'static str],
}

pub(super) const LOGINS: Counter = Counter {
    name: "logins",
    label: "Logins (SASL and addAuth)",
    keys: &["ext_auth_success_total"],
};
pub(super) const FAILED_LOGINS: Counter = Counter {
    name: "failedLogins",
    label: "Failed logins",
    keys: &["auth_failed_count"],
};
pub(super) const READS: Counter = Counter {
    name: "reads",
    label: "Reads",
    keys: &[
        "op_count_exists",
        "op_count_get_data",
        "op_count_get_children",
        "op_count_get_acl",
        "op_count_get_all_children_number",
        "op_count_get_ephemerals",
        "op_count_multi_read",
    ],
};
pub(super) const WATCH_EVENTS: Counter = Counter {
    name: "watchEvents",
    label: "Watches triggered",
    keys: &[
        "sum_node_created_watch_count",
        "sum_node_changed_watch_count",
        "sum_node_children_watch_count",
        "sum_node_deleted_watch_count",
    ],
};
const CONNECTS: Counter = Counter {
    name: "connects",
    label: "Client connections opened",
    keys: &["connection_request_count"],
};
pub(super) const COUNTERS: [Counter; 5] = [CONNECTS, LOGINS, FAILED_LOGINS, READS, WATCH_EVENTS];

#[derive(Clone)]
pub(super) struct Member {
    pub(super) id: ServerId,
    pub(super) is_voter: bool,
    /// The client address, if it is known.
    pub(super) address: Option<Endpoint>,
    pub(super) state: State,
    election: Vec<Endpoint>,
    /// The numbers in an Oxkeeper member's `mntr`, now and at the start of the trial.
    metrics: BTreeMap<String, u64>,
    initial_metrics: BTreeMap<String, u64>,
}

#[derive(Clone)]
pub(super) enum State {
    Serving {
        version: String,
        role: Mode,
        clients: Option<u64>,
    },
    /// It is known not to serve.
    Down(&'static str),
    /// It does not respond, which may be the network's fault.
    Unreachable(String),
    /// It accepts connections from its peers, but its client port is unknown or cannot be used.
    NotQueried(String),
}

impl Member {
    pub(super) fn name(&self) -> String {
        format!("server.{}", self.id.0)
    }

    pub(super) fn is_serving(&self) -> bool {
        matches!(self.state, State::Serving { .. })
    }

    /// Returns the role, or else why it is unknown.
    pub(super) fn status(&self) -> &str {
        match &self.state {
            State::Serving { role, .. } => role.as_str(),
            State::Unreachable(text) | State::NotQueried(text) => text,
            State::Down(text) => text,
        }
    }

    pub(super) fn clients(&self) -> Option<u64> {
        match self.state {
            State::Serving { clients, .. } => clients,
            _ => None,
        }
    }

    /// Returns the product and its version.
    pub(super) fn software(&self) -> Option<String> {
        let version = self.version()?;
        Some(match version.split_once("oxkeeper") {
            Some((_, own)) => format!("Oxkeeper {}", own.trim_start_matches('-')),
            None => format!("Apache ZooKeeper {}", version.split('-').next()?),
        })
    }

    pub(super) fn runs_oxkeeper(&self) -> bool {
        self.version().is_some_and(is_oxkeeper_version)
    }

    pub(super) fn apache_version(&self) -> Option<&str> {
        self.version().filter(|_| !self.runs_oxkeeper())
    }

    pub(super) fn watches(&self) -> Option<u64> {
        self.metrics.get("watch_count").copied()
    }

    pub(super) fn memory_bytes(&self) -> Option<u64> {
        self.metrics.get("ext_anonymous_memory_bytes").copied()
    }

    /// Returns the count since the member started.
    pub(super) fn total(&self, counter: &Counter) -> Option<u64> {
        sum(&self.metrics, counter)
    }

    /// Returns the count during the trial. It is a lower bound if the member has restarted.
    pub(super) fn during_trial(&self, counter: &Counter) -> Option<u64> {
        let (total, initial) = (self.total(counter)?, sum(&self.initial_metrics, counter)?);
        Some(total.checked_sub(initial).unwrap_or(total))
    }

    fn version(&self) -> Option<&str> {
        match &self.state {
            State::Serving { version, .. } => Some(version),
            _ => None,
        }
    }

    fn query_state(&self, tls: Option<&TlsClient>, is_on_member: bool) -> State {
        let reason = match self
            .address
            .as_ref()
            .map(|address| query_srvr(address, tls))
        {
            None => "its server line has no client port".to_owned(),
            Some(Ok(srvr)) if srvr.is_standalone() => {
                "a standalone server answers on its client port".to_owned()
            }
            Some(Ok(srvr)) => match to_state(srvr) {
                Some(state) => return state,
                None => "its client port does not answer srvr".to_owned(),
            },
            Some(Err(error)) if error.kind() == ErrorKind::TimedOut => {
                return State::Unreachable("its client port timed out".into());
            }
            Some(Err(error)) => format!("its client port cannot be used: {error}"),
        };
        match probe(&self.election) {
            Ok(()) => State::NotQueried(reason),
            // A wildcard leads to this host, whichever member it belongs to.
            Err(_) if self.election.iter().all(Endpoint::is_wildcard) => {
                State::Unreachable(format!("its address is a wildcard, and {reason}"))
            }
            Err(error) if is_on_member && error.kind() == ErrorKind::ConnectionRefused => {
                State::Down("its election port refuses connections")
            }
            Err(error) => State::Unreachable(format!("its election port is unreachable: {error}")),
        }
    }
}

/// The members to query.
#[derive(Clone)]
pub(super) struct Survey {
    members: Vec<(Member, Option<TlsClient>)>,
    /// Whether this is a member's host. A firewall may refuse connections from any other.
    is_on_member: bool,
}

impl Survey {
    /// Locates the members. One without a client port in its line is assumed to use that of
    /// `target`, unless it shares its host with another. `tls` applies to the target's port.
    pub(super) fn new(
        config: &EnsembleConfig,
        target_id: Option<ServerId>,
        target: Option<Endpoint>,
        tls: Option<TlsClient>,
    ) -> Self {
        let port = target.as_ref().map(|target| target.port);
        let count_users = |address: &Endpoint| {
            let located = config
                .members
                .values()
                .filter_map(|member| client_endpoint(member, port));
            located.filter(|other| other == address).count()
        };
        let members = config.members.iter().map(|(&id, listed)| {
            let own = target.clone().filter(|_| Some(id) == target_id);
            let address = client_endpoint(listed, port).filter(|address| count_users(address) == 1);
            let tls = tls
                .clone()
                .filter(|_| own.is_some() || listed.client.is_none());
            let member = Member {
                id,
                is_voter: config.voters().any(|voter| voter == id),
                address: own.or(address),
                state: State::NotQueried(String::new()),
                election: listed
                    .addresses
                    .iter()
                    .map(ox_proto::PeerAddress::election_endpoint)
                    .collect(),
                metrics: BTreeMap::new(),
                initial_metrics: BTreeMap::new(),
            };
            (member, tls)
        });
        Self {
            members: members.collect(),
            is_on_member: target_id.is_some(),
        }
    }

    /// Queries the members' states, and waits for an election to end.
    pub(super) fn query_states(&self) -> Vec<Member> {
        let deadline = Instant::now() + ELECTION_TIMEOUT;
        let members = self.members.iter().map(|(member, tls)| {
            let state = loop {
                match member.query_state(tls.as_ref(), self.is_on_member) {
                    State::Down(NO_QUORUM) if Instant::now() < deadline => {
                        std::thread::sleep(ELECTION_POLL_INTERVAL)
                    }
                    state => break state,
                }
            };
            Member {
                state,
                ..member.clone()
            }
        });
        members.collect()
    }

    /// Queries the members' states and traffic. `earlier` is the result from the start of the trial,
    /// if any.
    pub(super) fn query(self, earlier: &[Member]) -> Vec<Member> {
        let mut members = self.query_states();
        for (member, (_, tls)) in members.iter_mut().zip(&self.members) {
            if let Some(address) = member.address.as_ref().filter(|_| member.runs_oxkeeper()) {
                let mntr = query(address, "mntr", tls.as_ref()).unwrap_or_default();
                member.metrics = mntr.lines().filter_map(parse_metric).collect();
            }
            if let Some(earlier) = earlier.iter().find(|earlier| earlier.id == member.id) {
                member.initial_metrics.clone_from(&earlier.metrics);
            }
        }
        members
    }
}

fn to_state(srvr: SrvrResponse) -> Option<State> {
    if srvr.is_leaderless() {
        return Some(State::Down(NO_QUORUM));
    }
    Some(State::Serving {
        version: srvr.version?,
        role: srvr.mode?,
        // The count includes the connection that asks for it.
        clients: srvr.connections.map(|count| count.saturating_sub(1)),
    })
}

fn parse_metric(line: &str) -> Option<(String, u64)> {
    let (key, value) = line.strip_prefix("zk_")?.split_once('\t')?;
    Some((key.to_owned(), value.parse().ok()?))
}

fn sum(metrics: &BTreeMap<String, u64>, counter: &Counter) -> Option<u64> {
    counter
        .keys
        .iter()
        .try_fold(0_u64, |sum, key| sum.checked_add(*metrics.get(*key)?))
}

/// Succeeds if one of the addresses accepts a connection.
fn probe(addresses: &[Endpoint]) -> io::Result<()> {
    let runtime = background_runtime()?;
    let mut result = Err(ErrorKind::NotFound.into());
    for Endpoint { host, port } in addresses {
        result = result.or_else(|_: io::Error| runtime.block_on(connect(host, *port)).map(drop));
    }
    result
}
