//! Serves the series of the Prometheus JMX exporter on the agent's address.
//!
//! Invariants: no series names a znode, a session or a client, so none needs authorization. A rule
//! file that cannot be applied leaves the port closed, and never prevents startup.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};
use jiff::tz::TimeZone;
use ox_exporter::{Agent, Rules, ServerView};
use ox_metrics::java_text::{format_address, format_date};
use ox_metrics::monitor::collect_monitor_entries;
use ox_metrics::prometheus::{CONTENT_TYPE, render_process_metrics};
use ox_server::service::{
    ClientPortKind, ServerContext, ServiceContext, bind_listeners, reports, wall_ms,
};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use crate::http::{self, HttpResponse, HttpService, RemoteClient};
use crate::prometheus::IDLE_TIMEOUT;

/// Starts serving in place of `agent`. The server's own ports are bound first, and take precedence.
pub(crate) fn spawn(agent: Agent, host: &ServiceContext) {
    let (context, stop, port) = (
        Arc::clone(&host.context),
        host.stop.clone(),
        agent.listen.port,
    );
    if agent.is_replaced_in(&context.config) {
        tracing::warn!(
            "the JMX exporter's rules are not applied, because metricsProvider uses its port {port}. \
             To serve both sets of metrics, give metricsProvider another port"
        );
        return;
    }
    host.tasks.spawn(async move {
        let opening = async {
            let (listen, families) = (agent.listen.clone(), context.config.families);
            let loaded = spawn_blocking(move || Exporter::load(agent, context)).await;
            let exporter = loaded.map_err(|error| error.to_string())??;
            let listeners = bind_listeners(&listen, families).await;
            Ok::<_, String>((exporter, listeners.map_err(|error| error.to_string())?))
        };
        match stop.run_until_cancelled(opening).await {
            Some(Ok((exporter, listeners))) => {
                tracing::info!("serving the JMX exporter's metrics on port {port}");
                let endpoint = ExporterEndpoint(Arc::new(Mutex::new(exporter)));
                http::serve(listeners, None, IDLE_TIMEOUT, endpoint, stop).await;
            }
            Some(Err(reason)) => tracing::error!(
                "the JMX exporter's port {port} stays closed: {reason} (oxkeeper doctor explain CFG-2)"
            ),
            None => {}
        }
    });
}

/// Runs one scrape at a time, outside the threads that serve clients.
struct ExporterEndpoint(Arc<Mutex<Exporter>>);

impl HttpService for ExporterEndpoint {
    const NAME: &str = "JMX exporter";

    async fn handle(&self, _: &RemoteClient, request: Request<Incoming>) -> HttpResponse {
        if ![Method::GET, Method::HEAD].contains(request.method()) {
            return HttpResponse::with_allowed_methods(StatusCode::METHOD_NOT_ALLOWED, "GET, HEAD");
        }
        // Before 1.0, the exporter serves its metrics at every other path.
        if request.uri().path() == "/-/healthy" {
            return HttpResponse::new(StatusCode::OK, "text/plain", "Exporter is healthy.\n");
        }
        let mut exporter = Arc::clone(&self.0).lock_owned().await;
        let scrape = move || {
            exporter.reload_if_modified();
            exporter.scrape()
        };
        match spawn_blocking(scrape).await {
            Ok(text) => HttpResponse::new(StatusCode::OK, CONTENT_TYPE, text),
            // The runtime is shutting down.
            Err(_) => HttpResponse::new(StatusCode::SERVICE_UNAVAILABLE, "text/plain", ""),
        }
    }
}

struct Exporter {
    agent: Agent,
    context: Arc<ServerContext>,
    rules: Rules,
    /// The modification time of the rule file when it was last read.
    modified: Option<SystemTime>,
    start_time: String,
}

impl Exporter {
    fn load(agent: Agent, context: Arc<ServerContext>) -> Result<Self, String> {
        Ok(Self {
            modified: read_modification_time(&agent),
            rules: agent.load_rules()?,
            start_time: format_date(wall_ms(), &TimeZone::system()),
            agent,
            context,
        })
    }

    fn reload_if_modified(&mut self) {
        let modified = read_modification_time(&self.agent);
        if std::mem::replace(&mut self.modified, modified) != modified {
            match self.agent.load_rules() {
                Ok(rules) => self.rules = rules,
                Err(reason) => {
                    tracing::warn!("keeping the JMX exporter's previous rules: {reason}")
                }
            }
        }
    }

    fn scrape(&self) -> String {
        let context = &*self.context;
        let status = context.status.lock().clone();
        let mut values = BTreeMap::from([("start_time".to_owned(), self.start_time.clone())]);
        if let Some(mode) = status.mode {
            let report = reports::server_report(context, &status, mode);
            let sizes = reports::data_directory_sizes(context);
            values.extend(collect_monitor_entries(&report, &context.metrics));
            values.insert("data_dir_size".into(), sizes.data.to_string());
            values.insert("log_dir_size".into(), sizes.log.to_string());
            values.insert("last_zxid".into(), report.zxid.to_string());
        }
        let bound = context.clients.addresses.bound_addresses();
        if let Some((_, address)) = bound
            .iter()
            .find(|(kind, _)| *kind != ClientPortKind::Secure)
        {
            values.insert(
                "client_address".into(),
                format_address(*address).replace('/', ""),
            );
        }
        let mut text = self.rules.render(&ServerView {
            config: &context.current_config(),
            members: status.members.as_ref().map(|(members, _)| &**members),
            leader: status.leader,
            metric: &|key| values.get(key).cloned(),
        });
        if self.rules.exports_process {
            text += &render_process_metrics();
        }
        text
    }
}

fn read_modification_time(agent: &Agent) -> Option<SystemTime> {
    agent.rule_file.metadata().ok()?.modified().ok()
}
