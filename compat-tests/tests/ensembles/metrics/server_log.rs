//! The formats and outputs of the server log.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use compat_tests::ensemble::{EnsembleBuilder, wait_for};
use compat_tests::http::loopback_address;
use compat_tests::pki::{StoreFormat, create_openssl_authority};
use compat_tests::ports::ReservedPort;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, check_latency};
use compat_tests::wire::{Client, WAIT_TIMEOUT};
use rustix::fs::{CWD, Mode, OFlags, mkfifoat};
use rustix::net::sockopt::set_socket_linger;
use rustix::process::Signal;
use serde_json::Value;

pub(crate) fn json_log_goes_to_a_file_that_is_reopened() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_config("logFormat", "json")
        .with_env_var("ZOO_LOG4J_PROP", "INFO,ROLLINGFILE")
        .with_env_var("ZOO_LOG_DIR", "logs")
        .start()?;
    let path = home.path().join("logs/zookeeper.log");
    let read_file = || fs::read_to_string(&path).unwrap_or_default();
    wait_for("the port in the log file", || {
        read_file().contains("binding to port").then_some(())
    });
    fs::rename(&path, home.path().join("rotated")).expect("rename the file");
    server.terminate();

    let parse = |line| serde_json::from_str::<Value>(line).expect("parse the JSON");
    let text = read_file();
    let last = parse(text.lines().last().expect("the new file has a line"));
    assert_eq!(
        [&last["level"], &last["message"]],
        ["INFO", "Exiting JVM with code 0"]
    );
    let stdout = fs::read_to_string(home.path().join("server.log")).expect("read the file");
    let events: Vec<_> = stdout.lines().map(parse).collect();
    assert!(
        events.iter().any(|event| event["fields"]["znodes"] == 4),
        "{stdout}"
    );
    Ok(())
}

pub(crate) fn rolling_file_replaces_stdout_after_startup() -> Result<(), SkipReason> {
    for (appenders, log_dir, is_on_stdout) in [
        ("INFO,ROLLINGFILE", "logs", false),
        ("INFO, CONSOLE, ROLLINGFILE", "logs", true),
        // The file cannot be opened.
        ("INFO,ROLLINGFILE", "zoo.cfg", true),
    ] {
        let home = tempfile::tempdir().expect("create a temporary directory");
        let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path())
            .with_env_var("ZOO_LOG4J_PROP", appenders)
            .with_env_var("ZOO_LOG_DIR", log_dir);
        setup.start()?.terminate();
        let has_last_line = |name| {
            let log = fs::read_to_string(home.path().join(name));
            log.is_ok_and(|log| log.contains("Exiting JVM with code 0"))
        };
        assert_eq!(has_last_line("server.log"), is_on_stdout, "{appenders}");
        assert_eq!(has_last_line("logs/zookeeper.log"), log_dir == "logs");

        let failed = setup.with_config("dataDir", "zoo.cfg/data").try_start()?;
        let log = failed.expect_err("the start fails").log;
        assert!(log.contains("Exiting JVM with code 3"), "{log}");
    }
    Ok(())
}

pub(crate) fn log_file_replaces_only_a_redirected_stdout() -> Result<(), SkipReason> {
    const TO_FILE: &str = "exec \"$@\"";
    const TO_PIPE: &str = "mkfifo pipe; cat pipe & exec \"$@\" > pipe";
    for (appenders, script, is_on_stdout) in [
        ("", TO_FILE, false),
        ("INFO", TO_FILE, false),
        ("INFO,CONSOLE", TO_FILE, true),
        ("", TO_PIPE, true),
    ] {
        let home = tempfile::tempdir().expect("create a temporary directory");
        let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path())
            .with_config("logFile", "own.log")
            .with_env_var("ZOO_LOG4J_PROP", appenders);
        let server = setup.clone().with_wrapper(&["sh", "-c", script, "sh"]);
        server.start()?.terminate();
        let has_last_line = |name| {
            let log = fs::read_to_string(home.path().join(name));
            log.is_ok_and(|log| log.contains("Exiting JVM with code 0"))
        };
        assert!(has_last_line("own.log"));
        if is_on_stdout {
            wait_for("the last line", || {
                has_last_line("server.log").then_some(())
            });
        } else {
            assert!(!has_last_line("server.log"), "{appenders}");
        }

        let failed = setup.with_config("dataDir", "zoo.cfg/data").try_start()?;
        let log = failed.expect_err("the start fails").log;
        assert!(log.contains("Exiting JVM with code 3"), "{log}");
    }
    Ok(())
}

pub(crate) fn fatal_error_reaches_the_log_file_and_stdout() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup =
        ServerSetup::new(ServerKind::Oxkeeper, home.path()).with_config("logFile", "own.log");
    let server = setup.start_and_snapshot()?;
    // The first write creates the transaction log, which this directory prevents.
    fs::create_dir(setup.snapshot_dir().join("log.1")).expect("create the directory");
    Client::open_session(server.address(), 4000).expect_err("the write fails");
    let (status, stdout) = server.wait_for_exit(WAIT_TIMEOUT);
    assert_eq!(status.and_then(|status| status.code()), Some(1), "{stdout}");
    assert!(stdout.contains("Exiting with code 1 error="), "{stdout}");
    let log = fs::read_to_string(home.path().join("own.log")).expect("read the file");
    assert!(log.contains("Severe unrecoverable error"), "{log}");
    Ok(())
}

pub(crate) fn unwritable_log_file_falls_back_to_stdout() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup =
        ServerSetup::new(ServerKind::Oxkeeper, home.path()).with_config("logFile", "own.log");
    let server = setup.start()?;
    server.wait_for_log("the log continues only in");
    let open_session = || format!("session={:#x}", Client::connect(server.address()).session);
    let [file, link] = ["own.log", "link"].map(|name| home.path().join(name));
    std::os::unix::fs::symlink("/dev/full", &link).expect("create the link");
    fs::rename(&link, &file).expect("replace the log");
    server.wait_for_log(&open_session());
    server.wait_for_log("cannot write the log to");

    fs::remove_file(&file).expect("remove the link");
    let session = open_session();
    wait_for("the line in the file", || {
        let log = fs::read_to_string(&file).ok()?;
        log.contains(&session).then_some(())
    });
    assert!(!server.read_log().contains(&session));
    Ok(())
}

pub(crate) fn log_file_that_is_stdout_has_no_duplicates() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_env_var("ZOO_LOG4J_PROP", "INFO,ROLLINGFILE")
        .with_env_var("ZOO_LOG_DIR", ".")
        .with_wrapper(&["sh", "-c", "exec \"$@\" >> zookeeper.log", "sh"])
        .start()?;
    server.terminate();
    let log = fs::read_to_string(home.path().join("zookeeper.log")).expect("read the file");
    for text in ["Exiting JVM with code 0", "is also standard output"] {
        assert_eq!(log.matches(text).count(), 1, "{log}");
    }
    Ok(())
}

pub(crate) fn blocked_stdout_does_not_stop_the_server() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let path = home.path().join("pipe");
    let mut filler = create_pipe(&path);
    fill_pipe(&mut filler);
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_config("logLevel", "debug")
        .with_wrapper(&["sh", "-c", "exec \"$@\" > pipe", "sh"])
        .start()?;
    Client::connect(server.address()).create("/a", b"", 0);

    // The buffered lines arrive once the pipe is read.
    let reader = BufReader::new(File::open(&path).expect("open the pipe"));
    drop(filler);
    let (send, lines) = mpsc::channel();
    thread::spawn(move || {
        reader
            .lines()
            .map_while(Result::ok)
            .try_for_each(|line| send.send(line))
    });
    let wait_for_line =
        |text: &str| wait_for(text, || lines.try_iter().find(|line| line.contains(text)));
    wait_for_line("session established");
    server.send_signal(Signal::TERM);
    wait_for_line("Exiting JVM with code 0");
    Ok(())
}

pub(crate) fn paused_log_reader_does_not_delay_clients() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut pipe = create_pipe(&home.path().join("pipe"));
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_config("forceSync", "no")
        .with_wrapper(&["sh", "-c", "exec \"$@\" > pipe", "sh"])
        .start()?;
    let mut client = Client::connect(server.address());
    fill_pipe(&mut pipe);
    let started = Instant::now();
    Client::connect(server.address()).close();
    client.create("/a", b"", 0);
    check_latency(
        "a session and a write",
        started.elapsed(),
        Duration::from_millis(100),
    );

    let mut log = Vec::new();
    wait_for("the queued line", || {
        pipe.read_to_end(&mut log).expect_err("the pipe stays open");
        String::from_utf8_lossy(&log)
            .contains("session closed by its client")
            .then_some(())
    });
    Ok(())
}

/// Creates a named pipe, and opens both ends without blocking.
fn create_pipe(path: &Path) -> File {
    mkfifoat(CWD, path, Mode::RUSR | Mode::WUSR).expect("create the pipe");
    File::options()
        .read(true)
        .write(true)
        .custom_flags(OFlags::NONBLOCK.bits().cast_signed())
        .open(path)
        .expect("open the pipe")
}

fn fill_pipe(pipe: &mut File) {
    let full = std::iter::repeat_with(|| pipe.write(b"\n")).find_map(Result::err);
    assert_eq!(full.map(|error| error.kind()), Some(ErrorKind::WouldBlock));
}

pub(crate) fn proxy_protocol_header_is_named() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path()).start()?;
    for (version, header) in [
        (1, &b"PROXY TCP4 127.0.0.2 127.0.0.1 40000 2181\r\n"[..]),
        (2, b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0"),
    ] {
        let mut stream = TcpStream::connect(server.address()).expect("connect");
        stream.write_all(header).expect("send the header");
        let text = format!("received a PROXY protocol v{version} header");
        server.wait_for_log(&text);
    }
    assert!(!server.read_log().contains("jute.maxbuffer"));
    Ok(())
}

pub(crate) fn tcp_health_checks_are_not_logged() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let authority = create_openssl_authority(&home.path().join("pki"))?;
    let secure = ReservedPort::reserve();
    let mut plan = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper])
        .with_config("standaloneEnabled", "false")
        .with_config("logLevel", "debug")
        .with_config("secureClientPort", &secure.number().to_string());
    for (key, value) in authority.config_entries("ssl", "server", StoreFormat::Pem) {
        plan = plan.with_config(&key, &value);
    }
    let mut ensemble = plan.write_configs(home.path());
    ensemble.start_all()?;
    let (quorum, election) = ensemble.peer_ports(1);
    let connect = |port| TcpStream::connect(loopback_address(port)).expect("connect");
    // Returns the line about a connection, once it is closed. An earlier one may have had its address.
    let log_line = |stream: TcpStream| {
        let address = stream.local_addr().expect("a connected socket").to_string();
        let earlier = ensemble.read_log(1).len();
        drop(stream);
        let is_about = |line: &&str| line.contains("handshake") && line.contains(&address);
        wait_for(&address, || {
            ensemble.read_log(1)[earlier..]
                .lines()
                .find(is_about)
                .map(str::to_owned)
        })
    };
    for port in [quorum, election, secure.number()] {
        // HAProxy ends a check with a reset.
        for linger in [None, Some(Duration::ZERO)] {
            let check = connect(port);
            set_socket_linger(&check, linger).expect("set the socket option");
            let line = log_line(check);
            assert!(line.contains("DEBUG"), "{line}");
        }
        let mut broken = connect(port);
        broken.write_all(b"\x16").expect("send a byte");
        let line = log_line(broken);
        assert!(line.contains("WARN"), "{line}");
    }
    Ok(())
}
