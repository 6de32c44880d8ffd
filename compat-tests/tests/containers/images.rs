//! Tests that the images are drop-in replacements for the official, Bitnami and Confluent images.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::time::Instant;

use compat_tests::containers::{
    self, Container, DROP_IN_IMAGE, MINIMAL_IMAGE, engine, volume_option, wait_until,
};
use compat_tests::output::Capture as _;
use compat_tests::pki::{CertificateAuthority, CertificateValidity, STORE_PASSWORD};
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::test_cases;
use compat_tests::wire::{self, NO_AUTH, op};
use tempfile::TempDir;

const ALLOW_ANONYMOUS_OPTION: &str = "--env=ALLOW_ANONYMOUS_LOGIN=yes";
const CONFLUENT_PORT_OPTION: &str = "--env=ZOOKEEPER_CLIENT_PORT=2181";

pub(crate) fn tests() -> Vec<TestCase> {
    containers::in_namespaces(test_cases![
        official_image_commands_and_tools_work,
        bitnami_commands_and_paths_work,
        confluent_volumes_commands_and_health_checks_work,
        confluent_parent_volume_starts_only_if_it_is_new,
        confluent_variables_enable_sasl_and_tls,
        confluent_variables_are_never_silently_ignored,
        three_containers_form_an_ensemble_in_each_notation,
        root_acl_is_set_even_if_the_first_start_is_killed,
        bitnami_variables_enable_client_and_quorum_tls,
        stray_variable_does_not_move_the_data_directory,
        conflicting_settings_are_rejected,
        images_run_as_any_user,
        both_images_carry_the_license_notices,
        minimal_image_health_check_uses_the_configuration,
        both_images_start_and_serve,
    ])
}

fn create_temp_dir() -> TempDir {
    tempfile::tempdir().expect("create a temporary directory")
}

fn start(options: &[&str]) -> Result<Container, SkipReason> {
    Ok(engine()?.run("zk", options, DROP_IN_IMAGE, &[]))
}

fn file_owner(dir: &TempDir, path: &str) -> (u32, u32) {
    let metadata = fs::metadata(dir.path().join(path)).expect("read the file metadata");
    (metadata.uid(), metadata.gid())
}

#[track_caller]
fn assert_has_znode(container: &Container, path: &str) {
    let mut client = container.connect_client();
    client.sync("/");
    assert!(client.get(path).is_some(), "{path} is gone");
}

fn official_image_commands_and_tools_work() -> Result<(), SkipReason> {
    let (data, logs) = (create_temp_dir(), create_temp_dir());
    let volumes = [
        &*volume_option(data.path(), "/data"),
        &volume_option(logs.path(), "/datalog"),
    ];
    let first = start(&[
        volumes[0],
        volumes[1],
        "--env=ZOO_4LW_COMMANDS_WHITELIST=ruok",
    ])?;
    first.connect_client().create("/kept", b"one", 0);
    assert_eq!(file_owner(&logs, "version-2"), (1000, 1000));
    for (script, expected) in [
        (
            "zkServer.sh status; bin/zkServer.sh status",
            "Mode: standalone",
        ),
        (
            "/apache-zookeeper-3.9.3-bin/bin/zkCli.sh ls /",
            "[kept, zookeeper]",
        ),
        ("echo ruok | nc -w 60 localhost 2181", "imok"),
        (
            "wget -qO- localhost:8080/commands/ruok; curl -f localhost:8080/commands/ruok",
            "\"ruok\"",
        ),
        ("TZ=Asia/Tokyo date +%Z", "JST"),
        ("head -1 /etc/ssl/certs/ca-certificates.crt", "CERTIFICATE"),
        ("ps -o user:9=,comm= 1", "zookeeper oxkeeper"),
    ] {
        first.run_bash(script).expect_exit(0, &[expected]);
    }
    first
        .exec(&["java", "org.apache.zookeeper.ZooKeeperMain"])
        .expect_exit(127, &["instead: zkCli.sh"]);
    let shell = ["zkCli.sh", "-server", "zk", "ls", "/"];
    engine()?
        .run("shell", &[], DROP_IN_IMAGE, &shell)
        .wait_for_exit()
        .expect_exit(0, &["kept"]);
    first.stop().expect_exit(0, &["stopped at zxid"]);
    assert_has_znode(&engine()?.run("zk", &volumes, MINIMAL_IMAGE, &[]), "/kept");
    assert_has_znode(
        &start(&[volumes[0], volumes[1], "--entrypoint=/docker-entrypoint.sh"])?,
        "/kept",
    );
    Ok(())
}

fn bitnami_commands_and_paths_work() -> Result<(), SkipReason> {
    let data = create_temp_dir();
    let mount = volume_option(data.path(), "/bitnami");
    let first = start(&[&mount, ALLOW_ANONYMOUS_OPTION])?;
    first.connect_client().create("/kept", b"", 0);
    assert_eq!(
        file_owner(&data, "zookeeper/data/version-2/log.1"),
        (1001, 0)
    );
    first
        .exec(&["/opt/bitnami/zookeeper/bin/zkServer.sh", "status"])
        .expect_exit(0, &["Mode: standalone"]);
    first.run_podman(&["restart"], &[]).expect_exit(0, &[]);
    assert_has_znode(&first, "/kept");
    first
        .exec(&["/opt/bitnami/scripts/zookeeper/healthcheck.sh"])
        .expect_exit(0, &[]);
    first.stop().expect_exit(0, &["stopped at zxid"]);

    let script = "export ZOO_LOG_LEVEL=ERROR; exec /entrypoint.sh /run.sh";
    let second = engine()?.run(
        "zk",
        &[&mount, ALLOW_ANONYMOUS_OPTION],
        DROP_IN_IMAGE,
        &["bash", "-c", script],
    );
    assert_has_znode(&second, "/kept");
    assert!(!second.stop().text().contains("INFO"));

    let script = "cd /opt/bitnami/scripts/zookeeper; ./setup.sh && ./healthcheck.sh";
    let idle = engine()?.run(
        "zk",
        &[ALLOW_ANONYMOUS_OPTION],
        DROP_IN_IMAGE,
        &["bash", "-c", script],
    );
    idle.wait_for_exit()
        .expect_exit(1, &["probably not running"]);
    Ok(())
}

fn confluent_volumes_commands_and_health_checks_work() -> Result<(), SkipReason> {
    let (data, logs) = (create_temp_dir(), create_temp_dir());
    let options = [
        &*volume_option(data.path(), "/var/lib/zookeeper/data"),
        &volume_option(logs.path(), "/var/lib/zookeeper/log"),
        CONFLUENT_PORT_OPTION,
        "--env=KAFKA_OPTS=-Dzookeeper.4lw.commands.whitelist=ruok",
        "--env=KAFKA_JMX_OPTS=-Dcom.sun.management.jmxremote.authenticate=false",
    ];
    let first = start(&options)?;
    first.connect_client().create("/kept", b"", 0);
    assert_eq!(file_owner(&logs, "version-2/log.1"), (1000, 1000));
    for (script, code, expected) in [
        ("cub zk-ready localhost:2181 60", 0, ""),
        ("cub zk-ready localhost:2182 1", 1, ""),
        (
            "zookeeper-shell localhost:2181 ls /",
            0,
            "[kept, zookeeper]",
        ),
        ("echo ruok | nc -w 60 localhost 2181", 0, "imok"),
        ("curl -f localhost:8080/commands/ruok", 0, "ruok"),
        ("zkServer.sh status", 0, "Mode: standalone"),
        ("oxkeeper status", 0, "Mode: standalone"),
        ("cat /etc/kafka/zookeeper.properties", 0, "clientPort=2181"),
    ] {
        first.run_bash(script).expect_exit(code, &[expected]);
    }
    first.run_podman(&["restart"], &[]).expect_exit(0, &[]);
    assert_has_znode(&first, "/kept");
    first.stop().expect_exit(0, &["stopped at zxid"]);

    for script in [
        "ZOOKEEPER_SERVER_ID=1 /etc/confluent/docker/run",
        "cd /etc/confluent/docker; . bash-config; ./configure; ./ensure; \
         sed -i s/^clientPort=.*/clientPort=2181/ /etc/kafka/zookeeper.properties; exec ./launch",
        "printf 'clientPort=2181\\ndataDir=/var/lib/zookeeper/data\\ndataLogDir=/var/lib/zookeeper/log' \
         >/tmp/own.properties; exec zookeeper-server-start /tmp/own.properties",
    ] {
        let container = engine()?.run("zk", &options, DROP_IN_IMAGE, &["bash", "-ec", script]);
        assert_has_znode(&container, "/kept");
        assert_eq!(container.send_request(2181, "ruok"), "imok");
        container
            .run_bash("ps -o uid= -C oxkeeper")
            .expect_exit(0, &["1000"]);
    }

    // Leave only the files that Apache ZooKeeper writes.
    for dir in [&data, &logs] {
        for entry in fs::read_dir(dir.path().join("version-2")).expect("list the directory") {
            let entry = entry.expect("read the entry");
            if entry.file_name().to_string_lossy().starts_with("oxkeeper") {
                fs::remove_file(entry.path()).expect("remove the file");
            }
        }
    }
    let empty = create_temp_dir();
    let empty_log = volume_option(empty.path(), "/var/lib/zookeeper/log");
    for option in [CONFLUENT_PORT_OPTION, &empty_log] {
        start(&[options[0], option])?
            .wait_for_exit()
            .expect_exit(1, &["is missing from /var/lib/zookeeper/log"]);
    }
    assert_has_znode(&start(&options[..2])?, "/kept");
    Ok(())
}

fn confluent_parent_volume_starts_only_if_it_is_new() -> Result<(), SkipReason> {
    let parent = create_temp_dir();
    let mount = volume_option(parent.path(), "/var/lib/zookeeper");
    let mount_points = ["data", "log"].map(|name| parent.path().join(name));
    for dir in &mount_points {
        fs::create_dir(dir).expect("create the directory");
    }
    start(&[&mount, CONFLUENT_PORT_OPTION])?
        .wait_for_exit()
        .expect_exit(1, &["mount those volumes", "delete the two empty"]);
    for dir in &mount_points {
        fs::remove_dir(dir).expect("remove the directory");
    }
    // The user that the container switches to must be able to enter the volume.
    fs::set_permissions(&parent, fs::Permissions::from_mode(0o755)).expect("change the mode");
    // A new named volume receives the image's directories.
    for mount in [&mount, "--volume=new:/var/lib/zookeeper"] {
        let container = start(&[mount, CONFLUENT_PORT_OPTION])?;
        container.connect_client().create("/a", b"", 0);
        container
            .run_bash("ls /var/lib/zookeeper/log/version-2")
            .expect_exit(0, &["log.1"]);
    }
    Ok(())
}

fn confluent_variables_enable_sasl_and_tls() -> Result<(), SkipReason> {
    engine()?;
    let secrets = create_temp_dir();
    CertificateAuthority::new(secrets.path())?.issue("own", "CN=zk", CertificateValidity::Now);
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let jaas = format!(
        "Server {{ {module} user_kafka=\"secret\"; }};\n\
         Client {{ {module} username=\"kafka\" password=\"secret\"; }};\n"
    );
    fs::write(secrets.path().join("jaas.conf"), jaas).expect("write the file");
    let container = start(&[
        &volume_option(secrets.path(), "/etc/kafka/secrets"),
        CONFLUENT_PORT_OPTION,
        "--env=ZOOKEEPER_SECURE_CLIENT_PORT=2182",
        "--env=ZOOKEEPER_SERVER_CNXN_FACTORY=org.apache.zookeeper.server.NettyServerCnxnFactory",
        "--env=ZOOKEEPER_SSL_KEYSTORE_LOCATION=/etc/kafka/secrets/own.jks",
        &format!("--env=ZOOKEEPER_SSL_KEYSTORE_PASSWORD={STORE_PASSWORD}"),
        "--env=ZOOKEEPER_SSL_TRUSTSTORE_LOCATION=/etc/kafka/secrets/trust.jks",
        &format!("--env=ZOOKEEPER_SSL_TRUSTSTORE_PASSWORD={STORE_PASSWORD}"),
        "--env=ZOOKEEPER_AUTH_PROVIDER_SASL=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        "--env=KAFKA_OPTS=-Djava.security.auth.login.config=/etc/kafka/secrets/jaas.conf \
         -Dzookeeper.sessionRequireClientSASLAuth=true",
    ])?;
    wait_until("it serves", || container.is_serving());
    for (script, code, expected) in [
        ("cub zk-ready localhost:2181 60", 0, ""),
        ("zookeeper-shell localhost:2181 create /a", 0, "Created /a"),
        (
            "! KAFKA_OPTS= zookeeper-shell localhost:2181 create /b",
            0,
            "",
        ),
        ("zookeeper-shell localhost:2181 ls /", 0, "[a, zookeeper]"),
        (
            "echo ls / | zookeeper-shell localhost:2181 | tail -n 1 | grep -Fx '[a, zookeeper]'",
            0,
            "",
        ),
        (
            "oxkeeper serve --check-config /conf/confluent/zoo.cfg",
            0,
            "",
        ),
        (
            "openssl s_client -connect zk:2182 </dev/null | grep ^subject",
            0,
            "CN = zk",
        ),
    ] {
        container.run_bash(script).expect_exit(code, &[expected]);
    }
    Ok(())
}

fn confluent_variables_are_never_silently_ignored() -> Result<(), SkipReason> {
    let servers = "--env=ZOOKEEPER_SERVERS=a:2888:3888;b:2888:3888";
    let sasl = "--env=KAFKA_OPTS=-Dzookeeper.sessionRequireClientSASLAuth=true";
    for (options, named) in [
        (
            [servers, "--env=ZOO_MY_ID=1"],
            "official image: ZOOKEEPER_SERVERS",
        ),
        (
            [sasl, ALLOW_ANONYMOUS_OPTION],
            "Bitnami's image: KAFKA_OPTS",
        ),
        (
            [
                CONFLUENT_PORT_OPTION,
                "--env=ZOOKEEPER_REQUIRE_CLIENT_AUTH_SCHEME=sasl",
            ],
            "Confluent's image: ZOOKEEPER_REQUIRE_CLIENT_AUTH_SCHEME",
        ),
    ] {
        start(&options)?.wait_for_exit().expect_exit(1, &[named]);
    }
    for (options, warning) in [
        (
            &[servers, "--entrypoint=/docker-entrypoint.sh"][..],
            "official image: ZOOKEEPER_SERVERS\n",
        ),
        (
            &[
                "--env=ZOO_MY_ID=1",
                "--env=ZOOKEEPER_SERVER_ID=1",
                "--env=ZOOKEEPER_SECURE_CLIENT_PORT=tcp://10.89.0.200:2281",
            ],
            "official image: ZOOKEEPER_SERVER_ID\n",
        ),
    ] {
        let container = start(options)?;
        assert_eq!(container.connect_client().create("/a", b"", 0), "/a");
        assert!(container.read_log().contains(warning), "{options:?}");
    }
    Ok(())
}

/// Starts the given members of the ensemble zk1, zk2 and zk3. Each receives its server ID in the
/// environment variable `variable`.
fn start_members(
    variable: &str,
    ids: &[u8],
    options: &[&str],
) -> Result<Vec<Container>, SkipReason> {
    let engine = engine()?;
    let member = |id| {
        let own = format!("--env={variable}={id}");
        engine.run(
            &format!("zk{id}"),
            &[options, &[&own]].concat(),
            DROP_IN_IMAGE,
            &[],
        )
    };
    Ok(ids.iter().map(member).collect())
}

const THREE_SERVERS_OPTION: &str = "--env=ZOO_SERVERS=zk1:2888:3888,zk2:2888:3888,zk3:2888:3888";

fn three_containers_form_an_ensemble_in_each_notation() -> Result<(), SkipReason> {
    let lines = [1, 2, 3].map(|id| format!("server.{id}=zk{id}:2888:3888;2181"));
    let official = format!("--env=ZOO_SERVERS={}", lines.join(" "));
    let confluent = "--env=ZOOKEEPER_SERVERS=zk1:2888:3888;zk2:2888:3888;zk3:2888:3888";
    for (variable, options) in [
        ("ZOO_MY_ID", [&*official, ALLOW_ANONYMOUS_OPTION]),
        (
            "ZOO_SERVER_ID",
            [THREE_SERVERS_OPTION, ALLOW_ANONYMOUS_OPTION],
        ),
        ("ZOOKEEPER_SERVER_ID", [confluent, CONFLUENT_PORT_OPTION]),
    ] {
        let members = start_members(variable, &[1, 2, 3], &options)?;
        wait_until("all serve", || members.iter().all(Container::is_serving));
        members[0].connect_client().create("/shared", b"", 0);
        assert_has_znode(&members[2], "/shared");
    }
    Ok(())
}

fn root_acl_is_set_even_if_the_first_start_is_killed() -> Result<(), SkipReason> {
    let (data, secrets) = (create_temp_dir(), create_temp_dir());
    let passwords = secrets.path().join("passwords");
    fs::write(&passwords, "one,t\"w\\o$ä\n").expect("write the file");
    let options = [
        &*volume_option(data.path(), "/bitnami/zookeeper"),
        &volume_option(&passwords, "/passwords"),
        THREE_SERVERS_OPTION,
        "--env=ZOO_ENABLE_AUTH=yes",
        "--env=ZOO_SERVER_USERS=ann,bob",
        "--env=ZOO_SERVER_PASSWORDS_FILE=/passwords",
        "--env=ZOO_CLIENT_USER=bob",
        "--env=ZOO_CLIENT_PASSWORD=t\"w\\o$ä",
    ];
    start_members("ZOO_SERVER_ID", &[1], &options)?[0].await_log("cannot restrict /");
    let first = start_members("ZOO_SERVER_ID", &[1], &options)?;
    let _second = start_members("ZOO_SERVER_ID", &[2], &options[1..])?;
    first[0].await_log("restricted the top-level znodes");
    let refused = first[0]
        .connect_client()
        .call(op::CREATE, &wire::create_request_body("/anonymous", b"", 0));
    assert_eq!(refused.error, NO_AUTH);
    first[0]
        .run_bash("zkCli.sh create /bob; zkCli.sh getAcl /")
        .expect_exit(0, &["'sasl,'ann"]);
    Ok(())
}

fn bitnami_variables_enable_client_and_quorum_tls() -> Result<(), SkipReason> {
    engine()?;
    let stores = create_temp_dir();
    CertificateAuthority::new(stores.path())?.issue_with_extension(
        "own",
        "CN=zk",
        CertificateValidity::Now,
        "san=dns:zk1,dns:zk2,dns:zk3",
    );
    let mut options = vec![
        volume_option(stores.path(), "/certs"),
        THREE_SERVERS_OPTION.into(),
        ALLOW_ANONYMOUS_OPTION.into(),
    ];
    for (side, ending) in [("CLIENT", "jks"), ("QUORUM", "p12")] {
        options.push(format!("--env=ZOO_TLS_{side}_ENABLE=true"));
        for (store, name) in [("KEYSTORE", "own"), ("TRUSTSTORE", "trust")] {
            options.push(format!(
                "--env=ZOO_TLS_{side}_{store}_FILE=/certs/{name}.{ending}"
            ));
            options.push(format!(
                "--env=ZOO_TLS_{side}_{store}_PASSWORD={STORE_PASSWORD}"
            ));
        }
    }
    let options: Vec<_> = options.iter().map(String::as_str).collect();
    let members = start_members("ZOO_SERVER_ID", &[1, 2], &options)?;
    wait_until("both serve", || members.iter().all(Container::is_serving));
    let word = "oxkeeper four-letter-word -Dzookeeper.ssl.trustStore.location=/certs/trust.pem";
    let key = "-Dzookeeper.ssl.keyStore.location=/certs/own.pem";
    members[0]
        .run_bash(&format!("{word} {key} zk2 3181 srvr true"))
        .expect_exit(0, &["Mode: "]);
    assert!(
        !members[0]
            .run_bash(&format!("{word} zk2 3181 srvr true"))
            .text()
            .contains("Mode: ")
    );
    members[0]
        .run_bash("openssl s_client -connect zk2:3888 </dev/null | grep ^subject")
        .expect_exit(0, &["CN = zk"]);
    Ok(())
}

fn stray_variable_does_not_move_the_data_directory() -> Result<(), SkipReason> {
    let (data, logs) = (create_temp_dir(), create_temp_dir());
    let options = [
        &*volume_option(data.path(), "/data"),
        &volume_option(logs.path(), "/datalog"),
        ALLOW_ANONYMOUS_OPTION,
    ];
    start(&options)?.connect_client().create("/kept", b"", 0);
    assert_has_znode(&start(&options[..2])?, "/kept");
    assert_has_znode(&start(&options)?, "/kept");
    // Mount only one of the two volumes.
    start(&[options[0], ALLOW_ANONYMOUS_OPTION])?
        .wait_for_exit()
        .expect_exit(1, &["LOG-5"]);
    Ok(())
}

fn conflicting_settings_are_rejected() -> Result<(), SkipReason> {
    let data = create_temp_dir();
    let bitnami = volume_option(data.path(), "/bitnami/zookeeper/data");
    start(&[&bitnami, ALLOW_ANONYMOUS_OPTION])?
        .connect_client()
        .create("/kept", b"", 0);
    let official = "--env=ZOO_SERVERS=server.1=zk:2888:3888;2181";
    for (options, advice) in [
        (&[&*bitnami][..], "ALLOW_ANONYMOUS_LOGIN=yes"),
        (
            &[
                &bitnami,
                ALLOW_ANONYMOUS_OPTION,
                &volume_option(data.path(), "/data"),
            ],
            "set the entry point",
        ),
        (&[&bitnami, official], "/bitnami has no effect"),
        (
            &[official, "--env=ZOO_ENABLE_AUTH=yes"],
            "ZOO_ENABLE_AUTH has no effect",
        ),
        (
            &[&bitnami, ALLOW_ANONYMOUS_OPTION, "--cap-drop=ALL"],
            "--user 1001",
        ),
    ] {
        start(options)?.wait_for_exit().expect_exit(1, &[advice]);
    }
    assert_has_znode(&start(&[&bitnami, ALLOW_ANONYMOUS_OPTION])?, "/kept");
    Ok(())
}

fn images_run_as_any_user() -> Result<(), SkipReason> {
    for (image, option) in [
        (MINIMAL_IMAGE, "--env=ZOO_MY_ID=1"),
        (DROP_IN_IMAGE, "--env=ZOO_MY_ID=1"),
        (DROP_IN_IMAGE, ALLOW_ANONYMOUS_OPTION),
        (DROP_IN_IMAGE, CONFLUENT_PORT_OPTION),
    ] {
        let container = engine()?.run(
            "zk",
            &["--user=4711:4711", "--cap-drop=ALL", option],
            image,
            &[],
        );
        assert_eq!(container.connect_client().create("/a", b"", 0), "/a");
    }
    Ok(())
}

fn minimal_image_health_check_uses_the_configuration() -> Result<(), SkipReason> {
    let check = |container: &Container| container.run_podman(&["healthcheck", "run"], &[]);
    let moved = ["--env=ZOO_SERVERS=server.1=zk:2888:3888;zk:2999"];
    let container = engine()?.run("zk", &moved, MINIMAL_IMAGE, &[]);
    wait_until("it serves", || {
        container.send_request(2999, "srvr").contains("Mode: ")
    });
    check(&container).expect_exit(0, &[]);
    container.exec(&["sh"]).expect_exit(127, &["not found"]);

    let lonely = ["--env=ZOO_SERVERS=server.1=zk1:2888:3888;2181 server.2=zk2:2888:3888;2181"];
    let container = engine()?.run("zk1", &lonely, MINIMAL_IMAGE, &[]);
    wait_until("it answers", || {
        container
            .send_request(2181, "srvr")
            .contains("not currently serving")
    });
    check(&container).expect_exit(1, &[]);
    Ok(())
}

fn both_images_carry_the_license_notices() -> Result<(), SkipReason> {
    for image in [MINIMAL_IMAGE, DROP_IN_IMAGE] {
        let container = engine()?.run("zk", &[], image, &[]);
        let copies = create_temp_dir();
        for (file, part) in [
            ("LICENSE", "Apache License"),
            ("NOTICE.txt", "GNU C Library 2."),
        ] {
            let copy = copies.path().join(file);
            let source = format!("{}:/usr/share/doc/oxkeeper/{file}", container.ip);
            engine()?
                .podman_command()
                .args(["cp", &source])
                .arg(&copy)
                .capture()
                .expect_exit(0, &[]);
            assert!(
                fs::read_to_string(copy)
                    .expect("read the file")
                    .contains(part)
            );
        }
    }
    Ok(())
}

/// Measures and prints the startup figures of the images.
fn both_images_start_and_serve() -> Result<(), SkipReason> {
    let engine = engine()?;
    for (image, options) in [
        (MINIMAL_IMAGE, &[][..]),
        (DROP_IN_IMAGE, &[]),
        (DROP_IN_IMAGE, &[ALLOW_ANONYMOUS_OPTION]),
    ] {
        let mut times = [(); 5].map(|()| {
            let start_time = Instant::now();
            let container = engine.run("zk", options, image, &[]);
            let started = start_time.elapsed();
            assert_eq!(container.connect_client().create("/a", b"", 0), "/a");
            (start_time.elapsed().as_millis(), started.as_millis())
        });
        times.sort_unstable();
        let (all, podman) = times[2];
        let size = engine
            .podman_command()
            .args(["image", "inspect", "--format={{.Size}}", image])
            .capture()
            .text();
        print_line(format!(
            "   {image} {options:?}: {} bytes; first write after {all} ms, {podman} of them in `podman run`",
            size.trim()
        ));
    }
    Ok(())
}
