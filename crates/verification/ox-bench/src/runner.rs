//! Runs the selected benchmarks, and keeps servers running between tables of the same topology.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Instant;

use clap::ValueEnum;

use crate::cluster::Topology;
use crate::contender::Contender;
use crate::java_client::{self, JavaClient};
use crate::report::{BenchmarkReport, print_line};
use crate::results::RowResults;
use crate::sections::{self, Table};
use crate::server::{ServerImplementation, ServerSpec};
use crate::workload::{Row, Workload};
use crate::{
    BenchmarkPlan, Error, compare, files, handoffs, idle, idle_cpu, instructions, interrupt,
    large_tree, plot, serial, stalls, ten_million_znodes, volumes,
};

/// The benchmarks that can be selected with `--only`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Benchmark {
    /// Apache's Java client, on another core than the server.
    JavaClient,
    /// 100, 1,000 and 10,000 connections with one request each.
    Clients,
    /// Both `light-standalone` and `light-ensemble`.
    Light,
    /// Few clients and fixed rates, with context switches and system calls per write.
    LightStandalone,
    /// The same on three servers.
    LightEnsemble,
    /// Fixed offered loads, ClickHouse, Curator locks and a reconnect storm.
    Applications,
    /// Microbenchmarks of a standalone server.
    Standalone,
    /// Like `clients` over TLS, and handshakes.
    Tls,
    /// Three-server ensembles.
    Ensemble,
    /// Three servers with 1 ms and 30 ms between them.
    Latency,
    /// Three voters and ten observers.
    Observers,
    /// Repeated reads of one large value or child list.
    LargeReads,
    /// Many clients read a large znode after each change, also in a rolling deployment.
    Herd,
    /// Herds over TLS.
    HerdTls,
    /// Herds on three servers.
    HerdEnsemble,
    /// 200 clients load and watch a tree as Curator's caches do.
    Caches,
    /// Memory per idle connection.
    Idle,
    /// CPU time and context switches without requests.
    IdleCpu,
    /// The delay of unrelated reads and writes during large operations.
    Stalls,
    /// One million znodes with realistic paths.
    Million,
    /// Like `million` with ten million znodes, also on Apache ZooKeeper. Needs 18 GB of memory.
    Large,
    /// Like `million` with 50 million znodes. Needs 16 GB of memory and 20 GB of disk space.
    Scale,
    /// Crash recovery and failover with ten million znodes.
    Tenfold,
    /// The offline tools.
    Files,
    /// CPU time in the core task and under the exclusive lock. Needs perf, root and symbols.
    Serial,
    /// Writes on ext4 and XFS with the limits of a cloud disk. Needs root and mkfs.xfs.
    Volumes,
    /// Instructions per request.
    Instructions,
}

impl Benchmark {
    pub(crate) const DEFAULT: &[Self] = &[
        Self::JavaClient,
        Self::Clients,
        Self::LightStandalone,
        Self::Applications,
        Self::Standalone,
        Self::Tls,
        Self::LargeReads,
        Self::Herd,
        Self::HerdTls,
        Self::HerdEnsemble,
        Self::Idle,
        Self::IdleCpu,
        Self::Stalls,
        Self::Million,
        Self::LightEnsemble,
        Self::Ensemble,
        Self::Latency,
        Self::Observers,
        Self::Instructions,
    ];
    pub(crate) const QUICK: &[Self] = &[
        Self::Clients,
        Self::Applications,
        Self::Standalone,
        Self::Ensemble,
    ];
}

pub(crate) struct Runner {
    plan: BenchmarkPlan,
    /// The servers to compare, starting with the build under test.
    specs: Vec<ServerSpec>,
    /// The servers of the previous table.
    running: Option<(Topology, Vec<Contender>)>,
    report: BenchmarkReport,
}

impl Runner {
    pub(crate) fn new(
        plan: BenchmarkPlan,
        specs: Vec<ServerSpec>,
        report: BenchmarkReport,
    ) -> Self {
        Self {
            plan,
            specs,
            running: None,
            report,
        }
    }

    /// Runs `benchmarks`. One that fails counts as a failed check, and the others still run.
    pub(crate) fn run(mut self, benchmarks: &[Benchmark]) -> Result<BenchmarkReport, Error> {
        let started = Instant::now();
        for &benchmark in benchmarks {
            let value = benchmark.to_possible_value().expect("none is skipped");
            let name = value.get_name();
            let result = self.run_benchmark(benchmark);
            interrupt::check()?;
            if let Err(error) = result {
                self.running = None;
                let error = ox_txnlog::error_chain(&error);
                self.report.record_check(false, name, error);
            }
            self.report.print_failures();
            let elapsed = started.elapsed().as_secs();
            print_line(format!("\nfinished {name} at {elapsed} s"));
        }
        Ok(self.report)
    }

    fn run_benchmark(&mut self, benchmark: Benchmark) -> Result<(), Error> {
        let tables = match benchmark {
            Benchmark::Clients => vec![sections::clients()],
            Benchmark::Applications => vec![sections::applications()],
            Benchmark::Standalone => vec![sections::standalone()],
            Benchmark::Tls => vec![sections::tls()],
            Benchmark::Ensemble => vec![sections::ensemble(!self.plan.workloads.is_empty())],
            Benchmark::Latency => sections::latency(),
            Benchmark::Observers => vec![sections::observers()],
            Benchmark::LargeReads => vec![sections::large_reads(&self.plan)],
            Benchmark::Herd => vec![sections::herd(&self.plan, Topology::Standalone)],
            Benchmark::HerdTls => vec![sections::herd(&self.plan, Topology::StandaloneTls)],
            Benchmark::HerdEnsemble => vec![sections::herd(&self.plan, Topology::Ensemble)],
            Benchmark::Caches => vec![sections::caches(&self.plan)],
            Benchmark::JavaClient => return self.run_java_client(),
            Benchmark::Light => {
                self.run_light(Topology::Standalone)?;
                return self.run_light(Topology::Ensemble);
            }
            Benchmark::LightStandalone => return self.run_light(Topology::Standalone),
            Benchmark::LightEnsemble => return self.run_light(Topology::Ensemble),
            Benchmark::IdleCpu => {
                self.running = None;
                return idle_cpu::run(&self.plan, &self.specs);
            }
            Benchmark::Serial => {
                self.running = None;
                let mut rows = serial::rows();
                rows.retain(|&row| self.select(row));
                return serial::run(&self.plan, &self.specs[0], &rows);
            }
            Benchmark::Million => {
                return self.run_large_tree(1_000_000, |_, spec| spec.is_oxkeeper());
            }
            Benchmark::Large => {
                return self.run_large_tree(self.plan.scale_down(10_000_000), |_, spec| {
                    spec.tuning.is_none()
                });
            }
            Benchmark::Scale => {
                return self
                    .run_large_tree(self.plan.scale_down(50_000_000), |index, _| index == 0);
            }
            _ => return self.run_measurement(benchmark),
        };
        tables
            .into_iter()
            .try_for_each(|table| self.compare(table).map(drop))
    }

    fn run_java_client(&mut self) -> Result<(), Error> {
        self.running = None;
        let mut table = sections::java_client();
        table.rows.retain(|&row| self.select(row));
        if table.rows.is_empty() {
            return Ok(());
        }
        let client =
            JavaClient::start(&self.plan).map_err(Error::io("starting the Java client"))?;
        let Some(client) = client else {
            self.report.record_skipped(&table.title, "needs two cores");
            return Ok(());
        };
        let specs = Vec::from_iter(self.specs.iter().map(|spec| client.on_other_core(spec)));
        let client = Rc::new(RefCell::new(client));
        let mut contenders = Vec::new();
        for spec in &specs {
            let mut contender = Contender::start(spec, table.topology, &self.plan.data_dir)?;
            contender.java_client = Some(Rc::clone(&client));
            contenders.push(contender);
        }
        let rows = table.rows.clone();
        self.running = Some((table.topology, contenders));
        self.compare(table)?;
        self.running = None;
        let client = &mut client.borrow_mut();
        java_client::check_holds(client, &specs[0], &rows, &self.plan, &mut self.report)
    }

    fn run_light(&mut self, topology: Topology) -> Result<(), Error> {
        let measured = self.compare(sections::light(topology))?;
        match &mut self.running {
            Some((_, contenders)) => handoffs::check(
                topology,
                &measured,
                contenders,
                &self.plan,
                &mut self.report,
            ),
            None => Ok(()),
        }
    }

    /// Measures a large tree on the servers whose index and spec satisfy `includes`.
    fn run_large_tree(
        &mut self,
        znodes: u64,
        includes: fn(usize, &ServerSpec) -> bool,
    ) -> Result<(), Error> {
        self.running = None;
        let specs = self.specs.iter().enumerate();
        let specs = specs.filter_map(|(index, spec)| includes(index, spec).then_some(spec));
        large_tree::run(&self.plan, &Vec::from_iter(specs), znodes, &mut self.report)
    }

    /// Runs a benchmark that starts its own servers.
    fn run_measurement(&mut self, benchmark: Benchmark) -> Result<(), Error> {
        self.running = None;
        let (plan, specs) = (&self.plan, &self.specs);
        let builds = specs.iter().enumerate();
        for (index, spec) in builds.filter(|(_, spec)| spec.is_oxkeeper()) {
            // Budgets apply only to the build under test.
            let report = match index {
                0 => &mut self.report,
                _ => &mut BenchmarkReport::default(),
            };
            match benchmark {
                Benchmark::Idle => idle::run(plan, spec, report)?,
                _ if index > 0 => {}
                Benchmark::Stalls => stalls::run(plan, spec)?,
                Benchmark::Volumes => volumes::run(plan, specs, report)?,
                Benchmark::Tenfold => ten_million_znodes::run(plan, spec, report)?,
                Benchmark::Instructions => instructions::run(spec, &plan.data_dir, report)?,
                Benchmark::Files => {
                    let java = specs
                        .iter()
                        .find(|spec| spec.implementation == ServerImplementation::Apache);
                    files::run(plan, spec, java, report)?;
                }
                _ => unreachable!("{benchmark:?} is a comparison"),
            }
        }
        Ok(())
    }

    fn compare(&mut self, mut table: Table) -> Result<Vec<RowResults>, Error> {
        table.rows.retain(|&row| self.select(row));
        if table.rows.is_empty() {
            return Ok(Vec::new());
        }
        for row in &mut table.rows {
            row.is_published |= self.plan.workloads.contains(&row.workload);
        }
        let (plan, topology) = (&self.plan, table.topology);
        // Memory is measured on servers that no other table uses.
        let measures_memory = table.rows[0].workload.scenario().is_some();
        let reused = (self.running.take()).filter(|(old, _)| *old == topology && !measures_memory);
        let specs = self.specs.iter().filter(|spec| topology.includes(spec));
        let start = |spec: &ServerSpec| Contender::start(spec, topology, &plan.data_dir);
        let mut contenders = match reused {
            Some((_, contenders)) => contenders,
            None if measures_memory => specs
                .map(|spec| start(&spec.with_growing_heap()))
                .collect::<Result<_, _>>()?,
            None => specs.map(start).collect::<Result<_, _>>()?,
        };
        let (title, report) = (&table.title, &mut self.report);
        let measured = compare::run(title, &table.rows, &mut contenders, plan, report)?;
        if !measures_memory {
            self.running = Some((topology, contenders));
        }
        let bars = Vec::from_iter(measured.iter().filter_map(RowResults::chart_bar));
        if bars.is_empty() {
            return Ok(measured);
        }
        let is_tuned = self.specs.iter().any(|spec| spec.tuning.is_some());
        let reference = if is_tuned {
            "Apache's best"
        } else {
            "Apache's"
        };
        let path = plan.data_dir.join(format!("{}.svg", table.chart));
        std::fs::write(&path, plot::render_svg_chart(title, reference, &bars))
            .map_err(Error::io(format!("writing {}", path.display())))?;
        Ok(measured)
    }

    /// Returns whether to run `row`, and reports a selected row that cannot run here as skipped.
    fn select(&mut self, row: Row) -> bool {
        let (workloads, connections) = (&self.plan.workloads, &self.plan.connections);
        if !(workloads.is_empty() || workloads.contains(&row.workload))
            || !(connections.is_empty() || connections.contains(&row.concurrency.connections))
        {
            return false;
        }
        let curator = &self.plan.curator_jars;
        let reason = if !compare::has_descriptors_for(row, 1) {
            "the open file limit is too low".to_owned()
        } else if row.workload == Workload::Locks && !curator.is_dir() {
            format!("Curator jars not found in {}", curator.display())
        } else {
            return true;
        };
        self.report.record_skipped(&row.name(), reason);
        false
    }
}
