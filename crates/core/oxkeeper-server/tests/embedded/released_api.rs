//! Uses released types in the ways that a new field or variant would break: complete literals,
//! `..base` and matches without a wildcard.
//!
//! If this file stops compiling, restore the type instead of editing the file.

use std::time::Duration;

use ox_client::{ConnectOptions, SessionState};
use ox_server::config::four_letter_word::FourLetterCommand as Word;
use ox_server::config::{KeeperCommand, LimitSettings, OverloadSettings};
use ox_server::service::ServerStatus;
use ox_server::{Config, ConfigBuilder, ReloadReport, ServeError, Server, ServerMode};

#[tokio::test]
async fn server_runs_with_a_config_built_from_literals() -> Result<(), Box<dyn std::error::Error>> {
    let data = tempfile::tempdir()?;
    let builder = ConfigBuilder::new(data.path()).set_option("4lw.mntr.dataState", false);
    let config = Config {
        limits: LimitSettings {
            global_outstanding: 1000,
            jute_extra_size: 1 << 20,
            jute_max_buffer: 1 << 20,
            max_client_connections: 0,
            max_connections: 0,
            sessionless_timeout: Duration::from_secs(10),
            tcp_keep_alive: false,
        },
        overload: OverloadSettings {
            disk_threshold: None,
            ephemerals_per_session: None,
            memory_limit: Some(0),
            watches_per_session: None,
        },
        ..builder.build()?
    };
    assert!(!config.reporting().mntr_data_state);
    let server = Server::start(config.clone()).await?;
    let ReloadReport {
        applied,
        needs_restart,
    } = server.reload(config);
    assert_eq!((applied.len(), needs_restart.len()), (0, 0));
    Ok(server.shutdown().await?)
}

#[expect(dead_code, reason = "it only has to compile")]
fn build_literals(options: ConnectOptions, status: ServerStatus) -> (ConnectOptions, ServerStatus) {
    let options = ConnectOptions {
        read_only: true,
        ..options
    };
    let status = ServerStatus {
        data: status.data,
        electing_since: None,
        epoch: 0,
        leader: None,
        learners: Vec::new(),
        local_sessions: 0,
        members: None,
        mode: None,
        pending_syncs: 0,
        serves: false,
        since: 0,
        state: None,
    };
    (options, status)
}

#[expect(dead_code, reason = "it only has to compile")]
#[rustfmt::skip]
fn match_exhaustively(
    mode: ServerMode,
    state: SessionState,
    error: &ServeError,
    (word, command): (Word, KeeperCommand),
) {
    let (ServerMode::Follower | ServerMode::Leader | ServerMode::Observer | ServerMode::ReadOnly
        | ServerMode::Standalone) = mode;
    let (SessionState::AuthFailed | SessionState::Closed | SessionState::Connected
        | SessionState::ConnectedReadOnly | SessionState::Connecting | SessionState::Expired) = state;
    let (ServeError::AdminServer { .. } | ServeError::AuditLog { .. } | ServeError::Backup { .. }
        | ServeError::Bind { .. } | ServeError::Dirs(_) | ServeError::Load(_)
        | ServeError::Metrics { .. } | ServeError::Ports(_) | ServeError::Snapshot(_)
        | ServeError::Start(_) | ServeError::Tls(_)) = error;
    let (Word::Conf | Word::Cons | Word::Crst | Word::Dirs | Word::Dump | Word::Envi | Word::Gtmk
        | Word::Hash | Word::Isro | Word::Mntr | Word::Ruok | Word::Srst | Word::Srvr | Word::Stat
        | Word::Stmk | Word::TelnetClose | Word::Wchc | Word::Wchp | Word::Wchs) = word;
    let (KeeperCommand::Csnp | KeeperCommand::Ftfl | KeeperCommand::Lgif | KeeperCommand::Rqld
        | KeeperCommand::Ydld) = command;
}
