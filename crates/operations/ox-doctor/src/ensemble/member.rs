//! Queries one member with four-letter words and parses the responses.
//!
//! Source: operations.md 3.

use std::collections::BTreeMap;
use std::fmt;
use std::io::ErrorKind;
use std::str::FromStr;

use ox_admin::cluster::{ClusterStatus, MemberDiagnostics, MemberStatus};
use ox_command::membership::{conf_value, membership_in_conf, parse_digests, parse_membership};
use ox_command::srvr::{Mode, SrvrResponse};
use ox_proto::{Endpoint, EnsembleConfig, ServerId, Zxid};
use ox_server::health::Problem;

use super::transport::Network;
use crate::id::Id;

/// The connection count above which the expensive `cons` command is not sent to a server.
const MAX_CONNECTIONS_TO_LIST: f64 = 5000.0;

/// The recovery state that an Oxkeeper server reports in `mntr` or in the cluster status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReportedState {
    pub state: String,
    pub reason: String,
    pub cluster: String,
}

impl ReportedState {
    /// Parses the recovery state from an `mntr` response. Returns `None` if the response does not
    /// include it, as is the case with Apache ZooKeeper. Up to release 0.8, a member that is not
    /// serving includes it too.
    pub(crate) fn parse(mntr: &str) -> Option<Self> {
        let value = |key| {
            let mut pairs = mntr.lines().filter_map(|line| line.split_once('\t'));
            pairs.find_map(|pair| (pair.0 == key).then(|| pair.1.to_owned()))
        };
        Some(Self {
            state: value("zk_data_state")?,
            reason: value("zk_data_state_reason")?,
            cluster: value("zk_cluster_id")?,
        })
    }

    /// Returns the recovery state in a member's entry of the cluster status, if the caller may see it.
    pub(crate) fn from_status(member: &MemberStatus) -> Option<Self> {
        if let Some(data) = member.data_state.clone() {
            return Some(Self {
                state: data.state,
                reason: data.reason,
                cluster: data.cluster_id,
            });
        }
        // Release 0.8 reports only a fault.
        member.problems.iter().find_map(|problem| match problem {
            Problem::DataFault { state, reason } => Some(Self {
                state: state.clone(),
                reason: reason.clone(),
                cluster: "unknown".to_owned(),
            }),
            _ => None,
        })
    }

    /// Returns the recovery state of the member that has provided `status`.
    pub(crate) fn of_reporter(status: &ClusterStatus) -> Option<Self> {
        Self::from_status(status.reporter()?)
    }

    /// Returns the ID of the fault that this recovery state indicates, or `None` if the state is
    /// healthy.
    pub(crate) fn fault_id(&self) -> Option<Id> {
        Id::of_problem(&Problem::from_data_state(&self.state, &self.reason)?)
    }
}

impl fmt::Display for ReportedState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Data state: {}. ", self.state)?;
        write!(f, "Reason: {}. Cluster ID: {}", self.reason, self.cluster)
    }
}

/// A server and its responses to the four-letter words.
#[derive(Debug)]
pub(super) struct QueriedMember {
    /// The client address.
    pub(super) at: Endpoint,
    /// The server ID, if it is reported or can be inferred from the address.
    pub(super) id: Option<ServerId>,
    /// Whether the port was guessed, because the member's `server.N` line has no client port.
    pub(super) is_guess: bool,
    /// Whether the address comes from its `zoo.cfg`, and so may not be the one that clients use.
    pub(super) is_from_config: bool,
    pub(super) srvr: Result<SrvrResponse, QueryError>,
    pub(super) conf: CommandResponse,
    pub(super) mntr: CommandResponse,
    pub(super) cons: CommandResponse,
    pub(super) hash: CommandResponse,
    /// The response to `gtmk`. This harmless command is rarely whitelisted by name, so a successful
    /// response suggests that the whitelist is `*`.
    pub(super) gtmk: CommandResponse,
    /// The recovery state of an Oxkeeper server's data.
    pub(super) data: Option<ReportedState>,
    /// The four-letter words of a server that is not serving do not reveal its implementation.
    pub(super) may_be_oxkeeper: bool,
    /// The membership that this server reports.
    pub(super) config: Option<EnsembleConfig>,
    /// What the server has revealed to the holder of a token or a superuser.
    pub(super) reports: Option<MemberDiagnostics>,
}

/// The response to a four-letter word, or the reason why there is none.
pub(super) type CommandResponse = Result<String, QueryError>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum QueryError {
    /// The command is not in `4lw.commands.whitelist`.
    NotWhitelisted,
    /// The server is running, but has no leader or is still loading its data.
    NotServing,
    Unreachable(String),
    /// The port accepted the connection, and closed it without a response.
    Closed,
    /// The response is not from a ZooKeeper server.
    NotZooKeeper(String),
    /// The command was skipped, because it would be expensive or `srvr` failed.
    Skipped,
}

impl fmt::Display for QueryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotWhitelisted => "the command is not in 4lw.commands.whitelist",
            Self::NotServing => "the server is running but not serving requests",
            Self::Unreachable(why) | Self::NotZooKeeper(why) => why,
            Self::Closed => "the connection was closed without a response",
            Self::Skipped => "the command was skipped",
        })
    }
}

impl QueriedMember {
    /// Sends the diagnostic four-letter words to a server, one at a time, and collects the
    /// responses.
    pub(super) fn query(endpoint: Endpoint, network: &dyn Network) -> Self {
        let query = |word| match network.send_four_letter_word(&endpoint, word) {
            Ok(text) => classify_response(text),
            Err(error) => Err(match error.kind() {
                ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::NotConnected => {
                    QueryError::Closed
                }
                _ => QueryError::Unreachable(error.to_string()),
            }),
        };
        let srvr = query("srvr").and_then(|text| parse_srvr(&text));
        let more = |word| match srvr {
            Ok(_) => query(word),
            Err(_) => Err(QueryError::Skipped),
        };
        let (conf, mntr) = (more("conf"), more("mntr"));
        let data = match &srvr {
            Err(QueryError::NotServing) => network.send_four_letter_word(&endpoint, "mntr").ok(),
            _ => mntr.clone().ok(),
        };
        let is_mntr_blocked =
            data.clone().map(classify_response) == Some(Err(QueryError::NotWhitelisted));
        let mntr = if is_mntr_blocked {
            Err(QueryError::NotWhitelisted)
        } else {
            mntr
        };
        let data = data.and_then(|text| ReportedState::parse(&text));
        let may_be_oxkeeper = is_mntr_blocked
            || data.is_some()
            || srvr == Err(QueryError::NotServing)
            || srvr.as_ref().is_ok_and(SrvrResponse::is_oxkeeper);
        let connections = parse_metric(&mntr, "num_alive_connections");
        let cons = if connections.is_some_and(|count: f64| count > MAX_CONNECTIONS_TO_LIST) {
            Err(QueryError::Skipped)
        } else {
            more("cons")
        };
        let (hash, gtmk) = (more("hash"), more("gtmk"));
        let config = match (&srvr, &conf) {
            (Err(_), _) => None,
            (Ok(srvr), _) if srvr.is_standalone() => None,
            (_, Ok(text)) => membership_in_conf(text).and_then(parse_membership),
            (_, Err(_)) => network
                .fetch_config(&endpoint)
                .ok()
                .and_then(|text| parse_membership(&text)),
        };
        let id = conf_value(conf.as_deref().unwrap_or_default(), "serverId")
            .and_then(|id| id.parse().ok());
        Self {
            at: endpoint,
            id: id.map(ServerId).filter(|_| config.is_some()),
            is_guess: false,
            is_from_config: false,
            may_be_oxkeeper,
            srvr,
            conf,
            mntr,
            cons,
            hash,
            gtmk,
            data,
            config,
            reports: None,
        }
    }

    /// Returns a member whose client address is unknown. `at` only identifies it in messages.
    pub(super) fn unqueried(at: Endpoint, id: ServerId) -> Self {
        Self {
            at,
            id: Some(id),
            is_guess: true,
            is_from_config: false,
            srvr: Err(QueryError::Skipped),
            conf: Err(QueryError::Skipped),
            mntr: Err(QueryError::Skipped),
            cons: Err(QueryError::Skipped),
            hash: Err(QueryError::Skipped),
            gtmk: Err(QueryError::Skipped),
            data: None,
            may_be_oxkeeper: true,
            config: None,
            reports: None,
        }
    }

    /// Completes the missing responses from `reports`.
    pub(super) fn add_reports(&mut self, mut reports: MemberDiagnostics) {
        for (word, response) in [
            ("conf", &mut self.conf),
            ("mntr", &mut self.mntr),
            ("cons", &mut self.cons),
            ("hash", &mut self.hash),
        ] {
            if response.is_err() {
                *response = reports.responses.remove(word).ok_or(QueryError::Skipped);
            }
        }
        self.reports = Some(reports);
    }

    pub(super) fn is_oxkeeper(&self) -> bool {
        self.reports.is_some() || self.srvr.as_ref().is_ok_and(SrvrResponse::is_oxkeeper)
    }

    /// Returns the mode, or `None` if the server is not serving.
    pub(super) fn mode(&self) -> Option<Mode> {
        self.srvr.as_ref().ok()?.mode
    }

    pub(super) fn is_running(&self) -> bool {
        matches!(
            self.srvr,
            Ok(_) | Err(QueryError::NotServing | QueryError::NotWhitelisted)
        )
    }

    pub(super) fn has_leader(&self) -> bool {
        matches!(
            self.mode(),
            Some(Mode::Leader | Mode::Follower | Mode::Observer)
        )
    }

    /// Returns whether the server itself reports that it has no leader.
    pub(super) fn is_leaderless(&self) -> bool {
        self.srvr == Err(QueryError::NotServing) || self.mode() == Some(Mode::ReadOnly)
    }

    /// Returns the last applied zxid.
    pub(super) fn last_applied_zxid(&self) -> Option<Zxid> {
        self.srvr.as_ref().ok()?.zxid
    }

    /// Returns the `mntr` value `zk_<name>`.
    pub(super) fn metric(&self, name: &str) -> Option<f64> {
        parse_metric(&self.mntr, name)
    }

    /// Like [`Self::metric`], but parses the value as an integer count.
    pub(super) fn integer_metric(&self, name: &str) -> Option<usize> {
        parse_metric(&self.mntr, name)
    }

    /// Returns the value of `key` in the server's `conf` response.
    pub(super) fn setting(&self, key: &str) -> Option<&str> {
        conf_value(self.conf.as_deref().ok()?, key)
    }

    /// Like [`Self::setting`], but parses an integer.
    pub(super) fn integer_setting(&self, key: &str) -> Option<i64> {
        self.setting(key)?.parse().ok()
    }

    /// Returns the tree digests in the server's `hash` response, by zxid.
    pub(super) fn digests(&self) -> BTreeMap<Zxid, i64> {
        parse_digests(self.hash.as_deref().unwrap_or_default())
    }

    /// Returns the server ID and address, for use in messages.
    pub(super) fn name(&self) -> String {
        match self.id {
            Some(id) => format!("server.{} ({})", id.0, self.at),
            None => self.at.to_string(),
        }
    }
}

fn classify_response(text: String) -> CommandResponse {
    if text.contains("is not executed because it is not in the whitelist") {
        Err(QueryError::NotWhitelisted)
    } else if SrvrResponse::parse(&text).is_not_serving {
        Err(QueryError::NotServing)
    } else if text.is_empty() {
        Err(QueryError::Closed)
    } else {
        Ok(text)
    }
}

/// Parses the response to `srvr`, or identifies the other program that has sent `text`.
fn parse_srvr(text: &str) -> Result<SrvrResponse, QueryError> {
    /// The maximum number of characters quoted from an unexpected response.
    const MAX_QUOTED_CHARS: usize = 60;
    let response = SrvrResponse::parse(text);
    if response.version.is_some() {
        return Ok(response);
    }
    let who = match &*text.to_ascii_lowercase() {
        lowercase if lowercase.starts_with("http/") || lowercase.contains("<html") => {
            "an HTTP server"
        }
        lowercase if lowercase.starts_with("ssh-") => "an SSH server",
        _ => "another program",
    };
    let line = text.lines().next().unwrap_or_default();
    let line: String = line.chars().take(MAX_QUOTED_CHARS).collect();
    Err(QueryError::NotZooKeeper(format!(
        "{who} is listening on this port instead of ZooKeeper: \"{line}\""
    )))
}

fn parse_metric<T: FromStr>(mntr: &CommandResponse, name: &str) -> Option<T> {
    let mut lines = mntr.as_ref().ok()?.lines();
    let found = lines.find_map(|line| {
        line.strip_prefix("zk_")?
            .strip_prefix(name)?
            .strip_prefix('\t')
    });
    found?.parse().ok()
}
