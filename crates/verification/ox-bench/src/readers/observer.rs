//! Measures what a load costs the servers in memory, and an unrelated client in latency.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use ox_proto::OpCode;

use super::Scenario;
use crate::Error;
use crate::cluster::Cluster;
use crate::contender::wait_for_background_work;
use crate::load::{self, LoadResult};
use crate::pool::ConnectionPool;
use crate::report::{BenchmarkReport, format_number};
use crate::results::RowResults;
use crate::sample::Metric;
use crate::template::RequestTemplate;
use crate::workload::GET_CHILDREN_WORKLOAD_ZNODES;

const SMALL_READS_PER_SECOND: u32 = 100;
/// The memory that the sizing guidelines allow for buffers.
const GROWTH_BUDGET_MIB: f64 = 256.0;

/// The side effects of a load. Memory is that of the member with the highest value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Observation {
    /// The peak resident size since the clients connected.
    pub(crate) peak_bytes: u64,
    /// The peak's excess over the resident size at that time.
    pub(crate) growth_bytes: u64,
    /// The disconnects since that time.
    pub(crate) disconnects: usize,
    /// The unrelated client's highest latency in the last round, in microseconds.
    pub(crate) slowest_read_us: f64,
}

pub(super) struct Observer {
    /// One connection to each server.
    unrelated: ConnectionPool,
    /// The resident size of each server at the start.
    initial_bytes: Vec<u64>,
    slowest_read_us: f64,
}

impl Observer {
    /// Resets the servers' peak memory to their current size.
    pub(super) fn start(cluster: &Cluster) -> Result<Self, Error> {
        let endpoints = &cluster.endpoints;
        let unrelated = ConnectionPool::open(endpoints, endpoints.addresses.len())?;
        wait_for_background_work(cluster)?;
        let initial_bytes = cluster.servers().iter().map(|server| {
            server.reset_peak_memory()?;
            server.memory_bytes("VmRSS")
        });
        Ok(Self {
            unrelated,
            initial_bytes: initial_bytes.collect::<Result<_, _>>()?,
            slowest_read_us: 0.0,
        })
    }

    /// Runs `load` while another thread reads a small znode at a fixed rate.
    pub(super) fn run_beside(
        &mut self,
        load: impl FnOnce() -> Result<LoadResult, Error>,
    ) -> Result<LoadResult, Error> {
        let get = RequestTemplate::read(OpCode::GetData, GET_CHILDREN_WORKLOAD_ZNODES.path, 0);
        let is_done = AtomicBool::new(false);
        let (result, small_reads) = thread::scope(|scope| {
            let reading = scope.spawn(|| {
                load::run_fixed_rate(
                    &mut self.unrelated,
                    SMALL_READS_PER_SECOND,
                    |_| is_done.load(Ordering::Relaxed),
                    |_, out| get.write(|| 0, out),
                )
            });
            let result = load();
            is_done.store(true, Ordering::Relaxed);
            (result, reading.join().expect("the reader does not panic"))
        });
        self.slowest_read_us = small_reads?.quantile(1.0);
        result
    }

    pub(super) fn observation(
        &self,
        cluster: &Cluster,
        disconnects: usize,
    ) -> Result<Observation, Error> {
        let mut peak_bytes = 0;
        let mut growth_bytes = 0;
        for (server, &initial) in cluster.servers().iter().zip(&self.initial_bytes) {
            let peak = server.memory_bytes("VmHWM")?;
            peak_bytes = peak.max(peak_bytes);
            growth_bytes = peak.saturating_sub(initial).max(growth_bytes);
        }
        Ok(Observation {
            peak_bytes,
            growth_bytes,
            disconnects,
            slowest_read_us: self.slowest_read_us,
        })
    }

    pub(super) fn close(self) -> Result<(), Error> {
        self.unrelated.close()
    }
}

/// Checks the disconnects and the memory growth of the build under test, if the row has them.
pub(crate) fn check_budgets(results: &RowResults, report: &mut BenchmarkReport) {
    let Some(scenario) = results.row.workload.scenario() else {
        return;
    };
    let name = results.row.name();
    let samples = &results.servers[0].samples;
    let disconnects = Metric::Disconnects.summary(samples);
    let check = format!("{name}: no disconnects");
    report.record_check(disconnects == 0.0, &check, disconnects);
    // The growth under a cache includes its watches.
    if !matches!(scenario, Scenario::Cache(_)) {
        let growth = Metric::MemoryGrowth.summary(samples);
        let check = format!("{name}: memory grows by under {GROWTH_BUDGET_MIB} MiB");
        report.record_check(growth < GROWTH_BUDGET_MIB, &check, format_number(growth));
    }
}
