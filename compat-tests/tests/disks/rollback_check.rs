//! Tests `oxkeeper rollback-check`: Apache ZooKeeper serves all data after `safe`, and each unsafe state
//! names a remedy that works.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use compat_tests::advice::Advice;
use compat_tests::ensemble::{EnsembleBuilder, wait_for};
use compat_tests::faults::require_root_and_commands;
use compat_tests::faults::tracer::{self, AttachedTracer, FaultInjection, SyscallFault};
use compat_tests::output::Capture as _;
use compat_tests::programs::{assert_succeeds, run_oxkeeper};
use compat_tests::server::{Server, ServerKind, ServerSetup, oxkeeper_binary};
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::txnlog::{files_by_zxid, files_with_prefix, tear_newest_log};
use compat_tests::wire::{Client, create_request_body, op};
use rustix::process::Signal;
use tempfile::TempDir;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        slow_shutdown_is_awaited,
        fenced_member_is_unsafe_until_repaired,
        unfinished_work_is_unsafe,
        crash_damage_is_unsafe_until_a_restart,
        relative_data_dir_needs_data,
        files_of_root_are_unsafe,
        root_of_a_container_sees_apache,
        hidden_server_is_unsafe_if_its_user_can_write,
        directory_is_matched_across_mount_namespaces,
        newer_transactions_rule_out_3_4,
    ]
}

fn check_command(home: &Path) -> Command {
    let mut command = Command::new(oxkeeper_binary());
    command.arg("rollback-check").arg(home.join("zoo.cfg"));
    command
}

/// Asserts the exit code and a part of the output, and returns the output.
#[track_caller]
fn assert_verdict(command: &mut Command, code: i32, expected: &str) -> String {
    let output = command.capture();
    output.expect_exit(code, &[expected]);
    // The remedy at the end of stdout must stay last, because tests run it.
    output.stderr + &output.stdout
}

fn read_files(dir: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let files = files_with_prefix(dir, "").into_iter();
    files
        .map(|path| (path.clone(), fs::read(path).ok()))
        .collect()
}

/// Asserts the verdict on a stopped server, and that no file has changed.
#[track_caller]
fn assert_stopped_verdict(setup: &ServerSetup, code: i32, expected: &str) -> String {
    let before = read_files(&setup.snapshot_dir());
    let text = assert_verdict(&mut check_command(setup.home_dir()), code, expected);
    assert!(
        before == read_files(&setup.snapshot_dir()),
        "a file has changed"
    );
    text
}

#[track_caller]
fn assert_safe(setup: &ServerSetup) {
    assert_stopped_verdict(setup, 0, "safe: Apache ZooKeeper may be started");
}

#[track_caller]
fn assert_unsafe(setup: &ServerSetup, reason: &str) -> String {
    assert_stopped_verdict(setup, 3, reason)
}

fn start_with_data(home: &Path) -> Result<(ServerSetup, Server), SkipReason> {
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home).with_config("preAllocSize", "64");
    let server = setup.start()?;
    Client::connect(server.address()).create("/kept", b"", 0);
    Ok((setup, server))
}

#[track_caller]
fn assert_has_data(server: &Server) {
    assert!(Client::connect(server.address()).get("/kept").is_some());
}

fn slow_shutdown_is_awaited() -> Result<(), SkipReason> {
    tracer::require_strace()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (setup, mut server) = start_with_data(home.path())?;
    let briefly = || {
        let mut command = check_command(home.path());
        command.args(["--timeout", "1"]);
        command
    };
    assert_verdict(&mut briefly(), 3, "Oxkeeper is still running");
    let slow_disk = FaultInjection {
        call: "fsync,fdatasync".into(),
        fault: SyscallFault::Delay(500_000),
        when: None,
        file: None,
    };
    let (data, trace) = (setup.snapshot_dir(), home.path().join("trace"));
    let _tracer = AttachedTracer::attach_to_process(&server, &slow_disk, &data, &trace);
    server.send_signal(Signal::TERM);
    let check = check_command(home.path()).stdout(Stdio::piped()).spawn();
    assert!(server.is_running(), "the shutdown was not slow");
    let output = check
        .and_then(|it| it.wait_with_output())
        .expect("run oxkeeper");
    assert!(output.status.success(), "{output:?}");
    let files = read_files(&data);
    wait_for("the server to exit", || server.exit_status());
    assert!(
        files == read_files(&data),
        "the server has written since the check"
    );
    assert_has_data(&setup.with_kind(ServerKind::reference()).start()?);
    Ok(())
}

fn fenced_member_is_unsafe_until_repaired() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
        .with_config("preAllocSize", "64")
        .write_configs(home.path());
    ensemble.start_all()?;
    Client::connect(ensemble.client_address(1)).create("/kept", b"", 0);
    ensemble.wait_for_cluster_id();
    ensemble.stop(1);
    let (setup, data) = (ensemble.member_setup(1).clone(), ensemble.data_dir(1));
    assert_safe(&setup);

    let (_, log) = files_by_zxid(&data, "log.").pop().expect("a log");
    let moved = home.path().join("moved");
    fs::rename(&log, &moved).expect("move the file");
    assert_unsafe(&setup, "data state is recovering");
    fs::rename(&moved, &log).expect("move the file");

    let epoch = fs::read(data.join("currentEpoch")).expect("read the file");
    fs::write(data.join("currentEpoch.tmp"), &epoch).expect("write the file");
    fs::write(data.join("currentEpoch"), "0").expect("write the file");
    assert_unsafe(&setup, "synchronization with the leader was interrupted");
    fs::rename(data.join("currentEpoch.tmp"), data.join("currentEpoch")).expect("move the file");

    fs::write(data.join("oxkeeper.meta"), "corrupt").expect("write the file");
    ensemble.start(1)?;
    wait_for("the member to be fenced", || {
        (ensemble.metric::<String>(1, "data_state")? == "fenced").then_some(())
    });
    ensemble.stop(1);
    let text = assert_unsafe(&setup, "data state is fenced");
    assert!(
        text.contains("remedy: run 'oxkeeper repair-from-peers"),
        "{text}"
    );
    ensemble.request_repair(1);
    assert_unsafe(&setup, "a repair from peers was requested");
    ensemble.start_all()?;
    wait_for("the end of the repair", || {
        (!data.join("oxkeeper.repair-request").exists()).then_some(())
    });
    ensemble.stop(1);
    assert_safe(&setup);
    ensemble.start_as(1, ServerKind::reference())?;
    ensemble.wait_until_serving(1);
    assert_has_data(ensemble.server(1));
    let mut command = check_command(setup.home_dir());
    assert_verdict(
        command.args(["--timeout", "0"]),
        3,
        "Apache ZooKeeper (process",
    );
    Ok(())
}

fn unfinished_work_is_unsafe() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (setup, server) = start_with_data(home.path())?;
    server.terminate();
    for (name, reason) in [
        ("oxkeeper.received.snapshot.9", "is not installed yet"),
        ("oxkeeper.config", "a reconfiguration could not be written"),
        (
            "oxkeeper.config.next",
            "a reconfiguration could not be written",
        ),
        ("oxkeeper.repairing", "a repair from peers has not finished"),
        (
            "oxkeeper.incomplete",
            "acknowledged transactions are missing",
        ),
        ("../myid", "cannot parse"),
    ] {
        let path = setup.snapshot_dir().join(name);
        fs::write(&path, "1 \n").expect("write the file");
        assert_unsafe(&setup, reason);
        fs::remove_file(path).expect("delete the file");
    }
    // The launcher may supply the JAAS file that this setting needs.
    let config = fs::read_to_string(home.path().join("zoo.cfg")).expect("read the file");
    let secured = config + "sessionRequireClientSASLAuth=true\n";
    fs::write(home.path().join("zoo.cfg"), secured).expect("write the file");
    assert_safe(&setup);
    assert_eq!(
        run_oxkeeper(&["rollback-check", "missing.cfg"])
            .status
            .code(),
        Some(3)
    );
    Ok(())
}

fn crash_damage_is_unsafe_until_a_restart() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (setup, server) = start_with_data(home.path())?;
    let data = setup.snapshot_dir();
    server.kill();
    assert_safe(&setup);
    tear_newest_log(&data);
    assert_unsafe(&setup, "ends in a torn write");
    setup.start_and_snapshot()?.terminate();
    assert_safe(&setup);

    fs::write(data.join("log.99"), [0; 64]).expect("write the file");
    assert_unsafe(&setup, "log.99 is empty");
    setup.start()?.terminate();
    assert_safe(&setup);

    let (_, snapshot) = files_by_zxid(&data, "snapshot.").pop().expect("a snapshot");
    let mut bytes = fs::read(&snapshot).expect("read the file");
    bytes[40] ^= 1;
    fs::write(&snapshot, bytes).expect("write the file");
    assert_unsafe(&setup, "is corrupt or ahead of the logs");
    fs::remove_file(snapshot).expect("delete the file");
    assert_safe(&setup);
    assert_has_data(&setup.with_kind(ServerKind::reference()).start()?);
    Ok(())
}

fn relative_data_dir_needs_data() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let relative = |name| {
        ServerSetup::new(ServerKind::Oxkeeper, &home.path().join(name))
            .with_config("dataDir", "./data")
    };
    let (real, stray) = (relative("real"), relative("stray"));
    let server = real.start()?;
    Client::connect(server.address()).create("/kept", b"", 0);
    server.terminate();
    // A start in the wrong directory leaves an empty tree there.
    stray.start()?.terminate();
    for dir in [home.path(), stray.home_dir()] {
        let mut command = check_command(real.home_dir());
        assert_verdict(
            command.current_dir(dir),
            3,
            "the server's working directory",
        );
    }
    assert!(!home.path().join("data").exists());
    let mut command = check_command(real.home_dir());
    assert_verdict(command.current_dir(real.home_dir()), 0, "real/data");
    Ok(())
}

fn files_of_root_are_unsafe() -> Result<(), SkipReason> {
    require_root_and_commands(&["chown"])?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (setup, server) = start_with_data(home.path())?;
    server.terminate();
    let data = setup.snapshot_dir();
    let apply_remedy = |text: String| {
        let (_, remedy) = text.split_once("remedy: ").expect("a remedy");
        assert_succeeds(Command::new("sh").args(["-c", remedy]));
        assert_safe(&setup);
    };
    std::os::unix::fs::chown(&data, Some(1500), Some(1500)).expect("change the owner");
    apply_remedy(assert_unsafe(
        &setup,
        "user 1500, who owns the data directory, cannot",
    ));
    let permissions = Permissions::from_mode(0o200);
    fs::set_permissions(data.join("snapshot.0"), permissions).expect("set the permissions");
    apply_remedy(assert_unsafe(&setup, "cannot read"));
    Ok(())
}

fn newer_transactions_rule_out_3_4() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (setup, server) = start_with_data(home.path())?;
    server.terminate();
    let check = |version, code, expected| {
        let mut command = check_command(home.path());
        assert_verdict(command.args(["--apache-version", version]), code, expected);
    };
    check("3.4.14", 0, "safe: ");
    check("4", 2, "expected 3.4 or a later");
    for (opcode, path, flags, reason) in [
        (op::CREATE2, "/newer", 0, "3.4 cannot read the transaction"),
        (op::CREATE_CONTAINER, "/container", 4, "TTL node /container"),
    ] {
        let server = setup.start()?;
        let body = create_request_body(path, b"", flags);
        Client::connect(server.address()).call_expecting_success(opcode, &body);
        server.terminate();
        check("3.4.14", 3, reason);
        check("3.5", 0, "safe: ");
        assert_stopped_verdict(&setup, 0, "warning: ZooKeeper 3.4");
    }
    Ok(())
}

/// Runs a script as root without `CAP_SYS_PTRACE`, where it sees no other test's processes. They end
/// with the script.
///
/// `spawn USER GROUP PROGRAM CLASS` starts a process that looks like a JVM with that main class and
/// `zoo.cfg`. `./java` can be inspected by its user, and `./hidden/java` cannot, because it is not readable.
#[track_caller]
fn run_in_container(home: &Path, script: &str, code: i32) -> Advice {
    let prelude = r#"
        chmod 755 . && mkdir -p hidden && cp /bin/sh java && cp /bin/sh hidden/java && chmod 711 hidden/java
        rm -f started idle && mkfifo -m 666 started idle
        spawn() {
            setpriv --reuid=$1 --regid=$2 --clear-groups env $3 -c 'echo > started; read x < idle' $4 zoo.cfg &
            read x < started
        }
        SERVER=org.apache.zookeeper.server.quorum.QuorumPeerMain
    "#;
    let wrapper = "unshare --pid --mount-proc --kill-child setpriv --bounding-set=-sys_ptrace";
    let wrapper = Vec::from_iter(wrapper.split(' ').map(str::to_owned));
    let shell = Advice::new("", home).with_wrapper(&wrapper);
    shell.execute(&format!("{prelude}\n{script}"), &[code])
}

/// Returns the home of a stopped server whose data belongs to user 1501.
fn create_stopped_server() -> Result<TempDir, SkipReason> {
    require_root_and_commands(&["setpriv", "unshare", "chown"])?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    start_with_data(home.path())?.1.terminate();
    let script = "chown -R 1501:1501 data && chmod 755 data data/version-2";
    Advice::new("", home.path()).execute(script, &[0]);
    Ok(home)
}

const CHECK_NOW: &str = "oxkeeper rollback-check zoo.cfg --timeout 0";

fn root_of_a_container_sees_apache() -> Result<(), SkipReason> {
    let home = create_stopped_server()?;
    for (command, code) in [(CHECK_NOW, 3), ("oxkeeper recover zoo.cfg --yes", 1)] {
        let script = format!("spawn 1501 1501 ./java $SERVER; {command}");
        run_in_container(home.path(), &script, code).assert_contains("Apache ZooKeeper (process ");
    }
    Ok(())
}

fn hidden_server_is_unsafe_if_its_user_can_write() -> Result<(), SkipReason> {
    let home = create_stopped_server()?;
    let harmless =
        "spawn 1501 1501 hidden/java com.example.Main; spawn 1502 1502 hidden/java $SERVER";
    run_in_container(home.path(), &format!("{harmless}; {CHECK_NOW}"), 0);
    let restore = "oxkeeper backup zoo.cfg b.tar && install -d -o 1501 new && oxkeeper restore b.tar --to new";
    for (user, command, code) in [
        ("1501 1501", CHECK_NOW, 3),
        ("1501 1501", "oxkeeper recover zoo.cfg --yes", 1),
        ("1501 1501", restore, 1),
        (
            "1502 1501",
            &format!("chmod g+w data/version-2; {CHECK_NOW}"),
            3,
        ),
    ] {
        let script = format!("spawn {user} hidden/java $SERVER; echo PID=$!; {command}");
        let output = run_in_container(home.path(), &script, code);
        let pid = output.word_after("PID=");
        output.assert_contains(&format!("process {pid} is a ZooKeeper server"));
    }
    Ok(())
}

fn directory_is_matched_across_mount_namespaces() -> Result<(), SkipReason> {
    let home = create_stopped_server()?;
    for (volume, path, code) in [("other", "data", 0), ("data", "other", 3)] {
        let script = format!(
            "test -d other || cp -a data other
             unshare -m sh -c 'mount --bind {volume} {path} && exec 3< {path}/version-2/log.1
                 echo > started; read x < idle' &
             read x < started; {CHECK_NOW}"
        );
        run_in_container(home.path(), &script, code);
    }
    Ok(())
}
