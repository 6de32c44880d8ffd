//! Reserves reconfiguration for the client that knows the password of `reconfigDigest`.
//!
//! Invariant: the check runs on the client's server, before the request is forwarded, and does not
//! depend on ACLs or on the authentication providers.

use ox_config::AuthSettings;
use ox_proto::clickhouse::WriteOp;
use ox_proto::path::CONFIG_PATH;
use ox_proto::{ErrorCode, Id, MultiOp, Request, WriteOperation};
use ox_replica::{AuthOutcome, ClientRequest, RequestPayload, RequestRejection};

use super::ClientConnection;

/// Verifies a password that was sent with [`AuthSettings::RECONFIG_SCHEME`].
pub(super) fn authenticate(auth: &AuthSettings, password: &[u8]) -> AuthOutcome {
    // The timing of this comparison reveals at most the hash.
    if auth.reconfig_digest != Some(AuthSettings::hash_reconfig_password(password)) {
        return AuthOutcome::Failed;
    }
    let name = AuthSettings::RECONFIG_SCHEME;
    AuthOutcome::Granted(vec![Id::new(name, name), Id::new("super", "")])
}

/// Returns the error for a request that could change the membership without the password.
pub(crate) fn denial(auth: &AuthSettings, request: &ClientRequest) -> Option<ErrorCode> {
    auth.reconfig_digest.as_ref()?;
    let RequestPayload::Request(Request::Write(write)) = &request.work else {
        return None;
    };
    let error = match write {
        WriteOperation::Reconfig(_) => ErrorCode::ReconfigDisabled,
        _ if sets_config_data(write) => ErrorCode::NoAuth,
        _ => return None,
    };
    let is_authorized = |id: &Id| id.scheme == AuthSettings::RECONFIG_SCHEME;
    (!request.ids.iter().any(is_authorized)).then_some(error)
}

/// Returns whether `write` replaces the data of `/zookeeper/config`, from which a restarted server
/// can adopt a membership.
fn sets_config_data(write: &WriteOperation) -> bool {
    let is_match = |op: &MultiOp| matches!(op, MultiOp::SetData(set) if set.path == CONFIG_PATH);
    match write {
        WriteOperation::SetData(set) => set.path == CONFIG_PATH,
        WriteOperation::Multi(ops) => ops.iter().any(is_match),
        WriteOperation::Extended(write) => {
            let mut ops = write.ops().iter();
            ops.any(|op| matches!(op, WriteOp::Standard(op) if is_match(op)))
        }
        WriteOperation::Create(_)
        | WriteOperation::Delete(_)
        | WriteOperation::SetAcl(_)
        | WriteOperation::Reconfig(_)
        | WriteOperation::CloseSession => false,
    }
}

impl ClientConnection {
    /// Rejects the membership changes that lack the password, skipping the first `already_checked`
    /// queued requests.
    pub(super) fn reject_unauthorized_reconfigs(&mut self, already_checked: usize) {
        let auth = &self.context.config.auth;
        if auth.reconfig_digest.is_none() {
            return;
        }
        for request in self.protocol.queued_requests_after(already_checked) {
            if let Some(error) = denial(auth, request) {
                request.work = RequestPayload::Refused(RequestRejection {
                    error,
                    zxid: None,
                    close: None,
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ox_proto::SetDataRequest;
    use ox_proto::clickhouse::ExtendedWrite;

    use super::*;

    #[test]
    fn extended_write_to_the_config_znode_is_detected() {
        let is_detected = |path: &str| {
            let set = MultiOp::SetData(SetDataRequest {
                path: path.to_owned(),
                data: None,
                version: -1,
            });
            let write = ExtendedWrite::Multi(vec![WriteOp::Standard(set)]);
            sets_config_data(&WriteOperation::Extended(Arc::new(write)))
        };
        assert!(is_detected(CONFIG_PATH));
        assert!(!is_detected("/zookeeper/config/child"));
    }
}
