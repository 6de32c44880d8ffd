use ox_config::{Config, ConfigSources, EnvironmentVariables};
use tempfile::TempDir;

use super::*;

/// A container's file system, with Confluent's directories in `cp`.
struct TestContainer(TempDir);

impl TestContainer {
    fn with_files(names: &[&str]) -> Self {
        let root = tempfile::tempdir().unwrap();
        for name in names {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "1").unwrap();
        }
        Self(root)
    }

    /// Returns the warnings and `zoo.cfg`, or the error, with paths relative to the container.
    fn prepare(&self, variables: &str, mounts: &[&str]) -> Result<String, String> {
        let root = self.0.path().display().to_string();
        let directories = format!(
            "ZOO_CONF_DIR={root}/conf|ZOO_DATA_DIR={root}/data|ZOO_DATA_LOG_DIR={root}/datalog"
        );
        let mounts = Vec::from_iter(mounts.iter().map(|it| self.0.path().join(it)));
        let cp = self.0.path().join("cp");
        let paths = ConfluentPaths::new(&Environment::from_pairs(&directories), &cp, &mounts);
        ConfluentSettings::new(&Environment::from_pairs(variables), &paths)
            .and_then(|settings| {
                settings.write()?;
                let zoo_cfg = files::read_small_file(&paths.conf.join("zoo.cfg"))?;
                Ok(format!("{}\n{zoo_cfg}", settings.warnings.join("\n")))
            })
            .map(|text| text.replace(&root, ""))
            .map_err(|error| error.to_string().replace(&root, ""))
    }
}

const CP_SNAPSHOT: &str = "cp/data/version-2/snapshot.0";
const CP_LOG: &str = "cp/log/version-2/log.1";
const SNAPSHOT: &str = "data/version-2/snapshot.0";
const LOG: &str = "datalog/version-2/log.1";

#[test]
fn variables_map_to_config_keys() {
    let ensemble = "ZOOKEEPER_SERVER_ID=1|ZOOKEEPER_SERVERS=a:1:2; b:3:4:observer;";
    for (variables, line) in [
        ("ZOOKEEPER_CLIENT_PORT=32181", "clientPort=32181"),
        ("ZOOKEEPER_CLIENT_PORT=tcp://10.0.0.1:9", "clientPort=2181"),
        (
            "ZOOKEEPER_ADMIN_ENABLE_SERVER=false",
            "admin.enableServer=false",
        ),
        ("ZOOKEEPER_SSL_KEYSTORE_TYPE=JKS", "ssl.keyStore.type=JKS"),
        (
            "ZOOKEEPER_SSL_QUORUM_CLIENT_AUTH=want",
            "ssl.quorum.clientAuth=want",
        ),
        ("ZOOKEEPER_SSL_QUORUM=true", "sslQuorum=true"),
        ("ZOOKEEPER_AUTH_PROVIDER_SASL=a", "authProvider.sasl=a"),
        ("ZOOKEEPER_GROUPS=1:2;3:4", "group.2=3:4"),
        (ensemble, "server.2=b:3:4:observer"),
        (ensemble, "initLimit=10"),
        (&format!("{ensemble}|ZOOKEEPER_SYNC_LIMIT=2"), "syncLimit=2"),
    ] {
        let text = TestContainer::with_files(&[])
            .prepare(variables, &[])
            .unwrap();
        assert!(text.lines().any(|it| it == line), "no {line} in {text}");
    }
    let variables = "ZOOKEEPER_SECURE_CLIENT_PORT=1|ZOOKEEPER_SERVERS=server.1=a:1:2";
    let text = TestContainer::with_files(&[])
        .prepare(variables, &[])
        .unwrap();
    assert!(
        !text.contains("clientPort") && !text.contains("server.1"),
        "{text}"
    );
}

#[test]
fn unusable_variable_is_named_and_nothing_is_written() {
    for (variables, named) in [
        ("ZOOKEEPER_SERVERS=a:1:2;b:1:2", "needs ZOOKEEPER_SERVER_ID"),
        ("ZOOKEEPER_SERVER_ID=zk-0", "ZOOKEEPER_SERVER_ID"),
        ("ZOOKEEPER_SERVERS=a:1:2,b:1:2", "in ZOOKEEPER_SERVERS"),
        ("ZOOKEEPER_SERVERS=a:1:2;;b:1:2", "in ZOOKEEPER_SERVERS"),
        (
            "ZOOKEEPER_SERVERS=server.1=a:1:2;2181",
            "in ZOOKEEPER_SERVERS",
        ),
        (
            "ZOOKEEPER_QUORUM_AUTH_ENABLE_SASL=true",
            "QUORUM_AUTH_ENABLE_SASL",
        ),
        ("ZOOKEEPER_DATA_DIR=/elsewhere", "ZOOKEEPER_DATA_DIR"),
        ("ZOO_DATA_DIR=/elsewhere", "ZOO_DATA_DIR"),
        ("ZOO_MY_ID=2", "ZOO_MY_ID"),
        ("ZOO_ENABLE_AUTH=yes", "ZOO_ENABLE_AUTH"),
    ] {
        let container = TestContainer::with_files(&[]);
        let error = container.prepare(variables, &[]).unwrap_err();
        assert!(error.contains(named), "{variables}: {error}");
        assert_eq!(fs::read_dir(&container.0).unwrap().count(), 0);
    }
}

#[test]
fn data_is_used_in_place_and_stored_on_a_volume() {
    let both = &["cp/data", "cp/log"][..];
    let lock = "cp/data/version-2/oxkeeper.lock";
    for (files, mounts, data, log) in [
        (&[][..], &[][..], "/data", "/datalog"),
        (&[], both, "/cp/data", "/cp/log"),
        (&[], &["cp"], "/cp/data", "/cp/log"),
        (&[], &["cp/data"], "/cp/data", "/datalog"),
        (&[CP_SNAPSHOT, CP_LOG], both, "/cp/data", "/cp/log"),
        (
            &[CP_SNAPSHOT, "cp/log/version-2/other"],
            both,
            "/cp/data",
            "/cp/log",
        ),
        (
            &[CP_SNAPSHOT, "cp/data/version-2/oxkeeper.restored"],
            both,
            "/cp/data",
            "/cp/log",
        ),
        (
            &[CP_SNAPSHOT, "cp/data/version-2/log.1"],
            both,
            "/cp/data",
            "/cp/data",
        ),
        (&[CP_SNAPSHOT, lock], &["cp/data"], "/cp/data", "/datalog"),
        (&[CP_SNAPSHOT, lock, LOG], both, "/cp/data", "/datalog"),
        (&[SNAPSHOT, LOG], both, "/data", "/datalog"),
    ] {
        let text = TestContainer::with_files(files)
            .prepare("", mounts)
            .unwrap();
        let expected = format!("dataDir={data}\ndataLogDir={log}\n");
        assert!(text.contains(&expected), "{files:?} {mounts:?}: {text}");
    }
}

#[test]
fn volumes_that_would_lose_writes_are_rejected() {
    for (files, expected) in [
        (&[CP_SNAPSHOT][..], "missing from /cp/log"),
        (&[CP_SNAPSHOT, CP_LOG, SNAPSHOT], "both /cp/data and /data"),
        (&[CP_SNAPSHOT, CP_LOG, LOG], "both /cp/log and /datalog"),
        (&[SNAPSHOT, "data/myid"], "the data of server 1"),
    ] {
        let container = TestContainer::with_files(files);
        let error = container
            .prepare(
                "ZOOKEEPER_SERVER_ID=2|ZOOKEEPER_SERVERS=a:1:2;b:1:2",
                &["cp/data"],
            )
            .unwrap_err();
        assert!(error.contains(expected), "{files:?}: {error}");
    }
}

#[test]
fn migrated_snapshots_with_an_empty_log_volume_are_rejected() {
    for mounts in [&["cp/data", "cp/log"][..], &["cp", "cp/data"], &["cp"]] {
        let container = TestContainer::with_files(&[CP_SNAPSHOT]);
        let error = container.prepare("", mounts).unwrap_err();
        assert!(error.contains("mkdir version-2"), "{mounts:?}: {error}");
        fs::create_dir_all(container.0.path().join("cp/log/version-2")).unwrap();
        container.prepare("", mounts).unwrap();
    }
}

#[test]
fn standalone_server_with_data_keeps_starting() {
    for variables in [
        "ZOOKEEPER_SERVER_ID=2",
        "ZOOKEEPER_SERVER_ID=2|ZOOKEEPER_SERVERS=a:1:2",
        "ZOOKEEPER_REQUIRE_CLIENT_AUTH_SCHEME=sasl",
    ] {
        let container = TestContainer::with_files(&[SNAPSHOT, LOG, "data/myid"]);
        let text = container.prepare(variables, &[]).unwrap();
        assert!(text.contains("dataDir=/data\n"), "{variables}: {text}");
        let id = fs::read_to_string(container.0.path().join("data/myid")).unwrap();
        assert_eq!(id, "1", "{variables}");
    }
}

#[test]
fn empty_mount_points_in_a_parent_volume_are_rejected() {
    for (files, mounts, is_rejected) in [
        (&[][..], &["cp"][..], true),
        (&["cp/data/.oxkeeper"], &["cp"], false),
        (&[], &["cp", "cp/data", "cp/log"], false),
        (&[], &[], false),
        (&[CP_SNAPSHOT, CP_LOG], &["cp"], false),
        (&[SNAPSHOT, LOG], &["cp"], false),
    ] {
        let container = TestContainer::with_files(files);
        for name in ["cp/data", "cp/log"] {
            fs::create_dir_all(container.0.path().join(name)).unwrap();
        }
        let error = container.prepare("", mounts).err();
        assert_eq!(error.is_some(), is_rejected, "{files:?} {mounts:?}");
        for remedy in ["mount those volumes", "delete the two empty directories"] {
            assert!(error.iter().all(|it| it.contains(remedy)), "{error:?}");
        }
    }
}

#[test]
fn first_start_in_a_parent_volume_can_be_repeated() {
    for existing in ["cp", "cp/data", "cp/log"] {
        let container = TestContainer::with_files(&[]);
        fs::create_dir_all(container.0.path().join(existing)).unwrap();
        container.prepare("", &["cp"]).unwrap();
        container.prepare("", &["cp"]).unwrap();
    }
}

#[test]
fn single_member_is_reported_as_standalone() {
    for (servers, expected) in [("", false), ("a:1:2", true), ("a:1:2;b:1:2", false)] {
        let variables = format!("ZOOKEEPER_SERVER_ID=1|ZOOKEEPER_SERVERS={servers}");
        let text = TestContainer::with_files(&[])
            .prepare(&variables, &[])
            .unwrap();
        assert_eq!(text.contains("runs standalone"), expected, "{text}");
    }
}

#[test]
fn mounted_properties_file_needs_its_own_command() {
    let file = ["conf/confluent/zoo.cfg"];
    let error = TestContainer::with_files(&file)
        .prepare("", &file)
        .unwrap_err();
    assert!(error.contains("zookeeper-server-start /etc"), "{error}");
}

#[test]
fn generated_config_is_the_fallback_for_tools() {
    let (own, generated) = ("zoo.cfg", "confluent/zoo.cfg");
    for (files, expected) in [
        (&[][..], own),
        (&[generated], generated),
        (&[generated, own], own),
    ] {
        let container = TestContainer::with_files(files);
        let dir = container.0.path();
        assert_eq!(crate::find_config(dir), dir.join(expected));
    }
}

#[test]
fn jvm_variables_apply_in_the_order_of_the_jvm() {
    let variables = "_JAVA_OPTIONS=-Dd|KAFKA_OPTS=-Dc|KAFKA_LOG4J_OPTS=-Db|JDK_JAVA_OPTIONS=-Da";
    let text = config::render_java_env(&Environment::from_pairs(variables));
    assert!(text.contains("'-Da -Db -Dc -Dd'"), "{text}");
}

#[test]
fn generated_files_configure_a_member_with_its_system_properties() {
    let container = TestContainer::with_files(&["cp/data/myid"]);
    let variables = "ZOOKEEPER_SERVER_ID=2|ZOOKEEPER_CLIENT_PORT=7|\
        ZOOKEEPER_SERVERS=127.0.0.1:1:2;127.0.0.1:3:4;127.0.0.1:5:6|\
        KAFKA_OPTS=-Dzookeeper.reconfigEnabled=false -Da=$(b)'c\n  -Djute.maxbuffer=4096|\
        EXTRA_ARGS=-Djute.maxbuffer=8192|ZOOKEEPER_LOG4J_ROOT_LOGLEVEL=WARN";
    container.prepare(variables, &["cp"]).unwrap();
    let conf = container.0.path().join("conf/confluent");
    let mut script = EnvironmentVariables::default();
    script.read(&conf.join("java.env")).unwrap();
    assert_eq!(script.value_or_empty("ZOO_LOG4J_PROP"), "WARN");
    let sources = ConfigSources {
        server_jvm_flags: script.value_or_empty("SERVER_JVMFLAGS"),
        arguments: vec![conf.join("zoo.cfg").display().to_string()],
        ..ConfigSources::default()
    };
    assert_eq!(sources.system_property("a").unwrap(), "$(b)'c");
    assert_eq!(sources.system_property("jute.maxbuffer").unwrap(), "8192");
    let config = Config::load(&sources).unwrap();
    let ensemble = config.ensemble.unwrap();
    assert_eq!((ensemble.id.0, ensemble.members.members.len()), (2, 3));
    assert_eq!(config.client.unwrap().port, 7);
}

#[test]
fn data_from_confluents_image_has_run_with_its_variables() {
    let root = tempfile::tempdir().unwrap();
    let dirs = [root.path().join("data")];
    let version_dir = dirs[0].join("version-2");
    fs::create_dir_all(&version_dir).unwrap();
    fs::write(version_dir.join("snapshot.0"), "").unwrap();
    assert!(has_run_without_variables(&dirs, "/elsewhere".as_ref()));
    assert!(!has_run_without_variables(&dirs, root.path()));
    fs::write(version_dir.join(LOCK_FILE_NAME), "").unwrap();
    assert!(has_run_without_variables(&dirs, root.path()));
}
