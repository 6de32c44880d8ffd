//! Tests `oxkeeper cluster`, and the console's view of the ensemble, which shares its code.

use std::fs;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::UNIX_EPOCH;

use compat_tests::cluster_command::{
    cluster, column, config_path, connect, describe_client, plan, wait_for_audit_line, wait_for_run,
};
use compat_tests::ensemble::{Ensemble, EnsembleBuilder, MemberRole, ServerId, wait_for};
use compat_tests::http::{send, send_request};
use compat_tests::output::{Capture as _, CommandOutput};
use compat_tests::pki::{StoreFormat, create_openssl_authority};
use compat_tests::ports::ReservedPort;
use compat_tests::programs::{ClientProgram, assert_succeeds, oxkeeper_command};
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{
    ANN_DIGEST, Client, EPHEMERAL_SEQUENTIAL, JuteWriter, WAIT_TIMEOUT, create_request_body, op,
    read_body,
};
use serde_json::{Value, json};

/// Starts an ensemble in which each member has a console and an audit log.
pub(super) fn start_ensemble(
    plan: &EnsembleBuilder,
    home: &Path,
) -> Result<(Ensemble, [ReservedPort; 3]), SkipReason> {
    let mut ensemble = plan.write_configs(home);
    let ports = [(); 3].map(|()| ReservedPort::reserve());
    for (sid, port) in (1..).zip(&ports) {
        let home = ensemble.home_dir(sid).display().to_string();
        ensemble.update_setup(sid, |setup| {
            setup
                .with_admin_port(port)
                .with_config("audit.enable", "true")
                .with_property("zookeeper.log.dir", &home)
        });
    }
    ensemble.start_all()?;
    Ok((ensemble, ports))
}

fn console_json(port: &ReservedPort, endpoint: &str) -> Value {
    let target = format!("/console/api/{endpoint}");
    let response = send_request(port.number(), "GET", &target, "Host: 127.0.0.1\r\n", "");
    response.parse_json().into()
}

pub(crate) fn status_follows_member_failures() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (mut ensemble, ports) = start_ensemble(&plan(&[ServerKind::Oxkeeper; 3]), home.path())?;
    let leader = ensemble.wait_for_leader();
    let [asked, dead] = ensemble.learner_ids()[..] else {
        panic!("two followers");
    };
    let address = ensemble.client_address(asked).to_string();
    let status = ["status", &address, "--json"];
    let probes =
        || ["/livez", "/readyz"].map(|it| send(ports[asked - 1].number(), "GET", it).status);
    let healthy = wait_for_run(&status, 0, |_| true).json();
    assert_eq!(healthy["leader"], leader, "{healthy}");
    assert_eq!(healthy["failures_tolerated"], 1);
    assert_eq!(
        column(&healthy["members"], "source"),
        json!(["member", "member", "member"])
    );
    assert!(healthy["members"][0]["memory_bytes"].as_u64() > Some(0));
    assert_eq!(probes(), [200, 200]);

    // Without a transaction, a member that loses its leader denies anonymous callers.
    connect(ensemble.client_address(asked));
    ensemble.kill(dead);
    let degraded = |run: &CommandOutput| run.json()["failures_tolerated"] == 0;
    let found = wait_for_run(&status, 3, degraded).json();
    assert_eq!(found["members"][dead - 1]["health"], "unavailable");
    let overview = console_json(&ports[asked - 1], "overview");
    assert_eq!(
        overview["cluster"]["members"][dead - 1]["health"],
        "unavailable"
    );
    // The dead member's configuration leads to the others.
    let dead_config = config_path(ensemble.home_dir(dead));
    wait_for_run(&["status", &dead_config], 3, |run| {
        run.stdout.contains("Members serving: 2 of 3") && run.stdout.contains("leader")
    });
    let config = config_path(ensemble.home_dir(asked));
    wait_for_run(&["sessions", &config], 3, |run| {
        run.stderr.contains(&format!("incomplete: member {dead}: "))
    });

    ensemble.kill(leader);
    wait_for_run(&status, 4, |run| {
        run.json()["members"][asked - 1]["role"] == "looking"
    });
    assert_eq!(probes(), [200, 503]);
    cluster(&["transfer-leader", &config]).expect_failure("no leader");
    ensemble.kill(asked);
    cluster(&["status", &config]).expect_failure("no other member responded");
    Ok(())
}

pub(crate) fn stuck_lock_is_found_and_released() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let plan = plan(&[ServerKind::Oxkeeper; 3]).with_config("admin.consolePublicDetails", "true");
    let (ensemble, ports) = start_ensemble(&plan, home.path())?;
    let config = config_path(ensemble.home_dir(1));
    let [mut holder, mut waiter] = [2, 3].map(|sid| connect(ensemble.client_address(sid)));
    holder.create("/lock", b"", 0);
    // By name, the holder would be last.
    holder.create("/lock/z\u{202e}-", b"", EPHEMERAL_SEQUENTIAL);
    waiter.create("/lock/a-", b"", EPHEMERAL_SEQUENTIAL);
    let watch = read_body("/lock", true);
    waiter.call_expecting_success(op::GET_CHILDREN, &watch);
    let (holder_id, holder_address) = describe_client(&mut holder);
    let (waiter_id, waiter_address) = describe_client(&mut waiter);

    let locks = ["locks", &config, "/lock", "--json"];
    let run = wait_for_run(&locks, 0, |run| run.json()["total"] == 2);
    let contenders = &run.json()["contenders"];
    assert_eq!(column(contenders, "holds"), json!([true, false]));
    assert_eq!(column(contenders, "session"), json!([holder_id, waiter_id]));
    assert_eq!(
        column(contenders, "address"),
        json!([holder_address, waiter_address])
    );
    assert_eq!(column(contenders, "member"), json!([2, 3]));
    let table = wait_for_run(&locks[..3], 0, |_| true).stdout;
    assert!(table.contains(&format!("holder  {holder_id}")), "{table}");
    assert!(!(table + &run.stdout).contains('\u{202e}'));
    cluster(&["locks", &config, "/none"]).expect_failure("/none does not exist");

    let filtered = ["sessions", &config, "--json", "--filter", &waiter_id];
    let list = wait_for_run(&filtered, 0, |_| true).json();
    assert_eq!(
        column(&list["sessions"], "address"),
        json!([waiter_address])
    );
    assert_eq!(list["total"], 2);
    wait_for("the child watch on another member", || {
        let details = console_json(&ports[0], &format!("session?id={waiter_id}"));
        (details["watches"] == json!(["/lock"]) && details["member"] == 3).then_some(())
    });

    let killed = cluster(&["kill-session", &config, &holder_id]);
    assert_eq!(killed.code(), Some(0), "{killed:?}");
    waiter.receive_event();
    let resumed = Client::resume_session(ensemble.client_address(2), holder.session, 600_000);
    assert_eq!(resumed.expect("a response").timeout_ms, 0);
    wait_for_run(&locks, 0, |run| {
        column(&run.json()["contenders"], "session") == json!([waiter_id])
    });
    wait_for_audit_line(
        ensemble.home_dir(1),
        &format!(
            "user=token\tip=127.0.0.1\toperation=killSession\ttarget={holder_id}\tresult=success"
        ),
    );
    cluster(&["kill-session", &config, &holder_id]).expect_failure("does not exist");
    Ok(())
}

pub(crate) fn flooding_local_session_is_found_and_closed() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let plan = plan(&[ServerKind::Oxkeeper; 3]).with_config("localSessionsEnabled", "true");
    let (ensemble, _ports) = start_ensemble(&plan, home.path())?;
    let config = config_path(ensemble.home_dir(1));
    let _idle = connect(ensemble.client_address(1));
    let mut flooder = connect(ensemble.client_address(2));
    flooder.authenticate("bob:secret");
    let (id, address) = describe_client(&mut flooder);
    let is_done = AtomicBool::new(false);
    let found = std::thread::scope(|scope| {
        scope.spawn(|| {
            let read = read_body("/hot", false);
            while !is_done.load(Ordering::Relaxed) {
                flooder.call(op::EXISTS, &read);
            }
        });
        let query = scope.spawn(|| {
            wait_for_run(&["top", &config, "--json"], 0, |run| {
                let top = run.json();
                top["clients"][0]["session"] == id && top["paths"][0]["path"] == "/hot"
            })
        });
        let found = query.join();
        is_done.store(true, Ordering::Relaxed);
        found.expect("the flooding client is listed").json()
    });
    assert_eq!(found["clients"][0]["address"], address);
    assert_eq!(found["clients"][0]["users"], json!(["digest:bob"]));
    assert_eq!(found["hosts"][0]["connections"], 2);
    let killed = cluster(&["kill-session", &config, &id]);
    assert_eq!(killed.code(), Some(0), "{killed:?}");
    let resumed = Client::resume_session(ensemble.client_address(2), flooder.session, 600_000);
    assert_eq!(resumed.expect("a response").timeout_ms, 0);
    Ok(())
}

pub(crate) fn leadership_is_transferred_through_any_member() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (ensemble, _ports) = start_ensemble(&plan(&[ServerKind::Oxkeeper; 3]), home.path())?;
    let [asked, successor] = ensemble.learner_ids()[..] else {
        panic!("two followers");
    };
    let config = config_path(ensemble.home_dir(asked));
    let address = ensemble.client_address(asked).to_string();
    cluster(&["transfer-leader", &address]).expect_failure("permission denied");
    wait_for_run(&["transfer-leader", &config, "--to", "9"], 1, |run| {
        run.stderr.contains("server 9 is not a voter")
    });
    // On a busy machine, an election can follow at any time. The log shows who has led.
    let terms = |sid| ensemble.read_log(sid).matches("LEADING").count();

    // A leader gives up on a successor that does not respond within a second.
    let to = successor.to_string();
    let transfer = ["transfer-leader", &config, "--json", "--to", &to];
    assert_eq!(
        wait_for_run(&transfer, 0, |_| true).json()["leader"],
        successor
    );
    wait_for("the successor to have led", || {
        (terms(successor) > 0).then_some(())
    });
    let line = format!("operation=transferLeader\ttarget={to}\tresult=success");
    wait_for_audit_line(ensemble.home_dir(asked), &line);
    // A transfer to the current leader succeeds. After an election, the first call is a real one.
    let repeated = wait_for_run(&transfer, 0, |run| {
        run.json()["previous_leader"] == successor
    });
    assert_eq!(repeated.json()["leader"], successor);

    let config = config_path(ensemble.home_dir(successor));
    let earlier_terms = [1, 2, 3].map(terms);
    let any = wait_for_run(&["transfer-leader", &config, "--json"], 0, |_| true).json();
    let leader = (1..=3)
        .find(|sid| any["leader"] == *sid)
        .expect("a member's ID");
    wait_for("the reported leader to have led", || {
        (terms(leader) > earlier_terms[leader - 1]).then_some(())
    });
    assert_ne!(any["leader"], any["previous_leader"]);
    Ok(())
}

pub(crate) fn commands_require_the_token_or_a_superuser() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let file = |name: &str, text: &str| {
        let path = home.path().join(name);
        fs::write(&path, text).expect("write the file");
        path.display().to_string()
    };
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let users = format!(r#"Server {{ {module} user_root="secret"; }};"#);
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_config("maxSessionTimeout", "600000")
        .with_config("skipACL", "yes")
        .with_config("audit.enable", "true")
        .with_config("enforce.auth.enabled", "true")
        .with_config("enforce.auth.schemes", "digest,sasl")
        .with_config("superUser", "root")
        .with_config(
            "authProvider.sasl",
            "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        )
        .with_config("DigestAuthenticationProvider.superDigest", ANN_DIGEST)
        .with_property(
            "java.security.auth.login.config",
            &file("server.jaas", &users),
        )
        .with_property("zookeeper.log.dir", &home.path().display().to_string());
    let server = setup.start()?;
    let (address, config) = (server.address().to_string(), config_path(home.path()));
    let victim = format!("{:#x}", connect(server.address()).session);
    let kill = |more: &[&str]| cluster(&[&["kill-session", &address, &victim], more].concat());
    let sasl_login = |password: &str| {
        let login = format!(r#"Client {{ {module} username="root" password="{password}"; }};"#);
        format!(
            "-Djava.security.auth.login.config={}",
            file(password, &login)
        )
    };

    kill(&[]).expect_failure("permission denied");
    kill(&["--digest-auth-file", &file("wrong", "ann:wrong")])
        .expect_failure("does not match the server's superDigest");
    kill(&[&sasl_login("guess")]).expect_failure("authentication failed");
    wait_for_audit_line(
        home.path(),
        &format!(
            "user=127.0.0.1,ann\tip=127.0.0.1\toperation=killSession\ttarget={victim}\tresult=failure"
        ),
    );
    let superuser = ["--digest-auth-file", &file("right", "ann:secret")];
    for credentials in [&superuser[..], &[&sasl_login("secret")]] {
        let run = cluster(&[&["sessions", &address], credentials].concat());
        assert!(
            run.code() == Some(0) && run.stdout.contains(&victim),
            "{run:?}"
        );
    }
    // Without the required credentials, the status is limited to what `srvr` reveals.
    let status = cluster(&["status", &address, "--json"]);
    assert_eq!(
        status.json()["members"][0]["source"],
        "four-letter-words",
        "{status:?}"
    );

    let token = home.path().join("data/oxkeeper.token");
    let mode = fs::metadata(&token)
        .expect("the token exists")
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
    fs::copy(&token, home.path().join("oxkeeper.token")).expect("copy the file");
    server.terminate();
    assert!(!token.exists());
    let server = setup.start()?;
    let old_token = home.path().display().to_string();
    cluster(&["sessions", &config, "--data-dir", &old_token]).expect_failure("does not belong to");
    let killed = cluster(&["kill-session", &config, &victim]);
    assert_eq!(killed.code(), Some(0), "{killed:?}");
    cluster(&["transfer-leader", &config]).expect_failure("standalone");
    server.terminate();
    Ok(())
}

pub(crate) fn malformed_control_requests_are_rejected() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path()).start()?;
    let request = |body: &[u8]| JuteWriter::new().write_long(0).write_raw(body).into_frame();
    let unknown = [&[0; 32][..], br#"{"command": "none"}"#].concat();
    let auth_header = JuteWriter::new().write_int(-4).write_int(100);
    let long_scheme = auth_header
        .write_int(0)
        .write_string(&"s".repeat(60_000))
        .write_string("");
    for (input, expected) in [
        (i32::MAX.to_be_bytes().to_vec(), ""),
        (JuteWriter::new().write_int(0).into_frame(), ""),
        (long_scheme.into_frame(), ""),
        (request(b"short"), "truncated"),
        (request(&unknown), "unsupported control request"),
    ] {
        let mut stream = TcpStream::connect(server.address()).expect("connect to the server");
        stream
            .set_read_timeout(Some(WAIT_TIMEOUT))
            .expect("set the socket timeout");
        stream
            .write_all(&[b"oxk1", &input[..]].concat())
            .expect("send the request");
        let mut response = Vec::new();
        if let Err(error) = stream.read_to_end(&mut response) {
            assert_eq!(error.kind(), ErrorKind::ConnectionReset);
        }
        let response = String::from_utf8_lossy(&response);
        assert!(response.contains(expected), "{response}");
    }
    let log = server.wait_for_log("authentication failed");
    assert!(!log.contains(&"s".repeat(101)));
    assert_eq!(
        cluster(&["sessions", &config_path(home.path())]).code(),
        Some(0)
    );
    server.terminate();
    Ok(())
}

pub(crate) fn status_reports_alarms_and_a_slow_sync() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_config("maxSessionTimeout", "600000")
        .with_config("fsync.warningthresholdms", "0")
        .with_config("memoryLimitInMb", "1")
        .with_config("diskAlarmThresholdInMb", "1000000000")
        .start()?;
    let mut client = connect(server.address());
    client.create("/big", b"", 0);
    for path in ["/big/1", "/big/2"] {
        client.call(op::CREATE, &create_request_body(path, &vec![0; 600_000], 0));
    }
    let config = config_path(home.path());
    wait_for_run(&["status", &config], 3, |run| {
        let problems = ["memory alarm", "disk alarm", "fsync takes"];
        problems.iter().all(|text| run.stdout.contains(text))
    });
    let top = cluster(&["top", &config, "--json"]);
    assert_eq!(top.json()["subtrees"][0]["path"], "/big", "{top:?}");
    server.terminate();
    Ok(())
}

pub(crate) fn commands_work_with_only_a_tls_port() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let dir = home.path().join("pki");
    let authority = create_openssl_authority(&dir)?;
    let renew = "openssl x509 -req -in server.csr -CA trust.pem -CAkey ca.key -days 5 | \
                 cat server.key - > server.pem";
    Command::new("sh")
        .args(["-c", renew])
        .current_dir(&dir)
        .capture()
        .expect_success();
    let port = ReservedPort::reserve();
    let mut setup = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_port_in_server_line(port.number())
        .with_config("secureClientPort", &port.number().to_string())
        .with_config("secureClientPortAddress", "127.0.0.1");
    for (key, value) in authority.config_entries("ssl", "server", StoreFormat::Pem) {
        setup = setup.with_config(&key, &value);
    }
    let server = setup.spawn()?;
    let config = config_path(home.path());
    // Most of the certificate's lifetime is left.
    wait_for_run(&["status", &config], 0, |run| run.stdout.contains("4 days"));
    let sessions = cluster(&["sessions", &config]);
    assert_eq!(sessions.code(), Some(0), "{sessions:?}");
    cluster(&["sessions", &server.address().to_string()]).expect_failure("requires TLS");
    let plain = cluster(&["status", &server.address().to_string()]);
    assert!(
        plain.code() == Some(1) && !plain.stderr.contains("append true"),
        "{plain:?}"
    );
    server.terminate();
    Ok(())
}

pub(crate) fn client_certificate_expiry_is_reported() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let dir = home.path().join("pki");
    let authority = create_openssl_authority(&dir)?;
    let issue = "openssl x509 -req -in client.csr -CA trust.pem -CAkey ca.key -days 5 | \
                 cat client.key - > soon.pem";
    assert_succeeds(Command::new("sh").args(["-c", issue]).current_dir(&dir));
    let [port, metrics] = [(); 2].map(|()| ReservedPort::reserve());
    let prometheus = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
    let mut setup = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_config("secureClientPort", &port.number().to_string())
        .with_config("secureClientPortAddress", "127.0.0.1")
        .with_config("metricsProvider.className", prometheus)
        .with_config("metricsProvider.httpHost", "127.0.0.1")
        .with_config("metricsProvider.httpPort", &metrics.number().to_string());
    for (key, value) in authority.config_entries("ssl", "server", StoreFormat::Pem) {
        setup = setup.with_config(&key, &value);
    }
    let server = setup.start()?;
    let days = || {
        let body = send(metrics.number(), "GET", "/metrics").body;
        let (_, rest) = body.split_once("\nzk_ext_client_certificate_days ")?;
        rest.lines().next()?.parse::<f64>().ok()
    };
    let _plaintext = connect(server.address());
    assert_eq!(days(), None);
    let _shells = ["client.pem", "soon.pem"].map(|certificate| {
        let address = format!("127.0.0.1:{}", port.number());
        let mut shell = oxkeeper_command(&[
            "shell",
            "-server",
            &address,
            "--cacert",
            "trust.pem",
            "--cert",
            certificate,
        ]);
        shell.env(
            "CLIENT_JVMFLAGS",
            "-Dzookeeper.ssl.hostnameVerification=false",
        );
        ClientProgram::start(shell.current_dir(&dir))
    });
    let list = wait_for_run(
        &["sessions", &config_path(home.path()), "--json"],
        0,
        |run| run.stdout.matches("x509:").count() == 2,
    );
    let now_ms = UNIX_EPOCH.elapsed().expect("read the clock").as_millis();
    let now_ms = i64::try_from(now_ms).expect("the time fits");
    let expiries = column(&list.json()["sessions"], "certificate_expires_at_ms");
    let expiries = expiries.as_array().expect("a list").iter();
    let mut left =
        Vec::from_iter(expiries.map(|time| Some((time.as_i64()? - now_ms) / 86_400_000)));
    left.sort();
    assert_eq!(left, [None, Some(4), Some(3649)]);
    assert!(days().is_some_and(|days| (4.9..5.0).contains(&days)));
    Ok(())
}

pub(crate) fn commands_work_in_a_mixed_ensemble() -> Result<(), SkipReason> {
    const APACHE: ServerId = 2;
    let plan = plan(&[ServerKind::Oxkeeper, ServerKind::reference()]);
    let ensemble = plan.with_config("4lw.commands.whitelist", "srvr").start()?;
    assert_eq!(ensemble.query_role(APACHE), Some(MemberRole::Leader));
    for sid in [1, APACHE] {
        let address = ensemble.client_address(sid).to_string();
        let status = wait_for_run(&["status", &address, "--json"], 0, |_| true).json();
        assert_eq!(
            column(&status["members"], "source"),
            json!(["member", "four-letter-words"])
        );
        assert_eq!(
            column(&status["members"], "role"),
            json!(["follower", "leader"])
        );
    }
    let mut client = connect(ensemble.client_address(APACHE));
    let id = describe_client(&mut client).0;
    let config = config_path(ensemble.home_dir(1));
    wait_for_run(&["sessions", &config], 3, |run| {
        run.stdout.contains(&id) && run.stderr.contains("member 2: ")
    });
    let killed = cluster(&["kill-session", &config, &id]);
    assert_eq!(killed.code(), Some(0), "{killed:?}");
    let resumed = Client::resume_session(ensemble.client_address(1), client.session, 600_000);
    assert_eq!(resumed.expect("a response").timeout_ms, 0);
    cluster(&["transfer-leader", &config]).expect_failure("the leader, member 2");
    Ok(())
}

pub(crate) fn denial_records_are_short_and_counted() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_config("audit.enable", "true")
        .with_property("zookeeper.log.dir", &home.path().display().to_string())
        .start()?;
    let file = home.path().join("credentials").display().to_string();
    fs::write(&file, "u".repeat(60_000) + ":password").expect("write the file");
    let address = server.address().to_string();
    for _ in 0..15 {
        cluster(&["kill-session", &address, "0x1", "--digest-auth-file", &file])
            .expect_failure("permission denied");
    }
    let count = |line: &str| match line.split('\t').find_map(|it| it.strip_prefix("count=")) {
        Some(count) => count.parse().unwrap_or(0),
        None => usize::from(line.contains("killSession")),
    };
    let audit = wait_for("all denials in the audit log", || {
        let log = fs::read_to_string(home.path().join("zookeeper_audit.log")).ok()?;
        (log.lines().map(count).sum::<usize>() == 15).then_some(log)
    });
    let log = server.wait_for_log("killSession failed");
    assert!(!(audit + &log).contains(&"u".repeat(201)));
    server.terminate();
    Ok(())
}

pub(crate) fn status_names_members_with_unknown_client_ports() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let ports = [(); 5].map(|()| ReservedPort::reserve());
    let [client, a, b, c, d] = ports.each_ref().map(ReservedPort::number);
    let text = format!(
        "dataDir={}\nclientPortAddress=127.0.0.1\nclientPort={client}\ninitLimit=10\nsyncLimit=5\n\
         server.1=127.0.0.1:{a}:{b}\nserver.2=127.0.0.1:{c}:{d}\n",
        home.path().display()
    );
    let config = config_path(home.path());
    fs::write(&config, text).expect("write the file");
    fs::write(home.path().join("myid"), "1").expect("write the file");
    let run = cluster(&["status", &config]);
    run.expect_failure("are unknown, so they were not contacted: server.2.");
    assert!(!run.stderr.contains("responded"), "{run:?}");
    Ok(())
}

pub(crate) fn timeout_suggests_the_client_port() -> Result<(), SkipReason> {
    let silent = TcpListener::bind("127.0.0.1:0").expect("bind a port");
    let address = silent.local_addr().expect("a bound socket").to_string();
    cluster(&["status", &address]).expect_failure("Check that this is the client port");
    Ok(())
}

pub(crate) fn kill_session_needs_only_one_free_connection() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_config("maxSessionTimeout", "600000")
        .with_config("maxCnxns", "2")
        .start()?;
    let config = config_path(home.path());
    // The server may not have released the slot of an earlier connection yet.
    let occupy_slot = || {
        wait_for("a free connection", || {
            Client::open_session(server.address(), 600_000).ok()
        })
    };
    let (mut victim, other) = (occupy_slot(), occupy_slot());
    cluster(&["status", &config]).expect_failure("maxCnxns");
    drop(other);
    let id = describe_client(&mut victim).0;
    let killed = wait_for("a free connection", || {
        Some(cluster(&["kill-session", &config, &id]))
            .filter(|run| !run.stderr.contains("maxCnxns"))
    });
    assert_eq!(killed.code(), Some(0), "{killed:?}");
    server.terminate();
    Ok(())
}

pub(crate) fn users_are_listed_without_secrets() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_config("maxSessionTimeout", "600000")
        .start()?;
    let (_anonymous, mut client) = (connect(server.address()), connect(server.address()));
    let long = "u".repeat(60_000) + ":x";
    for credentials in [
        "ann:secret",
        "ann:other",
        "secret",
        "\u{1b}[2J:x",
        &long,
        "fifth:x",
    ] {
        client.authenticate(credentials);
    }
    let config = config_path(home.path());
    let list = cluster(&["sessions", &config, "--json"]).json();
    let long = format!("digest:{}...", &long[..128]);
    assert_eq!(
        column(&list["sessions"], "users"),
        json!([[], ["digest:ann", "digest:", "digest:\u{1b}[2J", long]])
    );
    let table = cluster(&["sessions", &config, "--filter", "digest:ann"]).stdout;
    assert_eq!(table.lines().count(), 2, "{table}");
    assert!(
        table.contains("digest:ann") && !table.contains('\u{1b}'),
        "{table}"
    );
    server.terminate();
    Ok(())
}

pub(crate) fn status_replaces_wildcard_hosts() -> Result<(), SkipReason> {
    let mut ensemble = plan(&[ServerKind::Oxkeeper; 2]).build();
    for sid in [1, 2] {
        let line = ensemble.server_line(sid).replace("127.0.0.1", "0.0.0.0");
        ensemble.set_config_value(sid, &format!("server.{sid}"), &line);
    }
    ensemble.start_all()?;
    let addresses = [1, 2].map(|sid| ensemble.client_address(sid).to_string());
    let status = ["status", &addresses[0], "--json"];
    let members = &wait_for_run(&status, 0, |_| true).json()["members"];
    assert_eq!(column(members, "address"), json!(addresses));
    // Without a transaction, a member that loses its leader denies anonymous callers.
    connect(ensemble.client_address(1));
    ensemble.kill(2);
    let members = &wait_for_run(&status, 4, |_| true).json()["members"];
    assert_eq!(column(members, "address"), json!(addresses));
    Ok(())
}
