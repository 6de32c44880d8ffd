//! Predicts what Oxkeeper serves in place of the Prometheus JMX exporter.

use std::net::SocketAddr;

use ox_command::session::background_runtime;
use ox_command::srvr::Mode;
use ox_config::Config;
use ox_exporter::{Agent, find_missing_series};
use ox_metrics::prometheus::render_process_metrics;
use ox_proto::Endpoint;
use ox_txnlog::CallerError;

use super::report::Report;
use crate::scrape::scrape;

/// Checks the agent's rules. `addresses` are those on which the running JVM listens.
pub(super) fn check(config: &Config, agent: &Agent, addresses: &[SocketAddr], report: &mut Report) {
    let port = agent.listen.port;
    if agent.is_replaced_in(config) {
        return report.add_stop(
            format!(
                "metricsProvider uses the JMX exporter's port {port}, so Oxkeeper serves metrics with \
                 other names there, and Apache ZooKeeper cannot start"
            ),
            "to keep the exporter's metrics, give metricsProvider another port",
        );
    }
    let rules = match agent.load_rules() {
        Ok(rules) => rules,
        Err(reason) => {
            return report.add_stop(
                format!("monitoring will stop, because the JMX exporter's port {port} will stay closed: {reason}"),
                "change that file, or move to the Prometheus endpoint, which supports TLS and client \
                 certificates; see docs/operating/monitoring.md",
            );
        }
    };
    if report.runs_oxkeeper {
        return;
    }
    let mut predicted = rules.predict(config, report.mode.map(Mode::as_str));
    if rules.exports_process {
        predicted += &render_process_metrics();
    }
    match scrape_agent(port, addresses).map(|current| find_missing_series(&current, &predicted)) {
        Ok(missing) if missing.is_empty() => {}
        Ok(missing) => report.add_stop(
            format!(
                "Oxkeeper will serve the JMX exporter's metrics on port {port}, but the series of single \
                 connections will disappear, as will these: {}",
                collapse_jvm_series(missing, &predicted).join(", ")
            ),
            "check that no alert depends on them",
        ),
        Err(error) => report.add_warning(
            format!("it is unknown which series will disappear, because the JMX exporter on port {port} cannot be scraped: {error}"),
            "compare a scrape from before the switch with one from after it",
        ),
    }
}

/// Replaces the JVM's series by their shortest prefixes that match nothing in the scrape `kept`.
fn collapse_jvm_series(missing: Vec<String>, kept: &str) -> Vec<String> {
    const JVM_PREFIXES: [&str; 7] = [
        "com_sun_", "java_", "jdk_", "jmx_", "jvm_", "process_", "sun_",
    ];
    let collapse = |name: String| {
        let Some(start) = JVM_PREFIXES.iter().find(|start| name.starts_with(**start)) else {
            return name;
        };
        let prefix = name
            .match_indices('_')
            .map(|(index, _)| &name[..=index])
            .filter(|prefix| prefix.len() >= start.len())
            .find(|prefix| !kept.lines().any(|line| line.starts_with(prefix)));
        prefix.map(|prefix| format!("{prefix}*")).unwrap_or(name)
    };
    let mut names = Vec::from_iter(missing.into_iter().map(collapse));
    names.dedup();
    names
}

fn scrape_agent(port: u16, addresses: &[SocketAddr]) -> Result<String, CallerError> {
    let address = addresses.iter().find(|address| address.port() == port);
    let ip = address
        .ok_or("the JVM does not listen there")?
        .ip()
        .to_canonical();
    let host = if ip.is_unspecified() {
        "127.0.0.1".to_owned()
    } else {
        ip.to_string()
    };
    let response = background_runtime()?.block_on(scrape(&Endpoint::new(host, port)))?;
    match response.split_once("\r\n\r\n") {
        Some((head, body)) if head.split(' ').nth(1) == Some("200") => Ok(body.to_owned()),
        _ => Err("the response does not have the status 200".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn collapsed_prefix_matches_no_remaining_series() {
        let missing =
            "java_lang_A java_nio_B jvm_buffer_a jvm_buffer_b jvm_threads_peak zk_a_b zk_a_c";
        let missing = Vec::from_iter(missing.split(' ').map(str::to_owned));
        let names = collapse_jvm_series(missing, "jvm_threads_current 1\n");
        assert_eq!(
            names.join(" "),
            "java_* jvm_buffer_* jvm_threads_peak zk_a_b zk_a_c"
        );
    }
}
