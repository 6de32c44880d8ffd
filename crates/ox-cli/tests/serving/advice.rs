//! Tests what the server and the tools advise after common operator mistakes.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;

use ox_launch::ports::reserve_until_exit;
use rustix::process::Signal;

use super::{OXKEEPER_BINARY, ServerProcess};

const LOG: &str = "logs/version-2/log.1";

/// The working directory of a test's commands.
struct Home(tempfile::TempDir);

impl Home {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// Returns the home of a stopped standalone server that has written `/a`.
    fn with_data() -> Self {
        let home = Self::new();
        home.configure("zoo.cfg", "dataDir=data\ndataLogDir=logs");
        let server = home.start("zoo.cfg");
        home.create_znode(&server);
        server.stop_with_signal(Signal::TERM);
        home
    }

    /// Returns a home with the configurations `1.cfg` to `3.cfg` of an ensemble.
    fn with_members(settings: &str) -> Self {
        let (home, port) = (Self::new(), reserve_until_exit);
        let lines = [1, 2, 3].map(|id| format!("server.{id}=127.0.0.1:{}:{}\n", port(), port()));
        let common = format!("initLimit=10\nsyncLimit=5\n{}{settings}", lines.concat());
        for id in 1..=3 {
            home.write(&format!("data{id}/myid"), id.to_string());
            let text = format!("dataDir=data{id}\ndataLogDir=logs{id}\n{common}");
            home.configure(&format!("{id}.cfg"), &text);
        }
        home
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), content).unwrap();
    }

    fn configure(&self, name: &str, settings: &str) {
        let port = reserve_until_exit();
        let common = "clientPortAddress=127.0.0.1\nadmin.enableServer=false\npreAllocSize=64";
        self.write(name, format!("clientPort={port}\n{common}\n{settings}\n"));
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(OXKEEPER_BINARY);
        command.args(arguments.split(' ')).current_dir(&self.0);
        command
    }

    fn start(&self, config: &str) -> ServerProcess {
        ServerProcess::start(&mut self.command(&format!("serve {config}")))
    }

    fn create_znode(&self, server: &ServerProcess) {
        ox_launch::wait_for("the server to serve", || {
            server.send_command("srvr").contains("Mode: ").then_some(())
        });
        self.run(
            &format!("shell -q -server 127.0.0.1:{} create /a", server.port),
            0,
        );
    }

    /// Checks a command's exit code, and returns all its output.
    #[track_caller]
    fn run(&self, arguments: &str, code: i32) -> String {
        let output = self.command(arguments).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }
}

/// Asserts that the first occurrences of `parts` are in this order.
#[track_caller]
fn assert_mentions(text: &str, parts: &[&str]) {
    let offsets = Vec::from_iter(parts.iter().map(|part| text.find(part)));
    assert!(
        !offsets.contains(&None) && offsets.is_sorted(),
        "{parts:?} in {text}"
    );
}

fn first_error(log: &str) -> &str {
    log.lines().find(|line| line.contains("ERROR")).unwrap()
}

#[test]
fn restore_accepts_unrelated_files_and_names_conflicting_ones() {
    let home = Home::with_data();
    for name in [
        "zoo.cfg",
        "datalog/before/log.1",
        "version-2.bak/log.1",
        "version-2.before/version-2/log.1",
        "old/oxkeeper.quarantine/1-repair/version-2/log.1",
    ] {
        home.write(&format!("new/{name}"), "");
    }
    home.run("backup zoo.cfg new/backup.tar", 0);
    let restore = "restore new/backup.tar --to new";
    for (name, message) in [
        (
            "new/datalog/version-2/log.1",
            "mv new/datalog/version-2 new/datalog/before2",
        ),
        ("new/a/b/version-2/log.1", "new/a/b/version-2 is not empty"),
        ("new/snapshot.1", "new/snapshot.1 is a snapshot or log"),
        ("new/data/myid", "new/data has one"),
    ] {
        home.write(name, "");
        assert_mentions(&home.run(restore, 1), &[message]);
        fs::remove_file(home.path(name)).unwrap();
    }
    std::os::unix::fs::symlink("../logs", home.path("new/link")).unwrap();
    assert_mentions(&home.run(restore, 1), &["new/link/version-2 is not empty"]);
    fs::rename(home.path("logs/version-2"), home.path("logs/before")).unwrap();
    home.run(restore, 0);
    home.run("export new /a", 0);
}

#[test]
fn missing_log_points_to_data_log_dir_before_recovery() {
    let home = Home::with_data();
    home.configure("zoo.cfg", "dataDir=data");
    let log = home.run("serve zoo.cfg", 1);
    assert_mentions(first_error(&log), &["dataLogDir", "LOG-5", "--yes"]);
    for command in ["recover zoo.cfg", "doctor check zoo.cfg"] {
        let text = home.run(command, 3);
        assert_mentions(&text, &["dataLogDir", "--yes"]);
        for phrase in ["other members", "all members", "A member is fenced"] {
            assert!(!text.contains(phrase), "{text}");
        }
    }
}

#[test]
fn status_reports_that_a_fenced_member_is_running() {
    let home = Home::with_members("4lw.commands.whitelist=mntr");
    home.write("data1/version-2/oxkeeper.meta", "corrupt");
    let _server = home.start("1.cfg");
    let text = ox_launch::wait_for("the fenced state", || {
        let text = home.run("status 1.cfg", 1);
        text.contains("Data state: fenced").then_some(text)
    });
    assert_mentions(&text, &["is running, but", "explain ID-1"]);
    assert!(text.contains("It is probably not running."), "{text}");
    assert_eq!(
        home.run("four-letter-word 1.cfg mntr", 0).trim(),
        "This ZooKeeper instance is not currently serving requests"
    );
}

#[test]
fn first_error_has_the_fault_id_of_the_exit_message() {
    for (file, id) in [
        (LOG, "LOG-2"),
        ("data/version-2/snapshot.0", "LOG-4"),
        ("data/version-2/oxkeeper.meta", "ID-1"),
    ] {
        let home = Home::with_data();
        let mut bytes = fs::read(home.path(file)).unwrap();
        bytes[40] ^= 0xff;
        home.write(file, bytes);
        let log = home.run("serve zoo.cfg", 1);
        assert_mentions(&log, &[&format!("explain {id}). "), &format!("[{id};")]);
    }
}

#[test]
fn both_sides_of_a_cluster_id_conflict_warn_before_offering_a_repair() {
    let home = Home::with_members("");
    let original = ["1.cfg", "2.cfg"].map(|config| home.start(config));
    home.create_znode(&original[0]);
    drop(original);
    for dir in ["data2/version-2", "logs2"] {
        fs::remove_dir_all(home.path(dir)).unwrap();
    }
    let [emptied, _other] = ["2.cfg", "3.cfg"].map(|config| home.start(config));
    home.create_znode(&emptied);
    for server in &mut [home.start("1.cfg"), emptied] {
        let line = server.process.wait_while_running("the refusal", |log| {
            let (_, rest) = log.split_once("the data of another ensemble")?;
            Some(rest.split_once('\n')?.0.to_owned())
        });
        assert_mentions(&line, &["do not repair", "repair-from-peers"]);
    }
}

#[test]
fn missing_scheme_is_not_blamed_on_the_password() {
    let home = Home::new();
    home.write("auth", "super:secret\n");
    home.write(
        "jaas.conf",
        r#"Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_a="b"; };"#,
    );
    home.configure(
        "zoo.cfg",
        "dataDir=data\nsessionRequireClientSASLAuth=true\n\
         authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
    );
    let server = home.start("-Djava.security.auth.login.config=jaas.conf zoo.cfg");
    let command = format!(
        "cluster status 127.0.0.1:{} --digest-auth-file auth",
        server.port
    );
    let text = home.run(&command, 0);
    assert_mentions(&text, &["schemes: sasl", "token"]);
    assert!(!text.contains("password"), "{text}");
}

#[test]
fn autocreate_is_named_only_for_a_member_without_a_vote() {
    let home = Home::with_members("db.autocreate=false");
    for has_vote in [false, true] {
        let mut server = home.start("1.cfg");
        server
            .process
            .wait_while_running("the election", |log| log.find("LOOKING"));
        for (command, code) in [("cluster status 1.cfg", 4), ("doctor check 1.cfg", 3)] {
            let text = home.run(command, code);
            assert_eq!(text.contains("db.autocreate is false"), !has_vote, "{text}");
        }
        home.write("data1/initialize", "");
    }
}

#[test]
fn doctor_does_not_compare_a_directory_with_itself() {
    let home = Home::with_data();
    fs::copy(home.path("zoo.cfg"), home.path("copy.cfg")).unwrap();
    home.write("data/myid", "1");
    std::os::unix::fs::symlink("data", home.path("link")).unwrap();
    for other in ["copy.cfg", "link"] {
        let text = home.run(&format!("doctor check zoo.cfg {other}"), 1);
        assert_mentions(&text, &["several targets use"]);
    }
}

#[test]
fn recover_describes_empty_and_standalone_data() {
    let home = Home::with_data();
    fs::create_dir_all(home.path("empty/version-2")).unwrap();
    assert_mentions(
        &home.run("recover empty", 3),
        &["has no data", "other members"],
    );
    for (arguments, code) in [
        ("data --data-log-dir logs", 3),
        ("zoo.cfg", 3),
        ("zoo.cfg --yes", 0),
    ] {
        let text = home.run(&format!("recover {arguments}"), code);
        assert!(
            text.contains("healthy") && !text.contains("member"),
            "{text}"
        );
    }
}

#[test]
fn backup_without_a_leader_suggests_the_directories() {
    let text = Home::with_members("").run("backup 1.cfg out.tar", 1);
    assert_mentions(
        &text,
        &[
            "run: oxkeeper backup",
            "data1 out.tar --data-log-dir",
            "logs1",
        ],
    );
}

#[test]
fn corrupt_log_with_readable_records_is_not_called_intact() {
    let home = Home::with_data();
    let mut bytes = fs::read(home.path(LOG)).unwrap();
    // The first record follows the file header, its checksum and its length. An end marker follows it.
    let length = u32::from_be_bytes(bytes[24..28].try_into().unwrap());
    bytes[28 + length as usize] ^= 0xff;
    home.write(LOG, bytes);
    let text = home.run("doctor check zoo.cfg", 3);
    assert!(!text.contains("intact up to"), "{text}");
    assert_mentions(&text, &["LOG-2", "can still be recovered"]);
    home.run("doctor repair LOG-2 zoo.cfg --yes", 0);
    home.run("export zoo.cfg /a", 0);
}

#[test]
fn empty_log_volume_is_refused_until_its_directory_is_created() {
    let home = Home::with_data();
    fs::remove_dir_all(home.path("logs/version-2")).unwrap();
    let recover = "recover data --data-log-dir logs --yes";
    for command in [recover, "recover zoo.cfg --yes"] {
        assert_mentions(
            &home.run(command, 1),
            &["mounted", "mkdir -p", "newest snapshot"],
        );
    }
    let log = home.run("serve zoo.cfg", 1);
    assert_mentions(first_error(&log), &["mounted", "mkdir -p", "--yes"]);
    assert_mentions(
        &home.run(recover, 0),
        &["Gives up", "stop the applications"],
    );
}

#[test]
fn doctor_reports_the_connection_limit_with_the_default_whitelist() {
    let home = Home::new();
    home.configure(
        "zoo.cfg",
        "dataDir=data\nmaxClientCnxns=10\nminSessionTimeout=600000\nmaxSessionTimeout=600000",
    );
    let server = home.start("zoo.cfg");
    home.create_znode(&server);
    let check = || {
        let output = home.command("doctor check zoo.cfg").output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    assert!(!check().contains("CONN-1"));
    // The connections of the earlier commands can still hold slots, which must not become free later.
    let take_slot = |_| ox_launch::wait_for("a free slot", || open_session(server.port).ok());
    let connections = Vec::from_iter((0..10).map(take_slot));
    let text = check();
    assert!(
        text.contains("CONN-1 (problem)") && !text.contains("NET-1"),
        "{text}"
    );
    drop(connections);
    ox_launch::wait_for("the recorded refusal", || {
        check()
            .contains("127.0.0.1 reached maxClientCnxns")
            .then_some(())
    });
}

/// Returns a connection once the server has answered its request for a new session.
fn open_session(port: u16) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    // All fields are zero, and the password is empty.
    let request = [0; 28];
    stream.write_all(&[&28_u32.to_be_bytes()[..], &request].concat())?;
    stream.read_exact(&mut [0; 4])?;
    Ok(stream)
}

#[test]
fn command_line_mistakes_get_hints() {
    let home = Home::new();
    assert_mentions(
        &home.run("--help", 0),
        &["Diagnose an", "  doctor ", "Back up and", "Options:"],
    );
    assert_mentions(&home.run("get /a", 2), &["oxkeeper shell -server"]);
    assert_mentions(&home.run("bakup", 2), &["'backup'"]);
    assert!(!home.run("generate", 2).contains("generate-manuals"));
    home.configure("zoo.cfg", "dataDir=data");
    let text = home.run("shell -q -server zoo.cfg --server zoo.cfg ls /", 127);
    assert_mentions(&text, &["-server with one dash"]);
    home.write(
        "server.log",
        "2026-03-01 07:15:00,004 - ERROR Unable to load\n",
    );
    assert_mentions(
        &home.run("doctor check server.log", 0),
        &["no known fault", "Unable to load"],
    );
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn doctor_tells_a_draft_from_an_edit_that_was_not_applied() {
    let home = Home::new();
    home.configure("zoo.cfg", "dataDir=./data\ntickTime=2000");
    let server = home.start("zoo.cfg");
    home.create_znode(&server);
    let edited = fs::read_to_string(home.path("zoo.cfg")).unwrap() + "maxSessionTimeout=60000\n";
    home.write("draft.cfg", &edited);
    let text = home.run("doctor check draft.cfg", 0);
    assert_mentions(
        &text,
        &[
            "note: ",
            "would change maxSessionTimeout from 40000 to 60000",
        ],
    );
    assert!(!text.contains("CFG-1"), "{text}");
    home.write("zoo.cfg", &edited);
    assert_mentions(
        &home.run("doctor check zoo.cfg", 4),
        &["CFG-1", "reload the server"],
    );
}

#[test]
fn doctor_does_not_blame_logs_that_are_a_small_part_of_the_volume() {
    let home = Home::new();
    home.configure("zoo.cfg", "dataDir=./data\nsnapSizeLimitInKb=4194304");
    let server = home.start("zoo.cfg");
    home.create_znode(&server);
    let create = format!("create /large {}\ndelete /large\n", "x".repeat(1_000_000));
    home.write("commands", create.repeat(20));
    let mut shell = home.command("shell -q -server zoo.cfg");
    let output = shell
        .stdin(fs::File::open(home.path("commands")).unwrap())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    server.stop_with_signal(Signal::TERM);
    let output = home.command("doctor check zoo.cfg").output().unwrap();
    assert!(
        !String::from_utf8_lossy(&output.stdout).contains("PURGE-1"),
        "{output:?}"
    );
    assert!(matches!(output.status.code(), Some(0 | 4)), "{output:?}");
}
