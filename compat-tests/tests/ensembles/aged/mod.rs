//! Ages Apache ZooKeeper ensembles with kills, partitions, large sessions and interrupted
//! reconfigurations, and then migrates them.
//!
//! A seed selects the release, the events and the kind of migration, but not their timing. It fails if
//! Oxkeeper deletes a file, or serves worse than Apache does on a copy of the same data.

mod cluster;
mod events;
mod migration;

use compat_tests::apache::ApacheVersion;
use compat_tests::faults::namespaces;
use compat_tests::suite::{self, SkipReason, TestCase, count_from_env, print_line};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng};

use cluster::AgedCluster;
use events::Event;

/// The newest release of each supported line, ordered so that the first seeds differ most.
const VERSIONS: [ApacheVersion; 7] = [
    ApacheVersion::V3_8_7,
    ApacheVersion::V3_10_0,
    ApacheVersion::V3_4_14,
    ApacheVersion::V3_6_4,
    ApacheVersion::V3_9_7,
    ApacheVersion::V3_5_10,
    ApacheVersion::V3_7_2,
];

const EVENTS_PER_SEED: usize = 4;

pub(crate) fn tests() -> Vec<TestCase> {
    let first = count_from_env("OX_FIRST_AGED", 1);
    let seeds = first..first + count_from_env("OX_AGED_SEEDS", 2);
    let tests = seeds.map(|seed| TestCase::new(format!("seed_{seed:03}"), move || run(seed)));
    suite::with_setup(namespaces::reexec_in_namespaces, tests.collect())
}

fn run(seed: usize) -> Result<(), SkipReason> {
    let mut random = StdRng::seed_from_u64(seed as u64);
    // Any 14 consecutive seeds migrate each release in both ways.
    let (version, is_rolling) = (VERSIONS[seed % VERSIONS.len()], seed.is_multiple_of(2));
    let has_reconfig = version > ApacheVersion::V3_4_14 && random.random_ratio(3, 4);
    let events: Vec<_> = (1..=EVENTS_PER_SEED)
        .map(|number| Event::generate(&mut random, has_reconfig, number == EVENTS_PER_SEED))
        .collect();
    let snap_count = random.random_range(100..1000);
    print_line(format!(
        "   seed {seed}: {version}, rolling: {is_rolling}, snapCount={snap_count}: {events:?}"
    ));
    let mut cluster = AgedCluster::start(version, snap_count, has_reconfig)?;
    for event in events {
        if cluster.heal()? && event.apply(&mut cluster).is_none() {
            print_line(format!("   seed {seed}: {event:?} ended early"));
        }
    }
    print_line(format!(
        "   seed {seed}: {} acknowledged znodes, {} pending reconfigurations",
        cluster.acknowledged.len(),
        cluster.count_pending_configs()
    ));
    // A full stop catches the ensemble in the middle of the last event.
    if is_rolling && cluster.heal()? {
        migration::replace_one_by_one(&mut cluster)
    } else {
        migration::replace_all_at_once(&mut cluster)
    }
}
