//! Runs `JavaClient.java`, with the client and the servers on separate cores.
//!
//! One JVM drives all servers, so that they get the same compiled code.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::time::Duration;

use crate::java_program::JavaProgram;
use crate::load::LoadResult;
use crate::machine::read_proc_field;
use crate::report::{BenchmarkReport, format_number, print_table_header, print_table_row};
use crate::server::{ServerDir, ServerSpec, free_ports};
use crate::workload::{LoadPattern, Row, Workload};
use crate::{BenchmarkPlan, Error};

/// The mean requests per second of a round below which no part of it reaches Oxkeeper's threshold of 20,000.
const UNHELD_RATE: f64 = 16_000.0;
const HOLDS_METRIC: &str = "zk_ext_client_input_holds_total";

/// The requests that a streaming client keeps in flight.
pub(crate) const STREAM_IN_FLIGHT: usize = 10_000;

/// What the session does. Threads and paced clients only read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JavaLoad {
    /// A failed setData, and then a create.
    Inserts,
    /// Asynchronous getData and setData.
    Mix {
        read_percent: u8,
    },
    Paced {
        per_second: u32,
    },
    /// Synchronous calls, each after a pause.
    Threads {
        pause_ms: u8,
    },
}

impl JavaLoad {
    fn command(self, in_flight: usize) -> String {
        match self {
            Self::Inserts => format!("inserts {in_flight}"),
            Self::Mix { read_percent } => format!("mix {in_flight} {read_percent}"),
            Self::Paced { per_second } => format!("paced {per_second}"),
            Self::Threads { pause_ms } => format!("threads {in_flight} {pause_ms}"),
        }
    }
}

/// One of the client's sessions, with its load.
#[derive(Clone, Copy, Debug)]
pub(crate) struct JavaSession {
    pub(crate) server: SocketAddr,
    pub(crate) load: JavaLoad,
    pub(crate) in_flight: usize,
}

/// The running client JVM.
pub(crate) struct JavaClient {
    program: JavaProgram,
    server_core: String,
}

impl JavaClient {
    /// Starts the JVM, or returns `None` if this process may use only one core.
    pub(crate) fn start(plan: &BenchmarkPlan) -> io::Result<Option<Self>> {
        let allowed = read_proc_field("/proc/self/status", "Cpus_allowed_list");
        let mut cores = allowed.split([',', '-']);
        let (Some(server_core), Some(client_core)) = (cores.next(), cores.next_back()) else {
            return Ok(None);
        };
        // Without logback, the client logs nothing.
        let mut jars = Vec::new();
        for entry in plan.zookeeper_jars.read_dir()? {
            jars.push(entry?.path());
        }
        jars.retain(|jar| !jar.to_string_lossy().contains("/logback-"));
        let mut java = Command::new("taskset");
        java.args(["-c", client_core])
            .args(["java", "-Xms2g", "-Xmx2g", "-XX:+UseSerialGC", "-cp"])
            .arg(std::env::join_paths(jars).map_err(io::Error::other)?);
        let source = include_str!("JavaClient.java");
        Ok(Some(Self {
            program: JavaProgram::start(&mut java, "JavaClient", source, &[])?,
            server_core: server_core.to_owned(),
        }))
    }

    /// Returns a copy of `spec` that runs on one core, which is not the client's.
    pub(crate) fn on_other_core(&self, spec: &ServerSpec) -> ServerSpec {
        spec.with_wrapper_command(&["taskset", "-c", &self.server_core])
    }

    /// Opens the session, and gives the server the tree with which every round begins.
    pub(crate) fn prepare(&mut self, session: JavaSession) -> Result<(), Error> {
        self.run(session, Duration::ZERO).map(drop)
    }

    pub(crate) fn run(
        &mut self,
        session: JavaSession,
        duration: Duration,
    ) -> Result<LoadResult, Error> {
        self.begin_round(session, duration)?;
        self.finish_round()
    }

    pub(crate) fn begin_round(
        &mut self,
        session: JavaSession,
        duration: Duration,
    ) -> Result<(), Error> {
        let load = session.load.command(session.in_flight);
        let line = format!("{} {} {load}", session.server, duration.as_millis());
        self.program.send(&line)
    }

    pub(crate) fn finish_round(&mut self) -> Result<LoadResult, Error> {
        self.program.receive(parse_round)
    }
}

fn parse_round(line: &str) -> Option<LoadResult> {
    let mut result = LoadResult::start();
    let mut words = line.split_whitespace();
    result.elapsed = Duration::from_micros(words.next()?.parse().ok()?);
    for word in words {
        let (micros, count) = word.split_once(':')?;
        let latency = Duration::from_micros(micros.parse().ok()?);
        for _ in 0..count.parse().ok()? {
            result.record(latency);
        }
    }
    Some(result)
}

/// Runs each row once on a new server with metrics, and checks whose input it has held.
pub(crate) fn check_holds(
    client: &mut JavaClient,
    spec: &ServerSpec,
    rows: &[Row],
    plan: &BenchmarkPlan,
    report: &mut BenchmarkReport,
) -> Result<(), Error> {
    let ports = free_ports(2);
    let settings = format!(
        "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n\
         metricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpPort={}\n",
        ports[1]
    );
    let dir = ServerDir::new(spec, &plan.data_dir)?;
    let mut server = dir.start_without_waiting(ports[0], &settings, &[])?;
    server.wait_until_serving()?;
    let count_holds = || read_holds(ports[1]).map_err(Error::io("reading the metrics"));
    print_table_header("Held input", "Workload", ["Per second", "Holds"]);
    for row in rows {
        let LoadPattern::Java(load) = row.workload.load_pattern() else {
            continue;
        };
        let session = JavaSession {
            server: server.endpoints().addresses[0],
            load,
            in_flight: row.concurrency.outstanding,
        };
        client.prepare(session)?;
        let before = count_holds()?;
        let result = client.run(session, 2 * plan.measure)?;
        let holds = count_holds()? - before;
        let rate = result.operations() as f64 / result.elapsed.as_secs_f64();
        print_table_row(&row.name(), [rate, holds].map(format_number));
        if *row == Workload::JavaReads.into() {
            report.record_check(holds > 0.0, "a stream of reads is held", holds);
        } else if rate < UNHELD_RATE && load != JavaLoad::Inserts {
            report.record_check(holds == 0.0, &format!("{}: never held", row.name()), holds);
        }
    }
    Ok(())
}

fn read_holds(port: u16) -> io::Result<f64> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n")?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let mut lines = response.lines();
    let value = lines.find_map(|line| line.strip_prefix(HOLDS_METRIC)?.trim().parse().ok());
    value.ok_or_else(|| io::Error::other(format!("{HOLDS_METRIC} is missing")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_has_its_duration_and_latencies() {
        let result = parse_round("2000000 30:3 900:1\n").unwrap();
        assert_eq!((result.elapsed.as_secs(), result.operations()), (2, 4));
        assert_eq!(
            [0.5, 1.0].map(|share| result.quantile(share)),
            [30.0, 900.0]
        );
        assert!(parse_round("Exception in thread\n").is_none());
    }
}
