//! The values of individual metrics.

use std::path::Path;

use compat_tests::ensemble::{EnsembleBuilder, wait_for};
use compat_tests::http;
use compat_tests::ports::ReservedPort;
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{Client, create_request_body, encode_request, op, read_body};

/// A server with a Prometheus endpoint.
struct ScrapedServer {
    server: Server,
    port: ReservedPort,
}

impl ScrapedServer {
    fn start(home: &Path) -> Result<Self, SkipReason> {
        let port = ReservedPort::reserve();
        let class = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
        let server = ServerSetup::new(ServerKind::Oxkeeper, home)
            .with_config("enforceQuota", "true")
            .with_config("metricsProvider.className", class)
            .with_config("metricsProvider.httpHost", "127.0.0.1")
            .with_config("metricsProvider.httpPort", &port.number().to_string())
            .start()?;
        Ok(Self { server, port })
    }

    fn value(&self, series: &str) -> Option<f64> {
        let text = http::send(self.port.number(), "GET", "/metrics").body;
        let mut lines = text.lines().filter_map(|line| line.rsplit_once(' '));
        let (_, value) = lines.find(|(name, _)| *name == series)?;
        Some(value.parse().expect("parse the value"))
    }
}

pub(crate) fn subtree_figures_are_exact() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let scraped = ScrapedServer::start(home.path())?;
    let mut client = Client::connect(scraped.server.address());
    client.create("/big", b"", 0);
    client.create("/big/a", b"", 0);
    client.create("/big/a/b", b"12345", 0);
    client.set_data("/big/a/b", &[7; 90_000]);
    for n in 0..30 {
        client.create(&format!("/small{n}"), b"", 0);
    }
    client.watch(op::GET_CHILDREN, "/big/a");
    client.call_expecting_success(op::GET_DATA, &read_body("/big", true));
    let figure = |name| scraped.value(&format!("zk_ext_subtree_{name}{{path=\"/big\"}}"));
    assert_eq!(
        ["znodes", "bytes", "watches"].map(figure),
        [3.0, 90_005.0, 2.0].map(Some)
    );
    Ok(())
}

pub(crate) fn counters_follow_apache_definitions() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let scraped = ScrapedServer::start(home.path())?;
    let mut client = Client::connect(scraped.server.address());
    client.create("/a", b"", 0);
    client.close();
    drop(Client::connect(scraped.server.address()));
    wait_for("both connections to close", || {
        let is_dropped = scraped.value("connection_drop_count") >= Some(1.0);
        (is_dropped && scraped.value("num_alive_connections") == Some(0.0)).then_some(())
    });
    for (series, expected) in [
        ("connection_drop_count", 1.0),
        // Two new sessions, the create and the close.
        ("updatelatency_count", 4.0),
        ("sync_processor_batch_size_sum", 4.0),
        // Two headers and the path.
        ("response_bytes", 38.0),
        ("non_mtls_remote_conn_count", 0.0),
    ] {
        assert_eq!(scraped.value(series), Some(expected), "{series}");
    }
    scraped.server.kill();

    let scraped = ScrapedServer::start(home.path())?;
    assert_eq!(scraped.value("startup_txns_loaded_sum"), Some(4.0));
    Ok(())
}

pub(crate) fn namespace_traffic_follows_acls() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let scraped = ScrapedServer::start(home.path())?;
    let mut client = Client::connect(scraped.server.address());
    client.create("/app", b"12", 0);
    client.create("/zookeeper/quota/app", b"", 0);
    let limits = b"count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=1";
    client.create("/zookeeper/quota/app/zookeeper_limits", limits, 0);
    client.create(
        "/zookeeper/quota/app/zookeeper_stats",
        b"count=1,bytes=2",
        0,
    );
    // The first read follows a write, so the request processor serves it.
    let create = encode_request(100, op::CREATE, &create_request_body("/app/x", b"", 0));
    let read = encode_request(101, op::GET_DATA, &read_body("/app", false));
    client.connection().send(&[create, read].concat());
    let errors = [(); 2].map(|()| client.receive_reply().expect("receive a reply").error);
    assert_eq!(errors, [-125, 0]);
    assert!(client.get("/app").is_some() && client.get("/app/x").is_none());

    let value = |name: &str| scraped.value(&format!("{name}{{key=\"app\"}}"));
    for (name, expected) in [
        ("write_per_namespace_count", 1.0),
        // The path, the value and the stat.
        ("write_per_namespace_sum", 74.0),
        ("read_per_namespace_count", 2.0),
        ("read_per_namespace_sum", 156.0),
        ("quota_exceeded_error_per_namespace", 1.0),
    ] {
        wait_for(name, || (value(name) == Some(expected)).then_some(()));
    }

    client.set_acl("/", &[(31, "digest", "ann:hash")]);
    assert_eq!(value("read_per_namespace_count"), None);
    Ok(())
}

pub(crate) fn mntr_can_omit_the_data_state() -> Result<(), SkipReason> {
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 2]).build();
    ensemble.set_config_value(1, "4lw.mntr.dataState", "false");
    ensemble.start_all()?;
    let text_keys = |sid| {
        let mntr = ensemble.send_four_letter_word(sid, "mntr");
        let pairs = mntr.lines().filter_map(|line| line.split_once('\t'));
        let texts = pairs.filter(|(_, value)| value.parse::<f64>().is_err());
        let mut keys = Vec::from_iter(texts.map(|(key, _)| key.to_owned()));
        keys.sort();
        keys
    };
    assert_eq!(
        text_keys(1),
        ["zk_peer_state", "zk_server_state", "zk_version"]
    );
    assert!(text_keys(2).contains(&"zk_data_state".to_owned()));
    ensemble.kill(2);
    wait_for("Apache's response without a quorum", || {
        let mntr = ensemble.send_four_letter_word(1, "mntr");
        (mntr == "This ZooKeeper instance is not currently serving requests\n").then_some(())
    });
    Ok(())
}
