//! `srvr`, `stat` and `cons`: the server summary, its role and its connections.

use ox_config::four_letter_word::ISRO_READ_ONLY;
use ox_metrics::*;
use ox_proto::{PeerState, Zxid};
use ox_replica::ServerMode;
use ox_server::four_letter::*;

use crate::four_letter_words::{
    assert_matches_golden_file, build_connection_reports, build_metrics, build_mntr_fixture,
    build_standalone_report, loopback_address, member_report, read_golden_file,
};

#[test]
fn srvr_matches_apache() {
    assert_matches_golden_file(
        "standalone.srvr",
        &format_srvr_response(&build_standalone_report(), &build_metrics(65, 86)),
    );
}

#[test]
fn stat_matches_apache() {
    assert_matches_golden_file(
        "standalone.stat",
        &format_stat_response(
            &build_standalone_report(),
            &build_metrics(66, 87),
            &build_connection_reports(60_882),
        ),
    );
}

/// Returns metrics with the given latency sum, count and maximum.
fn member_metrics(
    received: u64,
    sent: u64,
    (sum, count, min, max): (u64, u64, u64, u64),
) -> Metrics {
    let metrics = Metrics::default();
    metrics.packets_received.add(received);
    metrics.packets_sent.add(sent);
    let between = count.saturating_sub(2);
    if 0 < count {
        metrics.latency.record(min);
        metrics.latency.record(max);
    }
    let rest = sum - if 0 < count { min + max } else { 0 };
    for place in 0..between {
        metrics
            .latency
            .record(rest / between + u64::from(place < rest % between));
    }
    metrics
}

#[test]
fn leader_reports_proposal_sizes() {
    let leader = member_report(ServerMode::Leader, PeerState::Leading);
    let metrics = || {
        let metrics = member_metrics(221, 245, (396, 211, 0, 21));
        for size in [48, 111, 71] {
            metrics.proposal_size.record(size);
        }
        metrics
    };
    assert_matches_golden_file("leader.srvr", &format_srvr_response(&leader, &metrics()));
    let brief = |port, interest, received, sent| {
        let mut stats = ConnectionStats::default();
        stats.record_received(received);
        stats.record_sent(sent);
        ConnectionReport {
            peer: loopback_address(port),
            is_secure: false,
            established_ms: 0,
            interest,
            queued: 0,
            session: None,
            stats,
        }
    };
    let connections = [
        brief(42_914, 1, 34, 56),
        brief(42_924, 1, 25, 27),
        brief(42_928, 1, 152, 153),
        brief(43_006, 0, 1, 0),
    ];
    let metrics = metrics();
    metrics.packets_received.add(1);
    metrics.packets_sent.add(1);
    assert_matches_golden_file(
        "leader.stat",
        &format_stat_response(&leader, &metrics, &connections),
    );
    // Before the first proposal.
    let text = format_srvr_response(&leader, &Metrics::default());
    assert!(text.ends_with("\nProposal sizes last/min/max: -1/-1/-1\n"));
}

#[test]
fn learners_report_their_mode() {
    let follower = ServerReport {
        connections: 2,
        ..member_report(ServerMode::Follower, PeerState::Following)
    };
    let metrics = member_metrics(13, 13, (13, 3, 2, 6));
    assert_matches_golden_file("follower.srvr", &format_srvr_response(&follower, &metrics));
    let observer = ServerReport {
        zxid: Zxid(0x1_0000_001c),
        node_count: 10,
        connections: 3,
        ..member_report(ServerMode::Observer, PeerState::Observing)
    };
    let metrics = member_metrics(68, 89, (216, 59, 0, 53));
    assert_matches_golden_file("observer.srvr", &format_srvr_response(&observer, &metrics));
}

#[test]
fn read_only_server_prints_banner() {
    let read_only = ServerReport {
        peer: None,
        zxid: Zxid(0x1_0000_001e),
        node_count: 7,
        connections: 7,
        outstanding: 6,
        ..member_report(ServerMode::ReadOnly, PeerState::Looking)
    };
    assert_matches_golden_file(
        "readonly.srvr",
        &format_srvr_response(&read_only, &member_metrics(16, 15, (0, 0, 0, 0))),
    );
    let text = format_stat_response(&read_only, &Metrics::default(), &[]);
    let lines: Vec<_> = text.lines().skip(1).take(3).collect();
    let java = read_golden_file("readonly.stat");
    let java: Vec<_> = java.lines().skip(1).take(2).collect();
    assert_eq!(lines, [java[0], java[1], ""]);
    assert_matches_golden_file("readonly.isro", ISRO_READ_ONLY);
}

#[test]
fn cons_matches_apache() {
    assert_matches_golden_file(
        "standalone.cons",
        &format_cons_response(&build_connection_reports(60_820)),
    );
}

#[test]
fn reset_clears_latency() {
    let (metrics, _) = build_mntr_fixture();
    metrics.reset();
    let text = format_srvr_response(&build_standalone_report(), &metrics);
    assert!(
        text.contains("\nLatency min/avg/max: 0/0.0/0\nReceived: 0\nSent: 0\n"),
        "{text}"
    );
}
