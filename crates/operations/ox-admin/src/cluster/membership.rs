//! Submits one membership change as a superuser, for `add-member` and `remove-member`.
//!
//! Invariant: a change applies only to the configuration version that the caller has checked. The caller
//! decides whether it is safe, because only a survey can ask Apache ZooKeeper's members.

use std::net::SocketAddr;
use std::time::Duration;

use ox_config::ReconfigSettings;
use ox_jute::Jute;
use ox_proto::{
    EnsembleConfig, ErrorCode, GetDataResponse, OpCode, ReconfigRequest, SyncRequest, path,
};
use ox_server::service::RequestError;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::ClusterService;
use crate::caller::ReplyFrame;

/// How long to wait for a leader, after a change has interrupted its own response.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(25);

const OUTCOME_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The result of `add-member` and `remove-member`.
#[derive(Debug, Serialize, Deserialize)]
pub struct Membership {
    /// The committed configuration, in the format of `/zookeeper/config`.
    pub config: String,
}

/// A server that joins or changes its role, as its `server.N` line, or the ID of one that leaves.
pub(super) enum MembershipChange<'a> {
    Join(&'a str),
    Leave(i64),
}

impl ClusterService {
    /// Applies `change` to the configuration `version`. Without a version, only checks that this member
    /// can submit changes, and returns the current configuration.
    pub(super) async fn change_membership(
        &self,
        caller: SocketAddr,
        change: MembershipChange<'_>,
        version: Option<u64>,
    ) -> Result<Membership, String> {
        let settings = self.reconfig_settings()?;
        let current = self.read_current_config(caller).await?;
        if !current.groups.is_empty() {
            return Err(
                "the ensemble has groups or weights; use the shell's reconfig -members".to_owned(),
            );
        }
        let Some(version) = version else {
            let config = current.to_string();
            return Ok(Membership { config });
        };
        let (joining_servers, leaving_servers) = match change {
            MembershipChange::Join(line) => (Some(line.to_owned()), None),
            MembershipChange::Leave(id) => (None, Some(id.to_string())),
        };
        let request = ReconfigRequest {
            joining_servers,
            leaving_servers,
            new_members: None,
            // The leader would read -1 as any version.
            current_config_id: i64::try_from(version).map_err(|_| "the version is out of range")?,
        };
        let expected = current.apply_reconfig(&request, settings.rules);
        let config = match self.submit(caller, OpCode::Reconfig, &request).await {
            Ok(reply) => match reply.decode_record::<GetDataResponse>() {
                Ok(response) => parse_config(response.data.as_deref())?,
                Err(code) => return Err(explain_rejection(code, expected.err())),
            },
            Err(error @ (RequestError::LeaderLost | RequestError::TimedOut)) => {
                let outcome = self.wait_for_config(caller).await;
                let is_applied = |config: &EnsembleConfig| {
                    expected.is_ok_and(|expected| expected.has_same_members(config))
                };
                outcome.filter(is_applied).ok_or_else(|| {
                    let is_timeout = matches!(error, RequestError::TimedOut);
                    let cause = if is_timeout {
                        "timed out"
                    } else {
                        "was interrupted by an election"
                    };
                    format!(
                        "the change {cause}, and may still be applied; check 'oxkeeper cluster \
                         status', and run the command again"
                    )
                })?
            }
            Err(error) => return Err(error.to_string()),
        };
        let config = config.to_string();
        Ok(Membership { config })
    }

    fn reconfig_settings(&self) -> Result<&ReconfigSettings, &'static str> {
        let config = &self.context.config;
        if config.auth.reconfig_digest.is_some() {
            return Err(
                "reconfigDigest reserves membership changes for another client. With the Helm chart, \
                 change replicaCount; otherwise use the shell's reconfig after 'addauth reconfig'",
            );
        }
        let ensemble = config.ensemble.as_ref().ok_or(
            "a standalone server has no members; restart it with its own server.N line, \
             reconfigEnabled=true and standaloneEnabled=false, and then use the shell's reconfig",
        )?;
        ensemble.reconfig.as_ref().ok_or(
            "reconfig is disabled; set reconfigEnabled=true on every member, and do a rolling restart. \
             If a member is dead, that can lose the quorum; see 'Replacing a dead host' in the manual",
        )
    }

    /// Returns the configuration once this member has caught up with the leader.
    async fn read_current_config(&self, caller: SocketAddr) -> Result<EnsembleConfig, String> {
        let sync = SyncRequest {
            path: Some(path::CONFIG_PATH.to_owned()),
        };
        match self.submit(caller, OpCode::Sync, &sync).await {
            Ok(reply) if reply.check_error_code().is_ok() => {}
            Err(error @ (RequestError::TooManyConnections | RequestError::Stopping)) => {
                return Err(format!("{error}; name another member"));
            }
            Ok(_) | Err(_) => {
                return Err(
                    "this member reaches no leader, and a membership change needs a quorum; \
                            check 'oxkeeper cluster status'"
                        .to_owned(),
                );
            }
        }
        let database = self.context.storage.database.read();
        let node = database.tree.get_node(path::CONFIG_PATH);
        parse_config(node.and_then(|node| node.data()))
    }

    async fn wait_for_config(&self, caller: SocketAddr) -> Option<EnsembleConfig> {
        let deadline = Instant::now() + OUTCOME_TIMEOUT;
        while Instant::now() < deadline {
            if let Ok(config) = self.read_current_config(caller).await {
                return Some(config);
            }
            sleep(OUTCOME_POLL_INTERVAL).await;
        }
        None
    }

    async fn submit(
        &self,
        caller: SocketAddr,
        op: OpCode,
        request: &(impl Jute + Sync),
    ) -> Result<ReplyFrame, RequestError> {
        let mut record = Vec::new();
        request.encode(&mut record);
        let response = self.core.execute_as_superuser(caller, op, record).await;
        response.map(ReplyFrame)
    }
}

fn parse_config(data: Option<&[u8]>) -> Result<EnsembleConfig, String> {
    let text = String::from_utf8_lossy(data.unwrap_or_default());
    EnsembleConfig::parse(&text).map_err(|error| format!("/zookeeper/config is invalid: {error}"))
}

/// Describes the leader's error. `own_objection` is what this member finds wrong with the request.
fn explain_rejection(code: ErrorCode, own_objection: Option<ox_proto::ReconfigError>) -> String {
    let reason = match (code, own_objection) {
        (ErrorCode::BadVersion, _) => {
            "another change has been made since this one was checked; run the command again"
                .to_owned()
        }
        (ErrorCode::ReconfigInProgress, _) => {
            "another change is pending; run the command again when it has finished".to_owned()
        }
        (ErrorCode::NewConfigNoQuorum, _) => {
            "too few of the new voters are connected and up to date; run the command again when \
             'oxkeeper cluster status' shows them serving"
                .to_owned()
        }
        (ErrorCode::ReconfigDisabled, _) => {
            "it lacks reconfigEnabled=true; set that on every member, and restart it".to_owned()
        }
        (ErrorCode::BadArguments | ErrorCode::MarshallingError, Some(objection)) => {
            objection.to_string()
        }
        _ => format!(
            "error {}; its log has the cause after 'Reconfig failed'",
            code.code()
        ),
    };
    format!("the leader rejected the change: {reason}")
}
