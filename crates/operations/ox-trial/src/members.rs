//! Asks each member for its version and role and, if it runs Oxkeeper, for what it has served.
//!
//! Invariant: no session is opened, so the trial adds nothing to the traffic that it reports.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use ox_command::four_letter_word::{query, query_srvr};
use ox_command::srvr::{Mode, SrvrResponse, is_oxkeeper_version};
use ox_command::survey::{
    MemberReport, MemberState, UnknownReason, client_address, locate_members, probe_port,
    survey_members,
};
use ox_proto::{Endpoint, EnsembleConfig, EnsembleMember, ServerId};
use ox_tls::TlsClient;

/// The time allowed for an election, during which healthy members do not serve.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);
const ELECTION_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The time limit for all addresses of one election port.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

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
    pub(super) state: MemberState,
    /// The role, or else why there is none.
    pub(super) status: String,
    /// The response to `srvr`, if the member is serving.
    srvr: SrvrResponse,
    /// The numbers in an Oxkeeper member's `mntr`, now and at the start of the trial.
    metrics: BTreeMap<String, u64>,
    initial_metrics: BTreeMap<String, u64>,
}

impl Member {
    pub(super) fn name(&self) -> String {
        format!("server.{}", self.id.0)
    }

    pub(super) fn is_serving(&self) -> bool {
        self.state == MemberState::Serving
    }

    pub(super) fn is_leader(&self) -> bool {
        self.srvr.mode == Some(Mode::Leader)
    }

    pub(super) fn clients(&self) -> Option<u64> {
        // The count includes the connection that asks for it.
        self.srvr.connections.map(|count| count.saturating_sub(1))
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
        self.srvr.version.as_deref()
    }
}

/// What a member's client port has revealed.
enum Answer {
    Serving(SrvrResponse),
    NoLeader,
    TimedOut,
    /// The reason why the member could not be asked.
    Missing(String),
}

impl Answer {
    fn ask(address: Option<&Endpoint>, tls: Option<&TlsClient>) -> Self {
        let reason = match address.map(|address| query_srvr(address, tls)) {
            None => "its server line has no client port".to_owned(),
            Some(Ok(srvr)) if srvr.is_standalone() => {
                "a standalone server answers on its client port".to_owned()
            }
            Some(Ok(srvr)) if srvr.is_leaderless() => return Self::NoLeader,
            Some(Ok(srvr)) if srvr.version.is_some() && srvr.is_writable() => {
                return Self::Serving(srvr);
            }
            Some(Ok(_)) => "its client port does not answer srvr".to_owned(),
            Some(Err(error)) if error.kind() == ErrorKind::TimedOut => return Self::TimedOut,
            Some(Err(error)) => format!("its client port cannot be used: {error}"),
        };
        Self::Missing(reason)
    }

    fn to_report(&self) -> MemberReport {
        match self {
            Self::Serving(_) => MemberReport::HasLeader,
            Self::NoLeader => MemberReport::NoLeader,
            Self::TimedOut => MemberReport::TimedOut,
            Self::Missing(_) => MemberReport::Missing,
        }
    }

    fn describe(&self, state: &MemberState, line: &EnsembleMember) -> String {
        let is_wildcard = line
            .addresses
            .iter()
            .all(|address| address.election_endpoint().is_wildcard());
        match (self, state) {
            (Self::Serving(srvr), _) => srvr.mode.map(Mode::as_str).unwrap_or_default().to_owned(),
            (Self::NoLeader, _) => "it is running, but is not part of a quorum".to_owned(),
            (Self::TimedOut, _) => "its client port timed out".to_owned(),
            (_, MemberState::Down(_)) => "its election port refuses connections".to_owned(),
            (Self::Missing(reason), MemberState::Unknown(UnknownReason::Unreachable(error))) => {
                if is_wildcard {
                    format!("its address is a wildcard, and {reason}")
                } else {
                    format!("its election port is unreachable: {error}")
                }
            }
            (Self::Missing(reason), _) => reason.clone(),
        }
    }
}

/// The members to query.
#[derive(Clone)]
pub(super) struct Ensemble {
    config: EnsembleConfig,
    /// The member on this host, if there is one.
    target_id: Option<ServerId>,
    addresses: BTreeMap<ServerId, Option<Endpoint>>,
    tls: Option<TlsClient>,
}

impl Ensemble {
    /// Locates the members. `tls` applies to the port of `target`, which is also assumed for the members
    /// without a client port in their line.
    pub(super) fn new(
        config: &EnsembleConfig,
        target_id: Option<ServerId>,
        target: Option<Endpoint>,
        tls: Option<TlsClient>,
    ) -> Self {
        let mut listed = Vec::new();
        for line in config.members.values() {
            let host = line.addresses.first().map_or("", |address| &address.host);
            listed.push((host, client_address(line, None)));
        }
        let located = locate_members(&listed, target.as_ref().map(|target| target.port));
        let mut addresses: BTreeMap<_, _> = config.members.keys().copied().zip(located).collect();
        if let (Some(id), Some(target)) = (target_id, target) {
            addresses
                .entry(id)
                .and_modify(|address| *address = Some(target));
        }
        Self {
            config: config.clone(),
            target_id,
            addresses,
            tls,
        }
    }

    fn tls_for(&self, id: ServerId) -> Option<&TlsClient> {
        let uses_target_port =
            Some(id) == self.target_id || self.config.members[&id].client.is_none();
        self.tls.as_ref().filter(|_| uses_target_port)
    }

    /// Queries the members' states, and waits for an election to end.
    pub(super) fn query_states(&self) -> Vec<Member> {
        let deadline = Instant::now() + ELECTION_TIMEOUT;
        let mut answers = BTreeMap::new();
        for (&id, address) in &self.addresses {
            let answer = loop {
                match Answer::ask(address.as_ref(), self.tls_for(id)) {
                    Answer::NoLeader if Instant::now() < deadline => {
                        std::thread::sleep(ELECTION_POLL_INTERVAL)
                    }
                    answer => break answer,
                }
            };
            answers.insert(id, answer);
        }
        let reports = answers.iter().map(|(&id, answer)| (id, answer.to_report()));
        let states = survey_members(&self.config, reports, |port| self.probe(port));
        let to_member = |(id, state)| Member {
            id,
            is_voter: self.config.voters().any(|voter| voter == id),
            address: self.addresses[&id].clone(),
            status: answers[&id].describe(&state, &self.config.members[&id]),
            state,
            srvr: match &answers[&id] {
                Answer::Serving(srvr) => srvr.clone(),
                _ => SrvrResponse::default(),
            },
            metrics: BTreeMap::new(),
            initial_metrics: BTreeMap::new(),
        };
        states.into_iter().map(to_member).collect()
    }

    /// Connects to an election port. A refusal counts only on a member's host, because a firewall may
    /// refuse any other, and not for a wildcard, which leads to this host whoever it belongs to.
    fn probe(&self, port: &Endpoint) -> io::Result<()> {
        let connected = probe_port(port, CONNECT_TIMEOUT);
        if self.target_id.is_none() || port.is_wildcard() {
            return connected.map_err(io::Error::other);
        }
        connected
    }

    /// Queries the members' states and traffic. `earlier` is the result from the start of the trial,
    /// if any.
    pub(super) fn query(self, earlier: &[Member]) -> Vec<Member> {
        let mut members = self.query_states();
        for member in &mut members {
            if let Some(address) = member.address.as_ref().filter(|_| member.runs_oxkeeper()) {
                let mntr = query(address, "mntr", self.tls_for(member.id)).unwrap_or_default();
                member.metrics = mntr.lines().filter_map(parse_metric).collect();
            }
            if let Some(earlier) = earlier.iter().find(|earlier| earlier.id == member.id) {
                member.initial_metrics.clone_from(&earlier.metrics);
            }
        }
        members
    }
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
