//! Compares the audit log with Apache ZooKeeper's for the same requests.
//!
//! One script runs on an ensemble of each implementation, through the leader and through a
//! follower. The logs must match line by line, with sessions numbered in order of appearance.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId, wait_for};
use compat_tests::server::{ServerKind, ServerSetup, require_oxkeeper};
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::test_cases;
use compat_tests::wire::{
    AUTH_XID, CONTAINER, Client, EPHEMERAL, JuteWriter, OPEN_ACL, PERSISTENT_WITH_TTL, SEQUENTIAL,
    SEQUENTIAL_WITH_TTL, auth_body, create_request_body, create_ttl_body, multi_body,
    new_session_request, op, reconfig_body, request, set_acl_body, set_data_body, version_body,
};

/// The audit log configuration suggested in ZooKeeper's logback.xml.
const LOGBACK_CONFIG: &str = r#"<configuration>
  <appender name="OUT" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%d{ISO8601} %p %c{1} - %m%n</pattern></encoder>
  </appender>
  <appender name="AUDIT" class="ch.qos.logback.core.FileAppender">
    <file>zookeeper_audit.log</file>
    <encoder><pattern>%d{ISO8601} %p %c{2}: %m%n</pattern></encoder>
  </appender>
  <logger name="org.apache.zookeeper.audit.Slf4jAuditLogger" additivity="false" level="INFO">
    <appender-ref ref="AUDIT"/>
  </logger>
  <root level="INFO"><appender-ref ref="OUT"/></root>
</configuration>
"#;

const AUDIT_LOG_FILE: &str = "zookeeper_audit.log";

/// The digest of `super:test`.
const SUPER_DIGEST: &str = "super:D/InIHSb7yEEbrWz8b9l71RjZJU=";

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![audit_log_matches_apache, large_session_is_audited_in_full]
}

fn large_session_is_audited_in_full() -> Result<(), SkipReason> {
    const ZNODES: usize = 200_000;
    require_oxkeeper()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_config("audit.enable", "true")
        .with_config("maxSessionTimeout", "300000")
        // The transaction that closes the session lists all paths.
        .with_property("jute.maxbuffer", "8000000")
        .start()?;
    let mut client =
        Client::try_connect(server.address(), Duration::from_secs(300)).expect("open a session");
    client.create("/e", b"", 0);
    let creates = (0..ZNODES).map(|number| request::create(&format!("/e/{number}"), EPHEMERAL));
    client.pipeline(creates).expect("create the znodes");
    client
        .try_call(request::close_session())
        .expect("close the session");
    Client::connect(server.address()).create("/last", b"", 0);
    let newest = home.path().join(AUDIT_LOG_FILE);
    wait_for("the last line", || {
        fs::read_to_string(&newest).ok()?.find("\tznode=/last\t")
    });
    let peak_mib = server.peak_rss_bytes() >> 20;

    // The number of creations and deletions of each znode.
    let mut counts = vec![[0, 0]; ZNODES];
    for backup in (1..=10)
        .map(|number| format!(".{number}"))
        .chain([String::new()])
    {
        let file = home.path().join(format!("{AUDIT_LOG_FILE}{backup}"));
        for line in fs::read_to_string(file).unwrap_or_default().lines() {
            assert!(line.ends_with("\tresult=success"), "{line}");
            if let Some((start, rest)) = line.split_once("\tznode=/e/") {
                let (number, _) = rest.split_once('\t').expect("another field");
                let is_deletion = start.ends_with("OnSessionCloseOrExpire");
                counts[number.parse::<usize>().expect("a number")][usize::from(is_deletion)] += 1;
            }
        }
    }
    let lines: usize = counts.iter().flatten().sum();
    print_line(format!("   {lines} lines, with a peak of {peak_mib} MiB"));
    assert_eq!(counts.iter().position(|count| *count != [1, 1]), None);
    assert!(peak_mib < 512);
    Ok(())
}

fn audit_log_matches_apache() -> Result<(), SkipReason> {
    let apache = collect_audit_logs(ServerKind::reference())?;
    let ours = collect_audit_logs(ServerKind::under_test())?;
    for (role, expected) in &apache {
        let found = &ours[role];
        let both = expected.iter().zip(found);
        let same = both.take_while(|(expected, found)| expected == found);
        let same = same.count();
        let from = same.saturating_sub(3);
        assert!(
            same == expected.len() && same == found.len(),
            "from line {from} on the {role} has\n{}\nand Apache's\n{}",
            found[from..].join("\n"),
            expected[from..].join("\n"),
        );
        print_line(format!("   {role}: {same} lines"));
    }
    Ok(())
}

/// Returns each member's audit log, keyed by the member's role in the test.
fn collect_audit_logs(kind: ServerKind) -> Result<BTreeMap<&'static str, Vec<String>>, SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let logback = home.path().join("logback.xml");
    fs::write(&logback, LOGBACK_CONFIG).expect("write the file");
    let mut plan = EnsembleBuilder::with_voters(&[kind; 3])
        .with_config("audit.enable", "true")
        .with_config("extendedTypesEnabled", "true")
        .with_config("reconfigEnabled", "true")
        .with_property(
            "zookeeper.DigestAuthenticationProvider.superDigest",
            SUPER_DIGEST,
        )
        .with_property("znode.container.checkIntervalMs", "200");
    if kind != ServerKind::Oxkeeper {
        plan = plan.with_property("logback.configurationFile", &logback.display().to_string());
    }
    let mut ensemble = plan.write_configs(home.path());
    ensemble.start_all()?;
    let leader = ensemble.wait_for_leader();
    let followers = ensemble.learner_ids();
    let roles = [
        ("leader", leader),
        ("follower", followers[0]),
        ("bystander", followers[1]),
    ];
    for (name, sid) in [("l", leader), ("f", followers[0])] {
        run_audited_operations(&ensemble, sid, &format!("/{name}"));
    }
    wait_for_container_and_ttl_deletion(&ensemble);
    ensemble.wait_for_same_zxid();
    ensemble.stop_all();
    let of = |sid| {
        normalize_log(
            &fs::read_to_string(ensemble.home_dir(sid).join(AUDIT_LOG_FILE))
                .expect("read the file"),
        )
    };
    Ok(roles.map(|(role, sid)| (role, of(sid))).into())
}

fn authenticate(client: &mut Client, scheme: &str, credentials: &str) {
    let packet = auth_body(scheme, credentials);
    assert_eq!(
        client.call_with_xid(AUTH_XID, op::AUTH, &packet).error,
        0,
        "{credentials}"
    );
}

/// Performs every audited operation using a client connected to the given member.
fn run_audited_operations(ensemble: &Ensemble, sid: ServerId, base_path: &str) {
    let mut client = Client::connect(ensemble.client_address(sid));
    let path = |name: &str| format!("{base_path}/{name}");
    client.create(base_path, b"", 0);
    for (name, flags) in [
        ("plain", 0),
        ("mine", EPHEMERAL),
        ("numbered", SEQUENTIAL),
        ("mine-numbered", EPHEMERAL | SEQUENTIAL),
    ] {
        client.create(&path(name), b"", flags);
        client.call_expecting_success(
            op::CREATE2,
            &create_request_body(&path(&format!("{name}2")), b"", flags),
        );
    }
    client.call_expecting_success(
        op::CREATE_CONTAINER,
        &create_request_body(&path("box"), b"", CONTAINER),
    );
    for (name, flags) in [
        ("brief", PERSISTENT_WITH_TTL),
        ("brief-numbered", SEQUENTIAL_WITH_TTL),
    ] {
        client.call_expecting_success(
            op::CREATE_TTL,
            &create_request_body(&path(name), b"", flags).write_long(3_600_000),
        );
    }

    // Failing requests.
    for body in [
        create_request_body(&path("plain"), b"", 0),
        create_request_body(&path("no/parent"), b"", EPHEMERAL),
        create_request_body(&path("wrong//path"), b"", 0),
        create_request_body(&path("two\nlines\tand\rfields"), b"", 0),
        create_request_body("nowhere", b"", 0),
        create_request_body(&path("flags"), b"", 77),
    ] {
        assert_ne!(client.call(op::CREATE, &body).error, 0);
    }
    let ttl = create_request_body(&path("plain"), b"", PERSISTENT_WITH_TTL).write_long(5);
    assert_ne!(client.call(op::CREATE_TTL, &ttl).error, 0);

    let set = |name: &str, version| set_data_body(&path(name), b"x", version);
    client.call_expecting_success(op::SET_DATA, &set("plain", -1));
    assert_ne!(client.call(op::SET_DATA, &set("plain", 77)).error, 0);
    assert_ne!(client.call(op::SET_DATA, &set("none", -1)).error, 0);

    let acl = |name: &str, acl: &[_], version| set_acl_body(&path(name), acl, version);
    let several = [
        (31, "world", "anyone"),
        (1, "ip", "10.0.0.0/8"),
        (13, "digest", "a\tb\nc:hash"),
    ];
    client.call_expecting_success(op::SET_ACL, &acl("plain", &several, -1));
    client.call_expecting_success(op::SET_ACL, &acl("plain", OPEN_ACL, -1));
    assert_ne!(
        client.call(op::SET_ACL, &acl("plain", OPEN_ACL, 77)).error,
        0
    );
    assert_ne!(client.call(op::SET_ACL, &acl("plain", &[], -1)).error, 0);
    assert_ne!(
        client
            .call(op::SET_ACL, &acl("plain", &[(31, "none", "x")], -1))
            .error,
        0
    );

    let delete = |name: &str, version| version_body(&path(name), version);
    client.call_expecting_success(op::DELETE, &delete("plain2", -1));
    assert_ne!(client.call(op::DELETE, &delete("plain2", -1)).error, 0);
    assert_ne!(client.call(op::DELETE, &delete("plain", 77)).error, 0);

    // Multis.
    let good = multi_body([
        request::create(&path("multi"), 0),
        (
            op::CREATE2,
            create_request_body(&path("multi-numbered"), b"", SEQUENTIAL),
        ),
        (
            op::CREATE_CONTAINER,
            create_request_body(&path("multi-box"), b"", CONTAINER),
        ),
        (
            op::CREATE_TTL,
            create_ttl_body(
                &path("multi-brief"),
                Some(b""),
                PERSISTENT_WITH_TTL,
                3_600_000,
            ),
        ),
        (op::SET_DATA, set("multi", -1)),
        (op::CHECK, delete("multi", 1)),
        (op::DELETE, delete("multi", -1)),
    ]);
    client.call_expecting_success(op::MULTI, &good);
    let bad = [
        request::create(&path("never"), 0),
        (op::DELETE, delete("none", -1)),
    ];
    client.call(op::MULTI, &multi_body(bad));
    client.call(op::MULTI, &multi_body([]));
    client.call(op::MULTI, &JuteWriter::new().write_int(5));

    // Reads and other requests that change nothing.
    client.get(&path("plain"));
    client.sync(base_path);

    // More identities.
    authenticate(&mut client, "digest", "bob:secret");
    client.create(&path("bobs"), b"", 0);
    authenticate(&mut client, "digest", "e\tv\nil:secret");
    client.create(&path("evils"), b"", 0);

    let members =
        |joining: &str, leaving: &str| reconfig_body(Some(joining), Some(leaving), None, -1);
    let own = format!("server.{sid}={}", ensemble.server_line(sid));
    assert_ne!(client.call(op::RECONFIG, &members(&own, "")).error, 0);
    authenticate(&mut client, "digest", "super:test");
    client.call_expecting_success(op::RECONFIG, &members(&own, ""));

    // A session that is closed, and one that expires.
    client.close();
    let request = new_session_request(4000);
    let mut silent = Client::connect_with_request(
        ensemble.client_address(sid),
        &request,
        compat_tests::wire::WAIT_TIMEOUT,
    )
    .expect("complete the handshake");
    silent.create(&path("silent"), b"", EPHEMERAL);
    drop(silent);
    let mut witness = Client::connect(ensemble.client_address(sid));
    wait_for("the session to expire", || {
        witness.get(&path("silent")).is_none().then_some(())
    });
    witness.close();
}

/// Waits until the leader has automatically deleted an empty container znode and an expired TTL
/// node.
fn wait_for_container_and_ttl_deletion(ensemble: &Ensemble) {
    let leader = ensemble.wait_for_leader();
    let mut client = Client::connect(ensemble.client_address(leader));
    client.call_expecting_success(
        op::CREATE_CONTAINER,
        &create_request_body("/box", b"", CONTAINER),
    );
    client.create("/box/child", b"", 0);
    client.delete("/box/child");
    // One at a time, so that the order in the audit log is fixed.
    wait_for("the container to be reaped", || {
        client.get("/box").is_none().then_some(())
    });
    client.call_expecting_success(
        op::CREATE_TTL,
        &create_request_body("/brief", b"", PERSISTENT_WITH_TTL).write_long(1),
    );
    wait_for("the TTL node to be reaped", || {
        client.get("/brief").is_none().then_some(())
    });
    client.close();
}

/// Normalizes an audit log: removes timestamps, and replaces session IDs with numbers in order of
/// appearance. Also sorts ephemeral deletions and user lists, whose order is unspecified.
fn normalize_log(text: &str) -> Vec<String> {
    let mut sessions = BTreeMap::new();
    let mut lines = Vec::new();
    let mut gone: Vec<String> = Vec::new();
    for line in text.lines() {
        let (_, line) = line
            .split_at_checked("2026-01-31 12:00:00,123 ".len())
            .unwrap_or(("", line));
        let mut line = line.to_owned();
        if let Some((before, rest)) = line.split_once("session=0x") {
            let end = rest.find('\t').unwrap_or(rest.len());
            let next = sessions.len();
            let number = sessions.entry(rest[..end].to_owned()).or_insert(next);
            line = format!("{before}session={number}{}", &rest[end..]);
        }
        if let Some((before, rest)) = line.split_once("\tuser=") {
            let (users, rest) = rest.split_once('\t').expect("there are more fields");
            let mut users: Vec<_> = users.split(',').collect();
            users.sort_unstable();
            line = format!("{before}\tuser={}\t{rest}", users.join(","));
        }
        if line.contains("ephemeralZNodeDeletion") {
            gone.push(line);
            continue;
        }
        gone.sort();
        lines.append(&mut gone);
        lines.push(line);
    }
    lines.append(&mut gone);
    lines
}
