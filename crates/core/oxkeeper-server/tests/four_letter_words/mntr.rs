//! `mntr`: its keys, their order and their values.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ox_metrics::*;
use ox_proto::PeerState;
use ox_replica::ServerMode;

use crate::four_letter_words::{
    build_mntr_fixture, build_standalone_report, format_mntr_response, member_report,
    read_golden_file,
};

#[test]
fn mntr_keys_and_values_match_apache() {
    let (_, ours) = build_mntr_fixture();
    let java = read_golden_file("standalone.mntr");
    let java: BTreeMap<_, _> = java
        .lines()
        .filter_map(|line| line.split_once('\t'))
        .collect();
    let mut seen = BTreeMap::new();
    for line in ours.lines() {
        let (key, value) = line.split_once('\t').unwrap();
        assert_eq!(seen.insert(key, value), None, "{key} twice");
        // These keys either had different samples than `metrics` generates, or do not exist in the
        // captured release.
        let differs = key.ends_with("readlatency")
            || key.starts_with("zk_op_count_")
            || key.starts_with("zk_ttl_node_")
            || key.starts_with("zk_ext_")
            || key.ends_with("_restore_time")
            || key.starts_with("zk_snapshot_")
            || key.starts_with("zk_restore_")
            || key.ends_with("updatelatency")
            || ["zk_version", "zk_fsync_threshold_exceed_count"].contains(&key);
        // The fixture has no samples of these.
        let is_unsampled = [
            "_processor_",
            "_sync_process_",
            "_startup_",
            "_throttle_queue_",
        ];
        if is_unsampled.iter().any(|part| key.contains(part)) {
            assert!(java.contains_key(key), "{key}");
        } else if !differs {
            assert_eq!(Some(&value), java.get(key), "{key}");
        }
    }
    for name in ["readlatency", "updatelatency"] {
        for figure in [
            "avg", "min", "max", "cnt", "sum", "p50", "p95", "p99", "p999",
        ] {
            let key = format!("zk_{figure}_{name}");
            assert!(
                java.contains_key(&*key) && seen.contains_key(&*key),
                "{key}"
            );
        }
    }
    let of = |name: &str, figure: &str| seen[&*format!("zk_{figure}_{name}")];
    let updates = [
        "avg", "min", "max", "cnt", "sum", "p50", "p95", "p99", "p999",
    ]
    .map(|figure| of("updatelatency", figure));
    assert_eq!(
        updates,
        ["1.5926", "1", "3", "27", "43", "1", "3", "3", "3"]
    );
    assert_eq!(
        (of("readlatency", "cnt"), of("readlatency", "p999")),
        ("28", "0")
    );
}

/// Parses `mntr` output into keys and values.
fn parse_mntr(text: &str) -> BTreeMap<&str, &str> {
    text.lines()
        .filter_map(|line| line.split_once('\t'))
        .collect()
}

#[test]
fn members_report_apache_quorum_keys() {
    let leader = member_report(ServerMode::Leader, PeerState::Leading);
    let leader = ServerReport {
        peer: leader.peer.map(|peer| PeerReport {
            synced_observers: Some(1),
            leading: peer.leading.map(|leading| LeaderReport {
                learners: 3,
                ..leading
            }),
            ..peer
        }),
        uptime: Duration::from_millis(6648),
        ..leader
    };
    let follower = member_report(ServerMode::Follower, PeerState::Following);
    let observer_master = ServerReport {
        peer: follower.peer.map(|peer| PeerReport {
            synced_observers: Some(2),
            ..peer
        }),
        ..member_report(ServerMode::Follower, PeerState::Following)
    };
    let read_only = ServerReport {
        peer: None,
        ..member_report(ServerMode::ReadOnly, PeerState::Looking)
    };
    let metrics = Metrics::default();
    for size in [48, 111, 70] {
        metrics.proposal_size.record(size);
    }
    let standalone = format_mntr_response(&build_standalone_report(), &metrics);
    for (name, report, besides) in [
        (
            "leader_with_observer",
            leader,
            &[
                "peer_state",
                "quorum_size",
                "learners",
                "synced_followers",
                "synced_observers",
                "pending_syncs",
                "leader_uptime",
                "last_proposal_size",
                "min_proposal_size",
                "max_proposal_size",
                "synced_non_voting_followers",
            ][..],
        ),
        ("follower", follower, &["peer_state", "quorum_size"][..]),
        (
            "follower",
            observer_master,
            // Since 3.9, and only with `observerMasterPort`.
            &["peer_state", "quorum_size", "synced_observers"][..],
        ),
        (
            "observer",
            member_report(ServerMode::Observer, PeerState::Observing),
            &["peer_state", "observer_master_id", "quorum_size"][..],
        ),
        ("readonly", read_only, &[][..]),
    ] {
        let (ours, java) = (
            format_mntr_response(&report, &metrics),
            read_golden_file(&format!("{name}.mntr")),
        );
        let (ours, java, alone) = (
            parse_mntr(&ours),
            parse_mntr(&java),
            parse_mntr(&standalone),
        );
        let found: BTreeSet<_> = ours
            .keys()
            .filter(|key| !alone.contains_key(*key))
            .collect();
        let expected: Vec<_> = besides.iter().map(|key| format!("zk_{key}")).collect();
        let expected: BTreeSet<_> = expected.iter().map(String::as_str).collect();
        assert_eq!(
            found.into_iter().copied().collect::<BTreeSet<_>>(),
            expected,
            "{name}"
        );
        assert_eq!(ours["zk_server_state"], java["zk_server_state"]);
        for key in besides
            .iter()
            .filter(|key| (name, **key) != ("follower", "synced_observers"))
        {
            let key = format!("zk_{key}");
            assert_eq!(ours.get(&*key), java.get(&*key), "{name} {key}");
        }
    }
}

#[test]
fn mntr_starts_with_classic_keys_in_order() {
    let (_, ours) = build_mntr_fixture();
    let classic = "version server_state avg_latency max_latency min_latency packets_received \
                   packets_sent num_alive_connections outstanding_requests znode_count \
                   watch_count ephemerals_count approximate_data_size \
                   open_file_descriptor_count max_file_descriptor_count global_sessions \
                   local_sessions uptime";
    let classic: Vec<_> = classic.split(' ').map(|key| format!("zk_{key}")).collect();
    let keys = |text: &str| -> Vec<String> {
        let key = |line: &str| line.split('\t').next().unwrap().to_owned();
        text.lines().map(key).collect()
    };
    assert_eq!(keys(&ours)[..classic.len()], classic);
    let leader = format_mntr_response(
        &member_report(ServerMode::Leader, PeerState::Leading),
        &Metrics::default(),
    );
    let mut classic = classic;
    classic.insert(2, "zk_peer_state".to_owned());
    let more = "quorum_size learners synced_followers synced_observers pending_syncs \
                leader_uptime last_proposal_size min_proposal_size max_proposal_size";
    classic.extend(more.split(' ').map(|key| format!("zk_{key}")));
    assert_eq!(keys(&leader)[..classic.len()], classic);
}

#[test]
fn unknown_file_descriptor_counts_are_reported_as_minus_one() {
    let report = ServerReport {
        open_files: None,
        max_open_files: None,
        ..build_standalone_report()
    };
    let text = format_mntr_response(&report, &Metrics::default());
    assert!(
        text.contains("\nzk_open_file_descriptor_count\t-1\nzk_max_file_descriptor_count\t-1\n")
    );
}
