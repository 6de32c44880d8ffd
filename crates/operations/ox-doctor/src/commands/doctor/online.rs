//! Runs the online checks on the servers that addresses and `zoo.cfg` files name.
//!
//! Invariant: the files of a `zoo.cfg` can be checked without access to its server, so an online
//! check that is skipped affects the exit code only if an address was given.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use ox_admin::cluster::{AdminToken, ClusterStatus};
use ox_cluster::fetch_refusals;
use ox_command::access::{ClientOptions, ServerTarget, locate_client_port};
use ox_command::target::CheckTarget;
use ox_config::{Config, ProblemKind, read_data_dir};
use ox_proto::Endpoint;
use ox_server::events::RefusalReason;
use ox_server::health::Problem;
use ox_toolkit::oxkeeper_process::{OxkeeperProcess, is_draft_config};
use ox_toolkit::time::format_local_time;

use super::network::TcpNetwork;
use crate::Id;
use crate::check::is_for_this_host;
use crate::ensemble::{FileSettings, NamedServer, check_ensemble};
use crate::finding::Finding;
use crate::report::DiagnosticReport;

/// How long a refused connection is reported.
const RECENT_MINUTES: i64 = 10;

/// The same for a four-letter word, which is recorded only once per hour.
const REFUSED_WORD_MINUTES: i64 = 60 + RECENT_MINUTES;

const MAX_REFUSAL_NOTES: usize = 5;

/// Returns the findings, and the statuses whose problems remain to be reported.
pub(super) fn check_servers(
    targets: &[CheckTarget],
    options: &ClientOptions,
    now_ms: i64,
) -> Result<(DiagnosticReport, Vec<ClusterStatus>), String> {
    let mut report = DiagnosticReport::default();
    let (mut addresses, mut configs, mut lines) = (Vec::new(), Vec::new(), None);
    for target in targets {
        match target {
            CheckTarget::Servers(servers) => addresses.extend_from_slice(servers),
            CheckTarget::Config(path, config) => {
                lines = lines.or(config.ensemble.as_ref().map(|ensemble| &ensemble.members));
                match locate_server(path, config, options) {
                    Ok(at) => configs.push((
                        path,
                        Some(config),
                        find_running_dir(path).unwrap_or_else(|| config.data_dir.clone()),
                        at,
                    )),
                    Err(why) => report.notes.push(describe_skipped(path, &why)),
                }
            }
            // An Oxkeeper server may still be running with the file's earlier contents.
            CheckTarget::InvalidConfig(path, errors) if path.is_file() => {
                let mut kinds = errors.problems.iter().map(|problem| &problem.kind);
                let lacks_id = kinds.any(|kind| matches!(kind, ProblemKind::MissingMyId(_)));
                let is_running = OxkeeperProcess::find_started_with(path).is_some();
                if let Some(data_dir) = find_running_dir(path).or_else(|| read_data_dir(path))
                    && (lacks_id || is_running || data_dir.join(AdminToken::FILE_NAME).exists())
                    && let Ok((at, _)) = locate_client_port(&path.to_string_lossy(), options)
                {
                    configs.push((path, None, data_dir, at));
                }
            }
            _ => {}
        }
    }
    let mut network = match (&addresses[..], &configs[..]) {
        ([], []) => return Ok((report, Vec::new())),
        ([], [(path, ..), ..]) => match ServerTarget::from_config(&path.to_string_lossy(), options)
        {
            Ok(target) => TcpNetwork::with_settings(target.words, target.session, target.digests),
            Err(why) => {
                report.notes.push(describe_skipped(path, &why));
                return Ok((report, Vec::new()));
            }
        },
        _ => TcpNetwork::new(options)?,
    };
    let mut servers = Vec::from_iter(addresses.iter().cloned().map(NamedServer::from));
    for (path, config, data_dir, at) in &configs {
        if let Ok(token) = AdminToken::read(&data_dir.join(AdminToken::FILE_NAME)) {
            network.tokens.insert(at.clone(), token);
        }
        // The files of several hosts all lead to the same local port.
        let is_unique = configs.iter().filter(|(.., other)| other == at).count() == 1;
        let id = config.and_then(|config| Some(config.ensemble.as_ref()?.id));
        servers.push(NamedServer {
            at: at.clone(),
            id: id.filter(|_| is_unique),
            is_from_config: true,
            file: config
                .filter(|_| is_unique)
                .map(|config| FileSettings::new(path, config, is_draft_config(path, data_dir))),
        });
    }
    let statuses = check_ensemble(&servers, lines, &network, &mut report);
    let members = statuses.iter().flat_map(|status| &status.members);
    let mut problems = members.flat_map(|member| &member.problems);
    report.has_former_member =
        problems.any(|problem| matches!(problem, Problem::FormerMember { .. }));
    if let Some(why) = network.describe_missing_tls(&addresses) {
        (report.findings, report.unchecked) = (Vec::new(), vec![why]);
    }
    if let Some((path, ..)) = configs.first() {
        report_refusals(path, now_ms, &mut report);
    }
    if addresses.is_empty() {
        report.notes.append(&mut report.unchecked);
    }
    Ok((report, statuses))
}

/// Reports the latest refusal of each kind and host in the members' events.
fn report_refusals(config: &Path, now_ms: i64, report: &mut DiagnosticReport) {
    let since_ms = |minutes| now_ms - minutes * 60_000;
    // The other checks report a member that does not respond.
    let refusals = fetch_refusals(config, since_ms(REFUSED_WORD_MINUTES)).unwrap_or_default();
    let mut reported = HashSet::new();
    let mut notes = Vec::new();
    for (reason, event) in refusals.into_iter().rev() {
        let Some(host) = event.client.map(|client| client.ip()) else {
            continue;
        };
        let word = (reason == RefusalReason::NotWhitelisted).then(|| event.message.clone());
        let is_recent = word.is_some() || event.time_ms >= since_ms(RECENT_MINUTES);
        if !is_recent || !reported.insert((reason, host, word)) {
            continue;
        }
        let time = format_local_time(event.time_ms);
        let text = format!("{host} was refused at {time}: {}", event.message);
        match reason {
            RefusalReason::HostConnectionLimit => {
                let text =
                    format!("{host} reached maxClientCnxns in the last {RECENT_MINUTES} minutes");
                report.findings.push(Finding::new_warning(Id::Conn1, text));
            }
            RefusalReason::ClientAhead => report
                .findings
                .push(Finding::new_warning(Id::Client1, text)),
            _ => notes.push(text),
        }
    }
    if notes.len() > MAX_REFUSAL_NOTES {
        notes.truncate(MAX_REFUSAL_NOTES);
        notes.push("'oxkeeper cluster events zoo.cfg' lists more refusals".to_owned());
    }
    report.notes.extend(notes);
}

/// Returns the `dataDir` of the server that was started with the file `path`, which may have been edited.
fn find_running_dir(path: &Path) -> Option<PathBuf> {
    let mut dirs = OxkeeperProcess::find_started_with(path)?
        .data_dir_candidates()
        .into_iter();
    dirs.find(|dir| dir.join(AdminToken::FILE_NAME).exists())
}

fn locate_server(
    path: &Path,
    config: &Config,
    options: &ClientOptions,
) -> Result<Endpoint, String> {
    if !is_for_this_host(config) {
        return Err("its dataDir or its address is not on this host".to_owned());
    }
    if !path.is_file() {
        return Err("the configuration is not a regular file".to_owned());
    }
    Ok(locate_client_port(&path.to_string_lossy(), options)?.0)
}

fn describe_skipped(path: &Path, why: &str) -> String {
    format!("the server of {} was not queried: {why}", path.display())
}
