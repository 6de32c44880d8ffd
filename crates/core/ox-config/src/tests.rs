//! Tests the parsed values, errors and warnings specified in operations.md 1.2 to 1.12.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ox_net::AddressFamilies;

use super::*;

mod audit;
mod client;
mod ensemble;
mod files;
mod inline;
mod launchers;
mod sasl;
pub(crate) mod table;
mod throttles;
mod tls;

/// A configuration in a temporary directory. `{dir}` in any text expands to that directory.
struct ConfigFixture {
    dir: tempfile::TempDir,
    sources: ConfigSources,
}

impl ConfigFixture {
    fn with_file(text: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("zoo.cfg");
        fs::write(
            &path,
            text.replace("{dir}", &dir.path().display().to_string()),
        )
        .unwrap();
        let arguments = vec![path.display().to_string()];
        Self {
            dir,
            sources: ConfigSources {
                arguments,
                ..ConfigSources::default()
            },
        }
    }

    fn with_arguments(arguments: &[&str]) -> Self {
        let arguments = arguments
            .iter()
            .map(|&argument| argument.to_owned())
            .collect();
        let dir = tempfile::tempdir().unwrap();
        Self {
            dir,
            sources: ConfigSources {
                arguments,
                ..ConfigSources::default()
            },
        }
    }

    fn add_file(self, name: &str, text: &str) -> Self {
        let text = text.replace("{dir}", &self.dir.path().display().to_string());
        fs::write(self.dir.path().join(name), text).unwrap();
        self
    }

    fn with_flags(mut self, flags: &[&str]) -> Self {
        self.sources.flags = flags
            .iter()
            .map(|flag| SystemProperty::parse(flag, SettingOrigin::Arguments))
            .collect();
        self
    }

    fn with_jvm_flags(mut self, server_jvm_flags: &str, jvm_flags: &str) -> Self {
        self.sources.server_jvm_flags = server_jvm_flags.to_owned();
        self.sources.jvm_flags = jvm_flags.to_owned();
        self
    }

    fn load(&self) -> Result<Config, ConfigErrors> {
        Config::load(&self.sources)
    }

    #[track_caller]
    fn expect_config(&self) -> Config {
        self.load()
            .unwrap_or_else(|errors| panic!("refused: {errors}"))
    }

    /// Loads a configuration that must be invalid. Returns the error messages, without the
    /// temporary directory prefix, and the exit code.
    #[track_caller]
    fn expect_errors(&self) -> (Vec<String>, u8) {
        let errors = self.load().expect_err("this configuration must be refused");
        (self.format_messages(&errors.problems), errors.exit_code())
    }

    #[track_caller]
    fn load_warnings(&self) -> Vec<String> {
        self.format_messages(&self.expect_config().warnings)
    }

    fn format_messages<T: ToString>(&self, messages: &[T]) -> Vec<String> {
        let directory = format!("{}/", self.dir.path().display());
        messages
            .iter()
            .map(|line| line.to_string().replace(&directory, ""))
            .collect()
    }
}

/// Returns a fixture whose configuration file has the two required settings followed by the lines
/// in `extra_lines`.
fn minimal_fixture(extra_lines: &str) -> ConfigFixture {
    ConfigFixture::with_file(&format!("dataDir={{dir}}\nclientPort=2181\n{extra_lines}"))
}

#[track_caller]
fn assert_errors(fixture: &ConfigFixture, expected: &[&str]) {
    let (found, code) = fixture.expect_errors();
    assert_eq!(found, expected);
    assert_eq!(code, 2);
}

#[track_caller]
fn assert_warnings(fixture: &ConfigFixture, expected: &[&str]) {
    assert_eq!(fixture.load_warnings(), expected);
}

#[test]
fn no_arguments_use_default_port_and_directory() {
    let config = ConfigFixture::with_arguments(&[]).expect_config();
    let client = ListenConfig {
        address: None,
        port: 2181,
        backlog: None,
    };
    assert_eq!(config.client, Some(client));
    assert_eq!(config.data_dir, Path::new("./data"));
    assert_eq!(config.data_log_dir, Path::new("./data"));
    assert_eq!(config.sessions, SessionSettings::from_tick(2000));
    assert_eq!(config.limits.max_client_connections, 60);
    assert_eq!(config.warnings, []);
}

#[test]
fn minimal_file_has_apache_defaults() {
    let start = minimal_fixture("");
    let config = start.expect_config();
    let expected = Config {
        families: AddressFamilies::Both,
        reconfig_enabled: false,
        ensemble: None,
        client: Some(ListenConfig {
            address: None,
            port: 2181,
            backlog: None,
        }),
        data_dir: start.dir.path().to_owned(),
        data_log_dir: start.dir.path().to_owned(),
        sessions: SessionSettings {
            tick: Duration::from_secs(3),
            min_timeout: Duration::from_secs(6),
            max_timeout: Duration::from_secs(60),
        },
        log: LogSettings {
            preallocate: 64 << 20,
            force_sync: true,
            fsync_warning: Duration::from_secs(1),
            size_limit: None,
        },
        snapshots: SnapshotSettings {
            every_txns: 100_000,
            every_bytes: Some(4 << 30),
            compression: SnapshotCompression::None,
            trust_empty: false,
            retain: 3,
            purge_interval: None,
        },
        tree: TreeSettings {
            extended_types: false,
            emulate_353_ttl: false,
            digest: true,
            create_directories: true,
        },
        auth: AuthSettings {
            digest_enabled: true,
            digest_algorithm: DigestAlgorithm::Sha1,
            required_schemes: Vec::new(),
            super_digest: None,
            reconfig_digest: None,
            skip_acl: false,
            key: false,
            ensemble: None,
        },
        sasl: SaslSettings::default(),
        tls: TlsSettings::default(),
        quotas: QuotaSettings { enforce: false },
        containers: ContainerSettings {
            check_interval: Duration::from_secs(60),
            max_per_minute: 10_000,
            max_never_used: Some(Duration::from_secs(300)),
        },
        limits: LimitSettings {
            jute_max_buffer: 1_048_575,
            jute_extra_size: 1_048_575,
            max_client_connections: 60,
            max_connections: 0,
            global_outstanding: 1000,
            sessionless_timeout: Duration::from_secs(10),
            tcp_keep_alive: false,
        },
        four_letter_words: FourLetterWords::Only(["srvr".to_owned()].into()),
        clickhouse: ClickHouseSettings::default(),
        repair_from_peers: false,
        path: None,
        admin_server: None,
        metrics: None,
        audit: None,
        logging: LoggingSettings::default(),
        overload: OverloadSettings::default(),
        throttles: ThrottleSettings::default(),
        redacted: config.redacted.clone(),
        extensions: config.extensions.clone(),
        warnings: Vec::new(),
    };
    assert_eq!(config, expected);
}

#[test]
fn every_key_sets_its_field() {
    let start = ConfigFixture::with_file(
        "dataDir={dir}\ndataLogDir={dir}/log\nclientPort=4000\nclientPortAddress=127.0.0.1\n\
         clientPortListenBacklog=7\ntickTime=500\nminSessionTimeout=1500\nmaxSessionTimeout=2500\n\
         preAllocSize=16\nforceSync=no\nfsync.warningthresholdms=20\ntxnLogSizeLimitInKb=3\n\
         snapCount=0x10\nsnapSizeLimitInKb=-1\nsnapshot.compression.method=GZ\n\
         snapshot.trust.empty=true\n\
         autopurge.snapRetainCount=5\nautopurge.purgeInterval=90m\nextendedTypesEnabled=True\n\
         emulate353TTLNodes=true\ndigest.enabled=false\n\
         datadir.autocreate=false\nreconfigEnabled=true\nskipACL=yes\nenforceQuota=true\n\
         DigestAuthenticationProvider.enabled=false\n\
         DigestAuthenticationProvider.digestAlg=sha-256\n\
         DigestAuthenticationProvider.superDigest=super:abc=\n\
         jute.maxbuffer.extrasize=2048\nmaxClientCnxns=9\nmaxCnxns=10\n\
         globalOutstandingLimit=11\nnio.sessionlessCnxnTimeout=12\nclientTcpKeepAlive=true\n\
         4lw.commands.whitelist=stat, ruok\n",
    )
    .with_flags(&[
        "jute.maxbuffer=4096",
        "znode.container.checkIntervalMs=13",
        "znode.container.maxPerMinute=14",
        "znode.container.maxNeverUsedIntervalMs=15",
        "readonlymode.enabled=true",
        "java.net.preferIPv4Stack=true",
    ]);
    let config = start.expect_config();
    let expected = Config {
        families: AddressFamilies::Ipv4,
        reconfig_enabled: true,
        ensemble: None,
        client: Some(ListenConfig {
            address: Some("127.0.0.1".to_owned()),
            port: 4000,
            backlog: Some(7),
        }),
        data_dir: start.dir.path().to_owned(),
        data_log_dir: start.dir.path().join("log"),
        sessions: SessionSettings {
            tick: Duration::from_millis(500),
            min_timeout: Duration::from_millis(1500),
            max_timeout: Duration::from_millis(2500),
        },
        log: LogSettings {
            preallocate: 16 << 10,
            force_sync: false,
            fsync_warning: Duration::from_millis(20),
            size_limit: Some(3 << 10),
        },
        snapshots: SnapshotSettings {
            every_txns: 16,
            every_bytes: None,
            compression: SnapshotCompression::Gzip,
            trust_empty: true,
            retain: 5,
            purge_interval: Some(Duration::from_secs(5400)),
        },
        tree: TreeSettings {
            extended_types: true,
            emulate_353_ttl: true,
            digest: false,
            create_directories: false,
        },
        auth: AuthSettings {
            digest_enabled: false,
            digest_algorithm: DigestAlgorithm::Sha256,
            required_schemes: Vec::new(),
            super_digest: Some("super:abc=".to_owned()),
            reconfig_digest: None,
            skip_acl: true,
            key: false,
            ensemble: None,
        },
        sasl: SaslSettings::default(),
        tls: TlsSettings::default(),
        quotas: QuotaSettings { enforce: true },
        containers: ContainerSettings {
            check_interval: Duration::from_millis(13),
            max_per_minute: 14,
            max_never_used: Some(Duration::from_millis(15)),
        },
        limits: LimitSettings {
            jute_max_buffer: 4096,
            jute_extra_size: 2048,
            max_client_connections: 9,
            max_connections: 10,
            global_outstanding: 11,
            sessionless_timeout: Duration::from_millis(12),
            tcp_keep_alive: true,
        },
        four_letter_words: FourLetterWords::Only(
            ["stat", "ruok", "srvr", "isro"].map(str::to_owned).into(),
        ),
        clickhouse: ClickHouseSettings::default(),
        repair_from_peers: false,
        path: None,
        admin_server: None,
        metrics: None,
        audit: None,
        logging: LoggingSettings::default(),
        overload: OverloadSettings::default(),
        throttles: ThrottleSettings::default(),
        redacted: config.redacted.clone(),
        extensions: config.extensions.clone(),
        warnings: config.warnings.clone(),
    };
    assert_eq!(config, expected);
    assert_warnings(
        &start,
        &[
            "zoo.cfg:10: forceSync: writes are acknowledged before they are on disk and may be lost",
            "zoo.cfg:24: skipACL: ACL checks are disabled for all clients",
        ],
    );
}

#[test]
fn positional_arguments_are_parsed() {
    let config = ConfigFixture::with_arguments(&["0", "/d"]).expect_config();
    assert_eq!(config.client.unwrap().port, 0);
    assert_eq!(config.data_log_dir, Path::new("/d"));
    assert_eq!(config.sessions, SessionSettings::from_tick(3000));
    assert_eq!(config.limits.max_client_connections, 0);
    let config = ConfigFixture::with_arguments(&["2181", "/d", "1000", "5"]).expect_config();
    assert_eq!(config.sessions, SessionSettings::from_tick(1000));
    assert_eq!(config.limits.max_client_connections, 5);
    assert_errors(
        &ConfigFixture::with_arguments(&["1", "2", "3", "4", "5"]),
        &[
            "command line: Invalid number of arguments:[1, 2, 3, 4, 5] (allowed: configfile, or port \
         datadir [ticktime] [maxcnxns])",
        ],
    );
    assert_errors(
        &ConfigFixture::with_arguments(&["port", "/d", "0"]),
        &[
            "command line: clientPort: For input string: \"port\" (allowed: 0 to 65535)",
            "command line: tickTime: For input string: \"0\" (allowed: 1 to 2147483647)",
        ],
    );
}

#[test]
fn unreadable_file_produces_one_error() {
    let dir = tempfile::tempdir().unwrap();
    let missing = dir.path().join("zoo.cfg").display().to_string();
    let (found, code) = ConfigFixture::with_arguments(&[&missing]).expect_errors();
    assert_eq!(code, 2);
    assert_eq!(found.len(), 1);
    assert!(
        found[0].contains(&format!("{missing}: Error processing {missing}")),
        "{found:?}"
    );
}

#[test]
fn all_errors_are_reported_with_line_numbers() {
    let start = ConfigFixture::with_file(
        "tickTime=2000 # x\nclientPort=\nlocalSessionsEnabled=yes\nelectionAlg=1\n\\u12=3\n",
    );
    assert_errors(
        &start,
        &[
            "zoo.cfg: dataDir: dataDir is not set (allowed: a directory)",
            "zoo.cfg:1: tickTime: For input string: \"2000 # x\" (allowed: milliseconds, at \
             least 1)",
            "zoo.cfg:2: clientPort: For input string: \"\" (allowed: a port, 1 to 65535)",
            "zoo.cfg:3: localSessionsEnabled: Invalid option yes for localSessionsEnabled. Choose \
         'true' or 'false.' (allowed: true, false)",
            "zoo.cfg:4: electionAlg: Invalid electionAlg value. Only 3 is supported. (allowed: 3)",
            "zoo.cfg:5: Malformed \\uxxxx encoding. (allowed: four hex digits after \\u)",
        ],
    );
}

#[test]
fn invalid_basic_settings_use_apache_messages() {
    assert_errors(
        &minimal_fixture("tickTime=0"),
        &["zoo.cfg:3: tickTime: tickTime is not set (allowed: milliseconds, at least 1)"],
    );
    assert_errors(
        &minimal_fixture("tickTime=-5"),
        &["zoo.cfg:3: tickTime: tickTime is negative: -5 (allowed: milliseconds, at least 1)"],
    );
    assert_errors(
        &minimal_fixture("minSessionTimeout=70000"),
        &[
            "zoo.cfg:3: minSessionTimeout: minSessionTimeout must not be larger than \
             maxSessionTimeout (allowed: minimum <= maximum; currently 70000 and 60000 ms)",
        ],
    );
    assert_errors(
        &ConfigFixture::with_file("dataDir={dir}\nclientPort=70000"),
        &["zoo.cfg:2: clientPort: port out of range:70000 (allowed: a port, 1 to 65535)"],
    );
    assert_errors(
        &ConfigFixture::with_file("dataDir={dir}\nclientPortAddress=127.0.0.1"),
        &[
            "zoo.cfg:2: clientPortAddress: clientPortAddress is set but clientPort is not \
             set (allowed: both keys, or no clientPortAddress)",
        ],
    );
    assert_errors(
        &minimal_fixture("clientPortAddress=no such host"),
        &[
            "zoo.cfg:3: clientPortAddress: no such host: Name or service not known \
             (allowed: a local IP address or a host name that resolves to one)",
        ],
    );
    assert_errors(
        &minimal_fixture("peerType=watcher"),
        &["zoo.cfg:3: peerType: Unrecognised peertype: watcher (allowed: participant, observer)"],
    );
    assert_errors(
        &minimal_fixture("initLimit=ten"),
        &["zoo.cfg:3: initLimit: For input string: \"ten\" (allowed: a number of ticks)"],
    );
}

#[test]
fn unknown_metrics_provider_is_rejected() {
    let (found, code) =
        minimal_fixture("metricsProvider.className=com.example.Mine").expect_errors();
    assert_eq!(code, 2);
    assert_eq!(found.len(), 1);
    assert!(
        found[0].contains("metrics provider class was not found"),
        "{found:?}"
    );
}

#[test]
fn built_in_metrics_providers_are_accepted() {
    let provider = |class: &str| {
        minimal_fixture(&format!(
            "metricsProvider.className=org.apache.zookeeper.metrics.{class}"
        ))
    };
    assert_warnings(&provider("impl.DefaultMetricsProvider"), &[]);
    let prometheus = provider("prometheus.PrometheusMetricsProvider");
    assert_warnings(&prometheus, &[]);
    let port = prometheus
        .expect_config()
        .metrics
        .map(|metrics| metrics.ports[0].listen.port);
    assert_eq!(port, Some(7000));
}

#[test]
fn negative_min_session_timeout_removes_lower_bound() {
    assert_eq!(
        minimal_fixture("minSessionTimeout=-5")
            .expect_config()
            .sessions
            .min_timeout,
        Duration::ZERO
    );
    let default = minimal_fixture("minSessionTimeout=-1")
        .expect_config()
        .sessions
        .min_timeout;
    assert_eq!(default, Duration::from_secs(6));
}

#[test]
fn unknown_digest_algorithm_exits_with_code_1() {
    let (found, code) =
        minimal_fixture("DigestAuthenticationProvider.digestAlg=ROT13").expect_errors();
    assert_eq!(code, 1);
    assert!(
        found[0].contains("ROT13 MessageDigest not available"),
        "{found:?}"
    );
    let (_, code) =
        minimal_fixture("DigestAuthenticationProvider.digestAlg=ROT13\ntickTime=0").expect_errors();
    assert_eq!(code, 2);
}

#[test]
fn built_in_auth_providers_are_accepted() {
    let line = |name: &str| format!("authProvider.{name}=org.apache.zookeeper.server.auth.{name}");
    let named = |name: &str| minimal_fixture(&line(&format!("{name}AuthenticationProvider")));
    let plain = minimal_fixture("").expect_config().auth;
    assert!(!plain.key && plain.ensemble.is_none());
    for name in ["Key", "Ensemble", "Digest", "IP", "SASL", "X509"] {
        assert_warnings(&named(name), &[]);
    }
    assert!(named("Key").expect_config().auth.key);
    let ensemble = line("EnsembleAuthenticationProvider") + "\nensembleAuthName=ours";
    let names = ox_session::EnsembleNames::new(Some("ours"));
    assert_eq!(
        minimal_fixture(&ensemble).expect_config().auth.ensemble,
        Some(names)
    );
    assert_warnings(
        &minimal_fixture("ensembleAuthName=ours"),
        &[
            "zoo.cfg:3: ensembleAuthName: no effect without authProvider.ensemble=\
           org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider",
        ],
    );
    let digest = "DigestAuthenticationProvider.enabled=false\n".to_owned();
    assert!(!minimal_fixture(&digest).expect_config().auth.digest_enabled);
    let digest = digest + &line("DigestAuthenticationProvider");
    assert!(minimal_fixture(&digest).expect_config().auth.digest_enabled);
}

/// Each unsupported security key is a startup error unless its value is `false`.
#[test]
fn unsupported_security_settings_are_rejected() {
    for (key, value) in [
        ("ssl.x", "true"),
        ("X509AuthenticationProvider.x", "true"),
        ("authProvider.1", "com.example.Provider"),
        ("quorum.auth.x", "true"),
        ("java.security.auth.login.config", "/jaas"),
    ] {
        let (found, code) = minimal_fixture(&format!("{key}={value}")).expect_errors();
        assert_eq!(code, 2, "{key}");
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(
            found[0].starts_with(&format!("zoo.cfg:3: {key}: ")),
            "{found:?}"
        );
        assert!(found[0].contains("would weaken security"), "{found:?}");
    }
    for key in ["sslQuorum", "portUnification", "quorum.auth.enableSasl"] {
        assert_warnings(&minimal_fixture(&format!("{key}=false")), &[]);
    }
}

#[test]
fn enforced_auth_schemes_must_be_available() {
    let on = "enforce.auth.enabled=true\n";
    let schemes = |more: &str| minimal_fixture(&format!("{on}{more}"));
    let both = schemes("enforce.auth.schemes=digest, ip").expect_config();
    assert_eq!(both.auth.required_schemes, ["digest", "ip"]);
    assert_errors(
        &schemes(""),
        &[
            "zoo.cfg:3: enforce.auth.enabled: zookeeper.enforce.auth.enabled is true \
             zookeeper.enforce.auth.schemes must be  configured. (allowed: a comma-separated \
             list of schemes)",
        ],
    );
    let missing = |line: usize, scheme: &str| {
        format!(
            "zoo.cfg:{line}: enforce.auth.schemes: Authentication scheme {scheme} is not \
             available. (allowed: a comma-separated list of digest, ip, sasl and, with TLS, \
             x509)"
        )
    };
    assert_errors(
        &schemes("enforce.auth.schemes=key,digest"),
        &[&missing(4, "key")],
    );
    assert_errors(
        &schemes("DigestAuthenticationProvider.enabled=false\nenforce.auth.schemes=digest"),
        &[&missing(5, "digest")],
    );
    let off = minimal_fixture("enforce.auth.schemes=sasl");
    assert!(off.expect_config().auth.required_schemes.is_empty());
    assert_warnings(
        &off,
        &["zoo.cfg:3: enforce.auth.schemes: no effect without enforce.auth.enabled=true"],
    );
}

#[test]
fn unsupported_security_flags_are_rejected_with_their_source() {
    let start =
        minimal_fixture("").with_jvm_flags("-Dzookeeper.quorum.auth.x=y", "-Dzookeeper.ssl.x=y");
    assert_errors(
        &start,
        &[
            "JVMFLAGS: zookeeper.ssl.x: unknown TLS setting; ignoring this setting would \
             weaken security (allowed: unset or false)",
            "SERVER_JVMFLAGS: zookeeper.quorum.auth.x: unknown quorum authentication \
             setting; ignoring this setting would weaken security (allowed: unset or false)",
        ],
    );
}

#[test]
fn later_sources_override_earlier_ones() {
    let count = |start: ConfigFixture| start.expect_config().snapshots.every_txns;
    let flags = |n: u32| format!("-Dzookeeper.snapCount={n}");
    assert_eq!(
        count(minimal_fixture("").with_jvm_flags(&flags(10), "")),
        10
    );
    assert_eq!(
        count(minimal_fixture("").with_jvm_flags(&flags(10), &flags(20))),
        20
    );
    let start = minimal_fixture("").with_jvm_flags(&flags(10), &flags(20));
    assert_eq!(count(start.with_flags(&["zookeeper.snapCount=30"])), 30);
    let start = minimal_fixture("snapCount=40").with_jvm_flags(&flags(10), &flags(20));
    assert_eq!(count(start.with_flags(&["zookeeper.snapCount=30"])), 40);
    let older = minimal_fixture("").with_flags(&["fsync.warningthresholdms=5"]);
    assert_eq!(
        older.expect_config().log.fsync_warning,
        Duration::from_millis(5)
    );
}

#[test]
fn invalid_numeric_properties_fall_back_with_warning() {
    let start = minimal_fixture(
        "snapCount=1\nmaxCnxns=-4\npreAllocSize=64M\nglobalOutstandingLimit=0x20\n",
    );
    let config = start.expect_config();
    assert_eq!(config.snapshots.every_txns, 2);
    assert_eq!(config.limits.max_connections, 0);
    assert_eq!(config.log.preallocate, 64 << 20);
    assert_eq!(config.limits.global_outstanding, 32);
    assert_warnings(
        &start,
        &[
            "zoo.cfg:3: snapCount: 1 is below the minimum; using 2",
            "zoo.cfg:5: preAllocSize: \"64M\" is not a number; using 65536",
        ],
    );
}

#[test]
fn snapshot_retain_count_and_extra_buffer_size_are_raised_to_minimum() {
    let start = minimal_fixture("autopurge.snapRetainCount=1\njute.maxbuffer.extrasize=1\n");
    let config = start.expect_config();
    assert_eq!(config.snapshots.retain, 3);
    assert_eq!(config.limits.jute_extra_size, 1024);
    assert_warnings(
        &start,
        &[
            "zoo.cfg:3: autopurge.snapRetainCount: Invalid autopurge.snapRetainCount: 1. \
           Defaulting to 3",
        ],
    );
}

#[test]
fn wildcard_address_binds_ipv4_and_ipv6() {
    for address in ["0.0.0.0", "::", "[::]"] {
        let config = minimal_fixture(&format!("clientPortAddress={address}")).expect_config();
        assert_eq!(
            config.client.map(|client| client.address),
            Some(None),
            "{address}"
        );
    }
}

#[test]
fn invalid_boolean_property_is_false() {
    let start = minimal_fixture("digest.enabled=yes");
    assert!(!start.expect_config().tree.digest);
    assert_warnings(
        &start,
        &["zoo.cfg:3: digest.enabled: \"yes\" is not a boolean; treating it as false"],
    );
}

#[test]
fn four_letter_words_follow_the_whitelist() {
    let words = |text: &str| minimal_fixture(text).expect_config().four_letter_words;
    assert!(words("4lw.commands.whitelist=*").is_whitelisted("wchp"));
    assert!(words("4lw.commands.whitelist=stat, *").is_whitelisted("wchp"));
    assert!(words("4lw.commands.whitelist=ruok").is_whitelisted("srvr"));
    assert!(words("4lw.commands.whitelist=ruok").is_whitelisted("ruok"));
    assert!(!words("4lw.commands.whitelist=ruok").is_whitelisted("isro"));
    assert!(!words("").is_whitelisted("ruok"));
}

#[test]
fn ignored_keys_are_reported_once() {
    assert_warnings(
        &minimal_fixture("maxResponseCacheSize=4\nnio.numWorkerThreads=4\n"),
        &[
            "zoo.cfg:3: maxResponseCacheSize: no effect: Oxkeeper shares large responses without a setting",
            "zoo.cfg:4: nio.numWorkerThreads: no effect: Oxkeeper does not have this thread \
             pool",
        ],
    );
    assert_warnings(
        &minimal_fixture(
            "admin.enableServer=false\nreconfigEnabled=false\ninitLimit=5\nsyncLimit=2\n",
        ),
        &[],
    );
    assert_warnings(
        &minimal_fixture("serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory"),
        &[],
    );
}

#[test]
fn admin_server_is_opt_in() {
    let settings = |text: &str| minimal_fixture(text).expect_config().admin_server;
    assert_eq!(settings(""), None);
    let start = minimal_fixture("admin.serverPort=8081");
    assert_eq!(start.expect_config().admin_server, None);
    assert_warnings(
        &start,
        &["zoo.cfg:3: admin.serverPort: no effect: \
           the AdminServer is off unless admin.enableServer=true"],
    );
    let on =
        settings("admin.enableServer=true\nadmin.serverAddress=127.0.0.1\nadmin.commandURL=/zk/");
    let on = on.expect("the AdminServer is enabled");
    assert_eq!(
        (on.listen.port, on.listen.address.as_deref()),
        (8080, Some("127.0.0.1"))
    );
    assert_eq!(on.url, "/zk");
    assert_errors(
        &minimal_fixture("admin.enableServer=true\nadmin.needClientAuth=true"),
        &[
            "zoo.cfg:4: admin.needClientAuth: client certificates cannot be required, \
             because TLS is not enabled on the AdminServer (allowed: false, or \
             admin.forceHttps=true as well)",
        ],
    );
}

#[test]
fn unknown_keys_get_suggestions() {
    for (line, hint) in [
        (
            "connectionMaxTokens=5",
            "did you mean connection_throttle_tokens?",
        ),
        (
            "throttledOpWaitTime=5",
            "did you mean throttled_op_wait_time?",
        ),
        (
            "maxConcurrentSnapSyncs=5",
            "did you mean leader.maxConcurrentSnapSyncs?",
        ),
        ("zookeeper.snapCount=5", "did you mean snapCount?"),
        ("clientport=2181", "did you mean clientPort?"),
        ("tickTme=2000", "did you mean tickTime?"),
        (
            "jute.maxbuffer=5",
            "set it as a system property: -Djute.maxbuffer=5",
        ),
        (
            "leader.nodelay=true",
            "set it as a system property: -Dleader.nodelay=true",
        ),
        ("foo=bar", "unknown key, no effect"),
    ] {
        let warnings = minimal_fixture(line).load_warnings();
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        assert!(warnings[0].ends_with(hint), "{warnings:?}");
    }
}

#[test]
fn suggestions_are_limited_but_every_unknown_flag_is_reported() {
    let flags = Vec::from_iter((0..300).map(|n| format!("zookeeper.autopurge.snapRetainCount{n}")));
    let flags = Vec::from_iter(flags.iter().map(String::as_str));
    let warnings = minimal_fixture("").with_flags(&flags).load_warnings();
    let suggestions = warnings.iter().filter(|text| text.contains("did you mean"));
    assert_eq!((warnings.len(), suggestions.count()), (300, 200));
}

#[test]
fn empty_authentication_requirement_states_its_effect() {
    for line in ["sessionRequireClientSASLAuth=", "enforce.auth.enabled="] {
        let warnings = minimal_fixture(line).load_warnings();
        assert!(
            warnings[0].ends_with("to reject unauthenticated clients"),
            "{warnings:?}"
        );
    }
}

#[test]
fn unknown_flags_get_suggestions() {
    for (flag, hint) in [
        ("zookeeper.tickTime=5", "set it in zoo.cfg: tickTime=5"),
        (
            "zookeeper.jute.maxbuffer=5",
            "did you mean -Djute.maxbuffer?",
        ),
        ("snapCount=5", "did you mean -Dzookeeper.snapCount?"),
        (
            "quorum.auth.learnerRequireSasl=true",
            "set it in zoo.cfg: quorum.auth.learnerRequireSasl=true",
        ),
        (
            "flushDelay=5",
            "the log is synced as soon as the previous sync completes",
        ),
        ("tickTme=5", "did you mean tickTime?"),
        (
            "zookeeper.admin.serverPort=5",
            "the AdminServer is off unless admin.enableServer=true",
        ),
    ] {
        let warnings = minimal_fixture("").with_flags(&[flag]).load_warnings();
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        assert!(warnings[0].ends_with(hint), "{warnings:?}");
    }
    assert_warnings(
        &minimal_fixture("").with_flags(&["java.net.preferIPv4Stack=true", "zookeeper.log.dir=/l"]),
        &[],
    );
}

#[test]
fn duplicate_keys_and_relative_paths_produce_warnings() {
    let start = ConfigFixture::with_file("dataDir=data\nclientPort=1\nclientPort=2181");
    assert_eq!(
        start.expect_config().client.map(|client| client.port),
        Some(2181)
    );
    assert_warnings(
        &start,
        &[
            "zoo.cfg:1: dataDir: data is relative. Prepend ./ to indicate that you're sure!",
            "zoo.cfg:3: clientPort: duplicate key; overrides the value at zoo.cfg:2",
        ],
    );
}

#[test]
fn super_digest_is_redacted() {
    let start = minimal_fixture("")
        .with_flags(&["zookeeper.DigestAuthenticationProvider.superDigest=super:secret"]);
    let config = start.expect_config();
    assert_eq!(config.auth.super_digest.as_deref(), Some("super:secret"));
    assert!(!format!("{config:?}").contains("secret"));
}

#[test]
fn reconfig_digest_must_be_the_hash_of_a_password() {
    let fixture = |value: &str| minimal_fixture(&format!("reconfigDigest={value}\n"));
    let valid = AuthSettings::hash_reconfig_password(b"x");
    let config = fixture(&valid).expect_config();
    assert_eq!(config.auth.reconfig_digest.as_ref(), Some(&valid));

    let expect_error = |value: &str, reason: &str| {
        let expected = format!(
            "zoo.cfg:3: reconfigDigest: the value is {reason} (allowed: \
             base64(SHA-256(password)) of a non-empty password)"
        );
        assert_errors(&fixture(value), &[&expected]);
    };
    let (hex, with_user) = ("2d".repeat(32), format!("super:{valid}"));
    let too_long = "A".repeat(valid.len());
    for value in ["", "hunter2", &hex, &with_user, &too_long] {
        expect_error(value, "not the Base64 encoding of 32 bytes");
    }
    let empty = AuthSettings::hash_reconfig_password(b"");
    expect_error(&empty, "the hash of an empty password");
}
