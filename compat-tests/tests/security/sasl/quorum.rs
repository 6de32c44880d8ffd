//! Tests quorum SASL in mixed ensembles: a rolling rollout, members with a wrong password, and
//! unauthenticated peers.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId, wait_for};
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::{Client, JuteWriter};

use super::write_jaas_file;

/// The magic number at the start of every quorum authentication packet.
const AUTH_PACKET_MAGIC: i64 = 0x5f24_3501_3501_edcc;

const ENABLE_SASL_KEY: &str = "quorum.auth.enableSasl";
const LEARNER_REQUIRE_SASL_KEY: &str = "quorum.auth.learnerRequireSasl";
const SERVER_REQUIRE_SASL_KEY: &str = "quorum.auth.serverRequireSasl";

/// How long to observe a member with a wrong password to confirm that it cannot join. With the
/// correct password, a member starts serving within half this time.
const REJECTION_PERIOD: Duration = Duration::from_secs(8);

/// Configures an ensemble with one user and a JAAS file per member. FIPS mode is off, because it
/// disables DIGEST-MD5 between Apache servers.
fn write_configs(kinds: &[ServerKind], enabled_keys: &[&str]) -> Ensemble {
    let plan = enabled_keys
        .iter()
        .fold(EnsembleBuilder::with_voters(kinds), |plan, key| {
            plan.with_config(key, "true")
        });
    let plan = plan.with_property("zookeeper.fips-mode", "false");
    let mut ensemble = plan.build();
    for sid in ensemble.server_ids() {
        set_passwords(&mut ensemble, sid, CORRECT_PASSWORD, CORRECT_PASSWORD);
    }
    ensemble
}

const CORRECT_PASSWORD: &str = "canary-right";

const WRONG_PASSWORD: &str = "canary-wrong";

/// Writes a member's JAAS file with the password that the member accepts (`accepted_password`) and the one that
/// it sends (`sent_password`). Also enables the most verbose logging, so that a leaked password would
/// appear in the log.
fn set_passwords(
    ensemble: &mut Ensemble,
    sid: ServerId,
    accepted_password: &str,
    sent_password: &str,
) {
    ensemble.update_setup(sid, |setup: ServerSetup| {
        let server = format!("user_test=\"{accepted_password}\"");
        let learner = format!("username=\"test\" password=\"{sent_password}\"");
        let sections = [("QuorumServer", &*server), ("QuorumLearner", &*learner)];
        let file = write_jaas_file(setup.home_dir(), &sections);
        let setup = setup.with_property(
            "java.security.auth.login.config",
            &file.display().to_string(),
        );
        setup.with_env_var("RUST_LOG", "trace")
    });
}

/// Sends a write to each member, and checks that every write is replicated to all members.
fn write_via_every_member(ensemble: &Ensemble, dir: &str) {
    let sids = ensemble.server_ids();
    let mut first = Client::connect(ensemble.client_address(sids[0]));
    first.create(dir, b"", 0);
    first.close();
    ensemble.wait_for_same_zxid();
    for &sid in &sids {
        let mut client = Client::connect(ensemble.client_address(sid));
        client.create(&format!("{dir}/{sid}"), b"", 0);
        client.close();
    }
    ensemble.wait_for_same_zxid();
    for &sid in &sids {
        let mut client = Client::connect(ensemble.client_address(sid));
        assert_eq!(
            client.get_children(dir).len(),
            sids.len(),
            "on server {sid}"
        );
        client.close();
    }
}

/// Returns all servers, with the leader last, so that few elections are needed.
fn restart_order(ensemble: &Ensemble) -> Vec<ServerId> {
    let leader = ensemble.wait_for_leader();
    let mut sids = ensemble.server_ids();
    sids.retain(|sid| *sid != leader);
    sids.push(leader);
    sids
}

/// Enables each quorum SASL setting with a rolling restart. Each server implementation must be the
/// leader at some point.
pub(super) fn enabled_one_server_at_a_time_in_a_mixed_ensemble() -> Result<(), SkipReason> {
    let (ours, java) = (ServerKind::under_test(), ServerKind::reference());
    let mut ensemble = write_configs(&[ours, java, ours], &[]);
    ensemble.start_all()?;
    write_via_every_member(&ensemble, "/none");
    let mut led = Vec::new();
    for key in [
        ENABLE_SASL_KEY,
        LEARNER_REQUIRE_SASL_KEY,
        SERVER_REQUIRE_SASL_KEY,
    ] {
        for sid in restart_order(&ensemble) {
            ensemble.stop(sid);
            // If the stopped server was the leader, wait for the others to elect one, which then
            // runs the other implementation. Otherwise the server could rejoin during the election
            // and lead again.
            ensemble.wait_for_leader();
            ensemble.update_setup(sid, |setup| setup.with_config(key, "true"));
            ensemble.start(sid)?;
            ensemble.wait_until_all_serving();
            let leader = ensemble.wait_for_leader();
            led.push(ensemble.server_kind(leader));
            write_via_every_member(&ensemble, &format!("/{key}-{sid}"));
            print_line(format!(
                "   {key}=true on server {sid} ({}), led by server {leader} ({})",
                ensemble.server_kind(sid),
                ensemble.server_kind(leader)
            ));
        }
    }
    assert!(led.contains(&ours) && led.contains(&java), "{led:?}");
    // Every server has authenticated others, or itself to others.
    for sid in ensemble.server_ids() {
        // A server that has only opened connections has not authenticated anybody.
        let proofs = match ensemble.server_kind(sid) {
            ServerKind::Oxkeeper => [
                "quorum peer authenticated as test",
                "mutual authentication with quorum peer completed",
            ],
            ServerKind::Apache(_) => ["Successfully completed the authentication using SASL"; 2],
        };
        wait_for("the authentication in the log", || {
            let log = ensemble.read_log(sid);
            proofs.into_iter().find(|proof| log.contains(proof))
        });
    }
    ensemble.assert_members_consistent();
    Ok(())
}

/// Checks that the other members reject a member that sends a wrong password, and log the reason.
/// The member must join once its password is corrected.
///
/// The rejected member is server 1, and both server implementations are tested in that role. In two
/// of the three cases, it also expects a wrong password from its peers.
pub(super) fn member_with_wrong_password_is_rejected() -> Result<(), SkipReason> {
    let (ours, java) = (ServerKind::under_test(), ServerKind::reference());
    for (kinds, taken) in [
        ([ours, java, ours], WRONG_PASSWORD),
        ([ours, ours, java], CORRECT_PASSWORD),
        ([java, ours, ours], WRONG_PASSWORD),
    ] {
        let lines = [
            ENABLE_SASL_KEY,
            LEARNER_REQUIRE_SASL_KEY,
            SERVER_REQUIRE_SASL_KEY,
        ];
        let mut ensemble = write_configs(&kinds, &lines);
        set_passwords(&mut ensemble, 1, taken, WRONG_PASSWORD);
        ensemble.start(2)?;
        ensemble.start(3)?;
        ensemble.wait_until_all_serving();
        ensemble.start(1)?;
        let refused_by_ours = "wrong password for user 'test'";
        let refused_by_java = "Failed to authenticate using SASL";
        wait_for("a refusal in a log", || {
            [2, 3].into_iter().find(|&sid| {
                let log = ensemble.read_log(sid);
                log.contains(refused_by_ours) || log.contains(refused_by_java)
            })
        });
        let until = Instant::now() + REJECTION_PERIOD;
        while Instant::now() < until {
            assert_eq!(ensemble.query_role(1), None, "server 1 serves");
            std::thread::sleep(Duration::from_millis(100));
        }
        if kinds[0] == ServerKind::Oxkeeper {
            ensemble.wait_for_log(1, "the peer rejected this server's");
        }
        for sid in ensemble.server_ids() {
            // A server that is not serving responds to `conf` with an error only.
            let reported = ensemble.read_log(sid) + &ensemble.send_four_letter_word(sid, "conf");
            assert!(!reported.contains("canary"), "server {sid}:\n{reported}");
        }
        print_line(format!(
            "   {} is rejected by {} and {}; its own section {}",
            kinds[0],
            kinds[1],
            kinds[2],
            if taken == WRONG_PASSWORD {
                "is wrong too"
            } else {
                "is right"
            }
        ));
        ensemble.stop(1);
        set_passwords(&mut ensemble, 1, CORRECT_PASSWORD, CORRECT_PASSWORD);
        ensemble.start(1)?;
        ensemble.wait_until_serving(1);
        write_via_every_member(&ensemble, "/let-in");
    }
    Ok(())
}

/// Sends bytes on a new connection, and returns everything that arrives until the server closes it.
fn send_and_read(port: u16, transcript: &[u8], time_limit: Duration) -> Vec<u8> {
    let mut stream =
        TcpStream::connect((Ipv4Addr::LOCALHOST, port)).expect("connect to the server");
    stream
        .set_read_timeout(Some(time_limit))
        .expect("set the socket timeout");
    // The server may close the connection before it has read everything.
    let _ = stream.write_all(transcript);
    let mut response = Vec::new();
    match stream.read_to_end(&mut response) {
        Ok(_) => {}
        Err(error) => assert_eq!(
            error.kind(),
            std::io::ErrorKind::ConnectionReset,
            "the connection stays open: {error}"
        ),
    }
    response
}

fn initial_message(sid: i64) -> Vec<u8> {
    JuteWriter::new()
        .write_long(-65536)
        .write_long(sid)
        .write_string("127.0.0.1:1")
        .0
}

fn encode_auth_packet(status: i32, token: &[u8]) -> Vec<u8> {
    JuteWriter::new()
        .write_long(AUTH_PACKET_MAGIC)
        .write_int(status)
        .write_buffer(Some(token))
        .0
}

/// With authentication required, an unauthenticated peer receives no votes or packets, and many
/// idle connections do not lock out a member.
pub(super) fn cve_2018_8012_unauthenticated_peers_get_no_data() -> Result<(), SkipReason> {
    let (ours, java) = (ServerKind::under_test(), ServerKind::reference());
    let lines = [
        ENABLE_SASL_KEY,
        LEARNER_REQUIRE_SASL_KEY,
        SERVER_REQUIRE_SASL_KEY,
    ];
    let mut ensemble = write_configs(&[java, ours, ours], &lines);
    ensemble.start(2)?;
    ensemble.start(3)?;
    ensemble.wait_until_all_serving();
    let leader = ensemble.wait_for_leader();
    let (election, quorum) = ensemble.peer_ports(leader);
    let time_limit = Duration::from_secs(60);
    let vote = JuteWriter::new().write_raw(&[0; 60]).into_frame();
    let introduction = {
        let info = JuteWriter::new()
            .write_long(9)
            .write_int(0x10000)
            .write_long(0)
            .0;
        JuteWriter::new()
            .write_int(11)
            .write_long(0)
            .write_buffer(Some(&info))
            .write_int(-1)
            .0
    };
    for (what, port, transcript) in [
        ("a vote", election, [initial_message(9), vote].concat()),
        ("a packet", quorum, introduction.clone()),
        (
            "a packet on the election port",
            election,
            [initial_message(9), introduction].concat(),
        ),
        ("nothing", quorum, Vec::new()),
        (
            "nothing after the initial message",
            election,
            initial_message(9),
        ),
    ] {
        let reported = send_and_read(port, &transcript, time_limit);
        assert_eq!(reported, b"", "{what}");
        print_line(format!("   {what} gets no response"));
    }
    let empty = encode_auth_packet(0, b"");
    let old = "username=\"test\",realm=\"zk-quorum-sasl-md5\",nonce=\"AAAA\",cnonce=\"AAAA\",\
               digest-uri=\"zookeeper-quorum/zk-quorum-sasl-md5\",response=0,qop=auth";
    for (what, token) in [
        ("a replayed response", old.as_bytes().to_vec()),
        ("an empty response", Vec::new()),
        ("a token of maximum length", vec![b'='; 4096]),
    ] {
        for (port, before) in [(quorum, Vec::new()), (election, initial_message(9))] {
            let transcript = [before, empty.clone(), encode_auth_packet(0, &token)].concat();
            let reported = send_and_read(port, &transcript, time_limit);
            let challenge = encode_auth_packet(0, b"realm=");
            assert!(
                reported.starts_with(&challenge[..12]),
                "{what}: {reported:02x?}"
            );
            let error = encode_auth_packet(-1, b"");
            assert!(reported.ends_with(&error), "{what}: {reported:02x?}");
        }
        print_line(format!("   {what} is refused"));
    }
    let huge = JuteWriter::new()
        .write_long(AUTH_PACKET_MAGIC)
        .write_int(0)
        .write_int(i32::MAX)
        .0;
    assert_eq!(
        send_and_read(quorum, &huge, time_limit),
        b"",
        "a token of 2 GiB"
    );
    // This is more than the backlog of a port, and a member must still be able to join.
    let silent: Vec<TcpStream> = (0..600)
        .flat_map(|index| {
            let port = [election, quorum][index % 2];
            TcpStream::connect(SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
        })
        .collect();
    ensemble.start(1)?;
    ensemble.wait_until_serving(1);
    drop(silent);
    write_via_every_member(&ensemble, "/members");
    Ok(())
}
