//! ClickHouse Keeper's four-letter words, and its variants of `mntr` and `dirs`.
//!
//! A zxid serves as a Raft log index, and its epoch as the term. Source: ClickHouse's
//! `FourLetterCommand.cpp` and `StorageSystemZooKeeperInfo.cpp`.

mod actions;
mod reports;

use std::net::SocketAddr;

use ox_config::KeeperCommand;
use ox_config::four_letter_word::{NOT_SERVING_RESPONSE, format_not_whitelisted};
use ox_replica::ClickHouseExtensions;
use tokio::sync::mpsc;

use crate::clients::message::CoreMessage;
use crate::context::ServerContext;
use actions::AuditedAction;

pub(crate) use actions::forward_snapshot_requests;
pub(crate) use reports::{format_dirs_response, format_mntr_response};

/// Returns the response to a Keeper command from `client`.
pub(crate) async fn execute_command(
    context: &ServerContext,
    extensions: &ClickHouseExtensions,
    core_tx: &mpsc::Sender<CoreMessage>,
    client: SocketAddr,
    command: KeeperCommand,
) -> String {
    tracing::debug!(%client, "Processing {} command", command.name());
    let config = context.current_config();
    if !config.clickhouse.whitelist.contains(&command) {
        return format_not_whitelisted(command.name());
    }
    let begin = |operation| AuditedAction::begin(context, client, operation);
    match command {
        KeeperCommand::Ftfl => {
            let database = context.storage.database.read();
            reports::format_ftfl_response(extensions.offered_features(&database.tree))
        }
        KeeperCommand::Lgif if context.status.lock().has_leader() => {
            reports::format_lgif_response(&context.storage)
        }
        KeeperCommand::Lgif => NOT_SERVING_RESPONSE.to_owned(),
        KeeperCommand::Csnp => match begin("snapshot").finish(actions::request_snapshot(context)) {
            Some(zxid) => zxid.0.to_string(),
            None => "Failed to schedule snapshot creation task.".to_owned(),
        },
        KeeperCommand::Rqld => {
            let action = begin("requestLeadership");
            match action.finish(actions::request_leadership(context).await) {
                Some(()) => "Sent leadership request to leader.",
                None => "Failed to send leadership request to leader.",
            }
            .to_owned()
        }
        KeeperCommand::Ydld => {
            let action = begin("yieldLeadership");
            match action.finish(actions::yield_leadership(context, core_tx).await) {
                Some(()) => "Sent yield leadership request to leader.",
                None => "Failed to send yield leadership request to leader.",
            }
            .to_owned()
        }
    }
}
