//! Tests the messages and exit codes for valid and invalid configurations (operations.md 1.2, 2.1).

use std::path::Path;
use std::process::{Command, Output};

fn oxkeeper_command(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_oxkeeper"));
    command
        .args(arguments)
        .env_remove("JVMFLAGS")
        .env_remove("SERVER_JVMFLAGS");
    command
}

fn write_config_file(dir: &Path, text: &str) -> String {
    let path = dir.join("zoo.cfg");
    std::fs::write(&path, text.replace("{dir}", &dir.display().to_string())).unwrap();
    path.display().to_string()
}

#[track_caller]
fn assert_output(output: &Output, code: i32, stdout: &[&str], stderr: &[&str]) {
    let lines = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let (out, err) = (lines(&output.stdout), lines(&output.stderr));
    assert_eq!(
        output.status.code(),
        Some(code),
        "stdout:\n{out}\nstderr:\n{err}"
    );
    assert_eq!(err.lines().collect::<Vec<_>>(), stderr);
    for expected in stdout {
        assert!(
            out.lines().any(|line| line.ends_with(expected)),
            "no line {expected:?} in\n{out}"
        );
    }
}

#[test]
fn valid_config_passes_the_check() {
    let dir = tempfile::tempdir().unwrap();
    let config = write_config_file(dir.path(), "dataDir={dir}\nclientPort=2181\n");
    let output = oxkeeper_command(&["serve", "--check-config", &config])
        .output()
        .unwrap();
    assert_output(
        &output,
        0,
        &["the server would start: 0 errors, 0 warnings"],
        &[],
    );
}

#[test]
fn the_check_prints_errors_and_warnings() {
    let dir = tempfile::tempdir().unwrap();
    let config = write_config_file(
        dir.path(),
        "dataDir={dir}\nclientPort=x\nnio.numWorkerThreads=4\n",
    );
    let output = oxkeeper_command(&["serve", "--check-config", &config])
        .output()
        .unwrap();
    let warning = format!(
        "warning: {config}:3: nio.numWorkerThreads: no effect: Oxkeeper does not have this thread pool"
    );
    let error = format!(
        "error: {config}:2: clientPort: For input string: \"x\" (allowed: a port, 1 to 65535)"
    );
    assert_output(
        &output,
        2,
        &[&warning, &error, "refused: 1 error, 1 warning"],
        &[],
    );
}

#[test]
fn the_check_exits_with_2_for_an_unlisted_myid() {
    let dir = tempfile::tempdir().unwrap();
    let config = write_config_file(
        dir.path(),
        "dataDir={dir}\ninitLimit=5\nsyncLimit=2\nserver.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\n",
    );
    std::fs::write(dir.path().join("myid"), "7").unwrap();
    let output = oxkeeper_command(&["serve", "--check-config", &config])
        .output()
        .unwrap();
    assert_output(
        &output,
        2,
        &["My id 7 not in the peer list (allowed: 1, 2)"],
        &[],
    );
}

#[test]
fn invalid_config_exits_with_apaches_message_and_code() {
    let dir = tempfile::tempdir().unwrap();
    let config = write_config_file(
        dir.path(),
        "dataDir={dir}\nclientPort=2181\nsecureClientPort=2281\n",
    );
    let output = oxkeeper_command(&["serve", &config]).output().unwrap();
    let reason = format!(
        "{config}:3: secureClientPort: Keystore is required for SSL server: \
         zookeeper.ssl.keyStore.location (allowed: a key store with a private key and its certificate chain)"
    );
    let last = "Invalid config, exiting abnormally [CFG-2; see 'oxkeeper doctor explain CFG-2']";
    assert_output(
        &output,
        2,
        &[
            &format!(" - {reason}"),
            &format!(" - {last}"),
            " - Exiting JVM with code 2",
        ],
        &[&reason, last],
    );
}

#[test]
fn flags_are_read_from_the_command_line_and_environment() {
    let dir = tempfile::tempdir().unwrap();
    let config = write_config_file(dir.path(), "dataDir={dir}\nclientPort=2181\n");
    let arguments = ["serve", "--check-config", "-Dzookeeper.maxCnxns=a", &config];
    let output = oxkeeper_command(&arguments)
        .env(
            "SERVER_JVMFLAGS",
            "-Djute.maxbuffer=b -Dzookeeper.maxCnxns=hidden",
        )
        .env("JVMFLAGS", "-Dzookeeper.snapCount=c -Xmx1g")
        .output()
        .unwrap();
    assert_output(
        &output,
        0,
        &[
            "warning: command line: maxCnxns: \"a\" is not a number; using 0",
            "warning: SERVER_JVMFLAGS: jute.maxbuffer: \"b\" is not a number; using 1048575",
            "warning: JVMFLAGS: snapCount: \"c\" is not a number; using 100000",
            "warning: JVMFLAGS: JVM options have no effect: -Xmx1g",
        ],
        &[],
    );
}

#[test]
fn too_many_arguments_exit_with_2() {
    let output = oxkeeper_command(&["serve", "1", "2", "3", "4", "5"])
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(2));
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(
        stderr.contains("Invalid number of arguments:[1, 2, 3, 4, 5]"),
        "{stderr}"
    );
    assert!(
        stderr.contains("Invalid arguments, exiting abnormally"),
        "{stderr}"
    );
}

#[test]
fn version_line_starts_with_the_zookeeper_version() {
    let output = oxkeeper_command(&["version"]).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(
        text.starts_with("Apache ZooKeeper, version 3.10.0 "),
        "{text}"
    );
    assert!(text.contains("Oxkeeper"), "{text}");
    assert_eq!(output.status.code(), Some(0));
}

/// Runs a command on a minimal `zoo.cfg` with the given `java.env`, and checks the result.
#[track_caller]
fn assert_with_java_env(mut command: Command, java_env: &str, code: i32, expected: &str) {
    let dir = tempfile::tempdir().unwrap();
    let config = write_config_file(dir.path(), "dataDir={dir}\nclientPort=2181\n");
    std::fs::write(dir.path().join("java.env"), java_env).unwrap();
    let output = command.arg(config).current_dir(&dir).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    let text = text.replace(&dir.path().display().to_string(), "{dir}");
    assert_eq!(output.status.code(), Some(code), "{java_env}\n{text}");
    assert!(text.contains(expected), "{java_env}\n{text}");
    assert!(!dir.path().join("executed").exists());
}

fn check_command() -> Command {
    oxkeeper_command(&["serve", "--check-config"])
}

#[test]
fn java_env_applies_to_the_check_and_to_tools() {
    let invalid = "\u{feff}A=\"$A -Dzookeeper.ssl.a=b\"\r\nexport SERVER_JVMFLAGS=$A\r\n";
    assert_with_java_env(check_command(), invalid, 2, "unknown TLS setting");
    let doctor = oxkeeper_command(&["doctor", "check"]);
    assert_with_java_env(doctor, invalid, 3, "unknown TLS setting");
    let jaas = "JVMFLAGS=-Djava.security.auth.login.config=$ZOOCFGDIR/absent";
    assert_with_java_env(check_command(), jaas, 2, "{dir}/absent");
    let tuning =
        "PATH=$UNSET/bin\nJVMFLAGS=\"-Xloggc:$UNSET/gc $JVMFLAGS -Djute.maxbuffer=2000000\"";
    assert_with_java_env(check_command(), tuning, 0, "0 errors, 0 warnings");
}

#[test]
fn inherited_properties_override_java_env() {
    for java_env in ["JVMFLAGS=-Xmx1g", "JVMFLAGS=-Dzookeeper.skipACL=no"] {
        for variable in ["SERVER_JVMFLAGS", "JVMFLAGS"] {
            let mut command = check_command();
            command.env(variable, "-Dzookeeper.skipACL=yes");
            assert_with_java_env(command, java_env, 0, "ACL checks are disabled");
        }
    }
    let mut command = check_command();
    command.env("JVMFLAGS", "-Dzookeeper.skipACL=yes");
    let warning = "the environment overrides -Dzookeeper.skipACL";
    assert_with_java_env(command, "JVMFLAGS=-Dzookeeper.skipACL=no", 0, warning);
}

#[test]
fn security_property_in_a_skipped_or_sourced_file_must_be_in_effect() {
    let flag = "JVMFLAGS=-Dzookeeper.enforce.auth.enabled";
    let (off, on) = (format!("{flag}=false"), format!("ulimit -n 9\n{flag}=true"));
    for (other, text, java_env, code) in [
        ("zookeeper-env.sh", &*off, &*on, 2),
        ("secure.env", &on, "true && . \"$ZOOCFGDIR/secure.env\"", 2),
        ("plain.env", "A=1", "source ${ZOOCFGDIR}/plain.env", 0),
        ("plain.env", "", ". $ZOOCFGDIR/java.env\nfind . -name a", 0),
        (
            "profile",
            ". $UNSET/a",
            ". $ZOOCFGDIR/profile # a; source b",
            0,
        ),
        ("plain.env", "", &format!("# \\\n{flag}=$(true)"), 2),
        (
            "plain.env",
            "",
            &format!("CLIENT_{flag}=$(true)\nJVMFLAGS=$CLIENT_JVMFLAGS"),
            2,
        ),
        ("profile.env", ". $UNSET/a", ". $ZOOCFGDIR/profile.env", 2),
        ("plain.env", "", "if true; then . $UNSET/a; fi", 2),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let config = write_config_file(dir.path(), "dataDir={dir}\nclientPort=2181\n");
        std::fs::write(dir.path().join(other), text).unwrap();
        std::fs::write(dir.path().join("java.env"), java_env).unwrap();
        let output = check_command().arg(config).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{java_env}\n{output:?}");
    }
    let repair = oxkeeper_command(&["serve", "--check-config", "--repair-from-peers"]);
    assert_with_java_env(repair, "ulimit -n 9", 2, "refused");
    let mut launched = check_command();
    launched.env("JVMFLAGS", "-Djute.maxbuffer=2000000");
    assert_with_java_env(launched, ". $UNSET/a", 0, "would start");
}

#[test]
fn data_commands_ignore_a_java_env_that_names_an_unreadable_file() {
    let jaas = "JVMFLAGS=-Djava.security.auth.login.config=$ZOOCFGDIR/absent";
    let command = oxkeeper_command(&["repair-from-peers"]);
    assert_with_java_env(command, jaas, 1, "a standalone server has no peers");
}

#[test]
fn unresolved_java_env_is_an_error_only_if_a_security_property_is_missing() {
    let secured = "touch executed\nJVMFLAGS=-Dzookeeper.allowSaslFailedClients=false";
    let exponential = format!("A=a\n{}", "A=$A$A\n".repeat(26));
    for (java_env, code, expected) in [
        (
            secured,
            2,
            "-Dzookeeper.allowSaslFailedClients is not in effect",
        ),
        (
            "JVMFLAGS=-Dzookeeper.enforce.auth.enabled=$UNSET",
            2,
            "depends on $UNSET",
        ),
        (
            "JVMFLAGS=$(touch executed)\n# -Dzookeeper.ssl.a",
            0,
            "java.env:1: cannot resolve",
        ),
        (
            "ulimit -n 9\nJVMFLAGS=-Dcom.sun.management.jmxremote.ssl=false",
            0,
            "1 warning",
        ),
        (
            "ulimit -n 9\nCLIENT_JVMFLAGS=-Dzookeeper.sasl.client=false",
            0,
            "1 warning",
        ),
        ("A=$(id) # -Dzookeeper.skipACL=yes", 0, "1 warning"),
        (
            "A=$(id)\nJVMFLAGS=-Dzookeeper.4lw.commands.whitelist=*",
            0,
            "1 warning",
        ),
        (
            "true && CLIENT_JVMFLAGS=\"\n-Dzookeeper.ssl.a=b\"",
            0,
            "1 warning",
        ),
        (&exponential, 0, "variables expand to more than"),
    ] {
        assert_with_java_env(check_command(), java_env, code, expected);
    }
    let mut command = check_command();
    command.arg("-Dzookeeper.allowSaslFailedClients=false");
    assert_with_java_env(command, secured, 0, "would start");
}

#[test]
fn exporter_that_would_not_start_is_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let config = write_config_file(dir.path(), "dataDir={dir}\nclientPort=2181\n");
    let rules = dir.path().join("rules.yml");
    let agent = format!(
        "-javaagent:jmx_prometheus_javaagent.jar=7071:{}",
        rules.display()
    );
    for (content, expected) in [
        (None, "port 7071 would stay closed: "),
        (
            Some("httpServer:\n  authentication:\n    basic:\n      username: a\n"),
            "0 errors, 1 warning",
        ),
        (Some("lowercaseOutputName: true\n"), "0 errors, 0 warnings"),
    ] {
        if let Some(content) = content {
            std::fs::write(&rules, content).unwrap();
        }
        let mut command = oxkeeper_command(&["serve", "--check-config", &config]);
        let output = command.env("SERVER_JVMFLAGS", &agent).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(
            output.status.success() && text.contains(expected),
            "{output:?}"
        );
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux's unit of peak memory")]
fn oversized_config_is_refused_without_reading_it() {
    use nix::sys::resource::{UsageWho, getrusage};
    const MAX_PEAK_KIB: i64 = 512 << 10;
    let dir = tempfile::tempdir().unwrap();
    let config = write_config_file(dir.path(), &"dataDir={dir}\nclientPort=1\n".repeat(1000));
    let file = std::fs::File::options().write(true).open(&config).unwrap();
    file.set_len(1 << 30).unwrap();
    for command in [
        &["serve", "--check-config"][..],
        &["status"],
        &["doctor", "check"],
        &["trial", "check"],
        &["cluster", "status"],
    ] {
        let output = oxkeeper_command(command).arg(&config).output().unwrap();
        let text = [output.stdout, output.stderr].concat();
        let text = String::from_utf8_lossy(&text);
        assert!(!output.status.success(), "{command:?}: {text}");
        assert!(
            text.contains("larger than 1048576 bytes"),
            "{command:?}: {text}"
        );
        let peak_kib = getrusage(UsageWho::RUSAGE_CHILDREN).unwrap().max_rss();
        assert!(peak_kib < MAX_PEAK_KIB, "{command:?}: {peak_kib} KiB");
    }
}
