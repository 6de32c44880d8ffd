//! Controls an embedded ClickHouse through `drivers/clickhouse/sql.py`.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::mpsc::Receiver;
use std::time::Duration;

use compat_tests::cache;
use compat_tests::programs::{ClientProgram, command_with_timeout, driver_source_path};
use compat_tests::suite::SkipReason;
use serde::Deserialize;

use super::Protocol;

const RUN_TIMEOUT: Duration = Duration::from_secs(3600);
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(300);

/// Skips the test unless the full-length suite is running.
pub(crate) fn require_full_suite() -> Result<(), SkipReason> {
    let enabled = std::env::var_os("OX_CLICKHOUSE").map(drop);
    enabled.ok_or_else(|| SkipReason("slow test: run make compat-clickhouse".into()))
}

/// Returns a download's directory, if the tests that need it are enabled.
pub(crate) fn require_download(name: &str) -> Result<PathBuf, SkipReason> {
    require_full_suite()?;
    cache::download_dir(name, "fetch.sh clickhouse")
}

/// Returns the Python interpreter that has chdb.
pub(crate) fn require_chdb() -> Result<PathBuf, SkipReason> {
    Ok(require_download("chdb")?.join("bin/python"))
}

/// The result of a statement.
#[derive(Debug, Deserialize)]
pub(crate) struct Outcome {
    #[serde(default)]
    pub(crate) output: String,
    pub(crate) error: Option<String>,
    /// The number of ZooKeeper requests that ClickHouse sent.
    pub(crate) requests: u64,
}

pub(crate) struct ClickHouse {
    program: ClientProgram,
    lines: Receiver<String>,
}

impl ClickHouse {
    /// Starts ClickHouse with its data in `home`. `settings` is added to the `<zookeeper>` section.
    pub(crate) fn start(
        home: &Path,
        servers: &[SocketAddr],
        protocol: Protocol,
        settings: &str,
    ) -> Result<Self, SkipReason> {
        let node = |server: &SocketAddr| {
            let (host, port) = (server.ip(), server.port());
            format!("<node><host>{host}</host><port>{port}</port></node>")
        };
        let nodes: String = servers.iter().map(node).collect();
        let (compression, xid_64) = (protocol.compression, protocol.xid_64);
        let text = format!(
            "<clickhouse>
                <zookeeper>
                    {nodes}{settings}
                    <use_compression>{compression}</use_compression>
                    <use_xid_64>{xid_64}</use_xid_64>
                </zookeeper>
                <keeper_map_path_prefix>/keeper_map</keeper_map_path_prefix>
                <allow_experimental_transactions>1</allow_experimental_transactions>
                <s3>
                    <use_environment_credentials>false</use_environment_credentials>
                    <region>us-east-1</region>
                </s3>
            </clickhouse>"
        );
        let config = home.join("config.xml");
        fs::create_dir_all(home).expect("create the directory");
        fs::write(&config, text).expect("write the configuration");
        let mut command = command_with_timeout(RUN_TIMEOUT, require_chdb()?);
        // The S3 client must reach only the mock, not a proxy or the cloud's metadata service.
        command.env("AWS_EC2_METADATA_DISABLED", "true");
        for proxy in ["http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY"] {
            command.env_remove(proxy);
        }
        command.arg(driver_source_path("clickhouse/sql.py"));
        let (program, lines) = ClientProgram::start(command.arg(home.join("data")).arg(config));
        let mut clickhouse = Self { program, lines };
        clickhouse.run("CREATE DATABASE IF NOT EXISTS db ENGINE = Atomic");
        Ok(clickhouse)
    }

    pub(crate) fn submit(&mut self, statement: &str) {
        self.program.send_line(statement);
    }

    /// Waits for the result of the oldest submitted statement.
    pub(crate) fn receive(&self) -> Outcome {
        let line = self.lines.recv_timeout(STATEMENT_TIMEOUT);
        serde_json::from_str(&line.expect("a result from ClickHouse")).expect("JSON")
    }

    pub(crate) fn try_run(&mut self, statement: &str) -> Outcome {
        self.submit(statement);
        self.receive()
    }

    /// Runs a statement that must succeed.
    #[track_caller]
    pub(crate) fn run(&mut self, statement: &str) -> Outcome {
        let outcome = self.try_run(statement);
        assert_eq!(outcome.error, None, "{statement}");
        outcome
    }

    /// Runs a statement that must fail with `message`.
    #[track_caller]
    pub(crate) fn assert_fails(&mut self, statement: &str, message: &str) {
        let outcome = self.try_run(statement);
        let has_message = outcome
            .error
            .as_ref()
            .is_some_and(|it| it.contains(message));
        assert!(has_message, "{statement}: {outcome:?}");
    }

    /// Returns the value of a counter in `system.events`.
    pub(crate) fn event_count(&mut self, event: &str) -> u64 {
        let query = format!("SELECT sum(value) FROM system.events WHERE event = '{event}'");
        self.run(&query).output.parse().expect("a number")
    }

    /// Returns the number of ZooKeeper sessions that this process has opened.
    pub(crate) fn session_count(&mut self) -> u64 {
        self.event_count("ZooKeeperInit")
    }
}
