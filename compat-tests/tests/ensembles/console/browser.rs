//! Lints the console's scripts, and runs the browser tests in `compat-tests/drivers/console`.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use compat_tests::cache;
use compat_tests::cluster_command::{connect, describe_client};
use compat_tests::ensemble::EnsembleBuilder;
use compat_tests::output::Capture as _;
use compat_tests::ports::ReservedPort;
use compat_tests::programs::oxkeeper_command;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{self, SkipReason, print_line};
use compat_tests::tls::TestCertificates;
use compat_tests::wire::{
    Client, EPHEMERAL, SEQUENTIAL, add_watch_body, op, path_body, read_body, request as wire,
    set_acl_body,
};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{connect_as, create_private_znode, start};

const CONSOLE_PAGES_DIR: &str = "crates/operations/ox-admin/src/console/page";
const CONSOLE_DRIVER_DIR: &str = "compat-tests/drivers/console";

/// `{"zipped":true}`, compressed with gzip.
const GZIP_JSON_HEX: &str =
    "1f8b0800000000000203ab56aaca2c28484d51b22a292a4dad05008428bc080f000000";

/// The number of children created under one znode, enough for more than three pages in the console.
const CHILD_COUNT: usize = 3000;

/// The environment variable that selects a directory for browser screenshots.
const SCREENSHOTS_VAR: &str = "OX_PICTURES";

const JAAS_CONFIG: &str = r#"Server { org.apache.zookeeper.server.auth.DigestLoginModule required
    user_bob="bob-secret" user_root="root-secret"; };"#;

/// The time within which a page must be current again after an outage.
const RECOVERY_LIMIT: Duration = Duration::from_secs(5);

/// Creates a temporary directory with the web console's pages and the tools that lint and test
/// them.
fn prepare_workspace() -> Result<tempfile::TempDir, SkipReason> {
    let packages = cache::console_tools_dir()?;
    let workspace = tempfile::tempdir().expect("create a temporary directory");
    let copy = |from: &Path, to: &Path| {
        fs::create_dir_all(to).expect("create the directory");
        for entry in fs::read_dir(from).expect("list the directory") {
            let file = entry.expect("a file");
            fs::copy(file.path(), to.join(file.file_name())).expect("copy the file");
        }
    };
    copy(
        &cache::repository_root().join(CONSOLE_DRIVER_DIR),
        workspace.path(),
    );
    copy(
        &cache::repository_root().join(CONSOLE_PAGES_DIR),
        &workspace.path().join("page"),
    );
    symlink(packages, workspace.path().join("node_modules")).expect("create the symlink");
    Ok(workspace)
}

pub(super) fn pages_pass_type_check_and_lint() -> Result<(), SkipReason> {
    let workspace = prepare_workspace()?;
    for (program, arguments) in [
        ("typescript/bin/tsc", &["--project", "."][..]),
        ("eslint/bin/eslint.js", &["."]),
    ] {
        let output = Command::new("node")
            .arg(workspace.path().join("node_modules").join(program))
            .args(arguments)
            .current_dir(workspace.path())
            .capture();
        let printed = &output.stdout;
        assert!(output.status.success(), "{program}:\n{printed}");
    }
    Ok(())
}

/// Runs a browser test against the console on `port`. `perform` answers the script's requests.
pub(super) fn run_script(
    script: &str,
    scheme: &str,
    port: &ReservedPort,
    mut perform: impl FnMut(&str, &Value) -> Value,
) -> Result<(), SkipReason> {
    let workspace = prepare_workspace()?;
    let (browser, libraries) = cache::chromium_paths()?;
    let mut node = Command::new("node")
        .arg(workspace.path().join(script))
        .arg(browser)
        .arg(format!("{scheme}://127.0.0.1:{}/console/", port.number()))
        .args(std::env::var(SCREENSHOTS_VAR).ok())
        .env(
            "LD_LIBRARY_PATH",
            format!("{0}:{0}/pulseaudio", libraries.display()),
        )
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("spawn the process");
    let mut replies = node.stdin.take().expect("the stream is piped");
    for line in BufReader::new(node.stdout.take().expect("the stream is piped")).lines() {
        let line = line.expect("a line");
        let request: Value = serde_json::from_str(&line).unwrap_or_default();
        match request["action"].as_str() {
            Some(action) => writeln!(replies, "{}", perform(action, &request)).expect("reply"),
            None => print_line(format!("   {line}")),
        }
    }
    let status = node.wait().expect("wait for the child process");
    assert!(status.success(), "{script}: {status}");
    Ok(())
}

fn perform_client_action(client: &mut Client, action: &str, request: &Value) -> Value {
    let text = |name| request[name].as_str().expect("a string");
    let number = |name| serde_json::from_value::<i32>(request[name].clone()).expect("a number");
    let data = || hex::decode(text("data")).expect("valid hexadecimal");
    let path = text("path");
    match action {
        "create many" => {
            let paths = Vec::from_iter((0..number("count")).map(|at| format!("{path}{at:05}")));
            let create = |path: &String| {
                wire::create_with_data(path, format!("value of {path}").as_bytes(), number("flags"))
            };
            client
                .pipeline(paths.iter().map(create))
                .expect("create the znodes");
            return json!(paths);
        }
        "create" => return json!(client.create(path, &data(), number("flags"))),
        "get" => return json!(client.get(path).and_then(|(data, _)| data).map(hex::encode)),
        "set" => client.set_data(path, &data()),
        "delete" => client.delete(path),
        "acl" => client.set_acl(path, &[(number("permissions"), text("scheme"), text("id"))]),
        _ => panic!("unknown action: {request}"),
    };
    Value::Null
}

/// Opens the requested number of sessions, and returns them with their IDs.
fn open_sessions(address: SocketAddr, request: &Value, timeout_ms: i32) -> (Vec<Client>, Value) {
    let open = |_| Client::open_session(address, timeout_ms).expect("complete the handshake");
    let mut clients = Vec::from_iter((0..request["count"].as_u64().expect("a number")).map(open));
    let ids = clients
        .iter_mut()
        .map(|client| describe_client(client).0)
        .collect();
    (clients, ids)
}

/// Runs a browser test against an empty server with the SASL users `bob` and `root`, a superuser.
fn run_on_new_server(
    script: &str,
    scheme: &str,
    settings: &[(&str, &str)],
) -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let jaas = home.path().join("jaas.conf").display().to_string();
    fs::write(&jaas, JAAS_CONFIG).expect("write the file");
    let port = ReservedPort::reserve();
    let sasl = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
    let mut setup = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_admin_port(&port)
        .with_property("java.security.auth.login.config", &jaas)
        .with_config("authProvider.sasl", sasl)
        .with_config("superUser", "root")
        .with_config("admin.console", "write")
        .with_config("maxSessionTimeout", "600000");
    for (key, value) in settings {
        setup = setup.with_config(key, value);
    }
    let server = setup.start()?;
    let mut client = connect(server.address());
    let mut others = Vec::new();
    run_script(script, scheme, &port, |action, request| {
        match action {
            "open sessions" => {
                let (clients, ids) = open_sessions(server.address(), request, 600_000);
                others.extend(clients);
                return ids;
            }
            "abandon sessions" => return open_sessions(server.address(), request, 1000).1,
            "watch" => {
                for path in request["paths"].as_array().expect("a list") {
                    client.watch(op::GET_DATA, path.as_str().expect("a string"));
                }
            }
            "freeze" => server.send_signal(Signal::STOP),
            "resume" => server.send_signal(Signal::CONT),
            "recovered" => {
                let elapsed = Duration::from_millis(request["ms"].as_u64().expect("a number"));
                suite::check_latency("the page's recovery", elapsed, RECOVERY_LIMIT);
            }
            "history" => {
                let directory = setup.snapshot_dir().display().to_string();
                let path = request["path"].as_str().expect("a string");
                return json!(
                    oxkeeper_command(&["history", &directory, path])
                        .capture()
                        .stdout
                );
            }
            _ => return perform_client_action(&mut client, action, request),
        }
        Value::Null
    })?;
    server.terminate();
    Ok(())
}

pub(super) fn edits_change_only_what_the_user_changed() -> Result<(), SkipReason> {
    let certificates = TestCertificates::generate()?;
    let [key, trust] = ["server.pem", "trust-clients.pem"].map(|name| certificates.path(name));
    let settings = [
        ("admin.forceHttps", "true"),
        ("ssl.quorum.keyStore.location", &key),
        ("ssl.quorum.trustStore.location", &trust),
        ("DigestAuthenticationProvider.digestAlg", "SHA-256"),
    ];
    run_on_new_server("edits.js", "https", &settings)
}

pub(super) fn pages_are_current_or_marked() -> Result<(), SkipReason> {
    let settings = [("admin.consolePublicDetails", "true")];
    run_on_new_server("freshness.js", "http", &settings)
}

pub(super) fn history_is_faithful() -> Result<(), SkipReason> {
    run_on_new_server("history.js", "http", &[])
}

pub(super) fn long_lists_can_be_continued() -> Result<(), SkipReason> {
    let settings = [
        ("admin.consolePublicDetails", "true"),
        ("maxClientCnxns", "0"),
        ("tickTime", "500"),
    ];
    run_on_new_server("lists.js", "http", &settings)
}

pub(super) fn editors_prevent_lockouts_and_lost_drafts() -> Result<(), SkipReason> {
    run_on_new_server("safeguards.js", "http", &[])
}

pub(super) fn console_works_behind_a_proxy_and_with_a_certificate() -> Result<(), SkipReason> {
    let certificates = TestCertificates::generate()?;
    let [key, trust] = ["server.pem", "trust-clients.pem"].map(|name| certificates.path(name));
    let home = tempfile::tempdir().expect("create a temporary directory");
    let [port, secure] = [(); 2].map(|()| ReservedPort::reserve());
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_admin_port(&port)
        .with_config("admin.console", "write")
        .with_config("admin.portUnification", "true")
        .with_config("admin.needClientAuth", "true")
        .with_config("maxSessionTimeout", "600000")
        .with_config("secureClientPort", &secure.number().to_string())
        .with_config("secureClientPortAddress", "127.0.0.1")
        .with_config("ssl.keyStore.location", &key)
        .with_config("ssl.trustStore.location", &trust)
        .with_config("ssl.quorum.keyStore.location", &key)
        .with_config("ssl.quorum.trustStore.location", &trust)
        .start()?;
    let mut client = connect(server.address());
    run_script("proxy.js", "http", &port, |action, request| match action {
        "certificate files" => {
            json!(["clients.crt", "alice.crt", "alice.key"].map(|name| certificates.path(name)))
        }
        _ => perform_client_action(&mut client, action, request),
    })?;
    server.terminate();
    Ok(())
}

pub(super) fn console_works_in_a_browser() -> Result<(), SkipReason> {
    let (home, server, port) = start("write")?;
    let mut client = connect(server.address());
    client.create("/app", b"", 0);
    client.create("/app/config", b"{\"retries\": 12345678901234567890}", 0);
    client.create("/app/owned", b"", EPHEMERAL);
    client.create("/live", b"before", 0);
    client.create("/markup", b"", 0);
    let name = "/markup/<img src=x onerror=alert(1)>";
    client.create(name, "<script>alert(2)</script>\u{202e}".as_bytes(), 0);
    let gzip = hex::decode(GZIP_JSON_HEX).expect("valid hexadecimal");
    client.create("/gzip", &gzip, 0);
    client.create("/app/lock", b"", 0);
    for name in ["/app/lock/z-lock-", "/app/lock/a-lock-"] {
        client.create(name, b"", EPHEMERAL | SEQUENTIAL);
    }
    client.create("/many", b"", 0);
    for number in 0..CHILD_COUNT {
        client.create(&format!("/many/n-{number}"), b"", 0);
    }
    let mut owner = connect_as(&server, "änn:pässword");
    create_private_znode(&mut owner, "/private", "only for änn".as_bytes());
    client.create("/locked", b"to be read", 0);
    assert_eq!(
        client
            .call(
                op::SET_ACL,
                &set_acl_body("/locked", &[(1, "world", "anyone")], -1)
            )
            .error,
        0
    );
    for (path, data) in [
        ("/zookeeper/quota/app", ""),
        (
            "/zookeeper/quota/app/zookeeper_limits",
            "count=100,bytes=-1",
        ),
        ("/zookeeper/quota/app/zookeeper_stats", "count=3,bytes=34"),
    ] {
        client.create(path, data.as_bytes(), 0);
    }

    connect_as(&server, "<img src=x onerror=alert(3)>:secret").close();

    owner.call_expecting_success(op::ADD_WATCH, &add_watch_body("/gzip", 0));
    owner.call_expecting_success(op::ADD_WATCH, &add_watch_body("/markup", 1));
    owner.call(op::EXISTS, &read_body("/absent", true));
    let markup = path_body("/<img src=x onerror=alert(4)>");
    owner.call(op::GET_DATA, &markup.write_bool(false));

    run_script("browse.js", "http", &port, |action, request| {
        if action != "hide the details" {
            return perform_client_action(&mut client, action, request);
        }
        let config = home.path().join("zoo.cfg");
        let text = fs::read_to_string(&config).expect("read the file");
        let text = text.replace("Details=true", "Details=false");
        fs::write(config, text.replace("whitelist=*", "whitelist=srvr")).expect("write the file");
        server.send_signal(Signal::HUP);
        Value::Null
    })?;
    server.terminate();
    Ok(())
}

pub(super) fn every_page_says_that_its_member_is_not_serving() -> Result<(), SkipReason> {
    let port = ReservedPort::reserve();
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 2]).build();
    ensemble.set_config_value(1, "admin.enableServer", "true");
    ensemble.set_config_value(1, "admin.serverAddress", "127.0.0.1");
    ensemble.set_config_value(1, "admin.serverPort", &port.number().to_string());
    ensemble.start_all()?;
    let mut client = Client::connect(ensemble.client_address(1));
    client.create("/setting", b"value", 0);
    client.close();
    run_script("stale.js", "http", &port, |action, _| {
        match action {
            "stop" => ensemble.kill(2),
            _ => ensemble.start(2).expect("the member has started before"),
        }
        Value::Null
    })
}
