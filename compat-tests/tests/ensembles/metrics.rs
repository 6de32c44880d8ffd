//! Evaluates every expression in `docs/monitoring`, and those of common ZooKeeper dashboards and
//! alerts, with a real Prometheus against Oxkeeper's and Apache's metrics.
//!
//! `fixtures/metrics` has metrics recorded from Apache ZooKeeper leaders. The modules test
//! individual metrics and the server log.

mod metric_values;
mod server_log;

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use compat_tests::cache;
use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId, wait_for};
use compat_tests::http::loopback_address;
use compat_tests::output::Capture as _;
use compat_tests::pki::{CertificateAuthority, CertificateValidity, STORE_PASSWORD};
use compat_tests::ports::ReservedPort;
use compat_tests::prometheus::PrometheusProcess;
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::test_cases;
use compat_tests::wire::{Client, op, set_data_body};
use serde_json::Value;

const ALERT_RULES_YAML: &str = include_str!("../../../docs/monitoring/alerts.yml");
const DASHBOARD_JSON: &str = include_str!("../../../docs/monitoring/dashboard.json");

/// The Prometheus job names: one for the Oxkeeper ensemble, and one each for the metrics recorded
/// from an Apache ZooKeeper 3.9 leader and a 3.10 leader.
const OXKEEPER_JOB: &str = "oxkeeper";
const APACHE_JOBS: [(&str, &str); 2] = [
    (
        "apache-3.9",
        include_str!("../../fixtures/metrics/leader-3.9.txt"),
    ),
    (
        "apache-3.10",
        include_str!("../../fixtures/metrics/leader-3.10.txt"),
    ),
];

/// PromQL expressions taken from ZooKeeper's monitoring guide, a Prometheus monitoring mixin, and a
/// cloud provider's dashboard. They use the metric names from before Apache ZooKeeper 3.10.0.
const THIRD_PARTY_EXPRESSIONS: &str = r#"
up
uptime
quorum_size
znode_count
num_alive_connections
approximate_data_size
watch_count
avg_latency
open_file_descriptor_count
leader_unavailable_time
increase(election_time_count[5m])
rate(fsynctime_sum[1m])
rate(snapshottime_sum[5m])
jvm_memory_bytes_used / jvm_memory_bytes_max{area="heap"}
sum by (job, state) (jvm_threads_state)
jvm_threads_deadlocked
rate(jvm_memory_pool_allocated_bytes_total[5m])
rate(jvm_gc_collection_seconds_sum[5m])
readlatency{quantile="0.5"}
updatelatency{quantile="0.9"}
updatelatency{quantile="0.99"}
proposal_latency{quantile="0.99"}
quorum_ack_latency{quantile="0.99"}
ack_latency{quantile="0.99"}
rate(proposal_count[5m])
rate(commit_count[5m])
diff_count + snap_count
unavailable_time_sum
learners
synced_followers
pending_syncs
rate(request_throttle_wait_count[5m])
digest_mismatches_count
unrecoverable_error_count
node_changed_watch_count_sum
quota_bytes_usage_per_namespace / quota_bytes_limit_per_namespace
"#;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        every_expression_returns_series,
        election_alerts_ignore_only_routine_restarts,
        backup_alerts_fire_on_a_failed_or_stopped_timer,
        a_slow_request_is_logged_with_its_stage,
        metric_values::subtree_figures_are_exact,
        metric_values::namespace_traffic_follows_acls,
        metric_values::counters_follow_apache_definitions,
        server_log::json_log_goes_to_a_file_that_is_reopened,
        server_log::rolling_file_replaces_stdout_after_startup,
        server_log::log_file_replaces_only_a_redirected_stdout,
        server_log::fatal_error_reaches_the_log_file_and_stdout,
        server_log::unwritable_log_file_falls_back_to_stdout,
        server_log::log_file_that_is_stdout_has_no_duplicates,
        server_log::blocked_stdout_does_not_stop_the_server,
        server_log::paused_log_reader_does_not_delay_clients,
        server_log::proxy_protocol_header_is_named,
        server_log::tcp_health_checks_are_not_logged,
        metric_values::mntr_can_omit_the_data_state,
    ]
}

/// Starts an HTTP server that returns `text` for every request until the test ends. Returns its
/// port.
fn serve_static_text(text: &'static str) -> u16 {
    let listener = TcpListener::bind(loopback_address(0)).expect("bind the socket");
    let port = listener.local_addr().expect("get the local address").port();
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut request = [0; 4096];
            // The request fits in the buffer, and its content is ignored.
            let _ = stream.read(&mut request);
            let head = "HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4\r\n";
            let length = text.len();
            let _ = write!(
                stream,
                "{head}Content-Length: {length}\r\nConnection: close\r\n\r\n{text}"
            );
        }
    });
    port
}

/// Appends the PromQL expressions of all dashboard panels in `value` to `found`.
fn collect_panel_expressions(value: &Value, found: &mut Vec<String>) {
    match value {
        Value::Object(map) => {
            if let Some(Value::String(expression)) = map.get("expr") {
                let expression = expression.replace("$__rate_interval", "5m");
                found.push(expression.replace("$job", "JOB"));
            }
            map.values()
                .for_each(|value| collect_panel_expressions(value, found));
        }
        Value::Array(values) => values
            .iter()
            .for_each(|value| collect_panel_expressions(value, found)),
        _ => {}
    }
}

/// Returns the PromQL expressions of the alert rules with their thresholds removed, so that they
/// return time series even for a healthy ensemble.
fn alert_expressions() -> Vec<String> {
    let expressions = ALERT_RULES_YAML
        .lines()
        .filter_map(|line| line.trim().strip_prefix("expr: "));
    let compared_values = expressions.map(|expression| {
        let condition = expression.split(" and ").next().unwrap_or_default();
        let limits = [" > ", " < "].map(|sign| condition.rsplit_once(sign));
        let (value, _) = limits.into_iter().flatten().next().expect("a limit");
        value.replace("job=\"zookeeper\"", "job=\"JOB\"")
    });
    compared_values.collect()
}

/// Starts three servers, one of them HTTPS-only. Returns the scrape configuration for them.
fn start_oxkeeper(work_dir: &Path) -> Result<(Ensemble, String, Vec<ReservedPort>), SkipReason> {
    let authority = CertificateAuthority::new(&work_dir.join("pki"))?;
    authority.issue("server", "CN=zk", CertificateValidity::Now);
    authority.issue("prometheus", "CN=prometheus", CertificateValidity::Now);
    let pki = work_dir.join("pki");
    let file = |name: &str| pki.join(name).display().to_string();
    let class = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
    let plan = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
        .with_config("metricsProvider.className", class);
    let mut ensemble = plan.write_configs(work_dir);
    let (mut ports, mut plain) = (Vec::new(), Vec::new());
    let sids = ensemble.server_ids();
    for &sid in &sids {
        let port = ReservedPort::reserve();
        let number = port.number().to_string();
        if sid == sids[0] {
            for (key, value) in [
                ("httpsPort", number.clone()),
                ("ssl.keyStore.location", file("server.p12")),
                ("ssl.keyStore.password", STORE_PASSWORD.to_owned()),
                ("ssl.trustStore.location", file("trust.jks")),
                ("ssl.trustStore.password", STORE_PASSWORD.to_owned()),
            ] {
                ensemble.set_config_value(sid, &format!("metricsProvider.{key}"), &value);
            }
        } else {
            ensemble.set_config_value(sid, "metricsProvider.httpPort", &number);
            plain.push(format!("'127.0.0.1:{number}'"));
        }
        ports.push(port);
    }
    ensemble.start_all()?;
    ensemble.wait_until_all_serving();
    let jobs = format!(
        "  - job_name: {OXKEEPER_JOB}-tls\n    scheme: https\n    static_configs: [{{targets: ['127.0.0.1:{}'], \
         labels: {{job: {OXKEEPER_JOB}}}}}]\n    tls_config: {{ca_file: {}, cert_file: {pem}, key_file: {pem}}}\n  \
         - job_name: {OXKEEPER_JOB}\n    static_configs: [{{targets: [{}]}}]\n",
        ports[0].number(),
        file("trust.pem"),
        plain.join(", "),
        pem = file("prometheus.pem"),
    );
    Ok((ensemble, jobs, ports))
}

/// Runs a workload on the ensemble that exercises every metric.
fn generate_activity(ensemble: &Ensemble) {
    for sid in ensemble.server_ids() {
        let mut client = Client::connect(ensemble.client_address(sid));
        let own = format!("/server{sid}");
        client.create(&own, b"", 0);
        for n in 0..20 {
            client.create(&format!("{own}/{n}"), &[7; 1000], 0);
        }
        for _ in 0..2000 {
            assert!(client.get(&own).is_some());
        }
        client.close();
    }
    let mut client = Client::connect(ensemble.client_address(ensemble.wait_for_leader()));
    client.create("/zookeeper/quota/server1", b"", 0);
    let limits = "/zookeeper/quota/server1/zookeeper_limits";
    client.create(limits, b"count=100,bytes=100000", 0);
    let stats = "/zookeeper/quota/server1/zookeeper_stats";
    client.create(stats, b"count=21,bytes=20000", 0);
    client.close();
}

fn election_alerts_ignore_only_routine_restarts() -> Result<(), SkipReason> {
    test_alert_rules("election-alerts.yml")
}

fn backup_alerts_fire_on_a_failed_or_stopped_timer() -> Result<(), SkipReason> {
    test_alert_rules("backup-alerts.yml")
}

fn test_alert_rules(file: &str) -> Result<(), SkipReason> {
    let cases = cache::repository_root()
        .join("compat-tests/tests/ensembles")
        .join(file);
    let mut promtool = Command::new(cache::prometheus_bin_dir()?.join("promtool"));
    compat_tests::programs::assert_succeeds(promtool.args(["test", "rules"]).arg(cases));
    Ok(())
}

fn every_expression_returns_series() -> Result<(), SkipReason> {
    let programs = cache::prometheus_bin_dir()?;
    Command::new(programs.join("promtool"))
        .args(["check", "rules"])
        .arg(cache::repository_root().join("docs/monitoring/alerts.yml"))
        .capture()
        .expect_success();

    let home = tempfile::tempdir().expect("create a temporary directory");
    let (ensemble, mut jobs, _ports) = start_oxkeeper(home.path())?;
    generate_activity(&ensemble);
    for (job, text) in APACHE_JOBS {
        let port = serve_static_text(text);
        let targets = format!("[{{targets: ['127.0.0.1:{port}']}}]");
        jobs += &format!("  - job_name: {job}\n    static_configs: {targets}\n");
    }
    let prometheus = PrometheusProcess::start(&programs.join("prometheus"), home.path(), &jobs);
    // Rates need two scrapes.
    wait_for("two scrapes of all five servers", || {
        let read = prometheus.query("sum_over_time(up[5m]) >= 2")?;
        (read.len() == 5).then_some(())
    });
    wait_for("the certificates", || {
        let reported = prometheus.query("zk_ext_certificate_days")?;
        (!reported.is_empty()).then_some(())
    });

    let mut own = Vec::new();
    let dashboard = serde_json::from_str(DASHBOARD_JSON).expect("parse the JSON");
    collect_panel_expressions(&dashboard, &mut own);
    own.extend(alert_expressions());
    let mut empty = BTreeSet::new();
    let mut check = |job: &str, expression: &str| {
        let series = prometheus.query(expression).expect("receive a response");
        if series.is_empty() {
            empty.insert(format!("{job}: {expression}"));
        }
    };
    for job in [OXKEEPER_JOB, APACHE_JOBS[0].0, APACHE_JOBS[1].0] {
        for expression in &own {
            if job == OXKEEPER_JOB || !expression.contains("zk_ext_") {
                check(job, &expression.replace("JOB", job));
            }
        }
    }
    let elsewhere = THIRD_PARTY_EXPRESSIONS
        .lines()
        .filter(|line| !line.is_empty());
    for expression in elsewhere.clone() {
        check(
            OXKEEPER_JOB,
            &format!("({expression}) and on (job) up{{job=\"{OXKEEPER_JOB}\"}}"),
        );
    }
    assert!(empty.is_empty(), "no series for {empty:#?}");
    print_line(format!(
        "{} Oxkeeper expressions and {} third-party ones",
        own.len(),
        elsewhere.count()
    ));
    check_metric_values(&prometheus);
    Ok(())
}

/// Checks that Prometheus reports the expected value for each metric whose value is predictable.
fn check_metric_values(prometheus: &PrometheusProcess) {
    let value = |expression: &str| {
        let series = prometheus.query(expression).expect("receive a response");
        let value = series
            .first()
            .and_then(|series| series["value"][1].as_str());
        let value = value.unwrap_or_else(|| panic!("{expression}: {series:?}"));
        value.parse::<f64>().expect("parse the value")
    };
    let job = format!("{{job=\"{OXKEEPER_JOB}\"}}");
    // 21 znodes were created through each server, and the quota znodes through the leader.
    assert_eq!(value(&format!("max(op_count_create{job})")), 24.0);
    assert_eq!(
        value(&format!("sum(proposal_count{job} - commit_count{job})")),
        0.0
    );
    assert_eq!(
        value(&format!("sum(diff_count{job}) + sum(snap_count{job})")),
        2.0
    );
    assert_eq!(value(&format!("count(ack_latency_count{job})")), 3.0);
    assert_eq!(value("max(zk_ext_peer_lag_transactions)"), 0.0);
    let days = value("min(zk_ext_certificate_days{role=\"own\"})");
    assert!((3640.0..3660.0).contains(&days), "{days}");
    let bytes = value("max(zk_ext_subtree_bytes{path=\"/server1\"})");
    assert!((20_000.0..21_000.0).contains(&bytes), "{bytes}");
    let share = value("max(zk_ext_hot_path_share{path=\"/server1\"})");
    assert!((0.5..=1.0).contains(&share), "{share}");
    let stages = value(&format!(
        "count by (job) (zk_ext_write_stage_seconds_count{job} > 0)"
    ));
    assert_eq!(stages, 18.0, "each server has measured six stages");
}

fn a_slow_request_is_logged_with_its_stage() -> Result<(), SkipReason> {
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3]).start()?;
    ensemble.wait_until_all_serving();
    let leader = ensemble.wait_for_leader();
    let mut client = Client::connect(ensemble.client_address(leader));
    client.create("/config", b"", 0);
    let learners: Vec<ServerId> = ensemble.learner_ids();
    for &learner in &learners {
        ensemble.pause(learner);
    }
    let write = set_data_body("/config", b"x", -1);
    client.send(op::SET_DATA, &write);
    wait_for("the leader to receive the write", || {
        let srvr = ensemble.send_four_letter_word(leader, "srvr");
        srvr.contains("Outstanding: 1\n").then_some(())
    });
    // This delay is what makes the request slow.
    thread::sleep(Duration::from_millis(1200));
    for &learner in &learners {
        ensemble.resume(learner);
    }
    assert_eq!(client.receive_reply().expect("receive a reply").error, 0);
    client.set_data("/config", b"y");
    let line = wait_for("the slow write in the log", || {
        let log = ensemble.read_log(leader);
        let line = log
            .lines()
            .find(|line| line.contains("slow request: setData"));
        line.map(str::to_owned)
    });
    for part in [
        "setData /config from session 0x",
        "ms until it was committed",
    ] {
        assert!(line.contains(part), "{line}");
    }
    Ok(())
}
