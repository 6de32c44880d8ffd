//! Asks each member for its version and role and, if it runs Oxkeeper, for what it has served.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ox_admin::cluster::{AdminToken, MemberStatus, Role};
use ox_cluster::survey::{
    Answer, Contact, DownReason, MemberState, Origin, Survey, Transport as _, UnknownReason,
};
use ox_command::srvr::is_oxkeeper_version;
use ox_proto::{Endpoint, EnsembleConfig, ServerId};
use ox_server::health::Problem;
use ox_tls::TlsClient;

use crate::transport::SessionlessTransport;

/// The time allowed for an election, during which healthy members do not serve.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);
const ELECTION_POLL_INTERVAL: Duration = Duration::from_millis(500);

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
    reported: MemberStatus,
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
        self.reported.role == Some(Role::Leader)
    }

    pub(super) fn clients(&self) -> Option<u64> {
        self.reported.connections.filter(|_| self.is_serving())
    }

    pub(super) fn problems(&self) -> &[Problem] {
        &self.reported.problems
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
        self.reported
            .version
            .as_deref()
            .filter(|_| self.is_serving())
    }
}

/// Returns the role of a member, or else why it has none.
fn describe_state(survey: &Survey, id: ServerId, reported: &MemberStatus) -> String {
    let unasked = match survey.contact(id).map(|contact| &contact.answer) {
        None => "its server line has no client port".to_owned(),
        Some(Answer::Failed(error)) => format!("its client port cannot be used: {error}"),
        Some(_) => "its client port does not answer for this member".to_owned(),
    };
    match (&survey.states[&id], reported.role) {
        (MemberState::Serving, Some(role)) if reported.version.is_some() => role.to_string(),
        (MemberState::Down(DownReason::NoLeader), _) => {
            "it is running, but is not part of a quorum".to_owned()
        }
        (MemberState::Down(DownReason::Stopped), _) => {
            "its election port refuses connections".to_owned()
        }
        (MemberState::Unknown(UnknownReason::ClientPortTimedOut), _) => {
            "its client port timed out".to_owned()
        }
        (MemberState::Unknown(UnknownReason::Unreachable(_)), _)
            if Endpoint::new(&reported.host, 0).is_wildcard() =>
        {
            format!("its address is a wildcard, and {unasked}")
        }
        (MemberState::Unknown(UnknownReason::Unreachable(error)), _) => {
            format!("its election port is unreachable: {error}")
        }
        _ => unasked,
    }
}

/// The members to query.
#[derive(Clone)]
pub(super) struct Ensemble {
    config: EnsembleConfig,
    /// The member on this host, if there is one.
    target_id: Option<ServerId>,
    transport: SessionlessTransport,
}

impl Ensemble {
    /// `tls` applies to the port of `target`, which is also assumed for the members without a client port
    /// in their line. `token` is that of the member `target_id`.
    pub(super) fn new(
        config: &EnsembleConfig,
        target_id: Option<ServerId>,
        target: Option<Endpoint>,
        tls: Option<TlsClient>,
        token: Option<AdminToken>,
    ) -> Self {
        Self {
            config: config.clone(),
            target_id,
            transport: SessionlessTransport::new(config, target, target_id.is_some(), tls, token),
        }
    }

    /// Queries the members' states, and waits for an election to end.
    pub(super) fn query_states(&self) -> Vec<Member> {
        let deadline = Instant::now() + ELECTION_TIMEOUT;
        let survey = loop {
            let named = self.transport.target().cloned();
            let named = named.map(|at| Contact::new(at, self.target_id, Origin::Argument));
            let survey = Survey::run(Vec::from_iter(named), Some(&self.config), &self.transport);
            let is_electing = survey
                .states
                .values()
                .any(|state| *state == MemberState::Down(DownReason::NoLeader));
            if !is_electing || Instant::now() >= deadline {
                break survey;
            }
            std::thread::sleep(ELECTION_POLL_INTERVAL);
        };
        let to_member = |(&id, state): (&ServerId, &MemberState)| {
            let reported = survey.member(id)?;
            Some(Member {
                id,
                is_voter: reported.voter,
                address: survey.contact(id).map(|contact| contact.at.clone()),
                status: describe_state(&survey, id, reported),
                state: state.clone(),
                reported: reported.clone(),
                metrics: BTreeMap::new(),
                initial_metrics: BTreeMap::new(),
            })
        };
        Vec::from_iter(survey.states.iter().filter_map(to_member))
    }

    /// Queries the members' states and traffic. `earlier` is the result from the start of the trial,
    /// if any.
    pub(super) fn query(self, earlier: &[Member]) -> Vec<Member> {
        let mut members = self.query_states();
        for member in &mut members {
            if let Some(address) = member.address.as_ref().filter(|_| member.runs_oxkeeper()) {
                let mntr = self
                    .transport
                    .send_four_letter_word(address, "mntr")
                    .unwrap_or_default();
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
