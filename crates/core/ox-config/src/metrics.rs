//! Settings of the Prometheus endpoint.
//!
//! Source: operations.md 5.1.

use super::keys::{self, Key};
use super::listen::{ListenConfig, resolve_bind_address};
use super::reader::{ConfigReader, RawSetting};
use super::tls::{self, HttpTls};

/// The settings of an enabled Prometheus endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricsSettings {
    /// One or two listeners, from `metricsProvider.httpHost`, `metricsProvider.httpPort` and
    /// `metricsProvider.httpsPort`.
    pub ports: Vec<MetricsPort>,
    /// `metricsProvider.exportJvmInfo`: also export the resource usage of the process.
    pub process: bool,
}

/// A listener of the Prometheus endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricsPort {
    /// The bind address.
    pub listen: ListenConfig,
    /// The TLS settings from `metricsProvider.ssl.*`. If the HTTP and HTTPS ports are equal, a
    /// single listener accepts both protocols.
    pub tls: Option<HttpTls>,
}

impl MetricsSettings {
    pub(crate) fn read(reader: &mut ConfigReader) -> Option<Self> {
        const DEFAULT_PROVIDER_CLASS: &str =
            "org.apache.zookeeper.metrics.impl.DefaultMetricsProvider";
        const NULL_PROVIDER_CLASS: &str = "org.apache.zookeeper.metrics.impl.NullMetricsProvider";
        const PROMETHEUS_PROVIDER_CLASS: &str =
            "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
        const PULSAR_PROVIDER_CLASS: &str =
            "org.apache.pulsar.metrics.prometheus.zookeeper.PrometheusMetricsProvider";
        let key = keys::METRICS_CLASS_NAME;
        let https = Self::read_port(reader, keys::METRICS_HTTPS_PORT);
        let http = match reader.read_setting(keys::METRICS_HTTP_PORT) {
            None => https
                .is_none()
                .then(|| keys::METRICS_HTTP_PORT.default_value()),
            Some(_) => Self::read_port(reader, keys::METRICS_HTTP_PORT),
        };
        let host = reader.read_setting(keys::METRICS_HTTP_HOST);
        let process = reader.read_bool(keys::METRICS_EXPORT_JVM_INFO);
        let RawSetting { value, origin } = reader.read_or_default(key);
        match value.as_str() {
            DEFAULT_PROVIDER_CLASS | NULL_PROVIDER_CLASS => return None,
            PROMETHEUS_PROVIDER_CLASS | PULSAR_PROVIDER_CLASS => {}
            _ => {
                let allowed = [
                    DEFAULT_PROVIDER_CLASS,
                    NULL_PROVIDER_CLASS,
                    PROMETHEUS_PROVIDER_CLASS,
                ]
                .join(", ");
                let reason = "metrics provider class was not found";
                reader.report_error(origin, key, reason, &allowed);
                return None;
            }
        }
        if http.or(https).is_none() {
            let reason = "Either httpPort or httpsPort must be configured for Prometheus exporter.";
            reader.reject_key(keys::METRICS_HTTP_PORT, reason, "a port, 1 to 65535");
        }
        let address = host.and_then(|RawSetting { value, origin }| {
            resolve_bind_address(reader, keys::METRICS_HTTP_HOST, &value, origin)
        });
        let port = |port: u16, tls| MetricsPort {
            listen: ListenConfig {
                address: address.clone(),
                port,
                backlog: None,
            },
            tls,
        };
        let is_one = http == https;
        let tls = tls::read_metrics_tls(reader, https.map(|_| keys::METRICS_HTTPS_PORT), is_one);
        let plain = http.filter(|_| !is_one).map(|http| port(http, None));
        let secure = https.map(|https| port(https, tls));
        Some(Self {
            ports: plain.into_iter().chain(secure).collect(),
            process,
        })
    }

    /// Reads a metrics port from the configuration file. As in Apache ZooKeeper, -1 disables the
    /// port.
    fn read_port(reader: &mut ConfigReader, key: Key) -> Option<u16> {
        let written = reader.read_setting(key)?;
        (written.value != "-1")
            .then(|| reader.read_number_or(key, keys::METRICS_HTTP_PORT.default_value()))
    }
}
