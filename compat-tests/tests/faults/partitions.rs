//! Tests network partitions between members: symmetric, one-way, per port, and packet loss.
//!
//! Expected: writes resume in time as long as two members can communicate on both ports. After
//! healing, all three serve the same state.

use std::collections::BTreeMap;
use std::time::Duration;

use compat_tests::ensemble::ServerId;
use compat_tests::faults::network::{FilterAction, FilterRule, VirtualNetwork};
use compat_tests::faults::seeded_rng;
use compat_tests::ports::{ELECTION_PORT, QUORUM_PORT};
use compat_tests::suite::{SkipReason, print_line};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use crate::faults::load::{EnsembleUnderLoad, Load, three_voter_ensemble_builder};

/// The shape of a network partition in a three-member ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PartitionTopology {
    /// One member is cut off in both directions.
    Isolated,
    /// One member's incoming packets are dropped.
    InboundBlocked,
    /// One member's outgoing packets are dropped.
    OutboundBlocked,
    /// Two members cannot reach each other, but the third reaches both.
    Bridge,
    /// Packets between two members are dropped in one direction only.
    OneWay,
    /// The quorum port between two members is blocked, but the election port works.
    NoQuorumPort,
    /// The election port between two members is blocked, but the quorum port works.
    NoElectionPort,
    /// All connections from one member to the others are reset, including newly opened ones.
    Reset,
    /// All connections between two members are reset.
    BridgeReset,
    /// All members are cut off from each other.
    All,
    /// 30% of the packets between all members are lost.
    Lossy,
}

const PARTITION_TOPOLOGIES: [PartitionTopology; 11] = [
    PartitionTopology::Isolated,
    PartitionTopology::NoQuorumPort,
    PartitionTopology::InboundBlocked,
    PartitionTopology::Lossy,
    PartitionTopology::OutboundBlocked,
    PartitionTopology::Bridge,
    PartitionTopology::OneWay,
    PartitionTopology::NoElectionPort,
    PartitionTopology::Reset,
    PartitionTopology::BridgeReset,
    PartitionTopology::All,
];

impl PartitionTopology {
    /// Returns the packet filter rules that create this partition among the three given members.
    fn filter_rules(self, [one, two, three]: [ServerId; 3]) -> Vec<FilterRule> {
        let cut = |(from, to): (ServerId, ServerId), port, verdict| FilterRule {
            from,
            to,
            port,
            verdict,
        };
        let out = [(one, two), (one, three)];
        let back = [(two, one), (three, one)];
        let between = [(one, two), (two, one)];
        let all = [out, back, [(two, three), (three, two)]];
        let (pairs, port, verdict) = match self {
            Self::Isolated => ([out, back].concat(), None, FilterAction::Dropped),
            Self::InboundBlocked => (back.to_vec(), None, FilterAction::Dropped),
            Self::OutboundBlocked => (out.to_vec(), None, FilterAction::Dropped),
            Self::Bridge => (between.to_vec(), None, FilterAction::Dropped),
            Self::OneWay => (vec![(one, two)], None, FilterAction::Dropped),
            Self::NoQuorumPort => (between.to_vec(), Some(QUORUM_PORT), FilterAction::Dropped),
            Self::NoElectionPort => (between.to_vec(), Some(ELECTION_PORT), FilterAction::Dropped),
            Self::Reset => ([out, back].concat(), None, FilterAction::Reset),
            Self::BridgeReset => (between.to_vec(), None, FilterAction::Reset),
            Self::All => (all.concat(), None, FilterAction::Dropped),
            Self::Lossy => (all.concat(), None, FilterAction::Lost(30)),
        };
        pairs
            .into_iter()
            .map(|pair| cut(pair, port, verdict))
            .collect()
    }

    /// Returns whether two members can still form a quorum during this partition.
    fn preserves_quorum(self) -> bool {
        !matches!(self, Self::All | Self::Lossy)
    }
}

/// Applies each partition topology in turn.
pub(crate) fn run_partition_scenarios(load: Load) -> Result<(), SkipReason> {
    let rounds = load.rounds("OX_PARTITIONS", 2);
    let network = VirtualNetwork::create(3)?;
    let mut random = seeded_rng();
    let home = tempfile::tempdir().expect("create a temporary directory");
    let plan = three_voter_ensemble_builder().with_namespaces(network.host_namespaces());
    let mut loaded = EnsembleUnderLoad::start_with(load, &plan, home.path())?;
    let mut waits: BTreeMap<PartitionTopology, Vec<Duration>> = BTreeMap::new();
    for round in 0..rounds {
        loaded.run_writes(20);
        let topology = PARTITION_TOPOLOGIES[round % PARTITION_TOPOLOGIES.len()];
        let roles = shuffle_members(&loaded, &mut random);
        network.set_rules(&topology.filter_rules(roles));
        let started = std::time::Instant::now();
        // The partition heals before it is detected, during the election, or after it.
        std::thread::sleep(Duration::from_millis(random.random_range(0..6_000)));
        if topology.preserves_quorum() {
            // These writes are acknowledged without the isolated members.
            loaded.run_writes(20);
        }
        waits.entry(topology).or_default().push(started.elapsed());
        network.clear_rules();
        loaded.wait_for_recovery();
    }
    for (topology, waits) in waits {
        let longest = waits.iter().max().expect("not empty");
        print_line(format!(
            "   {topology:?}: {} times, for up to {:.1} s",
            waits.len(),
            longest.as_secs_f64()
        ));
    }
    loaded.stop_and_verify(rounds, "partitions")?;
    Ok(())
}

/// Returns the members in random order. In every other round the leader comes first.
fn shuffle_members(ensemble: &EnsembleUnderLoad, rng: &mut StdRng) -> [ServerId; 3] {
    let mut sids = vec![1, 2, 3];
    let first = if rng.random_bool(0.5) {
        ensemble.ensemble.wait_for_leader()
    } else {
        *sids.choose(rng).expect("three")
    };
    sids.retain(|sid| *sid != first);
    if rng.random_bool(0.5) {
        sids.reverse();
    }
    [first, sids[0], sids[1]]
}
