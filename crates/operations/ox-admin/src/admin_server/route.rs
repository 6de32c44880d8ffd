//! Routes AdminServer requests to commands and to the console.
//!
//! Requests for which Apache ZooKeeper returns an internal error page get a specific status code
//! here. Source: `JettyAdminServer.CommandServlet`; operations.md 4.1.

use std::sync::Arc;
use std::{io, iter};

use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};
use ox_config::ConsoleAccess;
use serde_json::Value;

use super::command::Command;
use super::error::CommandError;
use super::execute::{self, CommandOutput};
use super::{AdminServer, snapshot};
use crate::console;
use crate::health::{Probe, handle_probe};
use crate::http::{HttpResponse, HttpService, RemoteClient, ResponseContent, RouteTable};
use crate::json::{self, ResponseFields, SteppedJson};

const ALLOWED_METHODS: &str = "GET, HEAD, OPTIONS, POST";
const JSON_CONTENT_TYPE: &str = "application/json";
const HTML_CONTENT_TYPE: &str = "text/html; charset=utf-8";

#[derive(Clone, Copy)]
enum AdminRoute {
    Root,
    Console,
    Probe(Probe),
    Commands,
}

impl HttpService for AdminServer {
    const NAME: &str = "AdminServer";

    async fn handle(&self, from: &RemoteClient, request: Request<Incoming>) -> HttpResponse {
        route_request(self, from, request).await
    }
}

async fn route_request(
    server: &AdminServer,
    remote_client: &RemoteClient,
    request: Request<Incoming>,
) -> HttpResponse {
    let path = request.uri().path().to_owned();
    let commands = format!("{}/*", server.settings.url);
    let routes = [
        ("/", AdminRoute::Root),
        ("/console/*", AdminRoute::Console),
        ("/livez", AdminRoute::Probe(Probe::Liveness)),
        ("/readyz", AdminRoute::Probe(Probe::Readiness)),
        (&commands, AdminRoute::Commands),
    ];
    let routes = RouteTable(match server.settings.console {
        ConsoleAccess::Off => &routes[2..],
        ConsoleAccess::Read | ConsoleAccess::Write => &routes,
    });
    match routes.match_path(&path) {
        Some((AdminRoute::Root, _)) => console::redirect_to_console(),
        Some((AdminRoute::Console, below)) => {
            console::handle_console_request(&server.console, below, remote_client, request).await
        }
        Some((AdminRoute::Probe(probe), _)) => {
            handle_probe(&server.context, probe, request.method())
        }
        Some((AdminRoute::Commands, name)) => {
            handle_command(server, name.trim_start_matches('/'), remote_client, request).await
        }
        None => routes.not_found(),
    }
}

async fn handle_command(
    server: &AdminServer,
    name: &str,
    remote_client: &RemoteClient,
    request: Request<Incoming>,
) -> HttpResponse {
    match *request.method() {
        Method::GET | Method::HEAD | Method::POST => {}
        Method::OPTIONS => {
            return HttpResponse::with_allowed_methods(StatusCode::OK, ALLOWED_METHODS);
        }
        _ => {
            return HttpResponse::with_allowed_methods(
                StatusCode::METHOD_NOT_ALLOWED,
                ALLOWED_METHODS,
            );
        }
    }
    if name.is_empty() {
        return HttpResponse::new(
            StatusCode::OK,
            HTML_CONTENT_TYPE,
            render_command_list(&server.settings.url),
        );
    }
    let Some(command) = Command::find(name) else {
        let refused = CommandError::new(StatusCode::OK, format!("Unknown command: {name}"));
        return build_json_response(name, Err(refused));
    };
    let requires_post = matches!(command, Command::Restore | Command::ShedConnections);
    if requires_post != (request.method() == Method::POST) {
        return HttpResponse::with_allowed_methods(StatusCode::METHOD_NOT_ALLOWED, ALLOWED_METHODS);
    }
    let result = match command {
        Command::Snapshot => {
            let query = request.uri().query().unwrap_or_default().to_owned();
            let summary = build_json_response(command.name(), Ok(ResponseFields::default()));
            match execute::require_serving_and_authorized(
                server,
                command,
                remote_client,
                request.headers(),
            ) {
                Ok(()) => snapshot::handle_snapshot_command(server, &query, summary).await,
                Err(refused) => Err(refused),
            }
        }
        _ => {
            let result = execute::execute_command(server, command, remote_client, request).await;
            result.and_then(|output| build_command_response(server, command, output))
        }
    };
    result.unwrap_or_else(|refused| {
        record_error(server, command, refused.status);
        // Error responses echo the command name as it was requested, which may be an alias.
        build_json_response(name, Err(refused))
    })
}

fn record_error(server: &AdminServer, command: Command, status: StatusCode) {
    let metrics = &server.context.metrics;
    let (errors, limited) = match command {
        Command::Snapshot => (
            &metrics.snapshot_error_count,
            &metrics.snapshot_rate_limited_count,
        ),
        Command::Restore => (
            &metrics.restore_error_count,
            &metrics.restore_rate_limited_count,
        ),
        _ => return,
    };
    match status {
        StatusCode::TOO_MANY_REQUESTS => limited.add(1),
        // Count an invalid snapshot as an error too, because Apache ZooKeeper returns 500 for it.
        StatusCode::INTERNAL_SERVER_ERROR | StatusCode::BAD_REQUEST => errors.add(1),
        _ => {}
    }
}

/// Returns an HTML list of links to all commands.
fn render_command_list(url: &str) -> String {
    let link = |command: &Command| {
        let name = command.name();
        format!("<a href=\"{url}/{name}\">{name}</a>\n<br/>\n")
    };
    Command::ALL.iter().map(link).collect()
}

fn build_command_response(
    server: &AdminServer,
    command: Command,
    output: CommandOutput,
) -> Result<HttpResponse, CommandError> {
    let mut fields = output.fields;
    let Some(report) = output.report else {
        return Ok(build_json_response(command.name(), Ok(fields)));
    };
    add_outcome(&mut fields, command.name(), Value::Null);
    let mut steps = SteppedJson::new(Arc::clone(&server.context), &fields, report);
    let start = steps
        .step()
        .map_err(|error| CommandError::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()))?;
    let content = if steps.has_ended() {
        ResponseContent::Text(start)
    } else {
        let rest = iter::from_fn(move || {
            (!steps.has_ended()).then(|| steps.step().map_err(io::Error::other))
        });
        ResponseContent::Steps(Box::new(iter::once(Ok(start)).chain(rest)))
    };
    Ok(HttpResponse {
        content,
        ..HttpResponse::new(StatusCode::OK, JSON_CONTENT_TYPE, "")
    })
}

fn add_outcome(fields: &mut ResponseFields, command: &str, error: Value) {
    fields.push_field("command", command);
    fields.push_field("error", error);
}

fn build_json_response(
    command: &str,
    result: Result<ResponseFields, CommandError>,
) -> HttpResponse {
    let (status, mut fields, error) = match result {
        Ok(fields) => (StatusCode::OK, fields, Value::Null),
        Err(CommandError { status, error }) => {
            (status, ResponseFields::default(), Value::String(error))
        }
    };
    add_outcome(&mut fields, command, error);
    HttpResponse::new(status, JSON_CONTENT_TYPE, json::to_json_string(&fields))
}
