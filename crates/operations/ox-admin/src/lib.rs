//! The operational interfaces of a server: the AdminServer, the web console, the Prometheus endpoint
//! and the [`cluster`] commands.
//!
//! Pass [`HttpServices`] to [`ox_server::Server::start_with_service`] to open the ports that the
//! configuration enables. The `caller` module authorizes all HTTP access to znodes and sessions.

mod address;
mod admin_server;
mod caller;
mod certificates;
pub mod cluster;
mod console;
mod exporter;
mod health;
mod http;
mod json;
mod paging;
mod prometheus;

use std::net::SocketAddr;
use std::sync::Arc;

use ox_config::{Config, ConsoleAccess};
use ox_exporter::Agent;
use ox_server::ServeError;
use ox_server::service::{
    Service, ServiceContext, TlsStores, bind_after_dns_outage, bind_listeners,
};
use tokio::net::TcpListener;

use admin_server::AdminServer;
use cluster::{ClusterService, TokenFile};
use http::HttpTls;
use prometheus::MetricsEndpoint;

/// The HTTP ports and the cluster commands of one server. They stop with the server.
#[derive(Default)]
pub struct HttpServices {
    /// The AdminServer's port, if it is bound but not being served yet.
    admin: Option<HttpPort>,
    metrics: Vec<HttpPort>,
    admin_addr: Option<SocketAddr>,
    metrics_addrs: Vec<SocketAddr>,
    token_file: Option<TokenFile>,
    exporter: Option<Agent>,
}

struct HttpPort {
    listeners: Vec<TcpListener>,
    tls: Option<HttpTls>,
}

impl HttpPort {
    fn new(
        listeners: Vec<TcpListener>,
        tls: Option<&ox_config::HttpTls>,
    ) -> Result<Self, ServeError> {
        let tls = tls.map(HttpTls::load).transpose()?;
        Ok(Self { listeners, tls })
    }

    fn local_addr(&self) -> Option<SocketAddr> {
        self.listeners.first()?.local_addr().ok()
    }
}

impl HttpServices {
    /// Also serves the metrics of a JMX exporter, if one is given.
    pub fn with_exporter(exporter: Option<Agent>) -> Self {
        Self {
            exporter,
            ..Self::default()
        }
    }

    /// Returns the address of the AdminServer and the console, if the port was bound.
    pub fn admin_addr(&self) -> Option<SocketAddr> {
        self.admin_addr
    }

    /// Returns the address of each Prometheus port.
    pub fn metrics_addrs(&self) -> &[SocketAddr] {
        &self.metrics_addrs
    }
}

impl Service for HttpServices {
    async fn bind(&mut self, config: &Config) -> Result<(), ServeError> {
        let admin = bind_admin_server(config).await?;
        let metrics = bind_metrics(config).await?;
        *self = Self {
            admin_addr: admin.as_ref().and_then(HttpPort::local_addr),
            metrics_addrs: metrics.iter().filter_map(HttpPort::local_addr).collect(),
            admin,
            metrics,
            token_file: Some(TokenFile::create(&config.data_dir).await),
            exporter: self.exporter.take(),
        };
        Ok(())
    }

    fn tls_stores(&self) -> TlsStores {
        let admin = self.admin.iter().map(|port| ("operators", port));
        let metrics = self.metrics.iter().map(|port| ("Prometheus", port));
        admin
            .chain(metrics)
            .filter_map(|(name, port)| Some((name, Arc::clone(&port.tls.as_ref()?.context))))
            .collect()
    }

    fn spawn(&mut self, host: ServiceContext) {
        let config = &host.context.config;
        let Some(token_file) = self.token_file.take() else {
            return;
        };
        let admin = config.admin_server.as_ref().zip(self.admin_addr);
        let console = admin.filter(|(settings, _)| settings.console != ConsoleAccess::Off);
        if let Some((settings, address)) = console {
            let url = address::console_url(settings, address.port(), "localhost");
            tracing::info!("serving the web console at {url}");
        }
        let console_port = console.map(|(_, address)| address.port());
        let cluster = ClusterService::start(&host, token_file, console_port);
        if let Some((port, settings)) = self.admin.take().zip(config.admin_server.clone()) {
            let (idle, stop) = (settings.idle_timeout, host.stop.clone());
            let service = AdminServer::new(&host, settings, cluster);
            let serving = http::serve(port.listeners, port.tls, idle, service, stop);
            host.tasks.spawn(serving);
        }
        if let Some(agent) = self.exporter.take() {
            exporter::spawn(agent, &host);
        }
        if let Some(settings) = &config.metrics {
            for port in self.metrics.drain(..) {
                let service = MetricsEndpoint {
                    context: Arc::clone(&host.context),
                    exports_process: settings.process,
                    tls_stores: host.tls_stores.clone(),
                };
                let (idle, stop) = (prometheus::IDLE_TIMEOUT, host.stop.clone());
                let serving = http::serve(port.listeners, port.tls, idle, service, stop);
                host.tasks.spawn(serving);
            }
        }
    }
}

/// Binds the AdminServer's port, if it is enabled. An ensemble member starts even if binding fails,
/// as in Apache ZooKeeper.
async fn bind_admin_server(config: &Config) -> Result<Option<HttpPort>, ServeError> {
    let Some(settings) = &config.admin_server else {
        return Ok(None);
    };
    let port = settings.listen.port;
    let bound = match config.ensemble {
        Some(_) => bind_listeners(&settings.listen, config.families).await,
        None => bind_after_dns_outage(&settings.listen, config.families).await,
    };
    let listeners = match bound {
        Ok(listeners) => {
            let url = &settings.url;
            let bound = listeners.first().and_then(|it| it.local_addr().ok());
            let port = bound.map_or(port, |address| address.port());
            tracing::info!("Started AdminServer on port {port} and command URL {url}");
            listeners
        }
        Err(source) if config.ensemble.is_none() => {
            return Err(ServeError::AdminServer { port, source });
        }
        Err(error) => {
            tracing::warn!("Problem starting AdminServer: port {port}: {error}");
            Vec::new()
        }
    };
    HttpPort::new(listeners, settings.tls.as_ref()).map(Some)
}

async fn bind_metrics(config: &Config) -> Result<Vec<HttpPort>, ServeError> {
    let mut ports = Vec::new();
    let Some(settings) = &config.metrics else {
        return Ok(ports);
    };
    for settings in &settings.ports {
        let port = settings.listen.port;
        let bound = bind_after_dns_outage(&settings.listen, config.families).await;
        let listeners = bound.map_err(|source| ServeError::Metrics { port, source })?;
        let with = if settings.tls.is_some() {
            " with TLS"
        } else {
            ""
        };
        tracing::info!("serving /metrics on port {port}{with}");
        ports.push(HttpPort::new(listeners, settings.tls.as_ref())?);
    }
    Ok(ports)
}

#[cfg(test)]
mod tests {
    use ox_server::{ConfigBuilder, Server};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn admin_server_starts_and_stops_with_an_embedded_server() {
        let data = tempfile::tempdir().unwrap();
        let builder = ConfigBuilder::new(data.path())
            .set_option("admin.enableServer", true)
            .set_option("admin.serverAddress", "127.0.0.1")
            .set_option("admin.serverPort", 0);
        let mut http = HttpServices::default();
        let server = Server::start_with_service(builder.build().unwrap(), &mut http);
        let server = server.await.unwrap();
        let address = http.admin_addr().unwrap();
        let mut idle = TcpStream::connect(address).await.unwrap();
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = b"GET /commands/srvr HTTP/1.0\r\n\r\n";
        stream.write_all(request).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(response.contains("\"standalone\""), "{response}");

        server.shutdown().await.unwrap();
        assert_eq!(idle.read(&mut [0]).await.unwrap(), 0);
    }
}
