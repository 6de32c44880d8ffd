//! A running cluster with its clients, on which rows are measured.

use std::cell::RefCell;
use std::collections::HashSet;
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, Topology};
use crate::curator::CuratorLocks;
use crate::java_client::{JavaClient, JavaLoad, JavaSession};
use crate::load::{self, LoadResult};
use crate::pool::ConnectionPool;
use crate::readers::{Readers, Scenario};
use crate::sample::{BenchmarkSample, Metric};
use crate::server::{ServerImplementation, ServerSpec};
use crate::usage::UsageMeter;
use crate::workload::{LoadPattern, Row, Workload, WorkloadZnodes};
use crate::{BenchmarkPlan, Error, sessions};

/// The gain in operations per CPU second below which a warm-up round counts as no improvement.
const WARM_UP_GAIN: f64 = 1.03;

/// The cluster of one server implementation. It keeps running between rows, so that a JVM stays
/// warmed up.
pub(crate) struct Contender {
    pub(crate) spec: ServerSpec,
    // Declared before the cluster, so that the clients stop first.
    curator: Option<CuratorLocks>,
    /// The client for the rows that need it, which all contenders share.
    pub(crate) java_client: Option<Rc<RefCell<JavaClient>>>,
    pool: Option<ConnectionPool>,
    readers: Option<Readers>,
    pub(crate) cluster: Cluster,
    topology: Topology,
    znodes: WorkloadZnodes,
    /// The paths of the readers' targets that have been created.
    targets: HashSet<String>,
    has_warmed_up: bool,
}

impl Contender {
    pub(crate) fn start(spec: &ServerSpec, topology: Topology, data: &Path) -> Result<Self, Error> {
        let cluster = Cluster::start(spec, topology, data)?;
        Ok(Self {
            spec: spec.clone(),
            curator: None,
            java_client: None,
            pool: None,
            readers: None,
            znodes: WorkloadZnodes::create_initial_znodes(&cluster.endpoints)?,
            cluster,
            topology,
            targets: HashSet::new(),
            has_warmed_up: false,
        })
    }

    pub(crate) fn supports(&self, row: Row) -> bool {
        row.is_published || self.spec.tuning.is_none()
    }

    /// Opens the sessions of `row` in advance. Otherwise its first round opens them.
    pub(crate) fn open_clients(&mut self, row: Row) -> Result<(), Error> {
        self.close_clients()?;
        let connections = row.concurrency.connections;
        self.pool = Some(ConnectionPool::open(&self.cluster.endpoints, connections)?);
        Ok(())
    }

    /// Closes the sessions that earlier rounds left open.
    pub(crate) fn close_clients(&mut self) -> Result<(), Error> {
        self.curator = None;
        self.readers.take().map_or(Ok(()), Readers::close)?;
        self.pool.take().map_or(Ok(()), ConnectionPool::close)
    }

    /// Runs `row` without measuring it. A JVM runs until its results stop improving; returns
    /// `false` if they were still improving at the time limit.
    pub(crate) fn warm_up(&mut self, plan: &BenchmarkPlan, row: Row) -> Result<bool, Error> {
        if let Some(scenario) = row.workload.scenario() {
            return self.prepare_for_readers(plan, row, scenario).map(|()| true);
        }
        let is_jvm = self.spec.implementation == ServerImplementation::Apache;
        if is_jvm && !std::mem::replace(&mut self.has_warmed_up, true) {
            self.warm_up_new_jvm(plan)?;
        }
        let first_round = match row.workload {
            Workload::Locks => plan.measure * 3,
            // Handshakes are so slow that their code is compiled late.
            Workload::Handshakes if is_jvm => plan.warm_up * 3,
            // The client's code is compiled in this round.
            _ if self.java_client.is_some() => plan.measure * 2,
            _ => plan.measure / 4,
        };
        self.run_round(plan, row, first_round)?;
        if !is_jvm {
            return Ok(true);
        }
        let (started, mut best, mut without_gain) = (Instant::now(), 0.0, 0);
        while without_gain < 2 && started.elapsed() < plan.warm_up {
            let rate = Metric::PerCpuSecond.value(&self.run_round(plan, row, plan.measure)?);
            without_gain = if rate > best * WARM_UP_GAIN {
                0
            } else {
                without_gain + 1
            };
            best = f64::max(best, rate);
        }
        Ok(without_gain > 0)
    }

    /// Warms up a new JVM for a timed scenario. Any other scenario gets new servers, because memory
    /// that is retained from an earlier row would hide growth.
    fn prepare_for_readers(
        &mut self,
        plan: &BenchmarkPlan,
        row: Row,
        scenario: Scenario,
    ) -> Result<(), Error> {
        let is_jvm = self.spec.implementation == ServerImplementation::Apache;
        if self.has_warmed_up && !scenario.is_timed() {
            *self = Self::start(&self.spec, self.topology, &plan.data_dir)?;
        } else if !self.has_warmed_up && scenario.is_timed() && is_jvm {
            self.run_round(plan, row, plan.warm_up * 2)?;
        }
        self.has_warmed_up = true;
        self.readers(plan, row, scenario).map(drop)
    }

    /// Returns the readers of `row` and their cluster, and opens them if necessary.
    fn readers(
        &mut self,
        plan: &BenchmarkPlan,
        row: Row,
        scenario: Scenario,
    ) -> Result<(&mut Readers, &Cluster), Error> {
        if let Some(previous) = self.readers.take_if(|readers| readers.row != row) {
            previous.close()?;
        }
        if let Some(target) = scenario.target()
            && self.targets.insert(target.path())
        {
            target.create(&self.cluster.endpoints, row.concurrency.connections)?;
        }
        let readers = match &mut self.readers {
            Some(readers) => readers,
            empty => empty.insert(Readers::open(&self.cluster, plan, row, scenario)?),
        };
        Ok((readers, &self.cluster))
    }

    /// Saturates new JVMs, because a light load would take minutes to compile the request path.
    fn warm_up_new_jvm(&mut self, plan: &BenchmarkPlan) -> Result<(), Error> {
        // The compilers of an ensemble's members compete for the cores.
        let passes = if self.cluster.servers().len() > 1 {
            4
        } else {
            2
        };
        for _ in 0..passes {
            for row in [
                Row::unpipelined(Workload::Mix, 100),
                Workload::EightSets.into(),
            ] {
                self.run_round(plan, row, plan.warm_up)?;
                self.close_clients()?;
            }
        }
        Ok(())
    }

    /// Measures one round of `row`.
    pub(crate) fn measure(
        &mut self,
        plan: &BenchmarkPlan,
        row: Row,
    ) -> Result<BenchmarkSample, Error> {
        let mut duration = plan.measure;
        // These rows complete few requests per connection, or few overall.
        let many = if row.workload.scenario().is_some() {
            1000
        } else {
            10_000
        };
        if !(9..many).contains(&row.concurrency.connections) {
            duration *= 2;
        }
        if !row.is_published {
            duration /= 2;
        }
        self.run_round(plan, row, duration)
    }

    pub(crate) fn run_round(
        &mut self,
        plan: &BenchmarkPlan,
        row: Row,
        duration: Duration,
    ) -> Result<BenchmarkSample, Error> {
        let sample = match row.workload.scenario() {
            Some(scenario) => self
                .readers(plan, row, scenario)
                .and_then(|(readers, cluster)| readers.run_round(cluster, duration)),
            None => self.run_pattern(plan, row, duration),
        };
        sample.map_err(|source| Error::Row {
            row: format!("{} on {}", row.name(), self.spec.name),
            source: source.into(),
        })
    }

    fn run_pattern(
        &mut self,
        plan: &BenchmarkPlan,
        Row {
            workload,
            concurrency,
            ..
        }: Row,
        duration: Duration,
    ) -> Result<BenchmarkSample, Error> {
        let (cluster, connections) = (&self.cluster, concurrency.connections);
        let pool = match &mut self.pool {
            Some(pool) => pool,
            empty => empty.insert(ConnectionPool::open(&cluster.endpoints, connections)?),
        };
        for index in 0..connections {
            pool.connection(index).allows_missing_znodes = workload == Workload::Clickhouse;
        }
        let java_session = |load| {
            let client = self
                .java_client
                .as_ref()
                .expect("the section has started it");
            let session = JavaSession {
                server: cluster.endpoints.addresses[0],
                load,
                in_flight: concurrency.outstanding,
            };
            client.borrow_mut().prepare(session)?;
            wait_for_background_work(cluster)?;
            Ok::<_, Error>((client.borrow_mut(), session))
        };
        match workload.load_pattern() {
            LoadPattern::Java(load) => {
                let (mut client, session) = java_session(load)?;
                sample(cluster, || client.run(session, duration))
            }
            LoadPattern::BesideJava(rate) => {
                let (mut client, session) = java_session(JavaLoad::Mix { read_percent: 95 })?;
                let requests = self.znodes.request_generator(Workload::Get, connections);
                sample(cluster, || {
                    client.begin_round(session, duration)?;
                    let result = load::run_fixed_rate(pool, rate, |due| duration <= due, requests);
                    client.finish_round().and(result)
                })
            }
            LoadPattern::ClosedLoop => {
                let mut run = |workload| {
                    let requests = self.znodes.request_generator(workload, connections);
                    load::run_closed_loop(pool, concurrency.outstanding, duration, requests)
                };
                if workload == Workload::Delete {
                    run(Workload::Create)?;
                }
                sample(cluster, || run(workload))
            }
            LoadPattern::FixedRate(rate) => {
                let requests = self.znodes.request_generator(workload, connections);
                sample(cluster, || {
                    load::run_fixed_rate(pool, rate, |due| duration <= due, requests)
                })
            }
            LoadPattern::SessionChurn => {
                sample(cluster, || sessions::run_session_churn(pool, duration))
            }
            LoadPattern::Handshakes => sample(cluster, || sessions::run_handshakes(pool, duration)),
            LoadPattern::FanOut => {
                sessions::add_fan_out_watches(pool)?;
                sample(cluster, || sessions::run_fan_out(pool, duration))
            }
            LoadPattern::ReconnectStorm => {
                let storm = sample(cluster, || sessions::run_reconnect_storm(pool))?;
                // Fails unless every session receives an event for a restored watch.
                sessions::run_fan_out(pool, Duration::ZERO)?;
                Ok(storm)
            }
            LoadPattern::CuratorLocks => {
                let curator = match &mut self.curator {
                    Some(curator) => curator,
                    empty => empty.insert(
                        CuratorLocks::start(&plan.curator_jars, &cluster.endpoints, connections)
                            .map_err(Error::io("starting the Curator client"))?,
                    ),
                };
                sample(cluster, || curator.run(duration))
            }
        }
    }
}

/// Runs `load` and measures what `cluster` uses for it.
pub(crate) fn sample(
    cluster: &Cluster,
    load: impl FnOnce() -> Result<LoadResult, Error>,
) -> Result<BenchmarkSample, Error> {
    let meter = UsageMeter::start(cluster)?;
    let result = load()?;
    wait_for_background_work(cluster)?;
    Ok(BenchmarkSample::new(&result, meter.finish()?))
}

/// Waits until `cluster` is idle, so that a snapshot or a garbage collection counts against its own
/// round and does not slow down the next server.
pub(crate) fn wait_for_background_work(cluster: &Cluster) -> Result<(), Error> {
    const INTERVAL: Duration = Duration::from_millis(20);
    const TIME_LIMIT: Duration = Duration::from_secs(1);
    let started = Instant::now();
    loop {
        let before = cluster.cpu_time()?;
        std::thread::sleep(INTERVAL);
        if cluster.cpu_time()? - before < INTERVAL / 20 || TIME_LIMIT <= started.elapsed() {
            return Ok(());
        }
    }
}
