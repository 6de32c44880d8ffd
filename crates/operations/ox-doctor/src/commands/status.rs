//! `oxkeeper status`: reports whether a server is serving, and in which mode. Used by
//! `zkServer.sh status` and the image's health check.
//!
//! The port, address and TLS stores come from the configuration, unless `CLIENT_JVMFLAGS` sets
//! other stores, as in Apache ZooKeeper's script. Source: `zkServer.sh`.

use std::io::{ErrorKind, Write};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use ox_admin::cluster::{ClusterStatus, Command};
use ox_cluster::target::{Target, TargetArgs};
use ox_command::access::{self, ClientOptions, TargetKind};
use ox_command::four_letter_word::{query, select_server};
use ox_command::output::write_json_line;
use ox_command::session::block_on;
use ox_command::srvr::{Mode, SrvrResponse};
use ox_command::text::escape_for_display;
use ox_config::ConnectionPurpose;
use ox_proto::Endpoint;
use ox_tls::TlsClient;
use serde_json::json;
use tokio::time::timeout;

use crate::ensemble::ReportedState;

const NO_PORT_MESSAGE: &str =
    "Unable to find either secure or unsecure client port in any configs. Terminating.";
const NO_RESPONSE_MESSAGE: &str = "Error contacting service. It is probably not running.";

/// The time limit for the cluster status. A member waits up to 3 s for the others.
const CLUSTER_STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// The message that Apache ZooKeeper would print, and the cause.
type Failure = (&'static str, String);

#[derive(clap::Args)]
pub struct StatusArgs {
    /// The server's zoo.cfg or client address (default: OXKEEPER_TARGET, or zoo.cfg in the directory
    /// ZOO_CONF_DIR)
    #[arg(value_name = "ZOO.CFG|HOST:PORT")]
    target: Option<String>,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    client: ClientOptions,
}

pub fn run(arguments: &StatusArgs) -> ExitCode {
    let target = arguments.target.clone().unwrap_or_else(default_server);
    let mut out = std::io::stdout();
    let mut server = None;
    // A closed standard output is ignored, because the exit code carries the result.
    let mode = resolve_server(&target, &arguments.client).and_then(|(endpoint, tls)| {
        if !arguments.json {
            let (Endpoint { host, port }, secure) = (&endpoint, tls.is_some());
            let _ = writeln!(
                out,
                "Client port found: {port}. Client address: {host}. Client SSL: {secure}."
            );
        }
        server = Some(endpoint.to_string());
        query_server_mode(&endpoint, tls.as_ref(), || {
            fetch_data_state(&target, &endpoint, &arguments.client)
        })
    });
    // The cause comes first, because monitoring scripts read the last line of both streams.
    if let Err((_, reason)) = &mode {
        eprintln!("{reason}");
    }
    let _ = match &mode {
        _ if arguments.json => {
            let error = mode.as_ref().err().map(|(_, reason)| reason);
            let name = mode.as_ref().ok().map(|mode| mode.as_str());
            let result = json!({ "server": server, "mode": name, "error": error });
            write_json_line(&mut out, &result)
        }
        Ok(mode) => writeln!(out, "Mode: {mode}"),
        Err((text, _)) => writeln!(out, "{text}"),
    };
    match mode {
        Ok(_) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

/// Returns `OXKEEPER_TARGET`, or the default path of `zoo.cfg`.
pub(crate) fn default_server() -> String {
    access::default_target().unwrap_or_else(|| {
        let dir = std::env::var_os("ZOO_CONF_DIR").unwrap_or_else(|| "conf".into());
        let path = ox_container::find_config(Path::new(&dir));
        path.to_string_lossy().into_owned()
    })
}

fn resolve_server(
    target: &str,
    options: &ClientOptions,
) -> Result<(Endpoint, Option<TlsClient>), Failure> {
    let no_port = |reason| (NO_PORT_MESSAGE, reason);
    let load_tls = |sources| {
        let config = options.load(&sources, ConnectionPurpose::FourLetterWord);
        Ok(config.map_err(|reason| (NO_RESPONSE_MESSAGE, reason))?.tls)
    };
    if TargetKind::of(target) == TargetKind::Servers {
        let (servers, sources) = access::locate_servers(target, options).map_err(no_port)?;
        let tls = load_tls(sources)?;
        return Ok((select_server(&servers, tls.as_ref()).map_err(no_port)?, tls));
    }
    let (endpoint, sources) = access::locate_client_port(target, options).map_err(no_port)?;
    load_tls(sources).map(|tls| (endpoint, tls))
}

/// Reads a member's data state from its cluster status, with its token if `target` is its `zoo.cfg`.
fn fetch_data_state(
    target: &str,
    server: &Endpoint,
    options: &ClientOptions,
) -> Option<ReportedState> {
    let member = if TargetKind::of(target) == TargetKind::Servers {
        server.to_string()
    } else {
        target.to_owned()
    };
    let member = Target::resolve(&TargetArgs::new(member, options.clone())).ok()?;
    let request = async { timeout(CLUSTER_STATUS_TIMEOUT, member.execute(&Command::Status)).await };
    let status: ClusterStatus = block_on(request).ok()?.ok()?.ok()?;
    ReportedState::of_reporter(&status)
}

/// Returns the mode in the server's `srvr` response, and prints its data state. `fetch_state`
/// provides that of a member that is not serving, whose `mntr` has no keys.
fn query_server_mode(
    server: &Endpoint,
    tls: Option<&TlsClient>,
    fetch_state: impl FnOnce() -> Option<ReportedState>,
) -> Result<Mode, Failure> {
    let response = query(server, "srvr", tls).map_err(|error| {
        let advice = if tls.is_some() && error.kind() != ErrorKind::ConnectionRefused {
            "\nThe port requires TLS. If the server does not accept its own certificate \
                 as a client certificate, set -Dzookeeper.ssl.keyStore.location and \
                 .password, and the matching trustStore properties, in CLIENT_JVMFLAGS."
        } else {
            ""
        };
        (NO_RESPONSE_MESSAGE, format!("{server}: {error}{advice}"))
    })?;
    let data = query(server, "mntr", tls).ok();
    let mut data = data.and_then(|text| ReportedState::parse(&text));
    let srvr = SrvrResponse::parse(&response);
    if data.is_none() && srvr.is_not_serving {
        data = fetch_state();
    }
    if let Some(data) = &data {
        // Scripts parse standard output, so it must match Apache ZooKeeper's script.
        let _ = writeln!(
            std::io::stderr(),
            "{}.",
            escape_for_display(&data.to_string())
        );
    }
    srvr.mode.ok_or_else(|| {
        let said = response.lines().next().unwrap_or("nothing").escape_debug();
        let verb = if srvr.is_not_serving {
            "is running, but said"
        } else {
            "said"
        };
        let advice = match data.map(|data| data.fault_id()) {
            Some(Some(id)) => format!("\nFor what to do, run: oxkeeper doctor explain {id}"),
            None if srvr.is_not_serving => {
                "\nTo see the data state of an Oxkeeper member, pass its zoo.cfg on its host, as \
                 the server's user."
                    .to_owned()
            }
            _ => String::new(),
        };
        (
            NO_RESPONSE_MESSAGE,
            format!("{server} {verb}: {said}{advice}"),
        )
    })
}
