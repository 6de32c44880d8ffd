//! Authenticates real clients. Checks their identities, what they may read, and how a wrong
//! password is refused.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use compat_tests::jvm;
use compat_tests::output::Capture as _;
use compat_tests::programs::{self, SecureCClient, compile_java};
use compat_tests::server::{Server, ServerKind};
use compat_tests::suite::{SkipReason, print_line};

use super::{both_implementations, sasl_server_setup, write_jaas_file};

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The credentials of a client, with a description.
struct TestCredentials {
    what: &'static str,
    user: &'static str,
    password: &'static str,
}

/// An authentication attempt and the output expected from each client library. All cases run in
/// order against one server.
struct SaslLoginCase {
    credentials: TestCredentials,
    path: &'static str,
    owner: &'static str,
    java: &'static [&'static str],
    kazoo: &'static [&'static str],
    c: &'static [&'static str],
}

const BOB_CREDENTIALS: TestCredentials = TestCredentials {
    what: "the right password",
    user: "bob",
    password: "bobsecret",
};

const LOGIN_CASES: &[SaslLoginCase] = &[
    SaslLoginCase {
        credentials: BOB_CREDENTIALS,
        path: "/bobs",
        owner: "bob",
        java: &[
            "states: [SyncConnected, SaslAuthenticated]",
            "create: /bobs",
            "get: data",
            "set: true",
            "who: [ip=127.0.0.1, sasl=bob]",
        ],
        kazoo: &["start: ok", "create: /bobs", "get: b'data'", "set: True"],
        c: &[
            "start: ok",
            "create: ok",
            "get: data",
            "acl: sasl bob",
            "set: ok",
        ],
    },
    SaslLoginCase {
        credentials: TestCredentials {
            what: "a password with special characters",
            user: "ann",
            password: "p\"\\ =,",
        },
        path: "/bobs",
        owner: "ann",
        java: &[
            "states: [SyncConnected, SaslAuthenticated]",
            "create: NODEEXISTS",
            "get: NOAUTH",
            "acl: NOAUTH",
            "set: NOAUTH",
            "who: [ip=127.0.0.1, sasl=ann]",
        ],
        kazoo: &[
            "start: ok",
            "create: NodeExistsError",
            "get: NoAuthError",
            "set: NoAuthError",
        ],
        c: &[
            "start: ok",
            "create: NODEEXISTS",
            "get: NOAUTH",
            "acl: NOAUTH",
            "set: NOAUTH",
        ],
    },
    SaslLoginCase {
        credentials: TestCredentials {
            what: "non-ASCII credentials",
            user: "jörg",
            password: "pässwörd",
        },
        path: "/annex",
        owner: "jörg",
        java: &[
            "create: /annex",
            "get: data",
            "who: [ip=127.0.0.1, sasl=jörg]",
        ],
        // pure-sasl hashes the name as UTF-8 although it fits into Latin-1, which contradicts RFC
        // 2831.
        kazoo: &["start: AuthFailedError"],
        c: &["start: ok", "create: ok", "get: data"],
    },
    SaslLoginCase {
        credentials: TestCredentials {
            what: "a super user",
            user: "super",
            password: "adminsecret",
        },
        path: "/bobs",
        owner: "super",
        java: &[
            "create: NODEEXISTS",
            "get: data",
            "set: true",
            "who: [ip=127.0.0.1, sasl=super, super=]",
        ],
        kazoo: &["start: ok", "get: b'data'", "set: True"],
        c: &["start: ok", "create: NODEEXISTS", "get: data", "set: ok"],
    },
    SaslLoginCase {
        credentials: TestCredentials {
            what: "a wrong password",
            user: "bob",
            password: "wrong",
        },
        path: "/bobs",
        owner: "bob",
        java: &["states: [SyncConnected, AuthFailed]", "get: AUTHFAILED"],
        kazoo: &["start: AuthFailedError"],
        c: &["start: auth failed"],
    },
    SaslLoginCase {
        credentials: TestCredentials {
            what: "an unknown user",
            user: "eve",
            password: "bobsecret",
        },
        path: "/bobs",
        owner: "bob",
        java: &["states: [SyncConnected, AuthFailed]", "get: AUTHFAILED"],
        kazoo: &["start: AuthFailedError"],
        c: &["start: auth failed"],
    },
];

pub(super) fn java_client() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let class_path = compile_java()?;
    let reported = run_on_both_servers(home.path(), |server, case, dir| {
        let TestCredentials { user, password, .. } = case.credentials;
        let password = password.replace('\\', "\\\\").replace('"', "\\\"");
        let options = format!("username=\"{user}\" password=\"{password}\"");
        let file = write_jaas_file(dir, &[("Client", &options)]);
        let mut command = programs::command_with_timeout(WAIT_TIMEOUT, "java");
        command.arg("-Xmx256m");
        command.args(jvm::startup_options(&class_path));
        command.arg(format!(
            "-Dlogback.configurationFile={}",
            programs::driver_source_path("java/logback.xml").display()
        ));
        command.args([
            "-Dcompat.log=OFF",
            "-Dfile.encoding=UTF-8",
            "-Dsun.jnu.encoding=UTF-8",
        ]);
        command.args(["-Dsun.stdout.encoding=UTF-8", "-Dstdout.encoding=UTF-8"]);
        command.arg("-Dzookeeper.fips-mode=false");
        command.arg(format!(
            "-Djava.security.auth.login.config={}",
            file.display()
        ));
        command.env("LC_ALL", "C.UTF-8");
        command.args(["-cp", &class_path, "Sasl"]);
        command.args([&server.connect_string(), case.path, case.owner]);
        Ok(command)
    })?;
    check_and_print_results(&programs::java_client_name(), &reported, |case| case.java);
    Ok(())
}

pub(super) fn kazoo() -> Result<(), SkipReason> {
    let python = compat_tests::cache::python_path()?;
    let has_sasl = Command::new(python)
        .args(["-c", "import puresasl"])
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|status| status.success());
    if !has_sasl {
        return Err(SkipReason(
            "no pure-sasl in the cache directory: run compat-tests/fetch.sh".into(),
        ));
    }
    let home = tempfile::tempdir().expect("create a temporary directory");
    let reported = run_on_both_servers(home.path(), |server, case, _| {
        let mut command = programs::kazoo_command(WAIT_TIMEOUT, "sasl.py")?;
        command.args([&server.connect_string(), case.path, case.owner]);
        command.args([case.credentials.user, case.credentials.password]);
        Ok(command)
    })?;
    check_and_print_results("kazoo 2.11.0", &reported, |case| case.kazoo);
    Ok(())
}

pub(super) fn c_client() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let client = SecureCClient::compile(home.path())?;
    let command = |mechanism: &str, server: &Server, case: &SaslLoginCase, dir: &Path| {
        std::fs::create_dir_all(dir).expect("create the directory");
        let password = dir.join("password");
        std::fs::write(&password, case.credentials.password).expect("write the file");
        let mut command = client.command(WAIT_TIMEOUT);
        command.args(["sasl", &server.connect_string(), "30", mechanism]);
        command.arg(case.credentials.user).arg(password);
        command.args([case.path, case.owner]);
        command
    };
    let reported = run_on_both_servers(home.path(), |server, case, dir| {
        Ok(command("DIGEST-MD5", server, case, dir))
    })?;
    check_and_print_results("C client 3.8.0", &reported, |case| case.c);
    // A client with the right password that uses a mechanism which the server does not offer is
    // refused. PLAIN sends the password itself in its first token.
    for kind in both_implementations() {
        let dir = home.path().join(format!("{kind}-mechanisms"));
        let server = sasl_server_setup(kind, &dir.join("server")).start()?;
        for mechanism in ["PLAIN", "LOGIN", "SCRAM-SHA-1"] {
            let mut command = command(mechanism, &server, &LOGIN_CASES[0], &dir.join(mechanism));
            let output = command.stdin(Stdio::null()).capture();
            let transcript = output.stdout;
            assert_eq!(
                transcript.trim(),
                "start: auth failed",
                "{mechanism} on {kind}"
            );
            print_line(format!(
                "   C client 3.8.0 | {mechanism} | {kind} | refused"
            ));
        }
        let mut after = command("DIGEST-MD5", &server, &LOGIN_CASES[0], &dir.join("after"));
        let output = after.stdin(Stdio::null()).capture();
        assert!(output.stdout.contains("start: ok"));
        assert!(
            !server.read_log().contains(BOB_CREDENTIALS.password),
            "{}",
            server.read_log()
        );
        server.terminate();
    }
    Ok(())
}

/// Runs all SASL login cases against both Oxkeeper and Apache ZooKeeper, and returns the client's
/// output for each.
fn run_on_both_servers(
    work_dir: &Path,
    build_command: impl Fn(&Server, &SaslLoginCase, &Path) -> Result<Command, SkipReason>,
) -> Result<Vec<(ServerKind, Vec<String>)>, SkipReason> {
    let mut reported = Vec::new();
    for kind in both_implementations() {
        let dir = work_dir.join(kind.to_string());
        let server = sasl_server_setup(kind, &dir.join("server")).start()?;
        let mut lines = Vec::new();
        for (index, case) in LOGIN_CASES.iter().enumerate() {
            let dir = dir.join(format!("client-{index}"));
            let output = build_command(&server, case, &dir)?
                .stdin(Stdio::null())
                .capture();
            let transcript = output.stdout;
            assert!(
                output.status.success(),
                "{} on {kind}:\n{transcript}\n{}\n{}",
                case.credentials.user,
                output.stderr,
                server.read_log()
            );
            lines.push(transcript);
        }
        reported.push((kind, lines));
        server.terminate();
    }
    Ok(reported)
}

/// Checks that both server implementations gave the expected results, and prints one result row for
/// each case.
fn check_and_print_results(
    client: &str,
    reported: &[(ServerKind, Vec<String>)],
    expected: impl Fn(&SaslLoginCase) -> &'static [&'static str],
) {
    for (index, case) in LOGIN_CASES.iter().enumerate() {
        let TestCredentials { what, user, .. } = case.credentials;
        let (kind, lines) = &reported[0];
        let is_in = ["start: ok", "SaslAuthenticated"];
        let is_in = is_in.iter().any(|sign| lines[index].contains(sign));
        print_line(format!(
            "   {client} | DIGEST-MD5, {what} | {} | {}",
            if is_in { "accepted" } else { "refused" },
            lines[index].trim().replace('\n', "; ")
        ));
        for (kind, lines) in reported {
            for line in expected(case) {
                assert!(
                    lines[index].lines().any(|reported| reported == *line),
                    "{user} on {kind}: no {line:?} in\n{}",
                    lines[index]
                );
            }
        }
        let (reference, same) = &reported[1];
        assert_eq!(
            lines[index], same[index],
            "{user}: {kind} and {reference} differ"
        );
    }
}
