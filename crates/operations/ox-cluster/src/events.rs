//! Queries the members' event records.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use ox_admin::cluster::{CallError, Command, EventQuery, Response, Timeline};
use ox_proto::SessionId;
use ox_server::events::{Event, EventKind, RefusalReason};
use ox_txnlog::CallerError;

use crate::target::{Target, TargetArgs, timed_out};

/// The time limit for a query whose result is optional. It exceeds the 3 s for which a member waits
/// for the others, so that one hung peer does not cost the whole result.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(4);

/// Returns the latest client of each session that is connected, or that a member's record covers.
pub fn fetch_session_clients(zoo_cfg: &Path) -> Result<Vec<(SessionId, SocketAddr)>, CallerError> {
    let clients: Vec<(i64, SocketAddr)> = query_member(zoo_cfg, &Command::SessionClients)?;
    Ok(clients
        .into_iter()
        .map(|(id, client)| (SessionId(id), client))
        .collect())
}

/// Returns the hosts that were last refused for `maxClientCnxns` since a Unix time in milliseconds.
pub fn fetch_hosts_at_connection_limit(
    zoo_cfg: &Path,
    since_ms: i64,
) -> Result<Vec<IpAddr>, CallerError> {
    let query = EventQuery {
        since_ms: Some(since_ms),
        ..EventQuery::default()
    };
    let timeline: Timeline = query_member(zoo_cfg, &Command::Events(query))?;
    let events = timeline.events.iter().map(|entry| &entry.event);
    let refused = events.filter(|event| is_at_host_connection_limit(event));
    let hosts: BTreeSet<_> = refused
        .filter_map(|event| Some(event.client?.ip()))
        .collect();
    Ok(hosts.into_iter().collect())
}

fn is_at_host_connection_limit(event: &Event) -> bool {
    match event.kind {
        EventKind::Refused {
            reason: Some(reason),
        } => reason == RefusalReason::HostConnectionLimit,
        // A member that runs Oxkeeper 0.5 has recorded or relayed the event.
        EventKind::Refused { reason: None } => event
            .message
            .starts_with("Error accepting new connection: Too many connections"),
        _ => false,
    }
}

pub(super) fn query_member<T: Response>(
    zoo_cfg: &Path,
    command: &Command,
) -> Result<T, CallerError> {
    let target = Target::resolve(&TargetArgs::for_config(zoo_cfg))?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let query = async {
        target.reject_apache().await?;
        query_record(&target, command).await
    };
    let result = runtime.block_on(async {
        let result = tokio::time::timeout(LOOKUP_TIMEOUT, query).await;
        result.unwrap_or_else(|_| {
            Err(format!(
                "{}: {}",
                target.endpoint,
                timed_out(LOOKUP_TIMEOUT)
            ))
        })
    });
    // Do not wait for pending DNS lookups.
    runtime.shutdown_background();
    Ok(result?)
}

pub(super) async fn query_record<T: Response>(
    target: &Target,
    command: &Command,
) -> Result<T, String> {
    target
        .call(command)
        .await
        .map_err(|failure| match failure.error {
            // An older member's response is only text.
            CallError::Failed(reason) if reason.starts_with(Command::UNSUPPORTED) => {
                let lack = match command {
                    Command::PathUsers { .. } => "0.5 and earlier do not report them",
                    _ => "0.4 and earlier keep no event record",
                };
                format!(
                    "{}: Oxkeeper {lack}; ask an upgraded member",
                    target.endpoint
                )
            }
            CallError::Io(error) if error.kind() == ErrorKind::ConnectionRefused => format!(
                "{}. If this member is down, run the command on another member's host, or \
             'oxkeeper doctor check zoo.cfg' on this one",
                failure.message
            ),
            _ => failure.message,
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_identifies_a_refusal_only_without_a_reason() {
        let limit = "Error accepting new connection: Too many connections from /10.0.0.7";
        for (reason, message, expected) in [
            (r#""reason":"host-connection-limit","#, "reworded", true),
            (r#""reason":"violation","#, limit, false),
            (r#""reason":"of-a-later-release","#, limit, false),
            ("", limit, true),
            ("", "Too many connections 61 - max is 60", false),
        ] {
            let json = format!(
                r#"{{"time_ms":0,"kind":"refused",{reason}"message":"{message}","session":null,"users":[]}}"#
            );
            let event = serde_json::from_str(&json).unwrap();
            assert_eq!(is_at_host_connection_limit(&event), expected, "{json}");
        }
    }
}
