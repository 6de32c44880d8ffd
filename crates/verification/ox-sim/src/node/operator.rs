//! A simulated operator, who opens a connection to a server for a single reconfiguration request.
//!
//! The operator is excluded from the checked history, because no other client reads the
//! configuration. Its sessions are recorded so that the checker does not expect requests for them.

use std::sync::Arc;

use bytes::Bytes;
use ox_jute::Jute;
use ox_proto::{
    ConnectRequest, Id, OpCode, ReconfigRequest, Request, SessionId, WriteOperation, Xid, Zxid,
};
use ox_replica::{ClientRequest, CoreInput, RequestPayload};
use ox_session::ClientId;

/// The client ID of the simulated operator. It cannot collide with the IDs of other clients, which
/// are small integers.
pub(super) const OPERATOR_CLIENT_ID: ClientId = ClientId(u32::MAX);

#[derive(Default)]
pub(super) struct OperatorClient {
    /// The pending reconfiguration request, or `None` once it has been sent.
    request: Option<ReconfigRequest>,
    is_connected: bool,
}

impl OperatorClient {
    /// Opens the operator's connection to this server in order to submit `request`, unless the
    /// operator is already connected.
    pub(super) fn open_connection(&mut self, request: ReconfigRequest) -> Option<CoreInput> {
        if self.is_connected {
            return None;
        }
        (self.request, self.is_connected) = (Some(request), true);
        Some(CoreInput::Connect {
            client: OPERATOR_CLIENT_ID,
            ids: operator_identities(),
            request: ConnectRequest {
                protocol_version: 0,
                last_zxid_seen: Zxid::ZERO,
                timeout_ms: 0,
                session_id: SessionId::NONE,
                password: None,
                read_only: None,
            },
        })
    }

    /// Returns the reconfiguration request to submit now that the operator's session is
    /// established.
    pub(super) fn on_session_established(&mut self) -> Option<CoreInput> {
        let request = self.request.take()?;
        let mut body = Vec::new();
        request.encode(&mut body);
        let request = ClientRequest {
            xid: Xid(1),
            op: OpCode::Reconfig,
            work: RequestPayload::Request(Request::Write(WriteOperation::Reconfig(request))),
            ids: operator_identities(),
            received: 0,
            size: body.len(),
            expected_bytes: 0,
            body: Some(Bytes::from(body)),
        };
        Some(CoreInput::Requests {
            client: OPERATOR_CLIENT_ID,
            requests: vec![request],
        })
    }

    /// Returns the core input that closes the simulated operator's connection after
    /// its request has been answered or rejected.
    pub(super) fn disconnect_input(&self) -> CoreInput {
        CoreInput::Disconnected {
            client: OPERATOR_CLIENT_ID,
        }
    }

    /// Records that the server has released the connection.
    pub(super) fn on_connection_released(&mut self) {
        *self = Self::default();
    }
}

fn operator_identities() -> Arc<[Id]> {
    let id = Id {
        scheme: "super".to_owned(),
        id: String::new(),
    };
    [id].into()
}
