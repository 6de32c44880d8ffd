//! `server.N` lines, `myid` and the quorum settings (operations.md 1.3, 1.6, 1.10).

use ox_proto::{EnsembleConfig, MemberRole, ServerId};
use ox_session::LocalSessions;

use super::*;

#[test]
fn single_server_line_only_sets_client_port() {
    let start = ConfigFixture::with_file("dataDir={dir}\nserver.1=localhost:2888:3888;2181");
    assert_warnings(
        &start,
        &["zoo.cfg:2: server.1: Invalid configuration, only one server specified (ignoring)"],
    );
    let config = start.expect_config();
    assert!(config.warnings[0].severe);
    assert_eq!(
        config.client,
        Some(ListenConfig {
            address: None,
            port: 2181,
            backlog: None
        })
    );
    let start = ConfigFixture::with_file("dataDir={dir}\nserver.1=localhost:2888:3888;[::1]:2182");
    let client = ListenConfig {
        address: Some("::1".to_owned()),
        port: 2182,
        backlog: None,
    };
    assert_eq!(start.expect_config().client, Some(client));
    let start = minimal_fixture("server.1=localhost:2888:3888");
    assert_eq!(
        start.expect_config().client.map(|client| client.port),
        Some(2181)
    );
}

#[test]
fn client_port_is_ignored_if_id_differs_from_myid() {
    let text = "dataDir={dir}\nserver.1=localhost:2888:3888;2181";
    let own = ConfigFixture::with_file(text).add_file("myid", "1\n");
    assert_eq!(
        own.expect_config().client.map(|client| client.port),
        Some(2181)
    );
    let other = ConfigFixture::with_file(text).add_file("myid", "2\n");
    assert_eq!(other.expect_config().client, None);
    assert_errors(
        &ConfigFixture::with_file(text).add_file("myid", "one\n"),
        &["myid: serverid one is not a number (allowed: a number from 0 to 255)"],
    );
}

#[test]
fn single_server_can_be_in_dynamic_file() {
    let text = "dataDir={dir}\ndynamicConfigFile={dir}/zoo.cfg.dynamic.100000000";
    let start = ConfigFixture::with_file(text).add_file(
        "zoo.cfg.dynamic.100000000",
        "server.1=localhost:2888:3888:participant;0.0.0.0:2181",
    );
    assert_eq!(
        start.expect_config().client.map(|client| client.port),
        Some(2181)
    );
    let start =
        ConfigFixture::with_file(&format!("{text}\nserver.1=localhost:2888:3888\ngroup.1=1"))
            .add_file("zoo.cfg.dynamic.100000000", "version=100000000\ntickTime=5");
    assert_errors(
        &start,
        &[
            "zoo.cfg:3: server.1: parameter: server.1 must be in a separate dynamic config file",
            "zoo.cfg:4: group.1: parameter: group.1 must be in a separate dynamic config file",
            "zoo.cfg.dynamic.100000000:1: version: dynamic file shouldn't have version inside",
            "zoo.cfg.dynamic.100000000:2: tickTime: Unrecognised parameter: tickTime (allowed: \
         server.N, group.N, weight.N)",
        ],
    );
}

#[test]
fn conflicting_client_addresses_are_rejected() {
    assert_errors(
        &minimal_fixture("server.1=localhost:2888:3888;2182"),
        &[
            "zoo.cfg:3: server.1: client address for this server (id = 1) in static config \
             file is 0.0.0.0:2181 is different from client address found in dynamic file: \
             0.0.0.0:2182 (allowed: the same address in both places, or an address in only \
             one)",
        ],
    );
}

#[test]
fn invalid_server_lines_use_apache_messages() {
    let form = |value: &str| {
        format!(
            "zoo.cfg:3: server.1: {value} does not have the form server_config or \
             server_config;client_config where server_config is the pipe separated list of \
             host:port:port or host:port:port:type and client_config is \
             host:clientPort;host:secureClientPort or clientPort or host:clientPort or \
             ';secureClientPort' or ';host:secureClientPort'"
        )
    };
    for value in [
        "h:1",
        "h:1:2:participant:5",
        "h:1:2;a:b:3",
        "h:1:2;3;4;5",
        "[::1:1:2",
    ] {
        assert_errors(
            &minimal_fixture(&format!("server.1={value}")),
            &[&form(value)],
        );
    }
    for (line, reason) in [
        ("server.x=h:1:2", "server.x: For input string: \"x\""),
        (
            "server.1=h:1:1",
            "server.1: Client and election port must be different! Please update the \
             configuration file on server.1",
        ),
        ("server.1=h:a:2", "server.1: Address unresolved: h:a"),
        (
            "server.1=h:1:2;x",
            "server.1: Address unresolved: 0.0.0.0:x",
        ),
        (
            "server.1=h:1:2:king",
            "server.1: Unrecognised peertype: king",
        ),
        (
            "server.1=h:1:2|i:1:2",
            "server.1: Multiple address feature is disabled, but multiple addresses were \
             specified for sid 1",
        ),
    ] {
        assert_errors(&minimal_fixture(line), &[&format!("zoo.cfg:3: {reason}")]);
    }
    assert_errors(
        &minimal_fixture("server.1=h:1:2:observer|i:1:2:participant\nmultiAddress.enabled=true"),
        &[
            "zoo.cfg:3: server.1: Multiple addresses should have similar roles: OBSERVER vs \
         PARTICIPANT",
        ],
    );
}

/// Returns a fixture for member `id` of a three-server ensemble on loopback addresses, with the
/// extra configuration lines in `extra_lines`.
fn three_member_fixture(id: i64, extra_lines: &str) -> ConfigFixture {
    let text = format!(
        "dataDir={{dir}}\ninitLimit=10\nsyncLimit=5\nserver.1=127.0.0.1:1:2;11\n\
         server.2=127.0.0.1:3:4;12\nserver.3=127.0.0.1:5:6;13\n{extra_lines}"
    );
    ConfigFixture::with_file(&text).add_file("myid", &format!("{id}\n"))
}

fn load_ensemble_settings(fixture: &ConfigFixture) -> EnsembleSettings {
    fixture.expect_config().ensemble.unwrap()
}

#[test]
fn minimal_member_has_apache_defaults() {
    let start = three_member_fixture(2, "tickTime=2000");
    let config = start.expect_config();
    let tick = Duration::from_secs(2);
    let init_limit = TickDuration { count: 10, tick };
    let settings = MemberSettings {
        init_limit,
        sync_limit: TickDuration { count: 5, tick },
        listen_on_all_addresses: false,
        multi_address: false,
        election: ElectionSettings {
            connect_timeout: Duration::from_secs(5),
            handshake_timeout: Duration::from_secs(10),
            bind_attempts: Some(3),
            tcp_keep_alive: false,
            min_notification_interval: Duration::from_millis(200),
            max_notification_interval: Duration::from_secs(60),
        },
        leader: LeaderSettings {
            serves_clients: true,
            keeps_connections: true,
            failure_timeout: None,
            max_time_to_wait_for_epoch: None,
            max_concurrent_snap_syncs: 10,
            max_concurrent_diff_syncs: 100,
            snapshot_size_factor: Some(0.33),
            commit_log_count: 500,
            force_snapshot_sync: false,
        },
        learner: LearnerSettings {
            connect_limit: init_limit,
            connect_delay: Duration::from_millis(100),
            observer_sync: true,
            observer_reconnect_delay: Duration::ZERO,
            observer_election_delay: Duration::from_millis(200),
        },
        observer_master: None,
        local_sessions: LocalSessions::Off,
        session_leases: true,
        read_only: false,
        create_database: true,
    };
    let expected = EnsembleSettings {
        id: ServerId(2),
        role: MemberRole::Participant,
        members: EnsembleConfig::parse(
            "server.1=127.0.0.1:1:2:participant;0.0.0.0:11\n\
             server.2=127.0.0.1:3:4:participant;0.0.0.0:12\n\
             server.3=127.0.0.1:5:6:participant;0.0.0.0:13\n\
             version=0",
        )
        .unwrap(),
        close_session_lists: true,
        reconfig: None,
        settings,
    };
    assert_eq!(config.ensemble, Some(expected));
    assert_eq!(config.client.map(|client| client.port), Some(12));
    assert_eq!(config.warnings, []);
}

const ALL_MEMBER_FILE_SETTINGS: &str = "\
    connectToLearnerMasterLimit=7\nquorumListenOnAllIPs=TRUE\nobserverMasterPort=2191\n\
    peerType=participant\nelectionAlg=3\nsyncEnabled=false\nlocalSessionsEnabled=true\n\
    localSessionsUpgradingEnabled=true\n";

const ALL_MEMBER_PROPERTIES: &[&str] = &[
    "multiAddress.enabled=true",
    "cnxTimeout=8",
    "quorumCnxnTimeoutMs=9",
    "electionPortBindRetry=0",
    "tcpKeepAlive=true",
    "fastleader.minNotificationInterval=10",
    "fastleader.maxNotificationInterval=11",
    "leaderServes=no",
    "leader.maxTimeToWaitForEpoch=0",
    "leader.maxConcurrentSnapSyncs=12",
    "leader.maxConcurrentDiffSyncs=13",
    "snapshotSizeFactor=0.5",
    "commitLogCount=600",
    "forceSnapshotSync=true",
    "leaderConnectDelayDuringRetryMs=14",
    "observer.reconnectDelayMs=15",
    "observer.election.DelayMs=16",
    "observerMaster.sizeLimit=0x10",
    "db.autocreate=false",
    "closeSessionTxn.enabled=false",
];

#[test]
fn member_keys_work_in_file_and_as_properties() {
    let in_file = format!(
        "{ALL_MEMBER_FILE_SETTINGS}{}",
        ALL_MEMBER_PROPERTIES.join("\n")
    );
    let in_file = three_member_fixture(1, &in_file).with_flags(&["readonlymode.enabled=True"]);
    let properties: Vec<_> = ALL_MEMBER_PROPERTIES
        .iter()
        .map(|property| format!("zookeeper.{property}"))
        .chain(["readonlymode.enabled=true".to_owned()])
        .collect();
    let properties: Vec<_> = properties.iter().map(String::as_str).collect();
    let as_flags = three_member_fixture(1, ALL_MEMBER_FILE_SETTINGS).with_flags(&properties);
    let millis = Duration::from_millis;
    let tick = Duration::from_secs(3);
    let expected = MemberSettings {
        init_limit: TickDuration { count: 10, tick },
        sync_limit: TickDuration { count: 5, tick },
        listen_on_all_addresses: true,
        multi_address: true,
        election: ElectionSettings {
            connect_timeout: millis(8),
            handshake_timeout: millis(9),
            bind_attempts: None,
            tcp_keep_alive: true,
            min_notification_interval: millis(10),
            max_notification_interval: millis(11),
        },
        leader: LeaderSettings {
            serves_clients: false,
            keeps_connections: true,
            failure_timeout: None,
            max_time_to_wait_for_epoch: Some(Duration::ZERO),
            max_concurrent_snap_syncs: 12,
            max_concurrent_diff_syncs: 13,
            snapshot_size_factor: Some(0.5),
            commit_log_count: 600,
            force_snapshot_sync: true,
        },
        learner: LearnerSettings {
            connect_limit: TickDuration { count: 7, tick },
            connect_delay: millis(14),
            observer_sync: false,
            observer_reconnect_delay: millis(15),
            observer_election_delay: millis(16),
        },
        observer_master: Some(ObserverMasterSettings {
            port: 2191,
            size_limit: 16,
        }),
        local_sessions: LocalSessions::Upgrading,
        session_leases: true,
        read_only: true,
        create_database: false,
    };
    for start in [in_file, as_flags] {
        assert_warnings(&start, &[]);
        let member = load_ensemble_settings(&start);
        assert!(!member.close_session_lists);
        assert_eq!(member.settings, expected);
    }
}

#[test]
fn observer_sync_property_overrides_file() {
    let start = three_member_fixture(1, "syncEnabled=false")
        .with_flags(&["zookeeper.observer.syncEnabled=true"]);
    assert!(
        load_ensemble_settings(&start)
            .settings
            .learner
            .observer_sync
    );
}

#[test]
fn session_upgrading_requires_local_sessions() {
    let start = three_member_fixture(1, "localSessionsUpgradingEnabled=true");
    let sessions = load_ensemble_settings(&start).settings.local_sessions;
    assert_eq!(sessions, LocalSessions::Off);
    let start = three_member_fixture(1, "localSessionsEnabled=true");
    let sessions = load_ensemble_settings(&start).settings.local_sessions;
    assert_eq!(sessions, LocalSessions::On);
}

#[test]
fn out_of_range_values_fall_back_with_warning() {
    let start = three_member_fixture(
        1,
        "electionPortBindRetry=-1\ncommitLogCount=499\nsnapshotSizeFactor=1.5\n\
         leader.maxConcurrentSnapSyncs=0\ncnxTimeout=5s\n",
    );
    assert_warnings(
        &start,
        &[
            "zoo.cfg:7: electionPortBindRetry: contains invalid value: -1(must be >= 0). Use \
             default value of 3 instead.",
            "zoo.cfg:8: commitLogCount: 499 is below the minimum; using 500",
            "zoo.cfg:9: snapshotSizeFactor: \"1.5\" is not a number less than or equal to \
             1; using 0.33",
            "zoo.cfg:10: leader.maxConcurrentSnapSyncs: 0 is below the minimum; using 1",
            "zoo.cfg:11: cnxTimeout: \"5s\" is not a number; using 5000",
        ],
    );
    let settings = load_ensemble_settings(&start).settings;
    assert_eq!(settings.election.bind_attempts, Some(3));
    assert_eq!(settings.leader.snapshot_size_factor, Some(0.33));
    let factor = |text: &str| {
        let start = three_member_fixture(1, &format!("snapshotSizeFactor={text}"));
        load_ensemble_settings(&start)
            .settings
            .leader
            .snapshot_size_factor
    };
    assert_eq!(factor("-1"), None);
    assert_eq!(factor("0"), Some(0.0));
    assert_eq!(factor("NaN"), Some(0.33));
    let forever = three_member_fixture(1, "cnxTimeout=0");
    let timeout = load_ensemble_settings(&forever)
        .settings
        .election
        .connect_timeout;
    assert!(timeout > Duration::from_secs(86_400));
}

#[test]
fn init_and_sync_limits_are_required() {
    let limits = |text: &str| {
        let members = "server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\nserver.3=127.0.0.1:5:6";
        minimal_fixture(&format!("{members}\n{text}")).add_file("myid", "1")
    };
    let allowed = "(allowed: a number of ticks, at least 1)";
    assert_errors(
        &limits(""),
        &[
            &format!("zoo.cfg: initLimit: initLimit is not set {allowed}"),
            &format!("zoo.cfg: syncLimit: syncLimit is not set {allowed}"),
        ],
    );
    assert_errors(
        &limits("initLimit=0\nsyncLimit=-2"),
        &[
            &format!("zoo.cfg:6: initLimit: initLimit is not set {allowed}"),
            &format!("zoo.cfg:7: syncLimit: syncLimit is negative: -2 {allowed}"),
        ],
    );
    assert_errors(
        &limits("initLimit=ten\nsyncLimit=5"),
        &["zoo.cfg:6: initLimit: For input string: \"ten\" (allowed: a number of ticks)"],
    );
    assert_errors(
        &three_member_fixture(1, "observerMasterPort=65536"),
        &[
            "zoo.cfg:7: observerMasterPort: port out of range:65536 (allowed: a port, 1 to 65535, or \
         0 for none)",
        ],
    );
}

#[test]
fn myid_must_exist_and_match_a_member() {
    let own = |text: &str| three_member_fixture(1, "").add_file("myid", text);
    assert_eq!(load_ensemble_settings(&own("3\nmore")).id, ServerId(3));
    assert_eq!(load_ensemble_settings(&own("+2\r\n")).id, ServerId(2));
    let (found, code) = own("4").expect_errors();
    assert_eq!(
        found,
        ["myid: My id 4 not in the peer list (allowed: 1, 2, 3)"]
    );
    assert_eq!(code, 1);
    assert_errors(
        &own("two"),
        &["myid: serverid two is not a number (allowed: a number from 0 to 255)"],
    );
    let start = three_member_fixture(1, "");
    fs::remove_file(start.dir.path().join("myid")).unwrap();
    let missing = "zoo.cfg: myid file is missing (allowed: a number in myid)";
    assert_errors(&start, &[missing]);
    fs::create_dir(start.dir.path().join("myid")).unwrap();
    assert_errors(&start, &[missing]);
}

#[test]
fn unknown_server_id_with_other_errors_exits_with_code_2() {
    let (found, code) = three_member_fixture(4, "maxClientCnxns=x").expect_errors();
    assert_eq!((found.len(), code), (2, 2), "{found:?}");
}

#[test]
fn server_id_range_is_validated() {
    assert_errors(
        &three_member_fixture(1, "server.-1=127.0.0.1:7:8"),
        &["zoo.cfg:7: server.-1: invalid server ID: the election protocol reserves this value"],
    );
    assert_errors(
        &three_member_fixture(1, "server.9223372036854775807=127.0.0.1:7:8"),
        &[
            "zoo.cfg:7: server.9223372036854775807: invalid server ID: the election protocol \
         reserves this value",
        ],
    );
    assert_errors(
        &three_member_fixture(1, "server.01=127.0.0.1:7:8"),
        &["zoo.cfg:4: server.1: duplicate ID: another line has the same number"],
    );
    let large = three_member_fixture(256, "server.256=127.0.0.1:7:8\nserver.0=127.0.0.1:9:10\n");
    assert_warnings(
        &large,
        &[
            "zoo.cfg:7: server.256: session IDs contain only the low 8 bits of the server \
             ID, so those bits must be unique in the ensemble",
        ],
    );
    let with_ttl =
        |id: i64| three_member_fixture(id, &format!("server.{id}=127.0.0.1:7:8\nserver.0=h:1:2\n"));
    let flag = &["zookeeper.extendedTypesEnabled=true"];
    let (found, code) = with_ttl(255).with_flags(flag).expect_errors();
    assert_eq!(
        found,
        [
            "myid: extendedTypesEnabled is true but Server ID is too large. Cannot be larger than \
          254 (allowed: 0 to 254)"
        ]
    );
    assert_eq!(code, 1);
    assert_eq!(
        load_ensemble_settings(&with_ttl(254).with_flags(flag)).id,
        ServerId(254)
    );
}

#[test]
fn last_duplicate_key_wins() {
    let start = three_member_fixture(1, "server.3=127.0.0.1:7:8");
    let third = &load_ensemble_settings(&start).members.members[&ServerId(3)];
    assert_eq!(third.to_string(), "127.0.0.1:7:8:participant");
    assert_warnings(
        &start,
        &["zoo.cfg:7: server.3: duplicate key; overrides the value at zoo.cfg:6"],
    );
}

#[test]
fn ensemble_requires_participants() {
    let refused = |reason: &str| [format!("zoo.cfg:3: {reason}")];
    let check = |start: ConfigFixture, reason: &str| {
        assert_eq!(start.expect_errors(), (refused(reason).to_vec(), 2));
    };
    check(
        minimal_fixture("standaloneEnabled=false"),
        "standaloneEnabled: standaloneEnabled = false then number of participants should be >0 \
         (allowed: a server.N line for each server)",
    );
    check(
        minimal_fixture("server.1=127.0.0.1:1:2:observer"),
        "server.1: Observers w/o participants is an invalid configuration (allowed: at least one \
         participant)",
    );
    check(
        minimal_fixture("server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4:observer"),
        "server.1: Observers w/o quorum is an invalid configuration (allowed: two participants or \
         more, or standaloneEnabled=false)",
    );
}

#[test]
fn single_participant_is_ensemble_if_standalone_is_disabled() {
    let start = minimal_fixture(
        "standaloneEnabled=false\ninitLimit=5\nsyncLimit=2\nserver.1=127.0.0.1:1:2\n\
         server.2=127.0.0.1:3:4:observer\n",
    )
    .add_file("myid", "2");
    let member = load_ensemble_settings(&start);
    assert_eq!(
        (member.id, member.role),
        (ServerId(2), MemberRole::Observer)
    );
    // The static client port is not part of the configuration's text.
    assert_eq!(
        member.members.to_string(),
        "server.1=127.0.0.1:1:2:participant\nserver.2=127.0.0.1:3:4:observer\nversion=0"
    );
    assert_eq!(
        start.expect_config().client.map(|client| client.port),
        Some(2181)
    );
    assert_warnings(
        &start,
        &["zoo.cfg: No server failure will be tolerated. You need at least 3 servers."],
    );
}

#[test]
fn two_participants_produce_fault_tolerance_warning() {
    let text = "initLimit=5\nsyncLimit=2\nserver.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4";
    let start = minimal_fixture(text).add_file("myid", "2");
    assert_eq!(load_ensemble_settings(&start).id, ServerId(2));
    assert_warnings(
        &start,
        &["zoo.cfg: No server failure will be tolerated. You need at least 3 servers."],
    );
}

#[test]
fn even_voter_count_produces_warning() {
    let fourth = "server.4=127.0.0.1:7:8";
    assert_warnings(
        &three_member_fixture(1, fourth),
        &["zoo.cfg: Non-optimal configuration, consider an odd number of servers."],
    );
    assert_warnings(&three_member_fixture(1, &format!("{fourth}:observer")), &[]);
}

#[test]
fn server_line_overrides_peer_type() {
    let observer = "server.4=127.0.0.1:7:8:observer\npeerType=observer";
    let start = three_member_fixture(4, observer);
    assert_eq!(load_ensemble_settings(&start).role, MemberRole::Observer);
    assert_warnings(&start, &[]);
    let start = three_member_fixture(3, observer);
    assert_eq!(load_ensemble_settings(&start).role, MemberRole::Participant);
    assert_warnings(
        &start,
        &[
            "zoo.cfg:8: peerType: Peer type from servers list (PARTICIPANT) doesn't match peerType \
         (OBSERVER). Defaulting to servers list.",
        ],
    );
}

#[test]
fn groups_and_weights_define_hierarchical_quorum() {
    let start = three_member_fixture(1, "group.1=1:2\ngroup.2=3\nweight.3=0");
    let members = load_ensemble_settings(&start).members;
    let text = members.to_string();
    assert!(
        text.ends_with("group.1=1:2\ngroup.2=3\nweight.1=1\nweight.2=1\nweight.3=0\nversion=0"),
        "{text}"
    );
    let exactly_one = "(allowed: every participant in exactly one group)";
    let not_in = format!("zoo.cfg:6: server.3: Server 3is not in a group {exactly_one}");
    assert_errors(&three_member_fixture(1, "group.1=1:2"), &[&not_in]);
    let first = format!("zoo.cfg:4: server.1: Server 1is not in a group {exactly_one}");
    assert_errors(&three_member_fixture(1, "weight.1=2"), &[&first]);
    let twice = format!("zoo.cfg: Server 2is in multiple groups {exactly_one}");
    assert_errors(
        &three_member_fixture(1, "group.1=1:2\ngroup.2=2:3"),
        &[&twice],
    );
    assert_errors(
        &three_member_fixture(1, "group.1=1:2:3:4"),
        &[
            "zoo.cfg: Server 4 is in a group but is not a participant (allowed: a server.N \
             line, or a weight.N line)",
        ],
    );
    assert_errors(
        &three_member_fixture(1, "group.1=1:2:3\nweight.2=-1"),
        &["zoo.cfg: weight of server 2 is negative (allowed: a non-negative number)"],
    );
    for line in ["group.1=1:x", "group.x=1:2:3", "weight.1=x", "weight=x"] {
        let key = line.split_once('=').map_or("", |(key, _)| key);
        let text = if key == "weight" { "weight" } else { "x" };
        let reason = format!("zoo.cfg:7: {key}: For input string: \"{text}\"");
        assert_errors(&three_member_fixture(1, line), &[&reason]);
    }
    assert_errors(
        &three_member_fixture(1, "group.1=1:2:3\ngroups.1=1:2:3"),
        &["zoo.cfg:8: groups.1: duplicate ID: another line has the same number"],
    );
}

#[test]
fn multiple_addresses_are_parsed_if_enabled() {
    let start = three_member_fixture(
        1,
        "server.4=127.0.0.2:7:8|127.0.0.1:7:8:observer\nmultiAddress.enabled=true",
    );
    let fourth = &load_ensemble_settings(&start).members.members[&ServerId(4)];
    assert_eq!(fourth.to_string(), "127.0.0.1:7:8|127.0.0.2:7:8:observer");
    assert_errors(
        &three_member_fixture(1, "multiAddress.enabled=yes"),
        &[
            "zoo.cfg:7: multiAddress.enabled: Invalid option yes for multiAddress.enabled. Choose \
         'true' or 'false.' (allowed: true, false)",
        ],
    );
}

#[test]
fn version_comes_from_dynamic_file_name() {
    let version = |name: &str| {
        let text =
            format!("dataDir={{dir}}\ninitLimit=10\nsyncLimit=5\ndynamicConfigFile={{dir}}/{name}");
        let lines = "server.1=127.0.0.1:1:2;3\nserver.2=127.0.0.1:4:5;6\nserver.3=127.0.0.1:7:8;9";
        let start = ConfigFixture::with_file(&text)
            .add_file("myid", "1")
            .add_file(name, lines);
        assert_warnings(&start, &[]);
        load_ensemble_settings(&start).members.version
    };
    assert_eq!(version("zoo.cfg.dynamic.10000000a"), 0x1_0000_000a);
    assert_eq!(version("zoo.cfg.dynamic"), 0);
}

#[test]
fn superseded_version_in_static_file_causes_no_warning() {
    let fixture = |version: &str| {
        let name = "zoo.cfg.dynamic.1a";
        let text = format!(
            "dataDir={{dir}}\ninitLimit=10\nsyncLimit=5\ndynamicConfigFile={{dir}}/{name}\n\
             version={version}"
        );
        let lines = "server.1=127.0.0.1:1:2;3\nserver.2=127.0.0.1:4:5;6\nserver.3=127.0.0.1:7:8;9";
        ConfigFixture::with_file(&text)
            .add_file("myid", "1")
            .add_file(name, lines)
    };
    for (version, warnings) in [("19", 0), ("1a", 0), ("1b", 1), ("x", 1)] {
        let start = fixture(version);
        assert_eq!(start.load_warnings().len(), warnings, "{version}");
        assert_eq!(load_ensemble_settings(&start).members.version, 0x1a);
    }
}

#[test]
fn version_in_static_file_is_used() {
    assert_eq!(
        load_ensemble_settings(&three_member_fixture(1, "version=1a"))
            .members
            .version,
        0x1a
    );
    assert_errors(
        &three_member_fixture(1, "version=0x1a"),
        &[
            "zoo.cfg:7: version: For input string: \"0x1a\" under radix 16 (allowed: a zxid in hex, \
         without 0x)",
        ],
    );
}

#[test]
fn ignored_quorum_keys_warn_only_in_ensemble() {
    let settings = "oraclePath=/o\nquorum.cnxn.threads.size=20\nreconfigEnabled=true\n\
                    leader.closeSocketAsync=true\nmultiAddress.reachabilityCheckEnabled=false";
    assert_warnings(&minimal_fixture(settings), &[]);
    assert_warnings(
        &three_member_fixture(1, settings).with_flags(&["learner.asyncSending=true"]),
        &[
            "command line: learner.asyncSending: no effect: quorum connections do not use \
             dedicated threads",
            "zoo.cfg:7: oraclePath: no effect: the quorum oracle is not supported, so two \
             voters tolerate no failure",
            "zoo.cfg:8: quorum.cnxn.threads.size: no effect: quorum connections do not use \
             dedicated threads",
            "zoo.cfg:10: leader.closeSocketAsync: no effect: quorum connections do not use \
             dedicated threads",
            "zoo.cfg:11: multiAddress.reachabilityCheckEnabled: no effect: all addresses of \
             a server are tried in parallel",
        ],
    );
}

#[test]
fn unresolvable_and_duplicate_addresses_produce_warnings() {
    let start = three_member_fixture(1, "server.4=no such host:7:8\nserver.5=127.0.0.1:1:8\n");
    assert_warnings(
        &start,
        &[
            "zoo.cfg:7: server.4: no such host cannot be resolved; the lookup is retried on \
             each connection attempt",
            "zoo.cfg:8: server.5: server.1 has the same host and port",
        ],
    );
}

#[test]
fn matching_client_addresses_are_accepted() {
    let start = three_member_fixture(2, "clientPort=12");
    assert_eq!(
        start.expect_config().client.map(|client| client.port),
        Some(12)
    );
    let differs = |text: &str, line: usize| {
        format!(
            "zoo.cfg:{line}: server.2: client address for this server (id = 2) in static \
             config file is {text} is different from client address found in dynamic file: \
             0.0.0.0:12 (allowed: the same address in both places, or an address in only \
             one)"
        )
    };
    assert_errors(
        &three_member_fixture(2, "clientPort=13"),
        &[&differs("0.0.0.0:13", 5)],
    );
    assert_errors(
        &three_member_fixture(2, "clientPort=12\nclientPortAddress=127.0.0.1"),
        &[&differs("127.0.0.1:12", 5)],
    );
    // The client port in another server's line does not conflict.
    assert_eq!(
        three_member_fixture(1, "clientPort=11")
            .expect_config()
            .warnings,
        []
    );
}

#[test]
fn unusable_quorum_security_settings_are_rejected() {
    for line in [
        "sslQuorum=true",
        "portUnification=true",
        "quorum.auth.other=true",
    ] {
        let (found, code) = three_member_fixture(1, line).expect_errors();
        assert_eq!((found.len(), code), (1, 2), "{found:?}");
        let key = line.split_once('=').map_or("", |(key, _)| key);
        assert!(
            found[0].starts_with(&format!("zoo.cfg:7: {key}: ")),
            "{found:?}"
        );
    }
}

/// Returns a three-member configuration whose `myid` contains `bytes`.
fn fixture_with_myid(bytes: &[u8]) -> ConfigFixture {
    let start = three_member_fixture(2, "");
    fs::write(start.dir.path().join("myid"), bytes).unwrap();
    start
}

#[test]
fn myid_tolerates_whitespace_and_bom() {
    for bytes in [&b"2"[..], b"2\n", b"2\r\n", b"\xef\xbb\xbf2", b"2\n\n\n"] {
        let start = fixture_with_myid(bytes);
        assert_eq!(load_ensemble_settings(&start).id, ServerId(2));
        assert_warnings(&start, &[]);
    }
    for (bytes, shown) in [
        (&b"2 \r\n"[..], "2 "),
        (b"\t2", "\\u00092"),
        (b"2\xc2\xa0", "2\\u00A0"),
    ] {
        let start = fixture_with_myid(bytes);
        assert_eq!(load_ensemble_settings(&start).id, ServerId(2));
        let expected = format!(
            "myid: \"{shown}\" is read as 2; Apache ZooKeeper would reject the surrounding \
             characters"
        );
        assert_warnings(&start, &[&expected]);
    }
}

#[test]
fn invalid_myid_is_rejected_with_cause() {
    for (bytes, reason) in [
        (&b""[..], "serverid null is not a number: the file is empty"),
        (
            b"\n2\n",
            "serverid  is not a number: its first line is blank",
        ),
        (b"myid=2", "serverid myid=2 is not a number"),
        (b"\xff\xfe2\0\n\0", "the file is UTF-16"),
    ] {
        let (found, _) = fixture_with_myid(bytes).expect_errors();
        assert_eq!(found.len(), 1);
        assert!(found[0].contains(reason), "{found:?}");
    }
}

#[test]
fn myid_in_data_log_dir_is_suggested() {
    let start = three_member_fixture(2, "dataLogDir={dir}/logs");
    let logs = start.dir.path().join("logs");
    fs::create_dir(&logs).unwrap();
    fs::rename(start.dir.path().join("myid"), logs.join("myid")).unwrap();
    let (found, _) = start.expect_errors();
    assert!(
        found[0].contains("but logs/myid exists; are dataDir and dataLogDir swapped?"),
        "{found:?}"
    );
}

/// A `myid` that belongs to another host produces a warning. The test uses addresses reserved for
/// documentation (RFC 5737) and sends no packets to them.
#[test]
fn myid_of_another_host_produces_warning() {
    let start = |own: &str, other: &str| {
        let text = format!(
            "dataDir={{dir}}\ninitLimit=10\nsyncLimit=5\nclientPort=2181\nserver.1={own}:1:2\n\
             server.2={other}:3:4\nserver.3=203.0.113.3:5:6"
        );
        ConfigFixture::with_file(&text).add_file("myid", "1")
    };
    assert_warnings(
        &start("203.0.113.1", "127.0.0.1"),
        &[
            "myid: 1 is the ID of a server on another host, while this host matches \
             server.2; two members with the same ID displace each other",
        ],
    );
    let copied = start("203.0.113.1", "127.0.0.1").expect_config();
    assert_eq!(copied.warnings[0].kind, WarningKind::MyId);
    assert_warnings(&start("0.0.0.0", "203.0.113.1"), &[]);
    assert_warnings(
        &start("203.0.113.1", "203.0.113.2"),
        &[
            "zoo.cfg:5: server.1: 203.0.113.1 is not an address of this host, so the server cannot \
             listen on it; correct the address or myid, or if it is a NAT or service address, set \
             quorumListenOnAllIPs=true",
        ],
    );
}

#[test]
fn loopback_address_among_remote_members_produces_warning() {
    let start = |other: &str, more: &str| {
        let text = format!(
            "dataDir={{dir}}\ninitLimit=10\nsyncLimit=5\nclientPort=2181\nserver.1=127.0.0.1:1:2\n\
             server.2=127.0.1.1:3:4\nserver.3={other}:5:6\n{more}"
        );
        ConfigFixture::with_file(&text).add_file("myid", "1")
    };
    assert_warnings(
        &start("203.0.113.3", ""),
        &[
            "zoo.cfg:5: server.1: this member listens only on the loopback address 127.0.0.1, which \
           server.3 on another host cannot reach; correct the address or its entry in /etc/hosts, \
           or set quorumListenOnAllIPs=true",
        ],
    );
    assert_warnings(&start("203.0.113.3", "quorumListenOnAllIPs=true"), &[]);
    assert_warnings(&start("127.0.0.3", ""), &[]);
}

#[test]
fn outdated_static_file_produces_warning() {
    let line = "server.1=127.0.0.1:1:2;11\nserver.2=127.0.0.1:3:4;12\nserver.3=127.0.0.1:5:6;13";
    let start = || three_member_fixture(1, "").add_file("zoo.cfg.dynamic.100000001", line);
    assert_warnings(
        &start(),
        &[
            "zoo.cfg: zoo.cfg.dynamic.100000001 is newer than the configuration in use; if \
             this file is an outdated copy, point dynamicConfigFile to the newer one",
        ],
    );
    let text = "dataDir={dir}\ninitLimit=10\nsyncLimit=5\n\
                dynamicConfigFile={dir}/zoo.cfg.dynamic.100000001";
    let named = ConfigFixture::with_file(text).add_file("myid", "1");
    let named = named.add_file("zoo.cfg.dynamic.100000001", line);
    assert_warnings(&named, &[]);
    assert_warnings(&named.add_file("zoo.cfg.dynamic.f", line), &[]);
}

#[test]
fn custom_max_buffer_produces_warning() {
    assert_warnings(
        &three_member_fixture(1, "").with_flags(&["jute.maxbuffer=4194304"]),
        &[
            "command line: jute.maxbuffer: set the same value on every server and client of \
             the ensemble",
        ],
    );
}

#[test]
fn emptied_dynamic_file_is_named() {
    let fixture = |name: &str| {
        let text = format!("dataDir={{dir}}\nclientPort=2181\ndynamicConfigFile={{dir}}/{name}");
        ConfigFixture::with_file(&text).add_file(name, "")
    };
    let (errors, code) = fixture("zoo.cfg.dynamic.100000000").expect_errors();
    assert_eq!((errors.len(), code), (1, 2), "{errors:?}");
    let reason = "zoo.cfg.dynamic.100000000 has no server.N lines; if a crash has emptied it";
    assert!(errors[0].contains(reason), "{errors:?}");
    assert_warnings(
        &fixture("members"),
        &[
            "zoo.cfg:3: dynamicConfigFile: members has no server.N lines, so this server is standalone",
        ],
    );
}

/// Returns the settings of a member with additional lines, and the warnings that mention `key`.
fn load_member_with(lines: &str, key: &str) -> (MemberSettings, Vec<String>) {
    let text = format!(
        "dataDir={{dir}}\ninitLimit=10\nsyncLimit=5\nserver.1=127.0.0.1:1:2;11\n\
         server.2=127.0.0.1:3:4;12\nserver.3=127.0.0.1:5:6;13\n{lines}"
    );
    let fixture = ConfigFixture::with_file(&text).add_file("myid", "1");
    let mut warnings = fixture.load_warnings();
    warnings.retain(|warning| warning.contains(key));
    (load_ensemble_settings(&fixture).settings, warnings)
}

#[test]
fn only_negative_values_disable_the_safeguards() {
    for (values, expected, warning_count) in [
        ("yes|ON|1|true # locks|\"true\"", true, 0),
        ("false|No|off|disabled|0|'false' # why|off#why", false, 0),
        ("|enabled|${LEASES}|# false|flase", true, 1),
    ] {
        for value in values.split('|') {
            let lines = format!("sessionLeases={value}\nkeepConnectionsOnLeaderChange={value}");
            let (settings, warnings) = load_member_with(&lines, "sessionLeases");
            assert_eq!(settings.session_leases, expected, "{value}");
            assert_eq!(settings.leader.keeps_connections, expected, "{value}");
            assert_eq!(warnings.len(), warning_count, "{value}: {warnings:?}");
        }
    }
}

#[test]
fn failure_timeout_with_a_unit_is_reported_as_disabled() {
    let key = "leader.failureTimeoutMs";
    for (value, ms, warns) in [
        ("500", Some(500), false),
        ("0", None, false),
        ("1s", None, true),
    ] {
        let (settings, warnings) = load_member_with(&format!("{key}={value}"), key);
        let timeout = settings.leader.failure_timeout;
        assert_eq!(timeout.map(|timeout| timeout.as_millis()), ms);
        assert_eq!(warnings.concat().contains("is disabled"), warns, "{value}");
    }
}
