//! What `--check-config` and the doctor learn from a running server, and from its process.

use std::fs::File;
use std::io::{ErrorKind, Read as _};

use ox_admin::cluster::{AdminToken, Command};
use ox_cluster::target::Target;
use ox_command::session::block_on;
use ox_config::ClientConfig;
use ox_launch::ports::reserve_until_exit;
use ox_proto::Endpoint;
use ox_server::ConfigBuilder;
use ox_server::preflight::find_port_clash;
use ox_server::service::NextStartReport;
use rustix::fs::inotify;
use rustix::process::Signal;

use super::Installation;

#[test]
fn options_and_directory_come_from_the_process() {
    let server = Installation::standalone("audit.enable=true\ndataDir=./data");
    server.start();
    let elsewhere = "unset ZOO_LOG_DIR; mkdir -p other; chmod a-w other; cd other; oxkeeper";
    server
        .run(&format!("{elsewhere} serve --check-config ../conf/zoo.cfg"))
        .expect(0, &["0 errors"]);
    server
        .run(&format!(
            "{elsewhere} doctor check ../conf/zoo.cfg || [ $? = 4 ]"
        ))
        .expect(0, &[])
        .expect_none_of(&["audit", "not queried"]);
    // With options, the caller describes the next start.
    server
        .run(&format!(
            "{elsewhere} serve --check-config -Djute.maxbuffer=2000000 ../conf/zoo.cfg"
        ))
        .expect(3, &["would use another dataDir"]);
}

#[test]
fn option_that_an_environment_file_has_lost_is_noticed() {
    let server = Installation::standalone("");
    server.change(
        "echo 'JVMFLAGS=\"$JVMFLAGS -Dzookeeper.extendedTypesEnabled=true\"' >conf/java.env",
    );
    server.start();
    server.shell("create -t 3600000 /ttl").expect(0, &[]);
    server.check_config().expect(0, &[]);
    server.change(": >conf/java.env");
    server.check_config().expect(3, &["there are TTL nodes"]);
    server.expect_refusal(&["there are TTL nodes"]);
}

#[test]
fn member_keeps_ttl_nodes_without_the_setting() {
    let ([member, _second, _third], _ports) =
        Installation::start_ensemble("extendedTypesEnabled=true", "");
    member.shell("create -t 3600000 /ttl").expect(0, &[]);
    member.change("sed -i /^extendedTypes/d conf/zoo.cfg");
    let report = ask_next_start(&member, read_token(&member)).unwrap();
    assert_eq!((report.changes, report.obstacle), (Vec::new(), None));
    member.expect_restart();
}

#[test]
fn unreadable_environment_file_raises_the_alarm() {
    let server = Installation::standalone("");
    server.change("echo JVMFLAGS=-Djute.maxbuffer=2000000 >conf/java.env");
    server.start();
    server.change("chmod 0 conf/java.env");
    server
        .check_config()
        .expect(2, &["cannot read", "java.env", "has joined a new group"]);
    server.wait_for_log("restart alarm raised: the next start would fail: cannot read");
    server.change("rm -f conf/java.env");
    server.wait_for_log("restart alarm cleared");
}

#[test]
fn own_ports_that_clash_are_refused() {
    let server = Installation::start_standalone("");
    server.change(&format!(
        "printf 'admin.enableServer=true\\nadmin.serverPort={}\\n' >>conf/zoo.cfg",
        server.port
    ));
    let report = ask_next_start(&server, read_token(&server)).unwrap();
    assert!(
        report
            .obstacle
            .unwrap()
            .to_string()
            .contains("configured twice")
    );
    server
        .check_config()
        .expect(2, &["configured twice", "1 error"]);
    server.stop(Signal::TERM);
    server.check_config().expect(2, &["configured twice"]);
    server
        .run("oxkeeper serve conf/zoo.cfg")
        .expect(4, &["Address already in use"]);
}

#[test]
fn only_overlapping_addresses_that_stop_the_start_clash() {
    for (is_member, client, admin, expected) in [
        (false, "127.0.0.1:7", "127.0.0.1:7", true),
        (false, "127.0.0.1:7", "0.0.0.0:7", true),
        (false, "127.0.0.1:7", "127.0.0.2:7", false),
        (false, "127.0.0.1:0", "127.0.0.1:0", false),
        (true, "127.0.0.1:7", "127.0.0.1:7", false),
        (true, "127.0.0.1:7", "127.0.0.1:8", true),
        (true, "0.0.0.0:9", "127.0.0.1:7", true),
        (true, "127.0.0.1:18", "127.0.0.1:19", false),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let (host, port) = admin.split_once(':').unwrap();
        let mut builder = ConfigBuilder::new(dir.path())
            .client_addr(client.parse().unwrap())
            .set_option("admin.enableServer", true)
            .set_option("admin.serverAddress", host)
            .set_option("admin.serverPort", port);
        if is_member {
            builder = builder
                .server_id(1)
                .add_member(1, "127.0.0.1:8".parse().unwrap(), 9)
                .add_member(2, "127.0.0.1:18".parse().unwrap(), 19);
        }
        let clash = find_port_clash(&builder.build().unwrap());
        assert_eq!(clash.is_some(), expected, "{is_member} {client} {admin}");
    }
}

#[test]
fn files_alarm_counts_without_the_token_and_at_the_old_port() {
    let server = Installation::start_standalone("");
    server.change(&format!(
        "printf %032d 0 >data/oxkeeper.token; rm data/version-2/log.*; echo clientPort={} >>conf/zoo.cfg",
        reserve_until_exit()
    ));
    server.wait_for_log("files alarm raised");
    server
        .check_config()
        .expect(3, &["files alarm"])
        .expect_none_of(&["did not answer"]);
}

#[test]
fn check_of_a_stopped_server_agrees_with_the_start_about_its_log() {
    for (signal, damage) in [
        (Signal::TERM, "rm $log"),
        (Signal::TERM, "truncate -s 0 $log"),
        (Signal::KILL, "truncate -s 60 $log"),
        (
            Signal::TERM,
            "dd if=/dev/zero of=$log bs=1 seek=70 count=200 conv=notrunc",
        ),
    ] {
        let server = Installation::start_standalone("");
        server.stop(signal);
        server.check_config().expect(0, &[]);
        server.change(&format!("log=$(echo data/version-2/log.*); {damage}"));
        server.check_config().expect(3, &["refused"]);
        server
            .run("oxkeeper serve conf/zoo.cfg")
            .expect(1, &["[LOG-"]);
    }
}

#[test]
fn caller_without_the_token_learns_no_file_name_and_causes_no_preflight() {
    let server = Installation::start_standalone("4lw.commands.whitelist=*");
    server.change("rm data/version-2/log.*");
    server.wait_for_log("files alarm raised");
    // The periodic check opens the file only after a change, and a requested one always does.
    let watcher = inotify::init(inotify::CreateFlags::NONBLOCK).unwrap();
    inotify::add_watch(
        &watcher,
        server.path("conf/zoo.cfg"),
        inotify::WatchFlags::OPEN,
    )
    .unwrap();
    let mut events = File::from(watcher);
    let mut was_opened = || match events.read(&mut [0; 4096]) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => false,
        read => read.unwrap() > 0,
    };

    let home = server.root.path().display().to_string();
    let denial = ask_next_start(&server, None).unwrap_err();
    assert!(
        denial.contains("permission denied") && !denial.contains(&home),
        "{denial}"
    );
    server
        .run(&format!(
            "oxkeeper cluster status --json 127.0.0.1:{}",
            server.port
        ))
        .expect(3, &["files"])
        .expect_none_of(&[&home]);
    assert!(!was_opened());

    let report = ask_next_start(&server, read_token(&server)).unwrap();
    assert!(report.lost_file.unwrap().contains(&home));
    assert!(was_opened());
}

fn read_token(server: &Installation) -> Option<AdminToken> {
    AdminToken::read(&server.path("data").join(AdminToken::FILE_NAME)).ok()
}

fn ask_next_start(
    server: &Installation,
    token: Option<AdminToken>,
) -> Result<NextStartReport, String> {
    let endpoint = Endpoint::new("127.0.0.1", server.port);
    let target = Target::new(endpoint, ClientConfig::default(), Vec::new(), token);
    block_on(target.execute(&Command::NextStart)).unwrap()
}

#[test]
fn link_to_the_configuration_has_the_same_environment_files() {
    let server = Installation::standalone("");
    server.change("echo SERVER_JVMFLAGS=-Dzookeeper.extendedTypesEnabled=true >conf/java.env");
    server.start();
    server.shell("create -t 600000 /ttl").expect(0, &[]);
    server
        .run("mkdir other; ln -s ../conf/zoo.cfg other/; oxkeeper serve --check-config other/zoo.cfg")
        .expect(0, &["would start"]);
}

#[test]
fn hidden_problem_does_not_pass() {
    let server = Installation::start_standalone("diskAlarmThresholdInMb=1000000000");
    server.change("printf %032d 0 >data/oxkeeper.token");
    server
        .check_config()
        .expect(2, &["only its user or root may see"]);
}
