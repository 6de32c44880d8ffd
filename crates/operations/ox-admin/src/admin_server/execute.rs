//! Executes AdminServer commands against the running server.
//!
//! Source: `Commands.java`; operations.md 4.2.

use std::sync::atomic::Ordering;
use std::time::UNIX_EPOCH;

use hyper::Request;
use hyper::body::Incoming;
use hyper::header::HeaderMap;
use ox_metrics::{ConnectionStats, data_state};
use ox_replica::ServerMode;
use ox_server::four_letter::RuntimeEnvironment;
use ox_server::service::reports::SteppedReport;
use ox_server::service::{ServerContext, ServerStatus, reports};
use ox_txnlog::list_snapshots;
use serde_json::{Value, json as value};

use super::command::Command;
use super::error::CommandError;
use super::{AdminServer, authorization, observers, restore, shed};
use crate::http::{RemoteClient, RequestBody};
use crate::json::{self, DetailLevel, ResponseFields};

/// Returns an error unless the server is serving and the caller is authorized.
pub(super) fn require_serving_and_authorized(
    server: &AdminServer,
    command: Command,
    remote_client: &RemoteClient,
    headers: &HeaderMap,
) -> Result<(), CommandError> {
    let status = server.context.status.lock().clone();
    require_serving(&status)?;
    authorization::authorize(server, command, remote_client, headers)
}

fn require_serving(status: &ServerStatus) -> Result<ServerMode, CommandError> {
    let error = "This ZooKeeper instance is not currently serving requests";
    status
        .serving_mode()
        .ok_or_else(|| CommandError::with_ok_status(error))
}

/// The result of a command.
pub(super) struct CommandOutput {
    pub(super) fields: ResponseFields,
    /// The value of the last field, if it is written in steps.
    pub(super) report: Option<SteppedReport>,
}

impl CommandOutput {
    fn with_report(mut fields: ResponseFields, name: &str, report: SteppedReport) -> Self {
        fields.push_field(name, value!({}));
        Self {
            fields,
            report: Some(report),
        }
    }
}

/// Executes a command.
pub(super) async fn execute_command(
    server: &AdminServer,
    command: Command,
    remote_client: &RemoteClient,
    request: Request<Incoming>,
) -> Result<CommandOutput, CommandError> {
    let context = &*server.context;
    let status = context.status.lock().clone();
    let serving = || require_serving(&status);
    let metrics = &context.metrics;
    let fields = match command {
        Command::Configuration => {
            json::configuration_json(&reports::config_report(context, &status, serving()?))
        }
        Command::Connections => {
            serving()?;
            json::connections_json(&reports::connection_reports(context), DetailLevel::Full)
        }
        Command::ConnectionStatReset => {
            serving()?;
            for client in context.clients.table.open_connections() {
                client.with_stats(ConnectionStats::reset);
            }
            ResponseFields::default()
        }
        Command::Dirs => {
            serving()?;
            let sizes = reports::data_directory_sizes(context);
            ResponseFields::from([("datadir_size", sizes.data), ("logdir_size", sizes.log)])
        }
        Command::Dump => {
            serving()?;
            return Ok(CommandOutput::with_report(
                json::session_expiries_json(&server.core.list_sessions().await),
                "session_id_to_ephemeral_paths",
                SteppedReport::ephemerals(context).0,
            ));
        }
        Command::Environment => json::environment_json(&RuntimeEnvironment::current()),
        Command::GetTraceMask => trace_mask_response(context),
        Command::SetTraceMask => {
            let mask = parse_trace_mask(request.uri().query().unwrap_or_default())?;
            context
                .diagnostics
                .trace_mask
                .store(mask, Ordering::Relaxed);
            trace_mask_response(context)
        }
        Command::Hash => {
            serving()?;
            json::digests_json(context.storage.database.read().digests.iter())
        }
        Command::InitialConfiguration => {
            serving()?;
            let text = context.config.redacted.file.as_deref();
            let text = text.filter(|_| context.config.ensemble.is_none());
            ResponseFields::from([("initial_configuration", value!(text))])
        }
        Command::IsReadOnly => {
            ResponseFields::from([("read_only", serving()? == ServerMode::ReadOnly)])
        }
        Command::LastSnapshot => {
            serving()?;
            last_snapshot_response(context)
        }
        Command::Leader => {
            serving()?;
            let own = context.config.ensemble.as_ref().map(|ensemble| ensemble.id);
            let (Some(leader), Some(own), Some((members, _))) =
                (status.leader, own, &status.members)
            else {
                return Err(CommandError::with_ok_status("server is not initialized"));
            };
            json::leader_json(leader, own, members)
        }
        Command::Monitor => {
            let mut fields = json::monitor_json(
                &reports::server_report(context, &status, serving()?),
                metrics,
            );
            for (key, value) in data_state::monitor_fields(&status.data) {
                fields.push_field(key, Value::String(value));
            }
            fields
        }
        Command::ObserverConnectionStatReset => {
            serving()?;
            server.core.reset_observer_stats().await;
            ResponseFields::default()
        }
        Command::Observers => {
            serving()?;

            observers::list_observers(&server.core.observer_reports().await)
        }
        Command::Restore => {
            require_serving_and_authorized(server, command, remote_client, request.headers())?;
            let body = RequestBody::new(request.into_body(), server.settings.idle_timeout);
            restore::handle_restore_command(server, body).await?
        }
        Command::Ruok => {
            serving()?;
            ResponseFields::default()
        }
        Command::ServerStats => {
            let report = reports::server_report(context, &status, serving()?);
            json::server_stats_json(&report, metrics, reports::data_directory_sizes(context))
        }
        Command::Stats => {
            let report = reports::server_report(context, &status, serving()?);
            let connections = reports::connection_reports(context);
            json::stats_json(
                &report,
                metrics,
                reports::data_directory_sizes(context),
                &connections,
            )
        }
        Command::StatReset => {
            serving()?;
            context.metrics.reset();
            ResponseFields::default()
        }
        Command::ShedConnections => {
            require_serving_and_authorized(server, command, remote_client, request.headers())?;
            let body = RequestBody::new(request.into_body(), server.settings.idle_timeout);
            shed::shed_connections(context, body).await?
        }
        // Handled by the router, because the response is a file.
        Command::Snapshot => ResponseFields::default(),
        Command::SystemProperties => {
            let mut fields = ResponseFields::default();
            for (name, value) in &context.config.redacted.properties {
                fields.push_field(name, value.as_str());
            }
            fields
        }
        Command::VotingView => {
            serving()?;
            json::voting_view_json(status.members.as_ref().map(|(members, _)| &**members))
        }
        Command::WatchSummary => {
            serving()?;
            json::watch_summary_json(context.storage.database.read().watches.data_watch_counts())
        }
        Command::Watches => {
            serving()?;
            return Ok(CommandOutput::with_report(
                ResponseFields::default(),
                "session_id_to_watched_paths",
                SteppedReport::watches_by_session(context),
            ));
        }
        Command::WatchesByPath => {
            serving()?;
            return Ok(CommandOutput::with_report(
                ResponseFields::default(),
                "path_to_session_ids",
                SteppedReport::watches_by_path(context),
            ));
        }
        Command::Zabstate => {
            let mode = status
                .serving_mode()
                .filter(|&mode| mode != ServerMode::ReadOnly);
            let own = context.config.ensemble.as_ref().map(|ensemble| ensemble.id);
            let members = status.members.as_ref().filter(|_| mode.is_some());
            let own = own.zip(members.map(|(members, _)| &**members));
            let last = context.storage.database.read().tree.last_zxid();
            json::zab_state_json(own, mode == Some(ServerMode::Leader), last)
        }
    };
    Ok(CommandOutput {
        fields,
        report: None,
    })
}

fn trace_mask_response(context: &ServerContext) -> ResponseFields {
    ResponseFields::from([(
        "tracemask",
        context.diagnostics.trace_mask.load(Ordering::Relaxed),
    )])
}

/// Parses the `traceMask` query parameter.
fn parse_trace_mask(query: &str) -> Result<i64, CommandError> {
    const USAGE_MESSAGE: &str = "setTraceMask requires long traceMask argument";
    let mut parameters = query.split('&');
    let given = parameters.find_map(|parameter| parameter.strip_prefix("traceMask="));
    let given = given.ok_or_else(|| CommandError::with_ok_status(USAGE_MESSAGE))?;
    let mask = given.parse();
    mask.map_err(|_| CommandError::with_ok_status(format!("{USAGE_MESSAGE}, got {given}")))
}

/// Returns the zxid and modification time of the latest snapshot. The zxid is parsed from the file
/// name, and the time is in Unix seconds.
fn last_snapshot_response(context: &ServerContext) -> ResponseFields {
    let found = list_snapshots(&context.storage.dirs).unwrap_or_default();
    let newest = found.into_iter().next();
    let written = newest.as_ref().and_then(|file| {
        let time = file.path.metadata().ok()?.modified().ok()?;
        Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs())
    });
    let zxid = newest.map_or(-1, |file| file.zxid.0);
    ResponseFields::from([
        ("zxid", value!(format!("{zxid:x}"))),
        ("timestamp", written.map_or(value!(-1), Value::from)),
    ])
}
