//! When `zkServer.sh restart` leaves a server running, and when it does not.

use ox_launch::ports::reserve_until_exit;
use ox_launch::wait_for;
use rustix::process::Signal;

use super::Installation;

const STOP_AND_START: &str = "zkServer.sh stop' and then";

const MOVE_DATA: &str = "cp -a data moved; rm moved/*.pid; echo dataDir=$PWD/moved >>conf/zoo.cfg";

#[test]
fn only_copy_is_not_stopped() {
    for damage in [
        "rm -r data/version-2",
        "truncate -s 0 data/version-2/log.*",
        // This also deletes the token and the pid file.
        "rm -r data",
    ] {
        let server = Installation::start_standalone("");
        server.change(damage);
        server
            .expect_refusal(&["files alarm", "oxkeeper backup zoo.cfg"])
            .expect_none_of(&[STOP_AND_START]);
    }
}

#[test]
fn invalid_configuration_does_not_hide_the_files_alarm() {
    let server = Installation::start_standalone("");
    let port = reserve_until_exit();
    server.change(&format!(
        "rm data/version-2/log.*; printf 'tickTime=2s\\nclientPort={port}\\n' >>conf/zoo.cfg"
    ));
    server
        .expect_refusal(&["tickTime", "files alarm", "oxkeeper backup"])
        .expect_none_of(&[STOP_AND_START]);
    server
        .run("oxkeeper doctor check conf/zoo.cfg")
        .expect(3, &["tickTime", "LOG-5", "oxkeeper backup"]);
}

#[test]
fn standalone_server_is_not_restarted_on_a_copy() {
    let server = Installation::start_standalone("");
    server.change(MOVE_DATA);
    server
        .expect_refusal(&["would use another dataDir", "first stop the server"])
        .expect_none_of(&[STOP_AND_START]);
    server
        .check_config()
        .expect(3, &["would use another dataDir"]);
}

#[test]
fn server_is_stopped_after_its_data_directory_was_edited() {
    let server = Installation::start_standalone("");
    server.change("echo dataDir=$PWD/other >>conf/zoo.cfg");
    server.run("zkServer.sh stop").expect(0, &["STOPPED"]);
    assert_eq!(server.pid(), None);
}

#[test]
fn other_path_to_the_same_directory_is_no_move() {
    let server = Installation::start_standalone("");
    server.change("ln -s data link; echo dataDir=$PWD/link >>conf/zoo.cfg");
    server.expect_restart();
}

#[test]
fn unwritable_log_directory_is_a_failure() {
    let server = Installation::start_standalone("");
    server.change("chmod a-w logs/*.out");
    server.expect_refusal(&["Cannot write", STOP_AND_START]);
    server.change("rm -f logs/*; chmod a-w logs");
    server.expect_refusal(&["Cannot write"]);
    server.change("rmdir logs");
    server.expect_restart();
}

#[test]
fn server_that_new_options_fix_is_restarted() {
    let server = Installation::standalone("audit.enable=true");
    server.change("echo ZOO_LOG_DIR=$PWD/old >conf/java.env");
    server.start();
    server.shell("create /kept").expect(0, &[]);
    server.change("chmod a-w old/*audit.log");
    server
        .check_config()
        .expect(2, &["cannot write the audit log"]);
    server.change("echo JVMFLAGS=-Dzookeeper.log.dir=$PWD/new >>conf/java.env");
    server
        .check_config()
        .expect(0, &["warning: the running server reports"]);
    server
        .expect_restart()
        .expect(0, &["warning: the running server reports"]);
}

#[test]
fn silent_server_is_judged_by_its_files_and_its_process() {
    let server = Installation::start_standalone("");
    server.send_signal(Signal::STOP);
    // A stopped process does not act on SIGTERM, so the check is run without the script.
    let check = "OXKEEPER_CHECK_AS_CALLER=1 zkServer.sh check-config";
    server
        .run(check)
        .expect(0, &["warning: the running server did not answer"]);
    server.change(MOVE_DATA);
    server.expect_refusal(&["did not answer", "would use another dataDir"]);
}

#[test]
fn member_keeps_its_id_and_its_ensemble() {
    let ([member, _second, _third], _ports) = Installation::start_ensemble("", "");
    member.change("echo 2 >data/myid");
    member.expect_refusal(&["has 2 instead of 1", STOP_AND_START]);
    member.change("echo 1 >data/myid; sed -i /^server/d conf/zoo.cfg");
    member.expect_refusal(&["would be standalone instead of member 1"]);
}

#[test]
fn emptied_or_moved_member_needs_healthy_peers() {
    let ([first, second, third], _ports) = Installation::start_ensemble("", "");
    let wait_until_healthy = || {
        wait_for("a healthy ensemble", || {
            let status = first.run("oxkeeper cluster status conf/zoo.cfg");
            (status.code == Some(0)).then_some(())
        });
    };
    first.change(MOVE_DATA);
    first.expect_restart();
    wait_until_healthy();
    first.change("rm -r moved/version-2/* moved/*.pid");
    first.expect_restart();
    wait_until_healthy();

    second.change("rm data/version-2/snapshot.* data/version-2/log.*");
    second.wait_for_log("files alarm raised");
    third.change(MOVE_DATA);
    third.expect_refusal(&["would use another dataDir"]);
    first.change("rm moved/version-2/snapshot.*");
    first.expect_refusal(&["files alarm", "repair-from-peers"]);
}

#[test]
fn member_that_would_not_start_needs_a_repair_request() {
    let ([member, _second, _third], _ports) = Installation::start_ensemble("", "");
    member.change(": >data/version-2/currentEpoch");
    member
        .expect_refusal(&["currentEpoch", "repair-from-peers"])
        .expect_none_of(&[STOP_AND_START]);
    member.change("oxkeeper repair-from-peers conf/zoo.cfg");
    member.expect_restart();
}

#[test]
fn quorum_password_must_be_rotated_in_steps() {
    const BOTH_USERS: &str = r#"user_a="first" user_b="second""#;
    let write_jaas = |users: &str, user: &str, password: &str| {
        let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
        format!(
            "echo 'QuorumServer {{ {module} {users}; }}; \
             QuorumLearner {{ {module} username=\"{user}\" password=\"{password}\"; }};' >conf/jaas.conf\n"
        )
    };
    let prepare = write_jaas(BOTH_USERS, "a", "first")
        + "echo JVMFLAGS=-Djava.security.auth.login.config=$PWD/conf/jaas.conf >conf/java.env";
    let settings = "quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true\n\
                    quorum.auth.serverRequireSasl=true";
    let ([member, _second, _third], _ports) = Installation::start_ensemble(settings, &prepare);
    member.change(&write_jaas(r#"user_a="third""#, "a", "third"));
    member
        .expect_refusal(&["QuorumLearner"])
        .expect_none_of(&["third"]);
    member.wait_for_log("restart alarm raised: the next start would use QuorumLearner");
    member.change(&write_jaas(BOTH_USERS, "b", "second"));
    member.expect_restart();
}

#[test]
fn member_that_would_reject_its_peers_is_not_restarted() {
    let issued = tempfile::tempdir().unwrap();
    let issued = issued.path().display();
    // Each certificate is its own authority.
    let install = |name: &str| {
        let path = format!("{issued}/{name}");
        format!(
            "[ -f {path}.pem ] || openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
             -subj /CN={name} -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1 \
             -keyout {path}.key -out {path}.pem
             cat {path}.key {path}.pem >key.pem; cp {path}.pem trust.pem"
        )
    };
    let settings = "sslQuorum=true\nssl.quorum.keyStore.location=key.pem\n\
                    ssl.quorum.trustStore.location=trust.pem";
    let ([member, second, _third], _ports) =
        Installation::start_ensemble(settings, &install("first"));
    member.check_config().expect(0, &[]);
    assert!(!second.read_log().contains("handshake failed"));
    member.change(&install("second"));
    member.expect_refusal(&[
        "would reject the quorum certificate of server.2",
        STOP_AND_START,
    ]);
    member.change(&install("first"));
    member.expect_restart();
}

#[test]
fn invalid_configuration_does_not_hide_a_move() {
    let server = Installation::start_standalone("");
    server.change(&format!("{MOVE_DATA}; echo tickTime=2s >>conf/zoo.cfg"));
    server
        .expect_refusal(&["tickTime", "would use another dataDir"])
        .expect_none_of(&[STOP_AND_START]);
}

#[test]
fn member_is_not_restarted_as_the_only_voter() {
    let (members, _) = Installation::start_ensemble("standaloneEnabled=false", "");
    members[0].change("sed -i '/^server.[23]=/d' conf/zoo.cfg");
    members[0].expect_refusal(&["member 1 a quorum by itself"]);
}

#[test]
fn silent_member_is_not_restarted_standalone() {
    let (members, _) = Installation::start_ensemble("", "");
    members[0].change("sed -i '/^server[.]/d' conf/zoo.cfg");
    members[0].send_signal(Signal::STOP);
    members[0].expect_refusal(&["did not answer", "standalone instead of member 1"]);
}
