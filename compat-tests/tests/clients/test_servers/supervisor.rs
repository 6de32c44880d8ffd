//! Tests `oxkeeper test-server`. No test waits after a command, because commands are guaranteed to
//! be synchronous.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Instant;

use compat_tests::ensemble::wait_for;
use compat_tests::output::Capture as _;
use compat_tests::programs::assert_succeeds;
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::Client;
use ox_launch::{WAIT_TIMEOUT, send_four_letter_word};

use super::project::TestProject;

struct SupervisorProcess {
    process: Child,
    responses: BufReader<ChildStdout>,
    addresses: Vec<SocketAddr>,
}

impl SupervisorProcess {
    fn start(project: &TestProject, arguments: &[&str]) -> Self {
        let mut command = test_server_command(project, arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().expect("spawn the process");
        let mut responses = BufReader::new(process.stdout.take().expect("the stream is piped"));
        let line = read_line(&mut responses);
        let addresses = line.strip_prefix("ok ").expect(&line).split(',');
        Self {
            process,
            responses,
            addresses: addresses.map(|text| text.parse().expect(text)).collect(),
        }
    }

    fn send_command(&mut self, command: impl AsRef<[u8]>) -> String {
        let input = self.process.stdin.as_mut().expect("the stream is piped");
        input
            .write_all(&[command.as_ref(), b"\n"].concat())
            .expect("write to the stream");
        read_line(&mut self.responses)
    }

    #[track_caller]
    fn assert_command_ok(&mut self, command: &str) {
        assert_eq!(self.send_command(command), "ok", "{command}");
    }

    fn connect_client(&self, id: usize) -> Client {
        Client::connect(self.addresses[id - 1])
    }

    /// Returns the servers that report that they are serving.
    fn serving_server_ids(&self) -> Vec<usize> {
        let serves = |id: &usize| {
            let response = send_four_letter_word(self.addresses[id - 1], "srvr", WAIT_TIMEOUT);
            match response {
                Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => false,
                response => response.expect("a response to srvr").contains("Mode: "),
            }
        };
        (1..=self.addresses.len()).filter(serves).collect()
    }
}

impl Drop for SupervisorProcess {
    fn drop(&mut self) {
        // Waiting closes stdin, which makes the process exit.
        let _ = self.process.wait();
    }
}

fn test_server_command(project: &TestProject, arguments: &[&str]) -> Command {
    let mut command = project.command_without_timeout(project.binary_dir().join("oxkeeper"));
    command.arg("test-server").args(arguments);
    // If a server inherited one of these, it would reject every request or refuse to start.
    command.env("JVMFLAGS", "-Djute.maxbuffer=1");
    command.env("JAVA_TOOL_OPTIONS", "-Djute.maxbuffer=1");
    command.env("KAFKA_OPTS", "-Dzookeeper.enforce.auth.enabled=true");
    command
}

fn read_line(responses: &mut impl BufRead) -> String {
    responses.lines().next().expect("a response").expect("text")
}

pub(crate) fn restart_keeps_port_and_data() -> Result<(), SkipReason> {
    let project = TestProject::new();
    let mut server = SupervisorProcess::start(&project, &[]);
    for end in ["kill", "stop"] {
        let path = server.connect_client(1).create(&format!("/{end}"), b"", 0);
        server.assert_command_ok(&format!("{end} 1"));
        server.assert_command_ok(&format!("{end} 1"));
        assert!(server.serving_server_ids().is_empty());
        server.assert_command_ok("restart 1");
        assert!(server.connect_client(1).get(&path).is_some());
    }
    server.assert_command_ok("restart 1");
    assert_eq!(project.count_running_processes(), 2);
    drop(server);
    project.assert_no_leftover_processes_or_dirs();
    Ok(())
}

pub(crate) fn every_server_can_be_partitioned() -> Result<(), SkipReason> {
    let project = TestProject::new();
    let mut ensemble = SupervisorProcess::start(&project, &["--servers=3"]);
    for (cut, others) in [(3, [1, 2]), (2, [1, 3]), (1, [2, 3])] {
        ensemble.assert_command_ok(&format!("partition {cut}"));
        assert_eq!(ensemble.serving_server_ids(), others);
        let path = ensemble
            .connect_client(others[0])
            .create(&format!("/{cut}"), b"", 0);
        // Two run, which would be a quorum if they reached each other.
        ensemble.assert_command_ok(&format!("kill {}", others[0]));
        assert!(ensemble.serving_server_ids().is_empty());
        assert!(ensemble.send_command("leader").contains("no leader"));
        ensemble.assert_command_ok("heal");
        assert_eq!(ensemble.send_command("leader"), format!("ok {}", others[1]));
        assert!(ensemble.connect_client(cut).get(&path).is_some());
        ensemble.assert_command_ok(&format!("restart {}", others[0]));
        assert_eq!(ensemble.serving_server_ids(), [1, 2, 3]);
    }
    drop(ensemble);
    project.assert_no_leftover_processes_or_dirs();
    Ok(())
}

/// Checks that election traffic still goes through the TCP proxies that simulate network
/// partitions, after server 1 restarts and the other members reconnect to it.
pub(crate) fn no_vote_crosses_a_partition() -> Result<(), SkipReason> {
    let project = TestProject::new();
    let mut ensemble = SupervisorProcess::start(&project, &["--servers=3"]);
    let log = ensemble.send_command("log 1").split_off("ok ".len());
    let elections = || {
        fs::read_to_string(&log)
            .expect("read the file")
            .matches("FOLLOWING")
            .count()
    };
    ensemble.assert_command_ok("restart 1");
    ensemble.assert_command_ok("partition 1");
    let before = elections();
    ensemble.assert_command_ok("restart 2");
    assert_eq!(elections(), before);
    ensemble.assert_command_ok("heal");
    assert!(before < elections());
    Ok(())
}

pub(crate) fn two_of_five_can_be_partitioned() -> Result<(), SkipReason> {
    let project = TestProject::new();
    let mut ensemble = SupervisorProcess::start(&project, &["--servers=5"]);
    ensemble.assert_command_ok("partition 5 2");
    assert_eq!(ensemble.serving_server_ids(), [1, 3, 4]);
    ensemble.connect_client(1).create("/kept", b"", 0);
    ensemble.assert_command_ok("partition 1 2 5");
    assert_eq!(ensemble.serving_server_ids(), [1, 2, 5]);
    assert!(ensemble.connect_client(5).get("/kept").is_some());
    Ok(())
}

pub(crate) fn invalid_command_gets_one_error() -> Result<(), SkipReason> {
    let project = TestProject::new();
    let mut server = SupervisorProcess::start(&project, &[]);
    for (line, printed) in [
        (&b""[..], "expected one of stop N"),
        (b"\xff\0", "unknown command"),
        (b"fail-at 1 1 expire /caf\xe9", "it must be UTF-8"),
        (b"kill", "unknown command"),
        (b"kill 0", "unknown server \"0\""),
        (b"log 2", "unknown server \"2\""),
        (b"partition", "on each side"),
        (b"partition 1", "on each side"),
        (&vec![b'x'; 1 << 20], "longer than 256 bytes"),
    ] {
        let response = server.send_command(line);
        assert!(
            response.starts_with("error ") && response.contains(printed),
            "{response}"
        );
        assert_eq!(server.send_command("leader"), "ok 1");
    }
    Ok(())
}

pub(crate) fn failed_start_reports_the_cause() -> Result<(), SkipReason> {
    let project = TestProject::new();
    let listener = TcpListener::bind("127.0.0.1:0").expect("bind the socket");
    let taken = listener.local_addr().expect("get the local address").port();
    let (client, admin) = (
        format!("clientPort={taken}"),
        format!("admin.serverPort={taken}"),
    );
    project.write("bad.cfg", "tickTime=100\n=secret\n");
    for (arguments, printed) in [
        (&["--servers=0"][..], "1 to 9"),
        (&["--settings-file=none.cfg"], "cannot read none.cfg"),
        (&["--settings-file=/dev/zero"], "the file is larger than"),
        (&["--settings-file=bad.cfg"], "bad.cfg:2: invalid setting;"),
        (&["zoo.cfg"], "expected key=value"),
        (&["tickTime=1\nclientPort=1"], "tickTime: For input string"),
        (&["clientPort=65536"], "is not a valid port"),
        (&[&client], "cannot reserve port"),
        (
            &["admin.enableServer=true", &admin],
            "Unable to start AdminServer",
        ),
        (
            &["--servers=3", "dataDir=data"],
            "dataDir: supported only for a single",
        ),
        (
            &["--servers=3", "reconfigEnabled=true"],
            "reconfigEnabled: not supported in",
        ),
        (
            &["--servers=3", "-Dzookeeper.sslQuorum=true"],
            "sslQuorum: not supported in",
        ),
    ] {
        let output = test_server_command(&project, arguments).capture();
        let response = read_line(&mut output.stdout.as_bytes());
        assert!(
            response.starts_with("error ") && response.contains(printed),
            "{response}"
        );
        assert_eq!(output.code(), Some(1));
        project.assert_no_leftover_processes_or_dirs();
    }
    let output = test_server_command(&project, &["tikTime=100"]).capture();
    assert!(read_line(&mut output.stderr.as_bytes()).contains("tikTime"));
    Ok(())
}

pub(crate) fn user_data_directory_is_kept() -> Result<(), SkipReason> {
    let project = TestProject::new();
    let start = || SupervisorProcess::start(&project, &["dataDir=dätä\\n"]);
    start().connect_client(1).create("/kept", b"", 0);
    assert!(start().connect_client(1).get("/kept").is_some());
    assert!(project.path("dätä\\n/version-2").is_dir());
    Ok(())
}

pub(crate) fn killed_supervisor_leaves_nothing_behind() -> Result<(), SkipReason> {
    let project = TestProject::new();
    let mut killed = SupervisorProcess::start(&project, &[]);
    let [abandoned] = project.server_dirs().try_into().expect("one directory");
    let _living = SupervisorProcess::start(&project, &[]);
    killed.process.kill().expect("signal the child process");
    drop(killed);
    wait_for("the server to exit", || {
        (project.count_running_processes() == 2).then_some(())
    });
    let copy = abandoned.with_extension("kept");
    assert_succeeds(Command::new("cp").arg("-r").args([&abandoned, &copy]));
    fs::create_dir(project.temp_dir().join("oxkeeper-test-notes")).expect("create the directory");
    drop(SupervisorProcess::start(&project, &[]));
    assert!(!abandoned.exists());
    assert_eq!(
        project.server_dirs().len(),
        3,
        "expected the running server's directory, the copy and the notes"
    );
    Ok(())
}

/// Reports the time from process start to the first acknowledged write.
pub(crate) fn repeated_starts_all_serve() -> Result<(), SkipReason> {
    let project = TestProject::new();
    for servers in ["--servers=1", "--servers=3"] {
        let mut times: [_; 100] = std::array::from_fn(|_| {
            let started = Instant::now();
            let supervisor = SupervisorProcess::start(&project, &[servers]);
            supervisor.connect_client(1).create("/first", b"", 0);
            started.elapsed()
        });
        times.sort();
        let [median, most] = [times[50], times[94]];
        print_line(format!(
            "{servers}: first write after {median:.0?} (median), {most:.0?} (p95)"
        ));
    }
    project.assert_no_leftover_processes_or_dirs();
    Ok(())
}
