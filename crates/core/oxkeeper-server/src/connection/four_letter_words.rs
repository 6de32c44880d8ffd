//! Executes four-letter words against the running server.
//!
//! Source: `NIOServerCnxn.checkFourLetterWord`; operations.md 3.

use std::sync::atomic::Ordering;

use jiff::tz::TimeZone;
use ox_config::four_letter_word::{self, FourLetterCommand};
use ox_metrics::{ConnectionStats, data_state, monitor};
use ox_replica::ServerMode;
use tokio::sync::mpsc;

use crate::clickhouse;
use crate::clients::client::ClientHandle;
use crate::clients::message::CoreMessage;
use crate::context::ServerContext;
use crate::four_letter::{self, GroupedText};
use crate::reports::{self, stepped::SteppedReport};

/// The response to a four-letter word.
pub(super) enum CommandResponse {
    Text(String),
    Stepped(SteppedResponse),
}

/// A response that is built while it is sent.
pub(super) struct SteppedResponse {
    /// What has been built and not sent.
    pub(super) output: GroupedText,
    pub(super) report: SteppedReport,
    /// What follows the report.
    pub(super) end: String,
}

impl CommandResponse {
    fn list_watches(report: SteppedReport) -> Self {
        Self::Stepped(SteppedResponse {
            output: GroupedText::for_watches(),
            report,
            end: four_letter::WATCH_LIST_END.to_owned(),
        })
    }
}

/// Returns the response to a four-letter word from `client`. `argument` is the mask for `stmk`.
pub(super) async fn execute_command(
    context: &ServerContext,
    core_tx: &mpsc::Sender<CoreMessage>,
    client: &ClientHandle,
    four_letter_command: FourLetterCommand,
    argument: Option<i64>,
) -> CommandResponse {
    tracing::debug!(client = %client.address, "Processing {} command", four_letter_command.name());
    if !context
        .current_config()
        .four_letter_words
        .is_whitelisted(four_letter_command.name())
    {
        if four_letter_command != FourLetterCommand::TelnetClose {
            context
                .events
                .emit_refused_word(client.address, four_letter_command.name());
        }
        return CommandResponse::Text(four_letter_command.not_whitelisted_response());
    }
    let response = build_response(context, core_tx, four_letter_command, argument).await;
    response.unwrap_or_else(|NotServing| {
        CommandResponse::Text(four_letter_command.not_serving_response().to_owned())
    })
}

/// The command is unavailable because the server is not serving clients.
struct NotServing;

/// Executes a four-letter word and returns its response. Fails if the command requires the server
/// to be serving clients and it is not.
async fn build_response(
    context: &ServerContext,
    core_tx: &mpsc::Sender<CoreMessage>,
    four_letter_command: FourLetterCommand,
    argument: Option<i64>,
) -> Result<CommandResponse, NotServing> {
    let status = context.status.lock().clone();
    let mode = status.serving_mode();
    let serving = mode.ok_or(NotServing);
    let text = match four_letter_command {
        FourLetterCommand::Ruok => four_letter_word::RUOK_RESPONSE.to_owned(),
        FourLetterCommand::Isro => match mode {
            None => four_letter_word::ISRO_NOT_SERVING.to_owned(),
            Some(ServerMode::ReadOnly) => four_letter_word::ISRO_READ_ONLY.to_owned(),
            Some(
                ServerMode::Standalone
                | ServerMode::Leader
                | ServerMode::Follower
                | ServerMode::Observer,
            ) => four_letter_word::ISRO_READ_WRITE.to_owned(),
        },
        FourLetterCommand::Envi => {
            four_letter::format_envi_response(&four_letter::RuntimeEnvironment::current())
        }
        FourLetterCommand::Gtmk => four_letter_word::format_trace_mask(
            context.diagnostics.trace_mask.load(Ordering::Relaxed),
        ),
        FourLetterCommand::Stmk => {
            if let Some(mask) = argument {
                context
                    .diagnostics
                    .trace_mask
                    .store(mask, Ordering::Relaxed);
            }
            four_letter_word::format_trace_mask(
                context.diagnostics.trace_mask.load(Ordering::Relaxed),
            )
        }
        FourLetterCommand::TelnetClose => String::new(),
        FourLetterCommand::Srst => {
            serving?;
            context.metrics.reset();
            four_letter_word::SRST_RESPONSE.to_owned()
        }
        FourLetterCommand::Crst => {
            serving?;
            for client in context.clients.table.open_connections() {
                client.with_stats(ConnectionStats::reset);
            }
            four_letter_word::CRST_RESPONSE.to_owned()
        }
        FourLetterCommand::Srvr => four_letter::format_srvr_response(
            &reports::server_report(context, &status, serving?),
            &context.metrics,
        ),
        FourLetterCommand::Stat => {
            let report = reports::server_report(context, &status, serving?);
            four_letter::format_stat_response(
                &report,
                &context.metrics,
                &reports::connection_reports(context),
            )
        }
        FourLetterCommand::Mntr => {
            let format = match context.clickhouse {
                Some(_) => clickhouse::format_mntr_response,
                None => monitor::format_mntr_response,
            };
            let report = reports::server_report(context, &status, serving?);
            let values = format(&report, &context.metrics);
            if context.current_config().extensions().mntr_data_state {
                values + &data_state::format_mntr_lines(&status.data)
            } else {
                values
            }
        }
        FourLetterCommand::Conf => {
            four_letter::format_conf_response(&reports::config_report(context, &status, serving?))
        }
        FourLetterCommand::Cons => {
            serving?;
            four_letter::format_cons_response(&reports::connection_reports(context))
        }
        FourLetterCommand::Dirs => {
            serving?;
            let sizes = reports::data_directory_sizes(context);
            match context.clickhouse {
                Some(_) => clickhouse::format_dirs_response(sizes),
                None => four_letter::format_dirs_response(sizes),
            }
        }
        FourLetterCommand::Hash => {
            serving?;
            four_letter::format_hash_response(context.storage.database.read().digests.iter())
        }
        FourLetterCommand::Dump => {
            serving?;
            let zone = TimeZone::try_system().unwrap_or(TimeZone::UTC);
            let sessions = reports::list_sessions(context, core_tx).await;
            let (report, owner_count) = SteppedReport::ephemerals(context);
            let start = four_letter::format_dump_start(&sessions, owner_count, &zone);
            return Ok(CommandResponse::Stepped(SteppedResponse {
                output: GroupedText::for_ephemerals(start),
                report,
                end: four_letter::format_dump_end(&sessions, &zone),
            }));
        }
        FourLetterCommand::Wchs => {
            serving?;
            four_letter::format_wchs_response(
                context.storage.database.read().watches.data_watch_counts(),
            )
        }
        FourLetterCommand::Wchc => {
            serving?;
            let report = SteppedReport::watches_by_session(context);
            return Ok(CommandResponse::list_watches(report));
        }
        FourLetterCommand::Wchp => {
            serving?;
            let report = SteppedReport::watches_by_path(context);
            return Ok(CommandResponse::list_watches(report));
        }
    };
    Ok(CommandResponse::Text(text))
}
