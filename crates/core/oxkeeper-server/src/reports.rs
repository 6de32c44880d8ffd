//! Collects the status reports shared by the four-letter words and the AdminServer.
//!
//! Source: operations.md 3 and 4.

pub(crate) mod stepped;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io, path::Path};

use ox_config::{Config, EnsembleSettings};
use ox_metrics::{LeaderReport, PeerReport, ServerReport, process};
use ox_proto::time::MonotonicMs;
use ox_proto::{EnsembleConfig, MemberRole, ServerId, SessionId};
use ox_replica::{ServerMode, TrackedSessions};
use tokio::sync::{mpsc, oneshot};

use crate::clients::client::ClientHandle;
use crate::clients::message::CoreMessage;
use crate::clients::ports::ClientPortKind;
use crate::clock::wall_ms;
use crate::context::ServerContext;
use crate::four_letter::{
    ConfReport, ConnectionReport, DirectorySizes, GlobalSessions, MemberReport, SessionDump,
    SessionReport,
};
use crate::status::ServerStatus;
use crate::throttle::connections::ConnectionThrottle;

/// Returns a summary of the server's current state.
pub fn server_report(
    context: &ServerContext,
    status: &ServerStatus,
    mode: ServerMode,
) -> ServerReport {
    let clients = context.clients.table.open_connections();
    let resources = context.resource_status();
    let tls = context.security.client_tls.as_ref();
    let database = context.storage.database.read();
    let tree = &database.tree;
    ServerReport {
        mode,
        peer: peer_report(context, status, mode),
        zxid: tree.last_zxid(),
        node_count: tree.node_count(),
        approximate_data_size: tree.approximate_data_size(),
        ephemerals_count: tree.ephemeral_count(),
        watch_count: database.watches.watch_count(),
        sessions: database.sessions.len(),
        local_sessions: status.local_sessions,
        connections: clients.len(),
        outstanding: clients
            .iter()
            .map(|client| client.outstanding_requests())
            .sum(),
        uptime: Duration::from_micros(
            u64::try_from(context.clock.elapsed_micros() - status.since).unwrap_or(0),
        ),
        open_files: process::open_file_count(),
        max_open_files: process::max_open_files(),
        connection_drop_probability: context
            .throttles
            .connections
            .read()
            .as_ref()
            .map_or(0.0, ConnectionThrottle::drop_probability),
        tls_handshakes: tls.map_or(0, |tls| tls.handshakes_in_progress()),
        resources,
    }
}

/// Returns the server's quorum details, or `None` if there are none to report, as in read-only
/// mode.
fn peer_report(
    context: &ServerContext,
    status: &ServerStatus,
    mode: ServerMode,
) -> Option<PeerReport> {
    let ensemble = context.config.ensemble.as_ref()?;
    let (members, _) = status.members.as_ref()?;
    let state = status.state.filter(|_| mode != ServerMode::ReadOnly)?;
    let learners = &status.learners;
    let count = |is_counted: &dyn Fn(ServerId, bool) -> bool| {
        learners
            .iter()
            .filter(|(server, follows)| is_counted(*server, *follows))
            .count()
    };
    let keeps_observers = match mode {
        ServerMode::Leader => true,
        ServerMode::Follower => ensemble.settings.observer_master.is_some(),
        ServerMode::Observer | ServerMode::ReadOnly | ServerMode::Standalone => false,
    };
    let votes = |server| members.is_voter(server);
    Some(PeerReport {
        state,
        quorum_size: members.voters().count(),
        leader: status.upstream,
        synced_observers: keeps_observers.then(|| count(&|_, follows| !follows)),
        leading: (mode == ServerMode::Leader).then(|| LeaderReport {
            learners: learners.len(),
            synced_followers: count(&|server, follows| follows && votes(server)),
            synced_non_voting_followers: count(&|server, follows| follows && !votes(server)),
            pending_syncs: status.pending_syncs,
        }),
    })
}

/// Returns a report for each open connection.
pub fn connection_reports(context: &ServerContext) -> Vec<ConnectionReport> {
    let report = |client: &Arc<ClientHandle>| ConnectionReport {
        peer: client.address,
        is_secure: client.port == ClientPortKind::Secure,
        established_ms: client.established_ms,
        interest: u8::from(!client.is_read_paused() && client.session_id().is_some()),
        queued: client.outstanding_requests(),
        session: client.session_id().map(|id| SessionReport {
            id,
            timeout_ms: client.timeout_ms(),
        }),
        stats: client.with_stats(|stats| stats.clone()),
    };
    context
        .clients
        .table
        .open_connections()
        .iter()
        .map(report)
        .collect()
}

/// Returns the effective configuration.
pub fn config_report(
    context: &ServerContext,
    status: &ServerStatus,
    mode: ServerMode,
) -> ConfReport {
    let config = &*context.current_config();
    let absolute = |dir: &Path| std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let member = |own| {
        let (members, role) = status.members.as_ref()?;
        Some(member_report(own, members, *role, mode))
    };
    let listen = config.client.as_ref();
    ConfReport {
        client_port: listen.map(|listen| listen.port),
        secure_client_port: secure_port(config),
        data_dir: absolute(&context.storage.dirs.snap),
        data_log_dir: absolute(&context.storage.dirs.log),
        sizes: data_directory_sizes(context),
        tick: config.sessions.tick,
        max_client_connections: usize::try_from(config.limits.max_client_connections).unwrap_or(0),
        min_session_timeout: config.sessions.min_timeout,
        max_session_timeout: config.sessions.max_timeout,
        backlog: listen.and_then(|listen| listen.backlog),
        member: config.ensemble.as_ref().and_then(member),
    }
}

fn secure_port(config: &Config) -> Option<u16> {
    let listen = config.tls.client.as_ref()?.listen.as_ref()?;
    Some(listen.port)
}

fn member_report(
    ensemble: &EnsembleSettings,
    members: &EnsembleConfig,
    role: MemberRole,
    mode: ServerMode,
) -> MemberReport {
    let own = members.members.get(&ensemble.id);
    MemberReport {
        id: ensemble.id,
        init_limit: ensemble.settings.init_limit.count,
        sync_limit: ensemble.settings.sync_limit.count,
        addresses: own.map_or_else(Vec::new, |own| own.addresses.clone()),
        role,
        membership: (mode != ServerMode::ReadOnly).then(|| members.clone()),
    }
}

/// Returns the sizes of the data directories.
pub fn data_directory_sizes(context: &ServerContext) -> DirectorySizes {
    let size = |dir| directory_size(dir).unwrap_or_default();
    DirectorySizes {
        data: size(&context.storage.dirs.snap),
        log: size(&context.storage.dirs.log),
    }
}

/// Returns the sessions and connections, without the ephemeral znodes.
pub(crate) async fn list_sessions(
    context: &ServerContext,
    core_tx: &mpsc::Sender<CoreMessage>,
) -> SessionDump {
    let (reply, sessions) = oneshot::channel();
    let sent = core_tx.send(CoreMessage::Sessions(reply)).await;
    let sessions = match sent {
        Ok(()) => sessions.await.unwrap_or_default(),
        Err(_) => TrackedSessions::default(),
    };
    let now = wall_ms();
    let since_start = context.clock.now().monotonic_ms;
    let by_date = |buckets: BTreeMap<MonotonicMs, Vec<SessionId>>| {
        let dates = buckets.into_iter();
        dates
            .map(|(at, ids)| (now + (at - since_start), ids))
            .collect()
    };
    let global = match sessions.global {
        Some(buckets) => GlobalSessions::ByExpiry(by_date(buckets)),
        None => GlobalSessions::ByTimeout(context.storage.database.read().sessions.clone()),
    };
    let mut connections: BTreeMap<i64, Vec<_>> = BTreeMap::new();
    let tick_ms = i64::try_from(context.config.sessions.tick.as_millis()).unwrap_or(i64::MAX);
    for client in context.clients.table.open_connections() {
        let time_limit = match client.session_id() {
            Some(_) => i64::from(client.timeout_ms()),
            None => i64::try_from(context.config.limits.sessionless_timeout.as_millis())
                .unwrap_or(i64::MAX),
        };
        let bucket = (now.saturating_add(time_limit) / tick_ms).saturating_add(1) * tick_ms;
        let session = client.session_id().unwrap_or(SessionId::NONE);
        connections
            .entry(bucket)
            .or_default()
            .push((client.address, session));
    }
    SessionDump {
        local: sessions.local.map(by_date),
        global,
        connections,
    }
}

fn sessions_by_client(context: &ServerContext) -> BTreeMap<ox_session::ClientId, SessionId> {
    let clients = context.clients.table.open_connections();
    clients
        .iter()
        .filter_map(|client| Some((client.id, client.session_id()?)))
        .collect()
}

/// Returns the total size of the files in `directory`, excluding subdirectories. Files that are
/// deleted during the scan are ignored.
fn directory_size(directory: &Path) -> io::Result<u64> {
    let mut size = 0;
    for entry in fs::read_dir(directory)? {
        match entry?.metadata() {
            Ok(metadata) if metadata.is_file() => size += metadata.len(),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_size_excludes_subdirectories() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("snapshot.0"), [0; 10]).unwrap();
        fs::write(directory.path().join("log.1"), [0; 5]).unwrap();
        fs::create_dir(directory.path().join("below")).unwrap();
        fs::write(directory.path().join("below/file"), [0; 3]).unwrap();
        assert_eq!(directory_size(directory.path()).unwrap(), 15);
        assert!(directory_size(&directory.path().join("nowhere")).is_err());
    }
}
