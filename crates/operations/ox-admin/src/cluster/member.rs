//! The requests that members send each other, and their handlers.
//!
//! Members trust each other: the member that received the command has authorized it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ox_proto::{ServerId, SessionId, path};
use ox_server::service::TemporaryLimit;
use serde::{Deserialize, Serialize};

use super::events::{EventQuery, read_own_record};
use super::watch_page::WatchQuery;
use super::{ClusterService, EncodedResult, QUERY_TIMEOUT, encode_outcome, encode_result};

/// How long requests are counted for [`MemberRequest::Activity`].
pub(super) const SAMPLE_DURATION: Duration = Duration::from_secs(1);

/// How long a member may take to make a change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// The start of the response to an unknown request. Members of other releases match on it.
pub(super) const UNSUPPORTED_REQUEST: &str = "unsupported request";

/// A request for one member. The response is a `Result` in JSON.
#[derive(Clone, Serialize, Deserialize)]
#[serde(tag = "request", rename_all = "kebab-case")]
pub enum MemberRequest {
    Status,
    /// Lists the connections of the given sessions, or of all sessions.
    Connections {
        sessions: Option<Vec<i64>>,
    },
    Watches(WatchQuery),
    Activity,
    Events(EventQuery),
    /// Reports the recent requests of the session or the client that the query names.
    Requests(EventQuery),
    /// Lists the connections that depend on a path, whose znode belongs to the session `owner`.
    PathUsers {
        path: String,
        owner: Option<i64>,
        /// Whether the failures on descendants count too.
        #[serde(default)]
        recursive: bool,
    },
    SessionClients,
    SessionUsers {
        sessions: BTreeSet<i64>,
    },
    Diagnostics,
    CloseSession {
        session: i64,
    },
    TransferLeader {
        to: Option<i64>,
    },
    Throttle {
        target: String,
        limit: Option<TemporaryLimit>,
    },
    OfferLeadership(LeadershipOffer),
}

/// A marked follower's offer to lead.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct LeadershipOffer {
    pub(super) member: i64,
    /// How long the member has been serving clients.
    pub(super) serving_ms: u64,
}

impl MemberRequest {
    pub(super) fn timeout(&self) -> Duration {
        match self {
            Self::Status
            | Self::Connections { .. }
            | Self::Watches(_)
            | Self::Events(_)
            | Self::Requests(_)
            | Self::PathUsers { .. }
            | Self::SessionClients
            | Self::SessionUsers { .. }
            | Self::Throttle { .. }
            | Self::Diagnostics => QUERY_TIMEOUT,
            Self::Activity => SAMPLE_DURATION + QUERY_TIMEOUT,
            Self::CloseSession { .. } | Self::TransferLeader { .. } | Self::OfferLeadership(_) => {
                CHANGE_TIMEOUT
            }
        }
    }
}

impl ClusterService {
    /// Handles a request from another member. Only an offer leads to further requests.
    pub(super) async fn on_peer_request(self: &Arc<Self>, request: &[u8]) -> Vec<u8> {
        match serde_json::from_slice(request) {
            Ok(MemberRequest::OfferLeadership(offer)) => {
                self.on_leadership_offer(offer).await;
                encode_outcome(Ok::<_, String>(encode_result(())))
            }
            Ok(request) => encode_outcome(self.execute_member_request(request).await),
            Err(error) => encode_outcome(Err(format!("{UNSUPPORTED_REQUEST}: {error}"))),
        }
    }

    /// Executes a request that needs no other member.
    pub(super) async fn execute_member_request(
        &self,
        request: MemberRequest,
    ) -> Result<EncodedResult, String> {
        Ok(match request {
            MemberRequest::Status => encode_result(self.report_own_status().await),
            MemberRequest::Connections { sessions } => {
                encode_result(self.own_connections(sessions))
            }
            MemberRequest::Watches(query) => encode_result(self.own_watches(query).await),
            MemberRequest::Activity => encode_result(self.sample_own_activity().await),
            MemberRequest::Events(query) => encode_result(read_own_record(&self.context, &query)),
            MemberRequest::Requests(query) => encode_result(self.own_clients(&query).await),
            MemberRequest::PathUsers {
                path,
                owner,
                recursive,
            } => {
                if !path::is_valid(&path) {
                    return Err("the znode path is invalid".to_owned());
                }
                encode_result(self.own_path_users(&path, owner, recursive))
            }
            MemberRequest::SessionClients => encode_result(self.own_session_clients()),
            MemberRequest::SessionUsers { sessions } => {
                encode_result(self.own_session_users(&sessions))
            }
            MemberRequest::Diagnostics => encode_result(self.own_diagnostics()),
            MemberRequest::Throttle { target, limit } => {
                encode_result(self.set_own_rule(&target, limit)?)
            }
            MemberRequest::OfferLeadership(_) => {
                return Err("the offer is from this member".to_owned());
            }
            MemberRequest::CloseSession { session } => {
                let closed = self.core.close_session(SessionId(session)).await;
                encode_result(closed.map_err(|error| error.to_string())?)
            }
            MemberRequest::TransferLeader { to } => {
                let to = to.map(ServerId);
                let leader = self.context.status.lock().leader;
                // Repeating a transfer that has succeeded is not an error.
                if to.is_some() && to == leader {
                    return Ok(encode_result(leader.map(|id| id.0)));
                }
                let leader = self.core.transfer_leadership(to).await;
                encode_result(leader.map_err(|error| error.to_string())?.0)
            }
        })
    }
}
