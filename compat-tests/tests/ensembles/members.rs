//! How a member of an ensemble behaves towards clients and operators, in each role and without a
//! leader.
//!
//! Source: client-protocol.md 11.5 and 11.7, operations.md 1.6, 3.3 to 3.7.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use compat_tests::apache::ApacheVersion;
use compat_tests::ensemble::{
    ENSEMBLE_TIMEOUT, Ensemble, EnsembleBuilder, MemberRole, ServerId, wait_for,
};
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::wire::{
    Client, Connection, EPHEMERAL, EPHEMERAL_ON_LOCAL_SESSION, JuteWriter, NOT_READ_ONLY, OPEN_ACL,
    ReceiveResult, WAIT_TIMEOUT, connect_request, create_request_body, multi_body,
    new_session_request, op, path_body, read_body, reconfig_body, request, session_password,
    set_acl_body, set_data_body, set_watches_request_body,
};

const NOT_SERVING_RESPONSE: &str = "This ZooKeeper instance is not currently serving requests\n";

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        server_255_joins_by_reconfiguration,
        four_letter_words_report_the_role,
        operation_counters_match_apache,
        clients_are_rejected_without_a_leader,
        disconnect_during_election_creates_no_session,
        read_only_mode_serves_without_a_leader,
        leader_loss_closes_client_connections,
        leader_serves_can_be_disabled,
        "local_sessions_stay_on_one_server" => {
            check_local_sessions(&three_voter_ensemble_builder())
        },
        "first_ephemeral_upgrades_a_local_session" => {
            check_local_session_upgrade(&three_voter_ensemble_builder())
        },
        "local_sessions_where_apache_leads" => {
            check_local_sessions(&ensemble_builder_with_leader(
                ServerKind::reference(),
                ServerKind::under_test(),
            ))
        },
        "local_sessions_where_apache_follows" => {
            check_local_sessions(&ensemble_builder_with_leader(
                ServerKind::under_test(),
                ServerKind::reference(),
            ))
        },
        "upgraded_sessions_where_apache_leads" => {
            check_local_session_upgrade(&ensemble_builder_with_leader(
                ServerKind::reference(),
                ServerKind::under_test(),
            ))
        },
        "upgraded_sessions_where_apache_follows" => {
            check_local_session_upgrade(&ensemble_builder_with_leader(
                ServerKind::under_test(),
                ServerKind::reference(),
            ))
        },
    ]
}

fn three_voter_ensemble_builder() -> EnsembleBuilder {
    EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3])
}

/// Returns an ensemble configuration in which the elected leader will run the implementation
/// `leader`. All members start with no data, so server 1 never wins the election, regardless of
/// which two members connect first.
fn ensemble_builder_with_leader(leader: ServerKind, other: ServerKind) -> EnsembleBuilder {
    EnsembleBuilder::with_voters(&[other, leader, leader])
}

fn four_letter_words_report_the_role() -> Result<(), SkipReason> {
    let ensemble = three_voter_ensemble_builder()
        .with_observers(&[ServerKind::under_test()])
        .start()?;
    let leader = ensemble.wait_for_leader();
    let clients: Vec<Client> = ensemble
        .server_ids()
        .into_iter()
        .map(|sid| Client::connect(ensemble.client_address(sid)))
        .collect();
    for sid in ensemble.server_ids() {
        // After this, no member knows the session that was just closed.
        ensemble.wait_for_same_zxid();
        let (state, peer_state) = match ensemble.query_role(sid) {
            Some(MemberRole::Leader) => ("leader", "leading - broadcast"),
            Some(MemberRole::Follower) => ("follower", "following - broadcast"),
            Some(MemberRole::Observer) => ("observer", "observing - broadcast"),
            None => panic!("server {sid} does not serve"),
        };
        let leads = sid == leader;
        let mut keys = vec![
            "Zookeeper version",
            "Latency min/avg/max",
            "Received",
            "Sent",
            "Connections",
            "Outstanding",
            "Zxid",
            "Mode",
            "Node count",
        ];
        keys.extend(leads.then_some("Proposal sizes last/min/max"));
        let srvr = ensemble.send_four_letter_word(sid, "srvr");
        let found: Vec<_> = srvr.lines().map(|line| line.split(": ").next()).collect();
        assert_eq!(found, keys.into_iter().map(Some).collect::<Vec<_>>());
        let stat = ensemble.send_four_letter_word(sid, "stat");
        assert!(stat.contains(&format!("\nMode: {state}\n")), "{stat}");
        assert_eq!(ensemble.send_four_letter_word(sid, "isro"), "rw");
        assert_eq!(ensemble.send_four_letter_word(sid, "ruok"), "imok");

        let value = |key: &str| ensemble.metric::<String>(sid, key);
        assert_eq!(value("server_state").as_deref(), Some(state));
        assert_eq!(value("peer_state").as_deref(), Some(peer_state));
        assert_eq!(value("quorum_size").as_deref(), Some("3"));
        assert_eq!(value("global_sessions").as_deref(), Some("4"));
        assert_eq!(value("local_sessions").as_deref(), Some("0"));
        let of_leader = [
            ("learners", "3"),
            ("synced_followers", "2"),
            ("synced_observers", "1"),
            ("synced_non_voting_followers", "0"),
            ("pending_syncs", "0"),
        ];
        for (key, expected) in of_leader {
            if leads {
                wait_for(key, || (value(key)? == expected).then_some(()))
            } else if key != "synced_observers" {
                assert_eq!(value(key), None, "{key} at server {sid}");
            }
        }
        for key in ["leader_uptime", "last_proposal_size", "min_proposal_size"] {
            assert_eq!(value(key).is_some(), leads, "{key} at server {sid}");
        }
        let master = (state == "observer").then(|| leader.to_string());
        assert_eq!(value("observer_master_id"), master);

        let conf = ensemble.send_four_letter_word(sid, "conf");
        let (own, members) = conf.split_once("membership: \n").expect("membership");
        let peer_type = i32::from(state == "observer");
        assert!(own.contains(&format!("\nserverId={sid}\ninitLimit=40\nsyncLimit=20\n")));
        assert!(own.ends_with(&format!("\npeerType={peer_type}\n")), "{own}");
        let lines: Vec<_> = members.split('\n').collect();
        assert_eq!((lines.len(), lines[4]), (5, "version=0"), "{members}");
        assert!(lines[3].starts_with("server.4=") && lines[3].contains(":observer;"));
        let mut client = Client::connect(ensemble.client_address(sid));
        let (data, stat) = client.get("/zookeeper/config").expect("the znode exists");
        assert_eq!(data.as_deref(), Some(members.as_bytes()));
        assert_eq!((stat.version, stat.czxid, stat.mzxid), (-1, 0, 0));
        client.close();

        let dump = ensemble.send_four_letter_word(sid, "dump");
        let sessions = dump.lines().nth(1).expect("a line of sessions");
        if leads {
            assert!(sessions.starts_with("Session Sets ("), "{dump}")
        } else {
            assert_eq!(sessions, "Global Sessions(4):", "{dump}")
        }
        let ids: Vec<_> = clients.iter().map(|client| client.session).collect();
        for id in ids {
            assert!(dump.contains(&format!("0x{id:x}")), "{id:x} in {dump}");
        }
        let cons = ensemble.send_four_letter_word(sid, "cons");
        let own = clients[sid - 1].session;
        assert!(
            cons.contains(&format!(",sid=0x{own:x},lop=SESS,")),
            "{cons}"
        );
    }
    Ok(())
}

/// Checks that Oxkeeper's per-operation counters match those of the Apache ZooKeeper release that
/// introduced them.
fn operation_counters_match_apache() -> Result<(), SkipReason> {
    let counted = |kind| {
        let home = tempfile::tempdir().expect("create a temporary directory");
        let setup = ServerSetup::new(kind, home.path());
        let server = setup
            .with_property("zookeeper.extendedTypesEnabled", "true")
            .start()?;
        let before = operation_counts(&server);
        send_each_operation(&mut Client::connect(server.address()));
        Client::connect(server.address()).close();
        let after = operation_counts(&server);
        server.terminate();
        let more = after.into_iter().map(|(key, count)| {
            let earlier = before[&key];
            (key, count - earlier)
        });
        Ok::<_, SkipReason>(more.collect::<BTreeMap<_, _>>())
    };
    let apache = counted(ServerKind::Apache(ApacheVersion::V3_10_0))?;
    assert_eq!(apache["zk_op_count_create"], 4, "{apache:?}");
    assert_eq!(counted(ServerKind::Oxkeeper)?, apache);
    Ok(())
}

/// Returns the per-operation counters of `mntr`.
fn operation_counts(server: &Server) -> BTreeMap<String, u64> {
    let text = server
        .four_letter_word("mntr")
        .expect("send the four-letter word");
    let lines = text.lines().filter_map(|line| line.split_once('\t'));
    lines
        .filter(|(key, _)| key.starts_with("zk_op_count_") || key.starts_with("zk_ttl_node_"))
        .map(|(key, value)| (key.to_owned(), value.parse().expect("parse the value")))
        .collect()
}

/// Sends every client operation, including some that fail.
fn send_each_operation(client: &mut Client) {
    let at = |path: &str, mode| path_body(path).write_int(mode);
    let check = |path: &str| multi_body([request::check(path, -1)]);
    let data = |version| set_data_body("/a", b"x", version);
    let acl = |path: &str| set_acl_body(path, OPEN_ACL, -1);
    let open = |path: &str| create_request_body(path, b"", 0);
    let requests = [
        (op::CREATE, open("/a"), 0),
        (op::CREATE, open("/a"), -110),
        (op::CREATE2, open("/b"), 0),
        (op::CREATE_CONTAINER, create_request_body("/c", b"", 4), 0),
        (
            op::CREATE_TTL,
            create_request_body("/t", b"", 5).write_long(3_600_000),
            0,
        ),
        (op::EXISTS, read_body("/no", false), -101),
        (op::GET_DATA, read_body("/no", false), -101),
        (op::GET_DATA, read_body("/a", false), 0),
        (op::SET_DATA, data(-1), 0),
        (op::SET_DATA, data(77), -103),
        (op::GET_ACL, path_body("/a"), 0),
        (op::SET_ACL, acl("/a"), 0),
        (op::SET_ACL, acl("/no"), -101),
        (op::GET_CHILDREN, read_body("/", false), 0),
        (op::GET_CHILDREN2, read_body("/", false), 0),
        (op::SYNC, path_body("/"), 0),
        (op::PING, JuteWriter::new(), 0),
        (op::MULTI, check("/a"), 0),
        (op::MULTI, check("/no"), 0),
        (
            op::MULTI_READ,
            multi_body([request::read(op::GET_DATA, "/a", false)]),
            0,
        ),
        (op::ADD_WATCH, at("/a", 0), 0),
        (op::CHECK_WATCHES, at("/no", 1), -121),
        (op::REMOVE_WATCHES, at("/no", 1), -121),
        (op::GET_EPHEMERALS, path_body("/"), 0),
        (op::GET_ALL_CHILDREN_NUMBER, path_body("/"), 0),
        (op::WHO_AM_I, JuteWriter::new(), 0),
        (
            op::RECONFIG,
            reconfig_body(Some(""), Some(""), Some(""), -1),
            -123,
        ),
        (op::DELETE, at("/t", -1), 0),
        (op::DELETE, at("/t", -1), -101),
    ];
    for (op, body, error) in requests {
        assert_eq!(client.call(op, &body).error, error, "operation {op}");
    }
    client.set_data_watches(&set_watches_request_body(0, &[]));
    assert_eq!(client.receive_reply().expect("receive a reply").error, 0);
}

/// Checks the four-letter word responses of a member that has no quorum.
fn check_not_serving(ensemble: &Ensemble, sid: ServerId) {
    for word in [
        "srvr", "stat", "conf", "cons", "dump", "dirs", "wchs", "crst", "srst",
    ] {
        assert_eq!(
            ensemble.send_four_letter_word(sid, word),
            NOT_SERVING_RESPONSE,
            "{word}"
        );
    }
    assert_eq!(
        ensemble.send_four_letter_word(sid, "mntr"),
        NOT_SERVING_RESPONSE
    );
    assert_eq!(
        ensemble.send_four_letter_word(sid, "hash"),
        NOT_SERVING_RESPONSE.trim_end()
    );
    assert_eq!(ensemble.send_four_letter_word(sid, "isro"), "null");
    assert_eq!(ensemble.send_four_letter_word(sid, "ruok"), "imok");
}

/// Sends `request` to a server that is not serving, and asserts that the server closes the
/// connection without a response.
#[track_caller]
fn check_connection_is_closed(address: SocketAddr, request: &[u8]) {
    let mut connection = Connection::open(address).expect("connect to the server");
    connection.send(request);
    assert_eq!(
        connection.receive_frame(WAIT_TIMEOUT),
        ReceiveResult::Closed
    );
}

/// Returns a ConnectRequest from a client that accepts a read-only server.
fn read_only_connect_request(session: i64, last_zxid: i64) -> Vec<u8> {
    let password = match session {
        0 => [0; 16],
        _ => session_password(session),
    };
    let mut request = connect_request(session, &password, 30_000, last_zxid);
    *request.last_mut().expect("a request has bytes") = 1;
    request
}

fn clients_are_rejected_without_a_leader() -> Result<(), SkipReason> {
    let mut ensemble = three_voter_ensemble_builder().build();
    ensemble.start(1)?;
    wait_for("a response", || {
        (ensemble.send_four_letter_word(1, "ruok") == "imok").then_some(())
    });
    check_not_serving(&ensemble, 1);
    for request in [new_session_request(30_000), read_only_connect_request(0, 0)] {
        check_connection_is_closed(ensemble.client_address(1), &request);
    }
    Ok(())
}

/// Tests how clients are disconnected during an election. Clients that connect at that time may be
/// kept waiting until a new leader is elected.
fn disconnect_during_election_creates_no_session() -> Result<(), SkipReason> {
    let mut ensemble = three_voter_ensemble_builder().build();
    ensemble.start(1)?;
    wait_for("a response", || {
        (ensemble.send_four_letter_word(1, "ruok") == "imok").then_some(())
    });
    for _ in 0..50 {
        let mut connection =
            Connection::open(ensemble.client_address(1)).expect("connect to the server");
        // The server may close the connection immediately.
        let _ = connection.try_send(&new_session_request(30_000));
    }
    ensemble.start(2)?;
    ensemble.wait_until_all_serving();
    // This waits for everything that was in progress.
    Client::connect(ensemble.client_address(1)).close();
    let sessions = ensemble.metric::<String>(1, "global_sessions");
    assert_eq!(sessions.as_deref(), Some("0"));
    Ok(())
}

fn read_only_mode_serves_without_a_leader() -> Result<(), SkipReason> {
    let plan = three_voter_ensemble_builder()
        .with_property("readonlymode.enabled", "true")
        .with_config("localSessionsEnabled", "true")
        .with_config("localSessionsUpgradingEnabled", "true");
    let mut ensemble = plan.start()?;
    let mut owner = Client::connect(ensemble.client_address(1));
    owner.create("/node", b"data", 0);
    owner.create("/mine", b"", EPHEMERAL);
    let global = owner.session;
    ensemble.wait_for_same_zxid();
    for sid in [2, 3] {
        ensemble.kill(sid);
    }
    wait_for("a read-only server", || {
        let text = ensemble.send_four_letter_word(1, "srvr");
        text.contains("Mode: read-only\n").then_some(())
    });
    assert!(
        owner.receive_reply().is_err(),
        "the old connection is still open"
    );
    let stat = ensemble.send_four_letter_word(1, "stat");
    let lines: Vec<_> = stat.lines().skip(1).take(2).collect();
    let note = "READ-ONLY mode; serving only read-only clients";
    assert_eq!(lines, [note, "Clients:"], "{stat}");
    assert_eq!(ensemble.send_four_letter_word(1, "isro"), "ro");
    assert!(
        ensemble
            .send_four_letter_word(1, "conf")
            .ends_with("\npeerType=0\n")
    );
    assert_eq!(
        ensemble.metric::<String>(1, "server_state").as_deref(),
        Some("read-only")
    );
    assert_eq!(ensemble.metric::<String>(1, "peer_state"), None);

    let address = ensemble.client_address(1);
    check_connection_is_closed(address, &new_session_request(30_000));
    check_connection_is_closed(address, &read_only_connect_request(global, 0));
    check_connection_is_closed(address, &read_only_connect_request(0, i64::MAX));
    let mut client =
        Client::connect_with_request(address, &read_only_connect_request(0, 0), WAIT_TIMEOUT)
            .expect("complete the handshake");
    wait_for_local_sessions(&ensemble, 1, "1");
    let (data, _) = client.get("/node").expect("the znode exists");
    assert_eq!(data.as_deref(), Some(&b"data"[..]));
    for flags in [0, EPHEMERAL] {
        let reply = client.call(op::CREATE, &create_request_body("/new", b"", flags));
        assert_eq!(reply.error, NOT_READ_ONLY);
    }
    let reply = client.call(op::SYNC, &path_body("/"));
    assert_eq!(reply.error, NOT_READ_ONLY);
    client.watch(op::EXISTS, "/node");

    ensemble.start(2)?;
    assert!(
        client.receive_reply().is_err(),
        "the read-only session survived the election"
    );
    assert!(client.events.is_empty());
    ensemble.wait_until_serving(1);
    let mut owner =
        Client::resume_session(address, global, 30_000).expect("complete the handshake");
    assert_eq!(owner.session, global, "the global session must survive");
    owner.create("/more", b"", 0);
    owner.close();
    Ok(())
}

fn leader_loss_closes_client_connections() -> Result<(), SkipReason> {
    let plan = three_voter_ensemble_builder().with_config("keepConnectionsOnLeaderChange", "false");
    let mut ensemble = plan.start()?;
    let leader = ensemble.wait_for_leader();
    let mut clients: Vec<Client> = ensemble
        .learner_ids()
        .into_iter()
        .map(|sid| Client::connect(ensemble.client_address(sid)))
        .collect();
    ensemble.kill(leader);
    for client in &mut clients {
        let end = client.connection().receive_frame(ENSEMBLE_TIMEOUT);
        assert_eq!(end, ReceiveResult::Closed);
    }
    ensemble.wait_until_all_serving();
    for sid in ensemble.active_members() {
        for client in &clients {
            let again = wait_for("a response", || {
                let request =
                    connect_request(client.session, &session_password(client.session), 30_000, 0);
                Client::connect_with_request(
                    ensemble.client_address(sid),
                    &request,
                    Duration::from_secs(1),
                )
                .ok()
            });
            assert_eq!(again.session, client.session);
        }
    }
    Ok(())
}

fn leader_serves_can_be_disabled() -> Result<(), SkipReason> {
    let mut ensemble = three_voter_ensemble_builder()
        .with_config("leaderServes", "no")
        .build();
    for sid in ensemble.server_ids() {
        ensemble.start(sid)?;
    }
    let followers = wait_for("two followers", || {
        let follows = |sid: &ServerId| ensemble.query_role(*sid) == Some(MemberRole::Follower);
        let followers: Vec<_> = ensemble.server_ids().into_iter().filter(follows).collect();
        (followers.len() == 2).then_some(followers)
    });
    let leader = 6 - followers.iter().sum::<ServerId>();
    check_not_serving(&ensemble, leader);
    check_connection_is_closed(
        ensemble.client_address(leader),
        &new_session_request(30_000),
    );
    let mut client = Client::connect(ensemble.client_address(followers[0]));
    client.create("/node", b"", 0);
    client.close();
    Ok(())
}

fn check_local_sessions(plan: &EnsembleBuilder) -> Result<(), SkipReason> {
    let plan = plan.clone().with_config("localSessionsEnabled", "true");
    let ensemble = plan.start()?;
    for sid in ensemble.server_ids() {
        let before = ensemble.metric::<String>(sid, "global_sessions");
        let zxid = ensemble.last_zxid(sid);
        let mut client = Client::connect(ensemble.client_address(sid));
        assert_eq!(
            ensemble.last_zxid(sid),
            zxid,
            "a local session consumed a zxid"
        );
        wait_for_local_sessions(&ensemble, sid, "1");
        assert_eq!(ensemble.metric::<String>(sid, "global_sessions"), before);
        let dump = ensemble.send_four_letter_word(sid, "dump");
        let first = dump.lines().nth(1).expect("a line of sessions");
        // The first number counts expiry buckets. A touch in the next tick leaves an empty one.
        assert!(first.starts_with("Local Session Sets ("), "{dump}");
        assert!(first.ends_with(")/(1):"), "{dump}");
        assert!(dump.contains("\nGlobal Session"), "{dump}");

        let path = format!("/of-{sid}");
        client.create(&path, b"", 0);
        let reply = client.call(op::CREATE, &create_request_body("/e", b"", EPHEMERAL));
        assert_eq!(reply.error, EPHEMERAL_ON_LOCAL_SESSION, "at server {sid}");
        let other = 1 + sid % 3;
        let refused =
            Client::resume_session(ensemble.client_address(other), client.session, 30_000);
        assert_eq!(
            refused.expect("a response").timeout_ms,
            0,
            "at server {other}"
        );
        let session = client.session;
        let mut client = Client::resume_session(ensemble.client_address(sid), session, 30_000)
            .expect("complete the handshake");
        assert_eq!(client.session, session);
        assert!(client.get(&path).is_some());
        let end = client.call_expecting_success(op::CLOSE_SESSION, &JuteWriter::new());
        assert!(end.body.is_empty());
        wait_for_local_sessions(&ensemble, sid, "0");
        // The next member must apply these writes before its zxid is sampled.
        ensemble.wait_for_same_zxid();
    }
    Ok(())
}

/// Waits until a member's local session count metric has the expected value. Waiting is needed
/// because a server may update the metric after it has sent the response.
fn wait_for_local_sessions(ensemble: &Ensemble, sid: ServerId, expected: &str) {
    wait_for(
        &format!("{expected} local sessions on server {sid}"),
        || {
            ensemble
                .metric::<String>(sid, "local_sessions")
                .filter(|value| value == expected)
        },
    );
}

fn check_local_session_upgrade(plan: &EnsembleBuilder) -> Result<(), SkipReason> {
    let plan = plan
        .clone()
        .with_observers(&[ServerKind::under_test()])
        .with_config("localSessionsEnabled", "true")
        .with_config("localSessionsUpgradingEnabled", "true");
    let ensemble = plan.start()?;
    for sid in ensemble.server_ids() {
        let mut client = Client::connect(ensemble.client_address(sid));
        let session = client.session;
        let mine = format!("/mine-{sid}");
        client.create(&format!("/{sid}"), b"", 0);
        client.create(&mine, b"", EPHEMERAL);
        assert_eq!(client.session, session);
        wait_for_local_sessions(&ensemble, sid, "0");
        let other = 1 + sid % 4;
        let last_zxid = client.get(&mine).expect("the znode exists").1.czxid;
        let mut client = wait_for("a server that has caught up", || {
            let request = connect_request(session, &session_password(session), 30_000, last_zxid);
            Client::connect_with_request(ensemble.client_address(other), &request, WAIT_TIMEOUT)
                .ok()
        });
        assert_eq!(client.session, session, "at server {other}");
        let (_, stat) = client.get(&mine).expect("the znode exists");
        assert_eq!(stat.ephemeral_owner, session);
        client.close();
        let mut client = Client::connect(ensemble.client_address(other));
        client.sync("/");
        assert!(
            client.get(&mine).is_none(),
            "{mine} has outlived its session"
        );
        client.close();
    }
    ensemble.assert_members_consistent();
    Ok(())
}

/// The session IDs of server 255 have the high byte that also marks TTL nodes.
fn server_255_joins_by_reconfiguration() -> Result<(), SkipReason> {
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3])
        .with_initial_voters(2)
        .with_config("reconfigEnabled", "true")
        .with_property("zookeeper.skipACL", "yes")
        .build();
    let line = ensemble.server_line(3).to_owned();
    ensemble.update_setup(3, |it| {
        it.without_config("server.3")
            .with_config("server.255", &line)
    });
    std::fs::write(ensemble.home_dir(3).join("data/myid"), "255").expect("write myid");
    ensemble.start(1)?;
    ensemble.start(2)?;
    ensemble.wait_until_all_serving();
    ensemble.start_all()?;
    let request = reconfig_body(Some(&format!("server.255={line}")), None, None, -1);
    Client::connect(ensemble.client_address(1)).call_expecting_success(op::RECONFIG, &request);

    for path in ["/as-follower", "/as-leader"] {
        ensemble.wait_until_all_serving();
        let mut owner = Client::connect(ensemble.client_address(3));
        owner.create(path, b"", EPHEMERAL);
        ensemble.assert_members_consistent();
        let mut reader = Client::connect(ensemble.client_address(1));
        let found = reader.get(path).map(|(_, stat)| stat.ephemeral_owner);
        assert_eq!(found, Some(owner.session));
        owner.close();
        ensemble.assert_members_consistent();
        assert!(reader.get(path).is_none());
        // All members have the same zxid, so the highest ID succeeds the leader.
        ensemble.kill(ensemble.wait_for_leader());
    }
    Ok(())
}
