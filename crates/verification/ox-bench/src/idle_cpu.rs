//! Measures the CPU time and context switches of servers whose clients send nothing.

use std::thread;
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, Topology};
use crate::pool::ConnectionPool;
use crate::report::{format_number, format_ratio, print_table_header, print_table_row};
use crate::server::ServerSpec;
use crate::usage::UsageMeter;
use crate::{BenchmarkPlan, Error};

const SESSIONS: usize = 8;
/// The servers' `tickTime`. Whole ticks contain a fixed number of heartbeats.
const TICK: Duration = Duration::from_secs(2);

/// Measures all Oxkeeper builds among `specs` during the same interval.
pub(crate) fn run(plan: &BenchmarkPlan, specs: &[ServerSpec]) -> Result<(), Error> {
    let (mut names, mut clusters, mut pools) = (Vec::new(), Vec::new(), Vec::new());
    for (name, topology) in [
        ("standalone", Topology::Standalone),
        ("three servers", Topology::Ensemble),
    ] {
        for spec in specs.iter().filter(|spec| spec.is_oxkeeper()) {
            let cluster = Cluster::start(spec, topology, &plan.data_dir)?;
            names.push(format!("{}, {name}", spec.name));
            pools.push(ConnectionPool::open(&cluster.endpoints, SESSIONS)?);
            clusters.push(cluster);
        }
    }
    // The work that follows startup is not measured.
    thread::sleep(TICK);
    let meters: Vec<_> = clusters.iter().map(UsageMeter::start).collect();
    let started = Instant::now();
    thread::sleep(if plan.is_quick { TICK } else { TICK * 5 });
    let seconds = started.elapsed().as_secs_f64();
    let columns = ["CPU time per second, µs", "Context switches per second"];
    print_table_header("Idle servers", "Server", columns);
    for (name, meter) in names.iter().zip(meters) {
        let usage = meter?.finish()?;
        let cpu = format_number(usage.cpu_time.as_micros() as f64 / seconds);
        print_table_row(
            name,
            [cpu, format_ratio(usage.context_switches as f64 / seconds)],
        );
    }
    Ok(())
}
