//! Executes the supervisor's requests inside a server process.
//!
//! Invariant: only `oxkeeper test-member` runs this service, and it opens no port of its own.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ox_admin::HttpServices;
use ox_config::Config;
use ox_proto::SessionId;
use ox_server::service::{Service, ServiceContext, TlsStores};
use ox_server::{ServeError, ServerMode};
use serde_json::Value;

use crate::channel::{Channel, MemberRequest, MemberResponse};
use crate::cut_off::CutOffList;
use crate::request_faults::{RequestFaults, list_ephemerals};

/// The name in log lines and in `RUST_LOG`.
const LOG_TARGET: &str = "oxkeeper::test_server::fault_service";

const CLOSE_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Adds fault injection to the services of `oxkeeper serve`.
pub struct FaultService {
    http: HttpServices,
    scratch_dir: PathBuf,
}

impl FaultService {
    pub(super) fn new(scratch_dir: PathBuf) -> Self {
        let http = HttpServices::default();
        Self { http, scratch_dir }
    }
}

impl Service for FaultService {
    async fn bind(&mut self, config: &Config) -> Result<(), ServeError> {
        self.http.bind(config).await
    }

    fn tls_stores(&self) -> TlsStores {
        self.http.tls_stores()
    }

    fn spawn(&mut self, server: ServiceContext) {
        self.http.spawn(server.clone());
        let (clients, cut_off) = (&server.context.clients, CutOffList::new(&self.scratch_dir));
        clients.set_cut_off_filter(move |session| cut_off.contains(session));
        let faults = RequestFaults::install(&server, self.scratch_dir.clone());
        tokio::spawn(async move {
            let requests = serve_requests(&server);
            if let Some(Err(error)) = server.stop.run_until_cancelled(requests).await {
                tracing::warn!(target: LOG_TARGET, %error, "lost the channel to oxkeeper test-server");
            }
            drop(faults);
        });
    }
}

async fn serve_requests(server: &ServiceContext) -> io::Result<()> {
    let mut channel = Channel::from_stdin()?;
    loop {
        let request = channel.next_request().await?;
        channel.respond(execute(server, request).await).await?;
    }
}

async fn execute(server: &ServiceContext, request: MemberRequest) -> MemberResponse {
    Ok(match request {
        MemberRequest::CloseSession(session) => close_session(server, session).await?,
        MemberRequest::Disconnect(session) => {
            disconnect(server, |id| id == session).await;
            Value::Null
        }
        MemberRequest::DisconnectAll => {
            disconnect(server, |_| true).await;
            Value::Null
        }
        MemberRequest::IsConnected(session) => {
            let mut open = server.context.clients.table.open_connections().into_iter();
            Value::Bool(open.any(|client| client.session_id() == Some(session)))
        }
        MemberRequest::HasSession(session) => {
            list_sessions(server).await.contains(&session.0).into()
        }
        MemberRequest::ListSessions => list_sessions(server).await.into(),
        MemberRequest::ListEphemerals(session) => list_ephemerals(server, session).into(),
        MemberRequest::HasApplied(zxid) => Value::Bool(zxid <= last_zxid(server)),
        MemberRequest::IsLeader => {
            Value::Bool(server.context.status.lock().mode == Some(ServerMode::Leader))
        }
        MemberRequest::HasLearner(learner) => {
            let status = server.context.status.lock();
            Value::Bool(status.learners.iter().any(|(id, _)| *id == learner))
        }
    })
}

fn last_zxid(server: &ServiceContext) -> i64 {
    server.context.storage.database.read().tree.last_zxid().0
}

async fn close_session(server: &ServiceContext, session: SessionId) -> MemberResponse {
    let before = last_zxid(server);
    let closed = server.core.close_session(session).await;
    if !closed.map_err(|error| error.to_string())? {
        return Ok(Value::Null);
    }
    // A local session is closed without a transaction, so other members have nothing to apply.
    let after = last_zxid(server);
    Ok(Value::from(if after == before { 0 } else { after }))
}

async fn list_sessions(server: &ServiceContext) -> Vec<i64> {
    let local = server.core.list_sessions().await.local.unwrap_or_default();
    let database = server.context.storage.database.read();
    let sessions = database.sessions.keys().chain(local.values().flatten());
    sessions.map(|session| session.0).collect()
}

/// Closes the connections of the matching sessions, and waits until they are gone.
async fn disconnect(server: &ServiceContext, matches: impl Fn(SessionId) -> bool) {
    let table = &server.context.clients.table;
    let mut closing = table.open_connections();
    closing.retain(|client| client.session_id().is_some_and(&matches));
    for client in &closing {
        client.close();
        client.wake_task();
    }
    while !closing.is_empty() {
        tokio::time::sleep(CLOSE_POLL_INTERVAL).await;
        let open = table.open_connections();
        closing.retain(|client| open.iter().any(|other| Arc::ptr_eq(client, other)));
    }
}
