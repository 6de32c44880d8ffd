//! Runs and queries a real Prometheus.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use ox_launch::Process;
use serde_json::Value;

use crate::http::loopback_address;
use crate::ports::ReservedPort;

/// A Prometheus process that is killed on drop.
#[derive(Debug)]
pub struct PrometheusProcess {
    _process: Process,
    port: ReservedPort,
}

impl PrometheusProcess {
    /// Starts Prometheus. `jobs` continues its configuration after `scrape_configs:`.
    pub fn start(program: &Path, work_dir: &Path, jobs: &str) -> Self {
        let config = work_dir.join("prometheus.yml");
        // A scrape that times out hides its series, and the timeout cannot exceed the interval.
        let text = format!(
            "global: {{scrape_interval: 4s, scrape_timeout: 4s, evaluation_interval: 4s}}\nscrape_configs:\n{jobs}"
        );
        std::fs::write(&config, text).expect("write the file");
        let port = ReservedPort::reserve();
        let mut command = Command::new(program);
        command
            .arg(format!("--config.file={}", config.display()))
            .arg(format!(
                "--storage.tsdb.path={}",
                work_dir.join("tsdb").display()
            ))
            .arg(format!("--web.listen-address=127.0.0.1:{}", port.number()))
            .arg("--log.level=warn");
        let log = work_dir.join("prometheus.log");
        let _process = Process::spawn(&mut command, &log).expect("start Prometheus");
        Self { _process, port }
    }

    /// Evaluates a PromQL expression and returns the resulting time series, or `None` if Prometheus
    /// does not respond.
    pub fn query(&self, expression: &str) -> Option<Vec<Value>> {
        let escaped: String = expression
            .bytes()
            .map(|byte| format!("%{byte:02x}"))
            .collect();
        let response = get(
            self.port.number(),
            &format!("/api/v1/query?query={escaped}"),
        )?;
        let response: Value = serde_json::from_str(&response).ok()?;
        assert_eq!(response["status"], "success", "{expression}: {response}");
        response["data"]["result"].as_array().cloned()
    }
}

/// Returns the body of an HTTP response, or `None` if the request fails.
fn get(port: u16, path: &str) -> Option<String> {
    let mut stream = TcpStream::connect(loopback_address(port)).ok()?;
    let request = format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n");
    stream.write_all(request.as_bytes()).ok()?;
    let mut text = String::new();
    stream.read_to_string(&mut text).ok()?;
    let (_, body) = text.split_once("\r\n\r\n")?;
    Some(body.to_owned())
}
