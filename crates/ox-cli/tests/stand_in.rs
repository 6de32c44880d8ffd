//! Tests the `java` stand-in, with a script as the real JVM.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;
use std::process::Command;

use ox_launch::ports::reserve_until_exit;
use ox_launch::{Process, WAIT_TIMEOUT};
use rustix::process::Signal;

const MAIN_CLASS: &str = "org.apache.zookeeper.server.quorum.QuorumPeerMain";
const OXKEEPER: &str = env!("CARGO_BIN_EXE_oxkeeper");

/// A directory with the Java home `real`, and the stand-in `home` for it.
struct Installation(tempfile::TempDir);

impl Installation {
    fn new() -> Self {
        let place = Self(tempfile::tempdir().unwrap());
        place.create_java_home("real", "keytool");
        place.expect(
            OXKEEPER,
            "java-stand-in home --java-home real",
            0,
            "JAVA_HOME=",
        );
        place
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn create_java_home(&self, name: &str, tool: &str) {
        let bin = self.path(name).join("bin");
        fs::create_dir_all(&bin).unwrap();
        fs::write(self.path(name).join("release"), name).unwrap();
        let script = "#!/bin/sh\nprintf '%s|' \"${JAVA_HOME##*/}\" \"$@\"\nexit 7\n";
        fs::write(bin.join("text"), script).unwrap();
        for program in ["java", tool] {
            // Writing it here would let a concurrent fork keep it open, and so fail its execution.
            let mut install = Command::new("install");
            install.current_dir(&bin).args(["text", program]);
            assert!(install.status().unwrap().success());
        }
    }

    fn command(&self, program: &str, line: &str) -> Command {
        let mut command = Command::new(self.path(program));
        let line = line.replace("CLASS", MAIN_CLASS);
        command.current_dir(&self.0).args(line.split(' '));
        command
    }

    #[track_caller]
    fn expect(&self, program: &str, line: &str, code: i32, expected: &str) -> String {
        expect(&mut self.command(program, line), code, expected)
    }

    fn write_config(&self, more: &str) {
        let (data, port) = (self.path("data"), reserve_until_exit());
        let text = format!("dataDir={}\nclientPort={port}\n{more}", data.display());
        fs::write(self.path("zoo.cfg"), text + "clientPortAddress=127.0.0.1").unwrap();
    }
}

#[track_caller]
fn expect(command: &mut Command, code: i32, expected: &str) -> String {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
    assert!(text.contains(expected), "{command:?}: {text}");
    assert_eq!(output.status.code(), Some(code), "{command:?}: {text}");
    text
}

#[test]
fn other_commands_run_the_real_jvm_with_its_own_home() {
    let place = Installation::new();
    let mut command = place.command("home/bin/java", "-cp CLASS Tool");
    command
        .args(["a b", ""])
        .env("JAVA_HOME", place.path("home"));
    let expected = format!("real|-cp|{MAIN_CLASS}|Tool|a b||");
    assert_eq!(expect(&mut command, 7, ""), expected);
    place.expect("home/bin/keytool", "-list", 7, "|-list|");

    fs::create_dir(place.path("path")).unwrap();
    symlink("../home/bin/java", place.path("path/java")).unwrap();
    let mut by_name = Command::new("java");
    expect(by_name.env("PATH", place.path("path")), 7, "real|");
    place.expect("home/bin/java", "@missing", 7, "missing: cannot read");
}

#[test]
fn apache_server_in_the_real_jvm_is_announced() {
    let place = Installation::new();
    for line in [
        "org.apache.hadoop.hbase.zookeeper.HQuorumPeer start",
        "com.example.Wrapper CLASS zoo.cfg",
        "-DzkRun -jar start.jar",
        "-jar zookeeper-3.4.14-fatjar.jar server zoo.cfg",
    ] {
        place.expect("home/bin/java", line, 7, "starts Apache ZooKeeper");
    }
}

#[test]
fn real_home_is_recorded_and_cannot_be_a_stand_in() {
    let place = Installation::new();
    place.expect(OXKEEPER, "java-stand-in new", 0, "no Java home is recorded");
    let advice = "/new --java-home REAL_JAVA_HOME";
    place.expect("new/bin/java", "-version", 127, advice);
    fs::create_dir_all(place.path("link/bin")).unwrap();
    symlink("../../home/bin/java", place.path("link/bin/java")).unwrap();
    for (line, expected) in [
        ("new --java-home home", "is a stand-in"),
        ("new --java-home new", "is a stand-in"),
        ("new --java-home link", "is a stand-in"),
        ("new --java-home real/bin", "contains bin/java"),
        ("home --java-home home/real-home", "must not lead through"),
        ("real --java-home real", "neither empty nor a stand-in"),
    ] {
        place.expect(OXKEEPER, &format!("java-stand-in {line}"), 1, expected);
    }

    place.expect("home/bin/keytool", "-list", 7, "|-list|");

    place.create_java_home("newer", "jcmd");
    place.expect(OXKEEPER, "java-stand-in home --java-home newer", 0, "");
    place.expect("home/bin/java", "-version", 7, "newer|-version|");
    assert_eq!(fs::read(place.path("home/release")).unwrap(), b"newer");
    assert!(place.path("home/bin/jcmd").exists());
    assert!(place.path("home/bin/keytool").symlink_metadata().is_err());

    // The recorded home may change later, as with `update-alternatives`.
    fs::remove_file(place.path("newer/bin/java")).unwrap();
    place.expect("home/bin/java", "-version", 127, "is unusable");
    symlink(place.path("home/bin/java"), place.path("newer/bin/java")).unwrap();
    place.expect("home/bin/java", "-version", 127, "is a stand-in");
}

#[test]
fn link_to_the_current_version_is_kept() {
    let place = Installation::new();
    symlink(OXKEEPER, place.path("oxkeeper")).unwrap();
    place.expect(
        "oxkeeper",
        "java-stand-in new --java-home home/../real",
        0,
        "",
    );
    let target = place.path("new/bin/java").read_link().unwrap();
    assert_eq!(target, place.path("oxkeeper"));
}

#[test]
fn stand_in_is_usable_by_others_under_a_strict_umask() {
    let place = Installation::new();
    let mut shell = Command::new("sh");
    let script = "umask 077; \"$0\" java-stand-in a/b --java-home real";
    shell.args(["-c", script, OXKEEPER]).current_dir(&place.0);
    expect(&mut shell, 0, "");
    for dir in ["a", "a/b", "a/b/bin"] {
        let mode = place.path(dir).metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o755, "{dir}");
    }
    fs::set_permissions(place.path("a"), fs::Permissions::from_mode(0o700)).unwrap();
    place.expect(OXKEEPER, "java-stand-in a/b", 0, "not all users can access");
}

#[test]
fn copy_works_at_another_path_with_a_java_home_that_appears_later() {
    let place = Installation::new();
    symlink(OXKEEPER, place.path("oxkeeper")).unwrap();
    let mut shell = Command::new("sh");
    let script = "umask 077; exec ./oxkeeper java-stand-in volume --copy --java-home later";
    expect(shell.args(["-c", script]).current_dir(&place.0), 0, "");

    // The main container has other files, and another mount path.
    fs::remove_file(place.path("oxkeeper")).unwrap();
    fs::rename(place.path("volume"), place.path("mount")).unwrap();
    let java = place.path("mount/bin/java").canonicalize().unwrap();
    assert!(java.ends_with("mount/bin/oxkeeper"), "{}", java.display());
    assert_eq!(java.metadata().unwrap().permissions().mode() & 0o777, 0o755);
    place.expect(
        "mount/bin/java",
        "-version",
        127,
        "later/bin/java is unusable",
    );

    place.create_java_home("later", "keytool");
    place.expect("mount/bin/java", "-version", 7, "later|-version|");
    place.expect("mount/bin/keytool", "-list", 7, "|-list|");
    assert_eq!(fs::read(place.path("mount/release")).unwrap(), b"later");
    place.expect("mount/bin/java", "CLASS", 2, "Invalid number of arguments");
    place.expect("mount/bin/oxkeeper", "rollback-check --help", 0, "zoo.cfg");
}

#[test]
fn copy_is_repeatable_after_an_interruption_and_under_a_running_server() {
    let place = Installation::new();
    place.write_config("");
    // With `exec`, the leftovers have the command's own PID, as in a restarted container.
    let script = "touch home/bin/oxkeeper.$$ home/bin/java.$$ home/real-home.$$; \
                  exec \"$0\" java-stand-in home --copy --java-home unseen";
    let restart = || {
        let mut shell = Command::new("sh");
        shell.args(["-c", script, OXKEEPER]).current_dir(&place.0);
        expect(&mut shell, 0, "/home/bin/oxkeeper, and other commands run");
    };
    restart();
    let mut command = place.command("home/bin/java", "CLASS zoo.cfg");
    let mut server = Process::spawn(&mut command, &place.path("log")).unwrap();
    server.wait_while_running("the port", |log| log.find("binding to port"));
    restart();
    place.create_java_home("unseen", "keytool");
    place.expect("home/bin/java", "-version", 7, "unseen|-version|");
}

#[test]
fn copy_checks_a_java_home_that_it_can_see() {
    let place = Installation::new();
    for (line, expected) in [
        ("new --copy --java-home home", "is a stand-in"),
        ("new --copy --java-home new", "contains bin/java"),
        ("real --copy", "neither empty nor a stand-in"),
    ] {
        place.expect(OXKEEPER, &format!("java-stand-in {line}"), 1, expected);
    }
    place.create_java_home("other", "unusual");
    place.expect(
        OXKEEPER,
        "java-stand-in new --copy --java-home other",
        0,
        "",
    );
    place.expect("new/bin/unusual", "-x", 7, "|-x|");
}

#[test]
fn link_in_a_pod_causes_a_warning() {
    let place = Installation::new();
    for (line, in_pod, warns) in [
        ("java-stand-in home", true, true),
        ("java-stand-in home", false, false),
        ("java-stand-in home --copy", true, false),
    ] {
        let mut command = place.command(OXKEEPER, line);
        command.env_remove("KUBERNETES_SERVICE_HOST");
        command.envs(in_pod.then_some(("KUBERNETES_SERVICE_HOST", "127.0.0.1")));
        let text = expect(&mut command, 0, "JAVA_HOME=");
        assert_eq!(text.contains("pass --copy"), warns, "{line}: {text}");
    }
}

#[test]
fn server_that_would_be_wrong_is_refused() {
    let place = Installation::new();
    place.write_config("");
    let provider = "-Dzookeeper.authProvider.1=com.example.Ldap CLASS zoo.cfg";
    place.expect("home/bin/java", provider, 2, "would weaken security");
    place.expect("home/bin/java", "CLASS", 2, "Invalid number of arguments");
    place.expect("home/bin/java", "@missing CLASS zoo.cfg", 1, "not started");
    place.expect(OXKEEPER, provider, 2, "would weaken security");
    assert!(!place.path("data").exists());

    place
        .write_config("initLimit=5\nsyncLimit=2\nserver.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\n");
    fs::create_dir(place.path("data")).unwrap();
    fs::write(place.path("data/myid"), "1").unwrap();
    let standalone = "org.apache.zookeeper.server.ZooKeeperServerMain zoo.cfg";
    place.expect("home/bin/java", standalone, 2, "describes an ensemble");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn server_keeps_the_process_and_is_not_taken_for_apache() {
    let place = Installation::new();
    place.write_config("");
    // The launcher has decided which of these the JVM gets.
    fs::write(place.path("java.env"), "JVMFLAGS=-Dzookeeper.ssl.a=b").unwrap();
    // Some deployment tools replace links with copies.
    fs::create_dir(place.path("copy")).unwrap();
    let mut copy = Command::new("cp");
    expect(copy.arg(OXKEEPER).arg(place.path("copy/java")), 0, "");
    for program in ["home/bin/java", "copy/java"] {
        let line = "-Xmx1g -Xmx1g -javaagent:/exporter.jar=token -cp a.jar \
                    -Dcom.sun.management.jmxremote.port=1 CLASS zoo.cfg";
        let mut command = place.command(program, line);
        command.env("SERVER_JVMFLAGS", "-Dzookeeper.ssl.a=b");
        command.env("KAFKA_OPTS", "-Dzookeeper.enforce.auth.enabled=true");
        let mut server = Process::spawn(&mut command, &place.path("log")).unwrap();
        server.wait_while_running("the port", |log| log.find("binding to port"));
        let read = |name| fs::read_to_string(format!("/proc/{}/{name}", server.pid())).unwrap();
        assert!(read("cmdline").contains(MAIN_CLASS));
        assert_eq!(read("comm"), "java\n");
        let second = place.expect(OXKEEPER, "serve 0 data", 3, "DIR-3");
        assert!(!second.contains("Apache ZooKeeper, process"), "{second}");

        server.send_signal(Signal::HUP);
        server.wait_for_log("configuration reloaded");
        server.send_signal(Signal::TERM);
        let (status, log) = server.wait_for_exit(WAIT_TIMEOUT);
        assert_eq!(status.unwrap().code(), Some(0), "{log}");
        let named =
            "no effect: -Xmx1g -javaagent:/exporter.jar -Dcom.sun.management.jmxremote.port\n";
        assert!(log.contains(named) && !log.contains("token"), "{log}");
        assert_eq!(log.matches("-Xmx1g").count(), 1, "{log}");
        assert!(log.contains("KAFKA_OPTS: these properties"), "{log}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn server_and_doctor_report_what_an_upgrade_has_removed() {
    let place = Installation::new();
    place.write_config("");
    let start = || {
        let mut command = place.command("home/bin/java", "CLASS zoo.cfg");
        let mut server = Process::spawn(&mut command, &place.path("log")).unwrap();
        server.wait_while_running("the port", |log| log.find("binding to port"));
        server
    };
    let doctor = || {
        let output = place.command(OXKEEPER, "doctor check zoo.cfg").output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    let server = start();
    assert!(!server.read_log().contains("zkCleanup.sh") && !doctor().contains("stand-in"));

    let warning = "real/bin/java is unusable";
    fs::remove_dir_all(place.path("real")).unwrap();
    assert!(doctor().contains(warning));
    drop(server);
    let server = start();
    server.wait_for_log(warning);
    fs::remove_dir_all(place.path("home")).unwrap();
    assert!(doctor().contains("no longer leads to Oxkeeper"));
}
