//! Finds the busiest clients, users and paths, and the largest subtrees.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use ox_metrics::subtrees::estimate_top_subtrees;
use ox_server::service::ClientHandle;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};

use super::member::{MemberRequest, SAMPLE_DURATION};
use super::{ClusterService, describe_missing};

/// The number of entries in each ranking.
const RANKING_LEN: usize = 10;

/// The number of hosts, users and subtrees that a member reports. Their load may be spread over members.
const TOTALS_PER_MEMBER: usize = 200;

/// The traffic that weighs as much as one request in a ranking.
const BYTES_PER_REQUEST: f64 = 10_240.0;

/// The load on an ensemble. Each ranking starts with the largest entry.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TopReport {
    pub requests_per_second: f64,
    pub clients: Vec<ClientActivity>,
    pub hosts: Vec<HostActivity>,
    pub paths: Vec<PathActivity>,
    pub subtrees: Vec<SubtreeSize>,
    /// `None` in a report from release 0.8, which also has no `busy_subtrees`.
    pub users: Option<Vec<UserActivity>>,
    pub busy_subtrees: Vec<SubtreeActivity>,
    /// The members whose load is missing only from `users` and `busy_subtrees`.
    pub without_totals: Vec<i64>,
    /// The members whose load is missing from the result, and why.
    pub missing: Vec<String>,
}

/// The load from one session.
#[derive(Debug, Serialize, Deserialize)]
pub struct ClientActivity {
    pub session: String,
    pub address: String,
    pub member: Option<i64>,
    pub requests_per_second: f64,
    /// The bytes received and sent.
    pub bytes_per_second: f64,
    pub outstanding: usize,
    pub last_operation: Option<String>,
    /// The users that the client has authenticated as, each as `scheme:name`.
    pub users: Vec<String>,
}

/// The load from all sessions of one IP address.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct HostActivity {
    pub host: String,
    pub connections: usize,
    pub requests_per_second: f64,
    /// The number of connections that closed during the sample. `connections` excludes them.
    pub closed_connections: usize,
    /// The bytes received and sent.
    pub bytes_per_second: f64,
}

/// The load from all sessions of one user. A session with several users counts for each.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct UserActivity {
    /// The user as `scheme:name`, or `None` for the sessions that have not authenticated.
    pub user: Option<String>,
    pub connections: usize,
    pub requests_per_second: f64,
    /// The bytes received and sent.
    pub bytes_per_second: f64,
}

/// The load on a top-level subtree.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct SubtreeActivity {
    pub path: String,
    /// Each operation of a multi or a multiRead counts separately.
    pub operations_per_second: f64,
    pub received_bytes_per_second: f64,
}

/// A frequently requested path.
#[derive(Debug, Serialize, Deserialize)]
pub struct PathActivity {
    pub path: String,
    /// The estimated fraction of the requests of the last few minutes.
    pub share: f64,
}

/// The estimated size of a top-level subtree.
#[derive(Debug, Serialize, Deserialize)]
pub struct SubtreeSize {
    pub path: String,
    pub znodes: f64,
    pub bytes: f64,
}

fn combined_load(requests_per_second: f64, bytes_per_second: f64) -> f64 {
    requests_per_second + bytes_per_second / BYTES_PER_REQUEST
}

impl ClientActivity {
    fn load(&self) -> f64 {
        combined_load(self.requests_per_second, self.bytes_per_second)
    }
}

impl HostActivity {
    fn load(&self) -> f64 {
        combined_load(self.requests_per_second, self.bytes_per_second)
    }
}

impl UserActivity {
    fn load(&self) -> f64 {
        combined_load(self.requests_per_second, self.bytes_per_second)
    }
}

impl SubtreeActivity {
    fn load(&self) -> f64 {
        combined_load(self.operations_per_second, self.received_bytes_per_second)
    }
}

impl ClusterService {
    pub(super) async fn collect_top(self: &Arc<Self>) -> TopReport {
        let mut top = TopReport::default();
        let mut users = Vec::new();
        let (mut paths, mut total_weight) = (BTreeMap::<String, f64>::new(), 0.0);
        for (member, result) in self.ask_all::<TopReport>(MemberRequest::Activity).await {
            match result {
                Ok(report) => {
                    // An idle member counts too, because the shares cover a longer period.
                    let weight = report.requests_per_second.max(1.0);
                    total_weight += if report.paths.is_empty() { 0.0 } else { weight };
                    for PathActivity { path, share } in report.paths {
                        *paths.entry(path).or_default() += share * weight;
                    }
                    top.requests_per_second += report.requests_per_second;
                    top.clients.extend(report.clients);
                    top.hosts.extend(report.hosts);
                    top.busy_subtrees.extend(report.busy_subtrees);
                    match report.users {
                        Some(own) => users.extend(own),
                        None => top.without_totals.extend(member),
                    }
                }
                Err(error) => top.missing.push(describe_missing(member, error)),
            }
        }
        let paths = paths.into_iter().map(|(path, weight)| PathActivity {
            path,
            share: weight / total_weight,
        });
        let subtrees = estimate_top_subtrees(&self.context.storage.database.read());
        let subtrees = subtrees.into_iter().map(|(path, size)| SubtreeSize {
            path,
            znodes: size.znodes.round(),
            bytes: size.bytes.round(),
        });
        TopReport {
            clients: rank(top.clients, RANKING_LEN, ClientActivity::load),
            hosts: rank_hosts(top.hosts, RANKING_LEN),
            paths: rank(paths, RANKING_LEN, |it| it.share),
            subtrees: rank(subtrees, RANKING_LEN, |it| it.bytes),
            users: Some(rank_users(users, RANKING_LEN)),
            busy_subtrees: rank_subtrees(top.busy_subtrees, RANKING_LEN),
            ..top
        }
    }

    /// Counts the requests of this member's clients for [`SAMPLE_DURATION`], including clients that
    /// disconnect meanwhile.
    pub(super) async fn sample_own_activity(&self) -> TopReport {
        let table = &self.context.clients.table;
        let totals = |client: &ClientHandle| {
            (
                client.with_stats(|stats| stats.received),
                client.traffic_bytes(),
            )
        };
        let before = table.open_connections().into_iter();
        let before: HashMap<_, _> = before.map(|it| (it.id, (totals(&it), it))).collect();
        let (started, mut closes) = (Instant::now(), table.subscribe_to_closes());
        let subtree_sample = self.context.diagnostics.subtree_load.start_sample();
        let (mut clients, mut hosts) = (Vec::new(), Vec::new());
        let mut users = Vec::new();
        let rate = |count: u64| {
            let seconds = started.elapsed().max(SAMPLE_DURATION).as_secs_f64();
            (count as f64 / seconds * 10.0).round() / 10.0
        };
        let mut add = |client: Arc<ClientHandle>, is_open: bool| {
            let Some(session) = client.session_id() else {
                return;
            };
            // The ID of a closed connection is reused.
            let earlier = before.get(&client.id);
            let earlier = earlier.filter(|(_, same)| Arc::ptr_eq(same, &client));
            let (earlier, (requests, bytes)) = (earlier.map_or((0, 0), |it| it.0), totals(&client));
            let requests_per_second = rate(requests.saturating_sub(earlier.0));
            let bytes_per_second = rate(bytes.saturating_sub(earlier.1));
            hosts.push(HostActivity {
                host: client.address.ip().to_string(),
                connections: is_open.into(),
                closed_connections: (!is_open).into(),
                requests_per_second,
                bytes_per_second,
            });
            let names = client.users();
            let anonymous = names.is_empty().then_some(None);
            for user in names.iter().cloned().map(Some).chain(anonymous) {
                users.push(UserActivity {
                    user,
                    connections: is_open.into(),
                    requests_per_second,
                    bytes_per_second,
                });
            }
            if (requests, bytes) != earlier {
                let last = client.with_stats(|stats| stats.last);
                clients.push(ClientActivity {
                    session: session.to_string(),
                    address: client.address.to_string(),
                    member: self.own_id(),
                    requests_per_second,
                    bytes_per_second,
                    outstanding: client.outstanding_requests(),
                    last_operation: last.map(|request| request.op.name().to_owned()),
                    users: names,
                });
            }
        };
        while started.elapsed() < SAMPLE_DURATION
            && let Ok(Some(client)) = timeout_at(started + SAMPLE_DURATION, closes.recv()).await
        {
            add(client, false);
        }
        let subtrees = subtree_sample.finish().into_iter();
        let subtrees = Vec::from_iter(subtrees.map(|(path, counts)| SubtreeActivity {
            path,
            operations_per_second: rate(counts.operations),
            received_bytes_per_second: rate(counts.bytes),
        }));
        for client in table.open_connections() {
            add(client, true);
        }
        let paths = self.context.metrics.hot_paths.most_requested_paths();
        let paths = paths.into_iter();
        TopReport {
            requests_per_second: clients
                .iter()
                .fold(0.0, |sum, it| sum + it.requests_per_second),
            clients: rank(clients, RANKING_LEN, ClientActivity::load),
            hosts: rank_hosts(hosts, TOTALS_PER_MEMBER),
            paths: paths
                .map(|(path, share)| PathActivity { path, share })
                .collect(),
            users: Some(rank_users(users, TOTALS_PER_MEMBER)),
            busy_subtrees: rank_subtrees(subtrees, TOTALS_PER_MEMBER),
            ..TopReport::default()
        }
    }
}

/// Adds up the entries of each host, and ranks the hosts by load and then by connections.
fn rank_hosts(entries: Vec<HostActivity>, limit: usize) -> Vec<HostActivity> {
    let mut hosts = BTreeMap::<String, HostActivity>::new();
    for entry in entries {
        let sum = hosts.entry(entry.host.clone()).or_default();
        sum.host = entry.host;
        sum.connections += entry.connections;
        sum.closed_connections += entry.closed_connections;
        sum.bytes_per_second += entry.bytes_per_second;
        sum.requests_per_second += entry.requests_per_second;
    }
    let hosts = rank(hosts.into_values(), usize::MAX, |it| it.connections as f64);
    rank(hosts, limit, HostActivity::load)
}

/// Adds up the entries of each user, and ranks the users by load.
fn rank_users(entries: Vec<UserActivity>, limit: usize) -> Vec<UserActivity> {
    let mut users = BTreeMap::<_, UserActivity>::new();
    for entry in entries {
        let sum = users.entry(entry.user.clone()).or_default();
        sum.user = entry.user;
        sum.connections += entry.connections;
        sum.requests_per_second += entry.requests_per_second;
        sum.bytes_per_second += entry.bytes_per_second;
    }
    rank(users.into_values(), limit, UserActivity::load)
}

/// Adds up the entries of each subtree, and ranks the subtrees by load.
fn rank_subtrees(entries: Vec<SubtreeActivity>, limit: usize) -> Vec<SubtreeActivity> {
    let mut subtrees = BTreeMap::<_, SubtreeActivity>::new();
    for entry in entries {
        let sum = subtrees.entry(entry.path.clone()).or_default();
        sum.path = entry.path;
        sum.operations_per_second += entry.operations_per_second;
        sum.received_bytes_per_second += entry.received_bytes_per_second;
    }
    rank(subtrees.into_values(), limit, SubtreeActivity::load)
}

fn rank<T>(entries: impl IntoIterator<Item = T>, limit: usize, size: fn(&T) -> f64) -> Vec<T> {
    let mut ranking = Vec::from_iter(entries);
    ranking.sort_by(|one, other| size(other).total_cmp(&size(one)));
    ranking.truncate(limit);
    ranking
}
