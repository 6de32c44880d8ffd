//! The client programs that are measured on both servers.
//!
//! A driver takes a connect string. For each input line, it runs for that many milliseconds, and
//! prints `RESULT` and its values. It exits if a request fails or its session has an event.

use std::process::Command;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use compat_tests::programs::{ClientProgram, command_with_timeout, java_driver};
use compat_tests::suite::SkipReason;

const DRIVER_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Workload {
    /// Pulsar's metadata store does 400 puts and 400 gets per second.
    Pulsar,
    /// 32 threads of one Curator client each acquire and release their own lock.
    Curator,
    /// The ClickHouse mix of ox-bench, with this many requests in flight.
    ClickHouse(usize),
    /// This many clients each set their own znode, one request at a time.
    Writers(usize),
}

impl Workload {
    /// Returns the unit of a driver's first value. The second value of ox-bench is the median
    /// latency in milliseconds.
    pub(super) fn unit(self) -> &'static str {
        match self {
            Self::Pulsar => "ms per put",
            Self::Curator => "locks/s",
            Self::ClickHouse(_) | Self::Writers(_) => "requests/s",
        }
    }

    pub(super) fn command(self) -> Result<Command, SkipReason> {
        match self {
            Self::Pulsar => java_driver(
                DRIVER_TIMEOUT,
                "pulsar-metadata-3.0.7",
                "flow",
                "PulsarPuts",
            ),
            Self::Curator => java_driver(DRIVER_TIMEOUT, "curator-5.9.0", "flow", "DistinctLocks"),
            Self::ClickHouse(in_flight) => bench_driver("clickhouse-driver", in_flight),
            Self::Writers(clients) => bench_driver("writers-driver", clients),
        }
    }
}

fn bench_driver(subcommand: &str, count: usize) -> Result<Command, SkipReason> {
    let bench = std::env::var_os("OX_BENCH_BIN")
        .ok_or_else(|| SkipReason("run make compat-flow".into()))?;
    let mut command = command_with_timeout(DRIVER_TIMEOUT, bench);
    command.args([subcommand, &count.to_string()]);
    Ok(command)
}

pub(super) struct Driver {
    program: ClientProgram,
    output: Receiver<String>,
}

impl Driver {
    pub(super) fn start(mut command: Command, connect_string: &str) -> Self {
        let (program, output) = ClientProgram::start(command.arg(connect_string));
        Self { program, output }
    }

    /// Runs for `duration`, and returns the printed values. `server` names the server in a failure.
    pub(super) fn run(&mut self, duration: Duration, server: &str) -> Vec<f64> {
        self.program.send_line(&duration.as_millis().to_string());
        let mut log = Vec::new();
        for line in &self.output {
            if let Some(values) = line.strip_prefix("RESULT ") {
                let values = values.split(' ').map(str::parse);
                return values.collect::<Result<_, _>>().expect("parse the result");
            }
            log.push(line);
        }
        panic!("the driver of {server} failed:\n{}", log.join("\n"));
    }
}
