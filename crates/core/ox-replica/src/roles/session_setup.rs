//! Session establishment. Source: `ZooKeeperServer.java`; client-protocol.md 2.

use std::sync::Arc;

use bytes::Bytes;
use ox_proto::{ConnectRequest, Id, SessionId};
use ox_session::{ClientId, derive_session_password};
use ox_zab::is_probe_session;
use subtle::ConstantTimeEq as _;

use crate::event_context::{EventContext, PendingConnect};
use crate::output::events::Refusal;
use crate::roles::leaderless::LeaderlessRole;
use crate::roles::server_role::ServerRole;
use crate::sessions::client_queue::ClientQueue;
use crate::sessions::clients::ClientState;

impl ServerRole {
    /// Handles a connect request.
    pub(crate) fn connect(
        &mut self,
        context: &mut EventContext<'_>,
        client: ClientId,
        ids: Arc<[Id]>,
        request: ConnectRequest,
    ) {
        context.database.set_client_identities(client, ids);
        let timeout_ms = request.timeout_ms.clamp(
            context.settings.min_session_timeout_ms,
            context.settings.max_session_timeout_ms,
        );
        let state = ClientState {
            session: None,
            draining_session: None,
            timeout_ms,
            queue: ClientQueue::default(),
            growth_without_room: 0,
            connecting: false,
            is_closed: false,
            request: Some(ConnectRequest {
                password: request.password.as_deref().map(copy_password),
                ..request
            }),
            waits_until: None,
            active_at: context.now.monotonic_ms,
            awaited_txn: None,
            was_upgraded: false,
            close_on_leader_change: None,
        };
        context.clients.insert(client, state);
        self.admit_client(context, client);
    }

    /// Accepts or rejects the connect requests that were queued while there was no leader.
    pub(crate) fn admit_waiting_clients(
        &mut self,
        context: &mut EventContext<'_>,
        idle: LeaderlessRole,
    ) {
        for client in idle.into_waiting_clients(context) {
            self.admit_client(context, client);
        }
    }

    /// Accepts, queues or rejects a connect request, depending on the server's role.
    fn admit_client(&mut self, context: &mut EventContext<'_>, client: ClientId) {
        let Some(request) = context.clients.get(client).request.clone() else {
            return;
        };
        let is_served = match self {
            Self::Idle(idle) => return idle.queue_connect_request(context, client),
            Self::Leader(_) => context.settings.leader_serves,
            Self::Learner(_) => true,
            Self::ReadOnly(_) => {
                request.read_only == Some(true)
                    && !context.database.sessions.contains_key(&request.session_id)
            }
        };
        if !is_served {
            let reason = match self {
                Self::ReadOnly(_) => Refusal::ReadOnly,
                _ => Refusal::NotServing,
            };
            return context.refuse_connection(client, request.session_id, reason);
        }
        if let Self::Learner(learning) = self {
            learning.advance_to_epoch_start(context, request.last_zxid_seen);
        }
        let last = context.database.tree.last_zxid();
        if request.last_zxid_seen > last {
            let seen = request.last_zxid_seen;
            let reason = Refusal::ClientAhead { seen, last };
            return context.refuse_connection(client, request.session_id, reason);
        }
        let needs_lease = context.settings.session_leases && !context.peer.is_standalone();
        if matches!(self, Self::ReadOnly(_)) || !needs_lease {
            context.lease.on_released(client);
        } else {
            let original_timeout_ms = context.database.sessions.get(&request.session_id);
            context.lease.on_connecting(
                context.now.monotonic_ms,
                client,
                context.clients.get(client).timeout_ms,
                original_timeout_ms.copied(),
            );
        }
        let read_only = request.read_only.map(|_| matches!(self, Self::ReadOnly(_)));
        let pending_connect = |session| PendingConnect {
            client,
            session,
            read_only,
        };
        match request.session_id {
            SessionId::NONE => {
                let session = context.clients.allocate_session_id();
                self.open_session(context, pending_connect(session));
            }
            session => {
                // Close any other connection of the session first, even if the password is wrong.
                context.close_previous_connection(session);
                let given = request.password.as_deref().unwrap_or_default();
                let is_authentic: bool = derive_session_password(session)[..].ct_eq(given).into();
                if is_authentic && !is_probe_session(session) {
                    self.reattach_session(context, pending_connect(session));
                } else {
                    context.reject_session(pending_connect(session), Refusal::WrongPassword);
                }
            }
        }
    }

    fn open_session(&mut self, context: &mut EventContext<'_>, pending_connect: PendingConnect) {
        let timeout_ms = context.clients.get(pending_connect.client).timeout_ms;
        if let Some(local) = context.local {
            local.open(
                pending_connect.session,
                timeout_ms,
                context.now.monotonic_ms,
            );
            let last = context.database.tree.last_zxid();
            context.establish_session(pending_connect, Some(last));
            return;
        }
        match self {
            Self::Idle(_) => {}
            Self::Leader(leading) => {
                leading.open_client_session(context, pending_connect, timeout_ms)
            }
            Self::Learner(learning) => {
                learning.open_client_session(context, pending_connect, timeout_ms)
            }
            Self::ReadOnly(role) => role.open_session(context, pending_connect),
        }
    }

    fn reattach_session(
        &mut self,
        context: &mut EventContext<'_>,
        pending_connect: PendingConnect,
    ) {
        let timeout_ms = context.clients.get(pending_connect.client).timeout_ms;
        let now = context.now.monotonic_ms;
        if let Some(local) = context.local
            && local.touch_session(pending_connect.session, Some(timeout_ms), now)
        {
            context.establish_session(pending_connect, None);
            return;
        }
        match self {
            Self::Idle(_) => {}
            Self::Leader(leading) => leading.reattach_session(context, pending_connect, timeout_ms),
            Self::Learner(learning) => {
                learning.reattach_session(context, pending_connect, timeout_ms)
            }
            Self::ReadOnly(role) => role.reattach_session(context, pending_connect),
        }
    }
}

/// Copies only as many bytes of a session password as are needed to verify it, so that the packet
/// buffer can be freed.
fn copy_password(password: &[u8]) -> Bytes {
    let enough = derive_session_password(SessionId::NONE).len() + 1;
    Bytes::copy_from_slice(&password[..password.len().min(enough)])
}
