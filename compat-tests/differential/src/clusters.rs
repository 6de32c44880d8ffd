//! Starts the two clusters to compare, each with one or three servers.

use std::fmt;
use std::path::Path;

use compat_tests::ensemble::{DIGEST_MISMATCH_MESSAGE, Ensemble, EnsembleBuilder};
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;

use crate::exemptions::ExemptionCounts;
use crate::generate::MAX_BUFFER_BYTES;
use crate::outcome_counts::OpcodeCounts;
use crate::paired_run::ClusterPair;
use crate::target::TargetCluster;

/// The deployment mode of a test cluster: a standalone server or an ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterMode {
    Standalone,
    /// Three servers. Scripts refer to the leader as server 0.
    Ensemble,
}

impl ClusterMode {
    /// Returns the number of servers.
    pub fn server_count(self) -> usize {
        match self {
            Self::Standalone => 1,
            Self::Ensemble => 3,
        }
    }
}

impl fmt::Display for ClusterMode {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Standalone => "standalone",
            Self::Ensemble => "ensemble",
        })
    }
}

/// How often the servers scan for containers and TTL nodes to delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContainerCheckSchedule {
    /// The scan for containers and TTL nodes to delete never runs during a test, so test scripts
    /// may create such nodes freely.
    Never,
    /// The scan for containers and TTL nodes to delete runs frequently, so test scripts can wait
    /// for a deletion.
    Soon,
}

impl ContainerCheckSchedule {
    fn interval_ms(self) -> &'static str {
        match self {
            Self::Never => "86400000",
            Self::Soon => "100",
        }
    }
}

/// The two running clusters that execute the test scripts: the Apache ZooKeeper reference and the
/// cluster under test.
#[derive(Debug)]
pub struct TestClusters {
    pub pair: ClusterPair,
    running: [RunningCluster; 2],
    _home: tempfile::TempDir,
}

#[derive(Debug)]
enum RunningCluster {
    Standalone(Server),
    Ensemble(Ensemble),
}

/// Returns the Java system properties for all servers. They enable the features that the generated
/// requests need, and set low limits.
fn system_properties(reaper: ContainerCheckSchedule) -> [(&'static str, String); 7] {
    [
        ("jute.maxbuffer", MAX_BUFFER_BYTES.to_string()),
        ("zookeeper.extendedTypesEnabled", "true".to_owned()),
        ("zookeeper.enforceQuota", "true".to_owned()),
        (
            "zookeeper.DigestAuthenticationProvider.superDigest",
            "super:lK75jTNcA+U9vtVEw5vB51mj/w4=".to_owned(),
        ),
        (
            "znode.container.checkIntervalMs",
            reaper.interval_ms().to_owned(),
        ),
        // Durability is not needed here.
        ("zookeeper.forceSync", "no".to_owned()),
        ("zookeeper.preAllocSize", "4096".to_owned()),
    ]
}

/// The zoo.cfg settings that all servers share, as key-value pairs.
const CONFIG_LINES: [(&str, &str); 6] = [
    ("reconfigEnabled", "true"),
    ("tickTime", "100"),
    ("initLimit", "200"),
    ("syncLimit", "100"),
    ("minSessionTimeout", "200"),
    ("maxSessionTimeout", "600000"),
];

const CLICKHOUSE_KEY: &str = "clickhouse.extensions";

/// Returns whether servers of this kind run with the ClickHouse extensions, which `OX_CLICKHOUSE`
/// enables.
pub fn uses_clickhouse_extensions(kind: ServerKind) -> bool {
    kind == ServerKind::Oxkeeper && std::env::var_os("OX_CLICKHOUSE").is_some()
}

impl TestClusters {
    /// Starts both clusters and waits until they are serving.
    pub fn start(mode: ClusterMode, reaper: ContainerCheckSchedule) -> Result<Self, SkipReason> {
        let home = tempfile::tempdir().expect("create a temporary directory");
        let start = |kind: ServerKind, name: &str| {
            start_cluster(kind, &home.path().join(name), mode, reaper)
        };
        let running = [
            start(ServerKind::reference(), "reference")?,
            start(ServerKind::under_test(), "tried")?,
        ];
        let target = |is_reference, running: &RunningCluster| {
            TargetCluster::open(is_reference, &running.server_addresses()).expect("open a session")
        };
        let pair = ClusterPair {
            reference: target(true, &running[0]),
            candidate: target(false, &running[1]),
            counts: OpcodeCounts::default(),
            exemptions: ExemptionCounts::default(),
        };
        Ok(Self {
            pair,
            running,
            _home: home,
        })
    }

    /// Asserts that, within each cluster, all servers have the same data tree and digest.
    pub fn assert_members_consistent(&self) {
        for running in &self.running {
            if let RunningCluster::Ensemble(ensemble) = running {
                ensemble.assert_members_consistent();
            }
        }
    }

    /// Returns the digest mismatches that the reference and Oxkeeper have logged since startup.
    pub fn digest_mismatches(&self) -> [Vec<String>; 2] {
        self.running.each_ref().map(|running| {
            let logs = running.server_logs();
            let lines = logs.iter().flat_map(|(_, log)| log.lines());
            lines
                .filter(|line| line.contains(DIGEST_MISMATCH_MESSAGE))
                .map(str::to_owned)
                .collect()
        })
    }

    /// Returns the tails of all logs, for diagnosing an unresponsive cluster.
    pub fn log_tails(&self) -> String {
        let logs = self.running.iter().flat_map(RunningCluster::server_logs);
        let ends = logs.map(|(name, log)| {
            let lines: Vec<&str> = log.lines().collect();
            let shown = lines.len().saturating_sub(LOG_TAIL_LINES);
            format!("{name}:\n{}\n", lines[shown..].join("\n"))
        });
        ends.collect()
    }
}

/// The number of trailing lines shown from each server log.
const LOG_TAIL_LINES: usize = 20;

fn start_cluster(
    kind: ServerKind,
    work_dir: &Path,
    mode: ClusterMode,
    reaper: ContainerCheckSchedule,
) -> Result<RunningCluster, SkipReason> {
    Ok(match mode {
        ClusterMode::Standalone => {
            let mut setup = ServerSetup::new(kind, work_dir);
            for (key, value) in CONFIG_LINES {
                setup = setup.with_config(key, value);
            }
            for (name, value) in system_properties(reaper) {
                setup = setup.with_property(name, &value);
            }
            if uses_clickhouse_extensions(kind) {
                setup = setup.with_config(CLICKHOUSE_KEY, "true");
            }
            RunningCluster::Standalone(reduce_logging(kind, setup).start()?)
        }
        ClusterMode::Ensemble => {
            let mut plan = EnsembleBuilder::with_voters(&[kind; 3]);
            for (key, value) in CONFIG_LINES {
                plan = plan.with_config(key, value);
            }
            for (name, value) in system_properties(reaper) {
                plan = plan.with_property(name, &value);
            }
            if kind != ServerKind::Oxkeeper {
                plan = plan.with_property("compat.log", "WARN");
            }
            if uses_clickhouse_extensions(kind) {
                plan = plan.with_config(CLICKHOUSE_KEY, "true");
            }
            let mut ensemble = plan.write_configs(work_dir);
            ensemble.start_all()?;
            RunningCluster::Ensemble(ensemble)
        }
    })
}

/// Lowers the server's log level, because Apache ZooKeeper logs several lines per connection.
fn reduce_logging(kind: ServerKind, setup: ServerSetup) -> ServerSetup {
    match kind {
        ServerKind::Oxkeeper => setup,
        ServerKind::Apache(_) => setup.with_property("compat.log", "WARN"),
    }
}

impl RunningCluster {
    /// Returns the ID and client address of each server, with the leader first.
    fn server_addresses(&self) -> Vec<(u8, std::net::SocketAddr)> {
        match self {
            Self::Standalone(server) => vec![(1, server.address())],
            Self::Ensemble(ensemble) => {
                let leader = ensemble.wait_for_leader();
                let mut sids = ensemble.server_ids();
                sids.sort_by_key(|sid| (*sid != leader, *sid));
                let small = |sid| u8::try_from(sid).expect("the value is in range");
                sids.into_iter()
                    .map(|sid| (small(sid), ensemble.client_address(sid)))
                    .collect()
            }
        }
    }

    fn server_logs(&self) -> Vec<(String, String)> {
        match self {
            Self::Standalone(server) => vec![(server.connect_string(), server.read_log())],
            Self::Ensemble(ensemble) => {
                let sids = ensemble.server_ids().into_iter();
                sids.map(|sid| (format!("server {sid}"), ensemble.read_log(sid)))
                    .collect()
            }
        }
    }
}
