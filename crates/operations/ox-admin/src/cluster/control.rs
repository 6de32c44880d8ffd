//! Authorizes, executes and audits the commands of `oxkeeper cluster`.
//!
//! The body of a control request is a proof of the token, or zeros, followed by a [`Command`] in
//! JSON. Invariant: every command but `status` needs a valid proof or a superuser identity, and
//! `backup` and `next-start` need the proof. The caller's address and `skipACL` grant nothing. Other callers get the
//! part of the status that the `disclosure` module allows.

use std::sync::Arc;

use ox_proto::SessionId;
use ox_replica::AuditClient;
use ox_server::service::{AdminAuditEntry, ControlRequest, TemporaryLimit};
use ox_session::ClientId;
use ox_tree::acl::is_superuser;
use serde::{Deserialize, Serialize};

use super::disclosure::may_read_membership;
use super::events::EventQuery;
use super::member::MemberRequest;
use super::membership::MembershipChange;
use super::token::Proof;
use super::{ClusterService, EncodedResult, MemberError, encode_outcome, encode_result};
use crate::paging::Cursor;

/// The maximum number of entries in a list of sessions or lock contenders.
const MAX_LIST_LEN: usize = 50_000;

/// The user name that is recorded for a caller with the token.
const TOKEN_USER: &str = "token";

/// The start of the denial for a caller that has used none of the required schemes. Clients of other
/// releases match on it.
pub(super) const MISSING_SCHEME: &str = "the server requires one of these authentication schemes: ";

/// A command for a member. Its name is that of the `oxkeeper cluster` subcommand.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "kebab-case")]
pub enum Command {
    /// Returns a [`ClusterStatus`](super::ClusterStatus).
    Status,
    /// Returns a [`SessionList`](super::SessionList) of the sessions whose ID, client address or
    /// user contains `filter`.
    Sessions { filter: String, limit: usize },
    /// Returns a [`TopReport`](super::TopReport).
    Top,
    /// Returns a [`LockQueue`](super::LockQueue).
    Locks { path: String, limit: usize },
    /// Returns a [`Timeline`](super::Timeline).
    Events(EventQuery),
    /// Returns pairs of a session ID and its latest client address, for `oxkeeper history`.
    SessionClients,
    /// Returns the [`MemberDiagnostics`](super::MemberDiagnostics) of all members, for `oxkeeper doctor`.
    Diagnostics,
    /// Returns the [`PathUsers`](super::PathUsers), for `oxkeeper history`.
    PathUsers {
        path: String,
        /// Whether the failures on descendants count too.
        #[serde(default)]
        recursive: bool,
    },
    /// Sends a tree image, and returns its [`ImageState`](super::ImageState), for `oxkeeper backup`.
    Backup,
    /// Runs the preflight, and returns a [`NextStartReport`](ox_server::service::NextStartReport), for
    /// `oxkeeper serve --check-config` and the doctor.
    NextStart,
    /// Returns a [`KilledSession`].
    KillSession { session: i64 },
    /// Returns a [`NewLeader`].
    TransferLeader { to: Option<i64> },
    /// Sets a temporary rate rule, or lifts it if there is no `limit`. Returns an
    /// [`AppliedRule`](super::AppliedRule).
    Throttle {
        target: String,
        limit: Option<TemporaryLimit>,
    },
    /// Adds a server or changes its role, if the configuration has this `version`. Without one, it changes
    /// nothing. Returns the [`Membership`](super::Membership).
    AddMember { line: String, version: Option<u64> },
    /// The same for a removal.
    RemoveMember { id: i64, version: Option<u64> },
}

/// The result of `kill-session`.
#[derive(Debug, Serialize, Deserialize)]
pub struct KilledSession {
    pub session: String,
    /// The address of the session's client, if it was connected.
    pub address: Option<String>,
}

/// The result of `transfer-leader`.
#[derive(Debug, Serialize, Deserialize)]
pub struct NewLeader {
    pub previous_leader: i64,
    pub leader: i64,
}

/// The reason why a command has no result.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
pub(super) enum Rejection {
    #[error("permission denied: {0}")]
    Denied(String),
    #[error("{0}")]
    Failed(String),
}

impl Command {
    /// The start of the response to an unknown command. Tools of other releases match on it.
    pub const UNSUPPORTED: &str = "unsupported control request";

    /// Decodes the body of a control request into its proof, the bytes that the proof covers, and
    /// the command.
    ///
    /// # Errors
    /// Returns a message for the client if the body is truncated or holds no known command.
    pub fn decode_request(body: &[u8]) -> Result<(&Proof, &[u8], Self), String> {
        let (proof, text) = body
            .split_first_chunk()
            .ok_or("the control request is truncated")?;
        let command = serde_json::from_slice(text)
            .map_err(|error| format!("{}: {error}", Self::UNSUPPORTED))?;
        Ok((proof, text, command))
    }

    /// Returns whether the command changes the state of the ensemble.
    pub fn is_change(&self) -> bool {
        match self {
            Self::KillSession { .. } | Self::TransferLeader { .. } | Self::Throttle { .. } => true,
            Self::AddMember { version, .. } | Self::RemoveMember { version, .. } => {
                version.is_some()
            }
            _ => false,
        }
    }

    /// Returns whether the command only checks that a change would be possible.
    fn is_dry_run(&self) -> bool {
        matches!(
            self,
            Self::AddMember { version: None, .. } | Self::RemoveMember { version: None, .. }
        )
    }

    /// Returns the audit log's operation name and target, if the command is audited.
    fn audited_operation(&self) -> Option<(&'static str, Option<String>)> {
        match self {
            Self::Status
            | Self::Sessions { .. }
            | Self::Top
            | Self::Locks { .. }
            | Self::Events(_)
            | Self::PathUsers { .. }
            | Self::SessionClients
            | Self::NextStart
            | Self::Diagnostics => None,
            Self::Backup => Some(("backup", None)),
            Self::KillSession { session } => {
                Some(("killSession", Some(SessionId(*session).to_string())))
            }
            Self::TransferLeader { to } => Some(("transferLeader", to.map(|id| id.to_string()))),
            Self::Throttle { target, limit } => {
                let rule = limit.map_or(format!("off {target}"), |limit| {
                    let seconds = limit.duration_ms / 1000;
                    format!("{} {target} for {seconds}s", limit.per_second)
                });
                Some(("throttle", Some(rule)))
            }
            Self::AddMember { line, .. } => Some(("addMember", Some(line.clone()))),
            Self::RemoveMember { id, .. } => Some(("removeMember", Some(id.to_string()))),
        }
    }
}

impl ClusterService {
    pub(super) async fn on_control_request(self: &Arc<Self>, request: ControlRequest) -> Vec<u8> {
        encode_outcome(self.authorize_and_execute(&request).await)
    }

    async fn authorize_and_execute(
        self: &Arc<Self>,
        request: &ControlRequest,
    ) -> Result<EncodedResult, Rejection> {
        let (proof, text, command) =
            Command::decode_request(&request.body).map_err(Rejection::Failed)?;
        let has_token = self.token.is_valid_proof(proof, &request.challenge, text);
        let verdict = if has_token {
            Ok(())
        } else {
            self.check_identities(request, &command)
        };
        let is_privileged = has_token || is_superuser(&request.ids);
        let outcome = match &verdict {
            Ok(()) => self
                .execute(&command, is_privileged, request)
                .await
                .map_err(Rejection::Failed),
            Err(denial) => Err(Rejection::Denied(denial.clone())),
        };
        let Some((operation, target)) = command.audited_operation() else {
            return outcome;
        };
        if command.is_dry_run() && outcome.is_ok() {
            return outcome;
        }
        let user = if has_token {
            TOKEN_USER.to_owned()
        } else {
            AuditClient {
                client: ClientId(0),
                ids: Arc::clone(&request.ids),
            }
            .user_names()
        };
        let client = request.address;
        let entry = AdminAuditEntry {
            user,
            address: client.ip(),
            operation,
            target,
            count: None,
            succeeded: outcome.is_ok(),
        };
        if verdict.is_err() {
            self.record_denial(self.denials.on_denial(entry));
            return outcome;
        }
        let AdminAuditEntry { user, target, .. } = &entry;
        match &outcome {
            Ok(_) => tracing::info!(%client, user, target, "{operation} succeeded"),
            Err(error) => tracing::warn!(%client, user, target, "{operation} failed: {error}"),
        }
        self.context.audit_admin_operation(entry);
        outcome
    }

    /// Logs and audits a denial, if the limiter has released one.
    pub(super) fn record_denial(&self, entry: Option<AdminAuditEntry>) {
        let Some(entry) = entry else { return };
        tracing::warn!(
            client = %entry.address,
            user = entry.user,
            target = entry.target,
            count = entry.count,
            "{} failed: permission denied",
            entry.operation
        );
        self.context.audit_admin_operation(entry);
    }

    /// Authorizes a caller that has no token.
    fn check_identities(&self, request: &ControlRequest, command: &Command) -> Result<(), String> {
        let auth = &self.context.security.auth;
        if !auth.has_required_identity(&request.ids) {
            let schemes = auth.required_schemes.join(", ");
            return Err(format!("{MISSING_SCHEME}{schemes}"));
        }
        match command {
            Command::Backup | Command::NextStart => {
                Err("the command requires the server's token".to_owned())
            }
            _ if is_superuser(&request.ids) => Ok(()),
            Command::Status => match may_read_membership(&self.context, &request.ids) {
                Some(true) => Ok(()),
                Some(false) => {
                    Err("the command requires read permission on /zookeeper/config".to_owned())
                }
                None => Err("the member has no data and is not serving, so the ACL of \
                             /zookeeper/config is unknown"
                    .to_owned()),
            },
            _ => Err("the command requires the member's token or a superuser".to_owned()),
        }
    }

    async fn execute(
        self: &Arc<Self>,
        command: &Command,
        is_privileged: bool,
        request: &ControlRequest,
    ) -> Result<EncodedResult, String> {
        Ok(match command {
            Command::Status => encode_result(self.collect_status(is_privileged).await),
            Command::Sessions { filter, limit } => {
                let limit = MAX_LIST_LEN.min(*limit);
                let (list, _) = self.list_sessions(filter, &Cursor::First, limit).await;
                encode_result(list)
            }
            Command::Events(query) => encode_result(self.collect_events_with_details(*query).await),
            Command::PathUsers { path, recursive } => {
                encode_result(self.collect_path_users(path, *recursive).await)
            }
            Command::SessionClients => encode_result(self.collect_session_clients().await),
            Command::Diagnostics => encode_result(self.collect_diagnostics().await),
            Command::Backup => encode_result(self.send_tree(&request.output).await?),
            Command::NextStart => encode_result(self.inspect_next_start().await?),
            Command::Top => encode_result(self.collect_top().await),
            Command::Locks { path, limit } => {
                let queue = self.read_lock_queue(path, MAX_LIST_LEN.min(*limit), None);
                let missing = |_| format!("znode {path} does not exist");
                encode_result(queue.await.map_err(missing)?)
            }
            Command::KillSession { session } => {
                encode_result(self.kill_session(SessionId(*session)).await?)
            }
            Command::TransferLeader { to } => encode_result(self.transfer_leader(*to).await?),
            Command::Throttle { target, limit } => {
                encode_result(self.throttle(target, *limit).await?)
            }
            Command::AddMember { line, version } => {
                let change = MembershipChange::Join(line);
                encode_result(
                    self.change_membership(request.address, change, *version)
                        .await?,
                )
            }
            Command::RemoveMember { id, version } => {
                let change = MembershipChange::Leave(*id);
                encode_result(
                    self.change_membership(request.address, change, *version)
                        .await?,
                )
            }
        })
    }

    pub(super) async fn transfer_leader(&self, to: Option<i64>) -> Result<NewLeader, String> {
        if self.own_id().is_none() {
            return Err("a standalone server cannot transfer leadership".to_owned());
        }
        let leader = self.context.status.lock().leader;
        let previous_leader = leader.ok_or("this member has no leader")?.0;
        let request = MemberRequest::TransferLeader { to };
        match self.ask(Some(previous_leader), &request).await {
            Ok(leader) => Ok(NewLeader {
                previous_leader,
                leader,
            }),
            Err(MemberError::Failed(reason)) => Err(reason),
            Err(error) => Err(format!("the leader, member {previous_leader}: {error}")),
        }
    }
}
