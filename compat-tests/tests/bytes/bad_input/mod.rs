//! Tests how a running server handles malformed input: with an error response or by closing the
//! connection. There is one case per rule (client-protocol.md 1.3, 2.3, 9.2 and 12.3).
//!
//! Other suites cover ensembles, read-only servers and TLS, and `exchanges` covers required
//! authentication.

mod connections;
mod handshakes;
mod identities;
mod records;
mod requests;

use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::wire::{Client, Connection, JuteWriter, ReceiveResult, WAIT_TIMEOUT, multi_body};

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        connections::invalid_frame_length_closes_the_connection,
        handshakes::invalid_handshake_closes_the_connection_silently,
        handshakes::timeouts_are_clamped,
        handshakes::requests_pipelined_after_the_handshake_are_served,
        handshakes::invalid_session_is_rejected_and_disconnected,
        identities::auth_packets,
        identities::ids_in_acls,
        requests::requests_that_close_the_connection,
        requests::invalid_requests_fail_and_keep_the_connection,
        records::records_truncated_at_every_byte,
        records::huge_lengths_and_counts_are_rejected,
        connections::connections_over_the_limit_are_closed,
        connections::half_closed_connections_are_not_counted,
        connections::connection_without_handshake_times_out,
        requests::reserved_and_unknown_opcodes_are_rejected,
    ]
}

fn start_server(
    configure: fn(ServerSetup) -> ServerSetup,
) -> Result<(tempfile::TempDir, Server), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = configure(ServerSetup::new(ServerKind::under_test(), home.path())).start()?;
    Ok((home, server))
}

fn default_settings(setup: ServerSetup) -> ServerSetup {
    setup
}

/// Sends bytes on a new connection, which the server must close without a response.
#[track_caller]
fn assert_closes_silently(description: &str, server: &Server, bytes: &[u8]) {
    let mut connection = Connection::open(server.address()).expect("connect to the server");
    connection.send(bytes);
    assert_eq!(
        connection.receive_frame(WAIT_TIMEOUT),
        ReceiveResult::Closed,
        "{description}"
    );
}

/// Opens a session, sends `bytes`, and asserts that the server closes the connection without a
/// response. See also `assert_closes_silently`.
#[track_caller]
fn assert_session_closes_silently(description: &str, server: &Server, bytes: &[u8]) {
    let mut client = Client::connect(server.address());
    client.connection().send(bytes);
    assert_eq!(
        client.connection().receive_frame(WAIT_TIMEOUT),
        ReceiveResult::Closed,
        "{description}"
    );
}

/// Returns the body of a multi request that contains a single operation.
fn build_single_op_multi_body(opcode: i32, body: &JuteWriter) -> JuteWriter {
    multi_body([(opcode, body.clone())])
}
