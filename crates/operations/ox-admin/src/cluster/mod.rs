//! The view of the whole ensemble, for `oxkeeper cluster` and the console.
//!
//! The member that receives a command collects the other members' data over the member channel.
//! Invariant: a member that does not respond delays the result by a fixed timeout, and the result
//! names it. The `control` module authorizes commands; the console authorizes its own requests.

mod backup;
mod client;
mod client_details;
mod control;
mod denials;
mod diagnostics;
mod digests;
pub(crate) mod disclosure;
mod event_collection;
mod events;
pub(crate) mod locks;
mod member;
mod membership;
mod next_start;
mod path_users;
mod preferred_leader;
mod quota_audit;
mod report;
mod session_activity;
mod session_users;
pub(crate) mod sessions;
mod status;
mod status_json;
mod throttle;
mod token;
mod top;
mod watch_page;
pub(crate) mod watches;

use std::sync::Arc;
use std::time::Duration;

use ox_proto::ServerId;
use ox_server::service::{CoreHandle, MemberCallError, ServerContext, ServiceContext, TlsStores};
use serde::de::DeserializeOwned;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

use denials::DenialLimiter;
use preferred_leader::PreferencePolicy;
use report::Collection;

pub use backup::ImageState;
pub use client::{CallError, Credentials, ImageReceiver, Response, send_command};
pub use control::{Command, KilledSession, NewLeader};
pub use diagnostics::MemberDiagnostics;
pub use digests::{DigestSamples, compare_digests, compare_latest_digests};
pub use events::{
    Election, ElectionCause, EventQuery, ExplainedCause, RecordSummary, Repetitions, SessionCause,
    SessionDiagnosis, Timeline, TimelineEntry,
};
pub use locks::{Contender, LockQueue, Recipe};
pub use member::MemberRequest;
pub use membership::Membership;
pub use path_users::{PathUser, PathUsers};
pub use quota_audit::{PathSample, QuotaAudit};
pub use session_activity::{ClientDetails, ConnectionDetails, SessionActivity};
pub use sessions::{SessionList, SessionSummary};
pub use status::{ClusterStatus, Health, MemberStatus, RateRule, Role, Source};
pub use throttle::AppliedRule;
pub use token::AdminToken;
pub(crate) use token::TokenFile;
pub use top::{
    ClientActivity, HostActivity, PathActivity, SubtreeActivity, SubtreeSize, TopReport,
    UserActivity,
};

/// How long a member may take to respond to a query.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

/// The minimum interval between queries to all members. Each query opens new connections, which
/// must not exhaust the local ports.
const QUERY_SPACING: Duration = Duration::from_millis(50);

/// The interval of the periodic work: recording counted denials and checking the token file.
const TICK: Duration = Duration::from_secs(5);

/// Executes cluster commands on one server.
pub(crate) struct ClusterService {
    context: Arc<ServerContext>,
    core: CoreHandle,
    tls_stores: TlsStores,
    /// The port of this server's console, if it has one.
    console_port: Option<u16>,
    token: AdminToken,
    denials: DenialLimiter,
    /// Held while the tree is being sent, which can take much memory.
    backup_lock: Mutex<()>,
    /// Held by the thread that runs a requested preflight.
    preflight_lock: Arc<Mutex<()>>,
    preference: parking_lot::Mutex<PreferencePolicy>,
    /// The earliest time of the next query to all members.
    next_query: Mutex<Instant>,
    /// The latest collection of all members' reports, which may not have begun yet.
    latest_collection: parking_lot::Mutex<Option<Arc<Collection>>>,
}

/// The reason why a member did not provide a result.
#[derive(Debug, thiserror::Error)]
enum MemberError {
    #[error(transparent)]
    Call(#[from] MemberCallError),
    #[error("invalid response: {0}")]
    Malformed(#[from] serde_json::Error),
    #[error("{0}")]
    Failed(String),
}

impl MemberError {
    /// Returns whether the member runs Apache ZooKeeper, or a release that predates the request.
    fn is_unsupported(&self) -> bool {
        match self {
            Self::Call(error) => matches!(error, MemberCallError::Unsupported),
            Self::Failed(reason) => reason.starts_with(member::UNSUPPORTED_REQUEST),
            Self::Malformed(_) => false,
        }
    }

    fn describe_missing_requests(&self) -> String {
        if self.is_unsupported() {
            "does not report its clients' requests and watches (Apache ZooKeeper)".to_owned()
        } else {
            format!("did not answer: {self}")
        }
    }
}

impl ClusterService {
    /// Starts serving control requests and the requests of other members, until the server stops.
    pub(crate) fn start(
        host: &ServiceContext,
        mut token_file: TokenFile,
        console_port: Option<u16>,
    ) -> Arc<Self> {
        let service = Arc::new(Self {
            context: Arc::clone(&host.context),
            core: host.core.clone(),
            tls_stores: host.tls_stores.clone(),
            console_port,
            token: token_file.token().clone(),
            denials: DenialLimiter::default(),
            backup_lock: Mutex::default(),
            preflight_lock: Arc::default(),
            preference: parking_lot::Mutex::default(),
            next_query: Mutex::new(Instant::now()),
            latest_collection: parking_lot::Mutex::default(),
        });
        let handler = Arc::clone(&service);
        host.context.control.set_handler(move |request| {
            let service = Arc::clone(&handler);
            async move { service.on_control_request(request).await }
        });
        let handler = Arc::clone(&service);
        host.context.members.set_handler(move |_, request| {
            let service = Arc::clone(&handler);
            async move { service.on_peer_request(&request).await }
        });
        let handler = Arc::clone(&service);
        host.context.leadership_requests.set_handler(move |to| {
            let service = Arc::clone(&handler);
            async move { service.transfer_leader(Some(to.0)).await.map(drop) }
        });
        if service.own_id().is_some() {
            let (running, stop) = (Arc::clone(&service), host.stop.clone());
            let watch = async move { stop.run_until_cancelled(running.watch_leadership()).await };
            host.tasks.spawn(watch);
        }
        let (running, stop) = (Arc::clone(&service), host.stop.clone());
        host.tasks.spawn(async move {
            let mut ticks = interval(TICK);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            while stop.run_until_cancelled(ticks.tick()).await.is_some() {
                running.record_denial(running.denials.on_tick());
                token_file.ensure_written().await;
            }
            running.context.control.clear_handler();
            running.context.leadership_requests.clear_handler();
            running.record_denial(running.denials.on_tick());
            running.context.members.clear_handler();
            drop(token_file);
        });
        service
    }

    /// Returns this server's ID, or `None` if it is standalone.
    fn own_id(&self) -> Option<i64> {
        let ensemble = self.context.config.ensemble.as_ref();
        ensemble.map(|ensemble| ensemble.id.0)
    }

    /// Returns the IDs of all members, this server first.
    fn member_ids(&self) -> Vec<Option<i64>> {
        let members = self.context.status.lock().members.clone();
        let listed = members.iter().flat_map(|(config, _)| config.members.keys());
        let others = listed.map(|id| Some(id.0));
        let others = others.filter(|id| *id != self.own_id());
        [self.own_id()].into_iter().chain(others).collect()
    }

    async fn ask<T: DeserializeOwned>(
        &self,
        member: Option<i64>,
        request: &MemberRequest,
    ) -> Result<T, MemberError> {
        let response = match member {
            Some(id) if member != self.own_id() => {
                let (members, bytes) = (&self.context.members, serde_json::to_vec(request)?);
                members.call(ServerId(id), bytes, request.timeout()).await?
            }
            _ => encode_outcome(self.execute_member_request(request.clone()).await),
        };
        serde_json::from_slice::<Result<T, String>>(&response)?.map_err(MemberError::Failed)
    }

    /// Sends a request to all members concurrently. Returns the results in the order of their IDs.
    async fn ask_all<T: DeserializeOwned + Send + 'static>(
        self: &Arc<Self>,
        request: MemberRequest,
    ) -> Vec<(Option<i64>, Result<T, MemberError>)> {
        let members = self.member_ids();
        if members.len() > 1 {
            let mut next_query = self.next_query.lock().await;
            sleep_until(*next_query).await;
            *next_query = Instant::now() + QUERY_SPACING;
        }
        let mut calls = JoinSet::new();
        for member in members {
            let (service, request) = (Arc::clone(self), request.clone());
            calls.spawn(async move { (member, service.ask(member, &request).await) });
        }
        let mut results = Vec::new();
        // A call is cancelled only when the runtime shuts down.
        while let Some(Ok(result)) = calls.join_next().await {
            results.push(result);
        }
        results.sort_by_key(|(member, _)| *member);
        results
    }
}

/// Describes a member whose data is missing from a result.
fn describe_missing(member: Option<i64>, reason: impl std::fmt::Display) -> String {
    match member {
        Some(id) => format!("member {id}: {reason}"),
        None => reason.to_string(),
    }
}

/// A result in JSON. Building a tree of values for thousands of sessions would block a worker thread.
struct EncodedResult(Vec<u8>);

fn encode_result(value: impl serde::Serialize) -> EncodedResult {
    EncodedResult(serde_json::to_vec(&value).expect("responses are serializable"))
}

/// Encodes the outcome of a request as serde encodes a `Result`.
fn encode_outcome(outcome: Result<EncodedResult, impl serde::Serialize>) -> Vec<u8> {
    match outcome {
        Ok(EncodedResult(json)) => [br#"{"Ok":"#, &json[..], b"}"].concat(),
        Err(error) => encode_result(Err::<(), _>(error)).0,
    }
}
