//! Generates the ensemble and the faults of a plan with [`Preset::Small`].

use super::backpressure::add_backpressure;
use super::bursts::{add_bursts, add_low_write_limits};
use super::session_lifetimes::add_session_scenario;
use super::slow_clients::{add_slow_clients, add_tour};
use super::small_workload::generate_workload;
use crate::disk::DiskFault;
use crate::plan::{
    EnsembleSetup, FaultTarget, InjectedFault, PostFaultState, ScheduledFault, ServerSetup,
    SimulationPlan,
};
use crate::preset::Preset;
use crate::random::SeededRng;

/// The period of fault injection, in virtual microseconds.
const FAULT_PERIOD_US: (i64, i64) = (500_000, 6_000_000);

/// The port mask of all connections between servers.
const PEER_PORTS: u8 = 14;

/// Generates the plan of a small run.
pub fn generate_small_plan(seed: u64) -> SimulationPlan {
    let setup = generate_setup(seed);
    let mut plan = SimulationPlan {
        seed,
        ops: generate_workload(&mut SeededRng::for_stream(seed, 22), &setup),
        faults: generate_faults(&mut SeededRng::for_stream(seed, 23), setup.server_count()),
        healing: PostFaultState {
            at: FAULT_PERIOD_US.1,
            core: (0..setup.server_count()).collect(),
            others: (false, false, false),
        },
        drill: Vec::new(),
        setup,
    };
    add_backpressure(&mut plan);
    if !add_tour(&mut plan) && !add_bursts(&mut plan) && !add_session_scenario(&mut plan) {
        add_slow_clients(&mut plan);
        add_low_write_limits(&mut plan);
    }
    plan
}

fn generate_setup(seed: u64) -> EnsembleSetup {
    let random = &mut SeededRng::for_stream(seed, 21);
    let (voters, observers) = (*random.choose(&[3, 3, 3, 5]), *random.choose(&[0, 0, 1]));
    let (latency, delayed_permille) = *random.choose(&[((50, 600), 30), ((100, 4000), 2)]);
    let servers = (0..voters + observers).map(|node_index| ServerSetup {
        snap_count: *random.choose(&[6, 20, 60]),
        commit_log: *random.choose(&[1, 5, 500]),
        // A quarter of the seeds use the extensions, and in a third of those one voter lacks them.
        clickhouse: seed % 4 == 3 && !(seed % 12 == 11 && seed / 12 % 3 == node_index as u64),
    });
    let timeout = |random: &mut SeededRng| i32::try_from(100 * random.next_in_range(4, 20));
    EnsembleSetup {
        preset: Preset::Small,
        voters,
        observers,
        servers: servers.collect(),
        tick_ms: 100,
        sync_limit: 5,
        init_limit: 10,
        max_notification_ms: 320,
        preallocate: 4096,
        snapshot_factor: Some(0.33),
        autocreate: true,
        latency,
        delayed_permille,
        disk: (0, *random.choose(&[1000, 3000, 10_000, 40_000])),
        drifts: vec![0; voters + observers],
        clients: (0..random.next_in_range(2, 4))
            .map(|_| timeout(random).expect("short"))
            .collect(),
        ..EnsembleSetup::default()
    }
}

fn generate_faults(random: &mut SeededRng, servers: usize) -> Vec<ScheduledFault> {
    let mean_interval = *random.choose(&[100_000, 300_000, 300_000, 700_000, 2_000_000]);
    let (mut list, mut at) = (Vec::new(), FAULT_PERIOD_US.0);
    while at < FAULT_PERIOD_US.1 {
        let mut add = |at, duration, fault| {
            let until = at + duration;
            list.push(ScheduledFault { at, until, fault });
        };
        let node = random.next_below(servers);
        let target = if random.chance_percent(45) {
            FaultTarget::LeaderOr(node)
        } else {
            FaultTarget::Node(node)
        };
        let downtime = random.next_in_range(20_000, 800_000);
        let partition_time = random.next_in_range(10_000, 2 * mean_interval);
        match random.next_below(15) {
            0 | 1 => add(at, downtime, InjectedFault::Kill(target)),
            2 | 3 => add(at, downtime, InjectedFault::PowerCut(target)),
            4 => {
                let changes = u32::try_from(1 + random.next_below(12)).expect("small");
                add(
                    at,
                    0,
                    InjectedFault::Disk(target, DiskFault::CutAt(changes)),
                );
            }
            5 => add(at, 0, InjectedFault::Disk(target, DiskFault::SyncError)),
            6 => add(at, 0, InjectedFault::Disconnect(target)),
            7 => add(at, 0, InjectedFault::Reset { percent: 20 }),
            8 | 9 => {
                let fault = InjectedFault::Isolate {
                    target_node: target,
                    inwards: random.chance_percent(80),
                    outwards: true,
                    ports: PEER_PORTS,
                };
                add(at, partition_time, fault);
            }
            10 | 11 => {
                let chance = *random.choose(&[20, 70]);
                let peers = (0..servers).filter(|&other| other != node);
                let ways = peers.flat_map(|other| [(node, other), (other, node)]);
                let ways = ways.filter(|_| random.chance_percent(chance)).collect();
                let ports = PEER_PORTS;
                add(at, partition_time, InjectedFault::Cut { ways, ports });
            }
            12 => {
                for node in (0..servers).filter(|_| random.chance_percent(70)) {
                    add(
                        at,
                        downtime,
                        InjectedFault::PowerCut(FaultTarget::Node(node)),
                    );
                }
            }
            // One follower acknowledges records that no other server has stored. It then loses its
            // connection, and is still writing its log when it reconnects.
            13 => {
                add(at, 800_000, InjectedFault::SlowDisksExceptFollower);
                let at = at + random.next_in_range(30_000, 250_000);
                add(at, 400_000, InjectedFault::SlowDisk(FaultTarget::Spared));
                add(at, 0, InjectedFault::Disconnect(FaultTarget::Spared));
            }
            _ => {
                let count = 2 + random.next_below(2);
                add(at, 0, InjectedFault::InterruptLeaders(count));
                add(at, downtime, InjectedFault::PowerCut(target));
            }
        }
        at += random.next_in_range(10_000, 2 * mean_interval);
    }
    list.sort_by_key(|fault| fault.at);
    list
}
