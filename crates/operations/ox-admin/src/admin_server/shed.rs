//! The `shed_connections` command, which disconnects some clients so that they move to other
//! servers.
//!
//! Source: `Commands.ShedConnectionsCommand`.

use hyper::StatusCode;
use ox_server::service::ServerContext;
use serde_json::Value;

use super::error::CommandError;
use crate::http::RequestBody;
use crate::json::ResponseFields;

/// The maximum request body size, in bytes.
const MAX_BODY_SIZE: usize = 4 << 10;

/// Closes the requested percentage of connections, spread evenly over the connection table. Clients
/// can resume their sessions on another server.
pub(super) async fn shed_connections(
    context: &ServerContext,
    body: RequestBody,
) -> Result<ResponseFields, CommandError> {
    let body = body.read_to_end(MAX_BODY_SIZE).await?;
    let percentage = parse_percentage(&body)?;
    let clients = context.clients.table.open_connections();
    let is_due =
        |&(index, _): &(usize, _)| (index + 1) * percentage / 100 > index * percentage / 100;
    let mut shed = 0;
    for (_, client) in clients.iter().enumerate().filter(is_due) {
        client.close_with_message("closing connection: an operator is shedding connections");
        client.wake_task();
        shed += 1;
    }
    tracing::info!("Shed {shed} connections ({percentage}%)");
    Ok(ResponseFields::from([
        ("connections_shed", shed),
        ("percentage_requested", percentage),
    ]))
}

/// Parses the percentage of connections to close from the request body.
fn parse_percentage(body: &[u8]) -> Result<usize, CommandError> {
    let bad_request = |error: &str| CommandError::new(StatusCode::BAD_REQUEST, error.to_owned());
    if body.is_empty() {
        return Err(bad_request("Request body is required"));
    }
    let body: Value = serde_json::from_slice(body)
        .map_err(|error| bad_request(&format!("Request body is not valid JSON: {error}")))?;
    let percentage = body
        .get("percentage")
        .ok_or_else(|| bad_request("Missing required field: percentage"))?;
    let percentage = percentage
        .as_u64()
        .and_then(|number| usize::try_from(number).ok());
    percentage
        .filter(|percentage| (0..=100).contains(percentage))
        .ok_or_else(|| bad_request("Percentage must be between 0 and 100"))
}
