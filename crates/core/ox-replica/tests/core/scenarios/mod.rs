//! Tests for what clients of a standalone server observe, and in which order.
//!
//! An expected line is either `log <zxid>` for an appended record, or client output: `<client>:
//! <xid> @<zxid> <response>`, a watch event, `session`, `refused`, `close`, or `release` when the
//! client ID becomes free. Source: client-protocol.md 3.4, 4.3, 4.7, 5.3, 7, 10 and 11.

mod limits;
mod multi;
mod order;
mod overload;
mod quotas;
mod reaper;
mod sessions;
mod watches;

use crate::server::*;

/// Runs `script` against a server with two clients and asserts that the output matches
/// `transcript`. Transactions 1 and 2 create the client sessions.
#[track_caller]
fn assert_scenario_transcript(script: impl FnOnce(&mut TestServer), transcript: &[&str]) {
    let mut server = TestServer::new();
    server.connect(1);
    server.connect(2);
    script(&mut server);
    server.assert_transcript(transcript);
}
