//! `conf` and `dirs` on a standalone server and on an ensemble member.

use std::time::Duration;

use ox_proto::{EnsembleConfig, MemberRole, PeerAddress, ServerId};
use ox_server::four_letter::*;

use crate::four_letter_words::assert_matches_golden_file;

#[test]
fn standalone_conf_and_dirs_match_apache() {
    let sizes = DirectorySizes {
        data: 67_109_337,
        log: 67_109_337,
    };
    let conf_report = ConfReport {
        client_port: Some(21_301),
        secure_client_port: None,
        data_dir: "/var/lib/zookeeper/data/version-2".into(),
        data_log_dir: "/var/lib/zookeeper/data/version-2".into(),
        sizes,
        tick: Duration::from_secs(2),
        max_client_connections: 60,
        min_session_timeout: Duration::from_secs(4),
        max_session_timeout: Duration::from_secs(40),
        backlog: None,
        member: None,
    };
    assert_matches_golden_file("standalone.conf", &format_conf_response(&conf_report));
    assert_matches_golden_file("standalone.dirs", &format_dirs_response(sizes));
    let secure_only = format_conf_response(&ConfReport {
        client_port: None,
        secure_client_port: None,
        backlog: Some(50),
        ..conf_report
    });
    assert!(secure_only.starts_with("clientPort=-1\nsecureClientPort=-1\n"));
    assert!(secure_only.contains("\nclientPortListenBacklog=50\n"));
}

/// Builds the `conf` report for a member of the ensembles that produced the golden files. The
/// member's ports are derived from its ID.
fn build_member_conf_report(id: u16, observer: bool, membership: Option<&str>) -> ConfReport {
    let size = if membership.is_some_and(|text| text.contains(";")) {
        67_109_525
    } else {
        67_109_517
    };
    ConfReport {
        client_port: Some(21_360 + id),
        secure_client_port: None,
        data_dir: "/var/lib/zookeeper/data/version-2".into(),
        data_log_dir: "/var/lib/zookeeper/data/version-2".into(),
        sizes: DirectorySizes {
            data: size,
            log: size,
        },
        tick: Duration::from_secs(2),
        max_client_connections: 60,
        min_session_timeout: Duration::from_secs(4),
        max_session_timeout: Duration::from_secs(40),
        backlog: None,
        member: Some(MemberReport {
            id: ServerId(id.into()),
            init_limit: 10,
            sync_limit: 5,
            addresses: vec![PeerAddress {
                host: "127.0.0.1".to_owned(),
                quorum_port: 21_320 + id,
                election_port: 21_330 + id,
            }],
            role: if observer {
                MemberRole::Observer
            } else {
                MemberRole::Participant
            },
            membership: membership
                .map(|text| EnsembleConfig::parse(text).expect("valid membership")),
        }),
    }
}

#[test]
fn member_conf_matches_apache() {
    let reconfigured = "server.1=127.0.0.1:21321:21331;127.0.0.1:21361\n\
                        server.2=127.0.0.1:21322:21332;127.0.0.1:21362\n\
                        server.3=127.0.0.1:21323:21333;127.0.0.1:21363\nversion=100000000";
    let with_observer = "server.1=127.0.0.1:21321:21331\nserver.2=127.0.0.1:21322:21332\n\
                         server.3=127.0.0.1:21323:21333\nserver.4=127.0.0.1:21324:21334:observer";
    assert_matches_golden_file(
        "follower.conf",
        &format_conf_response(&build_member_conf_report(1, false, Some(reconfigured))),
    );
    assert_matches_golden_file(
        "leader_with_observer.conf",
        &format_conf_response(&build_member_conf_report(3, false, Some(with_observer))),
    );
    assert_matches_golden_file(
        "observer.conf",
        &format_conf_response(&build_member_conf_report(4, true, Some(with_observer))),
    );
    assert_matches_golden_file(
        "readonly.conf",
        &format_conf_response(&build_member_conf_report(1, false, None)),
    );
}

#[test]
fn multi_address_ports_are_deduplicated() {
    let mut report = build_member_conf_report(1, false, None);
    let own = report.member.as_mut().expect("a member");
    for (quorum_port, election_port) in [(21_321, 21_339), (21_320, 21_331)] {
        own.addresses.push(PeerAddress {
            host: "127.0.0.2".to_owned(),
            quorum_port,
            election_port,
        });
    }
    let text = format_conf_response(&report);
    assert!(
        text.contains("\nelectionPort=21331|21339\nquorumPort=21320|21321\n"),
        "{text}"
    );
}
