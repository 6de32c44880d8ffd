//! Reads the version and resource usage of the scratch server.
//!
//! Neither Apache ZooKeeper nor Oxkeeper reports its CPU time on the client port, but both export
//! the standard process metrics to Prometheus.

use std::io;
use std::time::Duration;

use ox_client::Client;
use ox_command::four_letter_word::query;
use ox_proto::Endpoint;
use ox_shell::access::ServerTarget;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::block_in_place;
use tokio::time::timeout;

const SCRAPE_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_METRICS_BYTES: u64 = 16 << 20;

/// Returns the version of the client's server, unless `srvr` is unavailable.
pub(super) fn read_version(client: &Client, target: &ServerTarget) -> Option<String> {
    let server = Endpoint::parse(client.host())?;
    let srvr = block_in_place(|| query(&server, "srvr", target.words.tls.as_ref())).ok()?;
    let version = srvr.lines().next()?.strip_prefix("Zookeeper version: ")?;
    version.split(", built on").next().map(str::to_owned)
}

#[derive(Clone, Copy, Default)]
pub(super) struct Usage {
    pub(super) cpu_seconds: Option<f64>,
    pub(super) resident_bytes: Option<f64>,
}

impl Usage {
    /// Scrapes a Prometheus port. Without one, the usage is unknown.
    pub(super) async fn read(port: Option<&Endpoint>) -> Result<Self, String> {
        let Some(port) = port else {
            return Ok(Self::default());
        };
        let describe = |why: &str| format!("cannot read http://{port}/metrics: {why}");
        let text = (timeout(SCRAPE_TIMEOUT, scrape(port)).await)
            .map_err(|_| describe("timed out"))?
            .map_err(|error| describe(&error.to_string()))?;
        let value = |name: &str| {
            let mut samples = text.lines().filter_map(|line| line.split_once(' '));
            samples.find(|(key, _)| *key == name)?.1.trim().parse().ok()
        };
        let cpu_seconds = value("process_cpu_seconds_total").ok_or_else(|| {
            describe(
                "the response lacks process_cpu_seconds_total; check metricsProvider.httpPort \
                 and metricsProvider.exportJvmInfo",
            )
        })?;
        Ok(Self {
            cpu_seconds: Some(cpu_seconds),
            resident_bytes: value("process_resident_memory_bytes"),
        })
    }

    /// Returns this usage with only the CPU time that was spent after `earlier`.
    pub(super) fn since(self, earlier: Self) -> Self {
        let both = self.cpu_seconds.zip(earlier.cpu_seconds);
        Self {
            cpu_seconds: both
                .map(|(now, before)| now - before)
                .filter(|spent| *spent >= 0.0),
            ..self
        }
    }
}

async fn scrape(port: &Endpoint) -> io::Result<String> {
    let mut stream = TcpStream::connect((&*port.host, port.port)).await?;
    // HTTP/1.0 has no chunked encoding, so the response ends with the connection.
    let request = format!("GET /metrics HTTP/1.0\r\nHost: {port}\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = Vec::new();
    stream
        .take(MAX_METRICS_BYTES)
        .read_to_end(&mut response)
        .await?;
    Ok(String::from_utf8_lossy(&response).into_owned())
}
