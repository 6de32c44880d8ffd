//! Reads the version and resource usage of the scratch server.
//!
//! Neither Apache ZooKeeper nor Oxkeeper reports its CPU time on the client port, but both export
//! the standard process metrics to Prometheus.

use ox_client::Client;
use ox_command::access::ServerTarget;
use ox_command::four_letter_word::query_srvr;
use ox_proto::Endpoint;
use tokio::task::block_in_place;

use crate::scrape::scrape;

/// Returns the version of the client's server, unless `srvr` is unavailable.
pub(super) fn read_version(client: &Client, target: &ServerTarget) -> Option<String> {
    let server = Endpoint::parse(client.host())?;
    block_in_place(|| query_srvr(&server, target.words.tls.as_ref()))
        .ok()?
        .version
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
        let text = scrape(port)
            .await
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
