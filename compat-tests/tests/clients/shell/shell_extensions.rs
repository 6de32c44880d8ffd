//! Tests the features that Oxkeeper's shell adds to zkCli: output modes, `find`, `du`, `tree`, `cp`
//! and the history file.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use compat_tests::output::{Capture as _, CommandOutput};
use compat_tests::programs::command_with_timeout;
use compat_tests::server::{Server, ServerKind, ServerSetup, oxkeeper_binary};
use compat_tests::state::read_session_dump;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{Client, EPHEMERAL, SEQUENTIAL, create_request_body, op, version_body};
use ox_launch::wait_for;
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

const TIME_LIMIT: Duration = Duration::from_secs(300);
const SESSION_TIMEOUT_MS: i32 = 300_000;
const LOGIN: &str = "addauth digest bob:secret\n";

struct Fixture {
    setup: ServerSetup,
    server: Server,
    client: Client,
    home: TempDir,
}

impl Fixture {
    fn start() -> Result<Self, SkipReason> {
        let home = tempfile::tempdir().expect("create a temporary directory");
        let setup = ServerSetup::new(ServerKind::under_test(), home.path())
            .with_config("maxSessionTimeout", &SESSION_TIMEOUT_MS.to_string())
            .with_property("zookeeper.extendedTypesEnabled", "true")
            .with_property("zookeeper.forceSync", "no")
            .with_env_var("TZ", "UTC");
        let server = setup.start()?;
        let client = Client::open_session(server.address(), SESSION_TIMEOUT_MS);
        Ok(Self {
            client: client.expect("open a session"),
            setup,
            server,
            home,
        })
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = command_with_timeout(TIME_LIMIT, oxkeeper_binary());
        command
            .args(["shell", "-server", &self.server.connect_string()])
            .args(["-timeout", &SESSION_TIMEOUT_MS.to_string()])
            .args(arguments.split(' '))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    fn run(&self, arguments: &str) -> CommandOutput {
        self.command(arguments).capture()
    }

    fn run_script(&self, option: &str, script: impl AsRef<[u8]>) -> CommandOutput {
        let mut child = self.command(option).spawn().expect("start the shell");
        let stdin = child.stdin.as_mut().expect("the stream is piped");
        stdin.write_all(script.as_ref()).expect("write a script");
        child.capture()
    }

    fn data(&mut self, path: &str) -> Option<Vec<u8>> {
        self.client.get(path).expect("the znode exists").0
    }

    /// Creates `parent` with numbered children, and returns their paths in sorted order.
    fn create_children(&mut self, parent: &str, count: usize, name_len: usize) -> Vec<String> {
        self.client.create(parent, b"", 0);
        let path = |number| format!("{parent}/{number:0name_len$}");
        let paths: Vec<_> = (0..count).map(path).collect();
        for paths in paths.chunks(50) {
            for path in paths {
                self.client
                    .send(op::CREATE, &create_request_body(path, b"", 0));
            }
            for _ in paths {
                assert_eq!(self.client.receive_reply().expect("a reply").error, 0);
            }
        }
        paths
    }

    /// Deletes a znode and returns the error code.
    fn delete(&mut self, path: &str) -> i32 {
        self.client.call(op::DELETE, &version_body(path, -1)).error
    }

    /// Starts a command and returns after its first byte of output. The command then blocks once
    /// the pipe is full.
    fn start_and_pause(&self, arguments: &str) -> Child {
        let mut child = self.command(arguments).spawn().expect("start the shell");
        let stdout = child.stdout.as_mut().expect("the stream is piped");
        stdout.read_exact(&mut [0]).expect("read the output");
        child
    }

    /// Types each line at its prompt on a pseudo-terminal, and returns all output.
    fn type_on_terminal(
        &self,
        home: &Path,
        lines: &[impl AsRef<[u8]>],
    ) -> Result<String, SkipReason> {
        if Command::new("script").arg("--version").output().is_err() {
            return Err(SkipReason("needs `script` from util-linux".into()));
        }
        let shell = format!(
            "stty cols 200 rows 50; \"$OXKEEPER\" shell -server {}",
            self.server.connect_string()
        );
        let mut child = command_with_timeout(TIME_LIMIT, "script")
            .args(["-qec", &shell, "/dev/null"])
            .env("OXKEEPER", oxkeeper_binary())
            .env("HOME", home)
            .env("SHELL", "/bin/sh")
            .env("TERM", "xterm")
            .env_remove("OXKEEPER_HISTORY")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("start the shell");
        let mut stdin = child.stdin.take().expect("the stream is piped");
        let mut stdout = child.stdout.take().expect("the stream is piped");
        let mut output = Vec::new();
        let lines = lines.iter().map(AsRef::as_ref);
        for (number, line) in lines.chain([&b"quit"[..]]).enumerate() {
            while !output.ends_with(format!(") {number}] ").as_bytes()) {
                let mut byte = [0];
                let read = stdout.read_exact(&mut byte);
                assert!(read.is_ok(), "{}", String::from_utf8_lossy(&output));
                output.push(byte[0]);
            }
            stdin
                .write_all(&[line, b"\r"].concat())
                .expect("type a line");
        }
        stdout.read_to_end(&mut output).expect("read the output");
        assert!(child.wait().expect("wait for the shell").success());
        Ok(String::from_utf8_lossy(&output).into_owned())
    }
}

#[track_caller]
fn parse_json_lines(text: &str) -> Vec<Value> {
    let parse = |line| serde_json::from_str(line).unwrap_or_else(|_| panic!("not JSON: {line}"));
    text.lines().map(parse).collect()
}

pub(crate) fn quiet_mode_prints_only_values() -> Result<(), SkipReason> {
    let mut fixture = Fixture::start()?;
    let binary = b"\xff\0\x1b[2J\r\n";
    fixture.client.create("/binary", binary, 0);
    let output = fixture.command("-q get /binary").output();
    assert_eq!(output.expect("run the shell").stdout, binary);
    assert_eq!(
        fixture.run("--quiet create /null").expect_success(),
        "/null\n"
    );
    assert_eq!(fixture.run("-q get /null").expect_success(), "");
    assert_eq!(
        fixture.run("-q ls /").expect_success(),
        "binary\nnull\nzookeeper\n"
    );

    let script = "set /null a\nget /null\nget /missing\ndelete /null\n";
    let printed = fixture.run_script("-q", script);
    assert_eq!(
        printed.expect_failure("Node does not exist: /missing"),
        "a\n"
    );
    assert!(fixture.client.get("/null").is_some());

    // zkCli exits with 0 after each of these.
    for (script, message) in [
        ("close\nget /null\n", "Not connected"),
        ("addauth unknown x\n", "AuthFailed"),
        ("setquota -n 0 /null\n", "greater than zero"),
        ("setAcl /null world:anyone:rz\n", "Invalid ACL entry"),
    ] {
        assert_eq!(fixture.run_script("-q", script).expect_failure(message), "");
    }
    Ok(())
}

pub(crate) fn line_that_is_not_utf8_is_a_failed_command() -> Result<(), SkipReason> {
    let mut fixture = Fixture::start()?;
    let message = "Line 2 of standard input was not run. It is not valid UTF-8";
    fixture.client.create("/a", b"", 0);
    let script = b"set /a 1\r\nset /a \xb6\xa9\xb5\xa5\r\ncreate -s /a/\r\nredo 2\r\n";
    for option in ["-q", "--json"] {
        fixture.run_script(option, script).expect_failure(message);
    }
    assert_eq!(fixture.run("-q ls /a").expect_success(), "");
    let printed = fixture.run_script("--no-prompt", script);
    printed.expect_failure(message);
    assert_eq!(fixture.run("-q ls /a").expect_success().lines().count(), 2);
    let last = fixture.run_script("--no-prompt", b"\nset /a caf\xe9");
    last.expect_failure(message);

    let typed = [&b"set /a \xb6\xa9 set /a 2"[..], b"create /after"];
    let output = fixture.type_on_terminal(fixture.home.path(), &typed)?;
    assert!(output.contains("not valid UTF-8"), "{output}");
    assert!(output.contains("Created /after"), "{output}");
    assert_eq!(fixture.data("/a"), Some(b"1".to_vec()));

    let directory = File::open(fixture.home.path()).expect("open the directory");
    fixture
        .command("--no-prompt")
        .stdin(directory)
        .capture()
        .expect_failure("Cannot read standard input");
    Ok(())
}

pub(crate) fn command_file_is_read_as_editors_save_it() -> Result<(), SkipReason> {
    let mut fixture = Fixture::start()?;
    let script = "\u{feff}create /a\r\ncreate /b\rset /a A\u{3000}B\rset /b \u{a0}";
    fixture.run_script("-q", script).expect_success();
    assert_eq!(fixture.data("/a"), Some("A\u{3000}B".into()));
    assert_eq!(fixture.data("/b"), Some("\u{a0}".into()));
    Ok(())
}

pub(crate) fn oversized_line_is_refused() -> Result<(), SkipReason> {
    let fixture = Fixture::start()?;
    let file = fixture.home.path().join("client.properties");
    fs::write(&file, "jute.maxbuffer=0x2000001\n").expect("write the file");
    for (options, limit) in [
        ("--no-prompt -Djute.maxbuffer=4096".to_owned(), 128 << 20),
        (
            format!("-q -client-configuration {}", file.display()),
            (128 << 20) + 4,
        ),
    ] {
        let mut child = fixture.command(&options).spawn().expect("start the shell");
        let stdin = child.stdin.as_mut().expect("the stream is piped");
        let mut script = b"ls /\nset /a ".chain(io::repeat(b'x').take(130 << 20));
        assert!(
            io::copy(&mut script, stdin).is_err(),
            "the shell stops reading"
        );
        child.capture().expect_failure(&format!(
            "Line 2 of standard input is longer than {limit} bytes"
        ));
    }
    Ok(())
}

pub(crate) fn surplus_words_are_reported() -> Result<(), SkipReason> {
    let mut fixture = Fixture::start()?;
    for (command, warning, code) in [
        (
            "create /a 1 world:anyone:cdrwa, ip:::1:r",
            "1 surplus argument of create",
            0,
        ),
        ("set /a {\"a\": 1 }", "2 surplus arguments of set", 0),
        ("set -v 1 -v 7 /a {\"a\":", "a repeated -v of set", 0),
        ("setquota -n 5 /a copy", "1 surplus argument of setquota", 0),
        ("delquota /a copy", "1 surplus argument of delquota", 0),
        ("reconfig -remove 2, 3", "1 surplus argument of reconfig", 1),
    ] {
        let printed = fixture.run(command);
        assert!(printed.stderr.contains(warning), "{printed:?}");
        assert_eq!(printed.code(), Some(code), "{printed:?}");
    }
    assert_eq!(fixture.data("/a"), Some(b"{\"a\":".into()));
    let printed = fixture.run("--json set /a b c");
    assert!(parse_json_lines(&printed.stderr)[0]["warning"].is_string());
    printed.expect_success();
    for option in ["--no-prompt", "-q"] {
        let command = format!("{option} setAcl /a world:anyone:r, ip:127.0.0.1:cdrwa");
        fixture
            .run(&command)
            .expect_failure("Refusing to run setAcl");
    }
    assert!(
        fixture
            .run("-q getAcl /a")
            .expect_success()
            .ends_with(": cdrwa\n")
    );
    Ok(())
}

pub(crate) fn set_acl_drops_only_words_that_are_not_acl_entries() -> Result<(), SkipReason> {
    let mut fixture = Fixture::start()?;
    for (number, surplus) in [
        "# comment",
        "#note: read-only",
        "0",
        "0 # see: wiki",
        "-v 0 -v 7",
    ]
    .into_iter()
    .enumerate()
    {
        fixture.client.create(&format!("/{number}"), b"", 0);
        let script = format!("setAcl /{number} world:anyone:r {surplus}\nls /\n");
        let printed = fixture.run_script("--no-prompt", script);
        assert!(
            printed.stderr.contains("Ignoring"),
            "{surplus}: {printed:?}"
        );
        assert_eq!(printed.code(), Some(0), "{surplus}: {printed:?}");
        let acl = fixture
            .run(&format!("-q getAcl /{number}"))
            .expect_success();
        assert!(acl.ends_with(": r\n"), "{surplus}: {acl}");
    }
    Ok(())
}

pub(crate) fn script_with_a_refused_line_continues_and_fails() -> Result<(), SkipReason> {
    let mut fixture = Fixture::start()?;
    fixture.client.create("/a", b"", 0);
    let lines = [
        "setAcl /a world:anyone:r, ip:127.0.0.1:cdrwa # comment",
        "deleteall /a # comment",
        "delete /a copy",
    ];
    for (number, line) in lines.into_iter().enumerate() {
        for (ending, name) in [("", "end"), ("quit\n", "quit")] {
            let script = format!("ls /\r\n\n{line}\ncreate /{name}{number}\n{ending}");
            let printed = fixture.run_script("--no-prompt", script);
            printed.expect_failure("Line 3 of standard input was not run. Refusing to run");
            assert!(
                fixture.client.get(&format!("/{name}{number}")).is_some(),
                "{line}"
            );
        }
    }
    let printed = fixture.run_script("--dry-run", "delete /a\nls /\n");
    printed.expect_failure("Line 1 of standard input was not run");
    assert!(
        fixture
            .run("-q getAcl /a")
            .expect_success()
            .ends_with(": cdrwa\n")
    );

    // As in zkCli, a command that only fails does not decide the exit code.
    let printed = fixture.run_script("--no-prompt", "delete /missing\nls /\n");
    assert_eq!(printed.code(), Some(0), "{printed:?}");
    Ok(())
}

pub(crate) fn session_without_ephemerals_is_closed() -> Result<(), SkipReason> {
    let mut fixture = Fixture::start()?;
    fixture.run("create /a").expect_success();
    fixture.run("get /missing").expect_failure("does not exist");
    fixture.run("create -e /a").expect_failure("already exists");
    fixture.run_script("-q", "ls /\n").expect_success();
    fixture.run("create -e /once").expect_success();
    fixture
        .run_script("-q", "create -e /script\nls /\n")
        .expect_success();
    let owner = |path| fixture.client.get(path).expect(path).1.ephemeral_owner;
    let mut expected = Vec::from(["/once", "/script"].map(owner));
    expected.push(fixture.client.session);
    expected.sort_unstable();
    // The shell does not wait long for the response.
    wait_for("the other sessions to close", || {
        let sessions = read_session_dump(&fixture.server).sessions;
        sessions
            .into_keys()
            .eq(expected.iter().copied())
            .then_some(())
    });
    Ok(())
}

pub(crate) fn exit_does_not_wait_for_a_hung_server() -> Result<(), SkipReason> {
    let fixture = Fixture::start()?;
    let mut child = fixture.command("-q").spawn().expect("start the shell");
    let stdin = child.stdin.as_mut().expect("the stream is piped");
    stdin.write_all(b"ls /\n").expect("write a command");
    let stdout = child.stdout.as_mut().expect("the stream is piped");
    stdout.read_exact(&mut [0]).expect("read the output");
    fixture.server.send_signal(Signal::STOP);
    wait_for("the server to stop", || {
        fixture.server.is_stopped().then_some(())
    });
    drop(child.stdin.take());
    wait_for("the shell to exit", || {
        child.try_wait().expect("poll the shell")
    });
    let printed = child.capture();
    assert_eq!((printed.code(), &*printed.stderr), (Some(0), ""));
    Ok(())
}

pub(crate) fn terminal_lists_completions_and_keeps_typos_short() -> Result<(), SkipReason> {
    let mut fixture = Fixture::start()?;
    for path in ["/app-one", "/app-two"] {
        fixture.client.create(path, b"", 0);
    }
    let output = fixture.type_on_terminal(fixture.home.path(), &["gte /", "help", "ls /"])?;
    let (typo, help) = output.split_once(") 1] ").expect("a second prompt");
    assert!(
        typo.contains("Command not found: gte") && !typo.contains("setquota"),
        "{output}"
    );
    assert!(
        help.contains("setquota") && help.contains("-minchildren"),
        "{output}"
    );
    let output = fixture.type_on_terminal(fixture.home.path(), &["get /a\t\t", "ls /"])?;
    assert!(output.contains("/app-one  /app-two"), "{output}");
    Ok(())
}

pub(crate) fn json_mode_prints_only_json() -> Result<(), SkipReason> {
    let mut fixture = Fixture::start()?;
    let text = "\"\n\u{1b}\u{9b}";
    fixture.client.create("/text", text.as_bytes(), 0);
    fixture.client.create("/binary", b"\xff", 0);
    let cases = [
        ("get /text", "/data", json!(text)),
        ("get -s /binary", "/dataBase64", json!("/w==")),
        ("create /a", "/path", json!("/a")),
        ("get /a", "/data", Value::Null),
        ("set -s /a b", "/stat/version", json!(1)),
        ("get -b /a", "/dataBase64", json!("Yg==")),
        ("stat /a", "/stat/ephemeralOwner", json!("0x0")),
        ("ls -s /zookeeper", "/children", json!(["config", "quota"])),
        ("ls -R /a", "/path", json!("/a")),
        ("getAcl /a", "/acl/0/perms", json!("cdrwa")),
        ("setAcl /a world:anyone:rw", "/stat/aversion", json!(1)),
        ("getAllChildrenNumber /zookeeper", "/descendants", json!(2)),
        ("getEphemerals", "/ephemerals", json!([])),
        ("config", "/path", json!("/zookeeper/config")),
        ("whoami", "/scheme", json!("ip")),
        ("printwatches", "/printwatches", json!(true)),
        ("sync /\naddWatch /w\ncp /a /w", "/copied", json!(1)),
        ("", "/event", json!("NodeCreated")),
        ("find /a", "/stat/dataLength", json!(1)),
        ("tree /a", "/path", json!("/a")),
        ("du /a", "/complete", json!(true)),
        ("setquota -n 5 /a\nlistquota /a", "/limits/count", json!(5)),
        ("", "/usage/bytes", json!(1)),
    ];
    let script: Vec<_> = cases.iter().map(|case| case.0).collect();
    let out = fixture
        .run_script("--json", script.join("\n"))
        .expect_success();
    assert!(!out.contains(['\u{1b}', '\u{9b}']), "{out}");
    let results = parse_json_lines(&out);
    assert_eq!(results.len(), cases.len(), "{out}");
    for ((command, pointer, expected), result) in cases.iter().zip(&results) {
        assert_eq!(
            result.pointer(pointer),
            Some(expected),
            "{command}: {result}"
        );
    }
    let printed = fixture.run("--json get /missing");
    let error =
        json!({ "error": "Node does not exist: /missing", "code": -101, "path": "/missing" });
    assert_eq!(parse_json_lines(&printed.stderr), [error]);
    assert_eq!(printed.expect_failure(""), "");
    Ok(())
}

pub(crate) fn walks_report_unreadable_subtrees() -> Result<(), SkipReason> {
    let mut fixture = Fixture::start()?;
    let script = "create /t 1\ncreate /t/a 22\ncreate /t/a/x 333\ncreate /t/a/y\ncreate /t/c\n";
    fixture.run_script("-q", script).expect_success();
    fixture.client.create("/t/c/lock", b"4444", EPHEMERAL);
    for (command, expected) in [
        ("find /t -maxdepth 1", "/t\n/t/a\n/t/c\n"),
        ("find / -name l?c*", "/t/c/lock\n"),
        ("find /t -ephemeral", "/t/c/lock\n"),
        ("find /t -minsize 2 -minchildren 2", "/t/a\n"),
        ("du /t", "5\t3\t/t/a\n4\t2\t/t/c\n10\t6\t/t\n"),
        ("du -d 0 /t", "10\t6\t/t\n"),
        ("tree -d 1 /t", "/t\n├── a (2 children)\n└── c (1 child)\n"),
        (
            "tree /t",
            "/t\n├── a\n│   ├── x\n│   └── y\n└── c\n    └── lock (ephemeral)\n",
        ),
    ] {
        assert_eq!(
            fixture.run(&format!("-q {command}")).expect_success(),
            expected
        );
    }
    assert_eq!(
        fixture
            .run("-q du /no")
            .expect_failure("does not exist: /no"),
        ""
    );
    fixture
        .run("tree -d -1 /")
        .expect_failure("non-negative integer");

    let script = format!("{LOGIN}create /t/b secret auth::cdrwa\ncreate /t/b/hidden\n");
    fixture.run_script("-q", &script).expect_success();
    let denied = "Insufficient permission : /t/b\nThe result is incomplete: 1 subtree was";
    let found = fixture.run("-q find /t").expect_failure(denied);
    assert!(found.ends_with("/t/b\n/t/c\n/t/c/lock\n"), "{found}");
    let tree = fixture.run("tree /t").expect_failure(denied);
    assert!(tree.contains("b (permission denied)\n└── c"), "{tree}");
    let usage = fixture.run("du /t").expect_failure(denied);
    assert!(usage.ends_with(" 7  /t (incomplete)\n"), "{usage}");
    assert!(usage.contains(" 2  /t/c\n"), "{usage}");
    fixture
        .run("deleteall /t")
        .expect_failure("permission : /t/b");
    assert_eq!(fixture.client.get_children("/t/c"), ["lock"]);
    Ok(())
}

pub(crate) fn walks_handle_interruptions() -> Result<(), SkipReason> {
    let mut fixture = Fixture::start()?;
    // The output far exceeds the pipe's capacity and the shell's read-ahead.
    let paths = fixture.create_children("/wide", 600, 4000);
    let child = fixture.start_and_pause("-q find /wide");
    assert_eq!(fixture.delete(&paths[598]), 0);
    let out = child.capture().expect_success();
    assert_eq!(out.lines().count(), 600);
    assert!(!out.contains(&paths[598]));

    let (reader, writer) = io::pipe().expect("create a pipe");
    drop(reader);
    let closed = fixture.command("find /wide").stdout(writer).capture();
    assert_eq!((closed.code(), &*closed.stderr), (Some(0), ""));
    for command in ["find /wide", "-q ls /"] {
        let full = File::options().write(true).open("/dev/full");
        fixture
            .command(command)
            .stdout(full.expect("open /dev/full"))
            .capture()
            .expect_failure("Cannot write to standard output");
    }

    let child = fixture.start_and_pause("-q find /wide");
    fixture.server.kill();
    let printed = child.capture();
    printed.expect_failure("and all later znodes were not read");
    Ok(())
}

pub(crate) fn deep_tree_is_copied_and_deleted() -> Result<(), SkipReason> {
    let mut fixture = Fixture::start()?;
    for depth in 1..=200 {
        fixture.client.create(&"/d".repeat(depth), b"x", 0);
    }
    fixture.run("cp -r /d /e").expect_success();
    assert_eq!(
        fixture.run("-q du -d 0 /e").expect_success(),
        "200\t200\t/e\n"
    );
    fixture.run("deleteall /d").expect_success();
    assert_eq!(fixture.client.get_children("/"), ["e", "zookeeper"]);
    Ok(())
}

pub(crate) fn deleteall_handles_long_names_and_concurrent_deletes() -> Result<(), SkipReason> {
    let mut fixture = Fixture::start()?;
    // A single batch would exceed the server's `jute.maxbuffer`.
    fixture.create_children("/long", 300, 4000);
    fixture.run("deleteall /long").expect_success();

    let paths = fixture.create_children("/queue", 1000, 4);
    fixture.client.watch(op::EXISTS, &paths[999]);
    let child = fixture.command("deleteall -b 4 /queue").spawn();
    // The shell has listed the subtree, and deletes from the end.
    fixture.client.receive_event();
    for path in &paths[..2] {
        fixture.delete(path);
    }
    child.expect("start the shell").capture().expect_success();
    assert_eq!(fixture.client.get_children("/"), ["zookeeper"]);

    let script = "create /kept x world:anyone:cr\ncreate /kept/a\ndeleteall /kept\n";
    fixture
        .run_script("-q", script)
        .expect_failure("permission : /kept/a");
    Ok(())
}

pub(crate) fn deleteall_continues_after_a_server_restart() -> Result<(), SkipReason> {
    let mut fixture = Fixture::start()?;
    let paths = fixture.create_children("/queue", 500, 4);
    fixture.client.watch(op::EXISTS, &paths[499]);
    let child = fixture.command("deleteall -b 1 /queue").spawn();
    fixture.client.receive_event();
    let port = fixture.server.address().port().to_string();
    fixture.server.kill();
    let setup = fixture.setup.with_config("clientPort", &port);
    let server = setup
        .with_config("clientPortAddress", "127.0.0.1")
        .start()?;
    child.expect("start the shell").capture().expect_success();
    assert_eq!(
        Client::connect(server.address()).get_children("/"),
        ["zookeeper"]
    );
    Ok(())
}

pub(crate) fn cp_copies_data_and_refuses_unsafe_targets() -> Result<(), SkipReason> {
    let mut fixture = Fixture::start()?;
    let script = "create /s\ncreate -c /s/container\ncreate -t 3600000 /s/ttl t\n";
    fixture.run_script("-q", script).expect_success();
    fixture.client.create("/s/container/binary", b"\xff\0", 0);
    fixture.client.create("/s/lock", b"", EPHEMERAL);
    let printed = fixture.run("cp -r /s /s2");
    assert_eq!(printed.stderr, "/s/lock is ephemeral and was not copied\n");
    assert!(
        printed
            .expect_success()
            .ends_with("Copied 4 znodes to /s2\n")
    );
    assert_eq!(fixture.client.get_children("/s2"), ["container", "ttl"]);
    assert_eq!(fixture.data("/s2"), None);
    assert_eq!(fixture.data("/s2/container/binary"), Some(b"\xff\0".into()));

    fixture.run("set /s/ttl new").expect_success();
    let before = fixture.run("--json find /").expect_success();
    for (command, message) in [
        ("cp -r /s /s/inner", "overlap"),
        ("cp -rf /s/container /s", "overlap"),
        ("cp -f /s /s", "overlap"),
        ("cp -r / /all", "overlap"),
        ("cp -r /s /s2", "Node already exists: /s2"),
        ("cp /s /no/parent", "Node does not exist: /no\n"),
        ("cp /no /copy", "Node does not exist: /no\n"),
        ("cp /s/lock /copy", "is ephemeral"),
        ("cp -f /s/ttl /s/lock", "is ephemeral"),
        ("cp /s /zookeeper/quota/s", "reserved"),
        ("cp -a world:anyone /s /copy", "Invalid ACL entry"),
    ] {
        fixture.run(command).expect_failure(message);
    }
    assert_eq!(fixture.run("--json find /").expect_success(), before);

    fixture.client.create("/s2/extra", b"", 0);
    fixture.run("cp -rf /s /s2").expect_success();
    assert_eq!(fixture.data("/s2/ttl"), Some(b"new".into()));
    assert!(fixture.client.get("/s2/extra").is_some());
    assert!(fixture.run("cp /s /one").stderr.contains("use -r"));
    assert!(fixture.client.get_children("/one").is_empty());
    Ok(())
}

pub(crate) fn cp_keeps_sequence_counters() -> Result<(), SkipReason> {
    let mut fixture = Fixture::start()?;
    for path in ["/s", "/s/queue", "/s/emptied", "/s/lock"] {
        fixture.client.create(path, b"", 0);
    }
    for number in 0..10 {
        let job = fixture.client.create("/s/queue/n-", b"", SEQUENTIAL);
        if number < 5 {
            fixture.client.delete(&job);
        }
        let job = fixture.client.create("/s/emptied/n-", b"", SEQUENTIAL);
        fixture.client.delete(&job);
        fixture
            .client
            .create("/s/lock/n-", b"", EPHEMERAL | SEQUENTIAL);
    }
    fixture.run("cp -r /s /new").expect_success();
    fixture.run("cp -rf /s /new").expect_success();
    let script = format!("{LOGIN}cp -r -a world:anyone:c /s /restricted\n");
    fixture.run_script("-q", script).expect_success();
    for root in ["/new", "/restricted"] {
        for name in ["queue", "emptied", "lock"] {
            let prefix = format!("{root}/{name}/n-");
            let created = fixture.client.create(&prefix, b"", SEQUENTIAL);
            assert_eq!(created, format!("{prefix}0000000010"));
        }
    }

    let printed = fixture.run("cp -r -a world:anyone:cr /s/queue /denied");
    assert!(
        printed.stderr.contains("counter of /denied by 5"),
        "{printed:?}"
    );
    printed.expect_failure("may fail or repeat numbers");
    Ok(())
}

pub(crate) fn cp_preserves_acls() -> Result<(), SkipReason> {
    let mut fixture = Fixture::start()?;
    let script = "create /s\ncreate /s/frozen\ncreate /s/frozen/a\nsetAcl /s/frozen world:anyone:r\n\
                  create /s/masked m world:anyone:r,auth::cdrwa\ncreate /s/masked/a\n\
                  create /s/private p auth::cdrwa\ncreate /s/z\ncp -r /s /copy\n";
    fixture
        .run_script("-q", format!("{LOGIN}{script}"))
        .expect_success();
    for path in ["", "/frozen", "/frozen/a", "/masked", "/private"] {
        let acl = |root| {
            let script = format!("{LOGIN}getAcl {root}{path}\n");
            fixture.run_script("-q", &script).expect_success()
        };
        assert_eq!(acl("/copy"), acl("/s"), "{path}");
    }

    let printed = fixture.run("cp -r /s /anonymous");
    for message in ["ACL of /s/masked", ": /s/private", ": /anonymous/frozen/a"] {
        assert!(printed.stderr.contains(message), "{printed:?}");
    }
    printed.expect_failure("3 subtrees were skipped");
    assert_eq!(fixture.client.get_children("/anonymous"), ["frozen", "z"]);
    fixture
        .run("cp -r -a world:anyone:cr /s/masked /open")
        .expect_success();
    let acl = fixture.run("-q getAcl /open/a").expect_success();
    assert_eq!(acl, "'world,'anyone\n: cr\n");
    Ok(())
}

pub(crate) fn history_is_kept_without_credentials() -> Result<(), SkipReason> {
    const UP_ARROW: &str = "\x1b[A";
    let mut fixture = Fixture::start()?;
    fixture.client.create("/a", b"remembered", 0);
    let home = fixture.home.path();
    let typed = [LOGIN.trim(), "create /b x digest:bob:aGFzaA==:r", "get /a"];
    fixture.type_on_terminal(home, &typed)?;
    let file = home.join(".oxkeeper_history");
    assert_eq!(
        fs::read_to_string(&file).expect("read the history"),
        "get /a\nquit\n"
    );
    let metadata = fs::metadata(&file).expect("the file exists");
    assert_eq!(metadata.permissions().mode() & 0o777, 0o600);
    let output = fixture.type_on_terminal(home, &[&UP_ARROW.repeat(2)])?;
    assert!(output.contains("remembered"), "{output}");
    // Neither a missing home directory nor one in which no file can be created is an error.
    for home in [home.join("missing"), file] {
        let output = fixture.type_on_terminal(&home, &["get /a"])?;
        assert!(output.contains("remembered"), "{output}");
    }
    Ok(())
}

pub(crate) fn control_characters_are_escaped_on_a_terminal() -> Result<(), SkipReason> {
    let mut fixture = Fixture::start()?;
    fixture.client.create("/a", b"\x1b]0;title\x07", 0);
    fixture.client.create("/a/x\u{202e}y", b"", 0);
    let output = fixture.type_on_terminal(fixture.home.path(), &["get /a", "ls /a", "tree /a"])?;
    assert!(output.contains(r"\u{1b}]0;title\u{7}"), "{output}");
    assert_eq!(output.matches(r"x\u{202e}y").count(), 2, "{output}");
    assert!(
        fixture
            .run("get /a")
            .expect_success()
            .contains("\x1b]0;title\x07")
    );
    Ok(())
}
