//! Evaluates the chart's alerting rules with promtool.

use std::fs;
use std::process::Command;

use compat_tests::cache;
use compat_tests::output::Capture as _;
use compat_tests::suite::SkipReason;
use serde_json::{Value, json};

use super::helm::HelmRelease;

/// Series with one sample a minute, for half an hour. A pod without an address has no series.
const PRESENT: &str = "1+0x30";
const GONE: &str = "1+0x10 stale";
const DOWN: &str = "1+0x10 0+0x20";

const TARGET: &str = r#"namespace="test",service="zk-zookeeper-metrics""#;

/// Returns the series of some pods, given the values of their `up`. Pod 0 leads an ensemble.
fn series_of(target: &str, ups: &[&str], is_serving: bool) -> Vec<Value> {
    let mut series = Vec::new();
    for (ordinal, &up) in ups.iter().enumerate() {
        let serving = if is_serving && up == PRESENT {
            up
        } else {
            GONE
        };
        let leader = (ordinal == 0 && ups.len() > 1).then_some(("leader_uptime", serving));
        for (name, values) in [("up", up), ("uptime", serving)].into_iter().chain(leader) {
            let name = format!(r#"{name}{{job="any",{target},instance="{ordinal}"}}"#);
            series.push(json!({"series": name, "values": values}));
        }
    }
    series
}

pub(crate) fn alert_rules_fire_on_missing_pods() -> Result<(), SkipReason> {
    let rules_of = |replicas: usize, rules: Value| -> Result<Value, SkipReason> {
        let metrics = json!({"enabled": true, "prometheusRule": {"enabled": true, "rules": rules}});
        let release = HelmRelease::render(&json!({"replicaCount": replicas, "metrics": metrics}))?;
        Ok(release.find_object("PrometheusRule", "zk-zookeeper")["spec"].clone())
    };
    let own = json!([{"alert": "Own", "expr": "up == 0"}]);
    assert_eq!(rules_of(1, own.clone())?["groups"][0]["rules"], own);

    let (unavailable, missing) = ("Unavailable critical", "PodsMissing warning");
    let cases: [(&[&str], bool, &[&str]); 6] = [
        (&[PRESENT], true, &[]),
        (&[PRESENT; 3], true, &[]),
        (&[PRESENT, PRESENT, GONE], true, &[missing]),
        (
            &[PRESENT, GONE, GONE],
            false,
            &[unavailable, missing, "NotServing warning"],
        ),
        (&[GONE; 3], false, &[unavailable, missing]),
        (&[DOWN], false, &[unavailable, "ServerDown warning"]),
    ];
    for (ups, is_serving, alerts) in cases {
        let mut series = series_of(TARGET, ups, is_serving);
        // A healthy release of the same name must neither hide an outage nor count as a second leader.
        series.extend(series_of(
            &TARGET.replace("test", "other"),
            &[PRESENT; 3],
            true,
        ));
        check_alerts(&rules_of(ups.len(), json!([]))?, &series, "25m", alerts)?;
    }
    Ok(())
}

pub(crate) fn alert_rules_fire_on_stopped_backups() -> Result<(), SkipReason> {
    let metrics = json!({"enabled": true, "prometheusRule": {"enabled": true}});
    let values = json!({"replicaCount": 3, "metrics": metrics, "backup": {"enabled": true}});
    let release = HelmRelease::render(&values)?;
    let mut rules = release.find_object("PrometheusRule", "zk-zookeeper")["spec"].clone();
    let list = rules["groups"][0]["rules"].as_array_mut().expect("a list");
    list.retain(|rule| rule["alert"].to_string().contains("Backup"));
    release.find_object("CronJob", "zk-zookeeper-backup");
    // Each value is a Unix time. The series cover four hours.
    let (at_one, at_three) = ("_x60 3600+0x180", "0+0x179 10800+0x60");
    let hourly = "1+0x59 3600+0x59 7200+0x59 10800+0x60";
    let cases: [(&str, &str, &str, &[&str]); 8] = [
        ("0+0x240", "_", "_", &[]),
        ("0+0x240", at_one, "_x61 3660+0x179", &[]),
        // The latest run has only just begun.
        ("0+0x240", at_three, "60+0x240", &[]),
        ("0+0x240", hourly, "60+0x60 3660+0x59 7260+0x119", &[]),
        ("0+0x240", at_one, "_", &["BackupFailed warning"]),
        ("0+0x240", at_one, "60+0x240", &["BackupFailed warning"]),
        ("0+0x240", hourly, "60+0x240", &["BackupFailed warning"]),
        ("1+0x240", "_", "_", &["BackupSuspended warning"]),
    ];
    for (suspended, scheduled, succeeded, alerts) in cases {
        let mut series = Vec::new();
        for (job, name, values) in [
            ("zk-zookeeper-backup", "spec_suspend", suspended),
            (
                "zk-zookeeper-backup",
                "status_last_schedule_time",
                scheduled,
            ),
            (
                "zk-zookeeper-backup",
                "status_last_successful_time",
                succeeded,
            ),
            ("other", "spec_suspend", "1+0x240"),
            ("other", "status_last_successful_time", "99999+0x240"),
        ] {
            let name = format!(r#"kube_cronjob_{name}{{namespace="test",cronjob="{job}"}}"#);
            series.push(json!({"series": name, "values": values}));
        }
        check_alerts(&rules, &series, "210m", alerts)?;
    }
    Ok(())
}

/// Asserts that exactly these alerts fire at `time`. Each is given by its name and severity.
#[track_caller]
fn check_alerts(
    rules: &Value,
    series: &[Value],
    time: &str,
    alerts: &[&str],
) -> Result<(), SkipReason> {
    let promtool = cache::prometheus_bin_dir()?.join("promtool");
    let home = tempfile::tempdir().expect("create a temporary directory");
    let samples = alerts.iter().map(|alert| {
        let (name, severity) = alert.split_once(' ').expect("two words");
        let labels = format!(r#"{{alertname="ZooKeeper{name}",severity="{severity}",{TARGET}}}"#);
        json!({"labels": labels, "value": 1})
    });
    let test = json!({"rule_files": ["rules.json"], "tests": [{
        "interval": "1m",
        "input_series": series,
        "promql_expr_test": [{
            "expr": r#"count by (alertname, severity, namespace, service) (ALERTS{alertstate="firing"})"#,
            "eval_time": time,
            "exp_samples": samples.collect::<Value>(),
        }],
    }]});
    for (name, content) in [("rules.json", rules), ("test.json", &test)] {
        fs::write(home.path().join(name), content.to_string()).expect("write the file");
    }
    let mut command = Command::new(&promtool);
    command
        .args(["test", "rules"])
        .arg(home.path().join("test.json"));
    let output = command.capture();
    assert!(output.status.success(), "{series:?}: {output:?}");
    Ok(())
}
