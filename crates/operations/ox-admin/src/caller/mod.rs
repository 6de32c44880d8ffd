//! Authentication and authorization for everything that is served over HTTP.
//!
//! Invariant: a [`Caller`] exists only for a request that a client port would admit, and holds no
//! identity that a client with the same address, certificate and password would not get there.
//! The console and the metrics need one for every znode name, value and session. ZooKeeper's own
//! AdminServer commands keep ZooKeeper's rules, using the identities from [`RequestCredentials`].

mod credentials;
mod error;
mod ports;
mod reply;

use std::net::SocketAddr;
use std::sync::Arc;

use ox_jute::Jute;
use ox_proto::{Acl, ErrorCode, Id, OpCode, ReadOperation, Request, SessionId, Xid, path};
use ox_replica::{ClientRequest, Database, ReadContext, RequestPayload};
use ox_server::service::{CoreHandle, RequestError, ServerContext};
use ox_session::ClientId;
use ox_tree::DataTree;
use ox_tree::acl::is_superuser;

pub(crate) use credentials::RequestCredentials;
pub(crate) use error::AdmissionError;
pub(crate) use reply::ReplyFrame;

/// The address and identities of an HTTP client that has passed the same access checks as a
/// ZooKeeper client.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    address: SocketAddr,
    ids: Arc<[Id]>,
    is_password_verified: bool,
}

impl Caller {
    /// Applies the access checks of the ZooKeeper client ports to an HTTP request. Credentials and
    /// required authentication schemes are checked first, then the requirements of the individual
    /// ports.
    pub(crate) fn authenticate(
        context: &ServerContext,
        credentials: &RequestCredentials<'_>,
    ) -> Result<Self, AdmissionError> {
        let certificate_ids = credentials.certificate_ids(context);
        let has_certificate = certificate_ids.is_some();
        let mut ids = Vec::from_iter(credentials.address_id());
        ids.extend(certificate_ids.into_iter().flatten());
        let header_ids = credentials.header_ids(context, has_certificate)?;
        let is_password_verified =
            is_superuser(&header_ids) || header_ids.iter().any(|id| id.scheme == "sasl");
        ids.extend(header_ids);
        if !context.security.auth.has_required_identity(&ids) {
            let schemes = context.security.auth.required_schemes.join(", ");
            return Err(AdmissionError::MissingScheme(schemes));
        }
        ports::check_client_port_access(context, credentials.request_origin(), has_certificate)?;
        Ok(Self {
            address: credentials.client_address(),
            ids: ids.into(),
            is_password_verified,
        })
    }

    /// Runs an encoded write request in a temporary session with the caller's identities.
    pub(crate) async fn execute_write(
        &self,
        core: &CoreHandle,
        op: OpCode,
        record: Vec<u8>,
    ) -> Result<ReplyFrame, RequestError> {
        let response = core.execute_request(self.address, Arc::clone(&self.ids), op, record);
        response.await.map(ReplyFrame)
    }

    /// Executes a read request with the same code that handles reads from ZooKeeper clients.
    pub(crate) fn execute_read<T: Jute>(
        &self,
        context: &ServerContext,
        database: &Database,
        operation: ReadOperation,
    ) -> Result<T, ErrorCode> {
        let request = ClientRequest {
            xid: Xid(0),
            op: OpCode::GetData,
            work: RequestPayload::Request(Request::Read(operation)),
            ids: Arc::clone(&self.ids),
            received: 0,
            size: 0,
            expected_bytes: 0,
            body: None,
        };
        // No watch is set, so the client ID is not stored.
        let reader = ReadContext {
            client: ClientId(0),
            session: SessionId::NONE,
            auth: &context.security.auth,
            max_response_size: usize::MAX,
        };
        let mut response = Vec::new();
        reader.write_response(database, &request, &mut response);
        ReplyFrame(response).decode_record()
    }

    /// Returns whether `acl` lets the caller read a znode's data, stat and child names.
    pub(crate) fn may_read(&self, context: &ServerContext, acl: &[Acl]) -> bool {
        context
            .security
            .auth
            .has_permission(acl, Acl::READ, &self.ids)
    }

    /// Returns whether the password is that of a superuser or SASL user. The `digest` scheme
    /// accepts any password.
    pub(crate) fn is_password_verified(&self) -> bool {
        self.is_password_verified
    }

    /// Returns whether `acl` proves the caller's digest password, by granting access that the
    /// caller would otherwise lack. A client learns the same from `getData` and `getACL`.
    pub(crate) fn is_password_verified_by(&self, context: &ServerContext, acl: &[Acl]) -> bool {
        let others = self.ids.iter().filter(|id| id.scheme != "digest");
        let others: Vec<Id> = others.cloned().collect();
        let auth = &context.security.auth;
        [Acl::READ, Acl::ADMIN].into_iter().any(|permission| {
            auth.has_permission(acl, permission, &self.ids)
                && !auth.has_permission(acl, permission, &others)
        })
    }

    pub(crate) fn ids(&self) -> &[Id] {
        &self.ids
    }

    /// Returns whether the console shows the caller what `oxkeeper cluster` shows only to a
    /// superuser: sessions, their clients and the full status.
    pub(crate) fn is_privileged(&self, context: &ServerContext) -> bool {
        is_superuser(&self.ids) || context.current_config().extensions().public_console_details
    }

    pub(crate) fn is_superuser(&self) -> bool {
        is_superuser(&self.ids)
    }

    /// Returns whether the caller bypasses all ACL checks, either as a superuser or because
    /// `skipACL` is set.
    pub(crate) fn bypasses_acls(&self, context: &ServerContext) -> bool {
        self.may_read(context, &[Acl::world(0)])
    }

    /// Applies [`may_discover_path`] to the caller's identities.
    pub(crate) fn may_discover_path(
        &self,
        context: &ServerContext,
        tree: &DataTree,
        start_path: &str,
        path: &str,
    ) -> bool {
        self.bypasses_acls(context) || may_discover_path(context, &self.ids, tree, start_path, path)
    }
}

/// Returns whether ACLs let a client with `ids` discover `path` by listing children, starting at
/// its ancestor `start_path`. Returns `false` if the path does not exist.
pub(crate) fn may_discover_path(
    context: &ServerContext,
    ids: &[Id],
    tree: &DataTree,
    start_path: &str,
    path: &str,
) -> bool {
    if tree.get_node(path).is_none() {
        return false;
    }
    let auth = &context.security.auth;
    let mut ancestor = path;
    while ancestor.len() > start_path.len() {
        ancestor = path::parent_path(ancestor);
        let node = tree.get_node(ancestor);
        if !node.is_some_and(|node| auth.has_permission(node.acl(), Acl::READ, ids)) {
            return false;
        }
    }
    true
}
