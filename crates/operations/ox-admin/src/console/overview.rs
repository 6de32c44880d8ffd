//! The current status of this server and its ensemble. The page computes rates from consecutive
//! samples.
//!
//! Invariant: a user who is not privileged gets no more than from `oxkeeper cluster status` and the
//! whitelisted four-letter words. One whom the client port refuses gets only what `srvr` reveals.

use ox_metrics::{REPORTED_VERSION, Summary};
use ox_replica::ServerMode;
use ox_server::service::{ServerContext, ServerStatus, wall_ms};
use serde::Serialize;

use super::acl::name_identities;
use super::api::{ConsoleState, QueryString, are_writes_enabled};
use crate::caller::Caller;
use crate::cluster::ClusterStatus;
use crate::cluster::disclosure::{HiddenFields, may_read_membership};

#[derive(Serialize)]
pub(super) struct ServerOverview {
    version: &'static str,
    /// The server's time, in Unix milliseconds.
    at: i64,
    /// The server ID, or `None` on a standalone server or if the membership is hidden.
    id: Option<i64>,
    role: &'static str,
    serves: bool,
    /// The time in milliseconds since the server took its current role or stopped serving.
    since_ms: Option<i64>,
    zxid: String,
    /// The status of all members, unless it is hidden or the request has the parameter `local`.
    cluster: Option<ClusterStatus>,
    may_change: bool,
    password_verified: bool,
    /// The caller's own identities, including that of its certificate.
    identities: Vec<String>,
    counts: ResourceCounts,
}

/// The counts that are in `mntr`, but not in `srvr`, are `None` if they are hidden.
#[derive(Serialize)]
struct ResourceCounts {
    znodes: usize,
    bytes: Option<i64>,
    ephemerals: Option<usize>,
    watches: Option<usize>,
    sessions: Option<usize>,
    connections: usize,
    outstanding: usize,
    reads: Option<LatencyStats>,
    writes: Option<LatencyStats>,
    syncs: Option<LatencyStats>,
}

/// Latency statistics for one kind of operation. Durations are in milliseconds.
#[derive(Serialize)]
struct LatencyStats {
    count: u64,
    sum_ms: f64,
}

impl From<&Summary> for LatencyStats {
    fn from(summary: &Summary) -> Self {
        Self {
            count: summary.count(),
            sum_ms: summary.exact_sum(),
        }
    }
}

/// Builds the overview. `caller` is `None` if the client port would refuse the user.
pub(super) async fn build_server_overview(
    console: &ConsoleState,
    caller: Option<&Caller>,
    query: &QueryString<'_>,
) -> ServerOverview {
    let context = &*console.context;
    let is_privileged = caller.is_some_and(|it| it.is_privileged(context));
    let shows_members =
        caller.is_some_and(|it| may_read_membership(context, it.ids()).unwrap_or(is_privileged));
    let shows_metrics =
        is_privileged || caller.is_some() && !HiddenFields::from_whitelist(context).metrics;
    let cluster = if shows_members && query.get("local").is_none() {
        Some(console.cluster.collect_status(is_privileged).await)
    } else {
        None
    };
    let status = context.status.lock().clone();
    let id = context.config.ensemble.as_ref().map(|ensemble| ensemble.id);
    let last = context.storage.database.read().tree.last_zxid();
    ServerOverview {
        version: REPORTED_VERSION,
        at: wall_ms(),
        id: id.filter(|_| shows_members).map(|id| id.0),
        role: role_name(&status),
        serves: status.serving_mode().is_some(),
        since_ms: shows_metrics.then(|| (context.clock.elapsed_micros() - status.since) / 1000),
        zxid: last.to_string(),
        cluster,
        may_change: are_writes_enabled(context),
        password_verified: caller.is_some_and(Caller::is_password_verified),
        identities: caller.map(name_identities).unwrap_or_default(),
        counts: collect_resource_counts(context, &status, shows_metrics),
    }
}

fn role_name(status: &ServerStatus) -> &'static str {
    match status.mode {
        Some(ServerMode::Standalone) => "alone",
        Some(ServerMode::Leader) => "leader",
        Some(ServerMode::Follower) => "follower",
        Some(ServerMode::Observer) => "observer",
        Some(ServerMode::ReadOnly) => "read-only",
        None => "electing",
    }
}

fn collect_resource_counts(
    context: &ServerContext,
    status: &ServerStatus,
    with_metrics: bool,
) -> ResourceCounts {
    let clients = context.clients.table.open_connections();
    let metrics = &context.metrics;
    let database = context.storage.database.read();
    let tree = &database.tree;
    ResourceCounts {
        znodes: tree.node_count(),
        bytes: with_metrics.then(|| tree.approximate_data_size()),
        ephemerals: with_metrics.then(|| tree.ephemeral_count()),
        watches: with_metrics.then(|| database.watches.watch_count()),
        sessions: with_metrics.then(|| database.sessions.len() + status.local_sessions),
        connections: clients.len(),
        outstanding: clients
            .iter()
            .map(|client| client.outstanding_requests())
            .sum(),
        reads: with_metrics.then(|| metrics.readlatency.summary().into()),
        writes: with_metrics.then(|| metrics.updatelatency.summary().into()),
        syncs: with_metrics.then(|| metrics.fsynctime.summary().into()),
    }
}
