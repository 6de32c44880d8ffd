//! Tests the four-letter words against captured Apache ZooKeeper output and against their
//! consumers.
//!
//! The golden files were captured from one server within a few seconds, so most tests share a
//! fixture. See `crates/core/oxkeeper-server/tests/golden/four-letter-words/README.md`.

mod configuration;
mod mntr;
mod monitoring_clients;
mod sessions;
mod simple_commands;
mod state;

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use ox_metrics::monitor::format_mntr_response;
use ox_metrics::*;
use ox_proto::{OpCode, PeerState, ServerId, SessionId, Zxid};
use ox_replica::ServerMode;
use ox_server::four_letter::*;

const FIRST_SESSION: SessionId = SessionId(0x0100_000a_5cf9_0002);
const SECOND_SESSION: SessionId = SessionId(0x0100_000a_5cf9_0003);

fn read_golden_file(name: &str) -> String {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/four-letter-words");
    fs::read_to_string(directory.join(format!("{name}.txt"))).expect("a golden file")
}

/// Compares a response with its golden file, substituting Oxkeeper's version string.
#[track_caller]
fn assert_matches_golden_file(name: &str, actual: &str) {
    let java = "3.8.0-${mvngit.commit.id}, built on 2024-12-29 17:54 UTC";
    assert_eq!(
        actual,
        read_golden_file(name).replace(java, REPORTED_VERSION),
        "{name}"
    );
}

fn loopback_address(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

/// Builds metrics for 55 requests with a minimum latency of 0 ms, an average of 0.7818 ms and a
/// maximum of 3 ms.
fn build_metrics(packets_received: u64, packets_sent: u64) -> Metrics {
    let metrics = Metrics::default();
    metrics.packets_received.add(packets_received);
    metrics.packets_sent.add(packets_sent);
    for latency_ms in [
        1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 3, 3, 3,
    ] {
        metrics.record_writes(latency_ms * 1000, 1);
    }
    metrics.record_reads(0, 28);
    metrics
}

fn build_standalone_report() -> ServerReport {
    ServerReport {
        mode: ServerMode::Standalone,
        peer: None,
        zxid: Zxid(0x37),
        node_count: 10,
        approximate_data_size: 122,
        ephemerals_count: 3,
        watch_count: 3,
        sessions: 2,
        local_sessions: 0,
        connections: 3,
        outstanding: 0,
        uptime: Duration::from_millis(81_032),
        open_files: Some(52),
        max_open_files: Some(20_000),
        connection_drop_probability: 0.0,
        tls_handshakes: 0,
        resources: Default::default(),
    }
}

/// Builds the report for a connection whose last request was `getData`.
fn build_connection_report(
    port: u16,
    session: (SessionId, i64),
    (received, sent): (u64, u64),
    completed_requests: &[CompletedRequest],
) -> ConnectionReport {
    let mut stats = ConnectionStats::default();
    stats.record_received(received);
    stats.record_sent(sent);
    completed_requests
        .iter()
        .for_each(|&completed_requests| stats.record_completed(completed_requests));
    let (id, established_ms) = session;
    let session = Some(SessionReport {
        id,
        timeout_ms: 10_000,
    });
    ConnectionReport {
        peer: loopback_address(port),
        is_secure: false,
        established_ms,
        interest: 1,
        queued: 0,
        session,
        stats,
    }
}

fn build_connection_reports(requester_port: u16) -> [ConnectionReport; 3] {
    let answered = |cxid, at_ms, latency_ms| CompletedRequest {
        op: OpCode::GetData,
        cxid,
        zxid: Zxid(0x37),
        at_ms,
        latency_ms,
    };
    let mut stats = ConnectionStats::default();
    stats.record_received(1);
    [
        build_connection_report(
            60_800,
            (FIRST_SESSION, 1_795_341_305_654),
            (28, 49),
            &[
                answered(1, 0, 2),
                answered(0x1b, 760_039, 0),
                answered(-2, 760_039, 0),
            ],
        ),
        build_connection_report(
            60_816,
            (SECOND_SESSION, 1_795_341_305_668),
            (25, 26),
            &[
                answered(1, 0, 0),
                answered(2, 0, 3),
                answered(0x18, 760_041, 1),
            ],
        ),
        ConnectionReport {
            peer: loopback_address(requester_port),
            is_secure: false,
            established_ms: 0,
            interest: 0,
            queued: 0,
            session: None,
            stats,
        },
    ]
}

/// Builds the status report for a member of the ensembles that produced the golden files.
fn member_report(mode: ServerMode, state: PeerState) -> ServerReport {
    let leading = LeaderReport {
        learners: 2,
        synced_followers: 2,
        synced_non_voting_followers: 0,
        pending_syncs: 0,
    };
    ServerReport {
        mode,
        peer: Some(PeerReport {
            state,
            quorum_size: 3,
            leader: Some(ServerId(3)),
            synced_observers: (mode == ServerMode::Leader).then_some(0),
            leading: (mode == ServerMode::Leader).then_some(leading),
        }),
        zxid: Zxid(0x1_0000_00b5),
        node_count: 11,
        approximate_data_size: 0,
        ephemerals_count: 4,
        watch_count: 1,
        sessions: 4,
        connections: 4,
        ..build_standalone_report()
    }
}

fn build_mntr_fixture() -> (Metrics, String) {
    let metrics = build_metrics(70, 91);
    for size in [91, 16, 91] {
        metrics.client_response_size.record(size);
    }
    metrics.bytes_received_count.add(1902);
    metrics.response_bytes.add(4151);
    metrics.watch_bytes.add(851);
    metrics.connection_request_count.add(2);
    metrics.connection_token_deficit.record_many(0, 2);
    metrics.connection_drop_count.add(2);
    for _ in 0..27 {
        metrics.fsynctime.record(0);
    }
    metrics.node_children_watch_count.record(1);
    for (watches, times) in [(1, 19), (2, 1)] {
        metrics.node_changed_watch_count.record_many(watches, times);
    }
    for (ms, times) in [(0, 6), (1, 18), (2, 3)] {
        metrics.propagation_latency.record_many(ms, times);
    }
    let text = format_mntr_response(&build_standalone_report(), &metrics);
    (metrics, text)
}
