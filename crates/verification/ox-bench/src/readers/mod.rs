//! Workloads in which many clients read the same data: large reads, herds, a rolling deployment and
//! caches. Their rows also report memory, disconnects and the latency of an unrelated client.

mod caches;
mod herd;
mod observer;
mod target;

use std::time::Duration;

pub(crate) use caches::CacheRecipe;
pub(crate) use observer::{Observation, check_budgets};
pub(crate) use target::Target;

use crate::cluster::Cluster;
use crate::contender::{sample, wait_for_background_work};
use crate::load::{self, LoadResult};
use crate::pool::ConnectionPool;
use crate::sample::BenchmarkSample;
use crate::workload::Row;
use crate::{BenchmarkPlan, Error};
use herd::Providers;
use observer::Observer;

/// With 1,000 clients, a shorter warm-up can yield a fraction of the steady rate.
const WARM_UP: Duration = Duration::from_secs(3);

/// What the clients do in one round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scenario {
    /// Each response causes the next read.
    Repeat(Target),
    /// The target changes, and every client reads and watches it again.
    Herd(Target),
    /// Each client reads its own znode once, all at the same time.
    OwnValues,
    /// All providers register again, while the clients watch their list.
    Deployment,
    /// New clients load and watch a tree.
    Cache(CacheRecipe),
}

impl Scenario {
    /// Returns the data that the clients read, unless it is one of the initial znodes.
    pub(crate) fn target(self) -> Option<Target> {
        match self {
            Self::Repeat(target) | Self::Herd(target) => Some(target),
            Self::OwnValues => Some(Target::OwnValue),
            Self::Deployment => Some(Target::PROVIDERS),
            Self::Cache(_) => None,
        }
    }

    /// Returns whether a round lasts for a given time, and not until all clients are served.
    pub(crate) fn is_timed(self) -> bool {
        matches!(self, Self::Repeat(_))
    }
}

/// The clients of one row on one cluster. A client that the server disconnects stays disconnected.
pub(crate) struct Readers {
    pub(crate) row: Row,
    scenario: Scenario,
    clients: ConnectionPool,
    /// The sessions that change the target.
    providers: Providers,
    observer: Observer,
    rounds: u64,
    /// The disconnects among clients that have been replaced.
    earlier_disconnects: usize,
}

impl Readers {
    /// Connects the clients, and then sets their watches or warms them up. The target must exist.
    pub(crate) fn open(
        cluster: &Cluster,
        plan: &BenchmarkPlan,
        row: Row,
        scenario: Scenario,
    ) -> Result<Self, Error> {
        const CLIENTS_PER_PROVIDER: usize = 5;
        let connections = row.concurrency.connections;
        let providers = if scenario == Scenario::Deployment {
            Providers::register(&cluster.endpoints, connections / CLIENTS_PER_PROVIDER)?
        } else {
            Providers::open(&cluster.endpoints, 1)?
        };
        let mut clients = open_clients(cluster, connections)?;
        let observer = Observer::start(cluster)?;
        if let Some(target) = scenario.target() {
            let duration = if scenario.is_timed() {
                WARM_UP.min(plan.warm_up)
            } else {
                Duration::ZERO
            };
            read_repeatedly(&mut clients, target, !scenario.is_timed(), duration)?;
            wait_for_background_work(cluster)?;
        }
        Ok(Self {
            row,
            scenario,
            clients,
            providers,
            observer,
            rounds: 0,
            earlier_disconnects: 0,
        })
    }

    /// Measures one round. `duration` applies only to a timed scenario.
    pub(crate) fn run_round(
        &mut self,
        cluster: &Cluster,
        duration: Duration,
    ) -> Result<BenchmarkSample, Error> {
        if matches!(self.scenario, Scenario::Cache(_)) && self.rounds > 0 {
            self.earlier_disconnects += self.clients.disconnects();
            let clients = open_clients(cluster, self.clients.len())?;
            std::mem::replace(&mut self.clients, clients).close()?;
            wait_for_background_work(cluster)?;
        }
        self.rounds += 1;
        let (clients, providers) = (&mut self.clients, &mut self.providers);
        let load = || match self.scenario {
            Scenario::Repeat(target) => read_repeatedly(clients, target, false, duration),
            Scenario::OwnValues => read_repeatedly(clients, Target::OwnValue, true, Duration::ZERO),
            Scenario::Herd(target) => herd::follow(clients, target, || providers.change(target)),
            Scenario::Deployment => {
                herd::follow(clients, Target::PROVIDERS, || providers.restart_all())
            }
            Scenario::Cache(recipe) => {
                caches::load_tree(clients, recipe, self.row.concurrency.outstanding)
            }
        };
        let sample = sample(cluster, || self.observer.run_beside(load))?;
        let disconnects = self.earlier_disconnects + self.clients.disconnects();
        Ok(sample.with_observation(self.observer.observation(cluster, disconnects)?))
    }

    pub(crate) fn close(self) -> Result<(), Error> {
        self.clients.close()?;
        self.providers.close()?;
        self.observer.close()
    }
}

fn open_clients(cluster: &Cluster, count: usize) -> Result<ConnectionPool, Error> {
    let mut clients = ConnectionPool::open(&cluster.endpoints, count)?;
    clients.allows_disconnects = true;
    Ok(clients)
}

/// Reads `target` at least once on every connection, with one request in flight on each.
fn read_repeatedly(
    clients: &mut ConnectionPool,
    target: Target,
    watch: bool,
    duration: Duration,
) -> Result<LoadResult, Error> {
    let read = target.read_request(watch);
    load::run_closed_loop(clients, 1, duration, |index, out| {
        read.write(|| index as u64, out);
    })
}
