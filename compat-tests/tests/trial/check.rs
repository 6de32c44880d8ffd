//! Tests `oxkeeper trial check`.

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use compat_tests::pki::{CertificateAuthority, CertificateValidity, StoreFormat};
use compat_tests::ports::ReservedPort;
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{ANN_DIGEST, Client, PERSISTENT_WITH_TTL, create_request_body, op};

use super::{run, setup, temporary_dir, write_file};

fn create_ttl_node(client: &mut Client, path: &str) {
    let body = create_request_body(path, b"", PERSISTENT_WITH_TTL).write_long(3_600_000);
    client.call_expecting_success(op::CREATE_TTL, &body);
}

fn read_files(dirs: &[PathBuf]) -> BTreeMap<PathBuf, Vec<u8>> {
    let entries = dirs
        .iter()
        .flat_map(|dir| dir.read_dir().expect("list the directory"));
    let paths = entries.map(|entry| entry.expect("read the entry").path());
    paths
        .map(|path| (path.clone(), fs::read(path).unwrap_or_default()))
        .collect()
}

pub(super) fn check_uses_the_running_jvm_and_changes_nothing() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let jmx = "-Dcom.sun.management.jmxremote.port=0 -Dcom.sun.management.jmxremote.host=127.0.0.1 \
               -Dcom.sun.management.jmxremote.authenticate=false -Dcom.sun.management.jmxremote.ssl=false";
    let server = setup(ServerKind::reference(), dir)
        .with_config("preAllocSize", "64")
        .with_property("zookeeper.extendedTypesEnabled", "true")
        .with_property(
            "zookeeper.DigestAuthenticationProvider.superDigest",
            "super:c2VjcmV0",
        )
        .with_env_var("JAVA_TOOL_OPTIONS", jmx)
        .start()?;
    let mut client = Client::connect(server.address());
    create_ttl_node(&mut client, "/lease");
    client.close();
    let dirs = ["data", "data/version-2", "logs/version-2"].map(|name| dir.join(name));
    let before = read_files(&dirs);
    let expected = [
        &format!("JVM flags of process {}", server.pid()),
        "Running:  Apache ZooKeeper 3.",
        "Data:     5 znodes at zxid 0x3",
        "remote JMX is enabled",
        "\nready: 0 blockers",
    ];
    let names = "JVM has: zookeeper.DigestAuthenticationProvider.superDigest, \
                 zookeeper.extendedTypesEnabled\n";
    let text = run(dir, "trial check zoo.cfg").expect_exit(3, &[names, "\nblocked: 1 blocker"]);
    assert!(!text.contains("c2VjcmV0"), "{text}");
    write_file(
        dir.join("java.env"),
        "SERVER_JVMFLAGS=-Dzookeeper.DigestAuthenticationProvider.superDigest=super:c2VjcmV0\n",
    );
    run(
        dir,
        "trial check zoo.cfg -Dzookeeper.extendedTypesEnabled=true",
    )
    .expect_exit(0, &expected);
    assert!(before == read_files(&dirs), "the check changed a file");

    server.terminate();
    let expected = [
        "TTL nodes, such as /lease",
        "extendedTypesEnabled=true",
        r#""verdict":"blocked""#,
    ];
    run(dir, "trial check zoo.cfg --json").expect_exit(3, &expected);
    run(
        dir,
        "trial check zoo.cfg -Dzookeeper.extendedTypesEnabled=true",
    )
    .expect_exit(0, &["not running", "no running JVM can be inspected"]);
    run(dir, "trial check missing.cfg").expect_exit(1, &["missing.cfg: No such file"]);
    Ok(())
}

pub(super) fn check_blocks_an_edited_configuration() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let server = setup(ServerKind::reference(), dir)
        .with_config(
            "authProvider.1",
            "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        )
        .start()?;
    let mut client = Client::connect(server.address());
    client.create_with_acl("/kafka", b"restricted", &[(31, "sasl", "kafka")]);
    client.close();
    let base = fs::read_to_string(dir.join("zoo.cfg")).expect("read zoo.cfg");
    let check = |removed: &str, added: &str| {
        let kept = base.lines().filter(|line| !line.starts_with(removed));
        write_file(
            dir.join("copy.cfg"),
            &kept.chain([added]).collect::<Vec<_>>().join("\n"),
        );
        run(dir, "trial check copy.cfg")
    };
    check("#", "").expect_exit(0, &["JVM flags of process", "\nready"]);
    check("authProvider", "").expect_exit(3, &["blocker: the ACL scheme sasl"]);
    let behind = "blocker: the running server is at zxid 0x3";
    check("dataLogDir", "").expect_exit(3, &[behind]);
    check("clientPort", "").expect_exit(3, &["blocker: no client port is configured"]);
    let free = ReservedPort::reserve();
    check("dataLogDir", &format!("clientPort={}", free.number())).expect_exit(3, &[behind]);
    let listener = TcpListener::bind("127.0.0.1:0").expect("bind a port");
    let used = listener.local_addr().expect("get the address").port();
    check("#", &format!("clientPort={used}"))
        .expect_exit(3, &["blocker: cannot listen on the client port"]);
    Ok(())
}

pub(super) fn check_uses_the_running_jvm_for_a_script_that_needs_a_shell() -> Result<(), SkipReason>
{
    const DIGEST: &str = "zookeeper.DigestAuthenticationProvider.superDigest";
    let home = temporary_dir();
    let dir = home.path();
    let _server = setup(ServerKind::reference(), dir)
        .with_property("zookeeper.log.dir", ".")
        .with_property("jute.maxbuffer", "2000000")
        .with_property("java.security.krb5.conf", "data/../zoo.cfg")
        .with_property(DIGEST, "super:c2VjcmV0")
        .start()?;
    let check = |script: &str, modified: SystemTime, options: &str| {
        let path = dir.join("java.env");
        write_file(
            &path,
            &format!("JVMFLAGS=-Djava.security.krb5.conf=zoo.cfg\n{script}\n"),
        );
        fs::File::open(path)
            .and_then(|it| it.set_modified(modified))
            .expect("set the time");
        run(dir, &format!("trial check zoo.cfg{options}"))
    };
    let (before, after) = (
        SystemTime::UNIX_EPOCH,
        SystemTime::now() + Duration::from_secs(60),
    );
    let computed = format!(
        "SERVER_JVMFLAGS=\"-Djute.maxbuffer=2000000 -D{DIGEST}=$(cat secret)\"\n\
         if [ -f x ]; then JVMFLAGS=-Dzookeeper.ssl.clientAuth=need; fi"
    );
    check(&computed, before, "").expect_exit(0, &["start Oxkeeper with zkServer.sh", "\nready"]);
    let unknown = format!("these are unknown: {DIGEST}, zookeeper.ssl.clientAuth\n");
    check(&computed, after, "").expect_exit(3, &[&unknown]);
    check(&computed.replace("SERVER_JVMFLAGS", "OTHER"), before, "").expect_exit(
        3,
        &["only the running JVM has: jute.maxbuffer, zookeeper.Digest"],
    );
    let different = "blocker: Oxkeeper would use other values than the running JVM for: ";
    check(&computed.replace("2000000", "3000000"), before, "")
        .expect_exit(3, &[&format!("{different}jute.maxbuffer\n")]);

    let literal = format!("SERVER_JVMFLAGS='-Djute.maxbuffer=2000000 -D{DIGEST}=super:b3RoZXI='");
    let text = check(&literal, after, "").expect_exit(3, &[&format!("{different}{DIGEST}\n")]);
    assert!(!text.contains("super:"), "{text}");
    check(&literal, after, &format!(" -D{DIGEST}=super:b3RoZXI="))
        .expect_exit(0, &["warning: Oxkeeper would use other values"]);
    let literal = literal.replace("b3RoZXI=", "c2VjcmV0");
    check(&format!("umask 077\n{literal}"), after, "").expect_exit(0, &["\nready"]);
    Ok(())
}

/// Fills the directories in `dir` with a TTL node, a digest ACL and 2 MiB of data.
fn write_data(dir: &Path) -> Result<(), SkipReason> {
    let server = setup(ServerKind::Oxkeeper, dir)
        .with_config("extendedTypesEnabled", "true")
        .start()?;
    let mut client = Client::connect(server.address());
    create_ttl_node(&mut client, "/lease");
    client.create_with_acl("/secret", b"restricted", &[(31, "digest", ANN_DIGEST)]);
    for index in 0..4 {
        client.create(&format!("/large{index}"), &vec![b'x'; 512 << 10], 0);
    }
    server.terminate();
    Ok(())
}

pub(super) fn check_reports_planted_blockers() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    write_data(dir)?;
    let base = fs::read_to_string(dir.join("zoo.cfg")).expect("read zoo.cfg");
    let port = ReservedPort::reserve();
    let base = format!(
        "{base}clientPort={}\nextendedTypesEnabled=true\n",
        port.number()
    );
    let check = |lines: &str| {
        write_file(dir.join("zoo.cfg"), &format!("{base}{lines}\n"));
        run(dir, "trial check zoo.cfg")
    };
    let assert_blocked = |lines: &str, cause: &str| {
        let text = check(lines).expect_exit(3, &["\nblocked: "]);
        let mut blockers = text.lines().filter(|line| line.starts_with("blocker: "));
        assert!(blockers.any(|line| line.contains(cause)), "{cause}: {text}");
    };
    check("").expect_exit(0, &["ready"]);

    let authority = CertificateAuthority::new(&dir.join("pki"))?;
    authority.issue("old", "CN=old", CertificateValidity::Past);
    let secure = ReservedPort::reserve();
    let tls = |name| {
        let entries = authority
            .config_entries("ssl", name, StoreFormat::Pem)
            .into_iter();
        let lines: String = entries
            .map(|(key, value)| format!("{key}={value}\n"))
            .collect();
        format!("secureClientPort={}\n{lines}", secure.number())
    };
    let listener = TcpListener::bind("127.0.0.1:0").expect("bind a port");
    let used = listener.local_addr().expect("get the address").port();
    for (lines, cause) in [
        ("authProvider.2=com.example.LdapProvider", "authProvider.2"),
        (
            "metricsProvider.className=com.example.Statsd",
            "metricsProvider.className",
        ),
        ("extendedTypesEnabled=false", "TTL nodes, such as /lease"),
        (
            "DigestAuthenticationProvider.enabled=false",
            "scheme digest is not available",
        ),
        ("memoryLimitInMb=1", "exceeds the memory limit"),
        ("preAllocSize=2000000000000", "free disk space"),
        ("dataLogDir=./elsewhere", "log.1"),
        (&tls("old"), "CN=old has expired"),
        (
            &(tls("old") + "ssl.keyStore.location=missing.pem"),
            "missing.pem",
        ),
        (
            &format!(
                "admin.enableServer=true\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={used}"
            ),
            "AdminServer port",
        ),
    ] {
        assert_blocked(lines, cause);
    }

    let env = dir.join("java.env");
    write_file(
        &env,
        "SERVER_JVMFLAGS=-Dzookeeper.authProvider.2=com.example.LdapProvider\n",
    );
    assert_blocked("", "zookeeper.authProvider.2");
    write_file(&env, "SERVER_JVMFLAGS=$(cat flags)\n");
    assert_blocked("", "cannot resolve the JVM flags");
    write_file(
        &env,
        "SERVER_JVMFLAGS=-javaagent:/opt/jmx_exporter.jar=token\n",
    );
    let text = check("").expect_exit(
        0,
        &["agent -javaagent:/opt/jmx_exporter.jar\n", "Prometheus"],
    );
    assert!(!text.contains("token"), "{text}");

    let log = dir.join("logs/version-2/log.1");
    let mut bytes = fs::read(&log).expect("read the log");
    let scheme = bytes
        .windows(6)
        .position(|it| it == b"digest")
        .expect("the logged ACL");
    // Adding 1, -2 and 1 to consecutive bytes preserves the Adler-32 checksum.
    bytes[scheme..scheme + 3].copy_from_slice(b"egh");
    fs::write(&log, &bytes).expect("write the log");
    assert_blocked(
        "",
        "scheme eghest is not available, but is used by 1 znode, such as /secret",
    );
    bytes[4096] ^= 1;
    fs::write(&log, bytes).expect("write the log");
    assert_blocked("", "log.1");
    Ok(())
}

/// The keys that common distributions set, separated by spaces. `PORT` is a free port.
const ORDINARY_CONFIGS: [(&str, &str); 10] = [
    ("Apache's sample", "tickTime=2000 initLimit=10 syncLimit=5"),
    ("Kafka", "maxClientCnxns=0 admin.enableServer=false"),
    (
        "the official image",
        "tickTime=2000 initLimit=5 syncLimit=2 autopurge.snapRetainCount=3 autopurge.purgeInterval=0 maxClientCnxns=60 standaloneEnabled=true admin.enableServer=true admin.serverPort=PORT MEMBERS",
    ),
    (
        "Bitnami",
        "tickTime=2000 initLimit=10 syncLimit=5 preAllocSize=65536 snapCount=100000 maxCnxns=0 reconfigEnabled=false quorumListenOnAllIPs=false 4lw.commands.whitelist=srvr,mntr maxSessionTimeout=40000 MEMBERS",
    ),
    (
        "Ambari",
        "tickTime=3000 initLimit=10 syncLimit=5 autopurge.snapRetainCount=30 autopurge.purgeInterval=24 authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider jaasLoginRenew=3600000 kerberos.removeHostFromPrincipal=true kerberos.removeRealmFromPrincipal=true MEMBERS",
    ),
    (
        "Solr",
        "tickTime=2000 initLimit=5 syncLimit=2 4lw.commands.whitelist=mntr,conf,ruok autopurge.snapRetainCount=3 autopurge.purgeInterval=1 MEMBERS",
    ),
    (
        "ClickHouse",
        "tickTime=2000 initLimit=300 syncLimit=10 maxClientCnxns=2000 maxSessionTimeout=60000000 autopurge.snapRetainCount=10 autopurge.purgeInterval=1 preAllocSize=131072 snapCount=3000000 leaderServes=yes standaloneEnabled=false MEMBERS",
    ),
    (
        "Pulsar",
        "tickTime=2000 initLimit=10 syncLimit=5 admin.enableServer=true admin.serverPort=PORT forceSync=yes sslQuorum=false portUnification=false metricsProvider.className=org.apache.pulsar.metrics.prometheus.zookeeper.PrometheusMetricsProvider metricsProvider.httpPort=PORT metricsProvider.exportJvmInfo=true",
    ),
    (
        "Cloudera",
        "tickTime=2000 initLimit=10 syncLimit=5 maxClientCnxns=60 minSessionTimeout=4000 maxSessionTimeout=60000 autopurge.purgeInterval=24 quorum.auth.enableSasl=false quorum.cnxn.threads.size=20 leaderServes=yes MEMBERS",
    ),
    (
        "NiFi",
        "tickTime=2000 initLimit=10 syncLimit=5 autopurge.snapRetainCount=30 autopurge.purgeInterval=24 MEMBERS",
    ),
];

pub(super) fn check_accepts_ordinary_configurations() -> Result<(), SkipReason> {
    for (name, keys) in ORDINARY_CONFIGS {
        let home = temporary_dir();
        let dir = home.path();
        let members = (1..=3).map(|id| format!("server.{id}=127.0.0.1:PORT:PORT "));
        let keys = keys.replace("MEMBERS", &members.collect::<String>());
        let mut text = format!("dataDir={} clientPort=PORT {keys}", dir.display());
        let mut ports = Vec::new();
        while text.contains("PORT") {
            let port = ReservedPort::reserve();
            text = text.replacen("PORT", &port.number().to_string(), 1);
            ports.push(port);
        }
        write_file(dir.join("zoo.cfg"), &text.replace(' ', "\n"));
        write_file(dir.join("myid"), "1\n");
        let result = run(dir, "trial check zoo.cfg");
        assert_eq!(result.code(), Some(0), "{name}: {}", result.text());
        let is_default = !keys.contains("admin.enableServer");
        assert_eq!(
            result.text().contains("AdminServer by default"),
            is_default,
            "{name}"
        );
        assert!(!dir.join("version-2").exists(), "{name}");
    }
    Ok(())
}
